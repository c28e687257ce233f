/* Whole databases from member to member. */
#include "peer/peer_fixture.h"

#include "net/client/http_client.h"
#include "peer/peer_codec.h"
#include "peer/peers_priv.h"
#include "sim/env/sim.h"
#include "storage/bolt/bolt.h"

#include "unit.h"

#include <stdio.h>

#define ROWS 20000
#define INDEX 77
#define RECEIVED "/000000000000004d.snap.db"

struct sender {
    struct peer_world *w;
    struct bolt *db;
    struct bolt_tx *tx;
    struct raft_snapshot *snapshot;
    unsigned done;
    bool is_sent;
};

static void on_done(void *ctx, bool is_sent)
{
    struct sender *sender = ctx;
    sender->done++;
    sender->is_sent = is_sent;
}

/* With a row more, of `len` bytes. */
static void sender_init_large(struct sender *sender, size_t extra)
{
    struct errbuf why;
    struct bolt_tx *tx;
    struct bolt_bucket *bucket;
    struct buf large = {0};
    const struct bolt_options options = {0};
    const struct raft_conf_state conf = {.voters = {.count = 1, .ids = {0xa1}}};
    *sender = (struct sender){.w = peer_world_new()};
    assert_int_equal(bolt_open(sender->w->hosts[0].disk, "/db", &options, &sender->db, &why),
                     ERR_OK);
    assert_int_equal(bolt_write_begin(sender->db, &tx, &why), ERR_OK);
    assert_int_equal(bolt_bucket_create(bolt_root(tx), SLICE("key"), &bucket), ERR_OK);
    for (unsigned i = 0; i < ROWS; i++) {
        char row[80];
        snprintf(row, sizeof(row), "%079u", i);
        assert_int_equal(bolt_put(bucket, slice_of(row, 79), slice_of(row, 79)), ERR_OK);
    }
    if (extra > 0) {
        memset(buf_extend(&large, extra), 'x', extra);
        assert_int_equal(bolt_put(bucket, SLICE("large"), buf_slice(&large)), ERR_OK);
    }
    assert_int_equal(bolt_commit(&tx, &why), ERR_OK);
    buf_fini(&large);
    sender->tx = bolt_read_begin(sender->db);
    sender->snapshot = raft_snapshot_new(INDEX, 3, &conf, NULL);
    peer_world_add(sender->w, 0, 1);
    peer_world_add(sender->w, 1, 0);
    peer_world_run(sender->w, 10 * NS_PER_MS);
}

static void sender_init(struct sender *sender)
{
    sender_init_large(sender, 0);
}

static void sender_fini(struct sender *sender)
{
    bolt_read_end(&sender->tx);
    bolt_close(&sender->db);
    raft_snapshot_unref(&sender->snapshot);
    peer_world_free(&sender->w);
}

static struct raft_message message_of(const struct sender *sender)
{
    return (struct raft_message){.type = RAFT_MSG_SNAP,
                                 .to = peer_world_id(1),
                                 .from = peer_world_id(0),
                                 .term = 3,
                                 .snapshot = sender->snapshot};
}

static bool send(struct sender *sender)
{
    struct raft_message message = message_of(sender);
    return peers_send_snapshot(sender->w->hosts[0].peers, &message, sender->tx, on_done, sender);
}

static void count_name(const char *, void *ctx)
{
    ++*(size_t *)ctx;
}

static size_t files_of(struct disk *disk)
{
    size_t count = 0;
    assert_int_equal(disk_list(disk, "/", count_name, &count, NULL), ERR_OK);
    return count;
}

static void check_received(struct disk *disk)
{
    struct errbuf why;
    struct bolt *db = NULL;
    struct bolt_bucket *bucket;
    struct slice value;
    char row[80];
    const struct bolt_options options = {.read_only = true};
    assert_int_equal(bolt_open(disk, RECEIVED, &options, &db, &why), ERR_OK);
    struct bolt_tx *tx = bolt_read_begin(db);
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("key"), &bucket), ERR_OK);
    for (unsigned i = 0; i < ROWS; i += 999) {
        snprintf(row, sizeof(row), "%079u", i);
        assert_int_equal(bolt_get(bucket, slice_of(row, 79), &value), ERR_OK);
    }
    bolt_read_end(&tx);
    bolt_close(&db);
}

