/* ctl__connect() calls backup_read_begin(), which works in a temporary directory:
 *
 * 1. make_database() extracts the wanted keys into `db`: one state, or with `with_history` the whole timeline.
 * 2. restore() makes the data directory `data` from that database.
 * 3. A member inside this process serves it at `socket`, and the client is pointed there.
 *
 * A backup's "timeline" is one history of the cluster, and a "span" is a part of it without a gap (backup/folder.h).
 * `struct timeline` is something else: the table of the times of revisions. */
#include "programs/common/backup_read.h"

#include "backup/extract.h"
#include "client/client_rpc.h"
#include "offline/restore.h"
#include "programs/common/outcome.h"
#include "programs/common/restore_point.h"
#include "programs/common/scratch.h"

#include <inttypes.h>

/* The state of a command that reads a backup. */
struct backup_reading {
    struct ctl_source source;
    struct backup_read wanted;
    struct client_options options; /* the cluster's, restored at the end */
    const char *scratch;           /* the temporary directory, or NULL */
    bool is_member_running;
    uint64_t cluster_id;
    struct timeline times; /* the times of the extracted revisions, for the temporary member */
    struct buf gaps;       /* of struct gap, in the history that is served */
};

/* Revisions that the backup lacks, both inclusive. */
struct gap {
    int64_t first;
    int64_t last;
};

static struct backup_reading *reading_of(const struct ctl *ctl)
{
    return CONTAINER_OF(ctl->source, struct backup_reading, source);
}

uint64_t backup_read_cluster_id(const struct ctl *ctl)
{
    return reading_of(ctl)->cluster_id;
}

struct backup_range backup_read_range(struct ctl *ctl, struct slice key, bool is_prefix)
{
    struct backup_range range = {.key = key};
    if (is_prefix) {
        range.end = client_prefix_end(&ctl->arena, key);
    }
    return range;
}

/* ---- the database ---------------------------------------------------------------------------- */

static void add_revision_time(void *ctx, const struct changefile_point *point)
{
    struct backup_reading *reading = ctx;
    timeline_add(&reading->times,
                 (struct timeline_point){.ms = point->ms, .revision = point->revision});
}

/* Extracts the wanted keys from a snapshot and its change files. It adds to `database` if that exists. */
static FALLIBLE extract_chain(struct ctl *ctl, struct backup_folder *folder,
                              const struct backup_chain *chain, int64_t revision,
                              const char *database, struct errbuf *why)
{
    const struct backup_replay replay = {
        .folder = folder,
        .chain = chain,
        .revision = revision,
        .database = database,
        .range = &reading_of(ctl)->wanted.range,
        .point = add_revision_time,
        .ctx = reading_of(ctl),
        .now_ms = env_now_wall(ctl->env) / (int64_t)NS_PER_MS,
    };
    return backup_extract(&replay, disk_exists(folder->disk, database), why);
}

static FALLIBLE extract_one_state(struct ctl *ctl, struct restore_point *point,
                                  const char *database, struct errbuf *why)
{
    struct backup_reading *reading = reading_of(ctl);
    TRY(extract_chain(ctl, &point->folder, &point->chain, point->revision, database, why));
    if (reading->wanted.read_users != NULL) {
        TRY(reading->wanted.read_users(reading->wanted.users_ctx, &point->folder,
                                       point->chain.snapshot, why));
    }
    if (point->ms != 0) {
        /* Keep only the requested time: the command looks it up again, and must find this revision. */
        timeline_fini(&reading->times);
        add_revision_time(reading,
                          &(struct changefile_point){.revision = point->revision, .ms = point->ms});
    }
    return ERR_OK;
}

/* Extracts every span of the timeline into one database. The hourly and daily snapshots before the first change file
 * are left out: each would have to be read completely, for no history. */
static FALLIBLE extract_history(struct ctl *ctl, struct backup_folder *folder, const char *database,
                                struct errbuf *why)
{
    struct backup_span span;
    struct backup_span next;
    struct backup_chain chain;
    bool has_begun = false;
    bool has_more = backup_span_after(folder, -1, &next);
    while (has_more) {
        struct gap gap;
        span = next;
        has_more = backup_span_after(folder, span.last, &next);
        has_begun = has_begun || span.changes > 0 || !has_more;
        if (!has_begun) {
            continue;
        }
        backup_chain_from(folder, span.first->last, INT64_MAX, &chain);
        chain.snapshot = span.first;
        TRY(extract_chain(ctl, folder, &chain, chain.last, database, why));
        if (backup_gap_after(folder, &span, &gap.first, &gap.last)) {
            buf_append(&reading_of(ctl)->gaps, &gap, sizeof(gap));
            if (reading_of(ctl)->wanted.origin != NULL) {
                struct backup_origin *origin = reading_of(ctl)->wanted.origin;
                origin->before_gap = span.last;
                origin->gaps_from = origin->gaps_from == 0 ? span.last : origin->gaps_from;
                origin->gaps_until = gap.last + 1;
            }
        }
    }
    return ERR_OK;
}

