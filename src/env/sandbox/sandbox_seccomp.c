/* Allows only the system calls that the server, the proxies and their libraries use, with libseccomp.
 *
 * Every other call fails with ENOSYS, as on an older kernel. That makes the C library and libuv fall back from clone3
 * and io_uring, whose arguments a filter cannot inspect. A name that the architecture lacks is skipped. */
#include "env/sandbox/sandbox_priv.h"

#ifdef HAVE_LIBSECCOMP

#include <errno.h>
#include <fcntl.h>
#include <linux/netlink.h>
#include <linux/sockios.h>
#include <sched.h>
#include <seccomp.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <termios.h>
#include <unistd.h>

#define INT_BITS 0xffffffffU /* The kernel ignores the upper half of an int argument. */
#define BINARY_TREE 2 /* The value of SCMP_FLTATR_CTL_OPTIMIZE that sorts the rules into a tree. */
#define NAMESPACE_FLAGS                                                                            \
    (CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID |  \
     CLONE_NEWNET)
#ifdef __s390__
#define CLONE_FLAGS_ARG 1
#else
#define CLONE_FLAGS_ARG 0
#endif

static const char *const unconditional[] = {
    /* descriptors */
    "close close_range dup dup2 dup3 flock lseek _llseek pipe pipe2 splice eventfd2 "
    "memfd_create",
    "read readv pread64 preadv preadv2 write writev pwrite64 pwritev pwritev2",
    "fadvise64 fallocate fdatasync fsync ftruncate readahead sync_file_range sync_file_range2",
    /* paths, which Landlock confines */
    "access faccessat faccessat2 fstat lstat newfstatat stat statx fstatfs statfs getcwd "
    "getdents64",
    "link linkat mkdir mkdirat readlink readlinkat rename renameat renameat2 rmdir unlink unlinkat",
    /* sockets */
    "accept accept4 bind connect getpeername getsockname getsockopt listen setsockopt shutdown",
    "recv recvfrom recvmmsg recvmsg send sendmmsg sendmsg sendto",
    /* waiting and time */
    "epoll_create1 epoll_ctl epoll_pwait epoll_pwait2 epoll_wait poll ppoll pselect6 select futex",
    "alarm clock_getres clock_gettime clock_nanosleep gettimeofday nanosleep pause setitimer time "
    "times",
    "timer_create timer_delete timer_gettime timer_settime timerfd_create timerfd_gettime "
    "timerfd_settime",
    /* memory */
    "brk madvise membarrier mincore mlock mlock2 mmap mprotect mremap msync munlock munmap",
    /* threads and signals */
    "exit exit_group prctl restart_syscall rseq sched_yield set_robust_list set_tid_address",
    "rt_sigaction rt_sigpending rt_sigprocmask rt_sigreturn rt_sigsuspend rt_sigtimedwait "
    "sigaltstack sigreturn",
    /* facts about the process and the host */
    "capget getcpu getegid geteuid getgid getgroups getpid getppid getrandom getresgid getresuid "
    "getrlimit",
    "getrusage gettid getuid sched_getaffinity sched_getparam sched_getscheduler sysinfo "
    "ugetrlimit uname",
#ifdef SANITIZED
    /* LeakSanitizer stops the threads from a process of its own. */
    "getdents ptrace wait4",
#endif
};

/* The allowed ioctl requests. Others, such as TIOCSTI, could control a terminal or a file system. isatty() uses one
 * of the last two. */
static const unsigned long ioctl_requests[] = {
    FIOCLEX,    FIONBIO,     FIONREAD,   SIOCGIFINDEX, SIOCGIFNAME,
    SIOCOUTQ,   SIOCOUTQNSD, TIOCGWINSZ, TCGETS,
#if defined(__powerpc64__)
    0x402c7413, /* TCGETS with the size of the kernel's termios */
#else
    0x802c542a, /* TCGETS2 */
#endif
};

/* F_SETOWN is missing, because it would let the process signal any other. */
static const int fcntl_commands[] = {
    F_ADD_SEALS,  F_DUPFD,     F_DUPFD_CLOEXEC, F_GETFD,      F_GETFL,      F_GETLK,
    F_GETPIPE_SZ, F_GET_SEALS, F_OFD_GETLK,     F_OFD_SETLK,  F_OFD_SETLKW, F_SETFD,
    F_SETFL,      F_SETLK,     F_SETLKW,        F_SETPIPE_SZ, F_SETLEASE,
};

struct filter {
    scmp_filter_ctx rules;
    int failure; /* the first negative errno value */
};

/* Allows the named call if all `count` conditions hold. Several rules for one call are alternatives. */
static void allow_with(struct filter *filter, struct slice name, unsigned count,
                       const struct scmp_arg_cmp *conditions)
{
    char text[32] = "";
    ASSERT(name.len < sizeof(text));
    memcpy(text, name.data, name.len);
    int call = seccomp_syscall_resolve_name(text);
    if (call != __NR_SCMP_ERROR && filter->failure == 0) {
        filter->failure =
            seccomp_rule_add_array(filter->rules, SCMP_ACT_ALLOW, call, count, conditions);
    }
}

static void allow_all(struct filter *filter, const char *names)
{
    for (struct slice rest = slice_str(names); rest.len > 0;) {
        struct slice name;
        rest = slice_split(rest, ' ', &name);
        allow_with(filter, name, 0, NULL);
    }
}

/* Allows the call if the bits of an argument that `mask` selects equal `value`. */
static void allow_if(struct filter *filter, const char *name, unsigned argument, uint64_t mask,
                     uint64_t value)
{
    const struct scmp_arg_cmp condition = {argument, SCMP_CMP_MASKED_EQ, mask, value & mask};
    allow_with(filter, slice_str(name), 1, &condition);
}

