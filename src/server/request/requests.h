/* The request path: the interface of this directory to the rest of the server. A request enters through submit.c,
 * passes its gates, waits in queue.c, and is served through the Raft log (propose.c) or from this member's own state.
 * The declarations are grouped by the file that defines them.
 *
 * The request path does not depend on the later layers. They register gates (server/gates.h), and take part in reads
 * and membership changes through `struct request_hooks`.
 *
 * Threads: loop thread only. */
#ifndef SERVER_REQUEST_REQUESTS_H
#define SERVER_REQUEST_REQUESTS_H

#include "server/gates.h"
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
    /* Returns true if that member is known to store no entries, because its disk is full. */
    bool (*is_out_of_space)(const struct server *server, raft_id id);
    /* Checks a membership change, and proposes it, finishes it, or moves it to REQUEST_AWAITS_LEADER or
     * REQUEST_AWAITS_CHANGE. */
    void (*change_members)(struct server *server, struct server_request *request);
    /* Offers a read index to the background tasks. Returns true if one of them had requested it. */
    bool (*consume_read_index)(struct server *server, raft_index index, struct slice context);
    /* Returns true if no read may use `index`. `commit` was the commit index at the request. */
    bool (*rejects_read_index)(struct server *server, raft_id leader, raft_index index,
                               raft_index commit);
    /* Returns true while linearizable reads must wait. */
    bool (*holds_reads)(struct server *server);
    /* Begins a read, or the check of a write. Finishes it, moves it to another state, or leaves it for the next
     * iteration. */
    void (*run_read)(struct server *server, struct server_request *request);
};

/* requests.c */
void requests_open(struct server *server, const struct request_hooks *hooks);
/* Call it when the state is loaded. Errors are those of signed_tokens_new(). */
FALLIBLE requests_load(struct server *server, struct errbuf *why);
/* Reloads the JWT key. */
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
/* Finishes a request early with `status`. A write counts as a failed proposal, since its outcome is unknown. */
void server__give_up(struct server *server, struct server_request *request, enum status status);

/* dry_run.c: ends the check of a write that is RANGING. The write is then finished, or HELD. */
void server__dry_run(struct server *server, struct server_request *request);

/* read_index.c */
/* Called in each turn. server__begin_reads() requests one read index for all reads that have arrived;
 * server__run_reads(), at the end of the turn, serves those whose read index is applied. */
void server__begin_reads(struct server *server);
void server__run_reads(struct server *server);
/* Requests a read index, and adds the request to `attempts`. Call it again if the response may be lost. */
void server__request_read_index(struct server *server, struct read_attempts *attempts);
/* Returns true if `context` is that of one of the attempts. */
bool read_attempts_match(const struct read_attempts *attempts, struct slice context);
/* Call it when a new leader is known. */
void server__resend_read_index_to_new_leader(struct server *server);
/* Repeats the request if there has been no response for SERVER_READ_RETRY_NS. */
void server__resend_read_index_on_timeout(struct server *server);
void server__on_read_index(void *ctx, raft_index index, struct slice context); /* node_hooks */

/* timeout.c */
void server__time_out(struct server *server);

/* queue.c */
void server__move(struct server *server, struct server_request *request, enum request_state state);
/* Links the request to `payload`, so that the request is found when the entry is applied. */
void server__attach(struct server *server, struct server_request *request,
                    struct raft_payload *payload);
/* Unlinks the request from its entry. If the entry is applied later, it is decoded from its bytes. */
void server__detach(struct server *server, struct server_request *request);
/* Returns the request that waits for this entry, or NULL. */
struct server_request *server__request_of_entry(struct server *server,
                                                const struct raft_entry *entry);
void server__finish(struct server *server, struct server_request *request, enum status status);
typedef bool request_filter_fn(const struct server *server, const struct server_request *request);
/* Ends the requests that the event ends (states.h), except those for which `is_exempt`, which may be NULL, returns
 * true. */
void server__interrupt(struct server *server, enum request_event event,
                       request_filter_fn *is_exempt);
void server__call_done(struct server *server);

/* resubmit.c. The first three are node_hooks.taken, .returned and .holds. */
void server__on_proposal_taken(void *ctx, void *attached, uint64_t position);
void server__on_proposal_returned(void *ctx, const struct raft_entry *entry, raft_term term,
                                  bool is_overtaken);
bool server__holds_new_proposals(void *ctx);
/* Call it before proposals are forwarded to `leader`. */
void server__note_recipient(struct server *server, raft_id leader);
/* Call it before each entry is applied. */
void server__note_entry(struct server *server, const struct raft_entry *entry);

