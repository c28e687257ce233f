/* A change file consists of one or more gzip members. Their content is a sequence of records (proto/backup.proto),
 * each prefixed with its length as a varint:
 *
 *     Begin  { Change | Point | Lease | Hash }  End
 *
 * The gzip checksum covers the records. End counts the changes, which proves that none is missing. */
#include "backup/changefile.h"

#include "base/digest.h"
#include "codec/gzip.h"
#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"

#include "backup.pb-c.h"

#include <inttypes.h>

#define FORMAT 1
/* A row has at most the length of a request; no etcd is configured for more than this. */
#define RECORD_LEN_MAX ((size_t)512 << 20)
#define READ_STEP ((size_t)65536)
#define GZIP_FIRST_BYTE 0x1f
#define TIME_MS_MAX (INT64_MAX / 1000000) /* callers convert times to nanoseconds */

/* ---- history checksums ----------------------------------------------------------------------- */

/* The low half is the CRC. The high half identifies the start of the recording and is never 0. */
#define CRC_BITS 32

uint64_t changefile_checksum_start(int64_t revision)
{
    return (uint64_t)(revision % UINT32_MAX + 1) << CRC_BITS;
}

bool changefile_checksums_conflict(uint64_t a, uint64_t b)
{
    return a >> CRC_BITS == b >> CRC_BITS && a != b;
}

/* Extends the CRC half of a history checksum by a change's database key and row. 0 (no checksum) stays 0. */
static uint64_t checksum_add(uint64_t checksum, struct revision revision, bool is_delete,
                             struct slice row)
{
    uint8_t bytes[TOMBSTONE_LEN];
    if (checksum == 0) {
        return 0;
    }
    struct slice name = revision_encode(revision, is_delete, bytes);
    uint32_t crc = crc32c((uint32_t)checksum, name.data, name.len);
    return checksum >> CRC_BITS << CRC_BITS | crc32c(crc, row.data, row.len);
}

/* ---- writing --------------------------------------------------------------------------------- */

struct changefile_writer {
    struct changefile_point users; /* the newest snapshot that changed users or roles */
    struct gzip_writer *gzip;
    struct buf text; /* records not yet compressed */
    struct buf file; /* the compressed output */
    uint64_t len;    /* of all records, uncompressed */
    uint64_t changes;
    uint64_t checksum;
    struct revision last;
};

static void write_record(struct changefile_writer *writer, const Backuppb__Record *record)
{
    size_t size = pb_size(record);
    uint8_t *at = buf_extend(&writer->text, pbwire_varint_size(size) + size);
    at = pbwire_put_varint(at, size);
    pb_put(at, size, record);
    writer->len += size;
    if (writer->text.len >= READ_STEP) {
        gzip_writer_add(writer->gzip, buf_slice(&writer->text), &writer->file);
        buf_reset(&writer->text);
    }
}

struct changefile_writer *changefile_writer_new(const struct changefile_origin *origin,
                                                struct changefile_point begin)
{
    struct changefile_writer *writer = NEW(struct changefile_writer);
    Backuppb__Record record = BACKUPPB__RECORD__INIT;
    Backuppb__Begin head = BACKUPPB__BEGIN__INIT;
    writer->gzip = gzip_writer_new(GZIP_FAST);
    writer->last = (struct revision){.main = begin.revision, .sub = UINT32_MAX};
    head.format = FORMAT;
    writer->checksum = origin->checksum;
    head.cluster_id = origin->cluster_id;
    head.timeline = origin->timeline;
    head.checksum = origin->checksum;
    head.is_after_step = begin.is_after_step;
    head.revision = begin.revision;
    head.time = begin.ms;
    record.begin = &head;
    write_record(writer, &record);
    return writer;
}

void changefile_writer_free(struct changefile_writer **writer)
{
    if (*writer != NULL) {
        gzip_writer_free(&(*writer)->gzip);
        buf_fini(&(*writer)->text);
        buf_fini(&(*writer)->file);
        mem_free(*writer);
        *writer = NULL;
    }
}

