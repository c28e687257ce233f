/* Asserts the invariants of a lessor. */
#ifndef LEASE_CHECK_FIXTURE_H
#define LEASE_CHECK_FIXTURE_H

#include "state/lease/lease_priv.h"
#include "storage/backend/backend.h"

struct sums {
    uint64_t leases;
    uint64_t keys;
    uint64_t ending;
    uint64_t ending_keys;
    uint64_t of_reign;
};

static inline void lessor_check_lease(const struct lessor *lessor, const struct lease *lease,
                                      struct sums *sums)
{
    uint8_t key[8];
    struct slice row;
    ASSERT(lease->id != 0);
    ASSERT(lease->node.hash == lease__hash_of(lessor, lease->id));
    ASSERT(
        backend_get(lessor->options.backend, BUCKET_LEASE, lease__row_key(lease->id, key), &row));
    lease__keys_check(lessor, lease);
    sums->leases++;
    sums->keys += lease->key_count;
    if (lease->reign != lessor->reign) {
        return;
    }
    sums->of_reign++;
    sums->ending += lease->is_ending;
    sums->ending_keys += lease->is_ending ? lease->key_count : 0;
    ASSERT(lease->slot[DUE_END] != 0);
    ASSERT(lease->is_ending ||
           lessor->due[DUE_END].items[lease->slot[DUE_END] - 1].at <= lease->deadline);
}

/* Walks everything and ASSERTs what must hold. */
static inline void lessor_check(const struct lessor *lessor)
{
    struct sums sums = {0};
    for (size_t part = 0; part < LEASE_PARTS; part++) {
        const struct map *map = &lessor->leases.map[part];
        for (size_t i = 0; i < map->bucket_count; i++) {
            for (struct map_node *node = map->buckets[i]; node != NULL; node = node->next) {
                lessor_check_lease(lessor, CONTAINER_OF(node, struct lease, node), &sums);
            }
        }
    }
    ASSERT(sums.leases == lessor->leases.count);
    lease__keys_check(lessor, &lessor->strays);
    ASSERT(sums.keys + lessor->strays.key_count == lessor->keys.count);
    ASSERT(sums.ending == lessor->stats.ending);
    ASSERT(sums.ending_keys == lessor->ending_keys);
    ASSERT(sums.of_reign == lessor->due[DUE_END].count + sums.ending);
    ASSERT(sums.ending == lessor->retries.count);
    due__check(&lessor->retries);
    ASSERT(lessor->is_primary || sums.of_reign == 0);
    for (unsigned kind = 0; kind < DUE_KINDS; kind++) {
        due__check(&lessor->due[kind]);
    }
}

#endif