/* Returns the timeline's cluster ID from its newest readable change file, else from the status file, else 0.
 * Snapshots do not record the ID, and an off-site copy has no status file. A corrupt file is skipped here; the
 * extraction reports it if it is needed. */
static uint64_t cluster_id_of(struct restore_point *point)
{
    struct backup_folder *folder = &point->folder;
    uint64_t id = 0;
    for (size_t i = folder->count; i > 0 && id == 0; i--) {
        const struct backup_file *file = &folder->files[i - 1];
        struct changefile_reader *reader = NULL;
        struct changefile_record record = {0};
        struct errbuf why;
        if (!file->is_snapshot &&
            changefile_reader_open(folder->disk, backup_folder_path(folder, file), &reader, &why) ==
                ERR_OK &&
            changefile_reader_next(reader, &record, &why) == ERR_OK) {
            id = record.origin.cluster_id;
        }
        changefile_reader_free(&reader);
    }
    return id == 0 && point->status.timeline == folder->timeline ? point->status.cluster_id : id;
}

/* Step 1. It works around corrupt files where others give the same state. *is_outdated_out is true if it failed
 * because a running backup service removed a file, so that the caller should try again. */
static FALLIBLE make_database(struct ctl *ctl, const char *database, bool *is_outdated_out,
                              struct errbuf *why)
{
    const struct backup_read *wanted = &reading_of(ctl)->wanted;
    const struct restore_point_request request = {
        .use = wanted->origin != NULL ? RESTORE_POINT_UNDO : RESTORE_POINT_READ,
        .directory = pflag_str(wanted->flags, "backup"),
        .timeline = pflag_str(wanted->flags, "timeline"),
        .revision = wanted->revision,
        .time = wanted->time == NULL ? "" : wanted->time};
    struct restore_point point;
    enum err err;
    *is_outdated_out = false;
    TRY(restore_point_open(ctl, &request, &point, why));
    if (wanted->with_history && request.timeline[0] == '\0' && request.revision == 0 &&
        request.time[0] == '\0' && point.folder.count < point.folder.all_count) {
        buf_append_str(&ctl->err, "This is the newest timeline. `etcdctl backup list` shows older "
                                  "ones for --timeline.\n");
    }
    do {
        (void)!disk_unlink(ctl->env->disk, database, NULL); /* left by the previous attempt */
        timeline_fini(&reading_of(ctl)->times);
        buf_reset(&reading_of(ctl)->gaps);
        err = wanted->with_history ? extract_history(ctl, &point.folder, database, why)
                                   : extract_one_state(ctl, &point, database, why);
    } while (err != ERR_OK && restore_point_avoid_unreadable(ctl, &point, why));
    reading_of(ctl)->cluster_id = err == ERR_OK ? cluster_id_of(&point) : 0;
    if (err == ERR_OK && wanted->origin != NULL) {
        wanted->origin->cluster_id = reading_of(ctl)->cluster_id;
        wanted->origin->timeline = point.folder.timeline;
        wanted->origin->is_past_end = point.is_past_end;
    }
    *is_outdated_out = restore_point_is_outdated(&point, err);
    restore_point_fini(&point);
    return err;
}

/* ---- the member ------------------------------------------------------------------------------ */

static FALLIBLE restore(struct ctl *ctl, const char *database, const char *data_dir,
                        struct errbuf *why)
{
    const struct restore_options options = {
        .env = ctl->env,
        .log = &ctl->log,
        .snapshot_path = database,
        .data_dir = data_dir,
        .name = "default",
        .peer_urls = "http://localhost:2380",
        .initial_cluster = "default=http://localhost:2380",
        .initial_cluster_token = "etcd-cluster",
        .skip_hash_check = true,
        .is_temporary = true,
        .times = &reading_of(ctl)->times,
    };
    if (options.times->set_back_by_ms != 0) {
        outcome_note(ctl, "the clock of the backup host was set back, so the times shown for "
                          "revisions may be wrong.");
    }
    enum log_level level = log_level_get(ctl->log_core);
    log_level_set(ctl->log_core, LOG_LEVEL_ERROR);
    enum err err = restore_run(&options, why);
    log_level_set(ctl->log_core, level);
    return err;
}

