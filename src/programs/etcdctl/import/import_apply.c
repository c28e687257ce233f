/* Runs the operations of the applier (programs/apply/applier.h) for an import, and decides its conflicts. */
#include "programs/etcdctl/import/import_priv.h"

#include "programs/common/changes.h"
#include "programs/common/output/readable.h"

#include <inttypes.h>

#define KEY_COLUMNS 100

const char *import__show_key(struct import *import, struct slice key)
{
    struct buf text = {0};
    readable_line(key, KEY_COLUMNS, &text);
    const char *copy = arena_printf(&import->ctl->arena, "%s", buf_cstr(&text));
    buf_fini(&text);
    return copy;
}

int import__spool_failed(struct import *import, const struct errbuf *why)
{
    return ctl__fail(import->ctl, CTL_IO,
                     "cannot buffer the import data in a temporary file: %s. Set TMPDIR to a "
                     "directory with free space",
                     why->text);
}

/* Skips a key that has gained a lease since the plan, and so belongs to the lease holder. */
static const char *import_on_conflict(void *ctx, struct plan_change *change,
                                      const struct kv_row *current)
{
    struct import *import = ctx;
    if (current != NULL && current->lease != 0 && !import->includes_leased) {
        change->action = PLAN_SKIP;
        return NULL;
    }
    return arena_printf(&import->ctl->arena, "key %s was modified concurrently during the import",
                        import__show_key(import, change->key));
}

static const char *import_on_too_large(void *ctx, const struct plan_change *change,
                                       const char *error, bool)
{
    struct import *import = ctx;
    return arena_printf(&import->ctl->arena,
                        "%s:%" PRId64 ": cannot write key %s: %s. Check --max-request-bytes on "
                        "both the server and etcdctl",
                        import->name, change->origin, import__show_key(import, change->key), error);
}

struct applier *import__new_applier(struct import *import)
{
    return applier_new(
        &(struct applier_options){.store = changes_store(import->ctl, import->ctl->client),
                                  .on_conflict = import_on_conflict,
                                  .on_too_large = import_on_too_large,
                                  .ctx = import});
}

static void import_on_done(void *ctx)
{
    ((struct import *)ctx)->is_done = true;
}

static int wait_for_applier(struct import *import)
{
    import->is_done = false;
    ctl__wait(import->ctl, &import->is_done);
    const char *error = applier_outcome(import->applier)->error;
    return error == NULL ? CTL_OK : ctl__fail_text(import->ctl, CTL_ERROR, slice_str(error));
}

int import__look_up(struct import *import, const struct plan *changes, applier_key_fn *visit)
{
    applier_read(import->applier, changes, 0, visit, import_on_done);
    return wait_for_applier(import);
}

int import__check_quotas(struct import *import)
{
    applier_check_quotas(import->applier, &import->plan, import_on_done);
    return wait_for_applier(import);
}

int import__apply(struct import *import)
{
    struct ctl *ctl = import->ctl;
    const struct applier_outcome *outcome = applier_outcome(import->applier);
    import->is_done = false;
    applier_write(import->applier, &import->plan, import_on_done);
    writes_wait(ctl, import->applier, &import->plan, &import->is_done);
    import->skipped_leased += outcome->skipped;
    if (outcome->error == NULL) {
        return CTL_OK;
    }
    int code = writes_fail(ctl, outcome, &import->plan, outcome->error);
    if (outcome->stopped_at != NULL && outcome->too_large == 0) {
        buf_printf(&ctl->err, "The import stopped at the %s of key %s. %s\n",
                   outcome->stopped_at->action == PLAN_DELETE ? "deletion" : "put",
                   import__show_key(import, outcome->stopped_at->key),
                   outcome->is_over_quota
                       ? "The rest needs a larger quota, or free space in its prefix."
                       : "Run the command again to apply the rest.");
    }
    return code;
}
