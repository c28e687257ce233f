#include "state/dialect.h"

#include "unit.h"

static dialect_flags of_release(uint32_t minor, uint32_t patch)
{
    return dialect_of_upstream((struct version){3, minor}, patch);
}

TEST(dialect, a_behavior_ends_with_the_patch_release_that_changed_it)
{
    assert_int_equal(of_release(4, 24) ^ of_release(4, 25), DIALECT_ANY_GRANT);
    assert_int_equal(of_release(5, 9) ^ of_release(5, 10), DIALECT_STALE_ROOT);
    assert_int_equal(of_release(6, 8) ^ of_release(6, 9), DIALECT_UNCHECKED_NESTING);
    assert_int_equal(of_release(7, 0), DIALECT_UPSTREAM | DIALECT_FREE_NESTING);
    assert_int_equal(of_release(7, 1), DIALECT_UPSTREAM);
}

TEST(dialect, an_unknown_release_is_like_the_nearest_known_one)
{
    assert_int_equal(of_release(3, 99), of_release(4, 0));
    assert_int_equal(of_release(8, 0), of_release(7, 99));
}
