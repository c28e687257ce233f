#include "unit.h"

#include "base/planted.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define TESTS_MAX 1024
#define DIRS_MAX 4096

static struct CMUnitTest tests[TESTS_MAX];
static enum test_tier tiers[TESTS_MAX];
static size_t test_count;
static char dirs[DIRS_MAX][96];
static size_t dir_count;

static const char *const tier_names[] = {
    [TIER_QUICK] = "quick",
    [TIER_FULL] = "full",
    [TIER_LONG] = "long",
};

void unit_register(const char *name, void (*fn)(void **state), enum test_tier tier)
{
    if (test_count == TESTS_MAX) {
        fprintf(stderr, "too many tests in one program\n");
        abort();
    }
    tiers[test_count] = tier;
    tests[test_count++] = (struct CMUnitTest){.name = name, .test_func = fn};
}

const char *test_dir(void)
{
    const char *base = getenv("TMPDIR");
    if (dir_count == DIRS_MAX) {
        fprintf(stderr, "too many test directories in one program\n");
        abort();
    }
    char *dir = dirs[dir_count++];
    snprintf(dir, sizeof(dirs[0]), "%s/etcdc-test-XXXXXX", base == NULL ? "/var/tmp" : base);
    if (mkdtemp(dir) == NULL) {
        perror(dir);
        abort();
    }
    return dir;
}

bool test_rewrite(void)
{
    const char *value = getenv("REWRITE");
    return value != NULL && strcmp(value, "1") == 0;
}

uint64_t test_number(const char *name, uint64_t fallback)
{
    const char *text = getenv(name);
    return text == NULL ? fallback : strtoull(text, NULL, 10);
}

bool test_is_long(void)
{
    const char *value = getenv("ETCDC_LONG");
    return value != NULL && value[0] != '\0' && strcmp(value, "0") != 0;
}

/* An argument selects the tests that have it in their names, or as --tier=NAME those of a tier.
 * Without arguments, all are selected. */
static bool is_selected(size_t test, char **arguments, int count)
{
    char tier[32];
    snprintf(tier, sizeof(tier), "--tier=%s", tier_names[tiers[test]]);
    for (int i = 0; i < count; i++) {
        if (strcmp(arguments[i], tier) == 0 || strstr(tests[test].name, arguments[i]) != nullptr) {
            return true;
        }
    }
    return count == 0;
}

static int remove_entry(const char *path, const struct stat *info, int kind, struct FTW *walk)
{
    (void)info;
    (void)kind;
    (void)walk;
    return remove(path);
}

int main(int argc, char **argv)
{
    const char *bug = getenv("SIM_BUG"); /* tools/planted-seeds expects a test to fail with it. */
    if (bug != NULL && !planted_choose(bug)) {
        fprintf(stderr, "there is no planted bug %s in this build\n", bug);
        return 2;
    }
    if (test_number("LIST", 0) == 1) { /* for tools/run-tests */
        for (size_t i = 0; i < test_count; i++) {
            printf("%s %s\n", tier_names[tiers[i]], tests[i].name);
        }
        return 0;
    }
    size_t kept = 0;
    for (size_t i = 0; i < test_count; i++) {
        if (is_selected(i, argv + 1, argc - 1)) {
            tests[kept++] = tests[i];
        }
    }
    if (getenv("CMOCKA_MESSAGE_OUTPUT") == NULL) {
        cmocka_set_message_output(CM_OUTPUT_TAP);
    }
    int failed = _cmocka_run_group_tests(argv[0], tests, kept, NULL, NULL);
    for (size_t i = 0; i < dir_count; i++) {
        nftw(dirs[i], remove_entry, 16, FTW_DEPTH | FTW_PHYS);
    }
    return failed == 0 ? 0 : 1;
}