/* Allows every open except O_RDONLY with O_TRUNC: before Linux 6.2, Landlock lets that empty a read-only file. */
static void allow_open(struct filter *filter, const char *name, unsigned flags_arg)
{
    allow_if(filter, name, flags_arg, O_TRUNC, 0);
    allow_if(filter, name, flags_arg, O_WRONLY | O_RDWR, O_WRONLY);
    allow_if(filter, name, flags_arg, O_WRONLY | O_RDWR, O_RDWR);
}

static void allow_sockets(struct filter *filter)
{
    /* The resolver queries the kernel for the host's addresses over netlink. */
    const struct scmp_arg_cmp routing[] = {
        {0, SCMP_CMP_MASKED_EQ, INT_BITS, AF_NETLINK},
        {2, SCMP_CMP_MASKED_EQ, INT_BITS, NETLINK_ROUTE},
    };
    allow_with(filter, SLICE("socket"), ARRAY_LEN(routing), routing);
    allow_if(filter, "socket", 0, INT_BITS, AF_INET);
    allow_if(filter, "socket", 0, INT_BITS, AF_INET6);
    allow_if(filter, "socket", 0, INT_BITS, AF_UNIX);
}

/* Allows F_SETSIG only with SIGURG, for the file lease of env/posix/posix_steps.c. Any other signal could terminate
 * the processes of a terminal. */
static void allow_lease_signal(struct filter *filter)
{
    const struct scmp_arg_cmp harmless[] = {
        {1, SCMP_CMP_MASKED_EQ, INT_BITS, F_SETSIG},
        {2, SCMP_CMP_MASKED_EQ, INT_BITS, SIGURG},
    };
    allow_with(filter, SLICE("fcntl"), ARRAY_LEN(harmless), harmless);
}

/* Allows new threads but no new processes or namespaces, and calls that target only this process. */
static void allow_own_process(struct filter *filter)
{
    uint64_t self = (uint64_t)getpid();
    allow_if(filter, "clone", CLONE_FLAGS_ARG, CLONE_THREAD | NAMESPACE_FLAGS, CLONE_THREAD);
#ifdef SANITIZED
    allow_if(filter, "clone", CLONE_FLAGS_ARG, CLONE_UNTRACED | NAMESPACE_FLAGS, CLONE_UNTRACED);
#endif
    allow_if(filter, "kill", 0, INT_BITS, self);
    allow_if(filter, "tgkill", 0, INT_BITS, self);
    allow_if(filter, "process_vm_readv", 0, INT_BITS, self); /* The profiler walks stacks. */
    allow_if(filter, "prlimit64", 0, INT_BITS, 0);
#ifndef __GLIBC__
    allow_all(filter, "tkill"); /* musl's raise() and abort() */
#endif
}

/* Allows chown, and chmod without the setuid and setgid bits. Landlock does not confine these calls, so they are
 * allowed only if log rotation needs them. */
static void allow_attributes(struct filter *filter)
{
    allow_if(filter, "chmod", 1, S_ISUID | S_ISGID, 0);
    allow_if(filter, "fchmodat", 2, S_ISUID | S_ISGID, 0);
    allow_all(filter, "chown fchownat");
}

static void add_rules(struct filter *filter, const struct sandbox *sandbox)
{
    for (size_t i = 0; i < ARRAY_LEN(unconditional); i++) {
        allow_all(filter, unconditional[i]);
    }
    for (size_t i = 0; i < ARRAY_LEN(ioctl_requests); i++) {
        allow_if(filter, "ioctl", 1, INT_BITS, ioctl_requests[i]);
    }
    for (size_t i = 0; i < ARRAY_LEN(fcntl_commands); i++) {
        allow_if(filter, "fcntl", 1, INT_BITS, (uint64_t)fcntl_commands[i]);
    }
    allow_open(filter, "open", 1);
    allow_open(filter, "openat", 2);
    allow_sockets(filter);
    allow_lease_signal(filter);
    allow_own_process(filter);
    if (sandbox->has_logs) {
        allow_attributes(filter);
    }
}

FALLIBLE sandbox__filter_calls(const struct sandbox *sandbox, struct errbuf *why)
{
    struct filter filter = {.rules = seccomp_init(SCMP_ACT_ERRNO(ENOSYS))};
    if (filter.rules == NULL) {
        return errf(why, ERR_IO, "libseccomp cannot create a filter");
    }
    filter.failure =
        seccomp_attr_set(filter.rules, SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_ERRNO(ENOSYS));
    /* The next attributes are optional. Without the first, kernels before 5.16 turn off speculative stores, which slows all code. */
    (void)seccomp_attr_set(filter.rules, SCMP_FLTATR_CTL_SSB, 1);
    (void)seccomp_attr_set(filter.rules, SCMP_FLTATR_CTL_OPTIMIZE, BINARY_TREE);
    (void)seccomp_attr_set(filter.rules, SCMP_FLTATR_API_SYSRAWRC, 1);
    add_rules(&filter, sandbox);
    int failure = filter.failure == 0 ? seccomp_load(filter.rules) : filter.failure;
    seccomp_release(filter.rules);
    return failure == 0 ? ERR_OK
                        : errf(why, ERR_IO, "cannot load the filter: %s", strerror(-failure));
}

#else

FALLIBLE sandbox__filter_calls(const struct sandbox *sandbox, struct errbuf *why)
{
    return errf(why, ERR_IO, "this program was built without libseccomp");
}

#endif
