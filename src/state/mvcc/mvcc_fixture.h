/* A store on a database in the test's directory, for the unit tests. */
#ifndef STATE_MVCC_MVCC_FIXTURE_H
#define STATE_MVCC_MVCC_FIXTURE_H

#include "base/mem.h"
#include "sim/env/manual_env.h"
#include "state/mvcc/mvcc.h"
#include "unit.h"

struct fixture {
    struct manual_env manual;
    struct backend *backend;
    struct mvcc *store;
    char *path;
    uint64_t index;
    int64_t compacted; /* by the hook */
};

static inline void on_compacted(void *ctx, int64_t revision)
{
    ((struct fixture *)ctx)->compacted = revision;
}

static inline FALLIBLE try_open(struct fixture *f, struct errbuf *why)
{
    manual_env_init(&f->manual, NULL);
    struct backend_options backend = {.env = &f->manual.env, .path = f->path, .no_sync = true};
    TRY(backend_open(&backend, &f->backend, why));
    struct mvcc_options options = {
        .backend = f->backend,
        .hooks = {.ctx = f, .compacted = on_compacted},
        .compact_batch_limit = 4,
    };
    enum err checked = mvcc_try_open(f->backend, why);
    enum err err = mvcc_open(&options, &f->store, why);
    assert_int_equal(checked, err);
    if (err != ERR_OK) {
        backend_close(&f->backend);
    }
    return err;
}

static inline void open_all(struct fixture *f)
{
    struct errbuf why = {.text = ""};
    if (try_open(f, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
}

static inline void close_all(struct fixture *f)
{
    mvcc_close(&f->store);
    backend_close(&f->backend);
}

static inline void setup(struct fixture *f)
{
    *f = (struct fixture){.path = mem_printf("%s/db", test_dir())};
    open_all(f);
}

static inline void teardown(struct fixture *f)
{
    close_all(f);
    mem_free(f->path);
}

static inline void begin(struct fixture *f)
{
    backend_begin(f->backend);
    mvcc_begin(f->store);
}

static inline int64_t end(struct fixture *f)
{
    int64_t revision = mvcc_end(f->store);
    backend_end(f->backend, ++f->index, 1);
    return revision;
}

static inline int64_t put(struct fixture *f, const char *key, const char *value)
{
    begin(f);
    mvcc_put(f->store, slice_str(key), slice_str(value), 0);
    return end(f);
}

static inline int64_t delete (struct fixture *f, const char *key)
{
    struct key_range range = key_range_of(slice_str(key), SLICE_EMPTY);
    begin(f);
    mvcc_delete(f->store, &range);
    return end(f);
}

static inline bool value_is(struct fixture *f, const char *key, int64_t at, const char *want)
{
    struct key_range range = key_range_of(slice_str(key), SLICE_EMPTY);
    struct mvcc_read read;
    struct mvcc_row row;
    struct slice raw;
    assert_int_equal(mvcc_read_open(f->store, &range, at, &read), ERR_OK);
    bool is_there = mvcc_read_next(&read, &raw);
    bool is_same = is_there == (want != NULL);
    if (is_there && is_same) {
        assert_int_equal(mvcc_row_parse(raw, &row), ERR_OK);
        is_same = slice_eq_str(row.value, want);
    }
    mvcc_read_close(&read);
    return is_same;
}

static inline void compact(struct fixture *f, int64_t at)
{
    assert_int_equal(mvcc_compact(f->store, at), ERR_OK);
    while (mvcc_compact_step(f->store) >= 0) {
    }
}

struct counted {
    struct revision last;
    size_t rows;
    size_t deletes;
    size_t stop_after;
};

static inline bool count_row(void *ctx, struct revision rev, bool is_delete, struct slice row)
{
    struct counted *counted = ctx;
    assert_true(revision_cmp(rev, counted->last) > 0);
    assert_true(row.len > 0);
    counted->last = rev;
    counted->rows++;
    counted->deletes += is_delete;
    return counted->rows != counted->stop_after;
}

#endif
