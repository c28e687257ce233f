/* The member IDs of read replicas.
 *
 * A read replica is a Raft learner whose ID begins with REPLICA_ID_PREFIX. The ID is the only part
 * of a member that upstream etcd never rewrites: it would drop an
 * additional field from the member's row and from Raft snapshots. So the mark needs no new stored
 * format, and every client finds it in a plain MemberList response.
 *
 * Other IDs are hashes, of which one in 2^32 has the prefix. All functions are pure. */
#ifndef BASE_REPLICA_ID_H
#define BASE_REPLICA_ID_H

#include <stdint.h>

#define REPLICA_ID_PREFIX UINT64_C(0x7e911ca0)

/* Returns the ID of a replica that would otherwise get `id`. The low half is kept, because the
 * request IDs of members differ by it. */
static inline uint64_t replica_id_from(uint64_t id)
{
    return REPLICA_ID_PREFIX << 32 | (id & UINT32_MAX);
}

/* Returns true if this member was added as a replica. It still is one unless --force-new-cluster has
 * made it a voter. */
static inline bool replica_id_matches(uint64_t id)
{
    return id >> 32 == REPLICA_ID_PREFIX;
}

#endif