/* auth.c */
/* Returns true if the reply to a successful Authenticate needs server__complete_login(). */
bool server__login_needs_token(const struct server *server, const struct server_request *request);
/* Builds the reply, with the token, for a client that has logged in at this member. Fails with
 * STATUS_TOKEN_NOT_SIGNED. */
enum status server__complete_login(struct server *server, struct server_request *request);
/* The result of an applied password change. As upstream, the machine accepts and ignores one for a user with
 * no_password, but the client gets STATUS_PASSWORD_IGNORED. */
enum status server__complete_password(const struct server *server,
                                      const struct server_request *request);
/* Adds or invalidates tokens after any member's request has been applied. */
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
/* Returns true, on the leader, if this learner can be promoted without a risk to the quorum. */
bool server__is_ready_to_vote(struct server *server, const struct member *learner);
/* Returns true if the cluster has a quorum without this unreachable member, and may remove it. */
bool server__has_quorum_without(const struct server *server, member_id id);

/* promote.c: forwards waiting promotions and replacements to the leader. Call it at each tick. */
void server__promote_tick(struct server *server);

/* propose.c */
struct raft_payload *server__encode(struct server *server, struct server_request *request);
/* Encodes a write, and attaches the entry to it. Fails with STATUS_REQUEST_TOO_LARGE. */
enum status server__encode_write(struct server *server, struct server_request *request);
/* Returns the request ID in an entry that server__encode() has made on any member, or 0. */
uint64_t server__request_id(struct slice entry);
/* Returns the request ID in an encoded ConfChange, or 0. */
uint64_t server__change_id(struct slice entry);
struct raft_payload *server__encode_publish(struct server *server, enum entry_form form);
/* Encodes a v2 request that the member itself makes. */
struct raft_payload *server__encode_v2(struct server *server, char *method, struct slice path,
                                       struct slice value, wall_ns time);
struct raft_payload *server__encode_version(struct server *server, char *version,
                                            enum entry_form form);
struct raft_payload *server__encode_nospace(struct server *server);

/* Encodes a v3 request that the member itself makes. */
struct raft_payload *server__encode_own(struct server *server, enum request_kind kind,
                                        const void *message);

/* lease_forward.c */
/* Forwards a request in AWAITS_LEASE to the leader, unless it is already queued or in flight to that leader. */
void server__forward_lease(struct server *server, struct server_request *request);
void server__cancel_lease_forward(struct server_request *request);

/* lease_list.c: serves REQUEST_LEASE_TIME_TO_LIVE with the keys of an existing lease, and REQUEST_LEASE_LIST. */
void server__lease_keys(struct server *server, struct server_request *request);
void server__lease_list(struct server *server, struct server_request *request);

/* lease_reply.c */
/* Finish a renewal or a TimeToLive request. `fields` are the encoded response fields after the lease ID. */
void server__reply_renewed(struct server *server, struct server_request *request, int64_t ttl);
void server__reply_lease_time(struct server *server, struct server_request *request,
                              struct slice fields);
void server__reply_no_lease(struct server *server, struct server_request *request);

/* member_list.c */
/* Returns the response to a membership change that has been applied. */
struct slice server__members_reply(struct server *server, struct server_request *request);

/* maintenance.c */
void server__defragment(struct server *server, struct server_request *request);
/* Cancels the pins that wait for a commit which will not come; their owners still end them. */
void server__give_up_pins(struct server *server);

/* range.c */
/* Starts a Range, and finishes it immediately if it is small. */
void server__run_range(struct server *server, struct server_request *request);
void server__run_txn(struct server *server, struct server_request *request);

/* source.c */
/* Makes the request wait until the list has been read. Then it is finished if `is_reply`, and otherwise
 * runs again. */
void server__await_rows(struct server *server, struct server_request *request,
                        struct read_list *list, bool is_reply);
/* If the request is a read that waits for rows, abandons them, and makes it finish with `status`. */
void server__abandon_rows(struct server_request *request, enum status status);
/* Finishes the request with the response in `stream`, whose parts are in the request's arena. */
void server__complete_stream(struct server *server, struct server_request *request,
                             struct reply_stream *stream);
/* Aborts large responses to slow clients while a compaction waits for their rows. */
void server__abort_slow_sources(struct server *server);
/* Aborts all large responses that are being sent. */
void server__stop_sources(struct server *server);

#endif
