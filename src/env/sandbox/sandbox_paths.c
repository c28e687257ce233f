/* Turns requests into grants. A request is a configured path and its purpose (sandbox_allow()); a grant is an
 * existing path and the access that Landlock will allow at or below it. Landlock ties a rule to an inode, so a file
 * that will be replaced needs a grant on its directory, and a symbolic link needs one on its target. */
#include "env/sandbox/sandbox_priv.h"

#include "env/posix/posix.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define CONTENTS_DEPTH 2 /* member/snap/db is two levels below member */
#define LINKS_MAX 40     /* in one path, as in the kernel */

/* What the C library and OpenSSL load after startup: name service modules, CA bundles and process statistics. */
static const char *const system_paths[] = {
    "/usr",
    "/lib",
    "/lib64",
    "/nix/store",
    "/proc",
    "/proc/self/exe",
    "/sys",
    "/dev/null",
    "/dev/random",
    "/dev/urandom",
    "/etc/ca-certificates",
    "/etc/crypto-policies",
    "/etc/gai.conf",
    "/etc/host.conf",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/etc/nsswitch.conf",
    "/etc/passwd",
    "/etc/pki/ca-trust",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/tls/certs",
    "/etc/pki/tls/openssl.cnf",
    "/etc/services",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
    "/etc/ssl/certs",
    "/etc/ssl/openssl.cnf",
};
static const char *const resolver_files[] = {"/etc/hosts", "/etc/resolv.conf"};
static const char *const path_variables[] = {"LD_LIBRARY_PATH", "OPENSSL_CONF", "OPENSSL_MODULES",
                                             "SSL_CERT_DIR", "SSL_CERT_FILE"};

static const char *copy_text(struct sandbox *sandbox, const char *text, size_t len)
{
    return arena_strndup(&sandbox->arena, text, len);
}

static const char *parent_of(struct sandbox *sandbox, const char *path)
{
    size_t len = strlen(path);
    while (len > 1 && path[len - 1] == '/') {
        len--;
    }
    const char *slash = memrchr(path, '/', len);
    return slash == NULL ? "."
                         : copy_text(sandbox, path, slash == path ? 1 : (size_t)(slash - path));
}

/* Returns the target as a path that is valid from the working directory, or NULL if `path` is not a symbolic link. */
static const char *link_target(struct sandbox *sandbox, const char *path)
{
    char target[PATH_MAX];
    ssize_t len = readlink(path, target, sizeof(target));
    if (len <= 0) {
        return NULL;
    }
    return target[0] == '/' ? copy_text(sandbox, target, (size_t)len)
                            : arena_printf(&sandbox->arena, "%s/%.*s", parent_of(sandbox, path),
                                           (int)len, target);
}

/* Follows a chain of symbolic links to its end. Unlike realpath(), it also finds a target that does not exist. */
static const char *final_target(struct sandbox *sandbox, const char *path)
{
    const char *target = link_target(sandbox, path);
    for (unsigned i = 0; target != NULL && i < LINKS_MAX; i++) {
        path = target;
        target = link_target(sandbox, path);
    }
    return path;
}

/* Returns true if a grant of this kind covers the resolved path `real`: the path itself, an ancestor, or "/". */
static bool is_granted(const struct sandbox *sandbox, enum grant_kind kind, const char *real)
{
    LIST_FOR_EACH (&sandbox->grants, node) {
        const struct grant *grant = CONTAINER_OF(node, struct grant, link);
        size_t len = strlen(grant->path);
        if (grant->kind == kind && strncmp(real, grant->path, len) == 0 &&
            (len == 1 || real[len] == 0 || real[len] == '/')) {
            return true;
        }
    }
    return false;
}

/* Adds a grant, unless an earlier one covers it. Ignores a path that does not exist: whoever needs it reports that. */
static void grant(struct sandbox *sandbox, enum grant_kind kind, const char *path)
{
    char real[PATH_MAX];
    if (realpath(path, real) != NULL && !is_granted(sandbox, kind, real)) {
        struct grant *added = ARENA_NEW(&sandbox->arena, struct grant);
        added->kind = kind;
        added->path = copy_text(sandbox, real, strlen(real));
        list_add_tail(&sandbox->grants, &added->link);
    }
}

static bool is_special_file(const char *path)
{
    struct stat info;
    return stat(path, &info) == 0 && !S_ISREG(info.st_mode) && !S_ISDIR(info.st_mode);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Grants `path` and its entries down to `depth` levels, because operators move parts of the data to other disks with
 * symbolic links. The process may not create links there, so it cannot widen the sandbox of its next run. */
/* NOLINTNEXTLINE(misc-no-recursion): `depth` bounds it. */
static void allow_contents(struct sandbox *sandbox, const char *path, unsigned depth)
{
    grant(sandbox, GRANT_DATA, path);
    DIR *dir = depth == 0 ? NULL : opendir(path);
    if (dir == NULL) {
        return;
    }
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;) {
        if (entry->d_name[0] != '.') {
            allow_contents(sandbox, arena_printf(&sandbox->arena, "%s/%s", path, entry->d_name),
                           depth - 1);
        }
    }
    closedir(dir);
}

