/* I/O threads: they make the system calls of busy sockets, and encrypt and decrypt their TLS records.
 *
 * A socket is served by the event loop until its owner offloads it, and again after the owner has
 * recalled it. An idle connection therefore costs nothing here, and a client that sends one small
 * request at a time never waits for a thread to wake up. No socket is assigned to a thread: any
 * thread takes the next socket that has work, and no two threads work on one socket concurrently.
 *
 * Ownership: between offload_start() and offload_recall() the owner must not read, write, shut down
 *            or close the socket, and the socket's handlers are not called.
 * Threads:   all functions and the callback run on the loop thread.
 * Bounds:    one write per socket is in flight, and it is not copied. A socket is read ahead by up to
 *            256 KiB, or 16 KiB while all sockets together hold 16 MiB; then TCP slows the sender. */
#ifndef ENV_POSIX_OFFLOAD_H
#define ENV_POSIX_OFFLOAD_H

#include "env/env.h"

#define OFFLOAD_THREADS_MAX 64
/* This is IOV_MAX. A longer vector would cause a short write that no event of the socket follows. */
#define OFFLOAD_IOV_MAX ((size_t)1024)

struct metrics;
struct offload; /* One socket that has been handed over to the threads. */

struct offload_options {
    unsigned threads;     /* 0 keeps all I/O on the loop. */
    bool is_forced;       /* Tests set this to offload every socket, however light its load. */
    bool recalls_eagerly; /* Tests add this to recall each socket as soon as possible. */
};

/* Starts the threads; at most once per environment. posix_env_free() stops them. */
FALLIBLE posix_offload_open(struct env *env, const struct offload_options *options,
                            struct errbuf *why);
/* Returns the number of threads that suits a process with `cpus` usable CPUs. */
unsigned posix_offload_default_threads(unsigned cpus);
/* Registers the etcdc_io_* series. `metrics` must not be collected after posix_env_free(). */
void posix_offload_metrics(struct env *env, struct metrics *metrics);

enum offload_advice {
    OFFLOAD_NO,      /* The transfer is cheaper on the loop, or the socket cannot be offloaded. */
    OFFLOAD_IF_MANY, /* Frequent transfers like this one are worth a thread. */
    OFFLOAD_NOW,
};
/* Counts and judges a read or write of `len` bytes. Safe on any socket, including simulated ones. */
enum offload_advice offload_advise(struct sock *sock, size_t len);

/* Reports that input or the result of a write may be available. */
typedef void offload_fn(void *ctx);

/* Offloads a socket for which neither reading nor writing is wanted. Returns NULL if that is not
 * possible now; the socket then stays with the loop. */
struct offload *offload_start(struct sock *sock, offload_fn *fn, void *ctx);

bool offload_recalls_eagerly(const struct offload *offload);

/* Starts or stops reading ahead; it is off at first. */
void offload_want_read(struct offload *offload, bool wanted);
/* Returns the next bytes received, which the caller frees with mem_free(). Errors are those of
 * sock_read(). The callback is repeated while input is left and reading is wanted. */
FALLIBLE offload_read(struct offload *offload, uint8_t **data_out, size_t *len_out);

/* Requests one sock_writev(), which waits for space if the previous one was short. The vector and
 * its bytes are borrowed until the result has been taken. A complete write does not wake the loop
 * unless `wakes_loop` is set here or in offload_written(), so its callback may be late. */
void offload_write(struct offload *offload, const struct iov *iov, size_t count, bool wakes_loop);
/* Takes the result of the write. Returns false while the write is in flight; `wakes_loop` then makes
 * its completion wake the loop. */
bool offload_written(struct offload *offload, bool wakes_loop, enum err *err_out, size_t *len_out);

/* Returns the socket to the loop, and frees and NULLs the offload. Unread input is dropped. A write
 * that no thread has attempted is made here, so that a response precedes the close that follows it.
 * The function waits if a thread is inside of a non-blocking call on this socket. */
void offload_recall(struct offload **offload);
/* Does the same if no write, input or error is pending and it need not wait; else returns false. */
bool offload_try_recall(struct offload **offload);

#endif
