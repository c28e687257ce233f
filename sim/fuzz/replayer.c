#include "replayer.h"

#include "config/config.h"

#include <stdio.h>

/* Does what Raft does with a simple change. `out` holds the configuration before it. */
static enum err replay_conf_change(void *, const struct raft_conf_change *change,
                                   struct raft_conf_state *out)
{
    struct raft_conf_state next = *out;
    const struct raft_conf_change_single *single = &change->changes[0];
    if (change->change_count != 1 || single->node_id == 0 ||
        single->type == RAFT_CONF_UPDATE_NODE) {
        return ERR_OK;
    }
    raft_id_set_remove(&next.voters, single->node_id);
    raft_id_set_remove(&next.learners, single->node_id);
    struct raft_id_set *set = single->type == RAFT_CONF_ADD_NODE ? &next.voters : &next.learners;
    if ((single->type != RAFT_CONF_REMOVE_NODE && !raft_id_set_add(set, single->node_id)) ||
        next.voters.count == 0) {
        return ERR_INVALID;
    }
    *out = next;
    return ERR_OK;
}

static void replay_done(void *, const struct machine_done *done)
{
    if (done->stream != NULL) {
        reply_stream_close(done->stream);
    }
}

static void ignore_published(void *ctx, member_id id)
{
}

static void ignore_versions(void *ctx, bool is_new)
{
}

static void ignore_compacted(void *ctx, int64_t revision)
{
}

static void ignore_wake(void *ctx)
{
}

void replayer_open(struct replayer *replayer, struct disk *disk, member_id id, uint64_t cluster_id)
{
    struct errbuf why;
    manual_env_init(&replayer->manual, disk);
    const struct machine_options options = {
        .env = &replayer->manual.env,
        .version = CONFIG_ETCD_VERSION,
        .member_dir = "",
        .compact_batch_limit = 7,
        .compact_sleep_ms = 1,
        .unstated_learner_limit = RAFT_MEMBERS_MAX, /* sim/replay_test.c covers lower ones */
        .hooks = {.conf_change = replay_conf_change,
                  .published = ignore_published,
                  .versions = ignore_versions,
                  .done = replay_done,
                  .compacted = ignore_compacted,
                  .watch_wake = ignore_wake},
    };
    const struct backend_options database = {.env = &replayer->manual.env, .path = "/db"};
    replayer->machine = machine_new(&options);
    ASSERT(machine_open(replayer->machine, &database, &why) == ERR_OK);
    machine_identify(replayer->machine, id, cluster_id);
    ASSERT(machine_load_document(replayer->machine, SLICE_EMPTY, &why) == ERR_OK);
    if (machine_load(replayer->machine, &why) != ERR_OK) {
        fprintf(stderr, "%s\n", why.text);
        UNREACHABLE();
    }
}

void replayer_close(struct replayer *replayer)
{
    manual_settle(&replayer->manual);
    machine_save_index(replayer->machine);
    machine_free(&replayer->machine);
}

void replayer_apply(struct replayer *replayer, const struct raft_entry *entry, uint64_t units)
{
    uint64_t budget = units;
    for (bool is_done = machine_apply(replayer->machine, entry, NULL, &budget); !is_done;) {
        budget = units;
        is_done = machine_step(replayer->machine, &budget);
    }
}
