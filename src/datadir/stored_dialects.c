#include "datadir/stored_dialects.h"

/* The patch release that is assumed for etcd 3.4. It is Debian 12's, and like most of them rejects the fewest
 * entries. */
#define PATCH_3_4 23

/* `unstated` applies to entries that name no dialect, which upstream members propose. It omits
 * DIALECT_UNCHECKED_READS, because the proposing member checks the entry's reads, and its client gets that result. */
struct dialects dialects_beside_upstream(dialect_flags dialect)
{
    return (struct dialects){.own = dialect,
                             .unstated = dialect & ~(dialect_flags)DIALECT_UNCHECKED_READS,
                             .unstated_until = UINT64_MAX};
}

void stored_dialects_encode(struct dialects dialects, uint8_t out[STORED_DIALECTS_LEN])
{
    put_le32(out, dialects.own);
    put_le32(out + 4, dialects.unstated);
    put_le64(out + 8, dialects.unstated_until);
}

void stored_dialects_decode(struct slice contents, struct dialects *out)
{
    if (contents.len >= STORED_DIALECTS_LEN) {
        *out = (struct dialects){.own = get_le32(contents.data),
                                 .unstated = get_le32(contents.data + 4),
                                 .unstated_until = get_le64(contents.data + 8)};
    }
}

/* Only upstream members record a cluster version above 3.4, and only etcd 3.4 stores an index without its term. */
bool stored_dialects_infer(struct backend *backend, struct dialects *out)
{
    const struct version v3_4 = {3, 4};
    struct version version = {0};
    struct slice row;
    if (!backend_get(backend, BUCKET_CLUSTER, SLICE("clusterVersion"), &row) ||
        version_read(row, &version) != ERR_OK) {
        return false;
    }
    if (version_cmp(version, v3_4) > 0) {
        *out = dialects_beside_upstream(dialect_of_upstream(version, DIALECT_PATCH_LATEST));
        return true;
    }
    if (!backend_get(backend, BUCKET_META, SLICE("term"), &row)) {
        *out = dialects_beside_upstream(dialect_of_upstream(v3_4, PATCH_3_4));
        return true;
    }
    return false;
}
