/* Messages recorded between three members after a restore. They pin the wire format, which 0.5 shares.
 * Leadership was moved to a member with priority 0, and another member was then killed and restarted. */
#include "peer/extensions.h"

#include "peer/peer_codec.h"

#include "unit.h"

struct recording {
    const char *hex;
    struct peer_extensions expected; /* without the history */
    struct term_record terms[5];     /* The history ends before term 0. */
};

static void decode_recording(struct recording recording, peer_decoded_fn *check)
{
    struct buf bytes = {0};
    for (const char *hex = recording.hex; hex[0] != '\0'; hex += 2) {
        buf_append_byte(&bytes,
                        (uint8_t)(hex_value((uint8_t)hex[0]) << 4 | hex_value((uint8_t)hex[1])));
    }
    assert_int_equal(peer_decode_bare(buf_slice(&bytes), check, &recording, NULL), ERR_OK);
    assert_null(recording.hex);
    buf_fini(&bytes);
}

/* Clears recording->hex, which shows that the decoder has not dropped the message. */
static void check_encoding(struct recording *recording, const struct raft_message *message)
{
    struct buf bytes = {0};
    struct buf hex = {0};
    peer_encode_bare(message, &bytes);
    buf_append_hex(&hex, buf_slice(&bytes));
    assert_string_equal(buf_cstr(&hex), recording->hex);
    recording->hex = NULL;
    buf_fini(&hex);
    buf_fini(&bytes);
}

static void check_values(const struct recording *recording, const struct peer_extensions *actual)
{
    const struct peer_extensions *expected = &recording->expected;
    size_t count = actual->history != NULL ? actual->history->count : 0;
    assert_memory_equal(&actual->notice, &expected->notice, sizeof(struct notice));
    assert_memory_equal(&actual->report, &expected->report, sizeof(struct report));
    assert_int_equal(actual->health.can_lead, expected->health.can_lead);
    assert_int_equal(actual->health.unreached, expected->health.unreached);
    assert_int_equal(actual->confirms_history, expected->confirms_history);
    assert_int_equal(actual->hold.serial, expected->hold.serial);
    assert_int_equal(actual->hold.seconds, expected->hold.seconds);
    assert_int_equal(actual->hold.is_at_zero, expected->hold.is_at_zero);
    assert_true(count < ARRAY_LEN(recording->terms));
    assert_int_equal(recording->terms[count].term, 0);
    if (actual->history != NULL) {
        assert_memory_equal(actual->history->records, recording->terms,
                            count * sizeof(struct term_record));
    }
}

static void check_extensions(void *ctx, const struct raft_message *received, size_t)
{
    struct recording *recording = ctx;
    struct raft_message message = *received;
    struct raft_entry entries[PEER_EXTENSION_ENTRIES];
    struct peer_extensions extensions;
    struct term_history history;
    assert_int_equal(peer_extensions_take(&message, &history, &extensions), ERR_OK);
    check_values(recording, &extensions);
    assert_int_equal(message.entry_count, 0);
    assert_int_equal(message.vote, 0);
    peer_extensions_put(&extensions, &message, entries);
    check_encoding(recording, &message);
    peer_extensions_release(&message);
}

