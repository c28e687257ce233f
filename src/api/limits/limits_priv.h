/* Shared inside api/limits only. */
#ifndef API_LIMITS_LIMITS_PRIV_H
#define API_LIMITS_LIMITS_PRIV_H

#include "api/limits/limits.h"

#include "machine/machine.h"
#include "server/gates.h"
#include "server/server.h"
#include "state/mvcc/footprint.h"
#include "state/rule.h"

/* Longer waits are clamped, only so that the conversion to nanoseconds is defined. */
#define WAIT_SECONDS_MAX 1e9

/* A change of a prefix's usage. It is signed, because a write can shrink the prefix. */
struct growth {
    int64_t bytes;
    int64_t keys;
};

/* A tenant's part of the database (shares.c). It is all zero for any other quota. */
struct share {
    uint64_t bytes;
    uint64_t memory; /* its share of the key index */
    uint64_t memory_in_flight;
    struct footprint footprint; /* as last measured, without narrower tenants */
    uint64_t in_flight;         /* the footprint of this member's writes */
    /* The footprint before the last compaction, plus this member's writes since. */
    uint64_t unfreed;
    uint64_t window_bytes; /* bytes in use of the tenant's own window (pacing.c) */
    uint64_t last_turn;    /* pacing.turn_count when it last used the common window */
    struct metric *used;   /* may be NULL */
};

/* The division of the database among all tenants (shares.c). */
struct shares {
    uint64_t capacity; /* --quota-backend-bytes */
    size_t tenant_count;
    bool is_overcommitted;  /* The quotas sum to more than PROMISED_SUM (shares.c). */
    bool has_small_reserve; /* They sum to so much that not all unused shares are kept free. */
    uint64_t memory; /* what the key index may take in all; UINT64_MAX without a memory limit */
    uint64_t memory_in_flight;
    uint64_t in_flight;
    const struct mvcc *measured_store; /* NULL: the footprints are not known */
    uint64_t measured_turnover;        /* mvcc_footprint_turnover() at the last measurement */
    int64_t compaction;                /* the revision of the last compaction, or -1 */
    /* The backend's commit count at which that compaction's pages are free; UINT64_MAX while rows are being removed. */
    uint64_t freed_at_commit;
};

struct pacing {
    uint64_t common_bytes; /* bytes in use of the common window */
    uint64_t turn_count;   /* the number of slots ever taken from the common window */
    size_t waiting_count;  /* writes at GATE_TENANT_WINDOW */
    struct task step;
};

/* The state of a quota. Its usage is not here: the key index has it, exactly and in O(log n). */
struct quota {
    struct key_range range;
    struct buf range_end;
    struct loaded_rule *parent; /* the quota with the longest prefix of this one's, or NULL */
    struct list reservations;   /* struct reservation, of this member's writes in flight */
    size_t put_count;           /* of those writes */
    struct growth full;         /* what they add if none of their keys exists */
    /* The most that those writes add to the state at pending_revision and pending_usage. */
    struct growth pending;
    int64_t pending_revision;
    struct key_count pending_usage;
    struct list claims; /* struct claim: the keys whose space pays for one of those writes */
    size_t claim_count;
    struct share share;
    /* The remaining fields are scratch space for the request that is being judged. */
    struct loaded_rule *next_touched;
    struct growth gross; /* what the request's puts add, without subtracting its deletes */
    bool is_touched;
};

/* One revision of a key under RULE_PREFIX. It is reference-counted, so that requests and streams may outlive it. */
struct loaded_rule {
    size_t refs;
    struct limit_state *state;
    struct buf key;
    struct revision mod;
    char *error;      /* why it is ignored; NULL: it applies */
    struct rule rule; /* valid without an error */
    struct buf name;
    struct metric *exceeded[RULE_BOUND_COUNT];
    struct metric *delayed[RULE_READ_BYTES + 1]; /* of enforced rates */
    struct metric *used[RULE_BOUND_COUNT];       /* of a quota; may be NULL */
    mono_ns next_log;
    /* Accounts by the hash of their client, and from the least recently used. Only the default has several. */
    struct map accounts;
    struct list account_list;
    struct quota quota;
};

struct rule_list {
    struct loaded_rule **items;
    size_t count;
};

struct limit_state {
    struct limits *limits;
    struct env *env;
    struct loop *loop;
    struct server *server;
    struct machine *machine;
    uint64_t seed; /* of hashes of names from outside; 0 until the first rule */

