#include "operator_fixture.h"

#include "offline/restore.h"
#include "state/mvcc/mvcc.h"
#include "storage/bolt/bolt.h"

#include "unit.h"

#include <stdio.h>
#include <stdlib.h>

#define STEP_NS (20 * NS_PER_MS)
#define PATIENCE_NS (40 * NS_PER_SEC)
/* A member stores the identity of a term within a heartbeat and a write of its first entry. */
#define RIPENING_NS (400 * NS_PER_MS)
#define KEYS_MAX 64 /* A key set is one word. */
#define SNAP_DIR "/data/member/snap"

#define RUN_FAIL(run, ...)                                                                         \
    ((run)->failure.text[0] == 0 ? (void)errf(&(run)->failure, ERR_INVALID, __VA_ARGS__) : (void)0)

/* Returns true if the member has applied an entry as the leader of `term`; 0 means any term. */
static bool leads(const struct run *run, unsigned at, raft_term term)
{
    struct server *server = server_at(run, at);
    return server != NULL && server->is_leader && (term == 0 || term_of(server) == term) &&
           server->machine->applied_term == term_of(server);
}

unsigned operator_find_leader(const struct run *run)
{
    for (unsigned at = 0; at < run->voters; at++) {
        if (leads(run, at, 0)) {
            return at;
        }
    }
    return run->cluster.count;
}

/* ---- key sets -------------------------------------------------------------------------------- */

static uint64_t keys_of_member(const struct run *run, const struct server *server)
{
    uint64_t keys = 0;
    for (unsigned i = 0; i < run->key_count; i++) {
        struct key_version version;
        const uint8_t key[] = {'k', (uint8_t)('0' + i)};
        keys |= (uint64_t)mvcc_get_version(server->machine->mvcc, slice_of(key, 2), &version) << i;
    }
    return keys;
}

static uint64_t keys_of_file(struct disk *disk, const char *path)
{
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    uint64_t keys = 0;
    assert_int_equal(bolt_open(disk, path, &options, &db, NULL), ERR_OK);
    struct bolt_tx *tx = bolt_read_begin(db);
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("key"), &bucket), ERR_OK);
    bolt_cursor_init(&cursor, bucket);
    for (enum err err = bolt_cursor_first(&cursor, &item); err == ERR_OK;
         err = bolt_cursor_next(&cursor, &item)) {
        struct mvcc_row row;
        if (mvcc_row_parse(item.value, &row) == ERR_OK && row.key.len == 2) {
            keys |= UINT64_C(1) << (row.key.data[1] - '0');
        }
    }
    bolt_read_end(&tx);
    bolt_close(&db);
    return keys;
}

struct kept_scan {
    struct disk *disk;
    uint64_t keys;
};

static void add_kept_file(const char *name, void *ctx)
{
    struct kept_scan *scan = ctx;
    char path[128];
    snprintf(path, sizeof(path), SNAP_DIR "/%s", name);
    scan->keys |= strncmp(name, "db.replaced-", 12) == 0 ? keys_of_file(scan->disk, path) : 0;
}

/* Returns the keys that the kept databases would have after a power failure. */
static uint64_t kept_keys(const struct run *run, unsigned at)
{
    struct kept_scan scan = {.disk = sim_disk_clone(sim_host_disk(host_at(run, at)))};
    sim_disk_crash(scan.disk, SIM_CRASH_LOSE, 0);
    assert_int_equal(disk_list(scan.disk, SNAP_DIR, add_kept_file, &scan, NULL), ERR_OK);
    sim_disk_free(&scan.disk);
    return scan.keys;
}

/* ---- checks after every step ----------------------------------------------------------------- */

static uint64_t old_keys_at(const struct run *run, unsigned at)
{
    return run->hosts[at].keys & run->old_keys;
}

static bool may_be_copy(const struct run *run, unsigned at)
{
    return run->has_short_log || run->hosts[at].has_raft_snapshot;
}

bool operator_may_have_copies(const struct run *run)
{
    for (unsigned at = 0; at < run->cluster.count; at++) {
        if (may_be_copy(run, at)) {
            return true;
        }
    }
    return false;
}

