/* Collects the hashes of one round (server/member_status/hash_round.h) with HashKV: this member's by a request to
 * itself, and those of the others except read replicas from their peer ports.
 *
 * Ownership: the table of tasks frees a collector, after its owner has canceled it.
 * Threads:   loop thread only.
 * Failure:   another member that returns no hash is silent in the round. A failed own hash ends the round. */
#ifndef SERVER_BACKGROUND_HASH_COLLECTOR_H
#define SERVER_BACKGROUND_HASH_COLLECTOR_H

#include "server/member_status/hash_round.h"
#include "server/server_priv.h"

struct hash_collector;

/* `status` is that of the own hash; only with STATUS_OK may the round be counted. The collector is idle again, and
 * `round` is valid until the next one begins. */
typedef void hash_collector_done_fn(void *ctx, enum status status, const struct hash_round *round);

struct hash_request {
    enum hash_trigger trigger;
    const struct mvcc_hash_result *stored; /* only for AT_COMPACTION; it is copied */
    raft_id peer;                          /* only for AT_PEER_REVISION */
};

struct hash_collector *hash_collector_new(struct server *server, hash_collector_done_fn *done,
                                          void *ctx);
/* The collector must be idle. It may call done() before it returns, if no other member takes part. */
void hash_collector_begin(struct hash_collector *collector, struct hash_request request);
/* Abandons the requests to other members. Call it only when the member stops. */
void hash_collector_cancel(struct hash_collector *collector);
bool hash_collector_is_idle(const struct hash_collector *collector);

/* hash_round_log.c: logs what upstream etcd does for the result of its checks, and nothing for other triggers. */
void hash_round_log(const struct server *server, const struct hash_round *round,
                    const struct hash_tally *tally);

#endif
