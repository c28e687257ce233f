/* The retention over random years of growth, wipes, floods, changed budgets, outages, clock jumps and a full volume.
 *
 * The real upkeep runs once per simulated hour, with the real expiry, thinning and ledger. Snapshots and change files
 * have only a name and a size: the linker replaces the functions that list, read and delete them (meson.build).
 * volume_test.c has real files. SEED=7 runs one seed, and SEEDS=200 that many. */
#include "programs/backup_service/upkeep.h"

#include "backup/gzip/database.h"
#include "backup/ledger.h"
#include "backup/merge.h"
#include "sim/env/sim.h"

#include "unit.h"

FILE_TIER(TIER_FULL);

#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)
#define HOUR_NS (3600 * NS_PER_SEC)
#define MB ((uint64_t)1 << 20)
#define GB UINT64_C(1000000000)
#define PATH "/backup"
#define FILES_MAX 2048
#define HOURS_MAX (400 * 24)
#define WEEK (7 * 24)

/* What the test knows about a file. Times are true hours since the start. */
struct truth {
    int born;
    bool is_daily;
    int announced; /* for this many hours without a withdrawal, while the service ran */
};

enum event {
    WIPE,
    FLOOD,
    STORM,
    BUDGET,
    OUTAGE,
    SUSPENSION,
    RESTARTS,
    JUMP,
    FLAPPING,
    FILLER,
    EVENTS
};

static struct world {
    uint64_t seed;
    struct sim_rng rng;
    struct env *env;
    struct loop *loop;
    struct arena arena;
    struct backup_service_options options;
    struct backup backup;
    struct upkeep *upkeep; /* NULL: the service is down */
    struct backup_file files[FILES_MAX];
    struct truth truths[FILES_MAX];
    size_t count;
    uint64_t used;
    uint64_t volume;
    uint64_t filler;   /* bytes of the other program */
    uint64_t budget;   /* the intended one */
    uint64_t database; /* without a flood */
    uint64_t growth;   /* per hour */
    uint64_t changes;  /* stored per hour, without a storm */
    uint64_t ratio;    /* of the compression */
    uint64_t timeline;
    int64_t revision;
    int64_t recorded; /* The files lead to this revision. */
    int64_t snapshot_day;
    int64_t flap_ms;
    int hour;
    int until[EVENTS];
    bool is_promised
        [HOURS_MAX]; /* An event began in this hour, and the backup had a recent point. */
    int paused;      /* how often there was no room */
    int alerted;     /* hours */
    int daily_lost;
    struct buf violations;
} world;

/* A run continues after a violation, to show each property that fails. */
static void expect(bool holds, const char *property)
{
    if (!holds && strstr(buf_cstr(&world.violations), property) == NULL) {
        buf_printf(&world.violations, "seed %llu, hour %d: violated: %s\n",
                   (unsigned long long)world.seed, world.hour, property);
    }
}

static uint64_t between(uint64_t low, uint64_t high)
{
    return low + sim_rng_below(&world.rng, high - low + 1);
}

static bool is_during(enum event event)
{
    return world.hour < world.until[event];
}

static uint64_t capacity(void)
{
    uint64_t room = world.volume - world.filler;
    return room < world.options.max_size ? room : world.options.max_size;
}

static uint64_t unused(void)
{
    return world.volume - world.filler - world.used;
}

/* ---- the rule -------------------------------------------------------------------------------- */

static bool is_last_state(size_t at)
{
    for (size_t i = at + 1; i < world.count && world.files[i].timeline == world.files[at].timeline;
         i++) {
        if (world.files[i].is_snapshot) {
            return false;
        }
    }
    return true;
}

static bool is_revisions(size_t at)
{
    return !world.files[at].is_snapshot && !is_last_state(at);
}

static bool is_hourly(size_t at)
{
    return world.files[at].is_snapshot && !world.truths[at].is_daily && !is_last_state(at);
}

static bool is_reproducible(size_t at)
{
    return at > 0 && is_hourly(at) && is_revisions(at - 1) &&
           world.files[at - 1].last == world.files[at].last;
}

/* Without it, a restore would still replay little. */
static bool is_cheap(size_t at)
{
    uint64_t replayed = 0;
    if (!is_reproducible(at)) {
        return false;
    }
    for (size_t i = at; i-- > 0 && !world.files[i].is_snapshot;) {
        replayed += world.files[i].size;
    }
    for (size_t i = at + 1; !world.files[i].is_snapshot; i++) {
        replayed += world.files[i].size;
    }
    return replayed < world.files[at].size &&
           10 * replayed + MERGE_BYTES_MAX + 3 * world.backup.database_bytes < capacity();
}