TEST(peer_snapshot, a_database_arrives_whole_before_its_message)
{
    struct sender sender;
    sender_init(&sender);
    struct peer_host *to = &sender.w->hosts[1];
    assert_true(send(&sender));
    assert_int_equal(sender.done, 0);
    for (unsigned i = 0; i < 1000 && sender.done == 0; i++) {
        assert_true(to->snapshot_index == 0 || disk_exists(to->disk, RECEIVED));
        peer_world_run(sender.w, NS_PER_MS);
    }
    assert_int_equal(sender.done, 1);
    assert_true(sender.is_sent);
    assert_int_equal(to->snapshot_index, INDEX);
    assert_int_equal(files_of(to->disk), 1);
    check_received(to->disk);
    assert_true(peers_is_idle(to->peers));
    assert_true(peers_is_idle(sender.w->hosts[0].peers));
    sender_fini(&sender);
}

TEST(peer_snapshot, what_breaks_off_leaves_nothing_and_may_come_again)
{
    struct sender sender;
    sender_init(&sender);
    struct peer_host *to = &sender.w->hosts[1];
    assert_true(send(&sender));
    peer_world_run(sender.w, 2 * NS_PER_MS);
    assert_int_equal(sender.done, 0);
    peer_world_cut(sender.w, 1);
    peer_world_run(sender.w, 100 * NS_PER_MS);
    assert_int_equal(sender.done, 1);
    assert_false(sender.is_sent);
    assert_int_equal(to->snapshot_index, 0);
    assert_int_equal(files_of(to->disk), 0);
    assert_true(send(&sender));
    peer_world_run(sender.w, NS_PER_SEC);
    assert_int_equal(sender.done, 2);
    assert_true(sender.is_sent);
    check_received(to->disk);
    sender_fini(&sender);
}

#define ARRIVING "/tmp1.snap.db"

/* Until so much of the file has come. */
static void run_until_arrived(struct sender *sender, uint64_t bytes)
{
    struct disk *disk = sender->w->hosts[1].disk;
    struct file_info info = {0};
    for (unsigned i = 0; i < 100000 && info.size < bytes; i++) {
        peer_world_run(sender->w, 100 * NS_PER_US);
        if (disk_exists(disk, ARRIVING)) {
            assert_int_equal(disk_stat(disk, ARRIVING, &info, NULL), ERR_OK);
        }
    }
    assert_true(info.size >= bytes);
    assert_int_equal(sender->done, 0);
}

TEST(peer_snapshot, a_large_one_goes_on_where_its_connection_broke)
{
    struct sender sender;
    sender_init_large(&sender, 24 << 20);
    struct peer_host *to = &sender.w->hosts[1];
    assert_true(send(&sender));
    for (uint64_t arrived = 17; arrived < 26; arrived += 4) {
        run_until_arrived(&sender, arrived << 20);
        peer_world_cut(sender.w, 1);
    }
    for (unsigned i = 0; i < 1000 && sender.done == 0; i++) {
        peer_world_run(sender.w, 10 * NS_PER_MS);
    }
    assert_int_equal(sender.done, 1);
    assert_true(sender.is_sent);
    assert_int_equal(to->snapshot_index, INDEX);
    assert_int_equal(files_of(to->disk), 1);
    check_received(to->disk);
    assert_true(peers_is_idle(to->peers));
    sender_fini(&sender);
}

TEST(peer_snapshot, the_time_for_the_verification_grows_with_the_database)
{
    struct sender sender;
    sender_init_large(&sender, 24 << 20);
    struct peer_host *to = &sender.w->hosts[1];
    assert_true(send(&sender));
    run_until_arrived(&sender, bolt_tx_size(sender.tx) - (2 << 20));
    sim_env_delay_jobs(to->env, 700 * NS_PER_SEC);
    peer_world_run(sender.w, 603 * NS_PER_SEC);
    assert_int_equal(sender.done, 0);
    peer_world_run(sender.w, 30 * NS_PER_SEC);
    assert_int_equal(sender.done, 1);
    assert_false(sender.is_sent);
    sim_env_delay_jobs(to->env, 0);
    peer_world_run(sender.w, 100 * NS_PER_SEC);
    sender_fini(&sender);
}

