/* Extensions travel in fields that Raft does not use in these message types:
 *
 *   entries   One pseudo-entry per extension, whose index is a tag and whose payload is the value.
 *   commit    In a MsgHeartbeatResp, struct peer_health: bit 0 is can_lead, and the higher bits are `unreached`.
 *   vote      struct peer_hold, the suspension of leader priorities after an operator has moved leadership: bits 0-22
 *             are the seconds, bit 23 is is_at_zero, and the higher bits are the serial.
 *
 * The stamp of a forwarded proposal is separate: it is the context of a MsgProp. */
#include "peer/extensions.h"

#include "base/budget.h"

/* The tags. Every release ignores unknown tags, so a new extension takes the next value.
 *
 *   TAG_COMPARISON  the leader's `notice` or a follower's `report`, with which members compare their data
 *   TAG_HISTORY     the term history; in a response it is empty, and confirms the leader's
 *   TAG_STORED      stored_by_all
 *   TAG_SPACE       the leader's space_notice or a follower's own_space
 *   TAG_RECEIPT     the last entry that a follower with a slow disk has accepted, though it may not be durable yet */
enum { TAG_COMPARISON, TAG_HISTORY, TAG_STORED, TAG_SPACE, TAG_RECEIPT };

#define HOLD_SERIAL_SHIFT 24
#define HOLD_AT_ZERO_BIT (PEER_HOLD_SECONDS_MAX + 1)

static bool carries_hold(enum raft_message_type type)
{
    return type == RAFT_MSG_HEARTBEAT || type == RAFT_MSG_HEARTBEAT_RESP ||
           type == RAFT_MSG_TIMEOUT_NOW;
}

static bool carries_history(enum raft_message_type type)
{
    return type == RAFT_MSG_HEARTBEAT || type == RAFT_MSG_SNAP || type == RAFT_MSG_VOTE ||
           type == RAFT_MSG_PRE_VOTE;
}

bool peer_extensions_fit(enum raft_message_type type)
{
    return carries_hold(type) || carries_history(type);
}

/* Encodes `size` bytes of uint64_t values, one or a struct of them, as little-endian. Trailing zero words are
 * omitted. */
static struct raft_payload *encode_words(const void *words, size_t size)
{
    uint8_t bytes[sizeof(struct notice)]; /* the largest extension */
    size_t len = 0;
    ASSERT(size <= sizeof(bytes));
    for (size_t offset = 0; offset < size; offset += 8) {
        uint64_t word;
        memcpy(&word, (const uint8_t *)words + offset, 8);
        put_le64(bytes + offset, word);
        len = word != 0 ? offset + 8 : len;
    }
    return raft_payload_copy(slice_of(bytes, len));
}

/* Reverses encode_words(). Words that the entry lacks, or all if it is NULL, keep their value. */
static void decode_words(const struct raft_entry *entry, void *words, size_t size)
{
    struct slice bytes = entry != NULL ? raft_payload_slice(entry->payload) : SLICE_EMPTY;
    for (size_t offset = 0; offset < size && offset + 8 <= bytes.len; offset += 8) {
        uint64_t word = get_le64(bytes.data + offset);
        memcpy((uint8_t *)words + offset, &word, 8);
    }
}

static void add_entry(struct raft_message *message, raft_index tag, struct raft_payload *payload)
{
    ASSERT(message->entry_count < PEER_EXTENSION_ENTRIES);
    message->entries[message->entry_count++] =
        (struct raft_entry){.index = tag, .payload = payload};
}

static const struct raft_entry *find_entry(const struct raft_message *message, raft_index tag)
{
    for (size_t i = 0; i < message->entry_count; i++) {
        if (message->entries[i].index == tag) {
            return &message->entries[i];
        }
    }
    return NULL;
}

void peer_extensions_put(const struct peer_extensions *extensions, struct raft_message *message,
                         struct raft_entry entries[PEER_EXTENSION_ENTRIES])
{
    const struct peer_hold *hold = &extensions->hold;
    ASSERT(peer_extensions_fit(message->type));
    ASSERT(hold->seconds <= PEER_HOLD_SECONDS_MAX);
    message->entries = entries;
    message->entry_count = 0;
    if (message->type == RAFT_MSG_HEARTBEAT && extensions->notice.flags != 0) {
        add_entry(message, TAG_COMPARISON,
                  encode_words(&extensions->notice, sizeof(struct notice)));
    }
    if (message->type == RAFT_MSG_HEARTBEAT_RESP) {
        if (extensions->report.flags != 0) {
            add_entry(message, TAG_COMPARISON,
                      encode_words(&extensions->report, sizeof(struct report)));
        }
        if (extensions->confirms_history) {
            add_entry(message, TAG_HISTORY, NULL);
        }
        message->commit = extensions->health.unreached << 1 | (extensions->health.can_lead ? 1 : 0);
    }
    if (carries_history(message->type) && extensions->history != NULL) {
        struct buf bytes = {0};
        term_history_encode(extensions->history, &bytes);
        add_entry(message, TAG_HISTORY, raft_payload_copy(buf_slice(&bytes)));
        buf_fini(&bytes);
    }
    if (message->type == RAFT_MSG_HEARTBEAT && extensions->stored_by_all != 0) {
        add_entry(message, TAG_STORED,
                  encode_words(&extensions->stored_by_all, sizeof(raft_index)));
    }
    const struct space_notice *space = &extensions->space;
    if (message->type == RAFT_MSG_HEARTBEAT &&
        memcmp(space, &(struct space_notice){0}, sizeof(*space)) != 0) {
        add_entry(message, TAG_SPACE, encode_words(space, sizeof(*space)));
    }
    if (message->type == RAFT_MSG_HEARTBEAT_RESP && extensions->own_space != SPACE_OK) {
        add_entry(message, TAG_SPACE, encode_words(&extensions->own_space, sizeof(uint64_t)));
    }
    /* Raft passes the receipt in `index`. Move it into an entry. */
    if (message->type == RAFT_MSG_HEARTBEAT_RESP && message->index != 0) {
        add_entry(message, TAG_RECEIPT, encode_words(&message->index, sizeof(raft_index)));
        message->index = 0;
    }
    if (carries_hold(message->type)) {
        message->vote = hold->serial << HOLD_SERIAL_SHIFT |
                        (hold->is_at_zero ? HOLD_AT_ZERO_BIT : 0) | hold->seconds;
    }
}

