/* Leases and their store on a database in the test's directory, for the unit tests. */
#ifndef STATE_LEASE_LEASE_FIXTURE_H
#define STATE_LEASE_LEASE_FIXTURE_H

#include "base/mem.h"
#include "sim/env/manual_env.h"
#include "state/lease/lease.h"
#include "state/lease/lease_check_fixture.h"
#include "state/lease/lease_open_fixture.h"
#include "state/mvcc/mvcc.h"
#include "unit.h"

#define S NS_PER_SEC

struct fixture {
    struct manual_env manual;
    struct backend *backend;
    struct mvcc *mvcc;
    struct lessor *lessor;
    char *path;
    uint64_t index;
    uint64_t now;
};

static inline void open_all(struct fixture *f)
{
    struct errbuf why = {.text = ""};
    manual_env_init(&f->manual, NULL);
    struct backend_options backend = {.env = &f->manual.env, .path = f->path, .no_sync = true};
    assert_int_equal(backend_open(&backend, &f->backend, &why), ERR_OK);
    struct lessor_options options = {.backend = f->backend, .seed = 1};
    assert_int_equal(lessor_open(&options, &f->lessor, &why), ERR_OK);
    struct mvcc_options mvcc = {
        .backend = f->backend,
        .hooks = {.ctx = f->lessor, .attach = lessor_attach},
    };
    assert_int_equal(mvcc_open(&mvcc, &f->mvcc, &why), ERR_OK);
    lessor_advance(f->lessor, f->now);
}

static inline void close_all(struct fixture *f)
{
    lessor_check(f->lessor);
    mvcc_close(&f->mvcc);
    lessor_close(&f->lessor);
    backend_close(&f->backend);
}

static inline void setup(struct fixture *f)
{
    *f = (struct fixture){.path = mem_printf("%s/db", test_dir()), .now = 100 * S};
    open_all(f);
}

static inline void teardown(struct fixture *f)
{
    close_all(f);
    mem_free(f->path);
}

static inline void restart(struct fixture *f)
{
    close_all(f);
    open_all(f);
}

static inline void begin(struct fixture *f)
{
    backend_begin(f->backend);
}

static inline void end(struct fixture *f)
{
    backend_end(f->backend, ++f->index, 1);
}

static inline void advance(struct fixture *f, uint64_t ns)
{
    f->now += ns;
    lessor_advance(f->lessor, f->now);
}

static inline enum err try_grant(struct fixture *f, lease_id id, int64_t ttl, int64_t *granted)
{
    begin(f);
    enum err err = lessor_grant(f->lessor, id, ttl, granted);
    end(f);
    return err;
}

static inline void grant(struct fixture *f, lease_id id, int64_t ttl)
{
    int64_t granted;
    assert_int_equal(try_grant(f, id, ttl, &granted), ERR_OK);
}

static inline void revoke(struct fixture *f, lease_id id)
{
    begin(f);
    lessor_revoke(f->lessor, id);
    end(f);
}

static inline void checkpoint(struct fixture *f, lease_id id, int64_t left)
{
    begin(f);
    lessor_checkpoint(f->lessor, id, left, false);
    end(f);
}

static inline void put(struct fixture *f, const char *key, lease_id lease)
{
    begin(f);
    mvcc_begin(f->mvcc);
    mvcc_put(f->mvcc, slice_str(key), SLICE("v"), lease);
    mvcc_end(f->mvcc);
    end(f);
}

static inline bool append_key(void *ctx, struct slice key)
{
    struct buf *out = ctx;
    buf_append_slice(out, key);
    buf_append_byte(out, ' ');
    return true;
}

#define assert_keys(f, id, want)                                                                   \
    do {                                                                                           \
        struct buf keys_ = {0};                                                                    \
        lessor_keys((f)->lessor, id, SLICE_EMPTY, append_key, &keys_);                             \
        assert_string_equal(buf_cstr(&keys_), want);                                               \
        buf_fini(&keys_);                                                                          \
    } while (0)

static inline struct lease_info info_of(struct fixture *f, lease_id id)
{
    struct lease_info info;
    assert_true(lessor_get(f->lessor, id, &info));
    return info;
}

static inline int64_t remaining(struct fixture *f, lease_id id)
{
    struct lease_info info = info_of(f, id);
    return lessor_remaining_s(f->lessor, &info);
}

static inline enum lease_renewal renew(struct fixture *f, lease_id id)
{
    int64_t ttl;
    return lessor_renew(f->lessor, id, &ttl);
}

/* Everything that is over, whatever the window. */
static inline size_t expire_all(struct fixture *f, lease_id *out, size_t max)
{
    size_t count = 0;
    while (count < max && lessor_due(f->lessor) <= f->now) {
        lessor_step(f->lessor);
        count += lessor_expire(f->lessor, SIZE_MAX, out + count, max - count);
    }
    return count;
}

#endif
