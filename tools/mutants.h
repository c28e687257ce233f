/* tools/mutants compiles all mutants of a source file into it, behind the switch below, so that one
 * build serves them all. It defines MUTANT_FILE and MUTANT_COUNT, and includes this first.
 *
 * MUTANT=FILE:NUMBER activates one mutant. With MUTANT_LOG=PATH, a program appends the names of the
 * mutants that it has reached to that file when it exits. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static long mutant_active = -1;
static bool mutant_reached[MUTANT_COUNT];

/* Evaluated only where the mutant would change a value or skip a statement. */
#define MUTANT(number) (mutant_reached[number] = true, mutant_active == (number))

#define MUTANT_COMPARE(number, left, old, new, right)                                              \
    ({                                                                                             \
        typeof(true ? left : right) mutant_left = left, mutant_right = right;                      \
        bool mutant_result = mutant_left old mutant_right;                                         \
        mutant_result != (mutant_result != (mutant_left new mutant_right) && MUTANT(number));      \
    })

__attribute__((constructor)) static void mutant_activate(void)
{
    static const char prefix[] = MUTANT_FILE ":";
    const char *name = getenv("MUTANT");
    if (name != NULL && strncmp(name, prefix, strlen(prefix)) == 0) {
        mutant_active = strtol(name + strlen(prefix), NULL, 10);
    }
}

__attribute__((destructor)) static void mutant_report(void)
{
    const char *path = getenv("MUTANT_LOG");
    if (path == NULL) {
        return;
    }
    FILE *log = fopen(path, "ae");
    for (int i = 0; log != NULL && i < MUTANT_COUNT; i++) {
        if (mutant_reached[i]) {
            fprintf(log, MUTANT_FILE ":%d\n", i);
        }
    }
    if (log == NULL || fclose(log) != 0) {
        perror(path);
    }
}
