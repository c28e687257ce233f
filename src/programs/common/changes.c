#include "programs/common/changes.h"

#include "programs/common/backup_read.h"
#include "programs/common/outcome.h"
#include "programs/common/read_source.h"
#include "programs/undo/change_feed.h"

/* The state of changes_read() while it runs the loop for the asynchronous change feed. */
struct changes_wait {
    const struct changes *changes;
    bool is_done;
    const char *error;
};

static bool changes_on_change(void *ctx, const Mvccpb__Event *event)
{
    const struct changes *changes = ((struct changes_wait *)ctx)->changes;
    return changes->on_event(changes->ctx, event);
}

static void changes_on_end(void *ctx, const char *error)
{
    struct changes_wait *wait = ctx;
    wait->is_done = true;
    wait->error = error;
}

struct store_client changes_store(struct ctl *ctl, struct client *client)
{
    /* Pass a --command-timeout of 0 as 1 ns, so that it expires immediately. In a store_client, 0 means no timeout. */
    return (struct store_client){.env = ctl->env,
                                 .loop = ctl->loop,
                                 .client = client,
                                 .timeout_ns =
                                     ctl->command_timeout_ns > 0 ? ctl->command_timeout_ns : 1};
}

int changes_read(struct ctl *ctl, struct changes *changes)
{
    struct changes_wait wait = {.changes = changes};
    const struct store_client store = changes_store(ctl, ctl->client);
    struct change_feed *feed = change_feed_new(&(struct change_feed_options){
        .store = &store,
        .key = changes->key,
        .is_prefix = changes->is_prefix,
        .since = changes->since,
        .until = changes->until,
        .with_prev = changes->with_prev,
        .on_change = changes_on_change,
        .on_end = changes_on_end,
        .ctx = &wait,
    });
    while (!wait.is_done) {
        loop_turn(ctl->loop, true);
        if (ctl->out.len > 0 && wait.error == NULL) {
            ctl__flush(ctl);
        }
    }
    int code = wait.error == NULL ? CTL_OK : read_source_fail(ctl, wait.error);
    if (change_feed_omission(feed) != NULL) {
        outcome_omit(ctl, "%s", change_feed_omission(feed));
    }
    changes->compacted = change_feed_compacted(feed);
    changes->newest = change_feed_newest(feed);
    /* ctl->source is set if a backup is read instead of a cluster. */
    changes->cluster_id =
        ctl->source != NULL ? backup_read_cluster_id(ctl) : change_feed_cluster_id(feed);
    change_feed_free(&feed);
    return code;
}
