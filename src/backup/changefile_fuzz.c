/* Any bytes, as a file and as the records inside of one: what is read is in the order of revisions, and
 * between a beginning and an end. */
#include "backup/changefile.h"
#include "codec/gzip.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum err read_slice(void *ctx, void *data, size_t len, size_t *n_out, struct errbuf *)
{
    struct slice *rest = ctx;
    *n_out = len < rest->len ? len : rest->len;
    if (*n_out > 0) {
        memcpy(data, rest->data, *n_out);
    }
    *rest = slice_skip(*rest, *n_out);
    return ERR_OK;
}

static void read_records(struct slice file)
{
    struct changefile_source source = {.read = read_slice, .ctx = &file, .name = "input"};
    struct changefile_reader *reader = changefile_reader_new(&source);
    struct changefile_record record;
    struct revision last = {0};
    bool is_inside = false;
    enum err err;
    while ((err = changefile_reader_next(reader, &record, NULL)) == ERR_OK) {
        ASSERT(is_inside == (record.kind != CHANGEFILE_BEGIN));
        is_inside = record.kind != CHANGEFILE_END;
        if (record.kind == CHANGEFILE_BEGIN) {
            last = (struct revision){.main = record.point.revision, .sub = UINT32_MAX};
        } else if (record.kind == CHANGEFILE_CHANGE) {
            ASSERT(revision_cmp(last, record.revision) < 0);
            last = record.revision;
        }
    }
    ASSERT(err == ERR_CORRUPT || (err == ERR_EOF && !is_inside));
    changefile_reader_free(&reader);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf file = {0};
    read_records(slice_of(data, size));
    gzip_encode(slice_of(data, size), &file);
    read_records(buf_slice(&file));
    buf_fini(&file);
    return 0;
}
