/* Reads the response to GET /members at a peer URL. Every release of etcd serves it, without a quorum or a login.
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_PEER_MEMBERS_H
#define BOOTSTRAP_PEER_MEMBERS_H

#include "base/mem.h"
#include "net/client/http_fetch.h"
#include "state/membership/member.h"

/* Returns NULL unless the response is a valid list of at least one member. The caller owns the result. The arena is
 * for temporary data. */
struct member_set *peer_members_read(const struct http_fetch *fetch,
                                     const struct http_fetch_response *response,
                                     struct arena *arena, uint64_t *cluster_id_out);

#endif
