/* Texts for import. Wherever a text is cut into reads, the same records come of it, and the same end.
 * The text's length selects the encoding. */
#include "programs/common/input/records.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct source {
    struct slice text;
    size_t step;
};

static enum err read_step(void *ctx, void *data, size_t len, size_t *count_out, struct errbuf *why)
{
    (void)why;
    struct source *source = ctx;
    size_t take = source->step < len ? source->step : len;
    take = take < source->text.len ? take : source->text.len;
    if (take > 0) {
        memcpy(data, source->text.data, take);
    }
    source->text = slice_skip(source->text, take);
    *count_out = take;
    return ERR_OK;
}

/* All records, each behind its lengths, then the end. */
static void read_all(struct slice text, size_t step, struct buf *out)
{
    struct source source = {.text = text, .step = step};
    enum records_encoding encoding =
        (enum records_encoding)(text.len % (RECORDS_BASE64_VALUES + 1));
    struct records *records = records_new("input", encoding, read_step, &source);
    struct record record;
    struct errbuf why = {{0}};
    enum err err;
    while ((err = records_next(records, &record, &why)) == ERR_OK) {
        ASSERT(record.key.len > 0);
        buf_printf(out, "%zu %zu %d ", record.key.len, record.value.len, record.has_lease);
        buf_append_slice(out, record.key);
        buf_append_slice(out, record.value);
    }
    /* Every failure names a line. */
    ASSERT(err == ERR_EOF || (strncmp(why.text, "input:", 6) == 0 && why.text[6] >= '1'));
    buf_printf(out, "%d %s %d", (int)err, why.text, records_omission(records) != NULL);
    records_free(&records);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf whole = {0};
    struct buf pieces = {0};
    read_all(slice_of(data, size), SIZE_MAX, &whole);
    read_all(slice_of(data, size), size > 1000 ? 97 : 1, &pieces);
    ASSERT(slice_eq(buf_slice(&whole), buf_slice(&pieces)));
    buf_fini(&whole);
    buf_fini(&pieces);
    return 0;
}