static bool any_from(size_t first, bool (*is)(size_t at))
{
    for (size_t i = first; i < world.count; i++) {
        if (is(i)) {
            return true;
        }
    }
    return false;
}

/* With `in_order`, it counts only the newest ones that have consecutive days. */
static int dailies_after(size_t at, bool in_order)
{
    int count = 0;
    int64_t day = 0;
    for (size_t i = at + 1; i < world.count; i++) {
        if (world.truths[i].is_daily) {
            if (in_order && world.files[i].ms / DAY_MS != day + 1) {
                count = 0;
            }
            day = world.files[i].ms / DAY_MS;
            count++;
        }
    }
    return count;
}

static void check_deletion(size_t at)
{
    const struct backup_file *file = &world.files[at];
    bool is_orphan = !file->is_snapshot && (at == 0 || file[-1].last != file->after);
    if (is_orphan) {
        return;
    }
    expect(world.used + 8 * world.database + 3 * world.backup.database_bytes + MERGE_BYTES_MAX >
               capacity(),
           "only lack of space deletes early");
    if (world.truths[at].is_daily) {
        world.daily_lost++;
        expect(dailies_after(at, false) >= 8, "the newest eight daily points stay");
        expect(world.truths[at].announced >= 72, "a daily point is announced for three days");
        expect(!any_from(0, is_hourly) && !any_from(0, is_revisions), "daily points go last");
    } else if (!is_reproducible(at)) {
        expect(!any_from(0, is_cheap), "reproducible snapshots go first");
        expect(!file->is_snapshot || !any_from(0, is_revisions),
               "revisions go before hourly points");
    }
}

static bool has_point(int from, int to, bool only_daily)
{
    for (size_t i = 0; i < world.count; i++) {
        const struct truth *truth = &world.truths[i];
        if (truth->born >= from && truth->born < to &&
            (only_daily ? truth->is_daily : world.files[i].is_snapshot)) {
            return true;
        }
    }
    return false;
}

static void check_past(void)
{
    for (int hour = world.hour; hour >= 0 && hour >= world.hour - WEEK; hour--) {
        expect(!world.is_promised[hour] || has_point(hour - 48, hour, false),
               "for a week after an event, a point from the two days before it remains");
    }
}

/* The ledger on the disk is what `backup list` shows. */
static void check_announcements(void)
{
    const struct backup_folder folder = {.disk = world.env->disk, .path = PATH};
    bool is_alerting = world.backup.status.space.full_in_ms < 7 * DAY_MS;
    bool is_short = world.used + world.backup.database_bytes > capacity();
    struct ledger ledger;
    ledger_read(&folder, &ledger);
    world.alerted += is_alerting;
    expect(!is_short || is_alerting, "the alert fires while space is short");
    expect(!is_short || (!any_from(0, is_hourly) && !any_from(0, is_revisions)),
           "resolution makes way");
    for (size_t i = 0; i < world.count; i++) {
        struct truth *truth = &world.truths[i];
        bool is_announced =
            truth->is_daily && is_alerting && ledger_find(&ledger, &world.files[i]) != NULL;
        truth->announced = is_announced ? truth->announced + 1 : 0;
        if (is_short && truth->is_daily && !is_last_state(i)) {
            /* Each outage costs the hour before it. */
            expect((is_announced && truth->announced < 80) || dailies_after(i, true) < 8,
                   "the oldest daily point makes way after its notice");
            is_short = false;
        }
    }
    ledger_fini(&ledger);
}

/* ---- the directory --------------------------------------------------------------------------- */

#define REPLACES(name) __asm__("__wrap_" #name)

enum err list_files(struct disk *disk, const char *path, struct backup_folder *out,
                    struct errbuf *why) REPLACES(backup_folder_open);
enum err expire_file(struct disk *disk, const char *path, struct errbuf *why) REPLACES(disk_unlink);
enum err thin_file(struct disk *disk, const char *path, struct errbuf *why) REPLACES(backup_delete);
enum err read_end(struct disk *disk, const char *path, struct changefile_record *out,
                  struct errbuf *why) REPLACES(changefile_read_end);
