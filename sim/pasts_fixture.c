#include "pasts_fixture.h"

#include "restore_fixture.h"
#include "storage/side_file.h"

#include "unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define ALL_THREE "m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380"
#define MEMBER_DIR "/data/member"
#define SNAPSHOT_COUNT 40
#define POLL_NS (250 * NS_PER_MS)
#define PATIENCE_NS (40 * NS_PER_SEC)

void past_fail(const struct past *past, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    fprintf(stderr, "%s: ", past->story);
    vfprintf(stderr, format, arguments);
    fputc('\n', stderr);
    va_end(arguments);
    _exit(1);
}

/* ---- hosts ----------------------------------------------------------------------------------- */

static struct sim_host *host_at(const struct past *past, unsigned at)
{
    return past->cluster.members[at].host;
}

struct server *past_server(const struct past *past, unsigned at)
{
    const struct sim_member *member = &past->cluster.members[at];
    struct server *server =
        sim_is_up(member->host) && member->embed != NULL ? embed_server(member->embed) : NULL;
    return server != NULL && server->has_published && !server->is_stopping ? server : NULL;
}

void past_stop(struct past *past, unsigned at)
{
    if (sim_is_up(host_at(past, at))) {
        sim_kill(host_at(past, at), SIM_DEATH_KILL);
    }
}

void past_start(struct past *past, unsigned at, const char *flag)
{
    struct sim_member *member = &past->cluster.members[at];
    member->flag_count = 5; /* the name, the directory, and the listeners */
    sim_member_flag(member, "--initial-advertise-peer-urls=http://10.0.0.%u:2380", at + 1);
    sim_member_flag(member, "--log-level=%s", getenv("LOG") != NULL ? "info" : "fatal");
    sim_member_flag(member, "--strict-reconfig-check=false");
    sim_member_flag(member, "--initial-cluster-token=t%u", past->token);
    sim_member_flag(member, "--snapshot-count=%u", SNAPSHOT_COUNT);
    sim_member_flag(member, "%s", flag != NULL ? flag : "--initial-cluster=" ALL_THREE);
    (void)sim_member_boot(member); /* settle() notices a member that should have started. */
}

static bool is_current(const struct past *past, unsigned at, raft_index last_index)
{
    struct server *server = past_server(past, at);
    return server != NULL && !server_is_learner(server) && server->machine->applied == last_index;
}

/* Waits until the newest cluster has applied all entries everywhere, and returns its leader. */
static unsigned settle(struct past *past)
{
    for (uint64_t waited = 0; waited < PATIENCE_NS; waited += POLL_NS) {
        cluster_run(&past->cluster, POLL_NS);
        for (unsigned leader = 0; leader < PAST_HOSTS; leader++) {
            const struct server *server = past_server(past, leader);
            bool is_settled = !past->is_old[leader] && server != NULL && server->is_leader;
            for (unsigned at = 0; at < PAST_HOSTS && is_settled; at++) {
                is_settled = past->is_old[at] ||
                             is_current(past, at, cluster_raft(&past->cluster, leader).last_index);
            }
            if (is_settled) {
                return leader;
            }
        }
    }
    past_fail(past, "the newest cluster does not serve at all its hosts");
}

/* ---- data ------------------------------------------------------------------------------------ */

const struct tally *past_write(struct past *past, unsigned at)
{
    unsigned number = past->write_count++;
    char key[16];
    ASSERT(number < PAST_WRITES_MAX);
    snprintf(key, sizeof(key), "k%u", number);
    past->is_owed[number] = !past->is_old[at];
    cluster_put(&past->cluster, at, key, 8, 0, &past->writes[number]);
    return &past->writes[number];
}

static void write_many(struct past *past, const char *key, unsigned count)
{
    struct tally writes = {0};
    unsigned leader = settle(past);
    for (unsigned i = 0; i < count; i++) {
        cluster_put(&past->cluster, leader, key, 8, 0, &writes);
    }
    cluster_wait_ok(&past->cluster, &writes);
    cluster_run(&past->cluster, 2 * POLL_NS);
}

static bool has_key(const struct past *past, unsigned at, const char *key)
{
    struct key_version version;
    return mvcc_get_version(past_server(past, at)->machine->mvcc, slice_str(key), &version);
}

void past_check(struct past *past)
{
    (void)settle(past);
    for (unsigned at = 0; at < PAST_HOSTS; at++) {
        for (unsigned i = 0; i < past->write_count && !past->is_old[at]; i++) {
            char key[16];
            snprintf(key, sizeof(key), "k%u", i);
            if (past->is_owed[i] && past->writes[i].succeeded > 0 && !has_key(past, at, key)) {
                past_fail(past, "m%u has lost an acknowledged write", at + 1);
            }
        }
        if (!past->is_old[at] && has_key(past, at, "discarded")) {
            past_fail(past, "the restore is undone at m%u", at + 1);
        }
    }
}

/* ---- upstream's time ------------------------------------------------------------------------- */

/* `stale` has the side files that upstream has left alone; NULL if there were none. */
static void reset_side_files(struct disk *disk, struct disk *stale)
{
    for (enum side_file file = 0; file < SIDE_FILE_COUNT; file++) {
        struct buf bytes = {0};
        assert_int_equal(side_file_remove(disk, MEMBER_DIR, file, NULL), ERR_OK);
        if (stale != NULL &&
            side_file_read(stale, MEMBER_DIR, file, 1 << 20, &bytes, NULL) == ERR_OK) {
            assert_int_equal(side_file_write(disk, MEMBER_DIR, file, buf_slice(&bytes), NULL),
                             ERR_OK);
        }
        buf_fini(&bytes);
    }
}

