/* member/index, damaged in any way.
 *
 * Input: a mode, and changes of three bytes each to the file of a small store: an offset (u16) and a byte to XOR it with.
 * Bit 0 of the mode repairs the checksums afterwards, bit 1 makes each change insert its byte, and bit 2 remove one.
 *
 * Properties: the machine always loads, and removes the file. With any damage that the checksums cover, it has the state
 * that it had before. A forged file can lie about the rows, but gives an index and leases whose invariants hold, and
 * that can be saved and loaded again. */
#include "machine/machine.h"

#include "base/digest.h"
#include "sim/env/manual_env.h"
#include "state/lease/lease_check_fixture.h"
#include "state/mvcc/mvcc_check_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define BLOCK_HEAD 8

struct host {
    struct manual_env manual;
    struct machine *machine;
};

struct original {
    struct disk *disk;
    struct buf file;
};

static void ignore_compacted(void *ctx, int64_t revision)
{
}

static void ignore_wake(void *ctx)
{
}

static void host_open(struct host *host, struct disk *disk)
{
    struct errbuf why;
    manual_env_init(&host->manual, disk);
    const struct machine_options options = {
        .env = &host->manual.env,
        .version = "3.7.0",
        .member_dir = "",
        .compact_batch_limit = 1000,
        .hooks = {.compacted = ignore_compacted, .watch_wake = ignore_wake}};
    const struct backend_options database = {.env = &host->manual.env, .path = "/db"};
    host->machine = machine_new(&options);
    ASSERT(machine_open(host->machine, &database, &why) == ERR_OK);
    ASSERT(machine_load_document(host->machine, SLICE_EMPTY, &why) == ERR_OK);
    ASSERT(machine_load(host->machine, &why) == ERR_OK);
    ASSERT(!disk_exists(disk, "/index"));
    lessor_check(host->machine->lessor);
}

/* Returns the file that a clean stop saves. */
static void host_close(struct host *host, struct buf *file_out)
{
    manual_settle(&host->manual);
    machine_save_index(host->machine);
    machine_free(&host->machine);
    ASSERT(disk_read_file(host->manual.env.disk, "/index", SIZE_MAX, file_out, NULL) == ERR_OK);
}

/* Keys with one and several revisions, a deleted one, and some with a lease. Made once, and kept. */
static const struct original *get_original(void)
{
    static const char keys[] = "abacdbbe";
    static struct original original;
    struct host host;
    int64_t ttl;
    if (original.disk != NULL) {
        return &original;
    }
    original.disk = sim_disk_new();
    host_open(&host, original.disk);
    struct machine *machine = host.machine;
    backend_begin(machine->backend);
    ASSERT(lessor_grant(machine->lessor, 7, 60, &ttl) == ERR_OK);
    for (size_t i = 0; keys[i] != 0; i++) {
        struct slice key = slice_of(&keys[i], 1);
        mvcc_begin(machine->mvcc);
        if (i == 5) {
            mvcc_delete(machine->mvcc, &(struct key_range){.kind = KEY_ONE, .from = key});
        } else {
            mvcc_put(machine->mvcc, key, SLICE("value"), keys[i] > 'c' ? 7 : 0);
        }
        mvcc_end(machine->mvcc);
    }
    backend_end(machine->backend, 1, 1);
    host_close(&host, &original.file);
    return &original;
}

static void damage(struct buf *file, uint8_t mode, struct slice changes)
{
    for (; changes.len >= 3 && file->len > 0; changes = slice_skip(changes, 3)) {
        size_t at = get_le16(changes.data) % file->len;
        if ((mode & 2) != 0) {
            buf_append_byte(file, 0);
            memmove(file->data + at + 1, file->data + at, file->len - at - 1);
            file->data[at] = changes.data[2];
        } else if ((mode & 4) != 0) {
            memmove(file->data + at, file->data + at + 1, --file->len - at);
        } else {
            file->data[at] ^= changes.data[2];
        }
    }
}

/* A block after the first absorbs the bytes that were inserted or removed. */
static void repair(struct buf *file, size_t original_len, bool resizes_leases)
{
    for (size_t at = 0, block = 0; file->len - at >= BLOCK_HEAD; block++) {
        uint32_t len = get_le32(file->data + at);
        len += block == (resizes_leases ? 2 : 1) ? (uint32_t)(file->len - original_len) : 0;
        if (len > file->len - at - BLOCK_HEAD) {
            return;
        }
        put_le32(file->data + at, len);
        put_le32(file->data + at + 4, crc32c(0, file->data + at + BLOCK_HEAD, len));
        at += BLOCK_HEAD + len;
    }
}

/* Returns what follows the block with the fingerprint of the database. */
static struct slice contents_of(const struct buf *file)
{
    return slice_skip(buf_slice(file), BLOCK_HEAD + get_le32(file->data));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const struct original *original = get_original();
    struct disk *disk = sim_disk_clone(original->disk);
    bool is_forged = (data[0] & 1) != 0;
    struct buf file = {0};
    struct buf saved = {0};
    struct buf saved_again = {0};
    struct host host;
    buf_append_slice(&file, buf_slice(&original->file));
    damage(&file, data[0], slice_of(data + 1, size - 1));
    if (is_forged) {
        repair(&file, original->file.len, (data[0] & 8) != 0);
    }
    ASSERT(disk_write_file(disk, "/index", buf_slice(&file), NULL) == ERR_OK);
    host_open(&host, disk);
    if (!is_forged) {
        mvcc_check(host.machine->mvcc);
    }
    host_close(&host, &saved);
    ASSERT(is_forged || slice_eq(contents_of(&saved), contents_of(&original->file)));
    host_open(&host, disk);
    host_close(&host, &saved_again);
    ASSERT(saved.len == saved_again.len);
    buf_fini(&file);
    buf_fini(&saved);
    buf_fini(&saved_again);
    sim_disk_free(&disk);
    return 0;
}
