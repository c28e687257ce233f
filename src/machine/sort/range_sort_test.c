/* The sort gives the result of a stable sort of whole values, and reads few rows again. */
#include "machine/sort/range_sort.h"

#include "base/budget.h"
#include "base/mem.h"
#include "unit.h"

#include <stdlib.h>

#define ROWS 1500
#define ROWS_MAX 700000

struct rows {
    struct buf values[ROWS_MAX];
    size_t count;
    uint64_t reads;
};

struct model_row {
    struct slice value;
    size_t at;
    bool is_descending;
};

static uint32_t next_random(uint32_t *state)
{
    *state = *state * 1664525u + 1013904223u;
    return *state >> 8;
}

static int model_order(const void *x, const void *y)
{
    const struct model_row *a = x;
    const struct model_row *b = y;
    int order = a->is_descending ? slice_cmp(b->value, a->value) : slice_cmp(a->value, b->value);
    return order != 0 ? order : THREE_WAY(a->at, b->at);
}

static struct slice value_of(void *ctx, const struct range_ref *ref, uint64_t *budget)
{
    struct rows *rows = ctx;
    rows->reads++;
    budget_spend(budget, 1);
    return buf_slice(&rows->values[ref->at]);
}

static void run_in_steps(struct range_sort *sort, bool is_last, struct rows *rows)
{
    for (uint64_t budget = 7; !range_sort_run(sort, is_last, value_of, rows, &budget); budget = 7) {
        assert_int_equal(budget, 0);
        assert_true(sort->copies.len <= sort->count * sizeof(struct range_ref));
        assert_true(sort->copies.len <= 16 << 20);
    }
}

static void expect_sorted(struct rows *rows, uint64_t limit, bool is_descending)
{
    struct model_row *model = mem_array(rows->count + 1, sizeof(*model));
    struct range_sort sort;
    uint64_t budget = 0;
    rows->reads = 0;
    range_sort_init(&sort, limit, is_descending, limit);
    for (size_t i = 0; i < rows->count; i++) {
        model[i] = (struct model_row){buf_slice(&rows->values[i]), i, is_descending};
        if (range_sort_is_full(&sort)) {
            run_in_steps(&sort, false, rows);
        }
        struct range_ref ref = {.order = range_sort_value(&sort, model[i].value, &budget),
                                .row_len = (uint32_t)model[i].value.len,
                                .at = (uint32_t)i & INT32_MAX};
        if (range_sort_wants(&sort, ref.order)) {
            range_sort_add(&sort, &ref);
        }
    }
    run_in_steps(&sort, true, rows);
    qsort(model, rows->count, sizeof(*model), model_order);
    assert_int_equal(sort.count, MIN(rows->count, limit));
    for (size_t i = 0; i < sort.count; i++) {
        assert_int_equal(sort.refs[i].at, model[i].at);
    }
    range_sort_fini(&sort);
    mem_free(model);
}

static void append_run(struct buf *value, uint8_t byte, size_t len)
{
    memset(buf_extend(value, len), byte, len);
}

static void rows_clear(struct rows *rows)
{
    for (size_t i = 0; i < rows->count; i++) {
        buf_fini(&rows->values[i]);
    }
}

TEST(range_sort, equals_a_stable_sort_of_whole_values)
{
    static const size_t lens[] = {0, 1, 1, 5, 6, 7, 8, 255, 257, 5000};
    static const uint8_t bytes[] = {0, 0, 1, 0xff};
    static const uint64_t limits[] = {1, 2, 63, 64, 65, 400, UINT64_MAX};
    struct rows *rows = NEW(struct rows);
    uint32_t seed = 1;
    for (unsigned round = 0; round < 40; round++) {
        rows->count = round < 4 ? round : next_random(&seed) % ROWS;
        for (size_t i = 0; i < rows->count; i++) {
            for (unsigned part = 0; part <= round % 4; part++) {
                size_t len = lens[next_random(&seed) % ARRAY_LEN(lens)];
                append_run(&rows->values[i], bytes[next_random(&seed) % ARRAY_LEN(bytes)], len);
            }
        }
        for (size_t i = 0; i < 2 * ARRAY_LEN(limits); i++) {
            expect_sorted(rows, limits[i / 2], i % 2 == 1);
        }
        rows_clear(rows);
    }
    mem_free(rows);
}

TEST(range_sort, a_common_prefix_of_any_length_needs_no_second_read)
{
    struct rows *rows = NEW(struct rows);
    rows->count = 300;
    for (size_t len = 0; len < 100000; len = 3 * len + 1) {
        for (size_t i = 0; i < rows->count; i++) {
            append_run(&rows->values[i], 'x', len);
            buf_printf(&rows->values[i], "%04zu and the same end", i * 7919 % 1000);
        }
        expect_sorted(rows, UINT64_MAX, false);
        assert_int_equal(rows->reads, 0);
        rows_clear(rows);
    }
    mem_free(rows);
}

/* A pivot separates only the values that are shorter than itself, so the first row would be the worst. */
TEST(range_sort, nested_prefixes_need_a_logarithmic_number_of_reads)
{
    struct rows *rows = NEW(struct rows);
    rows->count = ROWS;
    for (size_t i = 0; i < ROWS; i++) {
        append_run(&rows->values[i], 'a', 8 * i);
    }
    expect_sorted(rows, UINT64_MAX, false);
    assert_true(rows->reads < 11 * ROWS);
    rows_clear(rows);
    mem_free(rows);
}

TEST(range_sort, values_with_many_fields_of_two_states_are_read_about_twice)
{
    struct rows *rows = NEW(struct rows);
    uint32_t seed = 1;
    rows->count = ROWS;
    for (size_t i = 0; i < ROWS; i++) {
        for (unsigned field = 0; field < 12; field++) {
            buf_printf(&rows->values[i], "\"field%u\":%u,", field, next_random(&seed) >> 8 & 1);
        }
    }
    for (uint64_t limit = 100; limit < 10 * ROWS; limit *= 4) {
        expect_sorted(rows, limit, true);
        expect_sorted(rows, limit, false);
    }
    assert_true(rows->reads < 2 * ROWS);
    rows_clear(rows);
    mem_free(rows);
}

/* The tied values are smaller than their references, but exceed 16 MiB together. */
TEST(range_sort, a_tie_that_is_too_large_to_copy_is_sorted_too)
{
    struct rows *rows = NEW(struct rows);
    rows->count = ROWS_MAX;
    buf_append_str(&rows->values[0], "a");
    for (size_t i = 1; i < ROWS_MAX; i++) {
        buf_printf(&rows->values[i], "the same beginning: %08zu", i * 7919 % 500000);
    }
    expect_sorted(rows, UINT64_MAX, false);
    rows_clear(rows);
    mem_free(rows);
}
