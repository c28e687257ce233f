/* Any bytes as a membership change of both versions. Property: what decodes is encoded to an entry of the same type,
 * which decodes to the same change. */
#include "raft/confchange.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trip(enum raft_entry_type type, struct slice input)
{
    struct raft_conf_change first;
    struct raft_conf_change second;
    struct buf bytes = {0};
    if (raft_conf_change_decode(type, input, &first) != ERR_OK) {
        return;
    }
    ASSERT(raft_conf_change_encode(&first, &bytes) == type);
    ASSERT(raft_conf_change_decode(type, buf_slice(&bytes), &second) == ERR_OK);
    ASSERT(first.id == second.id);
    ASSERT(first.transition == second.transition);
    ASSERT(slice_eq(first.context, second.context));
    ASSERT(first.change_count == second.change_count);
    for (uint32_t i = 0; i < first.change_count; i++) {
        ASSERT(first.changes[i].type == second.changes[i].type);
        ASSERT(first.changes[i].node_id == second.changes[i].node_id);
    }
    buf_fini(&bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_round_trip(RAFT_ENTRY_CONF_CHANGE, slice_of(data, size));
    check_round_trip(RAFT_ENTRY_CONF_CHANGE_V2, slice_of(data, size));
    return 0;
}