void changefile_writer_change(struct changefile_writer *writer, struct revision revision,
                              bool is_delete, struct slice row)
{
    Backuppb__Record record = BACKUPPB__RECORD__INIT;
    Backuppb__Change change = BACKUPPB__CHANGE__INIT;
    ASSERT(revision_cmp(writer->last, revision) < 0);
    writer->last = revision;
    writer->changes++;
    writer->checksum = checksum_add(writer->checksum, revision, is_delete, row);
    change.revision = revision.main;
    change.sub = revision.sub;
    change.is_delete = is_delete;
    change.row = pb_binary(row);
    record.change = &change;
    write_record(writer, &record);
}

void changefile_writer_point(struct changefile_writer *writer, struct changefile_point point)
{
    Backuppb__Record record = BACKUPPB__RECORD__INIT;
    Backuppb__Point message = BACKUPPB__POINT__INIT;
    ASSERT(point.revision >= writer->last.main);
    message.revision = point.revision;
    message.time = point.ms;
    message.compact_revision = point.compact_revision;
    message.is_after_step = point.is_after_step;
    record.point = &message;
    write_record(writer, &record);
}

void changefile_writer_lease(struct changefile_writer *writer, int64_t id, int64_t ttl_s)
{
    Backuppb__Record record = BACKUPPB__RECORD__INIT;
    Backuppb__Lease lease = BACKUPPB__LEASE__INIT;
    lease.id = id;
    lease.ttl = ttl_s;
    record.lease = &lease;
    write_record(writer, &record);
}

void changefile_writer_hash(struct changefile_writer *writer, const struct changefile_hash *hash)
{
    Backuppb__Record record = BACKUPPB__RECORD__INIT;
    Backuppb__Hash message = BACKUPPB__HASH__INIT;
    message.revision = hash->revision;
    message.compact_revision = hash->compact_revision;
    message.hash = hash->hash;
    record.hash = &message;
    write_record(writer, &record);
}

void changefile_writer_users(struct changefile_writer *writer, struct changefile_point snapshot)
{
    writer->users = snapshot;
}

uint64_t changefile_writer_len(const struct changefile_writer *writer)
{
    return writer->len;
}

uint64_t changefile_writer_checksum(const struct changefile_writer *writer)
{
    return writer->checksum;
}

void changefile_writer_finish(struct changefile_writer *writer, struct changefile_point end,
                              struct buf *out)
{
    Backuppb__Record record = BACKUPPB__RECORD__INIT;
    Backuppb__End message = BACKUPPB__END__INIT;
    ASSERT(end.revision >= writer->last.main);
    message.revision = end.revision;
    message.time = end.ms;
    message.compact_revision = end.compact_revision;
    message.is_after_step = end.is_after_step;
    message.changes = writer->changes;
    message.users_revision = writer->users.revision;
    message.users_time = writer->users.ms;
    record.end = &message;
    write_record(writer, &record);
    gzip_writer_add(writer->gzip, buf_slice(&writer->text), &writer->file);
    buf_reset(&writer->text);
    gzip_writer_finish(writer->gzip, &writer->file);
    buf_append_slice(out, buf_slice(&writer->file));
}

/* ---- reading --------------------------------------------------------------------------------- */

struct changefile_reader {
    struct changefile_source source;
    struct file *file; /* the source, if opened by changefile_reader_open() */
    uint64_t offset;
    struct gzip_reader *gzip;
    struct buf in;           /* compressed input */
    size_t in_offset;        /* bytes of `in` passed to gzip */
    struct buf text;         /* decompressed records */
    size_t text_offset;      /* bytes of `text` already returned */
    struct arena arena;      /* of the last record */
    bool is_after_begin;     /* between Begin and End */
    bool is_member_end;      /* the gzip member has ended with a valid checksum */
    bool has_pending_output; /* gzip filled its output, and may have more without new input */
    struct revision last;
    uint64_t changes; /* since Begin */
    uint64_t checksum;
};

