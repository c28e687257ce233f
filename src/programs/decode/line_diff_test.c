#include "programs/decode/line_diff.h"

#include "unit.h"

FILE_TIER(TIER_FULL);

#define MODEL_LINES_MAX 40

static unsigned next_random(uint64_t *state, unsigned bound)
{
    *state = *state * 6364136223846793005U + 1442695040888963407U;
    return (unsigned)(*state >> 33) % bound;
}

/* Checks that the runs yield both texts, and returns the number of removed and added lines. */
static size_t count_edits(struct slice old, struct slice new)
{
    struct line_diff diff;
    size_t edits = 0;
    line_diff_init(&diff, old, new);
    for (size_t i = 0; i < diff.run_count; i++) {
        struct line_run run = diff.runs[i];
        assert_true(run.count > 0);
        assert_true(i == 0 || diff.runs[i - 1].op != run.op);
        assert_false(i > 0 && diff.runs[i - 1].op == LINE_ADDED && run.op == LINE_REMOVED);
        edits += run.op == LINE_EQUAL ? 0 : run.count;
        for (size_t j = 0; j < run.count; j++) {
            struct slice line;
            struct slice expected;
            run.text = slice_split(run.text, '\n', &line);
            if (run.op != LINE_ADDED) {
                assert_true(old.len > 0);
                old = slice_split(old, '\n', &expected);
                assert_true(slice_eq(line, expected));
            }
            if (run.op != LINE_REMOVED) {
                assert_true(new.len > 0);
                new = slice_split(new, '\n', &expected);
                assert_true(slice_eq(line, expected));
            }
        }
    }
    assert_int_equal(old.len + new.len, 0);
    line_diff_fini(&diff);
    return edits;
}

/* The model is the quadratic table of longest common subsequences. */
static size_t model_edits(const unsigned *old, size_t old_count, const unsigned *new,
                          size_t new_count)
{
    size_t common[MODEL_LINES_MAX + 1][MODEL_LINES_MAX + 1] = {{0}};
    for (size_t i = 0; i < old_count; i++) {
        for (size_t j = 0; j < new_count; j++) {
            size_t best = common[i][j + 1] > common[i + 1][j] ? common[i][j + 1] : common[i + 1][j];
            common[i + 1][j + 1] = old[i] == new[j] ? common[i][j] + 1 : best;
        }
    }
    return old_count + new_count - 2 * common[old_count][new_count];
}

TEST(line_diff, random_texts_get_a_correct_and_shortest_script)
{
    uint64_t seed = 1;
    for (int round = 0; round < (test_is_long() ? 20000 : 2000); round++) {
        unsigned lines[2][MODEL_LINES_MAX];
        size_t counts[2];
        struct buf texts[2] = {{0}};
        unsigned alphabet = 1 + next_random(&seed, 8);
        for (size_t side = 0; side < 2; side++) {
            counts[side] = next_random(&seed, 1 + next_random(&seed, MODEL_LINES_MAX));
            for (size_t i = 0; i < counts[side]; i++) {
                lines[side][i] = next_random(&seed, alphabet);
                bool is_open =
                    i + 1 == counts[side] && lines[side][i] > 0 && round % 3 == (int)side;
                buf_printf(&texts[side], "%.*s%s", (int)lines[side][i], "xxxxxxxx",
                           is_open ? "" : "\n");
            }
        }
        assert_int_equal(count_edits(buf_slice(&texts[0]), buf_slice(&texts[1])),
                         model_edits(lines[0], counts[0], lines[1], counts[1]));
        buf_fini(&texts[0]);
        buf_fini(&texts[1]);
    }
}

TEST(line_diff, scattered_changes_in_a_long_repetitive_text_mark_few_lines)
{
    uint64_t seed = 2;
    struct buf old = {0};
    struct buf new = {0};
    size_t changes = 0;
    for (int i = 0; i < 100000; i++) {
        unsigned line = next_random(&seed, 50);
        bool is_changed = next_random(&seed, 25) == 0;
        buf_printf(&old, "%u\n", line);
        buf_printf(&new, "%u\n", (line + is_changed) % 50);
        changes += is_changed;
    }
    /* This is several times what one search may take, so the region is split by the heuristic. */
    assert_in_range(count_edits(buf_slice(&old), buf_slice(&new)), changes, 2 * changes + 20);
    buf_fini(&old);
    buf_fini(&new);
}

TEST(line_diff, unrelated_texts_stay_correct_at_the_cost_bound)
{
    uint64_t seed = 3;
    struct buf old = {0};
    struct buf new = {0};
    for (int i = 0; i < 100000; i++) {
        buf_printf(&old, "%u\n", next_random(&seed, 1000));
        buf_printf(&new, "%u\n", next_random(&seed, 1000));
    }
    assert_in_range(count_edits(buf_slice(&old), buf_slice(&new)), 150000, 199999);
    buf_fini(&old);
    buf_fini(&new);
}

TEST(line_diff, too_many_lines_are_reported)
{
    struct buf text = {0};
    struct line_diff diff;
    memset(buf_extend(&text, LINE_DIFF_LINES_MAX + 1), '\n', LINE_DIFF_LINES_MAX + 1);
    line_diff_init(&diff, SLICE_EMPTY, buf_slice(&text));
    assert_true(diff.is_truncated);
    assert_int_equal(diff.runs[0].count, LINE_DIFF_LINES_MAX);
    line_diff_fini(&diff);
    buf_fini(&text);
}
