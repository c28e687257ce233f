/* Executes plans (plan.h) on a cluster, for import, revert, undelete and the web UI.
 *
 *     applier = applier_new(&options);
 *     applier_check_quotas(applier, &plan, done);    changes nothing, so a dry run does it too
 *     applier_write(applier, &plan, done);           then applier_outcome()
 *
 * Writing first has the server check the permissions and the largest put, so that what can be known fails before the
 * first change. Puts precede deletions, so that a failure leaves too many keys rather than too few; only if a quota
 * rejects a put do the deletions go first. A plan that fits into one transaction is atomic.
 *
 * Ownership: the client and the prefix are borrowed until applier_free(), and a plan until done().
 * Threads:   loop thread only. One operation runs at a time. done() comes from the loop, and may free the applier.
 * Failure:   outcome.error. No operation may follow it. */
#ifndef APPLY_APPLIER_H
#define APPLY_APPLIER_H

#include "client/client.h"
#include "programs/apply/plan.h"

struct applier;

/* The way to a cluster, or to the temporary member that serves a backup. */
struct store_client {
    struct env *env;
    struct loop *loop;
    struct client *client;
    uint64_t timeout_ns; /* of one request; 0: none */
};

static inline mono_ns store_client_deadline(const struct store_client *store)
{
    return store->timeout_ns == 0 ? UINT64_MAX : env_now_mono(store->env) + store->timeout_ns;
}

/* Receives a change with the key as it is now; `current` is NULL if it is absent. Returns NULL to continue, or the
 * error that ends the operation, which must live as long as the applier. */
typedef const char *applier_key_fn(void *ctx, struct plan_change *change,
                                   const struct kv_row *current);

struct applier_options {
    struct store_client store;
    struct slice prefix; /* All keys of the plans begin with it. */
    /* Handles a key that fails its guard. To continue, it changes the action or the guard. A key to delete that is
     * absent already is no conflict. */
    applier_key_fn *on_conflict;
    /* Handles a change that alone exceeds the request limit. Returns NULL to leave it out, or an error as above. After
     * NULL with `is_probe`, it is called again when the change is due. */
    const char *(*on_too_large)(void *ctx, const struct plan_change *change, const char *error,
                                bool is_probe);
    /* Returns the pause between the writes of two stages. Only staged plans need it. */
    uint64_t (*stage_pause_ns)(uint8_t written, uint8_t next);
    void *ctx;
};

struct applier_outcome {
    struct plan_counts applied;
    uint64_t skipped;   /* changes that on_conflict() has turned into PLAN_SKIP */
    uint64_t unknown;   /* changes in a transaction whose outcome is unknown */
    uint64_t pending;   /* changes that were certainly not applied */
    uint64_t too_large; /* those of them that exceed the request limit, so a retry cannot help */
    int64_t revision;   /* of the cluster, in the last response */
    const char *error;  /* NULL: no operation has failed */
    /* After a failed write: the first change that is not known to be applied, or NULL. */
    const struct plan_change *stopped_at;
    bool was_interrupted;
    bool is_over_quota;
};

typedef void applier_done_fn(void *ctx);

struct applier *applier_new(const struct applier_options *options);
/* Abandons the operation in progress without calling done(). Safe on NULL. */
void applier_free(struct applier **applier);

/* Waits for `delay_ns`, and then passes each change with its key to `visit`, in order. */
void applier_read(struct applier *applier, const struct plan *plan, uint64_t delay_ns,
                  applier_key_fn *visit, applier_done_fn *done);
/* Fails if the result would exceed a prefix quota. Only etcd.c has quotas, and it shows them only to the role root;
 * otherwise the first transaction that does not fit is rejected. */
void applier_check_quotas(struct applier *applier, const struct plan *plan, applier_done_fn *done);
/* May be called once. */
void applier_write(struct applier *applier, const struct plan *plan, applier_done_fn *done);
/* Makes reading and writing stop after the transaction in flight. */
void applier_interrupt(struct applier *applier);

const struct applier_outcome *applier_outcome(const struct applier *applier);

#endif