struct changefile_reader *changefile_reader_new(const struct changefile_source *source)
{
    struct changefile_reader *reader = NEW(struct changefile_reader);
    reader->source = *source;
    arena_init(&reader->arena);
    reader->gzip = gzip_reader_new();
    reader->is_member_end = true;
    return reader;
}

static enum err read_file(void *ctx, void *data, size_t len, size_t *n_out, struct errbuf *why)
{
    struct changefile_reader *reader = ctx;
    TRY(file_pread(reader->file, data, len, reader->offset, n_out, why));
    reader->offset += *n_out;
    return ERR_OK;
}

FALLIBLE changefile_reader_open(struct disk *disk, const char *path, struct changefile_reader **out,
                                struct errbuf *why)
{
    struct file *file = NULL;
    TRY(disk_open(disk, path, FILE_READ, &file, why));
    struct changefile_source source = {.read = read_file, .name = file->path};
    struct changefile_reader *reader = changefile_reader_new(&source);
    reader->source.ctx = reader;
    reader->file = file;
    *out = reader;
    return ERR_OK;
}

void changefile_reader_free(struct changefile_reader **reader)
{
    if (*reader != NULL) {
        file_close(&(*reader)->file);
        gzip_reader_free(&(*reader)->gzip);
        buf_fini(&(*reader)->in);
        buf_fini(&(*reader)->text);
        arena_fini(&(*reader)->arena);
        mem_free(*reader);
        *reader = NULL;
    }
}

struct slice changefile_reader_rest(const struct changefile_reader *reader)
{
    return slice_skip(buf_slice(&reader->in), reader->in_offset);
}

static FALLIBLE corrupt(const struct changefile_reader *reader, struct errbuf *why, const char *how)
{
    return errf(why, ERR_CORRUPT, "%s: %s", reader->source.name, how);
}

/* Refills `in` if gzip needs input. Returns ERR_EOF at the end of the source, or if data other than gzip follows a
 * complete member in a stream of concatenated backup files. */
static FALLIBLE fill_in(struct changefile_reader *reader, struct errbuf *why)
{
    size_t count = 0;
    if (reader->has_pending_output) {
        return ERR_OK;
    }
    if (reader->in_offset == reader->in.len) {
        buf_reset(&reader->in);
        reader->in_offset = 0;
        TRY(reader->source.read(reader->source.ctx, buf_reserve(&reader->in, READ_STEP), READ_STEP,
                                &count, why));
        reader->in.len = count;
    }
    bool is_foreign_data = reader->file == NULL && reader->is_member_end && reader->in.len > 0 &&
                           reader->in.data[reader->in_offset] != GZIP_FIRST_BYTE;
    return reader->in.len == 0 || is_foreign_data ? ERR_EOF : ERR_OK;
}

/* Decompresses more input into `text`. Returns ERR_EOF if the source ends after a complete file. */
static FALLIBLE fill_text(struct changefile_reader *reader, struct errbuf *why)
{
    size_t consumed = reader->text_offset;
    if (consumed > 0) {
        memmove(reader->text.data, reader->text.data + consumed, reader->text.len - consumed);
        reader->text.len -= consumed;
        reader->text_offset = 0;
    }
    enum err err = fill_in(reader, why);
    if (err == ERR_EOF &&
        (!reader->is_member_end || reader->is_after_begin || reader->text.len > 0)) {
        return corrupt(reader, why, "the file is truncated");
    }
    TRY(err);
    struct slice in = changefile_reader_rest(reader);
    size_t before = in.len;
    size_t len = reader->text.len;
    if (gzip_reader_add(reader->gzip, &in, &reader->text, &reader->is_member_end) != ERR_OK) {
        return corrupt(reader, why, "the file is corrupt, or is not a change file");
    }
    reader->in_offset += before - in.len;
    reader->has_pending_output = reader->text.len - len == GZIP_READER_STEP;
    return ERR_OK;
}

