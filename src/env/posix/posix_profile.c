/* A sampling profiler based on SIGPROF. Each thread gets a timer on its own CPU clock that signals that thread, so
 * its sample count does not depend on the other threads.
 *
 * The handler may interrupt any code, so it makes only system calls. It unwinds the stack by frame pointers, which
 * all of our code has. A library may use that register for something else, so frames are read with
 * process_vm_readv(): an invalid address then ends the stack trace instead of crashing.
 *
 * The handler stays installed between profiles, because a signal may still be pending. */
#include "env/profiler.h"

#include "base/mem.h"

#include <dirent.h>
#include <errno.h>
#include <malloc.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#include "env/posix/posix_priv.h"

#ifndef sigev_notify_thread_id /* glibc has no name for it */
#define sigev_notify_thread_id _sigev_un._tid
#endif

#define THREADS_MAX 256
#define WORDS_MAX ((size_t)4 * 1024 * 1024) /* 32 MiB; unused pages are never touched */
#define HANDLER_WAIT_MS 500                 /* wait for all threads to run the handler */

struct recording {
    uint64_t *words;
    atomic_size_t len; /* words reserved by handlers; may exceed WORDS_MAX */
    atomic_uint_fast64_t lost;
    atomic_uint_fast64_t samples;
};

static struct recording recording;
static _Atomic(struct recording *) active; /* NULL: samples are ignored */
static atomic_uint running_handlers;       /* number of handlers that are running */
static atomic_bool is_recording;           /* `recording` is in use; a second profile is refused */
static pid_t own_pid;

static timer_t timers[THREADS_MAX];
static size_t timer_count;

/* ---- the handler ----------------------------------------------------------------------------- */

/* The layout of a stack frame at the frame pointer. */
struct frame {
    uint64_t next;
    uint64_t return_address;
};

static bool read_registers(const void *context, uint64_t *pc_out, uint64_t *frame_out)
{
#if defined(__x86_64__)
    const ucontext_t *ucontext = context;
    *pc_out = (uint64_t)ucontext->uc_mcontext.gregs[REG_RIP];
    *frame_out = (uint64_t)ucontext->uc_mcontext.gregs[REG_RBP];
    return true;
#elif defined(__aarch64__)
    const ucontext_t *ucontext = context;
    *pc_out = ucontext->uc_mcontext.pc;
    *frame_out = ucontext->uc_mcontext.regs[29];
    return true;
#else
    return false;
#endif
}

static bool read_frame(uint64_t address, struct frame *out)
{
    struct iovec local = {.iov_base = out, .iov_len = sizeof(*out)};
    struct iovec remote = {.iov_base = (void *)(uintptr_t)address, .iov_len = sizeof(*out)};
    return address % sizeof(void *) == 0 && syscall(SYS_process_vm_readv, own_pid, &local, 1UL,
                                                    &remote, 1UL, 0UL) == (long)sizeof(*out);
}

/* Appends the interrupted thread's stack as one sample: depth, thread ID, addresses (struct profile). */
static void record_sample(struct recording *target, const void *context)
{
    uint64_t words[2 + PROFILE_DEPTH_MAX];
    uint64_t frame_pointer = 0;
    size_t depth = 1;
    struct frame frame;
    if (!read_registers(context, &words[2], &frame_pointer)) {
        return;
    }
    while (depth < PROFILE_DEPTH_MAX && read_frame(frame_pointer, &frame) &&
           frame.return_address != 0) {
        words[2 + depth++] = frame.return_address;
        if (frame.next <=
            frame_pointer) { /* the stack grows down, so callers have higher addresses */
            break;
        }
        frame_pointer = frame.next;
    }
    words[0] = depth;
    words[1] = (uint64_t)syscall(SYS_gettid);
    size_t offset = atomic_fetch_add(&target->len, depth + 2);
    if (offset + depth + 2 <= WORDS_MAX) {
        memcpy(target->words + offset, words, (depth + 2) * sizeof(words[0]));
    } else {
        atomic_fetch_add(&target->lost, 1);
    }
    atomic_fetch_add(&target->samples, 1);
}

