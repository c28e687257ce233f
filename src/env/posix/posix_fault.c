/* Turns SIGBUS into an error message that names the file. The database is read through mmap(), so a read error
 * arrives as this signal and not as the result of a system call. */
#include "env/posix/posix.h"

#include <inttypes.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Finds the path of the file that is mapped at `address`. Returns false if there is none. */
static bool find_mapped_file(uintptr_t address, char *out, size_t cap)
{
    char line[4096 + 128];
    bool is_found = false;
    FILE *maps = fopen("/proc/self/maps", "re");
    while (maps != NULL && !is_found && fgets(line, sizeof(line), maps) != NULL) {
        uintptr_t from;
        uintptr_t end;
        const char *path = strchr(line, '/'); /* the last field; an anonymous mapping has none */
        /* NOLINTNEXTLINE(bugprone-unchecked-string-to-number-conversion): the kernel wrote the text. */
        if (path != NULL && sscanf(line, "%" SCNxPTR "-%" SCNxPTR, &from, &end) == 2 &&
            address >= from && address < end) {
            snprintf(out, cap, "%.*s", (int)strcspn(path, "\n"), path);
            is_found = true;
        }
    }
    if (maps != NULL) {
        fclose(maps);
    }
    return is_found;
}

/* Handles SIGBUS. The signal is raised where our own code reads the mapping, never inside malloc() or stdio, so the
 * handler may use both. */
static void on_unreadable(int signum, siginfo_t *info, void *)
{
    static atomic_flag is_exiting = ATOMIC_FLAG_INIT;
    char path[4096];
    while (atomic_flag_test_and_set(&is_exiting)) { /* Several readers may fail at once. */
        pause();
    }
    if (find_mapped_file((uintptr_t)info->si_addr, path, sizeof(path))) {
        fatal("cannot read %s: the disk returned an error, or another program truncated the file; "
              "repair the disk and restart, or restore this member from a snapshot",
              path);
    }
    signal(signum, SIG_DFL); /* the fault recurs on return, and kills the process */
}

void posix_explain_unreadable_files(void)
{
    struct sigaction action = {.sa_sigaction = on_unreadable, .sa_flags = SA_SIGINFO};
    int failed = sigaction(SIGBUS, &action, NULL);
    ASSERT(failed == 0);
}