enum err accept_snapshot(struct disk *disk, const char *path, const struct bolt_progress *progress,
                         struct errbuf *why) REPLACES(backup_snapshot_check);
enum err open_nothing(struct disk *disk, const char *path, struct backup_database *out,
                      struct errbuf *why) REPLACES(backup_database_open);
enum err scan_nothing(struct backup_database *database, enum backend_bucket name,
                      backup_item_fn *fn, void *ctx, struct errbuf *why)
    REPLACES(backup_database_scan);
void close_nothing(struct backup_database *database) REPLACES(backup_database_close);
bool merge_nothing(struct backup_folder *folder, int64_t merged_revision, const char *pinned,
                   uint64_t bytes_max, struct merge *out) REPLACES(merge_choose);

static size_t find_file(const char *path)
{
    size_t at = 0;
    while (strcmp(world.files[at].name, path + sizeof(PATH)) != 0) {
        at++;
        ASSERT(at < world.count);
    }
    return at;
}

enum err list_files(struct disk *disk, const char *path, struct backup_folder *out,
                    struct errbuf *why)
{
    size_t bytes = world.count * sizeof(world.files[0]);
    *out = (struct backup_folder){.disk = disk,
                                  .path = PATH,
                                  .all = memcpy(mem_alloc(bytes + 1), world.files, bytes),
                                  .all_count = world.count};
    arena_init(&out->arena);
    backup_folder_select(out, world.count == 0 ? 0 : world.files[world.count - 1].timeline);
    return ERR_OK;
}

enum err expire_file(struct disk *disk, const char *path, struct errbuf *why)
{
    size_t at = find_file(path);
    expect(world.files[at].timeline + 8 < world.timeline || !is_last_state(at), "last states stay");
    world.used -= backup_file_bytes(&world.files[at]);
    world.count--;
    memmove(&world.files[at], &world.files[at + 1], (world.count - at) * sizeof(world.files[0]));
    memmove(&world.truths[at], &world.truths[at + 1], (world.count - at) * sizeof(world.truths[0]));
    /* After the clock was set back, a day can have two daily points. Once they are adjacent, the first stands for it. */
    int64_t day = 0;
    for (size_t i = 0; i < world.count; i++) {
        world.truths[i].is_daily &= world.files[i].ms / DAY_MS != day;
        day = world.files[i].is_snapshot ? world.files[i].ms / DAY_MS : day;
    }
    return ERR_OK;
}

enum err thin_file(struct disk *disk, const char *path, struct errbuf *why)
{
    check_deletion(find_file(path));
    return expire_file(disk, path, why);
}

enum err read_end(struct disk *disk, const char *path, struct changefile_record *out,
                  struct errbuf *why)
{
    out->point.revision = world.files[find_file(path)].last;
    return ERR_OK;
}

enum err accept_snapshot(struct disk *disk, const char *path, const struct bolt_progress *progress,
                         struct errbuf *why)
{
    return ERR_OK;
}

enum err open_nothing(struct disk *disk, const char *path, struct backup_database *out,
                      struct errbuf *why)
{
    return ERR_OK;
}

enum err scan_nothing(struct backup_database *database, enum backend_bucket name,
                      backup_item_fn *fn, void *ctx, struct errbuf *why)
{
    return ERR_OK;
}

void close_nothing(struct backup_database *database)
{
}

bool merge_nothing(struct backup_folder *folder, int64_t merged_revision, const char *pinned,
                   uint64_t bytes_max, struct merge *out)
{
    return false;
}

/* ---- the service ----------------------------------------------------------------------------- */

static int64_t free_bytes(void *ctx, const char *path)
{
    return (int64_t)unused();
}

static void ignore_event(struct backup *backup, const struct backup_event *event)
{
}

static void run_upkeep(void)
{
    struct disk *disk = world.env->disk;
    sim_disk_set_capacity(disk, unused() == 0 ? sim_disk_used(disk) : 0);
    upkeep_begin(world.upkeep, 0, false, &(struct backup_file){0});
    while (!upkeep_is_idle(world.upkeep)) {
        loop_turn(world.loop, false);
    }
    assert_null(world.backup.troubles[TROUBLE_FOLDER]);
}