static void check_replacement(struct run *run, unsigned at, uint64_t old_keys)
{
    unsigned votes = 0;
    for (unsigned i = 0; i < run->voters; i++) {
        votes += i != at && run->hosts[i].is_known && old_keys_at(run, i) == old_keys;
    }
    run->replacements++;
    run->hosts[at].is_replaced = true;
    if (!may_be_copy(run, at) && (votes <= run->voters / 2 || run->only_fences)) {
        RUN_FAIL(run, "the data of m%u was replaced on the word of %u voters", at + 1, votes);
    }
}

static void check_data(struct run *run, unsigned at, const struct server *server)
{
    struct host_state *host = &run->hosts[at];
    struct backend_stats stats;
    uint64_t keys = keys_of_member(run, server);
    struct raft_status raft = cluster_raft(&run->cluster, at);
    host->has_raft_snapshot |= host->is_known && raft.first_index > host->last_index + 1;
    host->last_index = raft.last_index;
    if (run->mistake == MISTAKE_RESTORE && host->is_known &&
        (keys & run->old_keys) != old_keys_at(run, at)) {
        check_replacement(run, at, keys & run->old_keys);
    }
    if ((host->durable & ~keys) != 0) {
        if ((host->durable & ~keys & ~kept_keys(run, at)) != 0) {
            RUN_FAIL(run, "m%u has destroyed keys that its database held", at + 1);
        }
        host->durable &= keys;
    }
    backend_stats(server->machine->backend, &stats);
    host->durable |= stats.pending_ops == 0 ? keys : 0;
    host->keys = keys;
    host->is_known = true;
}

static bool hears_leader(struct server *server)
{
    return server->leader != RAFT_NONE && raft_leaderless_ticks(node_raft(server->node)) <= 1;
}

static void ripen(struct run *run, unsigned at, struct server *server)
{
    struct host_state *host = &run->hosts[at];
    mono_ns now = sim_now(run->cluster.sim);
    if (!hears_leader(server)) {
        host->ripe_at = 0;
    } else if (now >= host->ripe_at) {
        host->ripe |= host->ripe_at == 0 ? 0 : host->ripening;
        host->ripening = host->durable & ~run->old_keys;
        host->ripe_at = now + RIPENING_NS;
    }
    for (uint64_t rest = host->ripe & ~run->settled; rest != 0; rest &= rest - 1) {
        uint64_t key = rest & -rest;
        unsigned holders = 0;
        for (unsigned i = 0; i < run->voters; i++) {
            holders += (run->hosts[i].ripe & key) != 0;
        }
        run->settled |= holders > run->voters / 2 ? key : 0;
    }
}

static void check_new_leader(struct run *run, unsigned at, struct server *server)
{
    struct host_state *host = &run->hosts[at];
    if (!leads(run, at, 0) || host->led_term == term_of(server)) {
        return;
    }
    host->led_term = term_of(server);
    if ((run->settled & ~host->keys) != 0) {
        RUN_FAIL(run, "m%u leads without writes that a majority has committed", at + 1);
    }
}

static void check_outvoted(struct run *run, unsigned at, const struct server *server)
{
    const char *error = member_status_get(server).inconsistency;
    unsigned counts[MOMENTS] = {0};
    bool has_other_majority = false;
    if (run->mistake != MISTAKE_RESTORE || error == NULL || strstr(error, "differs from") == NULL) {
        return;
    }
    for (unsigned i = 0; i < run->voters; i++) {
        unsigned moment = run->hosts[i].moment;
        has_other_majority |= ++counts[moment] > run->voters / 2 &&
                              (moment != run->hosts[at].moment || run->hosts[at].is_replaced);
    }
    if (!has_other_majority) {
        RUN_FAIL(run, "m%u is outvoted by data that no majority was restored from", at + 1);
    }
}

/* A restored database has no history that a member could check, and is served as upstream etcd does. */
static void check_read(struct run *run, unsigned at)
{
    struct host_state *host = &run->hosts[at];
    bool has_leader = false;
    bool has_history = false;
    /* A suspended leader may have the same term as the one that has replaced it, and a read that is pending during an
     * election is confirmed by the winner. */
    for (unsigned i = 0; i < run->voters; i++) {
        if ((leads(run, i, host->read_term) || leads(run, i, term_of(server_at(run, at)))) &&
            sim_now(run->cluster.sim) >= run->hosts[i].paused_until) {
            has_leader |= leads(run, i, host->read_term);
            has_history |= member_status_get(server_at(run, i)).inconsistency != NULL ||
                           old_keys_at(run, at) == old_keys_at(run, i);
        }
    }
    if (host->read.succeeded > 0 && run->mistake == MISTAKE_IMAGES && has_leader && !has_history) {
        RUN_FAIL(run, "m%u has served a linearizable read from another history than its leader's",
                 at + 1);
    }
    host->read.succeeded = 0;
}