    bool is_stale; /* The stored rules have changed, and `all` is not reloaded yet. */
    struct task reload;
    struct rule_list all; /* in key order; holds references */
    /* The valid rules of each scope: in key order, but address ranges from the narrowest. */
    struct rule_list of[RULE_SCOPE_COUNT];
    uint64_t keys_over_max; /* keys beyond RULES_MAX */

    struct metrics *metrics;
    struct metrics *series; /* the group of the rules in `all` */
    size_t series_count;
    /* Counters for the rules without series of their own. The index is rule.is_report_only. */
    struct metric *other_limits[2];
    struct metric *other_quotas[2];
    struct metric *other_delayed;
    struct metric *active_count;
    struct metric *ignored_count;

    struct map connection_slots; /* struct connection_slot, by account and connection */
    uint64_t account_serial;     /* of the newest account */
    struct list streams;         /* that match the current rules */
    struct list stale_streams;   /* that still have the accounts of earlier rules */
    struct task rematch;

    /* Lists of struct limit_wait. */
    struct list waits;       /* that were judged by the current rules, in order of arrival */
    struct list stale_waits; /* that were judged by earlier rules */
    uint64_t rules_serial;   /* counts the changes that have made waits stale */
    struct task replan_step;
    struct gate_queue waiters; /* for work that is not a server request; it has only GATE_RATE */
    size_t wait_count;
    uint64_t waiting_bytes;
    struct metric *waiting_gauge;
    bool is_stopping;

    struct shares shares;
    struct pacing pacing;
    struct metric *overcommitted;

    /* Lists of struct quota_write whose requests ended while Raft still had them (see the barrier in quotas.c). */
    struct list abandoned; /* abandoned after the barrier was submitted */
    struct list covered;   /* abandoned before the barrier was submitted */
    struct server_request barrier;
    struct arena barrier_arena;
    bool is_barrier_in_flight;
};

/* ---- rules.c --------------------------------------------------------------------------------- */

void rules__init(struct limit_state *state);
void rules__fini(struct limit_state *state);
/* Reloads the rules if they have changed. Returns limits.is_active. */
bool rules__refresh(struct limit_state *state);
/* Updates limits.is_active. */
void rules__update_is_active(struct limit_state *state);
struct loaded_rule *rules__ref(struct loaded_rule *rule);
void rules__unref(struct loaded_rule **rule);
/* Returns the last rule whose subject is not above `subject`, or NULL. The list is in key order. */
struct loaded_rule *rules__floor(const struct rule_list *list, struct slice subject);
/* Counts that a client exceeded the bound, and logs it at most once a minute per rule. */
void rules__count_exceeded(struct loaded_rule *rule, enum rule_bound bound,
                           const struct caller *caller);
void rules__count_delay(struct loaded_rule *rule, enum rule_bound bound,
                        const struct caller *caller);
/* Like rules__count_exceeded(), and writes the client's error message. */
void rules__reject(struct loaded_rule *rule, enum rule_bound bound, const struct caller *caller,
                   struct errbuf *why);

/* ---- shape.c --------------------------------------------------------------------------------- */

/* One compare, range, put or delete of a request. */
struct key_op {
    enum { KEY_OP_COMPARE, KEY_OP_RANGE, KEY_OP_PUT, KEY_OP_DELETE } kind;
    struct key_range keys;
    const void *message;
};
typedef void key_op_fn(void *ctx, const struct key_op *op);
/* Visits both branches of every Txn. A request without keys has no operations. */
void shape__each_op(const struct server_request *request, key_op_fn *each, void *ctx);

/* What a request needs of a client's limits. */
struct demand {
    unsigned bounds; /* RULE_BIT() of the bounds that can delay or reject it */
    uint64_t requests;
    uint64_t write_bytes;
    uint64_t read_bytes; /* an estimate, which is corrected when the response is known */
    uint64_t held_bytes; /* memory that it holds while it waits */
    uint64_t delay_max_ns;
    /* It is a write that must not overtake the delayed writes of its connection. */
    bool is_ordered;
    bool is_watcher;    /* It is charged only after the delayed watchers of the same accounts. */
    bool skips_reports; /* Report-only rules count it at another time. */
    /* A login is charged to address ranges before its password is checked, and to the other accounts after it has
     * matched, so that nobody can use up another's logins. */
    enum { LOGIN_NONE, LOGIN_CLAIMED, LOGIN_VERIFIED } login;
};

