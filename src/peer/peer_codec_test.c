#include "peer/peer_codec.h"

#include "unit.h"

#define SELF UINT64_C(0x8f9316c2be72661a)
#define OTHER UINT64_C(0xb8b68a04a918a05e)

/* Bytes that etcd 3.5.30, member 8f93…, sent to member b8b6… of its cluster. */
#define HEARTBEAT_HEX "000000000000001e08081000180020002800300040004a0a12080a0228001000180050005800"
#define PRE_VOTE_HEX                                                                               \
    "081110dec0e2c8cac0a2dbb801189accc9f3abd8c5c98f0120022801300240004a0a12080a022800100018005000" \
    "5800"
#define FIRST_APP_HEX                                                                              \
    "020000000000000038080310dec0e2c8cac0a2dbb801189accc9f3abd8c5c98f012002280130023a060800100218" \
    "0340024a0a12080a0228001000180050005800"

static void check_hex(struct buf *bytes, const char *hex)
{
    struct buf text = {0};
    buf_append_hex(&text, buf_slice(bytes));
    assert_string_equal(buf_cstr(&text), hex);
    buf_fini(&text);
}

static struct buf from_hex(const char *hex)
{
    struct buf out = {0};
    for (; hex[0] != '\0'; hex += 2) {
        buf_append_byte(&out,
                        (uint8_t)(hex_value((uint8_t)hex[0]) << 4 | hex_value((uint8_t)hex[1])));
    }
    return out;
}

/* Logs each decoded message as one line. */
static void note(void *ctx, const struct raft_message *m, size_t len)
{
    struct buf *log = ctx;
    assert_true(len > 0);
    buf_printf(log, "%s %llx>%llx t%llu lt%llu i%llu c%llu%s", raft_message_type_name(m->type),
               (unsigned long long)m->from, (unsigned long long)m->to, (unsigned long long)m->term,
               (unsigned long long)m->log_term, (unsigned long long)m->index,
               (unsigned long long)m->commit, m->reject ? " reject" : "");
    for (size_t i = 0; i < m->entry_count; i++) {
        struct slice data = raft_payload_slice(m->entries[i].payload);
        buf_printf(log, " [%llu/%llu %.*s]", (unsigned long long)m->entries[i].term,
                   (unsigned long long)m->entries[i].index, (int)data.len, (const char *)data.data);
    }
    if (m->snapshot != NULL) {
        buf_printf(log, " snapshot %llu/%llu of %u", (unsigned long long)m->snapshot->term,
                   (unsigned long long)m->snapshot->index, m->snapshot->conf_state.voters.count);
    }
    buf_append_byte(log, '\n');
}

/* Decodes in pieces of `step` bytes. */
static enum err decode(enum peer_stream_kind kind, struct slice in, size_t step, struct buf *log,
                       struct errbuf *why)
{
    struct peer_decoder decoder;
    enum err err = ERR_OK;
    peer_decoder_init(&decoder, kind, OTHER, SELF);
    while (in.len > 0 && err == ERR_OK) {
        struct slice piece = slice_of(in.data, in.len < step ? in.len : step);
        err = peer_decoder_feed(&decoder, piece, note, log, why);
        in = slice_skip(in, piece.len);
    }
    peer_decoder_fini(&decoder);
    return err;
}

TEST(peer_codec, frames_are_the_bytes_that_etcd_sends)
{
    struct raft_entry noop = {.index = 3, .term = 2};
    const struct raft_message app = {.type = RAFT_MSG_APP,
                                     .to = OTHER,
                                     .from = SELF,
                                     .term = 2,
                                     .log_term = 1,
                                     .index = 2,
                                     .commit = 2,
                                     .entries = &noop,
                                     .entry_count = 1};
    const struct raft_message pre_vote = {
        .type = RAFT_MSG_PRE_VOTE, .to = OTHER, .from = SELF, .term = 2, .log_term = 1, .index = 2};
    struct peer_encoder msgapp = {.kind = PEER_STREAM_MSGAPP};
    struct peer_encoder plain = {.kind = PEER_STREAM_MESSAGE};
    struct buf out = {0};
    peer_encode(&msgapp, &app, &out);
    check_hex(&out, FIRST_APP_HEX);
    buf_reset(&out);
    peer_encode_heartbeat(&msgapp, &out);
    check_hex(&out, "00");
    buf_reset(&out);
    peer_encode_heartbeat(&plain, &out);
    check_hex(&out, HEARTBEAT_HEX);
    buf_reset(&out);
    peer_encode_bare(&pre_vote, &out);
    check_hex(&out, PRE_VOTE_HEX);
    buf_fini(&out);
}

