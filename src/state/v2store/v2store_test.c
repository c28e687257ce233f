/* Expected texts are what etcd 3.4.23 returns for the same requests. */
#include "state/v2store/v2store.h"

#include "unit.h"

#include "base/mem.h"
#include "state/v2store/v2store_check_fixture.h"

#include <inttypes.h>

#define SECOND ((int64_t)1000000000)
#define NOW (1795257621 * SECOND) /* 2026-11-21T10:40:21Z */

typedef void change_fn(struct v2store *store, const struct v2_change *change,
                       struct v2_outcome *out);

/* What a client would read. Static storage until the next call. */
static const char *format_outcome(struct v2_outcome *outcome)
{
    static struct buf text;
    buf_reset(&text);
    if (outcome->error != V2_OK) {
        v2_outcome_write_error(outcome, SLICE("/1"), &text);
    } else {
        v2_event_write(outcome->event, SLICE("/1"), &text);
        v2_event_unref(&outcome->event);
        assert_null(outcome->event);
    }
    v2_outcome_fini(outcome);
    return buf_cstr(&text);
}

static const char *do_change(struct v2store *store, change_fn *fn, struct v2_change change)
{
    struct v2_outcome outcome = {0};
    change.now = NOW;
    change.expires_at = change.expires_at == 0 ? V2_PERMANENT : change.expires_at;
    fn(store, &change, &outcome);
    v2store_check(store);
    return format_outcome(&outcome);
}

