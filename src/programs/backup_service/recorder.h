/* One watch over all keys, and the change files that are made of it.
 *
 * Whether the watch is paused depends on backup->state, so the state changes before these functions are called. */
#ifndef BACKUP_SERVICE_RECORDER_H
#define BACKUP_SERVICE_RECORDER_H

#include "programs/backup_service/context.h"

struct recorder *recorder_new(struct backup *backup);
void recorder_free(struct recorder **recorder); /* safe on NULL; no job of it may be running */

/* Watches what follows `revision`, whose history checksum may be 0. The recorder must not be running. */
void recorder_start(struct recorder *recorder, int64_t revision, uint64_t checksum);
/* Replaces the watch with a new one that follows recorder_last(). */
void recorder_restart_watch(struct recorder *recorder);
/* Ends the watch, and writes what has arrived. Held changes are discarded, which lowers recorder_last(). */
void recorder_stop(struct recorder *recorder);
/* Everything that has arrived is proven, so held files are written. The watch resumes, and its buffered responses
 * are processed before this returns. */
void recorder_release(struct recorder *recorder);
/* Pauses or resumes the watch after a change of TROUBLE_VOLUME. */
void recorder_note_space(struct recorder *recorder);
/* The cluster returned this revision to a request that was sent `latency_ms` ago. */
void recorder_on_poll(struct recorder *recorder, int64_t revision, int64_t latency_ms);
/* The next file will record this hash. */
void recorder_add_hash(struct recorder *recorder, const struct changefile_hash *hash);
/* Requests the TTL of each lease again when a key next has it. */
void recorder_forget_leases(struct recorder *recorder);

/* Returns true if a server has created the watch, and its stream has not failed since. */
bool recorder_is_connected(const struct recorder *recorder);
/* Returns true if everything that has arrived is in a file, or is held. */
bool recorder_is_idle(const struct recorder *recorder);
/* Returns true if changes that have arrived wait for a proof. */
bool recorder_is_holding(const struct recorder *recorder);
bool recorder_has_open_file(const struct recorder *recorder);
/* Returns true if finished files wait for the disk or for a proof. */
bool recorder_has_waiting_files(const struct recorder *recorder);
/* Appends the held change files to `out`, and returns the revision that they follow. */
int64_t recorder_copy_held(const struct recorder *recorder, struct buf *out);
/* Returns the last revision that has arrived completely. */
int64_t recorder_last(const struct recorder *recorder);
/* Returns the last revision that is in a file. */
int64_t recorder_stored(const struct recorder *recorder);

#endif
