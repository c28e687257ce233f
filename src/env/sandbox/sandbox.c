/* Applies the mechanisms in order, and reports which of them are active. */
#include "env/sandbox/sandbox_priv.h"

#include "base/metrics.h"
#include "env/posix/posix.h"
#include "env/posix/posix_thread.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

typedef enum err mechanism_fn(const struct sandbox *sandbox, struct errbuf *why);

enum mechanism { NO_NEW_PRIVS, LANDLOCK, CAPABILITIES, SECCOMP, MECHANISM_COUNT };

static FALLIBLE forbid_new_privileges(const struct sandbox *sandbox, struct errbuf *why)
{
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) {
        return errf(why, ERR_IO, "prctl: %s", strerror(errno));
    }
    return ERR_OK;
}

/* The order matters: Landlock may need capabilities to open its paths, and the seccomp filter forbids the system
 * calls of the other mechanisms. */
static const struct {
    const char *name;
    mechanism_fn *apply;
} mechanisms[MECHANISM_COUNT] = {
    [NO_NEW_PRIVS] = {"no_new_privs", forbid_new_privileges},
    [LANDLOCK] = {"landlock", sandbox__restrict_files},
    [CAPABILITIES] = {"capabilities", sandbox__drop_capabilities},
    [SECCOMP] = {"seccomp", sandbox__filter_calls},
};

static const char *const mode_names[] = {
    [SANDBOX_AUTO] = "auto", [SANDBOX_STRICT] = "strict", [SANDBOX_OFF] = "off"};

/* The state of the sandbox is constant once a second thread exists. */
static enum sandbox_mode entered_mode = SANDBOX_OFF;
static bool is_active[MECHANISM_COUNT];

FALLIBLE sandbox_mode_parse(const char *text, enum sandbox_mode *out, struct errbuf *why)
{
    for (size_t i = 0; i < ARRAY_LEN(mode_names); i++) {
        if (strcmp(text, mode_names[i]) == 0) {
            *out = (enum sandbox_mode)i;
            return ERR_OK;
        }
    }
    return errf(why, ERR_INVALID, "unknown --sandbox \"%s\" (expected auto, strict or off)", text);
}

struct sandbox *sandbox_new(enum sandbox_mode mode)
{
    struct sandbox *sandbox = NEW(struct sandbox);
    arena_init(&sandbox->arena);
    sandbox->mode = mode;
    sandbox->lowest_port = UINT32_MAX;
    list_init(&sandbox->requests);
    list_init(&sandbox->grants);
    return sandbox;
}

void sandbox_free(struct sandbox **sandbox)
{
    if (*sandbox != NULL) {
        arena_fini(&(*sandbox)->arena);
        mem_free(*sandbox);
        *sandbox = NULL;
    }
}

void sandbox_allow(struct sandbox *sandbox, enum sandbox_access access, const char *path)
{
    if (path[0] != 0) {
        struct sandbox_request *request = ARENA_NEW(&sandbox->arena, struct sandbox_request);
        request->access = access;
        request->path = arena_strndup(&sandbox->arena, path, strlen(path));
        list_add_tail(&sandbox->requests, &request->link);
    }
}

void sandbox_allow_port(struct sandbox *sandbox, uint16_t port)
{
    if (port != 0 && port < sandbox->lowest_port) {
        sandbox->lowest_port = port;
    }
}

void sandbox_need(struct sandbox *sandbox, enum sandbox_need need)
{
    sandbox->needs |= need;
}

/* Runs `apply` in a child process, and fails if the child is killed. An inherited seccomp filter may kill a process
 * for a call that upstream etcd never makes, as systemd's SystemCallFilter does by default. The child reports
 * through a pipe, because the first process of a container ignores SIGCHLD and so gets no exit status. */
static FALLIBLE try_in_child(const struct sandbox *sandbox, mechanism_fn *apply, struct errbuf *why)
{
    int ends[2];
    char mark = 0;
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return errf(why, ERR_IO, "cannot test the inherited seccomp filter: pipe: %s",
                    strerror(errno));
    }
    pid_t child = fork();
    if (child == 0) {
        (void)!apply(sandbox, why); /* Only survival counts; the parent repeats the call. */
        _exit(write(ends[1], &mark, 1) != 1);
    }
    int failure = errno;
    close(ends[1]);
    bool has_survived = TEMP_FAILURE_RETRY(read(ends[0], &mark, 1)) == 1;
    close(ends[0]);
    if (child < 0) {
        return errf(why, ERR_IO, "cannot test the inherited seccomp filter: fork: %s",
                    strerror(failure));
    }
    (void)TEMP_FAILURE_RETRY(waitpid(child, NULL, 0));
    return has_survived
               ? ERR_OK
               : errf(why, ERR_PERM, "an inherited seccomp filter forbids its system calls");
}

static void report_denial(const struct log *log, const char *call, int error, const char *effect)
{
    if (log != NULL && (error == EPERM || error == EACCES || error == ENOSYS)) {
        LOG_WARN(log, "a system call is denied; continuing without it", log_str("call", call),
                 log_error(strerror(error)), log_str("effect", effect),
                 log_str("remedy", "allow it in SystemCallFilter= or in the seccomp profile"));
    }
}