/* Returns STATUS_OK unless the request would change rules in a way that is not allowed. */
enum status shape__guard_rules(struct limit_state *state, struct server_request *request);
/* Returns true for the small Txn through which kube-apiserver compacts. */
bool shape__is_compaction(struct machine *machine, const struct server_request *request);
/* Checks one key only, because the permissions for a lease's keys may take long to check. */
bool shape__may_write(struct machine *machine, const struct server_request *request,
                      struct slice key);
/* Returns no bounds for an exempt request. read_bytes, held_bytes and delay_max_ns are left 0. */
struct demand shape__demand(struct machine *machine, const struct server_request *request);
uint64_t shape__estimate_read(struct machine *machine, const struct server_request *request);

/* ---- accounts.c ------------------------------------------------------------------------------ */

/* A token bucket. It fills at its rate up to one second's worth. A charge is never split, so the balance may be
 * negative: a request that is larger than the allowance is served, and its client waits until the debt is repaid. */
struct bucket {
    double tokens;
    mono_ns filled_at;
};

struct limit_account {
    size_t refs;
    struct loaded_rule *rule;
    uint64_t serial;
    struct map_node node;
    struct list link;
    struct bucket buckets[RULE_READ_BYTES + 1];
    struct bucket logins; /* A throttled client must still get the token that renews its leases. */
    uint64_t watchers;
    struct list connection_slots; /* struct connection_slot: the connections that it may use */
    uint64_t connection_count;
    uint64_t waiting_bytes; /* of delayed requests */
    struct list waiters;    /* struct limit_stream, the longest waiting first */
    struct timer wake;      /* wakes `waiters` (streams.c) */
};

/* The time from which a bound allows a request. All zero is no delay. */
struct limit_delay {
    mono_ns due; /* UINT64_MAX: waiting does not help */
    struct loaded_rule *rule;
    enum rule_bound bound;
};

/* The accounts that a request is charged to, and how each delays it. */
struct limit_plan {
    struct limit_match match;
    struct limit_delay delays[MATCH_MAX];
    bool is_paid[MATCH_MAX]; /* under an earlier plan */
    struct limit_delay slowest;
};

/* Returns true for root, and for an existing user with that role. */
bool accounts__is_root(const struct limit_state *state, struct slice user);
/* The accounts are borrowed until the next call or rules__refresh(), unless the match is retained. */
void accounts__match(struct limit_state *state, const struct caller *caller,
                     struct limit_match *out);
void accounts__retain(struct limit_match *match);
void accounts__release(struct limit_match *match);
/* Drops the accounts of a rule that was changed or deleted. */
void accounts__retire(struct loaded_rule *rule);
/* Returns the balance of a rate. */
double accounts__balance(struct limit_account *account, enum rule_bound bound);
/* Charges nothing. A report-only account that the request exceeds counts that, and loses its bounds in the match.
 * The request keeps its place in the accounts of `paid`, which may be NULL. */
void accounts__plan(struct limit_state *state, const struct caller *caller,
                    const struct demand *demand, const struct limit_plan *paid,
                    struct limit_plan *out);
void accounts__charge(const struct limit_plan *plan, const struct caller *caller,
                      const struct demand *demand);
void accounts__refund(const struct limit_match *match, const struct demand *demand);
/* A negative amount is a refund. */
void accounts__charge_read(const struct limit_match *match, double bytes);
/* Counts the connection in each account that has a free connection slot. */
void accounts__count_connection(const struct limit_match *match, struct http_origin *origin);

/* ---- waits.c --------------------------------------------------------------------------------- */

extern const struct gate waits__gate;

void waits__init(struct limit_state *state);
void waits__fini(struct limit_state *state);
void waits__rules_changed(struct limit_state *state);
/* Returns true if the demand would have to wait for too long. Charges nothing. */
bool waits__rejects(struct limit_state *state, const struct caller *caller,
                    const struct demand *demand, struct errbuf *why);
/* Charges the demand unless it is rejected. After LIMIT_DELAYED, `entry` must enter GATE_RATE of `queue`. */
enum limit_verdict waits__charge(struct limit_state *state, const struct caller *caller,
                                 const struct demand *demand, struct limit_waiter *waiter,
                                 const struct gate_queue *queue, struct gate_entry *entry,
                                 struct errbuf *why);
/* The same for work that is not a server request, which it also queues. */
enum limit_verdict waits__admit(struct limit_state *state, const struct caller *caller,
                                const struct demand *demand, struct limit_waiter *waiter,
                                struct errbuf *why);

/* ---- streams.c ------------------------------------------------------------------------------- */

