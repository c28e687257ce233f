/* Messages as official members have sent them, captured from 3.4.23, 3.5.36 and 3.6.17: member 7fd8…
 * of a cluster of two, first as its leader, then as a follower, to member 624f…
 *
 * 3.4 and 3.5 write the same bytes, and so does this codec. 3.6 leaves an empty snapshot out and
 * writes a field `vote` (13). */
#include "peer/peer_codec.h"

#include "base/mem.h"

#include "unit.h"

#define LEADER UINT64_C(0x7fd8bbd609f19519)
#define OTHER UINT64_C(0x624f318c691fcf22)
#define IDS "10a29effc8c6b1cca7621899aac6cfe0faaeec7f"

/* What was decoded, as text and encoded again. */
struct taken {
    struct buf decoded;
    struct buf bytes;
    struct peer_encoder encoder; /* of the bytes, when they are a msgapp stream */
    bool is_bare;
};

static void take(void *ctx, const struct raft_message *m, size_t len)
{
    struct taken *taken = ctx;
    assert_true(len > 0);
    assert_true(m->from == LEADER);
    assert_true(m->to == OTHER);
    buf_printf(&taken->decoded, "%s%s term=%llu logterm=%llu index=%llu commit=%llu",
               taken->decoded.len == 0 ? "" : "\n", raft_message_type_name(m->type),
               (unsigned long long)m->term, (unsigned long long)m->log_term,
               (unsigned long long)m->index, (unsigned long long)m->commit);
    if (m->reject) {
        buf_printf(&taken->decoded, " reject, hint=%llu", (unsigned long long)m->reject_hint);
    }
    if (m->context.len > 0) {
        buf_printf(&taken->decoded, " context of %zu", m->context.len);
    }
    for (size_t i = 0; i < m->entry_count; i++) {
        buf_printf(&taken->decoded, " [%llu/%llu of %zu]", (unsigned long long)m->entries[i].term,
                   (unsigned long long)m->entries[i].index,
                   raft_payload_slice(m->entries[i].payload).len);
    }
    if (taken->is_bare) {
        peer_encode_bare(m, &taken->bytes);
    } else {
        peer_encode(&taken->encoder, m, &taken->bytes);
    }
}

