/* Checks hash_round_count() in every round of up to four members, against a separate statement of each rule. */
#include "server/member_status/hash_round.h"

#include "unit.h"

/* Member i has the ID i + 1. Member 0 counts the round, and its hash is OWN. */
enum { MEMBERS_MAX = 4, OWN = 7, REVISION = 20, COMPACTED = 10 };

struct scene {
    struct hash_round round;
    struct raft_conf_state configuration;
    struct member_hash members[MEMBERS_MAX];
    size_t size;
};

/* '-' is silent. 'o', 'x' and 'y' are three hashes, and copies if capital. 'e' and 'l' have the hash 'x' after an
 * earlier and a later compaction. 'r' has the hash 'o' and a later revision, and 'n' the hash 'x' of that revision. */
static struct member_hash member_of(size_t position, char letter)
{
    return (struct member_hash){
        .member = position + 1,
        .has_hash = letter != '-',
        .is_copy = strchr("OX", letter) != nullptr,
        .hash = strchr("-oOr", letter) != nullptr ? OWN
                : letter == 'y'                   ? OWN + 2
                                                  : OWN + 1,
        .hash_revision = REVISION + (letter == 'n'),
        .compact_revision = COMPACTED + (letter == 'l') - (letter == 'e'),
        .revision = REVISION + (strchr("rn", letter) != nullptr),
    };
}

typedef void check_fn(const struct scene *scene, const struct hash_tally *tally);

/* Tries each set of voters. The last bit of `set` is a voter that is not in the round. */
static void check_configurations(struct scene *scene, check_fn *check)
{
    for (unsigned set = 1; set < 2u << scene->size; set++) {
        scene->configuration.voters.count = 0;
        for (size_t i = 0; i <= scene->size; i++) {
            if ((set >> i & 1) != 0) {
                assert_true(raft_id_set_add(&scene->configuration.voters, i + 1));
            }
        }
        for (uint32_t outgoing = 0; outgoing < 2; outgoing++) {
            scene->configuration.voters_outgoing.count = outgoing;
            const struct hash_tally tally = hash_round_count(&scene->round, &scene->configuration);
            check(scene, &tally);
        }
    }
}

static void check_others(struct scene *scene, const char *letters, check_fn *check)
{
    check_configurations(scene, check);
    size_t at = scene->size;
    for (const char *letter = letters; *letter != 0 && at < MEMBERS_MAX; letter++) {
        scene->members[at] = scene->round.others[at - 1] = member_of(at, *letter);
        scene->size = at + 1;
        scene->round.count = at;
        check_others(scene, letters, check);
    }
}

/* Each string has the possible letters of this member, of its hash after the read index, and of the others. */
static void check_all(enum hash_trigger trigger, const char *own, const char *later,
                      const char *others, check_fn *check)
{
    for (const char *first = own; *first != 0; first++) {
        for (const char *second = later; *second != 0; second++) {
            struct scene scene = {.round = {.trigger = trigger,
                                            .own = member_of(0, *first),
                                            .own_later = member_of(0, *second)},
                                  .members = {member_of(0, *first)},
                                  .size = 1};
            check_others(&scene, others, check);
        }
    }
}

static bool has(const struct member_hash *member, uint64_t hash)
{
    return member->has_hash && member->hash == hash && member->hash_revision == REVISION &&
           member->compact_revision == COMPACTED;
}

static size_t members_with(const struct scene *scene, uint64_t hash)
{
    size_t count = 0;
    for (size_t i = 0; i < scene->size; i++) {
        count += has(&scene->members[i], hash);
    }
    return count;
}

static size_t voters_with(const struct scene *scene, uint64_t hash, bool counts_copies)
{
    size_t count = 0;
    for (size_t i = 0; i < scene->size; i++) {
        count += has(&scene->members[i], hash) && (counts_copies || !scene->members[i].is_copy) &&
                 raft_id_set_has(&scene->configuration.voters, i + 1);
    }
    return count;
}

static size_t members_with_other_hash(const struct scene *scene)
{
    return members_with(scene, OWN + 1) + members_with(scene, OWN + 2);
}

