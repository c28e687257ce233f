/* The server: one member of a cluster, from its data directory to its replies.
 *
 * server_open() finds out what the directory holds and brings the state up to it; server_start()
 * begins to elect, apply and publish. Requests come in through server_submit() and are answered
 * through their done(); the server knows no socket.
 *
 * Life of a write: server_submit() encodes it as an InternalRaftRequest whose payload points back
 * at the request; node proposes it with the others of this turn; when it is committed,
 * server_entry.c applies it from the decoded request (or, when nobody waits, from the bytes) and
 * finishes it. Life of a linearizable read: all reads of a turn share one read index; they run
 * when it is applied.
 *
 * Threads: loop thread only.
 * Failure: what the disk loses or damages while running ends the process with a sentence. */
#ifndef SERVER_SERVER_H
#define SERVER_SERVER_H

#include "base/log.h"
#include "base/metrics.h"
#include "base/version.h"
#include "config/config.h"
#include "env/loop.h"
#include "machine/reply.h"
#include "server/request.h"
#include "state/membership/member.h"

struct admission;
struct joined;
struct machine;
struct server;
struct peers;
struct v2store;
struct watch_hub;

struct tls;

struct server_options {
    struct env *env;
    struct loop *loop;
    const struct config *config;
    struct log log;
    struct metrics *metrics;     /* the server's series are added to it */
    struct tls *tls_to_peers;    /* of tls_settings.h; may be NULL; borrowed */
    struct admission *admission; /* asked before a read is answered; may be NULL; borrowed */
    uint64_t wal_segment_bytes;  /* 0: etcd's; tests fill smaller ones */
    uint64_t log_kept_bytes;     /* of entries that another member lacks; 0: as configured */
    uint64_t pending_bytes_max;  /* backend_options'; tests reach a smaller one */
    void (*on_ready)(void *ctx); /* once: published, clients may be served */
    /* Once: this member was removed from the cluster, and is to be stopped. May be NULL. */
    void (*on_removed)(void *ctx);
    const struct joined *joined; /* of joining.h; NULL: the member joins no running cluster */
    void *ctx;
};

/* Creates or opens the data directory. Every refusal has a sentence that names the file and the
 * remedy: ERR_LOCKED (another process), ERR_CORRUPT, ERR_UNSUPPORTED, ERR_INVALID (flags that do
 * not fit the directory), ERR_IO, ERR_PERM, ERR_NOSPACE. */
FALLIBLE server_open(const struct server_options *options, struct server **out, struct errbuf *why);
void server_start(struct server *server);
/* The first step of a stop: if this member leads others, one of them leads before done(ctx) is
 * called from the loop, unless none can within a request's timeout. Everything is served
 * meanwhile. */
void server_hand_over(struct server *server, void (*done)(void *ctx), void *ctx);
/* Refuses what comes from now on, finishes what is under way (STATUS_STOPPED where it cannot be),
 * brings everything to disk, and calls done(ctx) from the loop. */
void server_stop(struct server *server, void (*done)(void *ctx), void *ctx);
/* Reads the key of signed tokens anew, before its time. */
void server_reload(struct server *server);
/* Frees the server, after server_stop()'s done, or when server_start() was never called. Safe on
 * NULL. */
void server_free(struct server **server);

/* The request is answered by its done(), exactly once and never from inside. */
void server_submit(struct server *server, struct server_request *request);
/* Completes a new or delayed request with `status` instead of serving it. done() follows as for server_submit(). */
void server_reject(struct server *server, struct server_request *request, enum status status);
/* Returns true if the server has taken this new request, to complete it with STATUS_NOT_SERVING. Call it before the
 * request is charged to any limit. */
bool server_turns_away(struct server *server, struct server_request *request);
/* Counts a call that ends with STATUS_NOT_SERVING, and returns the cause as a static string. */
const char *server_count_refusal(struct server *server);
/* Cancels a request that nobody waits for any more. done() comes as soon as the server can let go
 * of the request, at the latest when what it started has ended. A write that raft has seen may
 * still happen. */
void server_cancel(struct server *server, struct server_request *request, enum status why);
/* Returns true while a limit delays the request. */
bool server_request_is_delayed(const struct server_request *request);
/* Returns true if a submitted request is certain to have had no effect so far. */
bool server_request_is_revocable(const struct server_request *request);

/* ---- the database as a file ----------------------------------------------------------------- */

/* Pins the database for somebody who reads all of it: everything applied before this call is in the
 * transaction that pinned() is called with, once and never from inside. It may be read on any
 * thread (bolt_tx_read_at). The server does not stop, and the file does not shrink, before the end
 * of the pin; but one that waits for space on the disk is given up by a stop, and pinned() does not
 * come. */