static void on_signal(int, siginfo_t *, void *context)
{
    int error = errno;
    atomic_fetch_add(&running_handlers, 1);
    struct recording *target = atomic_load(&active);
    if (target != NULL) {
        record_sample(target, context);
    }
    atomic_fetch_sub(&running_handlers, 1);
    errno = error;
}

/* ---- a recording ----------------------------------------------------------------------------- */

static FALLIBLE recording_begin(struct errbuf *why)
{
    bool was_recording = false;
    if (!atomic_compare_exchange_strong(&is_recording, &was_recording, true)) {
        return errf(why, ERR_EXISTS, "another CPU profile is being recorded");
    }
    struct sigaction action = {.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_RESTART};
    sigemptyset(&action.sa_mask);
    own_pid = getpid();
    if (sigaction(SIGPROF, &action, NULL) != 0) {
        atomic_store(&is_recording, false);
        return errf(why, ERR_IO, "sigaction: %s", strerror(errno));
    }
    recording.words = mem_zalloc(WORDS_MAX * sizeof(recording.words[0]));
    atomic_store(&recording.len, 0);
    atomic_store(&recording.lost, 0);
    atomic_store(&recording.samples, 0);
    atomic_store(&active, &recording);
    return ERR_OK;
}

/* Stops sampling, waits for the handlers that are still running, and moves the samples to *out. */
static void recording_end(struct profile *out)
{
    atomic_store(&active, NULL);
    while (atomic_load(&running_handlers) > 0) {
        sched_yield();
    }
    size_t len = atomic_load(&recording.len);
    *out = (struct profile){
        .words = recording.words, .len = MIN(len, WORDS_MAX), .lost = atomic_load(&recording.lost)};
    recording.words = NULL;
    atomic_store(&is_recording, false);
}

/* Lists the IDs of up to THREADS_MAX threads of this process, and returns their number. */
static size_t list_threads(pid_t out[THREADS_MAX])
{
    DIR *directory = opendir("/proc/self/task");
    size_t count = 0;
    for (struct dirent *entry; directory != NULL && (entry = readdir(directory)) != NULL;) {
        long id = strtol(entry->d_name, NULL, 10);
        if (id > 0 && count < THREADS_MAX) {
            out[count++] = (pid_t)id;
        }
    }
    if (directory != NULL) {
        closedir(directory);
    }
    return count;
}

/* Returns the CPU clock of a thread of this process. The kernel's encoding (linux/posix-timers.h) is the inverted
 * thread ID, followed by the bits 4 (per thread) and 2 (scheduler time). */
static clockid_t clock_of(pid_t thread)
{
    return (clockid_t)((~(unsigned)thread << 3) | 6u);
}

static bool start_timer(pid_t thread, unsigned rate_hz)
{
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = SIGPROF};
    event.sigev_notify_thread_id = thread;
    if (timer_create(clock_of(thread), &event, &timers[timer_count]) != 0) {
        return false; /* the thread has just exited */
    }
    struct timespec period = {.tv_nsec = 1000000000L / (long)rate_hz};
    struct itimerspec spec = {.it_interval = period, .it_value = period};
    timer_settime(timers[timer_count++], 0, &spec, NULL);
    return true;
}

static enum err profile_start(unsigned rate_hz, struct errbuf *why)
{
    pid_t threads[THREADS_MAX];
    ASSERT(rate_hz > 1); /* tv_nsec must be less than one second */
    TRY(recording_begin(why));
    size_t count = list_threads(threads);
    timer_count = 0;
    for (size_t i = 0; i < count; i++) {
        start_timer(threads[i], rate_hz);
    }
    if (timer_count == 0) {
        struct profile none;
        recording_end(&none);
        profile_fini(&none);
        return errf(
            why, ERR_UNSUPPORTED,
            "cannot record a CPU profile: per-thread timers are not available on this system");
    }
    return ERR_OK;
}

static void profile_stop(struct profile *out)
{
    for (size_t i = 0; i < timer_count; i++) {
        timer_delete(timers[i]);
    }
    timer_count = 0;
    recording_end(out);
}