static void taken_fini(struct taken *taken)
{
    buf_fini(&taken->decoded);
    buf_fini(&taken->bytes);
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

static void check_hex(const struct buf *bytes, const char *hex)
{
    struct buf text = {0};
    buf_append_hex(&text, buf_slice(bytes));
    assert_string_equal(buf_cstr(&text), hex);
    buf_fini(&text);
}

/* Messages as captured from POST /raft, and behind the length on the message stream. Ids of
 * requests differ. */
TEST(peer_capture, messages_of_official_members_are_understood_and_written_alike)
{
    static const struct {
        const char *from_3_5;
        const char *from_3_6;
        const char *decoded;
    } rows[] = {
        {"0811" IDS "20022801300240004a0a12080a0228001000180050005800",
         "0811" IDS "2002280130024000500058006800", "MsgPreVote term=2 logterm=1 index=2 commit=0"},
        {"0805" IDS "20022801300240004a0a12080a0228001000180050005800",
         "0805" IDS "2002280130024000500058006800", "MsgVote term=2 logterm=1 index=2 commit=0"},
        {"0806" IDS "20032800300040004a0a12080a0228001000180050005800",
         "0806" IDS "2003280030004000500058006800",
         "MsgVoteResp term=3 logterm=0 index=0 commit=0"},
        {"0808" IDS "20022800300040064a0a12080a022800100018005000580062089519a29f41fb2205",
         "0808" IDS "20022800300040065000580062089519a29f4240d8056800",
         "MsgHeartbeat term=2 logterm=0 index=0 commit=6 context of 8"},
        {"0809" IDS "20032800300040004a0a12080a0228001000180050005800",
         "0809" IDS "2003280030004000500058006800",
         "MsgHeartbeatResp term=3 logterm=0 index=0 commit=0"},
        {"0804" IDS "20032800300740004a0a12080a0228001000180050005800",
         "0804" IDS "2003280030074000500058006800", "MsgAppResp term=3 logterm=0 index=7 commit=0"},
        {"0804" IDS "20032803303840004a0a12080a0228001000180050015807",
         "0804" IDS "2003280330384000500158076800",
         "MsgAppResp term=3 logterm=3 index=56 commit=0 reject, hint=7"},
        {"0802" IDS "2000280030003a1e080010001800221622060a0178120179a2060b0886c4ec8ff4d3e88c9501"
         "40004a0a12080a0228001000180050005800",
         "0802" IDS "2000280030003a1e080010001800221622060a0178120179a2060b0886b08392f4d3e88c9501"
         "4000500058006800",
         "MsgProp term=0 logterm=0 index=0 commit=0 [0/0 of 22]"},
        {"080f" IDS "2000280030003a1008001000180022089519a29f41fb220740004a0a12080a02280010001800"
         "50005800",
         "080f" IDS "2000280030003a1008001000180022089519a29f4240d8074000500058006800",
         "MsgReadIndex term=0 logterm=0 index=0 commit=0 [0/0 of 8]"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const char *const sent[] = {rows[i].from_3_5, rows[i].from_3_6};
        for (size_t version = 0; version < ARRAY_LEN(sent); version++) {
            struct buf bytes = from_hex(sent[version]);
            struct taken taken = {.is_bare = true};
            assert_int_equal(peer_decode_bare(buf_slice(&bytes), take, &taken, NULL), ERR_OK);
            assert_string_equal(buf_cstr(&taken.decoded), rows[i].decoded);
            if (version == 0) {
                check_hex(&taken.bytes, sent[version]);
            }
            buf_fini(&bytes);
            taken_fini(&taken);
        }
    }
}

/* The stream of a new leader: the entry that begins its term, then, in the short frames, its name and
 * the cluster's version, Put "foo" "bar", and after each how far is committed. */
TEST(peer_capture, streams_of_official_leaders_are_understood_and_written_alike)
{
    static const struct {
        const char *first;
        const char *first_written; /* by us */
        const char *rest;
        const char *decoded;
    } rows[] = {
        {
            "020000000000000036080310a29effc8c6b1cca7621899aac6cfe0faaeec7f2005280130023a06080010"
            "05180340024a0a12080a0228001000180050005800",
            "020000000000000036080310a29effc8c6b1cca7621899aac6cfe0faaeec7f2005280130023a06080010"
            "05180340024a0a12080a0228001000180050005800",
            "010000000000000001000000000000008f0800100518042286010881b0998ef4d3e88c95011203505554"
            "1a262f302f6d656d626572732f376664386262643630396631393531392f617474726962757465732235"
            "7b226e616d65223a22676f222c22636c69656e7455524c73223a5b22687474703a2f2f3132372e302e30"
            "2e313a3234383133225d7d28003200380048005000580060006800700078008001000000000000000003"
            "0100000000000000010000000000000042080010051805223a0884b0998ef4d3e88c950112035055541a"
            "0a2f302f76657273696f6e2205332e342e30280032003800480050005800600068007000780080010000"
            "000000000000030100000000000000000000000000000004010000000000000000000000000000000501"
            "00000000000000010000000000000022080010051806221a220a0a03666f6f1203626172a2060b0885b0"
            "998ef4d3e88c950100000000000000050100000000000000000000000000000006",
            "MsgApp term=5 logterm=1 index=2 commit=2 [5/3 of 0]\n"
            "MsgApp term=5 logterm=5 index=3 commit=3 [5/4 of 134]\n"
            "MsgApp term=5 logterm=5 index=4 commit=3 [5/5 of 58]\n"
            "MsgApp term=5 logterm=5 index=5 commit=4\n"
            "MsgApp term=5 logterm=5 index=5 commit=5\n"
            "MsgApp term=5 logterm=5 index=5 commit=5 [5/6 of 26]\n"
            "MsgApp term=5 logterm=5 index=6 commit=6",
        },
        {
            "02000000000000002c080310a29effc8c6b1cca7621899aac6cfe0faaeec7f2002280130023a06080010"
            "0218034002500058006800",
            "020000000000000036080310a29effc8c6b1cca7621899aac6cfe0faaeec7f2002280130023a06080010"
            "02180340024a0a12080a0228001000180050005800",
            "01000000000000000100000000000000410800100218042239a2060b0882b08392f4d3e88c9501aa5128"
            "0899aac6cfe0faaeec7f121c0a02676f1216687474703a2f2f3132372e302e302e313a32343831330000"
            "000000000003010000000000000000000000000000000401000000000000000100000000000000200800"
            "100218052218a2060b0883b08392f4d3e88c9501a251070a05332e352e30000000000000000401000000"
            "000000000000000000000000050100000000000000010000000000000022080010021806221a220a0a03"
            "666f6f1203626172a2060b0884b08392f4d3e88c95010000000000000005010000000000000000000000"
            "0000000006",
            "MsgApp term=2 logterm=1 index=2 commit=2 [2/3 of 0]\n"
            "MsgApp term=2 logterm=2 index=3 commit=3 [2/4 of 57]\n"
            "MsgApp term=2 logterm=2 index=4 commit=4\n"
            "MsgApp term=2 logterm=2 index=4 commit=4 [2/5 of 24]\n"
            "MsgApp term=2 logterm=2 index=5 commit=5\n"
            "MsgApp term=2 logterm=2 index=5 commit=5 [2/6 of 26]\n"
            "MsgApp term=2 logterm=2 index=6 commit=6",
        },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char *sent =
            mem_printf("%s00%s", rows[i].first, rows[i].rest); /* a link heartbeat between */
        char *written = mem_printf("%s%s", rows[i].first_written, rows[i].rest);
        struct buf bytes = from_hex(sent);
        struct taken taken = {.encoder.kind = PEER_STREAM_MSGAPP};
        struct peer_decoder decoder;
        peer_decoder_init(&decoder, PEER_STREAM_MSGAPP, OTHER, LEADER);
        assert_int_equal(peer_decoder_feed(&decoder, buf_slice(&bytes), take, &taken, NULL),
                         ERR_OK);
        assert_string_equal(buf_cstr(&taken.decoded), rows[i].decoded);
        check_hex(&taken.bytes, written);
        peer_decoder_fini(&decoder);
        taken_fini(&taken);
        buf_fini(&bytes);
        mem_free(sent);
        mem_free(written);
    }
}