struct server_pin;
struct bolt_tx;
typedef void server_pinned_fn(void *ctx, struct bolt_tx *tx);
struct server_pin *server_pin_begin(struct server *server, server_pinned_fn *pinned, void *ctx);
/* Ends a pin. Before pinned(), too, which then does not come. NULLs; safe on NULL. */
void server_pin_end(struct server_pin **pin);
/* Whether the database is being defragmented. */
bool server_is_defragmenting(const struct server *server);

/* The hub where streams of watchers are opened (state/watch/watch.h): by the Watch service, and by others
 * that have to wait for a key. They are closed before server_free(). */
struct watch_hub *server_watch_hub(struct server *server);

/* The v2 store, to look at and to watch (state/v2store/v2store.h); REQUEST_V2 changes it. Another one takes
 * its place with another member's state, and has its watchers: ask again in each turn. */
struct v2store *server_v2store(struct server *server);

/* The replicated state, to read only. A snapshot replaces its parts: look them up in each iteration. */
struct machine *server_machine(struct server *server);

/* The connections to other members: for the HTTP server of the peer port. */
struct peers *server_peers(struct server *server);

/* ---- observers ------------------------------------------------------------------------------ */

uint64_t server_member_id(const struct server *server);
uint64_t server_cluster_id(const struct server *server);
uint64_t server_commit_index(const struct server *server);
/* The header of a reply that is made outside of the server, with the newest revision. */
struct reply_header server_header(const struct server *server);
const struct member_set *server_members(const struct server *server);
uint64_t server_leader(const struct server *server); /* 0: none */
/* Has there been no leader for an election timeout, after there was one? Requests that insist on a
 * leader are refused then. Compatibility: etcd refuses at once. But Go's client ends a watch over
 * that, and when a leader stops, its clients come to the others just while they elect the next. And
 * etcd serves no clients before it has met a leader; here a member among others does, and what
 * needs one waits for it. */
bool server_lacks_leader(const struct server *server);
/* Whatever this member may have acknowledged before it was started is applied: its state may be
 * read. The only voter has applied its whole log then, since what it holds after the commit index
 * that was written last may have been acknowledged, too. A member of a larger cluster has caught up
 * with its leader, or has found none and applied what it knows to be committed. */
bool server_is_current(const struct server *server);
/* Returns what a member that has just started waits for before it reports that it is ready, or NULL. */
const char *server_startup_obstacle(struct server *server);
/* Returns true for a learner that waits for promotion. A read replica serves clients, and is none. */
bool server_is_learner(const struct server *server);
struct server_tolerance {
    uint32_t failures;     /* This many more voters may fail, judged by links and progress. */
    uint32_t failures_max; /* This is the same number if all voters and links were healthy. */
    struct errbuf reason;  /* This names one cause of a difference, or is empty. */
};
/* Returns false unless this member leads. */
bool server_failure_tolerance(const struct server *server, struct server_tolerance *out);
/* Returns false if this member keeps no link to that one. Otherwise *is_up_out is whether it responds to
 * this leader, or has a stream to this follower. */
bool server_link(const struct server *server, member_id id, bool *is_up_out);
/* Returns the MemberListResponse of this member. */
struct slice server_member_list(struct server *server, struct arena *arena);
/* Describes this member's flags to a host that is about to join. */
struct Etcdcpb__JoinSettings;
void server_join_settings(const struct server *server, struct Etcdcpb__JoinSettings *out);
/* Appends the response to GET /members/links. */
void server_write_links(const struct server *server, struct buf *out);
/* This is the state of leader priorities at this member: etcdcpb.Leadership. */
struct server_leadership {
    uint64_t priority;
    uint64_t hold_s;
    uint64_t unsupported_by;
};
struct server_leadership server_leadership(const struct server *server);
/* Returns true while this member rejects clients, because its data is inconsistent (src/server/background/integrity/resync.c). */
bool server_is_fenced(const struct server *server);
/* Has `notify` called when the member becomes fenced, periodically while it has a server_unavailable_reason(),
 * when that ends, and when its health changes. There is one listener, and `ctx` must stay valid until the server has stopped. */
void server_on_service(struct server *server, void (*notify)(void *ctx, bool is_newly_fenced),
                       void *ctx);
/* Returns a static sentence while this member sends clients to other members, and otherwise NULL. */
const char *server_unavailable_reason(const struct server *server);
/* Returns true from the time that the cluster continues without this member, whose disk is full, until it has caught up. */
bool server_is_left_behind(const struct server *server);
/* Returns false if this member is cut off, and the others already lacked a quorum without it. A client that left could
 * only end up at a frozen member. */