/* Returns true if the nearest existing ancestor of `path` is granted as data, so that the confined process can
 * create it. */
static bool can_be_created_later(struct sandbox *sandbox, const char *path)
{
    char real[PATH_MAX];
    if (strstr(path, "/..") != NULL) {
        return false;
    }
    while (realpath(path, real) == NULL) {
        const char *parent = parent_of(sandbox, path);
        if (errno != ENOENT || strcmp(parent, path) == 0) {
            return false;
        }
        path = parent;
    }
    return is_granted(sandbox, GRANT_DATA, real);
}

/* Grants a directory, and creates it first unless the confined process can do so later. A WAL directory inside the
 * data directory must not be created here, because the contents of the data directory decide whether a member is
 * new. */
static FALLIBLE allow_directory(struct sandbox *sandbox, const char *path, struct errbuf *why)
{
    if (access(path, F_OK) != 0 && !can_be_created_later(sandbox, path)) {
        TRY(disk_mkdir_all(posix_disk(), path, 0700, why));
    }
    grant(sandbox, GRANT_DATA, path);
    return ERR_OK;
}

/* Grants the directory of a log file, for rotation, and also that of a symbolic link to it. A device or pipe is
 * granted without its directory. */
static void allow_log(struct sandbox *sandbox, const char *path)
{
    sandbox->has_logs = true;
    if (is_special_file(path)) {
        grant(sandbox, GRANT_LOG, path);
        return;
    }
    if (link_target(sandbox, path) != NULL) {
        grant(sandbox, GRANT_LOG_LINK, parent_of(sandbox, path));
    }
    grant(sandbox, GRANT_LOG, parent_of(sandbox, final_target(sandbox, path)));
}

/* Grants the directory in which a missing file will be created. The file is not created here, because the server
 * must see that it is missing. */
static void allow_new_file(struct sandbox *sandbox, const char *path)
{
    if (access(path, F_OK) != 0 && errno == ENOENT) {
        grant(sandbox, GRANT_DATA, parent_of(sandbox, final_target(sandbox, path)));
    }
}

/* Grants the directory that core_pattern names. The kernel creates a core dump with the permissions of the process,
 * unless it passes the dump to a program ("|") or socket ("@"). */
static void allow_core_dumps(struct sandbox *sandbox)
{
    char pattern[PATH_MAX] = "core";
    FILE *file = fopen("/proc/sys/kernel/core_pattern", "re");
    if (file != NULL) {
        (void)!fgets(pattern, sizeof(pattern), file);
        fclose(file);
    }
    if (pattern[0] != '|' && pattern[0] != '@') {
        /* Cut the pattern at its first placeholder. The "x" stands for the file name, in case the rest ends in a
         * slash. */
        const char *fixed = copy_text(sandbox, pattern, strcspn(pattern, "%\n"));
        const char *directory = parent_of(sandbox, arena_printf(&sandbox->arena, "%sx", fixed));
        grant(sandbox, GRANT_LOG, directory);
        sandbox->writes_files = true;
    }
}

static void allow_sanitizer_reports(struct sandbox *sandbox)
{
#ifdef SANITIZED
    static const char *const names[] = {"ASAN_OPTIONS", "TSAN_OPTIONS", "UBSAN_OPTIONS"};
    static const char key[] = "log_path=";
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        for (const char *cursor = getenv(names[i]);
             cursor != NULL && (cursor = strstr(cursor, key)) != NULL;) {
            cursor += sizeof(key) - 1;
            grant(sandbox, GRANT_LOG,
                  parent_of(sandbox, copy_text(sandbox, cursor, strcspn(cursor, ": "))));
        }
    }
#endif
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Returns true for a system directory that is too broad to grant, or one that cannot be resolved. Links such as /lib
 * and /var/run must not open all of the directory that holds them. */
static bool is_shared_directory(const char *directory)
{
    static const char *const shared[] = {"/", "/dev", "/etc", "/home", "/run", "/var"};
    char real[PATH_MAX];
    bool is_shared = realpath(directory, real) == NULL;
    for (size_t i = 0; i < ARRAY_LEN(shared) && !is_shared; i++) {
        is_shared = strcmp(real, shared[i]) == 0;
    }
    return is_shared;
}

/* Grants the directory of each symbolic link in `path`, because a swapped link usually points to a new sibling of its
 * old target. Returns the path of the file itself. */