static void check_exit(struct run *run, unsigned at)
{
    const struct sim_member *member = &run->cluster.members[at];
    const char *words = member->why.text[0] != 0 ? member->why.text : sim_host_fatal(member->host);
    if (words[0] == 0 || run->hosts[at].has_exited) {
        return;
    }
    bool has_diverged = strstr(words, "has diverged") != NULL;
    run->hosts[at].has_exited = true;
    run->diverged += has_diverged && at < run->voters;
    if (run->mistake != MISTAKE_IMAGES || (!has_diverged && strstr(words, "rolled back") == NULL)) {
        RUN_FAIL(run, "m%u has exited: %s", at + 1, words);
    }
    if ((run->hosts[at].ripe & run->settled) != 0) {
        RUN_FAIL(run, "m%u has exited, although it has the majority's writes: %s", at + 1, words);
    }
    if (run->diverged > (run->voters - 1) / 2) {
        RUN_FAIL(run, "a majority has exited as diverged");
    }
}

static void check_step(struct run *run)
{
    unsigned count = run->cluster.count;
    for (unsigned at = 0; at < count; at++) {
        check_exit(run, at);
        if (server_at(run, at) != NULL) {
            check_data(run, at, server_at(run, at));
            check_new_leader(run, at, server_at(run, at));
            ripen(run, at, server_at(run, at));
        }
    }
    for (unsigned at = 0; at < count; at++) {
        const struct server *server = server_at(run, at);
        if (server == NULL) {
            continue;
        }
        check_read(run, at);
        check_outvoted(run, at, server);
        run->hosts[at].fenced_steps =
            server_is_fenced(server) ? run->hosts[at].fenced_steps + 1 : 0;
        if (!run->has_differed &&
            (server_is_fenced(server) || member_status_get(server).inconsistency != NULL)) {
            RUN_FAIL(run, "m%u reports an inconsistency, although all data is equal", at + 1);
        }
    }
}

void operator_advance(struct run *run, uint64_t ns)
{
    for (mono_ns end = sim_now(run->cluster.sim) + ns;
         sim_now(run->cluster.sim) < end && !has_failed(run);) {
        cluster_run(&run->cluster, STEP_NS);
        if (run->is_checking) {
            check_step(run);
        }
    }
}

/* ---- events ---------------------------------------------------------------------------------- */

void operator_kill_host(struct run *run, unsigned at)
{
    if (sim_is_up(host_at(run, at))) {
        sim_kill(host_at(run, at), draw(run, 2) == 0 ? SIM_DEATH_POWER : SIM_DEATH_KILL);
    }
}

void operator_start_host(struct run *run, unsigned at)
{
    struct sim_member *member = &run->cluster.members[at];
    if (sim_is_up(member->host) || run->hosts[at].has_exited || has_failed(run)) {
        return;
    }
    member->flag_count = run->hosts[at].flag_count;
    if (run->is_scripted) {
        sim_member_flag(member, "--election-timeout=%u", run->hosts[at].is_favorite ? 1000 : 3000);
        sim_member_flag(member, "--initial-election-tick-advance=false");
    } else {
        sim_member_flag(member, "--election-timeout=%u", 1000 + 500 * draw(run, 3));
    }
    sim_member_flag(member, "--on-inconsistency=%s", run->only_fences ? "fence" : "resync");
    sim_member_flag(member, "--log-level=%s", getenv("LOG") != NULL ? "info" : "fatal");
    if (run->has_short_log) {
        sim_member_flag(member, "--snapshot-count=%u", 3 + draw(run, 5));
        sim_member_flag(member, "--snapshot-catchup-entries=1");
        sim_member_flag(member, "--snapshot-catchup-bytes=1");
    }
    run->hosts[at].read = (struct tally){0};
    run->hosts[at].ripe_at = 0;
    (void)sim_member_boot(member);
    /* Nothing else replaces the member's data, so the fence cannot have been lifted just before a crash. */
    if (run->only_fences && !may_be_copy(run, at) && run->hosts[at].fenced_steps > 10 &&
        server_at(run, at) != NULL && !server_is_fenced(server_at(run, at))) {
        RUN_FAIL(run, "a restart has lifted the fence of m%u", at + 1);
    }
}