bool server_others_may_serve(const struct server *server);
/* Returns false if this member is cut off or removed. */
bool server_may_reach_leader(const struct server *server);
/* Returns true if this member has just exchanged messages with its leader, or as the leader with a quorum. */
bool server_has_contact(const struct server *server);
/* Returns for how long this member has had no leader, in ns. */
uint64_t server_leaderless_ns(const struct server *server);
/* How long the disk has not finished a write to the log, in ns, once that is longer than an
 * election timeout plus an allowance for its size; 0: the disk is well. Such a member does not
 * campaign, and hands leadership over if the disks of a majority are faster. */
uint64_t server_log_hangs_ns(const struct server *server);
/* What clients are told the cluster speaks: "3.6.0", or "" before it is decided. */
const char *server_cluster_version(const struct server *server);
/* "3.6.0": what the data directory is marked with. */
const char *server_storage_version(const struct server *server);
/* The version that a downgrade under way leads to; zero: there is none. */
struct version server_downgrade(const struct server *server);
size_t server_alarm_count(const struct server *server);
/* The alarm at a position: gives its type (alarm.h). */
int32_t server_alarm_at(const struct server *server, size_t at, uint64_t *member_out);
bool server_auth_is_enabled(const struct server *server);
uint64_t server_auth_revision(const struct server *server);
/* The user that this token belongs to; all zero without a token, and while authentication is
 * disabled. STATUS_INVALID_AUTH_TOKEN. */
enum status server_identify(struct server *server, struct slice token, struct arena *arena,
                            struct identity *out);
/* Does a token that is not known say that it was given out by an entry which this member has not
 * applied yet? */
bool server_token_is_early(const struct server *server, struct slice token);
/* Whether all members know a token by the digest of its letters: none is Go's etcd. */
bool server_hides_tokens(const struct server *server);
/* The identity for requests of the member itself: it passes every v3 permission check. Use it on behalf
 * of a client only if the request can neither return nor change what v3 authentication protects: a health
 * probe, which discards its result, or the v2 store, which has its own users. */
struct identity server_own_identity(const struct server *server);
/* server_submit() with that identity. It also sets `started`, and for a write `encoded`. */
void server_submit_own(struct server *server, struct server_request *request);
/* The bcrypt text of a user's password. STATUS_AUTH_NOT_ENABLED, STATUS_AUTH_FAILED (no such user),
 * STATUS_NO_PASSWORD_USER. */
enum status server_password(const struct server *server, const char *name, struct arena *arena,
                            struct slice *hashed_out);
/* May this user do what has no request of its own (a snapshot)? */
enum status server_permits_admin(const struct server *server, const struct identity *who);
/* May this user continue to use these keys, in a call that was permitted when it began? */
enum status server_still_permits(const struct server *server, const struct identity *who,
                                 enum auth_right right, struct slice key, struct slice range_end);
bool server_has_user(const struct server *server, struct slice name);
/* changed() is called after each change of users, roles or whether authentication is enabled. It runs
 * between two entries: it may call observers, but must not submit requests. `has_gap`: a snapshot has
 * skipped changes, so a user of the same name may be someone else. There is one listener, and `ctx` must
 * stay valid until the server has stopped. */
typedef void server_auth_change_fn(void *ctx, bool has_gap);
void server_on_auth_change(struct server *server, server_auth_change_fn *changed, void *ctx);

/* How long answers take, in seconds: the buckets of etcd_server_request_duration_seconds. */
#define SERVER_ANSWER_BOUNDS 14
extern const double server_answer_bounds[SERVER_ANSWER_BOUNDS];
/* Adds the requests of a kind that were answered since the start to the buckets that they belong to; the last is for
 * those beyond all bounds. */
void server_add_answers(const struct server *server, enum request_kind kind,
                        uint64_t counts[SERVER_ANSWER_BOUNDS + 1]);
/* Write the answers to /v2/stats/self and /v2/stats/leader; false: this member does not lead. Only
 * with config->enable_v2. */
void server_write_self_stats(const struct server *server, struct buf *out);
bool server_write_leader_stats(const struct server *server, struct buf *out);
/* raft.Status as JSON, for /debug/vars. */
void server_raft_status_json(const struct server *server, struct buf *out);
const struct config *server_config(const struct server *server);
/* While tenants share the database, its quota counts only the pages of the current state, up to a file of twice that size. Otherwise
 * one tenant could raise NOSPACE for all by scattering the free pages, or by writing during a snapshot transfer. */
void server_set_has_tenants(struct server *server, bool has_tenants);
const struct log *server_log(const struct server *server);

#endif
