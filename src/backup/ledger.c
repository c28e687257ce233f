/* The file consists of 32-byte big-endian records, padded with zeros to a multiple of RESERVED_BYTES:
 *
 *   offset  0                    8                 16                24
 *   header  CRC, notice count    horizon timeline  horizon revision  grace period
 *   notice  snapshot's timeline  its revision      its time          remaining time */
#include "backup/ledger.h"

#include "backup/store.h"
#include "base/digest.h"

/* The header and each notice have this size. */
#define RECORD_BYTES 32
#define CRC_BYTES 4
/* Space for 255 notices. If more do not fit on the volume, all notice periods start again after a restart. */
#define RESERVED_BYTES 8192
#define LEN_MAX ((size_t)16 << 20)
#define ROUND_MS INT64_C(600000)

static int64_t get_duration(const uint8_t *bytes)
{
    uint64_t ms = get_be64(bytes);
    return ms < LEDGER_NOTICE_MS ? (int64_t)ms : LEDGER_NOTICE_MS;
}

/* Rounds up to ROUND_MS, so that a countdown rarely changes the file. */
static void put_duration(uint8_t *bytes, int64_t ms)
{
    put_be64(bytes, (uint64_t)((ms + ROUND_MS - 1) / ROUND_MS * ROUND_MS));
}

/* Returns the CRC of the header, without the CRC field, and of `count` notices. */
static uint32_t checksum(const uint8_t *bytes, size_t count)
{
    return crc32c(0, bytes + CRC_BYTES, (count + 1) * RECORD_BYTES - CRC_BYTES);
}

static bool decode(struct slice in, struct ledger *out)
{
    size_t count = in.len < RECORD_BYTES ? 0 : get_be32(in.data + CRC_BYTES);
    if (count >= in.len / RECORD_BYTES || get_be32(in.data) != checksum(in.data, count)) {
        return false;
    }
    out->timeline = get_be64(in.data + 8);
    out->revision = (int64_t)get_be64(in.data + 16);
    out->grace_ms = get_duration(in.data + 24);
    out->notices = mem_array(count + 1, sizeof(out->notices[0]));
    out->count = count;
    for (size_t i = 0; i < count; i++) {
        const uint8_t *record = in.data + (i + 1) * RECORD_BYTES;
        int64_t revision = (int64_t)get_be64(record + 8);
        out->notices[i].snapshot = (struct backup_file){.timeline = get_be64(record),
                                                        .is_snapshot = true,
                                                        .after = revision,
                                                        .last = revision,
                                                        .ms = (int64_t)get_be64(record + 16)};
        out->notices[i].left_ms = get_duration(record + 24);
    }
    return true;
}

static void encode(const struct ledger *ledger, uint8_t *out)
{
    put_be32(out + CRC_BYTES, (uint32_t)ledger->count);
    put_be64(out + 8, ledger->timeline);
    put_be64(out + 16, (uint64_t)ledger->revision);
    put_duration(out + 24, ledger->grace_ms);
    for (size_t i = 0; i < ledger->count; i++) {
        const struct ledger_notice *notice = &ledger->notices[i];
        uint8_t *record = out + (i + 1) * RECORD_BYTES;
        put_be64(record, notice->snapshot.timeline);
        put_be64(record + 8, (uint64_t)notice->snapshot.last);
        put_be64(record + 16, (uint64_t)notice->snapshot.ms);
        put_duration(record + 24, notice->left_ms);
    }
    put_be32(out, checksum(out, ledger->count));
}

/* Infers the horizon when there is no ledger. Changes are deleted oldest first, so none was deleted after the first
 * change file of the newest timeline. */
static void infer_horizon(const struct backup_folder *folder, struct ledger *out)
{
    for (size_t i = folder->all_count; i-- > 0 && folder->all[i].timeline >= out->timeline;) {
        if (i == folder->all_count - 1 || !folder->all[i].is_snapshot) {
            out->timeline = folder->all[i].timeline;
            out->revision = folder->all[i].after;
        }
    }
}

bool ledger_read(const struct backup_folder *folder, struct ledger *out)
{
    char *path = mem_printf("%s/" LEDGER_NAME, folder->path);
    *out = (struct ledger){0};
    bool is_valid = disk_read_file(folder->disk, path, LEN_MAX, &out->stored, NULL) == ERR_OK &&
                    decode(buf_slice(&out->stored), out);
    mem_free(path);
    if (!is_valid) {
        infer_horizon(folder, out);
    }
    return is_valid;
}

void ledger_fini(struct ledger *ledger)
{
    mem_free(ledger->notices);
    buf_fini(&ledger->stored);
    *ledger = (struct ledger){0};
}

static const char *ledger_path(struct backup_folder *folder)
{
    return arena_printf(&folder->arena, "%s/" LEDGER_NAME, folder->path);
}

FALLIBLE ledger_write(struct ledger *ledger, struct backup_folder *folder, struct errbuf *why)
{
    size_t len = (ledger->count * RECORD_BYTES / RESERVED_BYTES + 1) * RESERVED_BYTES;
    uint8_t *bytes = arena_zalloc(&folder->arena, len);
    struct file *file = NULL;
    encode(ledger, bytes);
    if (slice_eq(slice_of(bytes, len), buf_slice(&ledger->stored))) {
        return ERR_OK;
    }
    buf_reset(&ledger->stored);
    TRY(disk_open(folder->disk, ledger_path(folder), FILE_WRITE | FILE_CREATE, &file, why));
    enum err err = file_pwrite(file, bytes, len, 0, why);
    err = err == ERR_OK ? file_sync(file, why) : err;
    file_close(&file);
    TRY(err);
    buf_append(&ledger->stored, bytes, len);
    return ERR_OK;
}

FALLIBLE ledger_move_horizon(struct ledger *ledger, struct backup_folder *folder, uint64_t timeline,
                             int64_t revision, struct errbuf *why)
{
    /* The horizon is already at or after `revision`. */
    if (ledger_is_before_horizon(ledger, timeline, revision - 1)) {
        return ERR_OK;
    }
    ledger->timeline = timeline;
    ledger->revision = revision;
    if (ledger_write(ledger, folder, NULL) == ERR_OK) {
        return ERR_OK;
    }
    /* Delete the outdated ledger instead of failing. A full copy-on-write file system cannot overwrite a file, and
     * the caller must still be able to delete changes to free space. */
    enum err err = backup_delete(folder->disk, ledger_path(folder), why);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

void ledger_pass_time(struct ledger *ledger, int64_t ms)
{
    ledger->grace_ms = ledger->grace_ms > ms ? ledger->grace_ms - ms : 0;
    for (size_t i = 0; i < ledger->count; i++) {
        int64_t *left_ms = &ledger->notices[i].left_ms;
        *left_ms = *left_ms > ms ? *left_ms - ms : 0;
    }
}

bool ledger_is_before_horizon(const struct ledger *ledger, uint64_t timeline, int64_t revision)
{
    return timeline != ledger->timeline ? timeline < ledger->timeline : revision < ledger->revision;
}

const struct ledger_notice *ledger_find(const struct ledger *ledger, const struct backup_file *file)
{
    for (size_t i = 0; i < ledger->count; i++) {
        if (backup_file_is_same(&ledger->notices[i].snapshot, file)) {
            return &ledger->notices[i];
        }
    }
    return NULL;
}
