/* Bits that flip in database pages which a running member has already read.
 *
 * A seed runs several episodes on three members. Each flips one bit on the leader or a follower, and
 * continues with a random choice of reads, writes, compactions, defragmentations, downloads and
 * restarts, often while a third member needs a snapshot. It checks that:
 *
 *   - no client gets a wrong value, and no successful download is corrupt;
 *   - no wrong row ever has a valid checksum, and no corrupt page reaches another member;
 *   - only the member with the flipped bit exits, and it names the file;
 *   - the lagging member catches up with a few transfers.
 *
 * After an episode the operator repairs the bit. SEED selects the first seed, SEEDS their number, and
 * LOG prints the server logs. SIM_BUG plants a bug. */
#include "cluster_fixture.h"

#include "codec/proto/pb.h"
#include "storage/bolt/bolt_priv.h"

#include "rpc.pb-c.h"
#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define SEEDS 4
#define MEMBERS 3
#define EPISODES 4
#define STEPS 40
#define STEP_NS (20 * NS_PER_MS)
#define PATIENCE_NS (30 * NS_PER_SEC)
#define KEYS 40
#define TRANSFERS_MAX 4
#define DB_PATH "/data/member/snap/db"
#define PAGE_BYTES 4096
#define VALUE_MAX 90000 /* Its leaf is longer than BOLT_COPY_MAX. */
#define NONCE_LEN 4
#define PIECE_BYTES 50000 /* Pieces of a download end inside of pages. */

enum action {
    ACTION_GET,
    ACTION_LIST,
    ACTION_PUT,
    ACTION_COMPACT,
    ACTION_DEFRAGMENT,
    ACTION_DOWNLOAD,
    ACTION_RESTART,
    ACTION_COUNT,
};

/* A snapshot on its way from the victim, read as the Snapshot RPC reads it. */
struct download {
    struct server_pin *pin; /* NULL: there is none. */
    struct bolt_tx *tx;
    struct buf bytes;
};

struct totals {
    unsigned values;
    unsigned exits;
    unsigned downloads;
    unsigned transfers;
};

struct run {
    struct cluster cluster;
    struct sim_rng *rng;
    struct totals *totals;
    unsigned victim;
    bool is_running[MEMBERS]; /* The member has been started, and not been seen to exit. */
    uint64_t flipped_at;      /* This is an offset in the victim's database. */
    unsigned flipped_bit;
    uint8_t flipped_page[PAGE_BYTES];
    unsigned transfers; /* The count starts again in each episode. */
    struct download download;
    uint8_t value[VALUE_MAX];
    struct errbuf failure;
};

#define RUN_FAIL(run, ...)                                                                         \
    ((run)->failure.text[0] == 0 ? errf(&(run)->failure, ERR_INVALID, __VA_ARGS__) : ERR_INVALID)

static bool has_failed(const struct run *run)
{
    return run->failure.text[0] != 0;
}

static unsigned draw(struct run *run, uint64_t limit)
{
    return (unsigned)sim_rng_below(run->rng, limit);
}

static struct sim_host *host_at(struct run *run, unsigned at)
{
    return run->cluster.members[at].host;
}

/* ---- values ---------------------------------------------------------------------------------- */

/* A value starts with a nonce, which with the key determines its length and all other bytes. */
static struct slice value_of(struct run *run, struct slice key, uint32_t nonce)
{
    static const uint32_t lengths[] = {40, 40, 200, 200, 200, 200, 900, 900, 3000, 9000};
    uint32_t state = nonce;
    for (size_t i = 0; i < key.len; i++) {
        state = state * 31 + key.data[i];
    }
    size_t len = nonce % 100 == 0 ? VALUE_MAX : lengths[nonce % ARRAY_LEN(lengths)];
    put_le32(run->value, nonce);
    for (size_t i = NONCE_LEN; i < len; i++) {
        state = state * 1664525 + 1013904223;
        run->value[i] = (uint8_t)('a' + (state >> 28));
    }
    return slice_of(run->value, len);
}

static bool is_right(struct run *run, struct slice key, struct slice value)
{
    return value.len >= NONCE_LEN && slice_eq(value, value_of(run, key, get_le32(value.data)));
}

/* ---- files ----------------------------------------------------------------------------------- */