static bool is_running(void)
{
    return atomic_load(&is_recording);
}

/* The address at which a thread waits in the kernel, or 0 if it is runnable. It is the last field
 * of the thread's "syscall" file (proc(5)). */
static uint64_t blocked_pc(pid_t thread)
{
    char text[256];
    snprintf(text, sizeof(text), "/proc/self/task/%d/syscall", (int)thread);
    FILE *file = fopen(text, "re");
    if (file == NULL) {
        return 0;
    }
    const char *last = fgets(text, sizeof(text), file) == NULL ? NULL : strrchr(text, ' ');
    fclose(file);
    return last == NULL ? 0 : strtoull(last, NULL, 16);
}

static bool has_sample(const struct profile *profile, pid_t wanted)
{
    const uint64_t *frames = NULL;
    uint64_t thread = 0;
    size_t depth = 0;
    for (size_t offset = 0; profile_next(profile, &offset, &thread, &frames, &depth);) {
        if (thread == (uint64_t)wanted) {
            return true;
        }
    }
    return false;
}

/* Adds a sample of one frame for each thread that has none. A thread that waits for a slow disk cannot run the
 * handler, and it is the thread that an operator looks for. */
static void add_unresponsive(struct profile *profile, const pid_t *threads, size_t count)
{
    for (size_t i = 0; i < count && profile->len + 3 <= WORDS_MAX; i++) {
        if (!has_sample(profile, threads[i])) {
            profile->words[profile->len++] = 1;
            profile->words[profile->len++] = (uint64_t)threads[i];
            profile->words[profile->len++] = blocked_pc(threads[i]);
        }
    }
}

/* Takes one sample of each thread: signals them all, and waits up to HANDLER_WAIT_MS for their handlers. */
static enum err profile_threads(struct profile *out, struct errbuf *why)
{
    pid_t threads[THREADS_MAX];
    const struct timespec pause = {.tv_nsec = 1000000};
    size_t signaled = 0;
    TRY(recording_begin(why));
    size_t count = list_threads(threads);
    for (size_t i = 0; i < count; i++) {
        signaled += syscall(SYS_tgkill, own_pid, threads[i], SIGPROF) == 0;
    }
    for (int i = 0; i < HANDLER_WAIT_MS && atomic_load(&recording.samples) < signaled; i++) {
        nanosleep(&pause, NULL);
    }
    recording_end(out);
    add_unresponsive(out, threads, count);
    return ERR_OK;
}

/* ---- reading a profile ----------------------------------------------------------------------- */

void profile_fini(struct profile *profile)
{
    mem_free(profile->words);
    *profile = (struct profile){0};
}

bool profile_next(const struct profile *profile, size_t *offset, uint64_t *thread_out,
                  const uint64_t **frames_out, size_t *depth_out)
{
    if (profile->len - *offset < 2) {
        return false;
    }
    const uint64_t *words = profile->words + *offset;
    if (words[0] == 0 || words[0] > profile->len - *offset - 2) {
        return false; /* the sample did not fit in the buffer */
    }
    *depth_out = (size_t)words[0];
    *thread_out = words[1];
    *frames_out = words + 2;
    *offset += *depth_out + 2;
    return true;
}

static void heap(uint64_t *used_out, uint64_t *free_out, uint64_t *mapped_out)
{
#ifdef __GLIBC__
    struct mallinfo2 info = mallinfo2();
    *used_out = info.uordblks + info.hblkhd;
    *free_out = info.fordblks;
    *mapped_out = info.hblkhd;
#else /* musl has no heap statistics */
    *used_out = *free_out = *mapped_out = 0;
#endif
}

const struct profiler posix_profiler = {
    .start = profile_start,
    .stop = profile_stop,
    .is_running = is_running,
    .threads = profile_threads,
    .names_open = posix_symbols_open,
    .names_close = posix_symbols_close,
    .function = posix_symbols_function,
    .thread = posix_symbols_thread,
    .mapping = posix_symbols_mapping,
    .heap = heap,
};
