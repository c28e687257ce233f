/* The ways of a request through the member: what this folder offers the rest of
 * the member. A request comes in through submit.c, waits in queue.c, and is answered from the log
 * (propose.c) or from this member's own state.
 *
 * It knows nothing of background tasks: they take part through `struct request_hooks`.
 *
 * Threads: loop thread only. */
#ifndef SERVER_REQUEST_REQUESTS_H
#define SERVER_REQUEST_REQUESTS_H

#include "server/request/states.h"
#include "server/server_priv.h"
#include "state/entry_form.h"

/* The ReadIndex requests sent for one batch of reads. All were sent after those reads began, so the
 * response to any of them is linearizable. Each has its own context: a leader of upstream etcd
 * before 3.7 identifies requests by it, and may confirm a repeated one with stale heartbeats. */
struct read_attempts {
    uint64_t contexts[32]; /* ring of the newest; responses may take 32 retry intervals */
    size_t count;          /* sent so far; 0 begins a new batch */
    mono_ns sent_at;       /* of the last one */
    raft_index commit;     /* this member's, before the first one */
};

/* None may be NULL. */
struct request_hooks {
    /* Returns true while this member rejects clients. */
    bool (*is_fenced)(const struct server *server);
    /* Returns true if that member is known to store no entries, because its disk is full. */
    bool (*is_out_of_space)(const struct server *server, raft_id id);
    /* Returns why a write may not be proposed, or STATUS_OK. It may complete the request's message. */
    enum status (*admit_write)(struct server *server, struct server_request *request);
    /* Returns true if admit_write() depends on the keys, and must be repeated once this member has caught up. */
    bool (*admits_by_keys)(const struct server *server, const struct server_request *request);
    /* Returns true while no write may be proposed. */
    bool (*holds_writes)(const struct server *server);
    /* Checks a membership change, and proposes it, finishes it, or moves it to REQUEST_AWAITS_LEADER or
     * REQUEST_AWAITS_CHANGE. */
    void (*change_members)(struct server *server, struct server_request *request);
    /* Returns true if a read index with this context was requested by somebody else. */
    bool (*takes_read_index)(struct server *server, raft_index index, struct slice context);
    /* Returns true if no read may use `index`. `commit` was the commit index at the request. */
    bool (*rejects_read_index)(struct server *server, raft_id leader, raft_index index,
                               raft_index commit);
    /* Returns true while linearizable reads must wait. */
    bool (*holds_reads)(struct server *server);
    /* Finishes a read, moves it to another state, or leaves it for the next iteration. */
    void (*run_read)(struct server *server, struct server_request *request);
};

/* requests.c */
void requests_open(struct server *server, const struct request_hooks *hooks);
/* Call it when the state is loaded. Errors are those of signed_tokens_new(). */
FALLIBLE requests_load(struct server *server, struct errbuf *why);
/* Reads the key of signed tokens. */
void requests_reload(struct server *server);
void requests_turn_begin(struct server *server);
/* Returns the requests in `state`, oldest first. Only server__move() changes the list. */
struct list *requests_in(const struct server *server, enum request_state state);
void requests_stop(struct server *server);
bool requests_are_idle(const struct server *server);
/* Call it last: the other parts may still end reads and pins. */
void requests_free(struct server *server);

/* submit.c */
/* Takes a new request into REQUEST_REFUSING. */
void server__await_refusal(struct server *server, struct server_request *request);
/* Ends a request before it is done; counts a write whose outcome stays unknown. */
void server__give_up(struct server *server, struct server_request *request, enum status status);

/* read_index.c */
/* Called in each turn. server__begin_reads() lets all reads that have come share a read index;
 * server__run_reads(), at the end of the turn, answers those whose read index is applied. */
void server__begin_reads(struct server *server);
void server__run_reads(struct server *server);
/* Requests a read index; also once more, when the response may be lost. */
void server__request_read_index(struct server *server, struct read_attempts *attempts);
/* Returns true if `context` is that of one of the attempts. */
bool read_attempts_match(const struct read_attempts *attempts, struct slice context);
/* Call it when a new leader is known. */
void server__ask_new_leader(struct server *server);
/* Asks once more when the answer has not come for a while. */
void server__retry_read_index(struct server *server);
void server__on_read_index(void *ctx, raft_index index, struct slice context); /* node_hooks */

/* timeout.c */
void server__time_out(struct server *server);

/* queue.c */
void server__move(struct server *server, struct server_request *request, enum request_state state);
/* The request waits for the entry that `payload` becomes. */
void server__attach(struct server *server, struct server_request *request,
                    struct raft_payload *payload);
/* The entry no longer belongs to the request: it is applied from its bytes, or has been applied. */
void server__detach(struct server *server, struct server_request *request);
/* The request that waits for this entry, or NULL. */
struct server_request *server__proposer(struct server *server, const struct raft_entry *entry);
void server__finish(struct server *server, struct server_request *request, enum status status);
typedef bool request_filter_fn(const struct server *server, const struct server_request *request);
/* Ends the requests that the event ends (states.h), except those for which `spares` returns true. It may be NULL. */
void server__interrupt(struct server *server, enum request_event event, request_filter_fn *spares);
void server__call_done(struct server *server);

