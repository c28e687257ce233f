/* The rule of each trigger, and the count of a round (hash_round.h). Invariants:
 *
 *   1. A minority never fences a majority. Only a majority of the configured voters fences, and copies of one database
 *      do not make one.
 *   2. Silence is no evidence. A member without a comparable hash supports no hash, and is never blamed for that. */
#include "server/member_status/hash_round.h"

#include "base/planted.h"
#include "raft/quorum.h"

static const struct hash_rule rules[TRIGGER_COUNT] = {
    [TRIGGER_DIGEST] = {.point = AT_ENTRY,
                        .majority = MAJORITY_OF_VOTERS,
                        .discounts_copies = true,
                        .needs_settled_voters = true,
                        .consequence = CONSEQUENCE_FENCE},
    /* Compatibility: the next three rules are upstream's. */
    [TRIGGER_STARTUP] = {.point = AT_OWN_REVISION,
                         .majority = MAJORITY_NONE,
                         .consequence = CONSEQUENCE_EXIT},
    [TRIGGER_TIMER] = {.point = AT_OWN_REVISION,
                       .uses_read_index = true,
                       .majority = MAJORITY_NONE,
                       .consequence = CONSEQUENCE_ALARM_FIRST},
    [TRIGGER_COMPACTION] = {.point = AT_COMPACTION,
                            .majority = MAJORITY_OF_MEMBERS,
                            .consequence = CONSEQUENCE_ALARM_ALL},
    /* The alarm stops writes, so consistent members soon have the same newest revision. Naming it instead could select
     * an older hash that a compaction has stored. */
    [TRIGGER_ALARM] = {.point = AT_EACH_NEWEST,
                       .majority = MAJORITY_OF_VOTERS,
                       .consequence = CONSEQUENCE_STATE_CHECK},
    /* No other member checks a read replica, because its alarm would stop the cluster's writes. */
    [TRIGGER_REPLICA] = {.point = AT_OWN_REVISION,
                         .majority = MAJORITY_OF_VOTERS,
                         .consequence = CONSEQUENCE_STATE_CHECK},
    /* Two members alone cannot decide which of them is right. */
    [TRIGGER_UPSTREAM] = {.point = AT_PEER_REVISION,
                          .uses_read_index = true,
                          .majority = MAJORITY_NONE,
                          .consequence = CONSEQUENCE_REPORT},
};

const struct hash_rule *hash_rule_of(enum hash_trigger trigger)
{
    ASSERT(trigger < TRIGGER_COUNT);
    const struct hash_rule *rule = &rules[trigger];
    if (rule->consequence == CONSEQUENCE_FENCE) { /* invariant 1 */
        ASSERT(rule->majority == MAJORITY_OF_VOTERS);
        ASSERT(rule->discounts_copies);
        ASSERT(rule->needs_settled_voters);
    }
    return rule;
}

/* ---- votes ----------------------------------------------------------------------------------- */

static bool is_comparable(const struct hash_round *round, const struct member_hash *member)
{
    return member->has_hash && member->hash_revision == round->own.hash_revision &&
           member->compact_revision == round->own.compact_revision;
}

static enum hash_vote vote_of(const struct hash_round *round, const struct member_hash *member)
{
    bool uses_read_index = rules[round->trigger].uses_read_index;
    if (!member->has_hash) {
        return VOTE_SILENT;
    }
    if (uses_read_index && member->revision > round->own_later.revision) {
        return VOTE_LATER_REVISION;
    }
    if (uses_read_index && member->compact_revision > round->own_later.compact_revision) {
        return VOTE_LATER_COMPACTION;
    }
    if (!is_comparable(round, member)) {
        return VOTE_INCOMPARABLE;
    }
    return round->own.has_hash && member->hash == round->own.hash ? VOTE_SAME : VOTE_OTHER_HASH;
}

static bool is_difference(enum hash_vote vote)
{
    return vote >= VOTE_OTHER_HASH;
}

/* ---- majorities ------------------------------------------------------------------------------ */

/* Position 0 is this member, and the others follow up to position `count`. */
static const struct member_hash *member_at(const struct hash_round *round, size_t position)
{
    return position == 0 ? &round->own : &round->others[position - 1];
}