TEST(peer_snapshot, the_removal_of_a_frozen_receiver_ends_the_transfer)
{
    struct sender sender;
    sender_init(&sender);
    assert_true(send(&sender));
    run_until_arrived(&sender, 1);
    sender.w->hosts[1].is_paused = true;
    peers_remove(sender.w->hosts[0].peers, peer_world_id(1));
    peer_world_run(sender.w, 100 * NS_PER_MS);
    assert_int_equal(sender.done, 1);
    assert_false(sender.is_sent);
    sender.w->hosts[1].is_paused = false;
    peer_world_run(sender.w, NS_PER_SEC);
    sender_fini(&sender);
}

TEST(peer_snapshot, what_has_come_is_kept_for_a_sender_that_is_away_and_not_for_ever)
{
    struct sender sender;
    sender_init_large(&sender, 24 << 20);
    struct peer_host *to = &sender.w->hosts[1];
    assert_true(send(&sender));
    run_until_arrived(&sender, 17 << 20);
    peer_world_stop(sender.w, 0);
    peer_world_run(sender.w, PEER_SNAPSHOT_RESUME_NS / 2);
    assert_int_equal(files_of(to->disk), 1);
    assert_false(peers_is_idle(to->peers));
    peer_world_run(sender.w, PEER_SNAPSHOT_RESUME_NS);
    assert_int_equal(files_of(to->disk), 0);
    assert_int_equal(to->snapshot_index, 0);
    assert_true(peers_is_idle(to->peers));
    peer_world_boot(sender.w, 0);
    sender_fini(&sender);
}

TEST(peer_snapshot, a_receiver_that_was_started_anew_has_nothing_to_go_on_with)
{
    struct sender sender;
    sender_init_large(&sender, 24 << 20);
    assert_true(send(&sender));
    run_until_arrived(&sender, 17 << 20);
    peer_world_stop(sender.w, 1);
    peer_world_run(sender.w, NS_PER_SEC);
    assert_int_equal(sender.done, 0);
    peer_world_boot(sender.w, 1);
    peer_world_run(sender.w, NS_PER_SEC);
    assert_int_equal(sender.done, 1);
    assert_false(sender.is_sent);
    sender_fini(&sender);
}

static void set_index(struct sender *sender, uint64_t index)
{
    struct errbuf why;
    struct bolt_tx *tx;
    struct bolt_bucket *meta;
    uint8_t bytes[8];
    put_be64(bytes, index);
    bolt_read_end(&sender->tx);
    assert_int_equal(bolt_write_begin(sender->db, &tx, &why), ERR_OK);
    assert_int_equal(bolt_bucket_ensure(bolt_root(tx), SLICE("meta"), &meta), ERR_OK);
    assert_int_equal(bolt_put(meta, SLICE("consistent_index"), slice_of(bytes, 8)), ERR_OK);
    assert_int_equal(bolt_commit(&tx, &why), ERR_OK);
    sender->tx = bolt_read_begin(sender->db);
}

/* A member that took it could not start again before it has the entries in between. */
TEST(peer_snapshot, a_database_that_is_ahead_of_its_message_is_refused)
{
    struct sender sender;
    sender_init(&sender);
    const struct peer_host *to = &sender.w->hosts[1];
    for (uint64_t index = INDEX + 1; index >= INDEX; index--) {
        sender.done = 0;
        set_index(&sender, index);
        assert_true(send(&sender));
        for (unsigned i = 0; i < 1000 && sender.done == 0; i++) {
            peer_world_run(sender.w, NS_PER_MS);
        }
        assert_int_equal(sender.done, 1);
        assert_int_equal(sender.is_sent, index == INDEX);
        assert_int_equal(files_of(to->disk), index == INDEX ? 1 : 0);
    }
    sender_fini(&sender);
}

TEST(peer_snapshot, a_disk_without_room_refuses_it)
{
    struct sender sender;
    sender_init(&sender);
    struct peer_host *to = &sender.w->hosts[1];
    sim_disk_fail(to->disk, SIM_OP_WRITE, NULL, 3, UINT64_MAX, ERR_NOSPACE);
    assert_true(send(&sender));
    peer_world_run(sender.w, NS_PER_SEC);
    assert_int_equal(sender.done, 1);
    assert_false(sender.is_sent);
    assert_int_equal(to->snapshot_index, 0);
    assert_int_equal(files_of(to->disk), 0);
    sender_fini(&sender);
}

