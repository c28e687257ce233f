/* Planted bugs: mistakes that etcd and its relatives have made, to test the simulator with. The simulator must find
 * each (tools/sim --bug NAME); a miss is a gap in its coverage.
 *
 *   if (index > applied || PLANTED(replay_twice)) { ... }
 *
 * Compiled in only with Meson's -Dplanted=true, and then off until one is chosen; otherwise the
 * macro is the constant `false`, and the compiler drops the code that depends on it.
 *
 * Like failpoints, and for the same reason, the choice is global to the process.
 *
 * Threads: choose before others are started. */
#ifndef BASE_PLANTED_H
#define BASE_PLANTED_H

#define PLANTED_TABLE(X)                                                                           \
    /* Raft. */                                                                                    \
    X(ack_before_sync, "followers acknowledge entries that are not on disk")                       \
    X(vote_before_sync, "votes leave before they are on disk")                                     \
    X(term_not_durable, "requests for votes leave before the candidate's term is on disk")         \
    X(log_not_durable, "requests for votes leave before the log that they name is on disk")        \
    X(forget_vote, "a restarted member does not know whom it voted for")                           \
    X(commit_alone, "a leader commits what only its own disk has")                                 \
    X(commit_old_term, "a leader counts copies of entries of earlier terms")                       \
    X(old_leader_heard, "followers take entries of a leader whose term is over")                   \
    X(read_before_commit, "a new leader answers reads before it has committed anything")           \
    X(read_without_quorum, "a leader answers reads without asking whether it still leads")         \
    /* Applying ahead of the disk: sim/apply_ahead_test.c finds these. */                          \
    X(receipt_counts, "a leader counts entries that a follower has only received")                 \
    X(receipt_ignored, "a leader stops feeding a follower that cannot acknowledge")                \
    X(change_ahead, "a membership change is applied before it is on disk")                         \
    X(database_ahead, "the database commits entries that the WAL lacks")                           \
    X(serves_before_rejoin, "a restarted member serves older data than before its crash")          \
    X(backlog_unbounded, "a member whose disk hangs receives entries without limit")               \
    /* Members that come, go and lag behind. */                                                    \
    X(commit_forgotten, "a restarted member takes former members for the present ones")            \
    X(install_keeps_members, "who gets another member's state keeps its own list of members")      \
    X(snapshot_ack_early, "another member's state is acknowledged before it is on disk")           \
    X(snapshot_unrecorded, "the log does not say that another member's state has arrived")         \
    X(watch_skips_install, "watches are not told what came with another member's state")           \
    X(bootstrap_again, "a founder that lost its data takes part as if it were new")                \
    /* Leader priorities and read replicas. */                                                     \
    X(priority_no_backoff, "leadership returns to a member however often it has lost it")          \
    X(priority_ignores_links, "leadership moves to a member that reaches too few voters")          \
    X(hold_not_shared, "only the former leader knows of a manual leadership transfer")             \
    X(replica_reads_stale, "a read replica serves linearizable reads without a read index")        \
    X(replica_promoted, "a read replica is promoted like any learner")                             \
    X(silence_is_empty, "a host that does not respond counts as empty in a bootstrap")             \
    X(plan_unconfirmed, "a host bootstraps before the others have agreed to its plan")             \
    X(replace_unproven, "a host replaces the member with its URL although that leads elsewhere")   \
    X(replace_heard, "a leader lets a host replace a member that still responds")                  \
    X(join_taken_name, "a host joins under the name of another member")                            \
    X(join_ignores_list, "a host joins a cluster that contradicts its --join list")                \
    X(join_ignores_token, "a host joins a cluster that has another token")                         \
    X(rollback_ignored, "a member whose disk was rolled back keeps running")                       \
    /* Restored snapshots and disk images: sim/operator_test.c finds these. */                     \
    X(silence_agrees, "a leader's data counts as the majority's while no member contradicts it")   \
    X(digest_decides, "a member is fenced for its digest, without a comparison of the data")       \
    X(dispute_hidden, "members that differ without a majority report no error")                    \
    X(replaced_not_kept, "a database is replaced without keeping it")                              \
    X(fenced_never_leads, "a fenced member with the longest log blocks the election")              \
    X(fork_serves, "a member serves linearizable reads from a history that the cluster has lost")  \
    X(any_leader_is_right, "a majority exits because a leader without a quorum contradicts it")    \
    X(history_ignored,                                                                             \
      "a member of a discarded history is elected by a majority that has moved on")                \
    X(history_not_stored, "a restarted member does not know which history its terms belong to")    \
    X(stale_leader_stops,                                                                          \
      "one heartbeat of a suspended leader stops a majority that has moved on")                    \
    X(replay_talks, "a member exchanges messages while it replays old memberships")                \
    X(copy_votes, "a copy of the leader's database counts as a second vote for it")                \
    X(fence_not_stored, "a restart lifts the fence")                                               \
    /* The log. */                                                                                 \
    X(skip_sync, "the log is not synced")                                                          \
    X(skip_dir_sync, "the name of a new segment is not synced")                                    \
    X(retry_sync, "a failed sync is tried again")                                                  \
    X(torn_is_damage, "a torn tail is taken for damage")                                           \
    X(damage_is_torn, "damage is taken for a torn tail, and cut off")                              \
    /* The state. */                                                                               \
    X(replay_twice, "the last applied entry is applied again after a restart")                     \
    X(learner_limit_local, "each member judges a new learner by its current --max-learners")       \
    X(replay_ignores_database, "a replay judges upstream's learners by today's --max-learners")    \
    X(revision_back, "compaction of the newest revision and a restart turn revisions back")        \
    X(followers_check_less, "only the proposer refuses a transaction that reads the compacted")    \
    X(compact_one_less, "one revision too many can be read after a compaction")                    \
    X(compact_tombstone, "compaction at a delete's own revision takes the delete away")            \
    /* Corrupt pages: sim/corruption_test.c finds these. */                                        \
    X(rewrite_unverified, "a commit rewrites a page that was verified only at its first use")      \
    X(read_trusts_check, "a read serves a page that was verified only at its first use")           \
    X(snapshot_unverified, "the pages of a snapshot are sent without verification")                \
    /* Leases. */                                                                                  \
    X(zombie_revoke, "a leader that was stopped ends leases before it knows of the next")          \
    X(renew_ending, "a lease whose end is on its way can be renewed")                              \
    X(checkpoint_not_stored, "a lease checkpoint is kept in memory only")                          \
    X(checkpoint_reset_not_stored, "a renewal resets a lease checkpoint in memory only")           \
    X(checkpoint_overtaken, "a renewal ignores a lease checkpoint that is in flight")              \
    X(wall_clock_leases, "leases go by the wall clock")                                            \
    /* Users. */                                                                                   \
    X(refuse_early, "who may not write is refused by a member that has not heard of all changes")  \
    X(rights_once, "rights are not asked for again when an entry is applied")                      \
    /* Flow control: only slow but healthy seeds find these. */                                    \
    X(unbounded_inflight, "a leader sends a follower any number of bytes ahead")                   \
    X(probe_resent, "every heartbeat response makes the leader resend its probe")                  \
    X(unbounded_log, "a leader appends proposals however much is unapplied")                       \
    X(second_snapshot, "the log is compacted while a member catches up after a snapshot")          \
    X(log_compacted_once, "one slice of the Raft log is compacted per snapshot")                   \
    X(read_retry_discards, "retrying a read index discards the response to the last try")          \
    X(lease_window_fixed, "a follower forwards a fixed number of renewals per round trip")         \
    X(expiry_per_round_trip, "a fixed number of leases expires per round trip")                    \
    X(apply_never_pauses, "entries are applied however far the database is behind")                \
    X(acks_not_withheld, "a follower acknowledges entries however many are unapplied")             \
    X(reader_holds_pages, "no freed page is reused while an older reader is open")                 \
    X(reader_holds_history, "compaction waits for a slow client")                                  \
    X(busy_is_hung, "a leader hands over although all disks are equally busy")                     \
    X(hasty_election, "followers campaign without dialing the leader again")                       \
    X(renewal_unconfirmed, "a leader renews leases without confirming that it still leads")        \
    /* The order of a client's writes: sim/write_order_test.c finds these. */                      \
    X(stale_served_late, "under overload, stale proposals are served after newer ones")            \
    X(writes_by_arrival, "competing proposals are served in the order of their arrival")           \
    X(window_never_short, "a light flow waits behind all that heavy ones have in flight")          \
    X(forward_unstamped, "a forwarded proposal is appended in any term and in any order")          \
    /* Client failover: sim/availability_test.c finds these. */                                    \
    X(refuse_forwarded, "a client is told to repeat a write that has been forwarded")              \
    X(skipped_is_lost, "a write whose entry a snapshot has skipped is proposed again")             \
    X(late_return_counts, "a write is proposed again both when it is lost and when it returns")    \
    X(slow_is_stalled, "a member that is slow but steady refuses its clients")                     \
    /* The times of revisions: sim/times_test.c finds this. */                                     \
    X(times_unconfirmed, "a member with a leader takes its own revision for the cluster's")        \
    /* The client's recovery: sim/library_test.c finds these. */                                   \
    X(stall_unnoticed, "calls and watches stay at a stalled member")                               \
    X(outage_is_refusal, "a member without a leader ends watches and sessions")                    \
    X(stray_key_stays, "a lock key that a late request has created is never deleted")              \
    X(inner_release, "the release of one claim deletes the key that another one shares")           \
    X(lease_from_response, "a lease's time counts from the response to its renewal")               \
    X(restore_unnoticed, "watches and locks continue unchecked after a restore")                   \
    /* Watches and clients. */                                                                     \
    X(progress_early, "a progress notification overtakes events")                                  \
    X(watch_header_ahead, "a partial batch of events names the current revision")                  \
    X(watch_resumes_early, "a watch that goes on is told its last revision again")                 \
    X(resend_writes, "a client sends a write again that may have been done")                       \
    X(give_up_shared, "a canceled Lock deletes a key with which another call has won")             \
    X(lock_unasked, "who waits for a lock takes it when the one before it gives up waiting")

enum planted {
    PLANTED_none,
#define X(name, text) PLANTED_##name,
    PLANTED_TABLE(X)
#undef X
        PLANTED_COUNT,
};

#ifdef PLANTED_BUGS
extern enum planted planted_bug;
#define PLANTED(name) (planted_bug == PLANTED_##name)
#else
#define PLANTED(name) false
#endif

/* Enables the named bug, or none for "". Returns false if there is no such bug, or this build has none. */
bool planted_choose(const char *name);

#endif