static const char *allow_link_directories(struct sandbox *sandbox, const char *path)
{
    size_t cursor = 1;
    for (unsigned links = 0; links < LINKS_MAX && cursor <= strlen(path);) {
        cursor += strcspn(path + cursor, "/");
        const char *prefix = copy_text(sandbox, path, cursor);
        const char *target = link_target(sandbox, prefix);
        if (target == NULL) {
            cursor++;
            continue;
        }
        if (!is_shared_directory(parent_of(sandbox, prefix))) {
            grant(sandbox, GRANT_READ, parent_of(sandbox, prefix));
        }
        /* Replace the link with its target, and scan the new path from its beginning. */
        path = arena_printf(&sandbox->arena, "%s%s", target, path + cursor);
        cursor = 1;
        links++;
    }
    return path;
}

/* Grants reading of the directory of a certificate or key, so that the file can be replaced. A device or pipe is
 * granted without its directory. */
static void allow_key(struct sandbox *sandbox, const char *path)
{
    grant(sandbox, GRANT_READ,
          is_special_file(path) ? path : parent_of(sandbox, allow_link_directories(sandbox, path)));
}

static void allow_system_files(struct sandbox *sandbox)
{
    /* File permissions keep the secrets in /etc from every user but root. */
    if (geteuid() != 0) {
        grant(sandbox, GRANT_READ, "/etc");
    }
    for (size_t i = 0; i < ARRAY_LEN(system_paths); i++) {
        grant(sandbox, GRANT_READ, system_paths[i]);
    }
    for (size_t i = 0; i < ARRAY_LEN(resolver_files); i++) {
        const char *file = allow_link_directories(sandbox, resolver_files[i]);
        const char *directory = parent_of(sandbox, file);
        grant(sandbox, GRANT_READ, is_shared_directory(directory) ? file : directory);
    }
}

/* Adds requests for the paths in environment variables: systemd's notification socket, and path_variables. */
static void request_environment_paths(struct sandbox *sandbox)
{
    const char *notify_socket = getenv("NOTIFY_SOCKET");
    if (notify_socket != NULL && notify_socket[0] == '/') {
        /* The socket's directories must be searchable. */
        sandbox_allow(sandbox, SANDBOX_READ, notify_socket);
        sandbox_need(sandbox, SANDBOX_DIALS_UNIX_SOCKETS);
    }
    for (size_t i = 0; i < ARRAY_LEN(path_variables); i++) {
        for (const char *cursor = getenv(path_variables[i]); cursor != NULL && *cursor != 0;) {
            size_t len = strcspn(cursor, ":");
            sandbox_allow(sandbox, SANDBOX_READ, copy_text(sandbox, cursor, len));
            cursor += len + (cursor[len] == ':');
        }
    }
}

/* Returns true if `path`, or a link that it leads to, is in another process's /proc directory. Such a path, like
 * /proc/1/fd/1 for the output of a container, is open only to a process that may trace that process. */
static bool leads_through_other_process(struct sandbox *sandbox, const char *path)
{
    static const char prefix[] = "/proc/";
    for (unsigned i = 0; path != NULL && i < LINKS_MAX; i++) {
        long owner = strncmp(path, prefix, strlen(prefix)) == 0
                         ? strtol(path + strlen(prefix), NULL, 10)
                         : 0;
        if (owner > 0 && owner != getpid()) {
            return true;
        }
        path = link_target(sandbox, path);
    }
    return false;
}

FALLIBLE sandbox__resolve(struct sandbox *sandbox, struct errbuf *why)
{
    request_environment_paths(sandbox);
    sandbox->reads_files = !list_empty(&sandbox->requests);
    LIST_FOR_EACH (&sandbox->requests, node) {
        const struct sandbox_request *request = CONTAINER_OF(node, struct sandbox_request, link);
        if (leads_through_other_process(sandbox, request->path)) {
            sandbox->traced_path = request->path;
        }
        sandbox->writes_files |= request->access != SANDBOX_KEY && request->access != SANDBOX_READ;
        switch (request->access) {
        case SANDBOX_DIRECTORY:
            TRY(allow_directory(sandbox, request->path, why));
            break;
        case SANDBOX_CONTENTS:
            allow_contents(sandbox, request->path, CONTENTS_DEPTH);
            break;
        case SANDBOX_NEW_FILE:
            allow_new_file(sandbox, request->path);
            break;
        case SANDBOX_LOG:
            allow_log(sandbox, request->path);
            break;
        case SANDBOX_SOCKET:
            grant(sandbox, GRANT_SOCKET, parent_of(sandbox, request->path));
            break;
        case SANDBOX_KEY:
            allow_key(sandbox, request->path);
            break;
        case SANDBOX_READ:
            grant(sandbox, GRANT_READ, request->path);
            break;
        }
    }
    if (posix_dumps_core()) {
        allow_core_dumps(sandbox);
    }
    allow_sanitizer_reports(sandbox);
    if (sandbox->mode == SANDBOX_STRICT) {
        allow_system_files(sandbox);
    }
    return ERR_OK;
}

FALLIBLE sandbox__check_traced_path(const struct sandbox *sandbox, struct errbuf *why)
{
    return sandbox->traced_path == NULL
               ? ERR_OK
               : errf(why, ERR_INVALID, "it would deny %s, which belongs to another process",
                      sandbox->traced_path);
}
