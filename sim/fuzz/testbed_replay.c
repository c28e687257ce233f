/* A state machine without a server, which applies a member's WAL from its first entry. */
#include "testbed.h"

#include "storage/backend/manual_env.h"
#include "storage/wal/wal.h"

/* Does what Raft does with a simple change. `out` holds the configuration before it. */
static enum err replay_conf_change(void *ctx, const struct raft_conf_change *change,
                                   struct raft_conf_state *out)
{
    struct raft_conf_state next = *out;
    const struct raft_conf_change_single *single = &change->changes[0];
    UNUSED(ctx);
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

static void replay_done(void *ctx, const struct machine_done *done)
{
    UNUSED(ctx);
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

static struct machine *open_machine(struct manual_env *manual, const struct machine *original)
{
    struct errbuf why;
    const struct machine_options options = {
        .env = &manual->env,
        .version = original->options.version,
        .member_dir = "/",
        .compact_batch_limit = 7,
        .compact_sleep_ms = 1,
        .unstated_learner_limit = original->options.unstated_learner_limit,
        .hooks = {.conf_change = replay_conf_change,
                  .published = ignore_published,
                  .versions = ignore_versions,
                  .done = replay_done,
                  .compacted = ignore_compacted,
                  .watch_wake = ignore_wake},
    };
    const struct backend_options database = {.env = &manual->env, .path = "/db"};
    struct machine *machine = machine_new(&options);
    ASSERT(machine_open(machine, &database, &why) == ERR_OK);
    machine_identify(machine, original->member_id, original->cluster_id);
    ASSERT(machine_load_document(machine, SLICE_EMPTY, &why) == ERR_OK);
    ASSERT(machine_load(machine, &why) == ERR_OK);
    return machine;
}

bool testbed_replay(struct testbed *bed, struct disk *disk, struct machine *original)
{
    struct wal_contents wal = {0};
    struct errbuf why;
    if (wal_read(disk, "/data/member/wal", (struct wal_position){0}, &wal, &why) != ERR_OK ||
        wal.entry_count < original->applied) {
        wal_contents_fini(&wal);
        return false;
    }
    struct disk *empty = sim_disk_new();
    struct manual_env manual;
    manual_env_init(&manual, empty);
    struct machine *machine = open_machine(&manual, original);
    for (size_t i = 0; i < original->applied; i++) {
        uint64_t budget = 1; /* in the smallest steps, unlike the original */
        for (bool is_done = machine_apply(machine, &wal.entries[i], NULL, &budget); !is_done;) {
            budget = 1;
            is_done = machine_step(machine, &budget);
        }
    }
    check_state_look(bed->state, "the replay", machine, CHECK_STATE_DATABASE);
    if (v2store_index(machine->v2) != v2store_index(original->v2)) {
        verdict_fail(&bed->verdict, "the v2 store has another index in the replay");
    }
    manual_settle(&manual);
    machine_free(&machine);
    sim_disk_free(&empty);
    wal_contents_fini(&wal);
    return true;
}