void streams__init(struct limit_state *state);
void streams__fini(struct limit_state *state);
void streams__rules_changed(struct limit_state *state);
/* The callback of the timer limit_account.wake. */
void streams__wake_waiters(struct timer *timer);

/* ---- shares.c -------------------------------------------------------------------------------- */

/* What the puts of one write add to the footprints of tenants. Zero it first. */
struct share_write {
    struct share_part *parts;
    uint64_t bytes;
    bool is_admitted;
};

void shares__init(struct limit_state *state);
/* Sets the shares, after the quotas have been linked. */
void shares__divide(struct limit_state *state);
/* Brings share.footprint of all tenants up to date. */
void shares__measure(struct limit_state *state);
/* Returns the tenant that owns a key, or NULL. */
struct loaded_rule *shares__tenant(const struct limit_state *state, struct slice key);
/* `quota` is the narrowest one of the key. The arena must last until shares__release(). */
void shares__add_put(struct share_write *write, struct arena *arena, struct loaded_rule *quota,
                     size_t key_len, uint64_t row_len);
/* An admitted write counts as in flight until it is released. */
bool shares__admit(struct limit_state *state, const struct caller *caller,
                   struct share_write *write, struct errbuf *why);
void shares__release(struct share_write *write);

/* ---- pacing.c -------------------------------------------------------------------------------- */

/* The bytes that a write holds of a window (pacing.c) until its outcome is known. All zero is nothing. */
struct pace_slot {
    uint64_t bytes;
    struct loaded_rule *tenant; /* holds a reference; NULL: the window is the common one */
};

extern const struct gate pacing__gate;

void pacing__init(struct limit_state *state);
void pacing__stop(struct limit_state *state);
void pacing__fini(struct limit_state *state);
uint64_t pacing__other_members(const struct limit_state *state);
uint64_t pacing__window(const struct limit_state *state);
/* Safe to repeat. */
void pacing__release(struct limit_state *state, struct pace_slot *slot);

/* ---- quotas.c -------------------------------------------------------------------------------- */

/* What one write holds of all quotas until its outcome is known. */
struct quota_write;

void quotas__init(struct loaded_rule *rule);
void quotas__fini(struct loaded_rule *rule);
/* Sets the parents. */
void quotas__link(const struct rule_list *quotas);
struct key_count quotas__usage(const struct loaded_rule *rule);
/* Returns the narrowest quota that counts a key, or NULL. */
struct loaded_rule *quotas__narrowest(const struct limit_state *state, struct slice key);
/* *out is NULL after a rejection, and if nothing is reserved. */
bool quotas__admit(struct limit_state *state, const struct caller *caller,
                   const struct server_request *request, struct quota_write **out,
                   struct errbuf *why);
/* Call it when the request has completed. Takes ownership of `write`, and empties `slot`. */
void quotas__complete(struct limit_state *state, struct quota_write *write, struct pace_slot *slot,
                      const struct server_request *request);
/* Makes sure that abandoned writes will be released. */
void quotas__retry_barrier(struct limit_state *state);
void quotas__open(struct limit_state *state);
void quotas__close(struct limit_state *state);

/* ---- limits.c -------------------------------------------------------------------------------- */

/* The state of one request at the gates of limits. It lives in the request's arena. */
struct limit_ticket {
    struct limit_state *state;
    struct server_request *request;
    struct caller caller;
    request_done_fn *done; /* the caller's callback, which ticket_done() wraps */
    /* GATE_RATE */
    struct limit_waiter waiter; /* the `context` of the request's gate entry */
    struct limit_match readers; /* the accounts charged for bytes read; retained */
    uint64_t read_bytes;        /* charged in advance */
    /* GATE_TENANT_WINDOW */
    struct pace_slot slot;
    struct pace_slot wanted; /* while it waits; `tenant` is NULL if it needs no slot */
    struct timer timeout;    /* of that wait */
    bool is_released;        /* It has the slot that it waited for. */
    /* GATE_QUOTA */
    struct quota_write *write; /* may be NULL */
};

static inline struct limit_ticket *limits__ticket(const struct gate_entry *entry)
{
    return CONTAINER_OF(entry->context, struct limit_ticket, waiter);
}

/* Returns the key of the lane of the caller's user and connection. */
uint64_t limits__lane(const struct limit_state *state, const struct caller *caller);
/* Checks a request again at the end of a delay. Returns GATE_PASS, or GATE_REJECT if it has ended the request. */
enum gate_verdict limits__resume(struct limit_ticket *ticket);

#endif