/* Sets *out to the record at `text_offset`. Returns false if it is incomplete, or with *err set if it is invalid. */
static bool peek_record(const struct changefile_reader *reader, struct slice *out, enum err *err)
{
    uint64_t len = 0;
    if (reader->text_offset == reader->text.len) {
        return false;
    }
    const uint8_t *end = reader->text.data + reader->text.len;
    const uint8_t *at = pbwire_get_varint(reader->text.data + reader->text_offset, end, &len, err);
    if (at == NULL) {
        *err = *err == ERR_EOF ? ERR_OK : ERR_CORRUPT;
        return false;
    }
    if (len > RECORD_LEN_MAX) {
        *err = ERR_CORRUPT;
        return false;
    }
    *out = slice_of(at, (size_t)len);
    return (size_t)(end - at) >= len;
}

/* Checks that the time and the revisions of a point are in range. */
static FALLIBLE check_time(const struct changefile_reader *reader,
                           const struct changefile_point *point, struct errbuf *why)
{
    bool is_valid = point->ms >= 0 && point->ms <= TIME_MS_MAX && point->compact_revision >= 0 &&
                    point->compact_revision <= point->revision &&
                    point->revision <= REVISION_MAIN_MAX;
    return is_valid ? ERR_OK : corrupt(reader, why, "a timestamp or revision is out of range");
}

/* Each decode_*() function validates one kind of record against the reader's position, and fills `out`. */
static FALLIBLE decode_begin(struct changefile_reader *reader, const Backuppb__Begin *begin,
                             struct changefile_record *out, struct errbuf *why)
{
    if (begin->format != FORMAT) {
        return errf(why, ERR_CORRUPT,
                    "%s: this release cannot read backup file format %" PRIu32
                    "; use a newer release",
                    reader->source.name, begin->format);
    }
    if (reader->is_after_begin || begin->revision < 0 || begin->revision > REVISION_MAIN_MAX) {
        return corrupt(reader, why, "a header record is invalid");
    }
    reader->is_after_begin = true;
    reader->changes = 0;
    reader->last = (struct revision){.main = begin->revision, .sub = UINT32_MAX};
    out->kind = CHANGEFILE_BEGIN;
    reader->checksum = begin->checksum;
    out->origin = (struct changefile_origin){
        .cluster_id = begin->cluster_id, .timeline = begin->timeline, .checksum = begin->checksum};
    out->point = (struct changefile_point){
        .revision = begin->revision, .ms = begin->time, .is_after_step = begin->is_after_step};
    return check_time(reader, &out->point, why);
}

static FALLIBLE decode_change(struct changefile_reader *reader, const Backuppb__Change *change,
                              struct changefile_record *out, struct errbuf *why)
{
    out->revision = (struct revision){.main = change->revision, .sub = change->sub};
    if (!reader->is_after_begin || change->revision > REVISION_MAIN_MAX ||
        revision_cmp(reader->last, out->revision) >= 0) {
        return corrupt(reader, why, "a change is out of order");
    }
    reader->last = out->revision;
    reader->changes++;
    out->kind = CHANGEFILE_CHANGE;
    out->is_delete = change->is_delete;
    out->row = pb_bytes(change->row);
    reader->checksum = checksum_add(reader->checksum, out->revision, out->is_delete, out->row);
    return ERR_OK;
}

static FALLIBLE decode_point(struct changefile_reader *reader, const Backuppb__Point *point,
                             struct changefile_record *out, struct errbuf *why)
{
    if (!reader->is_after_begin || point->revision < reader->last.main) {
        return corrupt(reader, why, "a timestamp is out of order");
    }
    out->kind = CHANGEFILE_POINT;
    out->point = (struct changefile_point){.revision = point->revision,
                                           .ms = point->time,
                                           .compact_revision = point->compact_revision,
                                           .is_after_step = point->is_after_step};
    return check_time(reader, &out->point, why);
}

