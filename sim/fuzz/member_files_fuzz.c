/* Any bytes in the small files of a member's directory.
 *
 * Input: a byte that selects the file, and its contents. The target adds the IDs and checksums that the file needs,
 * unless the byte's high bit is set.
 *
 * Properties, beyond those of testbed.h: the member has the keys that it had before, and serves a write. Only the
 * files in which a member records that it must not serve may prevent that, and then it says why. */
#include "testbed.h"

#include "base/digest.h"
#include "state/timeline.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct original {
    struct disk *disk;
    uint64_t cluster_id;
    uint64_t member_id;
};

static void frame_plain(const struct original *original, struct slice contents, struct buf *out)
{
    buf_append_slice(out, contents);
}

/* datadir/state_file.h */
static void frame_state(const struct original *original, struct slice contents, struct buf *out)
{
    put_le64(buf_extend(out, 8), original->cluster_id);
    put_le64(buf_extend(out, 8), original->member_id);
    buf_append_slice(out, contents);
    uint32_t crc = crc32c(0, out->data, out->len);
    put_le32(buf_extend(out, 4), crc);
}

/* docs/internals/formats/times.md */
static void frame_times(const struct original *original, struct slice contents, struct buf *out)
{
    timeline_write_head(original->cluster_id, out);
    for (; contents.len >= 16; contents = slice_skip(contents, 16)) {
        buf_append(out, contents.data, 16);
        put_le32(buf_extend(out, 4), crc32c(0, contents.data, 16));
    }
}

static void frame_scrub(const struct original *original, struct slice contents, struct buf *out)
{
    put_le32(buf_extend(out, 4), crc32c(0, contents.data, contents.len));
    buf_append_slice(out, contents);
}

static void frame_received(const struct original *original, struct slice contents, struct buf *out)
{
    buf_append_slice(out, contents);
    put_be32(buf_extend(out, 4), crc32c(0, contents.data, contents.len));
}

static const struct {
    const char *path;
    void (*frame)(const struct original *original, struct slice contents, struct buf *out);
    bool may_refuse;
} files[] = {
    {"/data/member/times", frame_times, false},
    {"/data/member/scrub", frame_scrub, false},
    {"/data/member/terms", frame_state, true},
    {"/data/member/standing", frame_state, true},
    {"/data/member/received-index", frame_received, true},
    {"/data/member/wal/join", frame_plain, true},
    {"/data/member/host", frame_plain, false},
    {"/data/member/rolled-back", frame_plain, true},
};

static unsigned post(struct testbed *bed, const char *head, const char *body)
{
    return testbed_http(bed, 0, "2379", slice_str(head), slice_str(body))->status;
}

/* A stopped member with some keys. It is made once, and kept until the process exits. */
static const struct original *get_original(void)
{
    static struct original original;
    if (original.disk == NULL) {
        struct testbed *bed = testbed_new();
        testbed_start(bed, 0);
        for (unsigned i = 0; i < 3; i++) {
            ASSERT(post(bed, "POST /v3/kv/put", "{\"key\":\"YQ==\"}") == 200);
        }
        original.cluster_id = server_cluster_id(testbed_server(bed, 0));
        original.member_id = server_member_id(testbed_server(bed, 0));
        testbed_stop(bed, 0);
        original.disk = sim_disk_clone(sim_host_disk(bed->members[0].sim.host));
        testbed_free(&bed);
    }
    return &original;
}

static void use_member(struct testbed *bed, bool may_refuse)
{
    ASSERT(mvcc_revision(testbed_server(bed, 0)->machine->mvcc) == 4);
    ASSERT(post(bed, "POST /v3/kv/put", "{\"key\":\"Yg==\"}") == 200 || may_refuse);
    testbed_run(bed, 1200 * NS_PER_MS,
                NULL); /* a point in time is noted, and the scrub continues */
    ASSERT(post(bed, "POST /v3/kv/compaction", "{\"revision\":3}") == 200 || may_refuse);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const struct original *original = get_original();
    size_t row = (data[0] & 127u) % ARRAY_LEN(files);
    struct buf contents = {0};
    (data[0] < 128 ? files[row].frame : frame_plain)(original, slice_of(data + 1, size - 1),
                                                     &contents);
    struct testbed *bed = testbed_new();
    struct sim_host *host = testbed_host(bed, 0);
    sim_host_restore(host, original->disk);
    ASSERT(disk_write_file(sim_host_disk(host), files[row].path, buf_slice(&contents), NULL) ==
           ERR_OK);
    buf_fini(&contents);
    bed->may_refuse = files[row].may_refuse;
    testbed_flag(bed, "scrub-interval=1s");
    testbed_start(bed, 0);
    if (testbed_server(bed, 0) != NULL) {
        use_member(bed, files[row].may_refuse);
    }
    testbed_free(&bed);
    return 0;
}