void peer_extensions_release(struct raft_message *message)
{
    while (message->entry_count > 0) {
        raft_payload_unref(&message->entries[--message->entry_count].payload);
    }
}

FALLIBLE peer_extensions_take(struct raft_message *message, struct term_history *history,
                              struct peer_extensions *out)
{
    *out = (struct peer_extensions){0};
    if (!peer_extensions_fit(message->type)) {
        return ERR_OK;
    }
    const struct raft_entry *comparison = find_entry(message, TAG_COMPARISON);
    const struct raft_entry *terms = find_entry(message, TAG_HISTORY);
    const struct raft_entry *stored = find_entry(message, TAG_STORED);
    const struct raft_entry *space = find_entry(message, TAG_SPACE);
    const struct raft_entry *receipt = find_entry(message, TAG_RECEIPT);
    message->entries = NULL;
    message->entry_count = 0;
    if (message->type == RAFT_MSG_HEARTBEAT) {
        decode_words(comparison, &out->notice, sizeof(out->notice));
        decode_words(stored, &out->stored_by_all, sizeof(raft_index));
        decode_words(space, &out->space, sizeof(out->space));
        out->space.level = MIN(out->space.level, SPACE_OUT);
    }
    if (message->type == RAFT_MSG_HEARTBEAT_RESP) {
        decode_words(comparison, &out->report, sizeof(out->report));
        decode_words(space, &out->own_space, sizeof(out->own_space));
        out->own_space = MIN(out->own_space, SPACE_OUT);
        out->confirms_history = terms != NULL;
        out->health.can_lead = (message->commit & 1) != 0;
        out->health.unreached = message->commit >> 1;
        message->commit = 0;
    }
    if (carries_hold(message->type)) {
        out->hold.serial = message->vote >> HOLD_SERIAL_SHIFT;
        out->hold.seconds = message->vote & PEER_HOLD_SECONDS_MAX;
        out->hold.is_at_zero = (message->vote & HOLD_AT_ZERO_BIT) != 0;
        message->vote = 0;
    }
    if (message->type == RAFT_MSG_HEARTBEAT_RESP) {
        /* Ignore the index on the wire: Raft must get only the entry's value as a receipt. */
        message->index = 0;
        decode_words(receipt, &message->index, sizeof(raft_index));
    }
    if (carries_history(message->type) && terms != NULL) {
        TRY(term_history_decode(raft_payload_slice(terms->payload), history));
        out->history = history;
    }
    return ERR_OK;
}

/* ---- stamps ---------------------------------------------------------------------------------- */

enum { ORIGIN_OFFSET = 1, TERM_OFFSET = 9, SEQUENCE_OFFSET = 17 };
static_assert(SEQUENCE_OFFSET + 8 == FORWARD_STAMP_LEN, "the stamp ends with the sequence");

struct slice forward_stamp_encode(const struct forward_stamp *stamp, uint8_t out[FORWARD_STAMP_LEN])
{
    out[0] = (uint8_t)stamp->kind;
    put_be64(out + ORIGIN_OFFSET, stamp->origin);
    put_be64(out + TERM_OFFSET, stamp->term);
    put_be64(out + SEQUENCE_OFFSET, stamp->sequence);
    return slice_of(out, FORWARD_STAMP_LEN);
}

bool forward_stamp_decode(struct slice context, struct forward_stamp *out)
{
    if (context.len != FORWARD_STAMP_LEN || context.data[0] < FORWARD_PROPOSED ||
        context.data[0] > FORWARD_OVERTAKEN) {
        return false;
    }
    *out = (struct forward_stamp){
        .kind = (enum forward_kind)context.data[0],
        .origin = get_be64(context.data + ORIGIN_OFFSET),
        .term = get_be64(context.data + TERM_OFFSET),
        .sequence = get_be64(context.data + SEQUENCE_OFFSET),
    };
    return true;
}