bool operator_takes_requests(const struct run *run, unsigned at)
{
    const struct server *server = server_at(run, at);
    return server != NULL && server_is_current(server) && !server->is_stopping &&
           sim_now(run->cluster.sim) >= run->hosts[at].paused_until;
}

void operator_write_key(struct run *run, unsigned at, struct tally *tally)
{
    char key[] = {'k', (char)('0' + run->key_count), 0};
    if (operator_takes_requests(run, at)) {
        cluster_put(&run->cluster, at, run->key_count < KEYS_MAX ? key : "filler", 8, 0, tally);
        run->key_count += run->key_count < KEYS_MAX;
    }
}

void operator_read_everywhere(struct run *run)
{
    for (unsigned at = 0; at < run->cluster.count; at++) {
        struct host_state *host = &run->hosts[at];
        if (operator_takes_requests(run, at) && host->read.pending == 0) {
            host->read_term = term_of(server_at(run, at));
            cluster_get(&run->cluster, at, "k0", &host->read);
        }
    }
}

void operator_set_link(struct run *run, unsigned a, unsigned b, bool is_cut)
{
    cluster_link(&run->cluster, a, b)->is_cut = is_cut && a != b;
    cluster_link(&run->cluster, b, a)->is_cut = is_cut && a != b;
}

/* Returns true if some member accepts a write in time. With `restarts`, hosts that are down are started. */
static bool accepts_write(struct run *run, bool restarts)
{
    static struct tally tally; /* It outlives the requests that are still pending. */
    tally.succeeded = 0;
    for (mono_ns end = sim_now(run->cluster.sim) + PATIENCE_NS;
         tally.succeeded == 0 && sim_now(run->cluster.sim) < end && !has_failed(run);) {
        for (unsigned at = 0; at < run->cluster.count && restarts; at++) {
            operator_start_host(run, at);
        }
        unsigned leader = operator_find_leader(run);
        if (leader < run->voters && operator_takes_requests(run, leader)) {
            cluster_put(&run->cluster, leader, "filler", 8, 0, &tally);
        }
        operator_read_everywhere(run);
        operator_advance(run, 200 * NS_PER_MS);
    }
    return tally.succeeded > 0;
}

/* ---- the operator ---------------------------------------------------------------------------- */

void operator_bootstrap(struct run *run)
{
    for (unsigned at = 0; at < run->voters; at++) {
        run->hosts[at].flag_count = run->cluster.members[at].flag_count;
        operator_start_host(run, at);
    }
    cluster_wait_leader(&run->cluster);
}

void operator_close(struct run *run)
{
    for (unsigned at = 0; at < run->cluster.count; at++) {
        for (unsigned moment = 0; moment < MOMENTS; moment++) {
            sim_disk_free(&run->hosts[at].images[moment]);
        }
    }
    cluster_discard(&run->cluster);
}

void operator_take_images(struct run *run, unsigned moment)
{
    for (unsigned at = 0; at < run->voters; at++) {
        run->hosts[at].images[moment] = sim_disk_clone(sim_host_disk(host_at(run, at)));
        sim_disk_crash(run->hosts[at].images[moment], SIM_CRASH_LOSE, 0);
    }
}

struct restore_job {
    const struct run *run;
    unsigned at;
};

