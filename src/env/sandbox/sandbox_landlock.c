/* Confines file access with Landlock: one rule for each grant, which is a path and a kind of access
 * (sandbox_paths.c). Source: the kernel's userspace-api/landlock.rst. The constants are here because the headers of
 * the build host may be older than the kernel that runs the program. */
#include "env/sandbox/sandbox_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef SYS_landlock_create_ruleset
#define SYS_landlock_create_ruleset 444
#define SYS_landlock_add_rule 445
#define SYS_landlock_restrict_self 446
#endif

#define CREATE_RULESET_VERSION 1
#define RULE_PATH_BENEATH 1
#define SCOPE_SIGNAL 2

enum {
    EXECUTE = 1 << 0,
    WRITE_FILE = 1 << 1,
    READ_FILE = 1 << 2,
    READ_DIR = 1 << 3,
    REMOVE_DIR = 1 << 4,
    REMOVE_FILE = 1 << 5,
    MAKE_DIR = 1 << 7,
    MAKE_REG = 1 << 8,
    MAKE_SOCK = 1 << 9,
    MAKE_SYM = 1 << 12,
    REFER = 1 << 13,
    TRUNCATE = 1 << 14,
    IOCTL_DEV = 1 << 15,

    FILE_RIGHTS = READ_FILE | WRITE_FILE | TRUNCATE,
    LOG_RIGHTS = FILE_RIGHTS | MAKE_REG | REMOVE_FILE,
};

/* The first version of the interface that has each feature. */
enum { ABI_REFER = 2, ABI_TRUNCATE = 3, ABI_IOCTL_DEV = 5, ABI_SCOPES = 6 };

static const uint64_t rights_of[] = {
    [GRANT_DATA] = LOG_RIGHTS | MAKE_DIR | REMOVE_DIR | REFER,
    [GRANT_LOG] = LOG_RIGHTS,
    [GRANT_LOG_LINK] = LOG_RIGHTS | MAKE_SYM,
    [GRANT_SOCKET] = MAKE_SOCK | REMOVE_FILE,
    [GRANT_READ] = READ_FILE,
};

struct ruleset_attributes {
    uint64_t handled_files;
    uint64_t handled_network;
    uint64_t scopes;
};

struct __attribute__((packed)) path_rule {
    uint64_t allowed;
    int32_t fd;
};

/* ETCDC_LANDLOCK_ABI lets tests run with the rules of an older kernel. */
static long usable_abi(void)
{
    long abi = syscall(SYS_landlock_create_ruleset, NULL, 0UL, CREATE_RULESET_VERSION);
    const char *text = getenv("ETCDC_LANDLOCK_ABI");
    uint64_t limit = 0;
    bool is_limited = text != NULL && slice_to_u64(slice_str(text), &limit) == ERR_OK && limit > 0;
    return is_limited && abi > 0 && limit < (uint64_t)abi ? (long)limit : abi;
}

/* Returns the rights that are denied without a rule. Opening a directory stays allowed, because a new WAL syncs all of
 * its ancestors. */
static uint64_t handled_rights(enum sandbox_mode mode, long abi)
{
    /* The bits below REFER are all the rights of the first ABI version. */
    uint64_t rights = (REFER - 1) & ~(READ_DIR | READ_FILE);
    rights |= mode == SANDBOX_STRICT ? READ_FILE : 0;
    rights |= abi >= ABI_REFER ? REFER : 0;
    rights |= abi >= ABI_TRUNCATE ? TRUNCATE : 0;
    return rights | (abi >= ABI_IOCTL_DEV ? IOCTL_DEV : 0);
}

static FALLIBLE add_rule(int ruleset, const struct grant *grant, uint64_t handled,
                         struct errbuf *why)
{
    struct stat info;
    struct path_rule rule = {.allowed = rights_of[grant->kind] & handled};
    if (rule.allowed == 0) {
        return ERR_OK;
    }
    int fd = (int)TEMP_FAILURE_RETRY(open(grant->path, O_PATH | O_CLOEXEC));
    if (fd < 0) {
        return err_from_errno(why, errno, "open", grant->path);
    }
    bool is_directory = fstat(fd, &info) == 0 && S_ISDIR(info.st_mode);
    rule.fd = fd;
    /* The kernel rejects directory rights in a rule for a file. */
    rule.allowed &= is_directory ? handled : FILE_RIGHTS;
    bool is_added = rule.allowed == 0 ||
                    syscall(SYS_landlock_add_rule, ruleset, RULE_PATH_BENEATH, &rule, 0) == 0;
    enum err err = is_added ? ERR_OK : err_from_errno(why, errno, "add a rule for", grant->path);
    /* A writable directory stays open. Network and FUSE file systems may otherwise give it a new inode, which the rule
     * would not match. */
    if (!is_directory || grant->kind == GRANT_READ) {
        close(fd);
    }
    return err;
}

static FALLIBLE enforce(const struct sandbox *sandbox, int ruleset, uint64_t handled,
                        struct errbuf *why)
{
    LIST_FOR_EACH (&sandbox->grants, node) {
        TRY(add_rule(ruleset, CONTAINER_OF(node, struct grant, link), handled, why));
    }
    if (syscall(SYS_landlock_restrict_self, ruleset, 0) != 0) {
        return errf(why, ERR_IO, "landlock_restrict_self: %s", strerror(errno));
    }
    return ERR_OK;
}

/* Fails if the grants make every file writable, because Landlock must not count as active then, or if Landlock
 * would block a configured path. */
static FALLIBLE check_grants(const struct sandbox *sandbox, struct errbuf *why)
{
    LIST_FOR_EACH (&sandbox->grants, node) {
        const struct grant *grant = CONTAINER_OF(node, struct grant, link);
        if ((rights_of[grant->kind] & WRITE_FILE) != 0 && strcmp(grant->path, "/") == 0) {
            return errf(why, ERR_INVALID,
                        "data, logs or core dumps go to the root directory, which makes every file "
                        "writable; give them a directory of their own");
        }
    }
    return sandbox__check_traced_path(sandbox, why);
}

FALLIBLE sandbox__restrict_files(const struct sandbox *sandbox, struct errbuf *why)
{
    TRY(check_grants(sandbox, why));
    long abi = usable_abi();
    if (abi < 0) {
        return errf(why, ERR_IO, "the kernel or the container does not offer Landlock: %s",
                    strerror(errno));
    }
    if (abi < ABI_REFER && (sandbox->needs & SANDBOX_MOVES_FILES) != 0) {
        return errf(why, ERR_IO,
                    "this configuration moves files between directories, which Landlock forbids "
                    "before Linux 5.19");
    }
    const struct ruleset_attributes attributes = {
        .handled_files = handled_rights(sandbox->mode, abi),
        .scopes = abi >= ABI_SCOPES ? SCOPE_SIGNAL : 0,
    };
    int ruleset = (int)syscall(SYS_landlock_create_ruleset, &attributes, sizeof(attributes), 0);
    if (ruleset < 0) {
        return errf(why, ERR_IO, "landlock_create_ruleset: %s", strerror(errno));
    }
    enum err err = enforce(sandbox, ruleset, attributes.handled_files, why);
    close(ruleset);
    return err;
}