static int error_of(long result)
{
    return result == 0 ? 0 : errno;
}

/* Tries each optional system call once, with arguments that change nothing, and warns of those that are denied.
 * Their real callers have no log, and fall back silently. `log` may be NULL. */
static void probe_calls(const struct log *log)
{
    unsigned char page = 0;
    struct statfs system;
    struct rusage usage;
    cpu_set_t cpus;
    report_denial(log, "mincore", error_of(syscall(SYS_mincore, NULL, 0UL, &page)),
                  "reads of uncached rows block the event loop");
    report_denial(log, "madvise", error_of(syscall(SYS_madvise, NULL, 0UL, 0)),
                  "freed memory stays resident, and nothing is read ahead");
    report_denial(log, "fadvise64", posix_fadvise(-1, 0, 0, POSIX_FADV_NORMAL),
                  "a start after a failed fsync may read data that is not on the disk");
    report_denial(log, "sync_file_range", error_of(sync_file_range(-1, 0, 0, 0)),
                  "large files are flushed at once, which delays WAL fsyncs");
    report_denial(log, "fstatfs", error_of(fstatfs(-1, &system)),
                  "large files are freed at once, which delays WAL fsyncs");
    report_denial(log, "sched_getaffinity", error_of(sched_getaffinity(0, sizeof(cpus), &cpus)),
                  "threads are sized for one CPU");
    report_denial(log, "getrusage", error_of(getrusage(RUSAGE_SELF, &usage)),
                  "a long start does not extend systemd's timeout");
}

static FALLIBLE probe_silently(const struct sandbox *, struct errbuf *)
{
    probe_calls(NULL);
    return ERR_OK;
}

/* Warns of optional calls that an inherited seccomp filter denies, once a child has shown that trying them is not
 * fatal. */
static void check_inherited_filter(const struct sandbox *sandbox, const struct log *log)
{
    struct errbuf why = {""};
    if (try_in_child(sandbox, probe_silently, &why) == ERR_OK) {
        probe_calls(log);
    } else {
        LOG_WARN(log, "cannot check which system calls are denied", log_error(why.text));
    }
}

static void log_result(struct sandbox *sandbox, const struct log *log)
{
    const char *active[MECHANISM_COUNT];
    size_t active_count = 0;
    struct buf writable = {0};
    for (size_t i = 0; i < MECHANISM_COUNT; i++) {
        if (is_active[i]) {
            active[active_count++] = mechanisms[i].name;
        }
    }
    LIST_FOR_EACH (&sandbox->grants, node) {
        const struct grant *grant = CONTAINER_OF(node, struct grant, link);
        if (grant->kind != GRANT_READ) {
            buf_printf(&writable, "%s%s", writable.len == 0 ? "" : ",", grant->path);
        }
    }
    LOG_INFO(log, "entered the sandbox", log_str("mode", mode_names[sandbox->mode]),
             log_strs("mechanisms", active, active_count),
             log_str("writable", is_active[LANDLOCK] ? buf_cstr(&writable) : "/"),
             log_str("kept-capabilities",
                     is_active[CAPABILITIES] ? sandbox__capability_names(&sandbox->arena) : "all"));
    buf_fini(&writable);
}

FALLIBLE sandbox_enter(struct sandbox *sandbox, const struct log *log, struct errbuf *why)
{
    if (sandbox->mode == SANDBOX_OFF) {
        LOG_INFO(log, "the sandbox is disabled");
        return ERR_OK;
    }
    ASSERT(entered_mode == SANDBOX_OFF);
    ASSERT(!posix_has_started_threads());
    TRY(sandbox__resolve(sandbox, why));
    tzset(); /* Load the time zone while the file that $TZ names is readable. */
    bool has_filter = prctl(PR_GET_SECCOMP, 0, 0, 0, 0) > 0;
    if (has_filter) {
        check_inherited_filter(sandbox, log);
    }
    for (size_t i = 0; i < MECHANISM_COUNT; i++) {
        struct errbuf cause = {""};
        enum err err = has_filter ? try_in_child(sandbox, mechanisms[i].apply, &cause) : ERR_OK;
        is_active[i] = err == ERR_OK && mechanisms[i].apply(sandbox, &cause) == ERR_OK;
        if (!is_active[i]) {
            LOG_WARN(log, "a sandbox mechanism is unavailable; continuing without it",
                     log_str("mechanism", mechanisms[i].name), log_error(cause.text));
        }
    }
    entered_mode = sandbox->mode;
    if (is_active[LANDLOCK]) {
        posix_disk_note_sandbox();
    }
    log_result(sandbox, log);
    return ERR_OK;
}

bool sandbox_confines_files(void)
{
    return is_active[LANDLOCK];
}

void sandbox_metrics(struct metrics *metrics)
{
    for (size_t i = 0; i < MECHANISM_COUNT; i++) {
        char labels[64];
        snprintf(labels, sizeof(labels), "mechanism=\"%s\",mode=\"%s\"", mechanisms[i].name,
                 mode_names[entered_mode]);
        metric_set(metrics_gauge(metrics, "etcdc_sandbox_active",
                                 "Whether a mechanism of --sandbox confines this process.", labels),
                   is_active[i]);
    }
}
