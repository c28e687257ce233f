/* Compression of rotated log files on a thread of its own.
 *
 * Compatibility: as with lumberjack, "name" becomes "name.gz" with the same mode. The original is
 * removed only after the copy is synced, so an interrupted compression is simply repeated.
 *
 * Threads: any. */
#ifndef CONFIG_LOG_COMPRESS_H
#define CONFIG_LOG_COMPRESS_H

#include "env/env.h"

#define LOG_COMPRESS_SUFFIX ".gz"

struct log_compressor;
/* Runs on the compressor's thread, and calls log_compress_file() for each file that needs it. */
typedef void log_sweep_fn(struct log_compressor *compressor, void *ctx);

/* ERR_IO: the thread cannot be started. */
FALLIBLE log_compressor_open(struct disk *disk, log_sweep_fn *sweep, void *ctx,
                             struct log_compressor **out, struct errbuf *why);
/* Stops compression permanently; safe on NULL. Returns false if the thread is blocked in the file system; the caller
 * must then neither close the compressor nor free what sweep() uses. */
bool log_compressor_stop(struct log_compressor *compressor);
void log_compressor_close(struct log_compressor **compressor); /* call after a stop; safe on NULL */
/* Requests a sweep, and does not wait for it. */
void log_compressor_wake(struct log_compressor *compressor);

/* For sweep() only. ERR_CANCELED: the compressor has been stopped. */
FALLIBLE log_compress_file(struct log_compressor *compressor, const char *path, struct errbuf *why);

#endif