static void start(void)
{
    static const struct log no_log;
    struct backup previous = world.backup;
    world.backup = (struct backup){.env = world.env,
                                   .loop = world.loop,
                                   .log = &no_log,
                                   .options = world.options,
                                   .poll_ns = NS_PER_SEC,
                                   .on_event = ignore_event,
                                   .upkeep_executor = env_executor_new(world.env, "upkeep", 1),
                                   .database_bytes = previous.database_bytes};
    if (previous.options.max_size == world.options.max_size) {
        world.backup.status.space = previous.status.space;
    }
    world.backup.status.space.max_size = world.options.max_size;
    world.upkeep = upkeep_new(&world.backup);
}

static void stop(void)
{
    if (world.upkeep != NULL) {
        executor_close(&world.backup.upkeep_executor);
        upkeep_free(&world.upkeep);
        backup__set_trouble(&world.backup, TROUBLE_VOLUME, NULL);
    }
}

/* Stores a file that leads to the cluster's revision, if there is room for it and for `scratch`. */
static void store(bool is_snapshot, uint64_t size, uint64_t scratch)
{
    struct backup_file file = {.timeline = world.timeline,
                               .is_snapshot = is_snapshot,
                               .is_compressed = is_snapshot && world.options.compresses,
                               .after = is_snapshot ? world.revision : world.recorded,
                               .last = world.revision,
                               .ms = env_now_wall(world.env) / (int64_t)NS_PER_MS,
                               .size = size,
                               .name =
                                   arena_printf(&world.arena, "%d.%d", world.hour, is_snapshot)};
    uint64_t bytes = backup_file_bytes(&file);
    if (bytes + scratch > unused()) {
        run_upkeep();
    }
    if (bytes + scratch > unused()) {
        world.paused++;
        return;
    }
    ASSERT(world.count < FILES_MAX);
    world.truths[world.count] = (struct truth){
        .born = world.hour, .is_daily = is_snapshot && file.ms / DAY_MS != world.snapshot_day};
    world.files[world.count++] = file;
    world.snapshot_day = is_snapshot ? file.ms / DAY_MS : world.snapshot_day;
    world.used += bytes;
    world.recorded = world.revision;
}

static void record(void)
{
    uint64_t database = is_during(WIPE)    ? MB
                        : is_during(FLOOD) ? 5 * world.database
                                           : world.database;
    if (world.upkeep == NULL) {
        start();
    }
    if (world.recorded == world.revision - 1 && world.backup.troubles[TROUBLE_VOLUME] == NULL) {
        store(false,
              is_during(STORM) ? world.budget / 20
                               : between(world.changes / 2, world.changes / 2 * 3),
              0);
    }
    world.backup.database_bytes = database;
    store(true, database / world.ratio, world.options.compresses ? database : 0);
    run_upkeep();
    world.paused += world.backup.troubles[TROUBLE_VOLUME] != NULL;
    check_announcements();
    if (is_during(RESTARTS)) {
        stop();
        start();
        run_upkeep();
    }
}

/* ---- the years ------------------------------------------------------------------------------- */

static void set_budget(uint64_t budget)
{
    if (world.options.max_size != budget) {
        stop();
        world.options.max_size = budget;
    }
}

static void begin_event(enum event event)
{
    static const int64_t steps_ms[] = {3 * HOUR_MS, DAY_MS, 4 * DAY_MS, 365 * DAY_MS};
    int64_t step_ms = steps_ms[between(0, 3)] * (between(0, 1) == 0 ? 1 : -1);
    if (is_during(event)) {
        return;
    }
    world.until[event] =
        world.hour + (int)between(2, event == FLAPPING || between(0, 1) == 0 ? 24 : 2 * WEEK);
    world.is_promised[world.hour] = has_point(world.hour - 1, world.hour, false) ||
                                    has_point(world.hour - 48, world.hour, true);
    if (event == WIPE && between(0, 1) == 0) {
        world.timeline++;
        world.revision = 1;
        world.recorded = -1;
    } else if (event == BUDGET) {
        set_budget(between(0, 1) == 0 ? world.budget / 1000 : world.budget / 8 * between(1, 16));
    } else if (event == OUTAGE) {
        stop();
    } else if (event == JUMP) {
        sim_env_jump_wall(world.env, step_ms * (int64_t)NS_PER_MS);
    } else if (event == FLAPPING) {
        world.flap_ms = step_ms;
    }
}