/* ERR_CORRUPT: a checksum is wrong. ERR_INVALID: a row is wrong although its checksum is right. */
static FALLIBLE check_rows(struct run *run, struct bolt_tx *tx)
{
    struct bolt_bucket *keys = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    TRY(bolt_check(tx, NULL));
    TRY(bolt_bucket(bolt_root(tx), SLICE("key"), &keys));
    bolt_cursor_init(&cursor, keys);
    enum err err = bolt_cursor_first(&cursor, &item);
    for (; err == ERR_OK; err = bolt_cursor_next(&cursor, &item)) {
        struct mvcc_row row;
        if (mvcc_row_parse(item.value, &row) != ERR_OK || !is_right(run, row.key, row.value) ||
            item.key.len != REVISION_LEN || (int64_t)get_be64(item.key.data) != row.mod) {
            return ERR_INVALID;
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static FALLIBLE check_file(struct run *run, struct disk *disk, const char *path)
{
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    TRY(bolt_open(disk, path, &options, &db, NULL));
    struct bolt_tx *tx = bolt_read_begin(db);
    enum err err = check_rows(run, tx);
    bolt_read_end(&tx);
    bolt_close(&db);
    return err;
}

static void check_disks(struct run *run)
{
    for (unsigned at = 0; at < MEMBERS; at++) {
        struct disk *copy = sim_disk_clone(sim_host_disk(host_at(run, at)));
        enum err err = check_file(run, copy, DB_PATH);
        if (err == ERR_INVALID) {
            RUN_FAIL(run, "a wrong row has a valid checksum on m%u", at + 1);
        } else if (err != ERR_OK && at != run->victim) {
            RUN_FAIL(run, "a corrupt page has reached the database of m%u", at + 1);
        }
        sim_disk_free(&copy);
    }
}

static bool read_page(struct disk *disk, uint64_t offset, uint8_t page[PAGE_BYTES])
{
    struct file *file = NULL;
    assert_int_equal(disk_open(disk, DB_PATH, FILE_READ, &file, NULL), ERR_OK);
    enum err err = file_pread_all(file, page, PAGE_BYTES, offset - offset % PAGE_BYTES, NULL);
    file_close(&file);
    return err == ERR_OK;
}

/* The next put rewrites this leaf. */
static uint64_t newest_leaf(struct bolt_tx *tx)
{
    struct bolt_bucket *keys = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("key"), &keys), ERR_OK);
    bolt_cursor_init(&cursor, keys);
    assert_int_equal(bolt_cursor_last(&cursor, &item), ERR_OK);
    return get_le64(cursor.level[cursor.depth - 1].page);
}

/* Returns an offset in a page in use. Most are inside a value, where only a checksum detects corruption. */
static uint64_t choose_offset(struct run *run, struct disk *disk)
{
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    uint8_t page[PAGE_BYTES];
    bool wants_value = draw(run, 4) > 0;
    uint64_t offset = 0;
    assert_int_equal(bolt_open(disk, DB_PATH, &options, &db, NULL), ERR_OK);
    struct bolt_tx *tx = bolt_read_begin(db);
    uint64_t *used = bolt__seen_new(tx);
    assert_int_equal(bolt__reach(tx, false, used), ERR_OK);
    uint64_t leaf = draw(run, 3) == 0 ? newest_leaf(tx) : 0;
    for (bool is_found = false; !is_found;) {
        offset =
            leaf != 0 ? leaf * PAGE_BYTES + draw(run, PAGE_BYTES) : draw(run, bolt_tx_size(tx));
        is_found = bolt__seen_has(used, offset / PAGE_BYTES) && read_page(disk, offset, page) &&
                   (!wants_value || (page[offset % PAGE_BYTES] >> 4) == ('a' >> 4));
    }
    mem_free(used);
    bolt_read_end(&tx);
    bolt_close(&db);
    return offset;
}

static void flip_bit(struct run *run)
{
    struct disk *disk = sim_host_disk(host_at(run, run->victim));
    struct disk *copy = sim_disk_clone(disk);
    run->flipped_at = choose_offset(run, copy);
    run->flipped_bit = draw(run, 8);
    sim_disk_free(&copy);
    assert_true(sim_disk_flip(disk, DB_PATH, run->flipped_at, run->flipped_bit));
    assert_true(read_page(disk, run->flipped_at, run->flipped_page));
}

/* The page may have been freed and reused, or the file replaced. */
static void repair_bit(struct run *run)
{
    struct disk *disk = sim_host_disk(host_at(run, run->victim));
    uint8_t page[PAGE_BYTES];
    if (read_page(disk, run->flipped_at, page) &&
        memcmp(page, run->flipped_page, PAGE_BYTES) == 0) {
        assert_true(sim_disk_flip(disk, DB_PATH, run->flipped_at, run->flipped_bit));
    }
}

/* ---- members --------------------------------------------------------------------------------- */

static void corruption_on_log(void *ctx, const struct sim_member *member, struct slice line)
{
    struct run *run = ctx;
    char text[600];
    snprintf(text, sizeof(text), "%.*s", (int)line.len, (const char *)line.data);
    run->transfers += strstr(text, "\"sending database snapshot\"") != NULL;
    if (strstr(text, "failed to save KV snapshot") != NULL && strstr(text, " page ") != NULL) {
        RUN_FAIL(run, "a corrupt page was sent to %s", sim_host_name(member->host));
    }
    if (getenv("LOG") != NULL) {
        fprintf(stderr, "%.3f %s %.*s", (double)sim_now(run->cluster.sim) / (double)NS_PER_SEC,
                sim_host_name(member->host), (int)line.len, (const char *)line.data);
    }
}

static void note_down(struct run *run, unsigned at)
{
    run->is_running[at] = false;
    if (at == run->victim) {
        run->download.pin = NULL;
        run->download.tx = NULL;
    }
}

static void check_exits(struct run *run)
{
    for (unsigned at = 0; at < MEMBERS; at++) {
        if (!run->is_running[at] || sim_is_up(host_at(run, at))) {
            continue;
        }
        const char *why = sim_host_fatal(host_at(run, at));
        why = why[0] != 0 ? why : run->cluster.members[at].why.text;
        note_down(run, at);
        run->totals->exits++;
        if (at != run->victim || strstr(why, DB_PATH) == NULL) {
            RUN_FAIL(run, "m%u has exited: %s", at + 1, why);
        }
    }
}

static void advance(struct run *run, uint64_t ns)
{
    cluster_run(&run->cluster, ns);
    check_exits(run);
}

static void start_member(struct run *run, unsigned at)
{
    if (!run->is_running[at]) {
        run->is_running[at] = true;
        (void)sim_member_boot(&run->cluster.members[at]);
        check_exits(run);
    }
}

static void kill_member(struct run *run, unsigned at)
{
    if (run->is_running[at]) {
        sim_kill(host_at(run, at), SIM_DEATH_KILL);
        note_down(run, at);
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

struct call {
    struct server_request request;
    struct arena arena;
    struct run *run;
};

static void check_value(struct run *run, const Mvccpb__KeyValue *kv)
{
    run->totals->values++;
    if (!is_right(run, slice_of(kv->key.data, kv->key.len),
                  slice_of(kv->value.data, kv->value.len))) {
        RUN_FAIL(run, "a client got a wrong value");
    }
}

static void check_reply(struct call *call)
{
    bool is_range = call->request.kind == REQUEST_RANGE;
    void *reply = NULL;
    if (pb_decode(&call->arena,
                  is_range ? &etcdserverpb__range_response__descriptor
                           : &etcdserverpb__put_response__descriptor,
                  call->request.reply, &reply, NULL) != ERR_OK) {
        RUN_FAIL(call->run, "a client got a wrong value, which cannot be decoded");
    } else if (is_range) {
        const Etcdserverpb__RangeResponse *range = reply;
        for (size_t i = 0; i < range->n_kvs; i++) {
            check_value(call->run, range->kvs[i]);
        }
    } else if (((const Etcdserverpb__PutResponse *)reply)->prev_kv != NULL) {
        check_value(call->run, ((const Etcdserverpb__PutResponse *)reply)->prev_kv);
    }
}

static void corruption_on_done(struct server_request *request)
{
    struct call *call = CONTAINER_OF(request, struct call, request);
    if (request->status == STATUS_OK &&
        (request->kind == REQUEST_RANGE || request->kind == REQUEST_PUT)) {
        check_reply(call);
    }
    arena_fini(&call->arena);
    mem_free(call);
}

static void submit(struct run *run, unsigned at, enum request_kind kind,
                   const ProtobufCMessage *message)
{
    if (!run->is_running[at]) {
        return;
    }
    struct server *server = cluster_server(&run->cluster, at);
    void *copy = NULL;
    sim_enter(host_at(run, at));
    struct call *call = NEW(struct call);
    arena_init(&call->arena);
    struct slice encoded = pb_encode_arena(message, &call->arena);
    assert_int_equal(pb_decode(&call->arena, message->descriptor, encoded, &copy, NULL), ERR_OK);
    call->run = run;
    call->request = (struct server_request){
        .kind = kind,
        .is_serializable = kind == REQUEST_RANGE || kind == REQUEST_DEFRAGMENT,
        .message = copy,
        .encoded = encoded,
        .arena = &call->arena,
        .started = loop_now(server->loop),
        .done = corruption_on_done,
    };
    server_submit(server, &call->request);
    sim_leave(host_at(run, at));
}

static struct slice draw_key(struct run *run, char text[8])
{
    snprintf(text, 8, "k%02u", draw(run, KEYS) % KEYS);
    return slice_str(text);
}

static void put_key(struct run *run, unsigned at)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    char text[8];
    struct slice key = draw_key(run, text);
    put.key = pb_binary(key);
    put.value = pb_binary(value_of(run, key, draw(run, UINT32_MAX)));
    put.prev_kv = draw(run, 4) == 0;
    submit(run, at, REQUEST_PUT, &put.base);
}

static int64_t revision_at(struct run *run, unsigned at)
{
    return mvcc_revision(cluster_server(&run->cluster, at)->machine->mvcc);
}

/* Half of the reads are of an earlier revision, which may have been compacted. */
static void read_keys(struct run *run, bool is_list)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    char text[8];
    int64_t revision = revision_at(run, run->victim) - draw(run, 100);
    range.key = pb_binary(is_list ? SLICE("k") : draw_key(run, text));
    range.range_end = pb_binary(is_list ? SLICE("l") : SLICE_EMPTY);
    range.revision = draw(run, 2) == 0 && revision > 0 ? revision : 0;
    range.serializable = true;
    submit(run, run->victim, REQUEST_RANGE, &range.base);
}

static void compact(struct run *run, unsigned at)
{
    Etcdserverpb__CompactionRequest compaction = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    compaction.revision = revision_at(run, at) - draw(run, 40);
    if (compaction.revision > 0) {
        submit(run, at, REQUEST_COMPACT, &compaction.base);
    }
}

/* ---- downloads ------------------------------------------------------------------------------- */

static void download_on_pinned(void *ctx, struct bolt_tx *tx)
{
    ((struct download *)ctx)->tx = tx;
}

static void check_download(struct run *run)
{
    struct disk *disk = sim_disk_new();
    assert_int_equal(disk_write_file(disk, "db", buf_slice(&run->download.bytes), NULL), ERR_OK);
    if (check_file(run, disk, "db") != ERR_OK) {
        RUN_FAIL(run, "a successful download is corrupt");
    }
    run->totals->downloads++;
    sim_disk_free(&disk);
}

static void download_step(struct run *run)
{
    struct download *download = &run->download;
    if (download->tx == NULL) {
        return;
    }
    size_t offset = download->bytes.len;
    size_t left = bolt_tx_size(download->tx) - offset;
    size_t len = left < PIECE_BYTES ? left : PIECE_BYTES;
    uint8_t *piece = buf_extend(&download->bytes, len);
    sim_enter(host_at(run, run->victim));
    enum err err = bolt_tx_read_at(download->tx, offset, piece, len, NULL);
    if (err != ERR_OK || len == left) {
        server_pin_end(&download->pin);
        download->tx = NULL;
    }
    sim_leave(host_at(run, run->victim));
    if (err == ERR_OK && len == left) {
        check_download(run);
    }
}

static void download_begin(struct run *run)
{
    struct server *server = cluster_server(&run->cluster, run->victim);
    if (run->download.pin == NULL) {
        buf_reset(&run->download.bytes);
        sim_enter(host_at(run, run->victim));
        run->download.pin = server_pin_begin(server, download_on_pinned, &run->download);
        sim_leave(host_at(run, run->victim));
    }
}

/* ---- episodes -------------------------------------------------------------------------------- */

static void act(struct run *run, enum action action)
{
    Etcdserverpb__DefragmentRequest defragment = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    if (!run->is_running[run->victim] && action != ACTION_RESTART) {
        return;
    }
    switch (action) {
    case ACTION_GET:
    case ACTION_LIST:
        read_keys(run, action == ACTION_LIST);
        break;
    case ACTION_PUT:
        put_key(run, run->victim);
        break;
    case ACTION_COMPACT:
        compact(run, run->victim);
        break;
    case ACTION_DEFRAGMENT:
        submit(run, run->victim, REQUEST_DEFRAGMENT, &defragment.base);
        break;
    case ACTION_DOWNLOAD:
        download_begin(run);
        break;
    case ACTION_RESTART:
        if (draw(run, 10) == 0) {
            kill_member(run, run->victim);
            start_member(run, run->victim);
        }
        break;
    case ACTION_COUNT:
        UNREACHABLE();
    }
}

/* Waits until every running member has the revision of the one that is furthest now. */
static void wait_until_caught_up(struct run *run)
{
    int64_t wanted = 0;
    for (unsigned at = 0; at < MEMBERS; at++) {
        if (run->is_running[at] && at != run->victim && revision_at(run, at) > wanted) {
            wanted = revision_at(run, at);
        }
    }
    mono_ns until = sim_now(run->cluster.sim) + PATIENCE_NS;
    for (unsigned at = 0; at < MEMBERS && !has_failed(run);) {
        if (!run->is_running[at] || revision_at(run, at) >= wanted) {
            at++;
        } else if (sim_now(run->cluster.sim) > until) {
            RUN_FAIL(run, "m%u has not caught up after %u transfers", at + 1, run->transfers);
        } else {
            advance(run, STEP_NS);
        }
    }
}

/* Writes more entries than the Raft log keeps. A compaction leaves free pages for the shrinking. */
static void fill(struct run *run)
{
    for (unsigned i = 0; i < 120; i++) {
        put_key(run, run->cluster.leader);
        if (i % 10 == 9) {
            advance(run, STEP_NS);
        }
    }
    if (draw(run, 3) == 0) {
        compact(run, run->cluster.leader);
    }
    advance(run, 300 * NS_PER_MS);
}

/* A hash reads every page in use. */
static void read_all_pages(struct run *run)
{
    Etcdserverpb__HashRequest hash = ETCDSERVERPB__HASH_REQUEST__INIT;
    submit(run, run->victim, REQUEST_HASH, &hash.base);
    advance(run, STEP_NS);
}

static void run_episode(struct run *run)
{
    struct cluster *cluster = &run->cluster;
    cluster_wait_leader(cluster);
    sim_begin_event(cluster->sim);
    unsigned lagging = cluster->followers[1];
    run->victim = draw(run, 3) > 0 ? cluster->leader : cluster->followers[0];
    if (draw(run, 3) == 0) {
        kill_member(run, lagging);
    }
    fill(run);
    read_all_pages(run);
    if (draw(run, 3) == 0) {
        download_begin(run);
        advance(run, STEP_NS);
        for (unsigned pieces = draw(run, 20); pieces > 0; pieces--) {
            download_step(run);
        }
    }
    flip_bit(run);
    sim_begin_event(cluster->sim);
    run->transfers = 0;
    /* With all actions, the first list would find nearly every flipped bit. */
    unsigned actions = draw(run, 1u << ACTION_COUNT);
    actions &= draw(run, 1u << ACTION_COUNT);
    actions |= draw(run, 2) << ACTION_PUT;
    unsigned return_step = draw(run, STEPS / 2);
    for (unsigned step = 0; step < STEPS && !has_failed(run); step++) {
        sim_begin_event(cluster->sim);
        enum action action = (enum action)draw(run, ACTION_COUNT);
        if (step == return_step) {
            start_member(run, lagging);
        }
        if ((actions >> action & 1) != 0) {
            act(run, action);
        }
        download_step(run);
        advance(run, STEP_NS);
        if (step % 10 == 9) {
            check_disks(run);
        }
    }
    wait_until_caught_up(run);
    if (run->transfers > TRANSFERS_MAX && (actions >> ACTION_RESTART & 1) == 0) {
        RUN_FAIL(run, "%u snapshot transfers were needed", run->transfers);
    }
    run->totals->transfers += run->transfers;
    kill_member(run, run->victim);
    check_disks(run);
    if (!has_failed(run)) {
        unsigned repaired = run->victim;
        repair_bit(run);
        run->victim = MEMBERS;
        check_disks(run);
        start_member(run, repaired);
        wait_until_caught_up(run);
    }
}

static struct run *run_new(uint64_t seed, struct totals *totals)
{
    struct run *run = NEW(struct run);
    cluster_create(&run->cluster, seed, MEMBERS);
    run->rng = sim_rng(run->cluster.sim);
    run->totals = totals;
    run->victim = MEMBERS;
    for (unsigned at = 0; at < MEMBERS; at++) {
        struct sim_member *member = &run->cluster.members[at];
        member->log = corruption_on_log;
        member->log_ctx = run;
        sim_member_flag(member, "--snapshot-count=20");
        sim_member_flag(member, "--snapshot-catchup-entries=5");
        sim_member_flag(member, "--snapshot-catchup-bytes=1");
        sim_member_flag(member, "--backend-shrink-delay=200ms");
        sim_member_flag(member, "--scrub-interval=%s", seed % 5 == 0 ? "2s" : "24h");
        if (seed % 8 != 0) {
            sim_disk_allow_maps(sim_host_disk(member->host));
        }
        start_member(run, at);
        advance(run, draw(run, 100 * NS_PER_MS));
    }
    cluster_wait_leader(&run->cluster);
    advance(run, NS_PER_SEC);
    return run;
}

static void run_free(struct run *run)
{
    for (unsigned at = 0; at < MEMBERS; at++) {
        kill_member(run, at);
    }
    cluster_close(&run->cluster);
    buf_fini(&run->download.bytes);
    mem_free(run);
}

TEST(corruption, a_flipped_bit_is_never_served_laundered_or_spread)
{
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", SEEDS);
    struct totals totals = {0};
    unsigned failures = 0;
    for (uint64_t seed = first; seed < first + count && failures < 10; seed++) {
        struct run *run = run_new(seed, &totals);
        for (unsigned i = 0; i < EPISODES && !has_failed(run); i++) {
            run_episode(run);
        }
        if (has_failed(run)) {
            fprintf(stderr, "seed %" PRIu64 ": %s\n", seed, run->failure.text);
            failures++;
        }
        run_free(run);
    }
    fprintf(stderr, "%u values read, %u exits, %u downloads, %u transfers\n", totals.values,
            totals.exits, totals.downloads, totals.transfers);
    assert_int_equal(failures, 0);
    assert_true(totals.values > 0);
    assert_true(count < 50 || (totals.exits > 0 && totals.downloads > 0 && totals.transfers > 0));
}

TEST(corruption, a_leader_that_cannot_send_its_database_makes_way)
{
    struct totals totals = {0};
    struct run *run = run_new(1, &totals);
    unsigned lagging = run->cluster.followers[0];
    run->victim = run->cluster.leader;
    kill_member(run, lagging);
    fill(run);
    advance(run, 2 * NS_PER_SEC); /* The shrinking ends, so the flipped page stays in use. */
    read_all_pages(run);
    flip_bit(run);
    start_member(run, lagging);
    wait_until_caught_up(run);
    assert_string_equal(run->failure.text, "");
    assert_false(run->is_running[run->victim]);
    assert_in_range(run->transfers, 1, 3);
    run_free(run);
}

TEST(corruption, failing_transfers_back_off_and_succeed_once_the_cause_is_gone)
{
    struct totals totals = {0};
    struct run *run = run_new(1, &totals);
    unsigned lagging = run->cluster.followers[0];
    struct disk *disk = sim_host_disk(host_at(run, lagging));
    kill_member(run, lagging);
    fill(run);
    start_member(run, lagging);
    sim_disk_fail(disk, SIM_OP_WRITE, "/snap/tmp", 1, UINT64_MAX, ERR_NOSPACE);
    advance(run, 30 * NS_PER_SEC);
    assert_in_range(run->transfers, 5, 12);
    sim_disk_heal(disk);
    wait_until_caught_up(run);
    assert_string_equal(run->failure.text, "");
    run_free(run);
}