static void run_upstream(struct past *past, bool keeps_files, unsigned hosts)
{
    struct disk *stale[PAST_HOSTS] = {0};
    for (unsigned at = 0; at < hosts && keeps_files; at++) {
        stale[at] = sim_disk_clone(sim_host_disk(host_at(past, at)));
    }
    for (unsigned elections = 0; elections < 3; elections++) {
        unsigned leader = settle(past);
        past_stop(past, leader);
        past_start(past, leader, NULL);
    }
    write_many(past, "filler", SNAPSHOT_COUNT + 1);
    for (unsigned at = 0; at < hosts; at++) {
        past_stop(past, at);
        reset_side_files(sim_host_disk(host_at(past, at)), stale[at]);
        sim_disk_free(&stale[at]);
        past_start(past, at, NULL);
    }
}

/* ---- recoveries ------------------------------------------------------------------------------ */

static void retire_machines(struct past *past)
{
    for (unsigned at = 0; at < PAST_HOSTS; at++) {
        past->retired[past->retired_count][at] = sim_disk_clone(sim_host_disk(host_at(past, at)));
    }
    past->retired_count++;
}

static void restore_host(struct past *past, unsigned at)
{
    char token[16];
    snprintf(token, sizeof(token), "t%u", past->token);
    past_stop(past, at);
    restore_from_image(host_at(past, at), past->snapshot, ALL_THREE, token, NULL);
    past_start(past, at, NULL);
}

static void restore(struct past *past, enum past_step step, unsigned hosts)
{
    sim_disk_free(&past->snapshot);
    past->snapshot = restore_take_image(host_at(past, 0));
    write_many(past, "discarded", 10);
    retire_machines(past);
    past->restored_before = past->retired_count;
    if (step == PAST_RESTORE_NEW_TOKEN) {
        past->token++;
        past->first_of_token = past->retired_count;
    }
    for (unsigned at = 0; at < PAST_HOSTS; at++) {
        past->is_old[at] = at >= hosts;
        if (at < hosts) {
            restore_host(past, at);
        }
    }
}

static void join_empty(struct past *past, unsigned at)
{
    char flag[32];
    snprintf(flag, sizeof(flag), "--join=10.0.0.%u:2379", settle(past) + 1);
    past_stop(past, at);
    sim_host_wipe(host_at(past, at));
    past->is_old[at] = false;
    past_start(past, at, flag);
    (void)settle(past);
}

static void replace(struct past *past, unsigned at)
{
    struct tally removal = {0};
    member_id id = past_server(past, at)->machine->member_id;
    past_stop(past, at);
    past->is_old[at] = true;
    cluster_remove(&past->cluster, settle(past), id, &removal);
    cluster_wait_ok(&past->cluster, &removal);
    join_empty(past, at);
}

void past_force(struct past *past, unsigned at)
{
    for (unsigned other = 0; other < PAST_HOSTS; other++) {
        past->is_old[other] = other != at;
    }
    past_stop(past, at);
    past_start(past, at, "--force-new-cluster");
}

/* ---- steps ----------------------------------------------------------------------------------- */

/* The write reaches the database, and thus a later snapshot. */
static void use_cluster(struct past *past)
{
    cluster_wait(&past->cluster, past_write(past, settle(past)));
    cluster_run(&past->cluster, 2 * POLL_NS);
    past_check(past);
}

void past_open(struct past *past, uint64_t seed)
{
    *past = (struct past){.story = "new"};
    cluster_create(&past->cluster, seed, PAST_HOSTS);
    past->cluster.unchecked = "recoveries fork the history";
    for (unsigned at = 0; at < PAST_HOSTS; at++) {
        past_start(past, at, NULL);
    }
    use_cluster(past);
}

void past_take_step(struct past *past, enum past_step step, unsigned hosts)
{
    if (step == PAST_MIGRATE || step == PAST_ROLL_BACK) {
        /* A host that a migration skips has no side files either. */
        run_upstream(past, step == PAST_ROLL_BACK, step == PAST_MIGRATE ? PAST_HOSTS : hosts);
    } else if (step == PAST_FORCE) {
        retire_machines(past);
        past_force(past, 0);
        for (unsigned at = 1; at < hosts; at++) {
            join_empty(past, at);
        }
    } else if (step == PAST_REPLACE_ALL) {
        retire_machines(past);
        for (unsigned at = 0; at < hosts; at++) {
            replace(past, at);
        }
    } else {
        restore(past, step, hosts);
    }
    use_cluster(past);
}

void past_repeat_step(struct past *past, enum past_step step)
{
    if (step == PAST_MIGRATE || step == PAST_ROLL_BACK) {
        run_upstream(past, step == PAST_ROLL_BACK, 1);
    } else if (step == PAST_FORCE) {
        past_force(past, 1);
    } else if (step == PAST_REPLACE_ALL) {
        replace(past, 0);
    } else {
        restore_host(past, 0);
        past->is_old[0] = true; /* It has lost its writes, and has to be replaced. */
    }
}
