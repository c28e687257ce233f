/* The receiver of snapshots, with a sender that damages, interrupts, resumes and repeats its transfers.
 *
 * Input: operations of four bytes (enum operation, a 16-bit number, a byte) on a valid transfer and two connections.
 *
 * Properties: Raft hears of a snapshot only when its file is on disk, is the one that was sent, and passes the check of
 * a database; an undamaged transfer succeeds; no temporary file stays behind. */
#include "peer/peer_fixture.h"

#include "peer/peer_codec.h"
#include "peer/peers_priv.h"
#include "sim/env/sim.h"
#include "storage/bolt/bolt.h"

#include <inttypes.h>
#include <stdio.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define OPERATIONS_MAX 40
#define INDEX 77

enum operation {
    OP_FLIP,   /* changes a byte of the transfer, before any of it is sent */
    OP_CUT,    /* shortens it, likewise */
    OP_BEGIN,  /* a new request */
    OP_RESUME, /* a request for the rest */
    OP_QUERY,  /* GET: how much has arrived */
    OP_SEND,
    OP_END,
    OP_BREAK,
    OP_WAIT,
    OP_FAIL, /* a disk operation */
    OP_COUNT,
};

struct connection {
    struct sock *sock;
    size_t at; /* in the transfer */
};

struct sender {
    struct peer_world *world;
    struct buf transfer;
    struct connection connections[2];
    bool has_begun;
};

/* It is made once, and kept until the process exits. */
static struct slice valid_transfer(void)
{
    static struct buf transfer;
    if (transfer.len > 0) {
        return buf_slice(&transfer);
    }
    const struct raft_conf_state conf = {.voters = {.count = 2, .ids = {0xa1, 0xa2}}};
    struct raft_message message = {.type = RAFT_MSG_SNAP,
                                   .to = peer_world_id(1),
                                   .from = peer_world_id(0),
                                   .term = 3,
                                   .snapshot = raft_snapshot_new(INDEX, 3, &conf, NULL)};
    buf_extend(&transfer, 8);
    peer_encode_bare(&message, &transfer);
    put_be64(transfer.data, transfer.len - 8);
    raft_snapshot_unref(&message.snapshot);

    struct disk *disk = sim_disk_new();
    const struct bolt_options options = {0};
    struct bolt *db = NULL;
    struct bolt_tx *tx = NULL;
    struct bolt_bucket *bucket = NULL;
    struct buf file = {0};
    struct errbuf why;
    ASSERT(bolt_open(disk, "/db", &options, &db, &why) == ERR_OK);
    ASSERT(bolt_write_begin(db, &tx, &why) == ERR_OK);
    ASSERT(bolt_bucket_create(bolt_root(tx), SLICE("meta"), &bucket) == ERR_OK);
    ASSERT(bolt_put(bucket, SLICE("consistent_index"), SLICE("\0\0\0\0\0\0\0\x4d")) == ERR_OK);
    ASSERT(bolt_commit(&tx, &why) == ERR_OK);
    bolt_close(&db);
    ASSERT(disk_read_file(disk, "/db", SIZE_MAX, &file, &why) == ERR_OK);
    buf_append_slice(&transfer, buf_slice(&file));
    buf_fini(&file);
    sim_disk_free(&disk);
    return buf_slice(&transfer);
}

/* ---- the receiver's disk --------------------------------------------------------------------- */

static void check_received(struct sender *sender)
{
    struct peer_host *host = &sender->world->hosts[1];
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    struct buf file = {0};
    struct errbuf why;
    char path[32];
    if (host->snapshot_index == 0) {
        return;
    }
    snprintf(path, sizeof(path), "/%016" PRIx64 ".snap.db", host->snapshot_index);
    host->snapshot_index = 0;
    sim_disk_spare(host->disk, true);
    ASSERT(disk_read_file(host->disk, path, SIZE_MAX, &file, &why) == ERR_OK);
    /* A sender may end the body early, if only unused pages follow. */
    ASSERT(
        slice_starts(slice_skip(buf_slice(&sender->transfer), 8 + get_be64(sender->transfer.data)),
                     buf_slice(&file)));
    ASSERT(bolt_open(host->disk, path, &options, &db, &why) == ERR_OK);
    struct bolt_tx *tx = bolt_read_begin(db);
    ASSERT(bolt_check(tx, &why) == ERR_OK);
    bolt_read_end(&tx);
    bolt_close(&db);
    sim_disk_spare(host->disk, false);
    buf_fini(&file);
}

static void check_name(const char *name, void *)
{
    ASSERT(strncmp(name, "tmp", 3) != 0);
}

/* ---- the sender ------------------------------------------------------------------------------ */

static void discard_response(struct sock *sock, void *)
{
    uint8_t bytes[1024];
    size_t len = 0;
    if (sock_read(sock, bytes, sizeof(bytes), &len) != ERR_OK) {
        sock_want_read(sock, false);
    }
}

static void sender_on_connected(struct sock *sock, const struct errbuf *, void *ctx)
{
    static const struct sock_handler handler = {.readable = discard_response};
    ((struct connection *)ctx)->sock = sock;
    sock_set_handler(sock, &handler, NULL);
}

/* A socket has room for a whole transfer. */
static void write_bytes(struct connection *connection, struct slice bytes)
{
    const struct iov iov = {bytes.data, bytes.len};
    size_t len = 0;
    if (connection->sock != NULL && sock_writev(connection->sock, &iov, 1, &len) != ERR_OK) {
        sock_close(&connection->sock);
    }
}

