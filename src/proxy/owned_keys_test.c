/* Tests which values may be kept while writes come and go. */
#include "proxy/owned_keys.h"

#include "unit.h"

static struct owned_key *held(struct owned_keys *keys, const char *key)
{
    struct owned_key *owned = owned_keys_add(keys, slice_str(key));
    owned_key_set(keys, owned, OWNED_HELD);
    assert_true(owned_key_fill(keys, owned, owned->generation, 1, SLICE("old")));
    return owned;
}

static void end(struct owned_keys *keys, struct owned_write *write)
{
    owned_keys_write_done(write);
    owned_keys_write_end(keys, write);
}

TEST(owned_keys, a_write_takes_the_values_of_its_keys_away)
{
    struct owned_keys keys;
    const struct owned_range ranges[] = {{SLICE("a"), SLICE_EMPTY}, {SLICE("c"), SLICE("d")}};
    struct owned_write write = {.ranges = ranges, .count = 2};
    owned_keys_init(&keys, 1);
    static const char *const names[] = {"a", "b", "c", "c1", "d"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        held(&keys, names[i]);
    }
    owned_keys_write_begin(&keys, &write);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        bool is_kept = i == 1 || i == 4;
        assert_int_equal(owned_keys_find(&keys, slice_str(names[i]))->has_value, is_kept);
    }
    end(&keys, &write);
    owned_keys_fini(&keys);
}

TEST(owned_keys, what_was_read_beside_a_write_is_not_kept)
{
    struct owned_keys keys;
    const struct owned_range range = {SLICE("a"), SLICE_EMPTY};
    struct owned_write write = {.ranges = &range, .count = 1};
    owned_keys_init(&keys, 1);
    struct owned_key *owned = held(&keys, "a");
    uint64_t before = owned->generation;
    owned_keys_write_begin(&keys, &write);
    uint64_t during = owned->generation;
    assert_false(owned_key_fill(&keys, owned, before, 1, SLICE("old")));
    assert_false(owned_key_fill(&keys, owned, during, 1, SLICE("old or new")));
    end(&keys, &write);
    assert_false(owned_key_fill(&keys, owned, before, 1, SLICE("old")));
    assert_false(owned_key_fill(&keys, owned, during, 1, SLICE("old or new")));
    assert_true(owned_key_fill(&keys, owned, owned->generation, 1, SLICE("new")));
    owned_keys_fini(&keys);
}

TEST(owned_keys, a_write_leaves_its_value_unless_another_ran_beside_it)
{
    struct owned_keys keys;
    const struct owned_range range = {SLICE("a"), SLICE_EMPTY};
    struct owned_write writes[2] = {{.ranges = &range, .count = 1}, {.ranges = &range, .count = 1}};
    owned_keys_init(&keys, 1);
    struct owned_key *owned = held(&keys, "a");
    owned_keys_write_begin(&keys, &writes[0]);
    owned_keys_write_done(&writes[0]);
    assert_true(owned_key_fill(&keys, owned, writes[0].begin_generation, 1, SLICE("new")));
    owned_keys_write_end(&keys, &writes[0]);
    assert_true(owned->has_value);

    owned_keys_write_begin(&keys, &writes[0]);
    owned_keys_write_begin(&keys, &writes[1]);
    for (int i = 0; i < 2; i++) {
        owned_keys_write_done(&writes[i]);
        assert_false(
            owned_key_fill(&keys, owned, writes[i].begin_generation, 1, SLICE("one of two")));
        owned_keys_write_end(&keys, &writes[i]);
    }
    owned_keys_fini(&keys);
}

TEST(owned_keys, a_change_that_was_heard_of_ends_older_values)
{
    struct owned_keys keys;
    owned_keys_init(&keys, 1);
    struct owned_key *owned = held(&keys, "a");
    owned_key_note_change(&keys, owned, 1);
    assert_true(owned->has_value);
    owned_key_note_change(&keys, owned, 5);
    assert_false(owned->has_value);
    assert_false(owned_key_fill(&keys, owned, owned->generation, 4, SLICE("old")));
    assert_true(owned_key_fill(&keys, owned, owned->generation, 5, SLICE("new")));
    owned_key_note_change(&keys, owned, 4);
    assert_true(owned->has_value);
    owned_keys_fini(&keys);
}

TEST(owned_keys, only_a_key_that_is_held_has_a_value)
{
    struct owned_keys keys;
    owned_keys_init(&keys, 1);
    struct owned_key *owned = held(&keys, "a");
    owned_key_set(&keys, owned, OWNED_RELEASING);
    assert_false(owned->has_value);
    assert_false(owned_key_fill(&keys, owned, owned->generation, 1, SLICE("x")));
    uint64_t id = owned->id;
    owned_keys_remove(&keys, owned);
    assert_null(owned_keys_find(&keys, SLICE("a")));
    assert_int_not_equal(owned_keys_add(&keys, SLICE("a"))->id, id);
    owned_keys_fini(&keys);
}

TEST(owned_keys, memory_has_a_limit)
{
    struct owned_keys keys;
    static uint8_t large[OWNED_VALUE_MAX + 1];
    owned_keys_init(&keys, 1);
    struct owned_key *first = held(&keys, "a");
    assert_false(
        owned_key_fill(&keys, first, first->generation, 1, slice_of(large, sizeof(large))));
    for (char key[8] = "00000"; !owned_keys_is_full(&keys); snprintf(key, 8, "%zu", keys.bytes)) {
        struct owned_key *owned = held(&keys, key);
        assert_true(
            owned_key_fill(&keys, owned, owned->generation, 1, slice_of(large, OWNED_VALUE_MAX)));
    }
    assert_true(keys.bytes < OWNED_BYTES_MAX + OWNED_VALUE_MAX);
    owned_key_use(&keys, first);
    assert_ptr_not_equal(owned_keys_oldest(&keys), first);
    owned_keys_clear(&keys);
    assert_int_equal(keys.bytes, 0);
    owned_keys_fini(&keys);
}
