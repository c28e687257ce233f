/* A small file in the member directory that keeps the state of a background task across restarts.
 *
 * A file that is corrupt, or belongs to another member or another WAL, has no contents. Errors are logged and counted,
 * and a write is retried.
 *
 * Format, little-endian: the cluster ID and the member ID in 8 bytes each, the contents, the binding, and the CRC-32C
 * of all that. The binding is the position up to which the WAL was synced when the file was stored, and exposes a WAL
 * that was replaced since. It has the segment in 6 bytes, 2 bytes of ones, its offset plus 1 and its
 * checksum in 4 bytes each, and 16 zeros. The files of releases up to 0.4 have none.
 *
 * Threads: loop thread only. */
#ifndef DATADIR_STATE_FILE_H
#define DATADIR_STATE_FILE_H

#include "base/log.h"
#include "base/metrics.h"
#include "env/env.h"
#include "env/loop.h"
#include "storage/side_file.h"
#include "storage/wal/wal.h"

#define STATE_FILE_BYTES_MAX 8192

struct state_file;

struct state_file_options {
    struct env *env;
    struct loop *loop;
    struct log log;
    struct metrics *metrics;
    const char *dir; /* borrowed */
    enum side_file which;
    uint64_t cluster_id;
    uint64_t member_id;
    const struct wal *wal; /* borrowed until the last store */
    const char *wal_dir;
};

/* For tools: appends the contents, if this member has such a file. It uses only the env, the directory, the name and
 * the IDs of the options, and does not check the binding. */
FALLIBLE state_file_read(const struct state_file_options *options, struct buf *contents,
                         struct errbuf *why);

/* Appends the stored contents to `contents`. It blocks, so call it before the member starts. */
struct state_file *state_file_open(const struct state_file_options *options, struct buf *contents);
/* Returns true if the file existed at that time, and was corrupt or could not be read. */
bool state_file_was_unreadable(const struct state_file *file);
/* Returns true if the WAL segment that the file was bound to has been purged. */
bool state_file_outlived_binding(const struct state_file *file);
/* Copies `contents` and stores them on the thread pool. Of several calls in a row, only the last may reach the disk. */
void state_file_store(struct state_file *file, struct slice contents);
/* Blocks until they are durable, unless the write fails. A member that serves clients must not call it. */
void state_file_store_now(struct state_file *file, struct slice contents);
/* Gives up retries. A write that is due is still tried once. */
void state_file_stop(struct state_file *file);
bool state_file_is_idle(const struct state_file *file);
/* The file must be idle. Safe on NULL. */
void state_file_close(struct state_file **file);

#endif