static bool has_say(const struct hash_round *round, const struct raft_id_set *voters,
                    const struct member_hash *member)
{
    return rules[round->trigger].majority == MAJORITY_OF_MEMBERS ||
           raft_id_set_has(voters, member->member);
}

static bool is_majority_hash(const struct hash_round *round, const struct raft_id_set *voters,
                             uint64_t hash)
{
    const struct hash_rule *rule = &rules[round->trigger];
    size_t total = rule->majority == MAJORITY_OF_VOTERS ? voters->count : round->count + 1;
    size_t votes = 0;
    size_t independent = 0;
    for (size_t i = 0; i <= round->count; i++) {
        const struct member_hash *member = member_at(round, i);
        if (is_comparable(round, member) && member->hash == hash &&
            has_say(round, voters, member)) {
            votes++;
            independent += !(rule->discounts_copies && member->is_copy);
        }
    }
    ASSERT(votes <= total);
    return independent >= quorum_size(total) || (votes > 0 && votes == total);
}

/* Returns a member that has the majority's hash, or nullptr. */
static const struct member_hash *find_majority(const struct hash_round *round,
                                               const struct raft_conf_state *configuration)
{
    if (rules[round->trigger].needs_settled_voters && configuration->voters_outgoing.count > 0) {
        return nullptr;
    }
    for (size_t i = 0; i <= round->count; i++) {
        const struct member_hash *member = member_at(round, i);
        if (is_comparable(round, member) &&
            is_majority_hash(round, &configuration->voters, member->hash)) {
            return member;
        }
    }
    return nullptr;
}

/* ---- the count ------------------------------------------------------------------------------- */

static void blame(struct hash_tally *tally, const struct member_hash *member)
{
    ASSERT(member->has_hash); /* invariant 2 */
    tally->blamed[tally->blamed_count++] = member->member;
}

static void blame_differing(struct hash_tally *tally, const struct hash_round *round)
{
    if (tally->has_own_changed) {
        blame(tally, &round->own);
    }
    for (size_t i = 0; i < round->count; i++) {
        if (is_difference(tally->votes[i])) {
            blame(tally, &round->others[i]);
        }
    }
}

static void blame_minority(struct hash_tally *tally, const struct hash_round *round,
                           const struct raft_id_set *voters)
{
    size_t majority = 0;
    size_t minority = 0;
    for (size_t i = 0; i <= round->count; i++) {
        const struct member_hash *member = member_at(round, i);
        if (is_comparable(round, member) && member->hash == tally->majority_hash) {
            majority += has_say(round, voters, member);
        } else if (is_comparable(round, member)) {
            minority += has_say(round, voters, member);
            blame(tally, member);
        }
    }
    ASSERT(minority == 0 || minority < majority); /* invariant 1 */
}

struct hash_tally hash_round_count(const struct hash_round *round,
                                   const struct raft_conf_state *configuration)
{
    const struct hash_rule *rule = hash_rule_of(round->trigger);
    const struct member_hash *own = &round->own;
    struct hash_tally tally = {};
    ASSERT(round->count <= ARRAY_LEN(round->others));
    for (size_t i = 0; i < round->count; i++) {
        ASSERT(round->others[i].member != own->member);
        tally.votes[i] = vote_of(round, &round->others[i]);
        tally.silent += tally.votes[i] == VOTE_SILENT;
        tally.agreeing += tally.votes[i] == VOTE_SAME;
        tally.differing += is_difference(tally.votes[i]);
    }
    tally.has_own_changed = rule->uses_read_index && is_comparable(round, &round->own_later) &&
                            round->own_later.hash != own->hash;
    if (rule->majority == MAJORITY_NONE) {
        blame_differing(&tally, round);
        return tally;
    }
    const struct member_hash *majority = find_majority(round, configuration);
    if (PLANTED(silence_agrees) && own->has_hash && tally.silent == round->count) {
        majority = own;
    }
    if (majority != nullptr) {
        tally.has_majority = true;
        tally.majority_hash = majority->hash;
        tally.is_own_in_majority = own->has_hash && own->hash == majority->hash;
        blame_minority(&tally, round, &configuration->voters);
    }
    return tally;
}
