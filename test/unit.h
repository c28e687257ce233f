/* Unit tests over cmocka: TEST(module, what_is_true) { … } is all there is to write.
 *
 * Each x_test.c becomes a program that runs its tests in order and prints TAP. Use cmocka's
 * assert_* inside. A test that needs a scratch directory asks test_dir(). */
#ifndef TEST_UNIT_H
#define TEST_UNIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

/* Who runs a test. `make unit` and `make test-long` run all tiers. */
enum test_tier : uint8_t {
    TIER_QUICK, /* `make test` */
    TIER_FULL,  /* `make test-full`: the test is slow, unless a comment gives another reason */
    TIER_LONG,  /* not CI, which reports it as skipped: a slow variant of a test in CI */
};

/* TEST() is in the quick tier, unless its file says FILE_TIER(TIER_FULL), which completes this
 * tentative definition. */
[[maybe_unused]] static enum test_tier unit_file_tier;
#define FILE_TIER(tier) static enum test_tier unit_file_tier = tier

void unit_register(const char *name, void (*fn)(void **state), enum test_tier tier);

#define UNIT_TEST(title, fn, tier)                                                                 \
    static void fn(void **unit_state);                                                             \
    __attribute__((constructor)) static void fn##_register(void)                                   \
    {                                                                                              \
        unit_register(title, fn, tier);                                                            \
    }                                                                                              \
    static void fn([[maybe_unused]] void **unit_state)

#define TEST(module, name) UNIT_TEST(#module ": " #name, module##_##name, unit_file_tier)
#define FULL_TEST(module, name) UNIT_TEST(#module ": " #name, module##_##name, TIER_FULL)
#define LONG_TEST(module, name) UNIT_TEST(#module ": " #name, module##_##name, TIER_LONG)

/* An empty directory of this test's own, removed when the program ends. Static storage until the
 * next call. Under $TMPDIR, else the current directory's build tree, else /var/tmp: never tmpfs by
 * choice. */
const char *test_dir(void);

/* Leaves the test: what it needs is not here. cmocka's own skip() prints "not ok", so it is said in
 * a comment, which the test runner counts. */
#define TEST_SKIP(reason)                                                                          \
    do {                                                                                           \
        printf("# skipped: %s\n", (reason));                                                       \
        return;                                                                                    \
    } while (0)

/* Environment variable REWRITE=1: transcript tests write what they got. */
bool test_rewrite(void);
/* Environment variable ETCDC_LONG=1 (make test-long): random tests use more seeds. */
bool test_is_long(void);
/* The decimal number in an environment variable, such as SEED; `fallback` if it is not set. */
uint64_t test_number(const char *name, uint64_t fallback);

#endif