TEST(peer_codec, what_etcd_sends_is_understood)
{
    struct buf log = {0};
    struct buf app = from_hex(FIRST_APP_HEX);
    struct buf vote = from_hex(PRE_VOTE_HEX);
    struct buf heartbeat = from_hex(HEARTBEAT_HEX);
    assert_int_equal(decode(PEER_STREAM_MSGAPP, buf_slice(&app), 7, &log, NULL), ERR_OK);
    assert_int_equal(decode(PEER_STREAM_MESSAGE, buf_slice(&heartbeat), 7, &log, NULL), ERR_OK);
    assert_int_equal(peer_decode_bare(buf_slice(&vote), note, &log, NULL), ERR_OK);
    assert_string_equal(buf_cstr(&log),
                        "MsgApp 8f9316c2be72661a>b8b68a04a918a05e t2 lt1 i2 c2 [2/3 ]\n"
                        "MsgPreVote 8f9316c2be72661a>b8b68a04a918a05e t2 lt1 i2 c0\n");
    buf_fini(&log);
    buf_fini(&app);
    buf_fini(&vote);
    buf_fini(&heartbeat);
}

/* A leader's stream: entries that follow one another are frames 0x01, and a jump is not. */
TEST(peer_codec, entries_that_follow_are_told_with_the_state_that_both_ends_keep)
{
    struct peer_encoder encoder = {.kind = PEER_STREAM_MSGAPP};
    struct buf out = {0};
    struct raft_entry entries[3];
    size_t ends[6];
    for (unsigned i = 0; i < 3; i++) {
        char text[] = {(char)('a' + i), '\0'};
        entries[i] = (struct raft_entry){
            .index = 11 + i, .term = 5, .payload = raft_payload_copy(slice_str(text))};
    }
    struct raft_message m = {
        .type = RAFT_MSG_APP, .to = OTHER, .from = SELF, .term = 5, .log_term = 5, .index = 10};
    const struct {
        raft_index index;
        size_t entry_count;
        size_t first_entry;
        uint8_t frame;
    } steps[] = {{10, 1, 0, 2}, {11, 2, 1, 1}, {13, 0, 0, 1}, {10, 3, 0, 2}, {13, 0, 0, 1}};
    for (unsigned i = 0; i < ARRAY_LEN(steps); i++) {
        size_t start = out.len;
        m.index = steps[i].index;
        m.entries = entries + steps[i].first_entry;
        m.entry_count = steps[i].entry_count;
        m.commit = 9 + i;
        peer_encode(&encoder, &m, &out);
        assert_int_equal(out.data[start], steps[i].frame);
        ends[i] = out.len;
        peer_encode_heartbeat(&encoder, &out);
    }
    for (size_t step = 1; step < 60; step++) {
        struct buf log = {0};
        assert_int_equal(decode(PEER_STREAM_MSGAPP, buf_slice(&out), step, &log, NULL), ERR_OK);
        assert_string_equal(
            buf_cstr(&log),
            "MsgApp 8f9316c2be72661a>b8b68a04a918a05e t5 lt5 i10 c9 [5/11 a]\n"
            "MsgApp 8f9316c2be72661a>b8b68a04a918a05e t5 lt5 i11 c10 [5/12 b] [5/13 c]\n"
            "MsgApp 8f9316c2be72661a>b8b68a04a918a05e t5 lt5 i13 c11\n"
            "MsgApp 8f9316c2be72661a>b8b68a04a918a05e t5 lt5 i10 c12 [5/11 a] [5/12 b] [5/13 c]\n"
            "MsgApp 8f9316c2be72661a>b8b68a04a918a05e t5 lt5 i13 c13\n");
        buf_fini(&log);
    }
    assert_true(ends[0] < ends[4]);
    for (unsigned i = 0; i < 3; i++) {
        raft_payload_unref(&entries[i].payload);
    }
    buf_fini(&out);
}