static const struct recording recordings[] = {
    /* MsgPreVote */
    {.hex = "08111091caf3e3d99abb856818efcbe0ee83a2e5f2e5012002280130033a280800100018012220010000"
            "000000000000000000000000000100000000000000030000000000000040034a0a12080a022800100018"
            "0050005801",
     .terms = {{1, 0, 1, 3}}},
    /* MsgVote */
    {.hex = "08051091caf3e3d99abb856818efcbe0ee83a2e5f2e5012002280130033a280800100018012220010000"
            "000000000000000000000000000100000000000000030000000000000040034a0a12080a022800100018"
            "0050005801",
     .terms = {{1, 0, 1, 3}}},
    /* MsgSnap: its v2 store was replaced with "{}" after the recording */
    {.hex = "080710efcbe0ee83a2e5f2e50118e0b9d4b8fcbca4a4ea012003280030003a6808001000180122600100"
            "00000000000000000000000000000300000000000000030000000000000002000000000000004ba4e932"
            "b8c0e81c0400000000000000080000000000000003000000000000004f12dcff49e7f240090000000000"
            "0000310000000000000040004a2e0a027b7d12280a220891caf3e3d99abb856808efcbe0ee83a2e5f2e5"
            "0108e0b9d4b8fcbca4a4ea0128001031180350005800",
     .terms = {{1, 0, 3, 3}, {2, 0x1ce8c0b832e9a44b, 4, 8}, {3, 0x40f2e749ffdc124f, 9, 49}}},
    /* MsgHeartbeat after a state check */
    {.hex = "08081091caf3e3d99abb856818efcbe0ee83a2e5f2e5012002280030003a580800100018002250030000"
            "000000000093e38360e1bfab3408000000000000000700000000000000537d8c746f04ba69674460e0df"
            "da47010700000000000000537d8c746f04ba69537d8c746f04ba69537d8c746f04ba6940074a0a12080a"
            "0228001000180050005800",
     .expected = {.notice = {.flags = NOTICE_PRESENT | NOTICE_DIGEST_KNOWN,
                             .incarnation = 0x34abbfe16083e393,
                             .last_index = 8,
                             .sample_index = 7,
                             .sample_digest = 0x69ba046f748c7d53,
                             .check_id = 0x147dadfe0604467,
                             .check_index = 7,
                             .hash = 0x69ba046f748c7d53,
                             .digest = 0x69ba046f748c7d53,
                             .verdict = 0x69ba046f748c7d53}}},
    /* MsgHeartbeatResp after a state check */
    {.hex = "080910efcbe0ee83a2e5f2e5011891caf3e3d99abb85682002280030003a200800100018002218030000"
            "0000000000674460e0dfda4701537d8c746f04ba693a0608001000180140014a0a12080a022800100018"
            "0050005800",
     .expected = {.report = {.flags = REPORT_PRESENT | REPORT_SAME_DIGEST,
                             .check_id = 0x147dadfe0604467,
                             .hash = 0x69ba046f748c7d53},
                  .confirms_history = true,
                  .health = {.can_lead = true}}},
    /* MsgTimeoutNow */
    {.hex = "080e10e0b9d4b8fcbca4a4ea0118efcbe0ee83a2e5f2e50120022800300040004a0a12080a0228001000"
            "18005000580068d884808420",
     .expected = {.hold = {.serial = 512, .seconds = 600, .is_at_zero = true}}},
    /* MsgHeartbeat during a hold */
    {.hex = "08081091caf3e3d99abb856818e0b9d4b8fcbca4a4ea012003280030003a300800100018002228030000"
            "0000000000abd60c4a8f644f4524000000000000002400000000000000ec756cb46048352f3a68080010"
            "001801226001000000000000000000000000000000030000000000000003000000000000000200000000"
            "0000004ba4e932b8c0e81c0400000000000000080000000000000003000000000000004f12dcff49e7f2"
            "400900000000000000240000000000000040244a0a12080a022800100018005000580068d684808420",
     .expected = {.notice = {.flags = NOTICE_PRESENT | NOTICE_DIGEST_KNOWN,
                             .incarnation = 0x454f648f4a0cd6ab,
                             .last_index = 36,
                             .sample_index = 36,
                             .sample_digest = 0x2f354860b46c75ec},
                  .hold = {.serial = 512, .seconds = 598, .is_at_zero = true}},
     .terms = {{1, 0, 3, 3}, {2, 0x1ce8c0b832e9a44b, 4, 8}, {3, 0x40f2e749ffdc124f, 9, 36}}},
    /* MsgHeartbeatResp while a voter is down */
    {.hex = "080910e0b9d4b8fcbca4a4ea011891caf3e3d99abb85682003280030003a100800100018002208030000"
            "000000000040054a0a12080a022800100018005000580068d684808420",
     .expected = {.report = {.flags = REPORT_PRESENT | REPORT_SAME_DIGEST},
                  .health = {.can_lead = true, .unreached = 2},
                  .hold = {.serial = 512, .seconds = 598, .is_at_zero = true}}},
};

TEST(extensions, recorded_messages_are_decoded_and_encoded_identically)
{
    for (size_t i = 0; i < ARRAY_LEN(recordings); i++) {
        decode_recording(recordings[i], check_extensions);
    }
}

static void check_stamp(void *ctx, const struct raft_message *received, size_t)
{
    struct raft_message message = *received;
    struct forward_stamp stamp;
    uint8_t bytes[FORWARD_STAMP_LEN];
    assert_true(forward_stamp_decode(message.context, &stamp));
    assert_int_equal(stamp.kind, FORWARD_PROPOSED);
    assert_int_equal(stamp.origin, message.from);
    assert_int_equal(stamp.term, 2);
    assert_int_equal(stamp.sequence, 0x18f5d877caffb2dc);
    message.context = forward_stamp_encode(&stamp, bytes);
    check_encoding(ctx, &message);
}

TEST(extensions, a_stamp_of_0_2_is_decoded_and_encoded_identically)
{
    static const struct recording proposal = {
        .hex =
            "080210efcbe0ee83a2e5f2e50118e0b9d4b8fcbca4a4ea012000280030003a1d08001000180022152206"
            "0a016b120176a2060a0883b4a28ebdd8a8f01c40004a0a12080a0228001000180050005800621901ea48"
            "91e7c7151ce0000000000000000218f5d877caffb2dc"};
    decode_recording(proposal, check_stamp);
}

TEST(extensions, a_receipt_travels_outside_the_field_that_0_1_reads)
{
    struct raft_message message = {.type = RAFT_MSG_HEARTBEAT_RESP, .index = 77};
    struct raft_entry entries[PEER_EXTENSION_ENTRIES];
    struct peer_extensions extensions = {
        .report.flags = REPORT_PRESENT, .confirms_history = true, .own_space = SPACE_LOW};
    struct term_history history;
    peer_extensions_put(&extensions, &message, entries);
    assert_int_equal(message.index, 0);
    struct raft_message received = message;
    assert_int_equal(peer_extensions_take(&received, &history, &extensions), ERR_OK);
    assert_int_equal(received.index, 77);
    peer_extensions_release(&message);
}
