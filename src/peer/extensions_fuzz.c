/* Property: no extension of a Raft message is left for Raft, and those that were taken out survive being put back and
 * taken again. A stamp that decodes has the same encoding again. The input is a raftpb.Message. */
#include "peer/extensions.h"

#include "peer/peer_codec.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A notice or a report without flags is not sent. */
static void check_same(const struct peer_extensions *a, const struct peer_extensions *b)
{
    ASSERT(a->notice.flags == 0 || memcmp(&a->notice, &b->notice, sizeof(a->notice)) == 0);
    ASSERT(a->report.flags == 0 || memcmp(&a->report, &b->report, sizeof(a->report)) == 0);
    ASSERT(a->stored_by_all == b->stored_by_all);
    ASSERT(memcmp(&a->space, &b->space, sizeof(a->space)) == 0 && a->own_space == b->own_space);
    ASSERT(a->space.level <= SPACE_OUT && a->own_space <= SPACE_OUT);
    ASSERT(a->confirms_history == b->confirms_history);
    ASSERT((a->history == NULL) == (b->history == NULL));
    if (a->history != NULL && b->history != NULL) {
        ASSERT(a->history->count == b->history->count);
        ASSERT(memcmp(a->history->records, b->history->records,
                      a->history->count * sizeof(struct term_record)) == 0);
    }
}

static void check_extensions(const struct raft_message *received)
{
    struct raft_message message = *received;
    struct raft_entry entries[PEER_EXTENSION_ENTRIES];
    struct peer_extensions taken[2];
    struct term_history histories[2];
    enum err err = peer_extensions_take(&message, &histories[0], &taken[0]);
    ASSERT(err == ERR_OK || taken[0].history == NULL);
    if (!peer_extensions_fit(message.type)) {
        ASSERT(message.entry_count == received->entry_count);
        return;
    }
    ASSERT(message.entry_count == 0);
    ASSERT(message.type != RAFT_MSG_HEARTBEAT_RESP || (message.commit | message.vote) == 0);
    peer_extensions_put(&taken[0], &message, entries);
    ASSERT(message.vote == received->vote);
    ASSERT(message.commit == received->commit);
    struct raft_message sent = message;
    err = peer_extensions_take(&sent, &histories[1], &taken[1]);
    ASSERT(err == ERR_OK);
    check_same(&taken[0], &taken[1]);
    peer_extensions_release(&message);
}

static void check_message(void *, const struct raft_message *message, size_t)
{
    struct forward_stamp stamp;
    uint8_t bytes[FORWARD_STAMP_LEN];
    check_extensions(message);
    if (forward_stamp_decode(message->context, &stamp)) {
        ASSERT(slice_eq(forward_stamp_encode(&stamp, bytes), message->context));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    (void)!peer_decode_bare(slice_of(data, size), check_message, NULL, NULL);
    return 0;
}