static void pass_hour(bool has_events)
{
    sim_env_advance(world.env, HOUR_NS);
    world.revision++;
    world.database += world.growth;
    if (has_events && world.hour > 0 && between(1, 120) == 1) {
        begin_event((enum event)between(0, EVENTS - 1));
    }
    if (!is_during(BUDGET)) {
        set_budget(world.budget);
    }
    if (is_during(FLAPPING)) {
        sim_env_jump_wall(world.env, world.flap_ms * (int64_t)NS_PER_MS);
        world.flap_ms = -world.flap_ms;
    }
    /* The other program takes whatever is freed. */
    world.filler = is_during(FILLER) ? world.volume - world.used : 0;
    if (!is_during(OUTAGE) && !is_during(SUSPENSION)) {
        record();
    }
    check_past();
}

static void begin(uint64_t seed)
{
    memset(&world, 0, sizeof(world));
    world.seed = seed;
    sim_rng_init(&world.rng, seed);
    world.timeline = 1;
    world.recorded = -1;
    world.options = (struct backup_service_options){.path = PATH,
                                                    .free_bytes = free_bytes,
                                                    .retention = {.all_ms = DAY_MS,
                                                                  .hourly_ms = 7 * DAY_MS,
                                                                  .daily_ms = 90 * DAY_MS,
                                                                  .interval_ms = HOUR_MS}};
}

/* The database can double within 400 days, and the space is at least 20 times its final size. */
static void begin_random(uint64_t seed)
{
    begin(seed);
    world.database = between(100, 2000) * MB;
    world.growth = between(0, world.database) / (uint64_t)HOURS_MAX;
    world.ratio = between(0, 1) == 0 ? 1 : between(2, 7);
    world.changes = world.database / world.ratio / between(2, 50);
    world.budget = (world.database + world.growth * (uint64_t)HOURS_MAX) *
                   (between(0, 1) == 0 ? 20 : between(20, 100));
    world.volume = world.budget * between(1, 2);
}

static void live(int days, bool has_events)
{
    struct disk *disk = sim_disk_new();
    assert_int_equal(disk_mkdir(disk, PATH, 0700, NULL), ERR_OK);
    world.env = sim_env_new(world.seed, disk);
    world.loop = loop_new(world.env);
    world.options.compresses = world.ratio > 1;
    arena_init(&world.arena);
    for (; world.hour < 24 * days; world.hour++) {
        pass_hour(has_events);
        expect(has_events || (world.paused == 0 && world.used <= world.budget),
               "without events, the backup stays current and within its budget");
    }
    stop();
    loop_free(&world.loop);
    sim_env_free(&world.env);
    sim_disk_free(&disk);
    arena_fini(&world.arena);
    size_t violations = world.violations.len;
    fputs(buf_cstr(&world.violations), stderr);
    buf_fini(&world.violations);
    assert_int_equal(violations, 0);
}

TEST(backup_years, lack_of_space_costs_resolution_first_and_never_the_past_quickly)
{
    uint64_t only = test_number("SEED", 0);
    uint64_t seeds = only != 0 ? 1 : test_number("SEEDS", test_is_long() ? 200 : 3);
    int daily_lost = 0;
    int paused = 0;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        begin_random(only != 0 ? only : seed);
        live(only != 0 || seeds > 3 ? 365 : 100, true);
        daily_lost += world.daily_lost;
        paused += world.paused;
    }
    assert_true(only != 0 || (daily_lost > 0 && paused > 0));
}

TEST(backup_years, without_events_the_backup_stays_current)
{
    for (uint64_t seed = 1; seed <= (test_is_long() ? 20 : 1); seed++) {
        begin_random(seed);
        live(test_is_long() ? 400 : 40, false);
    }
}

/* The cluster is that of 500 nodes in docs/deployment/hardware.md. */
TEST(backup_years, the_budgets_of_the_guides_and_the_chart_raise_no_alert)
{
    for (int is_kubeadm = !test_is_long(); is_kubeadm <= 1; is_kubeadm++) {
        begin(1);
        world.database = 600 * MB;
        world.ratio = 5;
        world.changes = 1440 * MB / world.ratio;
        world.volume = world.budget = (is_kubeadm ? 20 : 50) * GB;
        if (is_kubeadm) {
            world.options.retention.hourly_ms = 2 * DAY_MS;
            world.options.retention.daily_ms = 30 * DAY_MS;
        }
        live(is_kubeadm ? 35 : 95, false);
        assert_int_equal(world.alerted, 0);
    }
}