static FALLIBLE decode_end(struct changefile_reader *reader, const Backuppb__End *end,
                           struct changefile_record *out, struct errbuf *why)
{
    if (!reader->is_after_begin || end->revision < reader->last.main ||
        end->changes != reader->changes) {
        return corrupt(reader, why, "changes are missing");
    }
    reader->is_after_begin = false;
    out->kind = CHANGEFILE_END;
    out->point = (struct changefile_point){.revision = end->revision,
                                           .ms = end->time,
                                           .compact_revision = end->compact_revision,
                                           .is_after_step = end->is_after_step};
    out->users = (struct changefile_point){.revision = end->users_revision, .ms = end->users_time};
    TRY(check_time(reader, &out->users, why));
    return check_time(reader, &out->point, why);
}

static FALLIBLE read_record(struct changefile_reader *reader, struct slice bytes,
                            struct changefile_record *out, struct errbuf *why)
{
    Backuppb__Record *record = NULL;
    arena_reset(&reader->arena);
    if (pb_decode(&reader->arena, &backuppb__record__descriptor, bytes, &record, NULL) != ERR_OK) {
        return corrupt(reader, why, "a record cannot be read");
    }
    *out = (struct changefile_record){0};
    if (record->begin != NULL) {
        return decode_begin(reader, record->begin, out, why);
    }
    if (record->change != NULL) {
        return decode_change(reader, record->change, out, why);
    }
    if (record->point != NULL) {
        return decode_point(reader, record->point, out, why);
    }
    if (record->end != NULL) {
        return decode_end(reader, record->end, out, why);
    }
    if ((record->lease == NULL && record->hash == NULL) || !reader->is_after_begin) {
        return corrupt(reader, why, "a record has an unknown type");
    }
    if (record->hash != NULL) {
        out->kind = CHANGEFILE_HASH;
        out->hash = (struct changefile_hash){.revision = record->hash->revision,
                                             .compact_revision = record->hash->compact_revision,
                                             .hash = record->hash->hash};
        return ERR_OK;
    }
    out->kind = CHANGEFILE_LEASE;
    out->lease = record->lease->id;
    out->ttl_s = record->lease->ttl;
    return ERR_OK;
}

FALLIBLE changefile_reader_next(struct changefile_reader *reader, struct changefile_record *out,
                                struct errbuf *why)
{
    struct slice bytes;
    enum err err = ERR_OK;
    while (!peek_record(reader, &bytes, &err)) {
        if (err != ERR_OK) {
            return corrupt(reader, why, "a record cannot be read");
        }
        TRY(fill_text(reader, why));
    }
    reader->text_offset = (size_t)(bytes.data - reader->text.data) + bytes.len;
    uint64_t before = reader->checksum;
    TRY(read_record(reader, bytes, out, why));
    out->checksum_before = before;
    out->checksum = reader->checksum;
    /* An End record is returned only after the gzip checksum has been verified. */
    while (out->kind == CHANGEFILE_END && !reader->is_member_end &&
           reader->text_offset == reader->text.len) {
        TRY(fill_text(reader, why));
    }
    return ERR_OK;
}

FALLIBLE changefile_read_end(struct disk *disk, const char *path, struct changefile_record *out,
                             struct errbuf *why)
{
    struct changefile_reader *reader = NULL;
    struct changefile_record first;
    struct changefile_record record;
    TRY(changefile_reader_open(disk, path, &reader, why));
    enum err err = changefile_reader_next(reader, &first, why);
    err = err == ERR_EOF ? corrupt(reader, why, "the file is empty") : err;
    while (err == ERR_OK && (err = changefile_reader_next(reader, &record, why)) == ERR_OK) {
        if (record.kind == CHANGEFILE_END) {
            *out = record;
            out->origin = first.origin;
        }
    }
    changefile_reader_free(&reader);
    return err == ERR_EOF ? ERR_OK : err;
}
