/* Shared inside env/posix*: the struct behind `struct env`, and what its parts need of each
 * other. */
#ifndef ENV_POSIX_PRIV_H
#define ENV_POSIX_PRIV_H

#include "env/env.h"
#include "env/posix/posix.h"
#include "env/profiler.h"

#include <pthread.h>
#include <stdatomic.h>
#include <uv.h>

#define POSIX_SIGNALS_MAX 16
#define POSIX_POOL_THREADS 4
/* As glibc's usual default. musl's 128 KiB is too little for the TLS buffers, which are on the stack. */
#define POSIX_STACK_BYTES ((size_t)8 << 20)
#define POSIX_TIMER_SLACK_NS 1000 /* the system's own is 50 us */

struct posix_signal {
    uv_signal_t handle;
    struct posix_env *env;
    signal_fn *fn;
    void *ctx;
};

struct posix_net {
    struct net net;
    struct posix_env *env;
    struct list dirty;    /* sockets whose interest differs from what uv_poll knows */
    struct list starved;  /* listeners that ran out of descriptors */
    struct list starting; /* dials without a look-up, which start in the next poll */
    uv_timer_t retry;     /* until starved listeners accept again */
    bool is_short;        /* of descriptors, or nearly */
    unsigned fd_limit;    /* accept up to this descriptor number; the rest is for files */
    unsigned sock_count;  /* open sockets, dials and listeners */
};

struct posix_env {
    struct env env;
    uv_loop_t uv;
    uv_timer_t deadline; /* ends a poll that waits for a timer of the loop */
    uv_async_t async;    /* wake() and job completions */
    struct list executors;
    const struct list *reap_cursor; /* During a reap, this node of `executors` is no executor. */
    uint64_t thread_failure_count;
    struct metric *thread_failure_metric;
    struct list flights;         /* posix_blocking.c */
    struct flight *spare_flight; /* finished; its thread waits for the next one */
    struct io_pool *offload;     /* NULL without I/O threads. */
    struct posix_signal signals[POSIX_SIGNALS_MAX];
    unsigned signal_count;
    uv_poll_t input; /* standard input, once somebody waits for it */
    int input_fd;
    bool has_input;
    void (*input_ready)(void *ctx);
    void *input_ctx;
    bool is_embedded; /* See posix_env_new_embedded(). */
    bool is_awake;    /* this poll has run a handler already */
    /* Time waited and worked in the last few milliseconds: tells whether there is time to spin. */
    uint64_t waited_ns;
    uint64_t worked_ns;
    mono_ns crowded_until; /* others want our processor: no spinning before */
    uint64_t pause_ns;     /* from having nothing to do to the next event, smoothed */
    struct posix_net net;
};

/* Every libuv callback that leads to a handler calls it first: notes when the poll woke up. */
void posix__awake(struct posix_env *env);

mono_ns posix__now(void);

/* Every thread starts here, with signals blocked except those that it causes itself, and SIGPROF if it is profiled.
 * Returns 0 or an errno value. */
int posix__thread_create(pthread_t *out, size_t stack_bytes, bool is_profiled,
                         void *(*run)(void *ctx), void *ctx);

struct executor *posix__executor_new(struct env *env, const char *name, unsigned threads);
/* Whether a completion is expected at all. */
bool posix__executors_are_busy(struct posix_env *env);
/* Calls done() for what the threads have finished. */
void posix__executors_reap(struct posix_env *env);

/* Calls done() for the blocking calls that have returned. */
void posix__blocking_reap(struct posix_env *env);
/* Abandons the blocking calls in flight, all of which must be canceled. */
void posix__blocking_fini(struct posix_env *env);

/* Hands this iteration's requests to the I/O threads, before each poll. Returns `may_wait`, or false
 * if results are waiting. */
bool posix__offload_submit(struct posix_env *env, bool may_wait);
/* Calls the owners of the offloaded sockets that have results, after each poll. */
void posix__offload_reap(struct posix_env *env);
void posix__offload_fini(struct posix_env *env);

void posix__net_init(struct posix_net *net, struct posix_env *env);
/* Tells uv_poll about changed interests; before each poll. */
void posix__net_flush(struct posix_net *net);
/* Starts the dials in net->starting. */
void posix__dials_start(struct posix_net *net);
void posix__net_fini(struct posix_net *net);

/* posix_resolver.c: the parsers of DNS responses. Further names of an address are ignored. */
#define POSIX_NAMES_MAX 256
struct arena;
struct resolved;
struct srv_records;
FALLIBLE posix__read_srv(struct arena *arena, const uint8_t *bytes, int len,
                         struct srv_records *out);
/* Appends to `out`, which has room for POSIX_NAMES_MAX. */
void posix__read_names(struct arena *arena, const uint8_t *bytes, int len, struct resolved *out);

/* posix_symbols.c: the functions of env/profiler.h for names. */
struct profile_names *posix_symbols_open(void);
void posix_symbols_close(struct profile_names **names);
const char *posix_symbols_function(struct profile_names *names, uint64_t address);
const char *posix_symbols_thread(struct profile_names *names, uint64_t thread);
const struct profile_mapping *posix_symbols_mapping(const struct profile_names *names,
                                                    size_t index);

/* Closes what posix_process.c has made. */
void posix__process_fini(struct posix_env *env);
/* Describes, in Go's words, the libuv error with which a program could not be started. */
FALLIBLE posix__run_error(int failed, const char *name, struct errbuf *why);

#endif
