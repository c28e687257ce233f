/* Files that this process may not read: who it is, what is in the way, and the command that lets it. Certificates
 * that root has made for a service with a user of its own are the usual case. */
#include "env/posix/posix.h"

#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* The user's name as /etc/passwd has it: other sources need modules that programs linked statically cannot load. */
static void own_name(char *out, size_t cap)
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
    char folder[4096];
    own_name(name, sizeof(name));
    for (const char *slash = strchr(path, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        int length = (int)(slash - path);
        if (length == 0 || length >= (int)sizeof(folder)) {
            continue;
        }
        snprintf(folder, sizeof(folder), "%.*s", length, path);
        if (eaccess(folder, X_OK) != 0 && eaccess(folder, F_OK) == 0) {
            snprintf(out, cap,
                     "the user %s has no permission to access the directory %s; to grant it, run "
                     "chmod o+x %s",
                     name, folder, folder);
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
