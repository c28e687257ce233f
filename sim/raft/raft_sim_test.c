/* Several members in one world that loses, delays, repeats and reorders their messages, and cuts
 * their power in the middle of a write. What is checked stands in raft_sim_check.c.
 *
 *   SEED=7 TRACE=1 build/asan/test/raft_sim_test   one life, with all messages
 *   SEEDS=20000 ...                                so many lives; ETCDC_LONG=1: the long form
 *   BUG=1 ...                                      lives with a planted mistake (enum raft_bug) */
#include "sim/raft/raft_sim.h"

#include "unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define STEPS 1000
#define SEEDS 200
#define SEEDS_LONG 3000
#define SEEDS_PLANTED 2000 /* a planted mistake must be found by then */

/* What a child process tells at the start of each life, and at its own end. */
struct news {
    uint64_t seed;
    char what[248]; /* must hold and did not; "": nothing was wrong so far */
};

static int news_pipe = -1; /* in a child process only */

static void tell(uint64_t seed, const char *what)
{
    struct news news = {.seed = seed};
    snprintf(news.what, sizeof(news.what), "%s", what);
    if (write(news_pipe, &news, sizeof(news)) != sizeof(news)) {
        _exit(2);
    }
}

void sim_failed(const char *what)
{
    if (news_pipe >= 0) {
        tell(sim_seed, what);
        _exit(1);
    }
    fflush(stdout);
    fprintf(stderr, "# seed %llu: %s\n", (unsigned long long)sim_seed, what);
    fail();
    abort();
}

static uint64_t number_from(const char *variable, uint64_t otherwise)
{
    const char *text = getenv(variable);
    return text == NULL ? otherwise : strtoull(text, NULL, 10);
}

TEST(raft_sim, whatever_goes_wrong_members_never_disagree)
{
    struct sim_totals totals = {0};
    enum raft_bug bug = (enum raft_bug)number_from("BUG", RAFT_BUG_NONE);
    uint64_t one = number_from("SEED", 0);
    uint64_t count = one != 0 ? 1 : number_from("SEEDS", test_is_long() ? SEEDS_LONG : SEEDS);
    for (uint64_t i = 0; i < count; i++) {
        sim_live(one != 0 ? one : i + 1, bug, STEPS, &totals);
    }
    printf("# %zu entries applied, %zu reads answered, %zu crashes, %zu leaders, agreed %zu ticks "
           "after healing at the latest\n",
           totals.applied, totals.reads, totals.crashes, totals.terms, totals.heal_ticks_max);
    /* A world in which nothing happens proves nothing. */
    assert_true(one != 0 || totals.applied > count * 20);
    assert_true(one != 0 || totals.reads > count);
    assert_true(one != 0 || totals.crashes > count * 3);
}

/* Lives until the mistake shows. Raft's own assertions may see it first. */
static void child_run(enum raft_bug bug)
{
    struct sim_totals totals = {0};
    (void)!setrlimit(RLIMIT_CORE, &(struct rlimit){0});
    (void)!freopen("/dev/null", "w", stderr);
    for (uint64_t seed = 1; seed <= SEEDS_PLANTED; seed++) {
        tell(seed, "");
        sim_live(seed, bug, STEPS, &totals);
    }
    _exit(0);
}

static void planted(enum raft_bug bug, const char *name)
{
    int ends[2];
    int status;
    struct news news = {0};
    assert_int_equal(pipe(ends), 0);
    fflush(stdout);
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        news_pipe = ends[1];
        child_run(bug);
    }
    close(ends[1]);
    while (read(ends[0], &news, sizeof(news)) == sizeof(news)) {
    }
    close(ends[0]);
    assert_int_equal(waitpid(child, &status, 0), child);
    bool is_found = status != 0;
    printf("# %s: %s by seed %llu: %s\n", name, is_found ? "found" : "NOT found",
           (unsigned long long)news.seed, news.what[0] == '\0' ? "an assertion" : news.what);
    assert_true(is_found);
}

/* Searches for seeds; `make test` runs the recorded ones. */
LONG_TEST(raft_sim, planted_mistakes_are_found)
{
    planted(RAFT_BUG_TERM_NOT_DURABLE, "a term led twice");
    planted(RAFT_BUG_LOG_NOT_DURABLE, "a vote from a forgotten election");
    planted(RAFT_BUG_CONF_CHANGE_OVER_SNAPSHOT, "an old change on top of a snapshot's members");
    planted(RAFT_BUG_COMMIT_FROM_HARD_STATE, "a commit index that a power cut took");
    planted(RAFT_BUG_VOTE_BEFORE_SYNC, "a vote before its sync");
    planted(RAFT_BUG_ACK_BEFORE_SYNC, "an acknowledgement before its sync");
    planted(RAFT_BUG_RECEIPT_COUNTS, "a receipt as an acknowledgement");
}
