/* Rights against a simple model, and what a restart finds. */
#include "state/auth/auth.h"

#include "base/mem.h"
#include "sim/env/manual_env.h"
#include "storage/backend/backend.h"

#include "unit.h"

struct world {
    struct manual_env manual;
    char *path;
    struct backend *backend;
    struct auth *auth;
};

static void world_open(struct world *w)
{
    struct errbuf why;
    const struct backend_options options = {
        .env = &w->manual.env, .path = w->path, .no_sync = true};
    assert_int_equal(backend_open(&options, &w->backend, &why), ERR_OK);
    assert_int_equal(auth_open(w->backend, &w->auth, &why), ERR_OK);
}

static void world_init(struct world *w)
{
    *w = (struct world){.path = mem_printf("%s/db", test_dir())};
    manual_env_init(&w->manual, NULL);
    world_open(w);
}

static void world_close(struct world *w)
{
    auth_close(&w->auth);
    backend_close(&w->backend);
}

static void world_fini(struct world *w)
{
    world_close(w);
    mem_free(w->path);
}

static ProtobufCBinaryData bytes_of(struct slice slice)
{
    return (ProtobufCBinaryData){.data = (uint8_t *)(uintptr_t)slice.data, .len = slice.len};
}

/* ---- a model: keys of one or two letters, and of each the two right behind it ------------------
 *
 * Ranges begin and end at such a key or at the one right behind it, and one key ends right behind itself:
 * two ranges are the same when they hold the same of these keys. */

#define KEYS 37
#define BOUNDS 24

static struct slice key_at(size_t at)
{
    static uint8_t keys[KEYS][4];
    static const uint8_t letters[] = {'a', 'b', 'c'};
    size_t which = at / 3; /* a, aa, ab, ac, b, ... */
    size_t len = which % 4 == 0 ? 1 : 2;
    if (at == KEYS - 1) {
        return SLICE("zz"); /* behind all ends */
    }
    keys[at][0] = letters[which / 4];
    keys[at][1] = which % 4 == 0 ? 0 : letters[which % 4 - 1];
    return slice_of(keys[at], len + at % 3);
}

static struct slice any_bound(uint64_t random)
{
    return key_at(random % BOUNDS / 2 * 3 + random % 2);
}

struct model_range {
    struct slice key;
    struct slice end;
};

static struct model_range any_range(uint64_t *seed)
{
    *seed = *seed * 6364136223846793005ULL + 1442695040888963407ULL;
    uint64_t random = *seed >> 33;
    struct slice key = any_bound(random);
    struct slice end = any_bound(random / 32);
    unsigned form = (unsigned)(random / 1024 % 8);
    return (struct model_range){.key = key,
                                .end = form == 0  ? slice_of("", 1)
                                       : form < 3 ? SLICE_EMPTY
                                                  : end};
}

static bool holds(const struct model_range *range, struct slice key)
{
    bool is_open = slice_eq(range->end, slice_of("", 1));
    bool is_one_key = range->end.len == 0 || (!is_open && slice_cmp(range->end, range->key) <= 0);
    return is_one_key
               ? slice_eq(range->key, key)
               : slice_cmp(range->key, key) <= 0 && (is_open || slice_cmp(key, range->end) < 0);
}

static bool model_may(const struct model_range *allowed, size_t count,
                      const struct model_range *wanted)
{
    for (size_t i = 0; i < KEYS; i++) {
        bool is_allowed = !holds(wanted, key_at(i));
        for (size_t k = 0; k < count && !is_allowed; k++) {
            is_allowed = holds(&allowed[k], key_at(i));
        }
        if (!is_allowed) {
            return false;
        }
    }
    return true;
}

TEST(auth, rights_are_those_of_a_simple_model)
{
    struct world w;
    uint64_t seed = 1;
    unsigned counts[2] = {0};
    world_init(&w);
    for (unsigned round = 0; round < 300; round++) {
        struct model_range allowed[12];
        Authpb__Permission permissions[12];
        Authpb__Permission *each[12];
        char *role_names[] = {(char[]){"first"}, (char[]){"second"}};
        size_t count = round % 13;
        for (size_t i = 0; i < count; i++) {
            allowed[i] = any_range(&seed);
            permissions[i] = (Authpb__Permission)AUTHPB__PERMISSION__INIT;
            permissions[i].key = bytes_of(allowed[i].key);
            permissions[i].range_end = bytes_of(allowed[i].end);
            each[i] = &permissions[i];
        }
        backend_begin(w.backend);
        for (size_t i = 0; i < 2; i++) { /* each role has a half */
            Authpb__Role role = AUTHPB__ROLE__INIT;
            role.name = bytes_of(slice_str(role_names[i]));
            role.keypermission = each + i * (count / 2);
            role.n_keypermission = i == 0 ? count / 2 : count - count / 2;
            auth_put_role(w.auth, &role);
        }
        Authpb__User user = AUTHPB__USER__INIT;
        user.name = bytes_of(SLICE("ann"));
        user.roles = role_names;
        user.n_roles = 2;
        auth_put_user(w.auth, &user);
        backend_end(w.backend, round + 1, 1);
        for (unsigned i = 0; i < 100; i++) {
            struct model_range wanted = any_range(&seed);
            bool want = model_may(allowed, count, &wanted);
            counts[want]++;
            assert_int_equal(auth_may(w.auth, auth_user(w.auth, SLICE("ann")), AUTH_ODD_FIRST_KEY,
                                      AUTH_READ, wanted.key, wanted.end),
                             want);
            assert_false(auth_may(w.auth, auth_user(w.auth, SLICE("ann")), AUTH_ODD_FIRST_KEY,
                                  AUTH_WRITE, wanted.key, wanted.end));
        }
    }
    assert_true(counts[0] > 1000 && counts[1] > 1000);
    world_fini(&w);
}

TEST(auth, a_restart_finds_users_roles_and_revision)
{
    struct world w;
    char *roles[] = {(char[]){"root"}};
    Authpb__User user = AUTHPB__USER__INIT;
    world_init(&w);
    assert_int_equal(auth_revision(w.auth), 1);
    user.name = bytes_of(SLICE("root"));
    user.roles = roles;
    user.n_roles = 1;
    backend_begin(w.backend);
    auth_put_user(w.auth, &user);
    auth_enable(w.auth, true);
    auth_count_change(w.auth);
    backend_end(w.backend, 1, 1);
    world_close(&w);
    world_open(&w);
    assert_int_equal(auth_revision(w.auth), 2);
    assert_true(auth_is_enabled(w.auth));
    assert_true(auth_may(w.auth, auth_user(w.auth, SLICE("root")), AUTH_ODD_FIRST_KEY, AUTH_WRITE,
                         SLICE("any"), slice_of("", 1)));
    backend_begin(w.backend);
    auth_delete_user(w.auth, SLICE("root"));
    backend_end(w.backend, 2, 1);
    assert_null(auth_user(w.auth, SLICE("root")));
    world_fini(&w);
}

TEST(auth, a_row_under_another_name_is_corrupt)
{
    static const enum backend_bucket buckets[] = {BUCKET_AUTH_USERS, BUCKET_AUTH_ROLES};
    struct world w;
    struct errbuf why;
    world_init(&w);
    auth_close(&w.auth);
    for (size_t i = 0; i < ARRAY_LEN(buckets); i++) {
        backend_put(w.backend, buckets[i], SLICE("tom"), SLICE("\x0a\x03tim"));
        assert_int_equal(auth_open(w.backend, &w.auth, &why), ERR_CORRUPT);
        backend_delete(w.backend, buckets[i], SLICE("tom"));
    }
    world_fini(&w);
}
