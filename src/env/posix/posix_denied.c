/* Explains a "permission denied" error: names the user, the file or directory that blocks access, and the command
 * that fixes it. The usual case is a certificate that root created for a service that runs as another user. */
#include "env/posix/posix.h"

#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Writes the effective user's name, or else its ID. Only /etc/passwd is read, because other sources need modules
 * that a statically linked program cannot load. */
static void user_name(char *out, size_t cap)
{
    uid_t id = geteuid();
    FILE *users = fopen("/etc/passwd", "re");
    const struct passwd *user = NULL;
    snprintf(out, cap, "%u", (unsigned)id);
    while (users != NULL && (user = fgetpwent(users)) != NULL) {
        if (user->pw_uid == id) {
            snprintf(out, cap, "%s", user->pw_name);
            break;
        }
    }
    if (users != NULL) {
        fclose(users);
    }
}

bool posix_explain_denied(const char *path, char *out, size_t cap)
{
    char name[64];
    char directory[4096];
    user_name(name, sizeof(name));
    for (const char *slash = strchr(path, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        int length = (int)(slash - path);
        if (length == 0 || length >= (int)sizeof(directory)) {
            continue;
        }
        snprintf(directory, sizeof(directory), "%.*s", length, path);
        if (eaccess(directory, X_OK) != 0 && eaccess(directory, F_OK) == 0) {
            snprintf(out, cap,
                     "the user %s has no permission to access the directory %s; to grant it, run "
                     "chmod o+x %s",
                     name, directory, directory);
            return true;
        }
    }
    if (eaccess(path, R_OK) == 0 || eaccess(path, F_OK) != 0) {
        return false;
    }
    snprintf(out, cap, "the user %s has no permission to read %s; to grant it, run chown %s %s",
             name, path, name, path);
    return true;
}