static bool restore_main(struct sim_host *host, void *ctx)
{
    const struct restore_job *job = ctx;
    const struct sim_member *member = &job->run->cluster.members[job->at];
    struct errbuf why;
    char url[32];
    snprintf(url, sizeof(url), "http://10.0.0.%u:2380", job->at + 1);
    const struct log log = {0};
    const struct restore_options options = {
        .env = sim_host_env(host),
        .log = &log,
        .snapshot_path = "/old/member/snap/db",
        .data_dir = "/data",
        .name = sim_host_name(host),
        .peer_urls = url,
        .initial_cluster = strchr(member->flags[job->run->hosts[job->at].flag_count - 1], '=') + 1,
        .initial_cluster_token = "restored",
        .keeps_old_ids = true,
        .skip_hash_check = true,
    };
    if (disk_rename(options.env->disk, "/data", "/old", &why) != ERR_OK ||
        restore_run(&options, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
    return true;
}

void operator_restore_host(struct run *run, unsigned at, unsigned moment)
{
    struct restore_job job = {.run = run, .at = at};
    operator_kill_host(run, at);
    sim_host_restore(host_at(run, at), run->hosts[0].images[moment]);
    sim_boot(host_at(run, at), restore_main, &job);
    sim_kill(host_at(run, at), SIM_DEATH_KILL);
    run->hosts[at].moment = moment;
}

/* ---- checks at the end ----------------------------------------------------------------------- */

/* Returns NULL if the members that run have equal data, or report that they do not. */
static const char *unsettled_reason(struct run *run)
{
    bool differ = false;
    bool is_reported = false;
    unsigned leader = operator_find_leader(run);
    for (unsigned at = 0; at < run->cluster.count && leader < run->voters; at++) {
        const struct server *server = server_at(run, at);
        differ |= server != NULL && run->hosts[at].keys != run->hosts[leader].keys;
        is_reported |= server != NULL && member_status_get(server).inconsistency != NULL;
    }
    if (leader >= run->voters) {
        return "there is no leader";
    }
    if (differ != is_reported) {
        return differ ? "members differ, and all of them report health"
                      : "members are equal, and one reports an inconsistency";
    }
    unsigned like_leader = 0;
    for (unsigned at = 0; at < run->voters; at++) {
        like_leader += server_at(run, at) != NULL && run->hosts[at].keys == run->hosts[leader].keys;
    }
    /* A voter that was restored and then got a Raft snapshot is no witness. */
    bool has_copies = run->mistake == MISTAKE_RESTORE && operator_may_have_copies(run);
    return differ && like_leader > run->voters / 2 && !run->only_fences && !has_copies
               ? "a member is not resynchronized, although a majority agrees"
               : NULL;
}

static unsigned running_voters(const struct run *run)
{
    unsigned count = 0;
    for (unsigned at = 0; at < run->voters; at++) {
        count += !run->hosts[at].has_exited;
    }
    return count;
}

static bool reports_conflict(const struct run *run, unsigned at)
{
    struct buf text = {0};
    sim_enter(host_at(run, at));
    metrics_write(server_at(run, at)->options.metrics, &text);
    bool has_none = strstr(buf_cstr(&text), "\netcdc_server_history_conflicts_total 0\n") != NULL;
    buf_fini(&text);
    sim_leave(host_at(run, at));
    return !has_none;
}

/* After some voters have exited, the others may be split between two histories. */
static bool lacks_common_history(const struct run *run)
{
    bool is_split = false;
    for (unsigned at = 0; at < run->voters; at++) {
        is_split |= server_at(run, at) != NULL && reports_conflict(run, at);
    }
    return is_split && running_voters(run) < run->voters && run->settled == 0;
}

void operator_settle(struct run *run)
{
    for (unsigned at = 0; at < run->voters; at++) {
        mono_ns now = sim_now(run->cluster.sim);
        operator_advance(run,
                         run->hosts[at].paused_until > now ? run->hosts[at].paused_until - now : 0);
    }
    for (unsigned a = 0; a < run->cluster.count; a++) {
        for (unsigned b = 0; b < a; b++) {
            operator_set_link(run, a, b, false);
        }
        if (sim_is_up(host_at(run, a))) {
            sim_kill_at(host_at(run, a), 0, SIM_DEATH_KILL);
        }
    }
    if (!accepts_write(run, true)) {
        if (running_voters(run) > run->voters / 2 && !lacks_common_history(run)) {
            RUN_FAIL(run, "a majority runs, and accepts no write");
        }
        return;
    }
    operator_advance(run, 2 * NS_PER_SEC);
    for (mono_ns end = sim_now(run->cluster.sim) + PATIENCE_NS;
         unsettled_reason(run) != NULL && running_voters(run) > run->voters / 2 && !has_failed(run);
         operator_advance(run, 200 * NS_PER_MS)) {
        if (sim_now(run->cluster.sim) > end) {
            RUN_FAIL(run, "%s", unsettled_reason(run));
        }
    }
}

void operator_fail_over(struct run *run, unsigned absent)
{
    unsigned leader = operator_find_leader(run);
    if (leader >= run->voters || has_failed(run)) {
        return;
    }
    operator_kill_host(run, absent);
    if (!accepts_write(run, false)) {
        RUN_FAIL(run, "two of three voters run, and accept no write");
    }
    operator_kill_host(run, leader);
    operator_start_host(run, absent);
    if (!accepts_write(run, false)) {
        RUN_FAIL(run, "two of three voters run, and elect no usable leader");
    }
}
