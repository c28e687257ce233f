/* Logs the results of upstream's corruption checks.
 *
 * Compatibility: the messages and their fields are upstream's, because operators and upstream's tests search for them. */
#include "server/background/integrity/hash_collector.h"

static void log_startup_round(const struct server *server, const struct hash_round *round,
                              const struct hash_tally *tally)
{
    const struct member_hash *own = &round->own;
    for (size_t i = 0; i < round->count; i++) {
        const struct member_hash *peer = &round->others[i];
        if (!peer->has_hash || peer->hash == own->hash) {
            continue;
        }
        LOG_WARN(&server->log,
                 tally->votes[i] == VOTE_OTHER_HASH
                     ? "found different hash values from remote peer"
                     : "found different compact revision values from remote peer",
                 log_hex("local-member-id", own->member),
                 log_i64("local-member-revision", own->hash_revision),
                 log_i64("local-member-compact-revision", own->compact_revision),
                 log_u64("local-member-hash", own->hash), log_hex("remote-peer-id", peer->member),
                 log_i64("remote-peer-revision", peer->revision),
                 log_i64("remote-peer-compact-revision", peer->compact_revision),
                 log_u64("remote-peer-hash", peer->hash));
    }
    if (tally->differing == 0) {
        LOG_INFO(&server->log, "initial corruption checking passed; no corruption",
                 log_hex("local-member-id", own->member));
    }
}

static void log_timer_round(const struct server *server, const struct hash_round *round,
                            const struct hash_tally *tally)
{
    static const char *const faults[] = {
        [VOTE_OTHER_HASH] = "same compact revision then hashes must match",
        [VOTE_LATER_REVISION] = "revision from follower must be less than or equal to leader's",
        [VOTE_LATER_COMPACTION] =
            "compact revision from follower must be less than or equal to leader's",
    };
    const struct member_hash *first = &round->own;
    const struct member_hash *second = &round->own_later;
    if (tally->has_own_changed) {
        LOG_WARN(&server->log, "found hash mismatch", log_i64("revision-1", first->hash_revision),
                 log_i64("compact-revision-1", first->compact_revision),
                 log_u64("hash-1", first->hash), log_i64("revision-2", second->hash_revision),
                 log_i64("compact-revision-2", second->compact_revision),
                 log_u64("hash-2", second->hash));
    }
    for (size_t i = 0; i < round->count; i++) {
        const struct member_hash *peer = &round->others[i];
        const char *fault = faults[tally->votes[i]];
        if (fault == nullptr) {
            continue;
        }
        LOG_WARN(&server->log, fault, log_i64("leader-revision", second->revision),
                 log_i64("leader-compact-revision", second->compact_revision),
                 log_u64("leader-hash", first->hash), log_i64("follower-revision", peer->revision),
                 log_i64("follower-compact-revision", peer->compact_revision),
                 log_u64("follower-hash", peer->hash), log_hex("follower-peer-id", peer->member));
    }
    LOG_INFO(&server->log, "finished peer corruption check",
             log_u64("number-of-peers-checked", round->count - tally->silent));
}

static void log_compaction_round(const struct server *server, const struct hash_round *round,
                                 const struct hash_tally *tally)
{
    const struct member_hash *own = &round->own;
    if (tally->differing > 0) {
        LOG_ERROR(&server->log,
                  tally->has_majority
                      ? "Detected compaction hash mismatch"
                      : "Detected compaction hash mismatch but cannot identify the corrupted "
                        "members, so intentionally set the memberID as 0",
                  log_hex("leader-id", own->member), log_i64("leader-revision", own->hash_revision),
                  log_i64("leader-compact-revision", own->compact_revision),
                  log_u64("leader-hash", own->hash));
    } else if (tally->agreeing == round->count) {
        LOG_INFO(&server->log, "successfully checked hash on whole cluster",
                 log_u64("number-of-peers-checked", tally->agreeing),
                 log_i64("revision", own->hash_revision),
                 log_i64("compactRevision", own->compact_revision));
    } else {
        LOG_WARN(&server->log,
                 "skipped revision in compaction hash check; was not able to check all peers",
                 log_u64("number-of-peers-checked", tally->agreeing),
                 log_u64("number-of-peers", round->count), log_i64("revision", own->hash_revision),
                 log_i64("compactRevision", own->compact_revision));
    }
}

void hash_round_log(const struct server *server, const struct hash_round *round,
                    const struct hash_tally *tally)
{
    if (round->trigger == TRIGGER_STARTUP) {
        log_startup_round(server, round, tally);
    } else if (round->trigger == TRIGGER_TIMER) {
        log_timer_round(server, round, tally);
    } else if (round->trigger == TRIGGER_COMPACTION) {
        log_compaction_round(server, round, tally);
    }
}