/* resubmit.c. The first three are node_hooks.taken, .returned and .holds. */
void server__on_proposal_taken(void *ctx, void *attached, uint64_t position);
void server__on_proposal_returned(void *ctx, const struct raft_entry *entry, raft_term term,
                                  bool is_overtaken);
bool server__awaits_lost(void *ctx);
/* Call it before proposals are forwarded to `leader`. */
void server__note_recipient(struct server *server, raft_id leader);
/* Call it before each entry is applied. */
void server__note_entry(struct server *server, const struct raft_entry *entry);

/* auth.c */
/* Returns true if the reply to a successful Authenticate needs server__complete_login(). */
bool server__login_has_token(const struct server *server, const struct server_request *request);
/* The reply to a client that has logged in at this member gets the token. STATUS_TOKEN_NOT_SIGNED. */
enum status server__complete_login(struct server *server, struct server_request *request);
/* The result of an applied password change. As upstream, the machine accepts and ignores one for a user with
 * no_password, but the client gets STATUS_PASSWORD_IGNORED. */
enum status server__complete_password(const struct server *server,
                                      const struct server_request *request);
/* A request of any member has been applied: tokens come and go. */
void server__auth_applied(struct server *server, enum request_kind kind, const void *message);
/* A snapshot has replaced the state, whose auth revision was `old_revision`. */
void server__auth_installed(struct server *server, uint64_t old_revision);
enum status server__run_auth_read(struct server *server, struct server_request *request);

/* reconfig_check.c. The first three return STATUS_OK, or why the change may not be proposed. */
enum status server__may_add(const struct server *server, bool is_learner);
enum status server__may_remove(const struct server *server, member_id id);
enum status server__may_promote(struct server *server, member_id id);
/* The hook node_hooks.admits_change; `ctx` is the server. It logs a rejection. */
bool server__admits_forwarded_change(void *ctx, struct slice bytes);
/* On the leader: may this learner become a voter without a risk for the quorum? */
bool server__is_ready_to_vote(struct server *server, const struct member *learner);
/* Is there a quorum without this member, which is away? */
bool server__spares(const struct server *server, member_id id);

/* promote.c: in each tick, asks the leader for those who wait */
void server__promote_tick(struct server *server);

/* propose.c */
struct raft_payload *server__encode(struct server *server, struct server_request *request);
/* The id in the bytes of an entry that server__encode() has made, here or elsewhere; 0: none. */
uint64_t server__request_id(struct slice entry);
/* The id in the bytes of a ConfChange; 0: none. */
uint64_t server__change_id(struct slice entry);
struct raft_payload *server__encode_publish(struct server *server, enum entry_form form);
/* A request of the v2 API that the member itself makes. */
struct raft_payload *server__encode_v2(struct server *server, char *method, struct slice path,
                                       struct slice value, wall_ns time);
struct raft_payload *server__encode_version(struct server *server, char *version,
                                            enum entry_form form);
struct raft_payload *server__encode_nospace(struct server *server);

/* A member's own request, of kind `kind`. */
struct raft_payload *server__encode_own(struct server *server, enum request_kind kind,
                                        const void *message);

/* lease_forward.c */
/* Asks the leader about the lease of a request in AWAITS_LEASE, unless that question is under
 * way. */
void server__ask_leader(struct server *server, struct server_request *request);
void server__drop_question(struct server_request *request);

/* lease_list.c: REQUEST_LEASE_LIST, and REQUEST_LEASE_TIME_TO_LIVE with the keys of a lease,
 * which exists */
void server__lease_keys(struct server *server, struct server_request *request);
void server__lease_list(struct server *server, struct server_request *request);

/* lease_reply.c */
/* Answers to a renewal, and to a question about a lease's time with the fields behind its id. */
void server__reply_renewed(struct server *server, struct server_request *request, int64_t ttl);
void server__reply_lease_time(struct server *server, struct server_request *request,
                              struct slice fields);
void server__reply_no_lease(struct server *server, struct server_request *request);

/* member_list.c */
/* The answer to a change of the members, which is applied. */
struct slice server__members_reply(struct server *server, struct server_request *request);

/* maintenance.c */
void server__defragment(struct server *server, struct server_request *request);
/* Cancels the pins that wait for a commit which will not come; their owners still end them. */
void server__give_up_pins(struct server *server);

/* range.c */
/* Starts a Range, and finishes it at once if it is small. */
void server__run_range(struct server *server, struct server_request *request);
void server__run_txn(struct server *server, struct server_request *request);

/* source.c */
/* Makes the request wait until the list has been read. Then it is finished if `is_reply`, and otherwise
 * runs again. */
void server__await_rows(struct server *server, struct server_request *request,
                        struct read_list *list, bool is_reply);
/* If it is a read that waits so, its rows are skipped and it ends with `status`. */
void server__abandon_rows(struct server_request *request, enum status status);
/* Answers with a stream, whose parts lie in the request's arena. */
void server__complete_stream(struct server *server, struct server_request *request,
                             struct reply_stream *stream);
/* Gives up replies that nobody takes while compaction waits for their rows. */
void server__give_up_sources(struct server *server);
/* Gives up all replies that are being taken. */
void server__stop_sources(struct server *server);

#endif