static FALLIBLE build_and_serve(struct ctl *ctl, const char *socket, struct errbuf *why)
{
    const struct terminal *terminal = ctl->terminal;
    const char *dir = reading_of(ctl)->scratch;
    const char *database = arena_printf(&ctl->arena, "%s/db", dir);
    const char *data_dir = arena_printf(&ctl->arena, "%s/data", dir);
    enum err err = ERR_OK;
    bool is_outdated = true;
    for (int i = 0; i < BACKUP_READ_TRIES && is_outdated; i++) {
        err = make_database(ctl, database, &is_outdated, why);
    }
    TRY(err);
    TRY(restore(ctl, database, data_dir, why));
    return terminal->serve(terminal->ctx, ctl->env, ctl->loop, data_dir, socket, why);
}

/* Points the client options at the temporary member. The cluster's credentials, certificates and timeouts do not apply
 * to it. */
static void connect_to(struct ctl *ctl, const char *socket)
{
    const char **endpoints = arena_alloc(&ctl->arena, sizeof(*endpoints));
    endpoints[0] = arena_printf(&ctl->arena, "unix://%s", socket);
    ctl->options = (struct client_options){
        .endpoints = endpoints,
        .endpoint_count = 1,
        .reply_max = ctl->options.reply_max,
    };
}

static int backup_read_begin(struct ctl *ctl)
{
    struct backup_reading *reading = reading_of(ctl);
    struct errbuf why = {{0}};
    if (!pflag_changed(reading->wanted.flags, "backup")) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS,
            "--timeline selects one of the histories in a backup, so it requires --backup");
    }
    if (ctl->terminal->serve == NULL) {
        return ctl__fail(ctl, CTL_BAD_FEATURE, "--backup is not available in this build");
    }
    reading->options = ctl->options;
    if (scratch_make(ctl, &reading->scratch, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    const char *socket = arena_printf(&ctl->arena, "%s/socket", reading->scratch);
    if (build_and_serve(ctl, socket, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    reading->is_member_running = true;
    connect_to(ctl, socket);
    return CTL_OK;
}

void backup_read_want(struct ctl *ctl, const struct backup_read *wanted)
{
    ASSERT(ctl->source == NULL);
    if (pflag_changed(wanted->flags, "backup") || pflag_changed(wanted->flags, "timeline")) {
        struct backup_reading *reading = arena_zalloc(&ctl->arena, sizeof(*reading));
        reading->source = (struct ctl_source){.open = backup_read_begin, .close = backup_read_end};
        reading->wanted = *wanted;
        ctl->source = &reading->source;
    }
}

int64_t backup_read_last_state(struct ctl *ctl, int64_t revision)
{
    const struct buf *gaps = &reading_of(ctl)->gaps;
    for (size_t offset = 0; offset < gaps->len; offset += sizeof(struct gap)) {
        struct gap gap;
        memcpy(&gap, gaps->data + offset, sizeof(gap));
        revision = revision >= gap.first && revision <= gap.last ? gap.first - 1 : revision;
    }
    return revision;
}

void backup_read_report_gaps(struct ctl *ctl, int64_t first, int64_t last, outcome_fn report)
{
    const struct buf *gaps = ctl->source == NULL ? NULL : &reading_of(ctl)->gaps;
    for (size_t offset = 0; gaps != NULL && offset < gaps->len; offset += sizeof(struct gap)) {
        struct gap gap;
        memcpy(&gap, gaps->data + offset, sizeof(gap));
        if (gap.last >= first && (last == 0 || gap.first <= last)) {
            report(ctl,
                   "the backup lacks revisions %" PRId64 " to %" PRId64
                   ", so changes from that period may be missing.",
                   gap.first, gap.last);
        }
    }
}

void backup_read_end(struct ctl *ctl)
{
    if (ctl->source == NULL) {
        return;
    }
    struct backup_reading *reading = reading_of(ctl);
    ctl->source = NULL;
    if (reading->is_member_running) {
        ctl->terminal->end_serving(ctl->terminal->ctx);
        ctl->options = reading->options;
    }
    if (reading->scratch != NULL) {
        scratch_remove(ctl, reading->scratch);
    }
    timeline_fini(&reading->times);
    buf_fini(&reading->gaps);
}