#define DO(store, what, path_, ...)                                                                \
    do_change(store, v2store_##what, (struct v2_change){.path = SLICE(path_), __VA_ARGS__})

static const char *get(struct v2store *store, const char *path, bool is_recursive)
{
    static struct buf text;
    struct v2_outcome outcome = {0};
    struct v2_read read = {.path = slice_str(path),
                           .is_recursive = is_recursive,
                           .is_sorted = true,
                           .prefix = SLICE("/1"),
                           .now = NOW};
    buf_reset(&text);
    v2store_get(store, &read, &outcome, &text);
    if (outcome.error != V2_OK) {
        return format_outcome(&outcome);
    }
    v2_outcome_fini(&outcome);
    return buf_cstr(&text);
}

TEST(v2store, files_are_set_read_and_deleted)
{
    struct v2store *store = v2store_new(1);
    assert_string_equal(DO(store, set, "/1/message", .value = SLICE("Hello <world>")),
                        "{\"action\":\"set\",\"node\":{\"key\":\"/message\",\"value\":\"Hello "
                        "\\u003cworld\\u003e\",\"modifiedIndex\":1,\"createdIndex\":1}}");
    assert_string_equal(
        DO(store, set, "/1/message", .value = SLICE("")),
        "{\"action\":\"set\",\"node\":{\"key\":\"/message\",\"value\":\"\","
        "\"modifiedIndex\":2,\"createdIndex\":2},\"prevNode\":{\"key\":\"/message\","
        "\"value\":\"Hello \\u003cworld\\u003e\",\"modifiedIndex\":1,"
        "\"createdIndex\":1}}");
    assert_string_equal(get(store, "/1/message", false),
                        "{\"action\":\"get\",\"node\":{\"key\":\"/message\",\"value\":\"\","
                        "\"modifiedIndex\":2,\"createdIndex\":2}}");
    assert_string_equal(DO(store, delete, "/1/message"),
                        "{\"action\":\"delete\",\"node\":{\"key\":\"/message\",\"modifiedIndex\":3,"
                        "\"createdIndex\":2},\"prevNode\":{\"key\":\"/message\",\"value\":\"\","
                        "\"modifiedIndex\":2,\"createdIndex\":2}}");
    assert_string_equal(get(store, "/1/message", false),
                        "{\"errorCode\":100,\"message\":\"Key not found\",\"cause\":\"/message\","
                        "\"index\":3}");
    v2store_free(&store);
}

TEST(v2store, directories_list_what_is_not_hidden)
{
    struct v2store *store = v2store_new(1);
    DO(store, set, "/1/dir/b", .value = SLICE("2"));
    DO(store, set, "/1/dir/_hidden", .value = SLICE("h"));
    DO(store, set, "/1/dir/a/x", .value = SLICE("1"));
    DO(store, create, "/1/dir/empty", .is_dir = true);
    assert_string_equal(
        get(store, "/1/dir", false),
        "{\"action\":\"get\",\"node\":{\"key\":\"/dir\",\"dir\":true,\"nodes\":[{\"key\":\"/dir/"
        "a\","
        "\"dir\":true,\"modifiedIndex\":3,\"createdIndex\":3},{\"key\":\"/dir/b\",\"value\":\"2\","
        "\"modifiedIndex\":1,\"createdIndex\":1},{\"key\":\"/dir/empty\",\"dir\":true,"
        "\"modifiedIndex\":4,\"createdIndex\":4}],\"modifiedIndex\":1,\"createdIndex\":1}}");
    assert_string_equal(
        get(store, "/1/dir/a", true),
        "{\"action\":\"get\",\"node\":{\"key\":\"/dir/a\",\"dir\":true,\"nodes\":[{\"key\":"
        "\"/dir/a/x\",\"value\":\"1\",\"modifiedIndex\":3,\"createdIndex\":3}],\"modifiedIndex\":3,"
        "\"createdIndex\":3}}");
    assert_string_equal(get(store, "/1", false),
                        "{\"action\":\"get\",\"node\":{\"dir\":true,\"nodes\":[{\"key\":\"/dir\","
                        "\"dir\":true,\"modifiedIndex\":1,\"createdIndex\":1}]}}");
    assert_non_null(strstr(get(store, "/1/dir/_hidden", false), "\"value\":\"h\""));
    assert_non_null(strstr(get(store, "/1", true), "\"/dir/a/x\""));
    struct slice value;
    assert_false(v2store_value(store, SLICE("/1/dir"), &value));
    size_t count;
    struct slice *names = v2store_names(store, SLICE("/1/dir"), &count);
    assert_int_equal(count, 3);
    assert_true(slice_eq_str(names[0], "a") && slice_eq_str(names[1], "b"));
    mem_free(names);
    v2store_free(&store);
}

TEST(v2store, refusals_name_the_cause)
{
    struct v2store *store = v2store_new(1);
    DO(store, set, "/1/dir/file", .value = SLICE("v"));
#define REFUSED(code, text, cause)                                                                 \
    "{\"errorCode\":" code ",\"message\":\"" text "\",\"cause\":\"" cause "\",\"index\":1}"
    assert_string_equal(DO(store, set, "/1"), REFUSED("107", "Root is read only", "/"));
    assert_string_equal(DO(store, delete, "/1", .is_recursive = true),
                        REFUSED("107", "Root is read only", "/"));
    assert_string_equal(DO(store, set, "/1/dir"), REFUSED("102", "Not a file", "/dir"));
    assert_string_equal(DO(store, set, "/1/dir/file/x/y"),
                        REFUSED("104", "Not a directory", "/dir/file"));
    assert_string_equal(DO(store, create, "/1/dir/file/x"),
                        REFUSED("104", "Not a directory", "/dir/file"));
    assert_string_equal(DO(store, create, "/1/dir/file"),
                        REFUSED("105", "Key already exists", "/dir/file"));
    assert_string_equal(DO(store, delete, "/1/dir"), REFUSED("102", "Not a file", "/dir"));
    assert_string_equal(DO(store, delete, "/1/dir", .is_dir = true),
                        REFUSED("108", "Directory not empty", "/dir"));
    assert_string_equal(DO(store, update, "/1/none/x"), REFUSED("100", "Key not found", "/none"));
    assert_string_equal(DO(store, update, "/1/dir", .value = SLICE("x")),
                        REFUSED("102", "Not a file", "/dir"));
    assert_string_equal(DO(store, set, "/1/none", .is_refresh = true),
                        REFUSED("100", "Key not found", "/none"));
    assert_string_equal(DO(store, compare_and_swap, "/1/dir/file", .prev_value = SLICE("w")),
                        REFUSED("101", "Compare failed", "[w != v]"));
    assert_string_equal(DO(store, compare_and_swap, "/1/dir/file", .prev_index = 7),
                        REFUSED("101", "Compare failed", "[7 != 1]"));
    assert_string_equal(
        DO(store, compare_and_delete, "/1/dir/file", .prev_index = 7, .prev_value = SLICE("w")),
        REFUSED("101", "Compare failed", "[w != v] [7 != 1]"));
    assert_int_equal(v2store_index(store), 1);
    v2store_free(&store);
}

TEST(v2store, compare_and_swap_keeps_what_was_created)
{
    struct v2store *store = v2store_new(1);
    DO(store, set, "/1/a", .value = SLICE("1"));
    assert_string_equal(DO(store, compare_and_swap, "/1/a", .value = SLICE("2"),
                           .prev_value = SLICE("1"), .prev_index = 1),
                        "{\"action\":\"compareAndSwap\",\"node\":{\"key\":\"/a\",\"value\":\"2\","
                        "\"modifiedIndex\":2,\"createdIndex\":1},\"prevNode\":{\"key\":\"/a\","
                        "\"value\":\"1\",\"modifiedIndex\":1,\"createdIndex\":1}}");
    assert_string_equal(DO(store, compare_and_delete, "/1/a", .prev_value = SLICE("2")),
                        "{\"action\":\"compareAndDelete\",\"node\":{\"key\":\"/a\","
                        "\"modifiedIndex\":3,\"createdIndex\":1},\"prevNode\":{\"key\":\"/a\","
                        "\"value\":\"2\",\"modifiedIndex\":2,\"createdIndex\":1}}");
    v2store_free(&store);
}

TEST(v2store, keys_in_order_are_named_by_the_index)
{
    struct v2store *store = v2store_new(1);
    DO(store, set, "/1/x");
    assert_non_null(strstr(DO(store, create, "/1/queue", .is_in_order = true, .value = SLICE("J")),
                           "\"key\":\"/queue/00000000000000000002\",\"value\":\"J\""));
    v2store_free(&store);
}

static void expire(struct v2store *store, int64_t cutoff)
{
    uint64_t budget = UINT64_MAX;
    assert_true(v2store_expire(store, cutoff, NOW, &budget));
    v2store_check(store);
}

TEST(v2store, time_to_live_is_set_refreshed_and_over)
{
    struct v2store *store = v2store_new(1);
    assert_string_equal(
        DO(store, set, "/1/a", .value = SLICE("1"), .expires_at = NOW + 5 * SECOND - 1),
        "{\"action\":\"set\",\"node\":{\"key\":\"/a\",\"value\":\"1\",\"expiration\":"
        "\"2026-11-21T10:40:25.999999999Z\",\"ttl\":5,\"modifiedIndex\":1,"
        "\"createdIndex\":1}}");
    assert_true(v2store_next_expiry(store) == NOW + 5 * SECOND - 1);
    const char *refreshed =
        DO(store, update, "/1/a", .is_refresh = true, .expires_at = NOW + 9 * SECOND);
    assert_non_null(strstr(refreshed, "\"value\":\"1\""));
    assert_non_null(strstr(refreshed, "\"ttl\":9"));
    DO(store, set, "/1/dir/b", .value = SLICE("2"));
    DO(store, update, "/1/dir", .expires_at = NOW + SECOND);
    expire(store, NOW + SECOND - 1);
    assert_int_equal(v2store_index(store), 4);
    expire(store, NOW + SECOND);
    assert_int_equal(v2store_index(store), 5);
    assert_non_null(strstr(get(store, "/1/dir/b", false), "\"errorCode\":100"));
    DO(store, update, "/1/a", .value = SLICE("1"));
    assert_true(v2store_next_expiry(store) == INT64_MAX);
    v2store_free(&store);
}

/* ---- watching -------------------------------------------------------------------------------- */

struct seen {
    struct v2_watcher watcher;
    struct buf text;
};

static void on_event(struct v2_watcher *watcher, const struct v2_event *event)
{
    struct seen *seen = CONTAINER_OF(watcher, struct seen, watcher);
    buf_append_slice(&seen->text, event->key);
    buf_printf(&seen->text, "@%" PRIu64 " ", event->node.modified);
}

static enum v2_error watch(struct v2store *store, struct seen *seen, const char *path,
                           uint64_t since)
{
    struct v2_outcome outcome = {0};
    seen->watcher.on_event = on_event;
    v2store_watch(store, slice_str(path), since, &seen->watcher, &outcome);
    enum v2_error error = outcome.error;
    v2_outcome_fini(&outcome);
    return error;
}

static void saw(struct v2store *store, struct seen *seen, const char *wanted)
{
    v2store_deliver(store);
    assert_string_equal(buf_cstr(&seen->text), wanted);
    buf_reset(&seen->text);
}

static void forget(struct v2store *store, struct seen *seen)
{
    v2store_unwatch(store, &seen->watcher);
    buf_fini(&seen->text);
}

TEST(v2store, watchers_get_what_concerns_them)
{
    struct v2store *store = v2store_new(1);
    struct seen one = {0};
    struct seen all = {.watcher = {.is_recursive = true, .is_stream = true}};
    struct seen deep = {0};
    assert_int_equal(watch(store, &one, "/1/dir/a", 0), V2_OK);
    assert_int_equal(watch(store, &all, "/1/dir", 0), V2_OK);
    assert_int_equal(watch(store, &deep, "/1/dir/x/y", 0), V2_OK);
    DO(store, set, "/1/dir/b");
    DO(store, set, "/1/dir/a");
    DO(store, set, "/1/dir/a");
    DO(store, set, "/1/dir/_h/x");
    DO(store, set, "/1/other");
    saw(store, &one, "/1/dir/a@2 ");
    saw(store, &all, "/1/dir/b@1 /1/dir/a@2 /1/dir/a@3 ");
    DO(store, set, "/1/dir/x/y/z");
    DO(store, delete, "/1/dir", .is_recursive = true);
    saw(store, &deep, "/1/dir@7 ");
    /* As etcd: once because the directory goes, once because it was changed. */
    saw(store, &all, "/1/dir/x/y/z@6 /1/dir@7 /1/dir@7 ");
    forget(store, &one);
    forget(store, &all);
    forget(store, &deep);
    v2store_free(&store);
}

TEST(v2store, the_history_has_a_thousand_events)
{
    struct v2store *store = v2store_new(1);
    struct seen seen = {0};
    for (unsigned i = 0; i < V2_HISTORY + 5; i++) {
        DO(store, set, "/1/a");
    }
    assert_int_equal(watch(store, &seen, "/1/a", 5), V2_EVENT_CLEARED);
    assert_int_equal(watch(store, &seen, "/1/a", 6), V2_OK);
    saw(store, &seen, "/1/a@6 ");
    forget(store, &seen);
    assert_int_equal(watch(store, &seen, "/1/a", 1005), V2_OK);
    saw(store, &seen, "/1/a@1005 ");
    forget(store, &seen);
    assert_int_equal(watch(store, &seen, "/1/a", 1007), V2_OK);
    DO(store, set, "/1/a");
    saw(store, &seen, "");
    DO(store, set, "/1/a");
    saw(store, &seen, "/1/a@1007 ");
    forget(store, &seen);
    v2store_free(&store);
}

TEST(v2store, a_watcher_that_finds_nothing_in_the_history_waits)
{
    struct v2store *store = v2store_new(1);
    struct seen seen = {0};
    /* The store must initialize its own fields. */
    memset(&seen.watcher.since, 0xff, sizeof(seen.watcher) - offsetof(struct v2_watcher, since));
    DO(store, set, "/1/a");
    DO(store, delete, "/1/a");
    assert_int_equal(watch(store, &seen, "/1/a/b", 1), V2_OK);
    saw(store, &seen, "");
    DO(store, set, "/1/a/b");
    saw(store, &seen, "/1/a/b@3 ");
    forget(store, &seen);
    v2store_free(&store);
}

TEST(v2store, refreshes_are_told_to_nobody)
{
    struct v2store *store = v2store_new(1);
    struct seen seen = {0};
    DO(store, set, "/1/a", .expires_at = NOW + SECOND);
    assert_int_equal(watch(store, &seen, "/1/a", 2), V2_OK);
    DO(store, set, "/1/a", .expires_at = NOW + SECOND, .is_refresh = true);
    saw(store, &seen, "");
    DO(store, set, "/1/a");
    saw(store, &seen, "/1/a@3 ");
    forget(store, &seen);
    assert_int_equal(watch(store, &seen, "/1/a", 2), V2_OK);
    saw(store, &seen, "/1/a@3 ");
    forget(store, &seen);
    v2store_free(&store);
}

/* ---- the document ---------------------------------------------------------------------------- */

TEST(v2store, a_document_brings_everything_back)
{
    struct v2store *store = v2store_new(1);
    struct v2store *back = v2store_new(2);
    struct buf text = {0};
    struct buf again = {0};
    struct errbuf why = {""};
    struct seen seen = {0};
    DO(store, set, "/1/b/c", .value = slice_of("\"\0\x01\xc3\xa9", 5));
    DO(store, set, "/1/a", .value = SLICE("1"), .expires_at = NOW + 7 * SECOND + 5);
    DO(store, create, "/1/d", .is_dir = true);
    DO(store, delete, "/1/d", .is_dir = true);
    DO(store, set, "/1/a", .is_refresh = true, .expires_at = NOW + 8 * SECOND);
    get(store, "/1/none", false);
    v2store_save(store, &text);
    assert_int_equal(v2store_recover(back, buf_slice(&text), &why), ERR_OK);
    v2store_check(back);
    v2store_save(back, &again);
    assert_true(slice_eq(buf_slice(&text), buf_slice(&again)));
    assert_string_equal(get(back, "/1", true), get(store, "/1", true));
    assert_true(v2store_next_expiry(back) == NOW + 8 * SECOND);
    assert_int_equal(watch(back, &seen, "/1/d", 4), V2_OK);
    saw(back, &seen, "/1/d@4 ");
    forget(back, &seen);
    buf_fini(&text);
    buf_fini(&again);
    v2store_free(&store);
    v2store_free(&back);
}

TEST(v2store, a_document_that_is_none_is_refused)
{
    static const char *const bad[] = {
        "",
        "{\"Root\":{\"Children\":{\"a/b\":{}}}}",
        "{\"Root\":{\"Children\":{\"\":{}}}}",
        "{\"Root\":{\"Children\":{\"a\":{\"ExpireTime\":\"soon\"}}}}",
        "{\"Root\":{\"Children\":{\"a\":{\"CreatedIndex\":-1}}}}",
        "{\"WatcherHub\":{\"EventHistory\":{\"Queue\":{\"Events\":[null],\"Size\":1}}}}",
        "{\"WatcherHub\":{\"EventHistory\":{\"Queue\":{\"Events\":[],\"Size\":1}}}}",
        "{\"WatcherHub\":{\"EventHistory\":{\"Queue\":{\"Events\":[{\"node\":{\"key\":\"/\"}}]}}}}",
        "{\"Root\":{\"Children\":{\"a\":{}",
        "{\"Root\":{\"Children\":{\"1\":{\"Value\":\"a file\"}}}}",
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct v2store *store = v2store_new(1);
        struct errbuf why = {""};
        assert_int_equal(v2store_recover(store, slice_str(bad[i]), &why), ERR_CORRUPT);
        assert_string_not_equal(why.text, "");
        v2store_free(&store);
    }
}

/* ---- many nodes ------------------------------------------------------------------------------ */

#define MANY 5000

/* /1/big with MANY files, each with a second more to live than the one before, and 10 in /1/big/dir. */
static struct v2store *new_big(void)
{
    struct v2store *store = v2store_new(1);
    struct buf path = {0};
    for (int i = 0; i < MANY + 10; i++) {
        struct v2_outcome outcome = {0};
        buf_reset(&path);
        buf_printf(&path, i < MANY ? "/1/big/k%d" : "/1/big/dir/k%d", i);
        struct v2_change change = {.path = buf_slice(&path),
                                   .value = buf_slice(&path),
                                   .expires_at = i < MANY ? NOW + i * SECOND : V2_PERMANENT};
        v2store_set(store, &change, &outcome);
        v2_outcome_fini(&outcome);
    }
    buf_fini(&path);
    return store;
}

static void count_call(void *ctx)
{
    ++*(unsigned *)ctx;
}

TEST(v2store, a_listing_is_of_one_moment_whatever_changes)
{
    struct v2store *store = new_big();
    struct v2_read read = {
        .path = SLICE("/1/big"), .is_recursive = true, .prefix = SLICE("/1"), .now = NOW};
    struct v2_outcome outcome = {0};
    struct buf wanted = {0};
    struct buf text = {0};
    unsigned calls = 0;
    uint64_t budget = 100;
    v2store_get(store, &read, &outcome, &wanted);
    struct v2_image *image = v2store_list(store, &read, &outcome);
    v2store_when_complete(store, image, count_call, &calls);
    assert_true(v2store_step(store, &budget));
    assert_true(v2store_is_copying(store));
    DO(store, delete, "/1/big/k4000");
    DO(store, set, "/1/big/new");
    assert_false(v2store_is_copying(store));
    assert_int_equal(calls, 0);
    budget = 100;
    assert_false(v2store_step(store, &budget));
    assert_int_equal(calls, 1);
    while (!v2_image_write(image, 1000, &text)) {
    }
    assert_true(slice_eq(buf_slice(&text), buf_slice(&wanted)));
    v2_image_free(&image);

    read.is_opportunistic = true;
    assert_null(v2store_list(store, &read, &outcome));
    assert_int_equal(outcome.error, V2_OK);
    v2_outcome_fini(&outcome);
    buf_fini(&text);
    buf_fini(&wanted);
    v2store_free(&store);
}

TEST(v2store, a_large_directory_is_gone_at_once_and_freed_later)
{
    struct v2store *store = new_big();
    struct seen file = {0};
    struct seen none = {0};
    uint64_t budget = UINT64_MAX;
    assert_int_equal(watch(store, &file, "/1/big/dir/k5001", 0), V2_OK);
    assert_int_equal(watch(store, &none, "/1/big/dir/none", 0), V2_OK);
    DO(store, delete, "/1/big", .is_recursive = true);
    saw(store, &file, "/1/big@5011 ");
    saw(store, &none, "");
    assert_non_null(strstr(get(store, "/1/big/k4000", false), "\"errorCode\":100"));
    DO(store, set, "/1/big/k1", .value = SLICE("new"));
    expire(store, NOW + MANY * SECOND); /* none of those that are gone */
    assert_int_equal(v2store_index(store), 5012);
    assert_non_null(strstr(get(store, "/1/big", true), "\"value\":\"new\""));
    assert_false(v2store_step(store, &budget));
    v2store_check(store);
    forget(store, &file);
    forget(store, &none);
    v2store_free(&store);
}

TEST(v2store, many_expire_in_steps)
{
    struct v2store *store = new_big();
    unsigned steps = 0;
    for (bool is_done = false; !is_done; steps++) {
        uint64_t budget = 1000;
        is_done = v2store_expire(store, NOW + (MANY - 2) * SECOND, NOW, &budget);
    }
    assert_true(steps > 10);
    assert_int_equal(v2store_index(store), MANY + 10 + MANY - 1);
    assert_non_null(strstr(get(store, "/1/big", false), "/big/k4999"));
    v2store_free(&store);
}

/* 100,000 directories inside one another. */
TEST(v2store, depth_costs_no_stack)
{
    enum { DEEP = 100000 };
    struct v2store *store = v2store_new(1);
    struct v2_outcome outcome = {0};
    struct buf path = {0};
    buf_append_str(&path, "/1");
    for (unsigned i = 0; i < DEEP; i++) {
        buf_append_str(&path, "/a");
    }
    struct v2_change change = {.path = buf_slice(&path), .expires_at = V2_PERMANENT};
    v2store_set(store, &change, &outcome);
    assert_int_equal(outcome.error, V2_OK);
    v2_outcome_fini(&outcome);
    change = (struct v2_change){.path = SLICE("/1/a"), .is_recursive = true};
    v2store_delete(store, &change, &outcome);
    assert_int_equal(outcome.error, V2_OK);
    v2_outcome_fini(&outcome);
    buf_fini(&path);
    v2store_free(&store);
}

TEST(v2store, statistics_are_counted_as_etcd_counts_them)
{
    struct v2store *store = v2store_new(1);
    struct buf text = {0};
    DO(store, set, "/1/a", .value = SLICE("v"));
    DO(store, create, "/1/a/b");
    DO(store, compare_and_delete, "/1/a", .prev_value = SLICE("w"));
    DO(store, delete, "/1");
    get(store, "/1/none", false);
    v2store_write_stats(store, &text);
    assert_string_equal(buf_cstr(&text),
                        "{\"getsSuccess\":0,\"getsFail\":1,\"setsSuccess\":1,\"setsFail\":1,"
                        "\"deleteSuccess\":1,\"deleteFail\":0,\"updateSuccess\":0,\"updateFail\":0,"
                        "\"createSuccess\":0,\"createFail\":1,\"compareAndSwapSuccess\":0,"
                        "\"compareAndSwapFail\":0,\"compareAndDeleteSuccess\":1,"
                        "\"compareAndDeleteFail\":0,\"expireCount\":0,\"watchers\":0}");
    buf_fini(&text);
    v2store_free(&store);
}
