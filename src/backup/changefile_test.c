#include "backup/changefile.h"

#include "env/posix/posix.h"
#include "unit.h"

#define CLUSTER 0xabcdef

static const struct changefile_point begin = {.revision = 10, .ms = 1000};

static struct buf make_file(int64_t first, int64_t last, size_t row_len)
{
    struct changefile_point point = {.revision = first - 1, .ms = 1000 * (first - 1)};
    struct changefile_writer *writer =
        changefile_writer_new(&(struct changefile_origin){.cluster_id = CLUSTER}, point);
    struct buf row = {0};
    struct buf out = {0};
    memset(buf_extend(&row, row_len), 'x', row_len);
    for (int64_t i = first; i <= last; i++) {
        changefile_writer_change(writer, (struct revision){.main = i}, false, buf_slice(&row));
        changefile_writer_change(writer, (struct revision){.main = i, .sub = 1}, true, SLICE("k"));
    }
    changefile_writer_lease(writer, 7, 60);
    point = (struct changefile_point){.revision = last, .ms = 1000 * last};
    changefile_writer_finish(writer, point, &out);
    changefile_writer_free(&writer);
    buf_fini(&row);
    return out;
}

struct text {
    struct slice rest;
    size_t step;
};

static enum err read_text(void *ctx, void *data, size_t len, size_t *n_out, struct errbuf *)
{
    struct text *text = ctx;
    len = len < text->step ? len : text->step;
    *n_out = len < text->rest.len ? len : text->rest.len;
    memcpy(data, text->rest.data, *n_out);
    text->rest = slice_skip(text->rest, *n_out);
    return ERR_OK;
}

/* Reads all records. Returns how it ended. */
static enum err read_all(struct slice file, size_t step, uint64_t *changes_out, size_t *rest_out)
{
    struct text text = {.rest = file, .step = step};
    struct changefile_source source = {.read = read_text, .ctx = &text, .name = "text"};
    struct changefile_reader *reader = changefile_reader_new(&source);
    struct changefile_record record;
    struct errbuf why = {{0}};
    enum err err;
    *changes_out = 0;
    while ((err = changefile_reader_next(reader, &record, &why)) == ERR_OK) {
        *changes_out += record.kind == CHANGEFILE_CHANGE;
    }
    *rest_out = changefile_reader_rest(reader).len + text.rest.len;
    changefile_reader_free(&reader);
    return err;
}

TEST(changefile, gives_back_what_was_written)
{
    struct changefile_writer *writer =
        changefile_writer_new(&(struct changefile_origin){.cluster_id = CLUSTER}, begin);
    struct buf file = {0};
    struct changefile_record record;
    changefile_writer_change(writer, (struct revision){.main = 11}, false, SLICE("row"));
    changefile_writer_change(writer, (struct revision){.main = 11, .sub = 1}, true, SLICE("gone"));
    changefile_writer_point(writer, (struct changefile_point){.revision = 11, .ms = 1100});
    changefile_writer_lease(writer, 7, 60);
    changefile_writer_hash(
        writer, &(struct changefile_hash){.revision = 11, .compact_revision = 3, .hash = 99});
    changefile_writer_finish(writer, (struct changefile_point){.revision = 12, .ms = 1200}, &file);
    changefile_writer_free(&writer);

    struct text text = {.rest = buf_slice(&file), .step = 5};
    struct changefile_source source = {.read = read_text, .ctx = &text, .name = "text"};
    struct changefile_reader *reader = changefile_reader_new(&source);
    assert_int_equal(changefile_reader_next(reader, &record, NULL), ERR_OK);
    assert_int_equal(record.kind, CHANGEFILE_BEGIN);
    assert_int_equal(record.origin.cluster_id, CLUSTER);
    assert_int_equal(record.point.revision, 10);
    assert_int_equal(record.point.ms, 1000);
    assert_int_equal(changefile_reader_next(reader, &record, NULL), ERR_OK);
    assert_int_equal(record.kind, CHANGEFILE_CHANGE);
    assert_int_equal(record.revision.main, 11);
    assert_false(record.is_delete);
    assert_true(slice_eq_str(record.row, "row"));
    assert_int_equal(changefile_reader_next(reader, &record, NULL), ERR_OK);
    assert_int_equal(record.revision.sub, 1);
    assert_true(record.is_delete);
    assert_int_equal(changefile_reader_next(reader, &record, NULL), ERR_OK);
    assert_int_equal(record.kind, CHANGEFILE_POINT);
    assert_int_equal(record.point.ms, 1100);
    assert_int_equal(changefile_reader_next(reader, &record, NULL), ERR_OK);
    assert_int_equal(record.kind, CHANGEFILE_LEASE);
    assert_int_equal(record.lease, 7);
    assert_int_equal(record.ttl_s, 60);
    assert_int_equal(changefile_reader_next(reader, &record, NULL), ERR_OK);
    assert_int_equal(record.kind, CHANGEFILE_HASH);
    assert_int_equal(record.hash.compact_revision, 3);
    assert_int_equal(record.hash.hash, 99);
    assert_int_equal(changefile_reader_next(reader, &record, NULL), ERR_OK);
    assert_int_equal(record.kind, CHANGEFILE_END);
    assert_int_equal(record.point.revision, 12);
    assert_int_equal(changefile_reader_next(reader, &record, NULL), ERR_EOF);
    changefile_reader_free(&reader);
    buf_fini(&file);
}

TEST(changefile, joined_files_are_one_and_something_else_may_follow)
{
    struct buf file = make_file(11, 500, 300);
    struct buf more = make_file(501, 502, 300000);
    uint64_t changes = 0;
    size_t rest = 0;
    buf_append_slice(&file, buf_slice(&more));
    for (size_t step = 1000; step < 100000; step = 3 * step + 1) {
        assert_int_equal(read_all(buf_slice(&file), step, &changes, &rest), ERR_EOF);
        assert_int_equal(changes, 2 * 492);
        assert_int_equal(rest, 0);
    }
    buf_append_str(&file, "a database");
    assert_int_equal(read_all(buf_slice(&file), 100, &changes, &rest), ERR_EOF);
    assert_int_equal(changes, 2 * 492);
    assert_int_equal(rest, 10);
    buf_fini(&file);
    buf_fini(&more);
}

TEST(changefile, a_cut_or_a_flipped_bit_is_damage)
{
    struct buf file = make_file(11, 40, 10);
    uint64_t changes = 0;
    size_t rest = 0;
    for (size_t len = 1; len < file.len; len++) {
        assert_int_equal(read_all(slice_of(file.data, len), 1000, &changes, &rest), ERR_CORRUPT);
    }
    for (size_t i = 10; i < file.len; i++) {
        file.data[i] ^= 1;
        assert_int_equal(read_all(buf_slice(&file), 1000, &changes, &rest), ERR_CORRUPT);
        file.data[i] ^= 1;
    }
    buf_fini(&file);
}