TEST(peer_codec, every_kind_of_message_comes_back_as_it_went)
{
    struct raft_conf_state conf_state = {.voters = {.count = 2, .ids = {1, 2}}};
    struct raft_snapshot *snapshot = raft_snapshot_new(7, 3, &conf_state, NULL);
    struct raft_entry entries[20];
    struct buf out = {0};
    struct buf sent = {0};
    struct buf got = {0};
    struct peer_encoder encoder = {.kind = PEER_STREAM_MESSAGE};
    for (unsigned i = 0; i < 20; i++) {
        entries[i] = (struct raft_entry){.index = i, .term = 1};
    }
    for (int type = 0; type < RAFT_MSG_COUNT; type++) {
        struct raft_message m = {.type = (enum raft_message_type)type,
                                 .to = 1,
                                 .from = 2,
                                 .term = 3,
                                 .log_term = 4,
                                 .index = 5,
                                 .commit = 6,
                                 .reject = type % 2 == 0,
                                 .reject_hint = 7,
                                 .entries = entries,
                                 .entry_count = type == RAFT_MSG_PROP ? 20 : 0,
                                 .snapshot = type == RAFT_MSG_SNAP ? snapshot : NULL,
                                 .context = SLICE("ctx")};
        note(&sent, &m, 1);
        peer_encode(&encoder, &m, &out);
    }
    assert_int_equal(decode(PEER_STREAM_MESSAGE, buf_slice(&out), 1000, &got, NULL), ERR_OK);
    assert_string_equal(buf_cstr(&got), buf_cstr(&sent));
    raft_snapshot_unref(&snapshot);
    buf_fini(&out);
    buf_fini(&sent);
    buf_fini(&got);
}

TEST(peer_codec, what_makes_no_sense_ends_the_stream)
{
    static const struct {
        enum peer_stream_kind kind;
        const char *hex;
        enum err err;
        const char *why;
    } rows[] = {
        {PEER_STREAM_MSGAPP, "03", ERR_CORRUPT,
         "unknown frame type 3 in the Raft stream from the peer"},
        {PEER_STREAM_MSGAPP, "020000000020000001", ERR_TOO_LARGE,
         "a Raft message of 536870913 bytes from the peer exceeds the size limit"},
        {PEER_STREAM_MSGAPP, "01ffffffffffffffff", ERR_TOO_LARGE,
         "a Raft message of 18446744073709551615 entries from the peer exceeds the entry limit"},
        {PEER_STREAM_MSGAPP, "010000000000000001ffffffffffffffff", ERR_TOO_LARGE,
         "a Raft message of 18446744073709551615 bytes from the peer exceeds the size limit"},
        {PEER_STREAM_MSGAPP, "0100000000000000010000000000000001ff0000000000000000", ERR_CORRUPT,
         "cannot decode a Raft log entry from the peer"},
        {PEER_STREAM_MESSAGE, "ffffffffffffffff", ERR_TOO_LARGE,
         "a Raft message of 18446744073709551615 bytes from the peer exceeds the size limit"},
        {PEER_STREAM_MESSAGE, "0000000000000001ff", ERR_CORRUPT,
         "cannot decode the data from the peer as a Raft message"},
        /* An entry of type 9. */
        {PEER_STREAM_MESSAGE, "000000000000000608033a020809", ERR_CORRUPT,
         "malformed Raft message"},
        /* A message of type 99: later versions may have it. */
        {PEER_STREAM_MESSAGE, "00000000000000020863", ERR_OK, ""},
        /* The length of the second is not here yet. */
        {PEER_STREAM_MESSAGE, "0000000000000002086300", ERR_OK, ""},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct buf bytes = from_hex(rows[i].hex);
        struct buf log = {0};
        struct errbuf why = {""};
        assert_int_equal(decode(rows[i].kind, buf_slice(&bytes), 1000, &log, &why), rows[i].err);
        assert_string_equal(why.text, rows[i].why);
        assert_int_equal(log.len, 0);
        buf_fini(&bytes);
        buf_fini(&log);
    }
}