/* `majority` is 0 if there is none. */
static void assert_majority(const struct scene *scene, const struct hash_tally *tally,
                            uint64_t majority)
{
    size_t blamed = 0;
    assert_int_equal(tally->has_majority, majority != 0);
    assert_int_equal(tally->majority_hash, majority);
    assert_int_equal(tally->is_own_in_majority, has(&scene->members[0], majority));
    for (size_t i = 0; i < scene->size && majority != 0; i++) {
        const struct member_hash *member = &scene->members[i];
        if (has(member, member->hash) && member->hash != majority) {
            assert_int_equal(tally->blamed[blamed++], member->member);
        }
    }
    assert_int_equal(tally->blamed_count, blamed);
}

static void check_digest(const struct scene *scene, const struct hash_tally *tally)
{
    size_t voters = scene->configuration.voters.count;
    uint64_t verdict = 0;
    for (uint64_t hash = OWN; hash <= OWN + 2; hash++) {
        if (scene->configuration.voters_outgoing.count == 0 &&
            (2 * voters_with(scene, hash, false) > voters ||
             voters_with(scene, hash, true) == voters)) {
            assert_int_equal(verdict, 0);
            verdict = hash;
        }
    }
    assert_majority(scene, tally, verdict);
    assert_int_equal(tally->differing,
                     members_with_other_hash(scene) +
                         (scene->members[0].has_hash ? 0 : members_with(scene, OWN)));
}

TEST(hash_round, a_verdict_needs_most_voters_without_copies_or_all_voters)
{
    check_all(TRIGGER_DIGEST, "-oO", "-", "-oOxXy", check_digest);
}

static void check_voters(const struct scene *scene, const struct hash_tally *tally)
{
    uint64_t majority = 0;
    for (uint64_t hash = OWN; hash <= OWN + 2; hash++) {
        if (2 * voters_with(scene, hash, true) > scene->configuration.voters.count) {
            majority = hash;
        }
    }
    assert_majority(scene, tally, majority);
    assert_int_equal(tally->differing, members_with_other_hash(scene));
}

TEST(hash_round, during_an_alarm_and_on_a_replica_most_voters_decide_including_copies)
{
    check_all(TRIGGER_ALARM, "oO", "-", "-oXyen", check_voters);
    check_all(TRIGGER_REPLICA, "o", "-", "-OXylr", check_voters);
}

static void check_compaction(const struct scene *scene, const struct hash_tally *tally)
{
    uint64_t majority = 0;
    for (uint64_t hash = OWN; hash <= OWN + 2; hash++) {
        if (2 * members_with(scene, hash) > scene->size) {
            majority = hash;
        }
    }
    assert_majority(scene, tally, majority);
    assert_int_equal(tally->agreeing, members_with(scene, OWN) - 1);
    assert_int_equal(tally->differing, members_with_other_hash(scene));
}

TEST(hash_round, after_a_compaction_most_members_decide_whether_they_vote_or_not)
{
    check_all(TRIGGER_COMPACTION, "o", "-", "-oXyer", check_compaction);
}

static void check_startup(const struct scene *scene, const struct hash_tally *tally)
{
    assert_false(tally->has_majority);
    assert_int_equal(tally->differing, members_with_other_hash(scene));
}

TEST(hash_round, at_startup_any_comparable_hash_can_differ_but_the_others_may_be_ahead)
{
    check_all(TRIGGER_STARTUP, "o", "-", "-oxelr", check_startup);
}

static void check_after_read_index(const struct scene *scene, const struct hash_tally *tally)
{
    const struct member_hash *later = &scene->round.own_later;
    size_t blamed = 0;
    assert_false(tally->has_majority);
    assert_int_equal(tally->has_own_changed, has(later, OWN + 1));
    if (has(later, OWN + 1)) {
        assert_int_equal(tally->blamed[blamed++], 1);
    }
    for (size_t i = 1; i < scene->size; i++) {
        const struct member_hash *member = &scene->members[i];
        if (has(member, OWN + 1) || member->revision > later->revision ||
            member->compact_revision > later->compact_revision) {
            assert_int_equal(tally->blamed[blamed++], member->member);
        }
    }
    assert_int_equal(tally->blamed_count, blamed);
    assert_int_equal(tally->differing, blamed - tally->has_own_changed);
}

TEST(hash_round, after_a_read_index_a_member_that_is_ahead_differs_too)
{
    check_all(TRIGGER_TIMER, "o", "oxln", "-oxelr", check_after_read_index);
    check_all(TRIGGER_UPSTREAM, "o", "o", "-oxeln", check_after_read_index);
}
