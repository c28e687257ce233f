/* Enforces the limits and quotas of state/rule.h on this member's clients (docs/operations/noisy-clients.md).
 *
 * A request is admitted, delayed or rejected by the first gates of the server (server/gates.h). Nothing here takes part
 * in applying an entry, so no rule can cause data inconsistency. Rates and counts are per member.
 *
 *   limits.c     admission of requests and logins
 *   shape.c      what a request costs, and whether it is exempt
 *   rules.c      the table of rules, which follows the store; metrics and log lines
 *   accounts.c   token buckets and counts per rule, or per client under the default rule
 *   waits.c      delayed requests
 *   streams.c    watchers, and the pacing of their events
 *   quotas.c     the growth of a prefix
 *   shares.c     the space that a prefix takes in the database, with its history
 *   pacing.c     the bytes that writes under quotas have in flight
 *
 * A function with a `why` sets it to the message for the client if a rule rejects.
 *
 * Threads: loop thread only. */
#ifndef API_LIMITS_LIMITS_H
#define API_LIMITS_LIMITS_H

#include "api/caller.h"
#include "env/loop.h"

struct limit_account;
struct limit_match;
struct limit_state;
struct limit_wait;
struct metrics;
struct server;

struct limits {
    bool is_active; /* A rule exists, a request waits, or changed rules are not loaded yet. */
    struct limit_state *state;
};

void limits_init(struct limits *limits, struct env *env, struct loop *loop, struct server *server,
                 struct metrics *metrics);
/* Ends all delays, so that a shutdown neither waits for them nor fails their requests. */
void limits_stop(struct limits *limits);
/* Every stream has ended, and the server has stopped; it may have been freed. */
void limits_fini(struct limits *limits);

/* Returns false if limits_submit() would do no more than server_submit(). The write of an authenticated user
 * is examined even without rules, because only root may create the first one. */
static inline bool limits_apply_to(const struct limits *limits,
                                   const struct server_request *request)
{
    return (request->who.user.len | (size_t)limits->is_active) != 0;
}

/* Like server_submit(), but a rule may delay the request, or reject it with a message in request->text. The
 * caller's fields are borrowed during a delay. */
void limits_submit(struct limits *limits, const struct caller *caller,
                   struct server_request *request);
/* Like limits_submit(), for the read that precedes the password check of a login as caller->user. */
void limits_submit_login(struct limits *limits, const struct caller *caller,
                         struct server_request *request);
/* Returns the lowest enforced rate of the bytes that the caller reads per second, or UINT64_MAX. */
uint64_t limits_read_rate(struct limits *limits, const struct caller *caller);
/* Charges bytes that were not in the response of a request to the server. */
void limits_charge_read(struct limits *limits, const struct caller *caller, uint64_t bytes);

/* ---- work that is not a server request ------------------------------------------------------- */

enum limit_verdict { LIMIT_ADMITTED, LIMIT_DELAYED, LIMIT_REJECTED };

/* The handle of a delay. Embed it, zeroed, and set `done`. After LIMIT_DELAYED, the caller's fields are borrowed
 * until done() comes from the event loop. Its `rejection` is NULL unless a rule has changed meanwhile. */
struct limit_waiter {
    void (*done)(struct limit_waiter *waiter, const struct errbuf *rejection);
    struct limit_wait *wait;    /* NULL unless it is delayed */
    struct limit_match *payers; /* private: receives the charged accounts, retained; may be NULL */
    struct gate_entry entry;    /* private; unused for a server request, which has its own */
};

/* Each limits_await_*() function charges the rate limits, and delays for at most as long as the caller's deadline
 * allows. */
enum limit_verdict limits_await_watcher(struct limits *limits, const struct caller *caller,
                                        size_t request_len, struct limit_waiter *waiter,
                                        struct errbuf *why);
/* Admits a new read, such as a snapshot download. It counts as one request, and waits while the client has read too
 * much. */
enum limit_verdict limits_await_read(struct limits *limits, const struct caller *caller,
                                     struct limit_waiter *waiter, struct errbuf *why);
/* Charges `bytes` as the next part of an admitted read. */
enum limit_verdict limits_await_bytes(struct limits *limits, const struct caller *caller,
                                      uint64_t bytes, struct limit_waiter *waiter,
                                      struct errbuf *why);
/* Ends a delay without done(), and refunds its charge. Safe without a delay. */
void limit_waiter_cancel(struct limit_waiter *waiter);

/* ---- streams --------------------------------------------------------------------------------- */

/* A client has one account for its user, one for the default, and one for each address range that contains
 * it. Of more nested ranges than fit, the widest do not apply. */
#define MATCH_MAX 8

/* The accounts that apply to one client. An account is the usage under one rule (accounts.c). */
struct limit_match {
    size_t count;
    struct limit_account *accounts[MATCH_MAX];
    unsigned bounds[MATCH_MAX]; /* RULE_BIT() of the bounds of each account that apply */
};

/* A call with watchers. It is registered while no rule exists too, because a new rule counts existing
 * watchers. Embed it; all zero is the same as ended. The fields are private. */
struct limit_stream;
/* The callback must only note that the stream may send again, and must not end any stream. */
typedef void limit_wake_fn(struct limit_stream *stream);
struct limit_stream {
    struct limit_state *state;
    struct list link;
    struct caller caller;
    struct limit_match match; /* holds references */
    uint64_t watchers;
    struct list wait_link;                  /* in the queue of `blocking_account`, or in none */
    struct limit_account *blocking_account; /* the account whose debt blocks the stream */
    bool may_send_once;                     /* It may send once despite a debt of bytes read. */
    limit_wake_fn *wake;                    /* may be NULL */
};

/* Returns true if the counts allow a new watcher that the rates have admitted, and begins the stream if necessary.
 * The caller's fields are borrowed until the next call or limit_stream_end(). */
bool limit_stream_admit(struct limit_stream *stream, struct limits *limits,
                        const struct caller *caller, limit_wake_fn *wake, struct errbuf *why);
/* Count an admitted watcher when it is created, and uncount it when it ends. */
void limit_stream_add_watcher(struct limit_stream *stream);
void limit_stream_remove_watcher(struct limit_stream *stream);
/* Removes the remaining watchers. Safe to repeat. */
void limit_stream_end(struct limit_stream *stream);

bool limit_stream__may_send(struct limit_stream *stream);
void limit_stream__charge(struct limit_stream *stream, uint64_t bytes);

/* Returns false while the client has read too much; wake() follows. */
static inline bool limit_stream_may_send(struct limit_stream *stream)
{
    return stream->match.count == 0 || limit_stream__may_send(stream);
}

static inline void limit_stream_charge(struct limit_stream *stream, uint64_t bytes)
{
    if (stream->match.count > 0) {
        limit_stream__charge(stream, bytes);
    }
}

/* ---- observers ------------------------------------------------------------------------------- */

/* Appends an etcdcpb.RulesResponse. With a `viewer`, it has only the quotas whose keys that user may all read or write. */
void limits_write_rules(struct limits *limits, const struct identity *viewer, struct buf *out);

#endif
