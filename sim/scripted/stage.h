/* One real member whose peers are played by the test, on a simulated disk and clock.
 *
 * A simulated cluster shows that members work together, but one safeguard often hides the absence
 * of another. Here a test sends exactly one message, also one that no sound peer would send.
 *
 * By default the peers cooperate. A scripted leader sends heartbeats, commits proposals and grants
 * read indexes; scripted followers acknowledge everything. Time passes only in stage_ticks(). A tick
 * is 100 ms, the election timeout 10 ticks and the request timeout 70. */
#ifndef SIM_SCRIPTED_STAGE_H
#define SIM_SCRIPTED_STAGE_H

#include "fake_peers.h"

#include "codec/proto/raftpb.h"
#include "server/member_status/comparison.h"
#include "server/server_fixture.h"

struct stage {
    struct world world;
    struct server *server;
    struct config *config;
    struct disk *disk;
    unsigned voters;
    struct buf log;
    struct errbuf last_words; /* of fatal() */

    enum who leader; /* SELF: no peer leads. */
    raft_term term;  /* of that peer */
    bool drops_proposals;
    bool drops_reads; /* also as followers, which then confirm no read index */
    bool withholds_commits;
    /* The leader's notice has the member's own state, plus these. */
    int64_t log_ahead;
    int64_t applied_ahead;
    uint64_t digest_offset;

    bool clients_stay; /* stage_may_refuse() returns false. */
    bool grants_votes;
    bool withholds_acks;
};

extern struct stage stage;

/* ---- life cycle: `flag` is one more for the member, or NULL ---------------------------------- */

/* Starts a member of a new cluster, which has no leader unless the member is alone. */
void stage_open(unsigned voters, const char *flag);
/* The same, and waits until the member serves: as a follower of ANN, or as the leader. */
void stage_open_follower(unsigned voters, const char *flag);
void stage_open_leader(unsigned voters, const char *flag);
void stage_stop(void);
/* No peer leads afterwards. */
void stage_start(const char *flag);
void stage_restart(const char *flag);
/* Restores the stopped member from its own database, with the same IDs. */
void stage_restore(void);
void stage_close(void);

/* ---- time ------------------------------------------------------------------------------------ */

/* Does all that is due now. */
void stage_settle(void);
/* In each, the member's tick precedes the scripted leader's heartbeat. It returns early at fatal(). */
void stage_ticks(unsigned count);
/* Runs `action`. Returns true if it has ended in fatal(); the test then closes the stage. */
bool stage_dies_in(void (*action)(void));
void stage_stall_disk(bool is_stalled);
void stage_pause_apply(bool is_paused);
/* Submits a large write, and stops its entry after a few keys or users, until stage_finish_apply(). */
void stage_half_apply(struct call *call);
void stage_finish_apply(void);

/* ---- peers: the member has reacted when these return ----------------------------------------- */

/* Fills in the sender and the recipient, and adds the peer's extensions. */
void stage_send(enum who from, struct raft_message message);
/* Returns true if the detectors pass such a message on to Raft, which does not get it here. */
bool stage_admits(enum who from, struct raft_message message);
void stage_heartbeat(void);
/* The peer begins the next term, with a heartbeat and an empty entry. SELF campaigns and wins. */
void stage_elect(enum who leader);
/* The leader, scripted or not, appends an entry. This takes the reference to `payload`. */
void stage_append(enum raft_entry_type type, struct raft_payload *payload);
void stage_change(enum raftpb_conf_change_type type, enum who who);
void stage_publish(enum who who);
/* Responds to the last read index request that the peer has got. */
void stage_grant_read(enum who from, raft_term term, raft_index index);
void stage_respond(enum who from, const char *path_prefix, unsigned status, struct slice body);
void stage_reconnect(enum who who);

/* ---- clients --------------------------------------------------------------------------------- */

/* The stage frees the call when the member stops. */
struct call *stage_submit(struct call *call);
/* server_request.may_refuse of a client that fails over. */
bool stage_may_refuse(const struct server_request *request);
struct call *stage_call(enum request_kind kind, const ProtobufCMessage *message);

/* Messages as the JSON gateway writes them, with single quotes. Any four letters are valid base64. */
struct call *call_from_json(enum request_kind kind, const ProtobufCMessageDescriptor *type,
                            const char *json);
#define CALL(kind, name, json)                                                                     \
    call_from_json(REQUEST_##kind, &etcdserverpb__##name##_request__descriptor, json)
/* Checks the response's header, and returns the rest. The call owns the result. */
const char *reply_as_json(struct call *call, const ProtobufCMessageDescriptor *type);
#define assert_replies(which, name, json)                                                          \
    assert_string_equal(reply_as_json(which, &etcdserverpb__##name##_response__descriptor), json)

#define assert_waits(call) assert_int_equal((call)->done, 0)
#define assert_ends(which, expected)                                                               \
    do {                                                                                           \
        const struct call *ended = (which);                                                        \
        assert_int_equal(ended->done, 1);                                                          \
        assert_int_equal(ended->request.status, (expected));                                       \
    } while (0)

/* ---- observers ------------------------------------------------------------------------------- */

struct raft_status stage_raft(void);
struct member_state stage_state(void);
/* Returns the last message of that type to the peer. There must be one. */
const struct sent *stage_sent(enum who to, enum raft_message_type type);
/* Returns how many the peer has got since the last call. */
unsigned stage_count(enum who to, enum raft_message_type type);
/* Returns the value of a series, which is named as /metrics prints it. */
uint64_t stage_metric(const char *series);
/* Returns how often the member has logged this text. */
unsigned stage_logged(const char *text);

#endif