TEST(peer_snapshot, a_member_that_stops_tells_both_ways)
{
    struct sender sender;
    sender_init(&sender);
    assert_true(send(&sender));
    peer_world_run(sender.w, 2 * NS_PER_MS);
    peers_stop(sender.w->hosts[0].peers);
    peer_world_run(sender.w, 10 * NS_PER_MS);
    assert_int_equal(sender.done, 1);
    assert_false(sender.is_sent);
    assert_false(send(&sender));
    assert_true(peers_is_idle(sender.w->hosts[0].peers));
    sender_fini(&sender);
}

/* ---- hostile senders ------------------------------------------------------------------------- */

struct response {
    unsigned status;
    struct buf text;
    bool is_over;
};

static void on_head(struct http_call *, unsigned status, void *ctx)
{
    ((struct response *)ctx)->status = status;
}

static void on_body(struct http_call *, struct slice bytes, void *ctx)
{
    buf_append_slice(&((struct response *)ctx)->text, bytes);
}

static void on_end(struct http_call *, enum err err, const char *, void *ctx)
{
    assert_int_equal(err, ERR_OK);
    ((struct response *)ctx)->is_over = true;
}

static void post(struct peer_world *w, struct slice body, struct response *response)
{
    static const struct http_call_handler handler = {
        .head = on_head, .body = on_body, .end = on_end};
    const struct http_field fields[] = {{SLICE("X-Server-From"), SLICE("a1")},
                                        {SLICE("X-Server-Version"), SLICE("3.6.0")},
                                        {SLICE("X-Min-Cluster-Version"), SLICE("3.0.0")},
                                        {SLICE("X-Etcd-Cluster-Id"), SLICE("c1")}};
    struct http_call_options options = {.url = "http://10.0.0.2:2380",
                                        .method = "POST",
                                        .path = "/raft/snapshot",
                                        .fields = fields,
                                        .field_count = ARRAY_LEN(fields),
                                        .body = body,
                                        .handler = &handler,
                                        .ctx = response};
    struct http_client *client = http_client_new(w->hosts[0].env, w->hosts[0].loop);
    http_call_start(client, &options);
    peer_world_run(w, 100 * NS_PER_MS);
    assert_true(response->is_over);
    http_client_free(&client);
}

static void put_message(struct buf *out, const struct raft_message *message)
{
    struct buf bare = {0};
    peer_encode_bare(message, &bare);
    put_be64(buf_extend(out, 8), bare.len);
    buf_append_slice(out, buf_slice(&bare));
    buf_fini(&bare);
}

TEST(peer_snapshot, nonsense_is_refused_with_etcds_words)
{
    struct sender sender;
    sender_init(&sender);
    struct raft_message snap = message_of(&sender);
    struct raft_message other = {.type = RAFT_MSG_HEARTBEAT, .to = 0xa2, .from = 0xa1, .term = 1};
    struct buf bodies[5] = {0};
    static const struct {
        unsigned status;
        const char *text;
    } rows[] = {
        {400, "failed to decode raft message (unexpected EOF)\n"},
        {400, "failed to decode raft message (error reading a large message)\n"},
        {400, "wrong raft message type\n"},
        {400, "failed to decode raft message (unexpected EOF)\n"},
        {500, "failed to save KV snapshot ("},
    };
    buf_append_str(&bodies[0], "abc");
    put_be64(buf_extend(&bodies[1], 8), UINT64_MAX);
    put_message(&bodies[2], &other);
    put_message(&bodies[3], &snap);
    bodies[3].len--;
    put_message(&bodies[4], &snap);
    memset(buf_extend(&bodies[4], 100000), 'x', 100000);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct response response = {0};
        post(sender.w, buf_slice(&bodies[i]), &response);
        assert_int_equal(response.status, rows[i].status);
        assert_memory_equal(buf_cstr(&response.text), rows[i].text, strlen(rows[i].text));
        assert_int_equal(files_of(sender.w->hosts[1].disk), 0);
        buf_fini(&response.text);
        buf_fini(&bodies[i]);
    }
    assert_int_equal(sender.w->hosts[1].snapshot_index, 0);
    assert_true(peers_is_idle(sender.w->hosts[1].peers));
    sender_fini(&sender);
}
