/* Downloads a member's snapshot into a file, and verifies the digest that the server appends.
 *
 * Ownership: the caller embeds the struct, and keeps ownership of `file`.
 *
 * Threads: loop thread only. A dedicated thread writes the file, and the stream pauses while that thread lags. */
#ifndef CLIENT_DOWNLOAD_H
#define CLIENT_DOWNLOAD_H

#include "client/client_stream.h"
#include "client/snapshot_digest.h"

/* A member that sends nothing for this long has a hung disk. A rate limit delays it for less. */
#define DOWNLOAD_SILENCE_NS (120 * NS_PER_SEC)

struct download {
    struct env *env;
    struct loop *loop;
    struct client *client;
    const struct log *log;
    struct file *file; /* empty; it is written from start to end */
    mono_ns deadline;
    /* The download fails if a connected member sends nothing for this long. After the first byte, the member has at
     * least DOWNLOAD_SILENCE_NS. 0: there is no limit. */
    uint64_t silence_ns;
    /* 0, or the value that the last download has left here, to try another member */
    size_t next_endpoint;
    unsigned retries; /* of an Unavailable before the first byte, such as a load balancer's */
    /* Both may be NULL. progress_end() is called before the end is logged, and may be repeated. */
    void (*progress)(struct download *download, uint64_t done, uint64_t total);
    void (*progress_end)(struct download *download);
    void (*done)(struct download *download); /* once, from the loop */
    /* Set when done() is called. */
    struct snapshot_digest digest; /* has the size, too */
    char version[32];              /* of the server; "" if it does not say */
    mono_ns first_byte; /* when the first part arrived: the snapshot is the state of that moment */
    bool has_failed;
    struct errbuf why;
    /* Private. */
    struct client_stream stream;
    struct task end;
    struct timer retry;
    struct timer silence;
    struct executor *writer;
    struct buf received; /* for the next job */
    bool is_writing;
    bool is_ending;
    /* The writer thread owns these fields while is_writing is set. */
    struct job job;
    struct buf batch;
    uint64_t written;
    enum err write_err;
    struct errbuf write_why;
};

void download_start(struct download *download);
/* Cancels the download without calling done(). Safe after completion, and if it never started. */
void download_cancel(struct download *download);

#endif