static void begin(struct sender *sender, struct connection *connection, const char *method,
                  unsigned id, size_t from, bool resumes)
{
    struct buf head = {0};
    sock_close(&connection->sock);
    net_connect(sender->world->hosts[0].env->net, "10.0.0.2", "2380", sender_on_connected,
                connection);
    peer_world_run(sender->world, 300 * NS_PER_US);
    buf_printf(&head, "%s /raft/snapshot?transfer=%x", method, id);
    if (resumes) {
        buf_printf(&head, "&from=%zu", from);
    }
    buf_append_str(&head,
                   " HTTP/1.1\r\nHost: a2\r\nX-Server-From: a1\r\nX-Server-Version: 3.6.0\r\n"
                   "X-Min-Cluster-Version: 3.0.0\r\nX-Etcd-Cluster-ID: c1\r\n"
                   "Transfer-Encoding: chunked\r\n\r\n");
    write_bytes(connection, buf_slice(&head));
    buf_fini(&head);
    uint64_t head_len = sender->transfer.len < 8 ? 0 : 8 + get_be64(sender->transfer.data);
    connection->at = resumes ? (size_t)head_len + from : 0;
    sender->has_begun = true;
}

static void send_chunk(struct sender *sender, struct connection *connection, size_t len)
{
    char size[24];
    size_t left = connection->at < sender->transfer.len ? sender->transfer.len - connection->at : 0;
    len = len < left ? len : left;
    if (len > 0) {
        snprintf(size, sizeof(size), "%zx\r\n", len);
        write_bytes(connection, slice_str(size));
        write_bytes(connection, slice_of(sender->transfer.data + connection->at, len));
        write_bytes(connection, SLICE("\r\n"));
        connection->at += len;
    }
}

static void end_body(struct connection *connection)
{
    write_bytes(connection, SLICE("0\r\n\r\n"));
    connection->at = SIZE_MAX;
}

static void operate(struct sender *sender, enum operation operation, size_t number, uint8_t byte)
{
    struct connection *connection = &sender->connections[byte & 1];
    struct peer_host *receiver = &sender->world->hosts[1];
    switch (operation) {
    case OP_FLIP:
        if (!sender->has_begun) {
            sender->transfer.data[number % sender->transfer.len] ^= byte;
        }
        return;
    case OP_CUT:
        if (!sender->has_begun) {
            sender->transfer.len = 1 + number % sender->transfer.len;
        }
        return;
    case OP_BEGIN:
    case OP_RESUME:
    case OP_QUERY:
        begin(sender, connection, operation == OP_QUERY ? "GET" : "POST", byte >> 1 & 3, number,
              operation == OP_RESUME);
        break;
    case OP_SEND:
        send_chunk(sender, connection, number);
        break;
    case OP_END:
        send_chunk(sender, connection, number);
        end_body(connection);
        break;
    case OP_BREAK:
        sock_close(&connection->sock);
        break;
    case OP_WAIT:
        sim_env_delay_jobs(receiver->env, byte * 10 * NS_PER_US);
        for (unsigned i = 0; i < PEER_HOSTS; i++) {
            sim_env_advance(sender->world->hosts[i].env, number * 2 * NS_PER_MS);
        }
        break;
    case OP_FAIL:
        sim_disk_heal(receiver->disk);
        sim_disk_fail(receiver->disk, (SIM_OPS_CHANGING & ~SIM_OP_UNLINK) | SIM_OP_READ, NULL,
                      1 + number % 16, 1, ERR_IO);
        break;
    case OP_COUNT:
        UNREACHABLE();
    }
    peer_world_run(sender->world, (byte & 128) != 0 ? 100 * NS_PER_US : 400 * NS_PER_US);
    check_received(sender);
}

/* Whatever has happened before. */
static void check_valid_transfer_succeeds(struct sender *sender)
{
    struct peer_host *receiver = &sender->world->hosts[1];
    struct connection *connection = &sender->connections[0];
    sock_close(&sender->connections[0].sock);
    sock_close(&sender->connections[1].sock);
    sim_disk_heal(receiver->disk);
    sim_env_delay_jobs(receiver->env, 0);
    sim_env_hasten_jobs(receiver->env, 0);
    peer_world_run(sender->world, 600 * NS_PER_US);
    check_received(sender);
    buf_reset(&sender->transfer);
    buf_append_slice(&sender->transfer, valid_transfer());
    begin(sender, connection, "POST", 0, 0, false);
    send_chunk(sender, connection, SIZE_MAX);
    end_body(connection);
    peer_world_run(sender->world, 600 * NS_PER_US);
    ASSERT(receiver->snapshot_index == INDEX);
    check_received(sender);
    sock_close(&connection->sock);
    ASSERT(peers_is_idle(receiver->peers));
    ASSERT(disk_list(receiver->disk, "/", check_name, NULL, NULL) == ERR_OK);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct sender sender = {.world = peer_world_new()};
    /* so that this one can be resumed */
    sender.world->hosts[1].peers->snapshot_resume_bytes_min = 1024;
    buf_append_slice(&sender.transfer, valid_transfer());
    for (size_t i = 0; i + 4 <= size && i < 4 * OPERATIONS_MAX; i += 4) {
        operate(&sender, (enum operation)(data[i] % OP_COUNT), get_le16(data + i + 1), data[i + 3]);
    }
    check_valid_transfer_succeeds(&sender);
    buf_fini(&sender.transfer);
    peer_world_free(&sender.world);
    return 0;
}
