#include "programs/common/output/diff.h"

#include "programs/common/output/readable.h"
#include "programs/decode/compare.h"

#define PATH_DEPTH_MAX 32
#define PATH_COLUMNS 100

/* The YAML keys that enclose the current line of the new text, outermost first. */
struct yaml_path {
    struct {
        size_t column;
        struct slice key;
    } levels[PATH_DEPTH_MAX];
    size_t count;
};

struct hunk {
    size_t old_start; /* the number of lines before the hunk */
    size_t new_start;
    size_t old_count;
    size_t new_count;
    bool has_change;
    struct buf path; /* of the first changed line */
    struct buf lines;
};

/* Removes the levels that do not enclose the line. Returns the line without indentation and dashes. */
static struct slice path_pop_levels(struct yaml_path *path, struct slice line)
{
    size_t column = 0;
    while (column < line.len &&
           (line.data[column] == ' ' || slice_starts(slice_skip(line, column), SLICE("- ")))) {
        column++;
    }
    while (line.len > 0 && path->count > 0 && path->levels[path->count - 1].column >= column) {
        path->count--;
    }
    return slice_skip(line, column);
}

/* Updates the path for the next line: leaves the levels that end, and enters the key of a "key:" or "key: |" line. */
static void path_update(struct yaml_path *path, struct slice line)
{
    struct slice rest = path_pop_levels(path, line);
    size_t column = line.len - rest.len;
    const uint8_t *block = rest.len == 0 ? NULL : memmem(rest.data, rest.len, ": |", 3);
    if (block != NULL) {
        rest.len = (size_t)(block - rest.data) + 1;
    }
    if (rest.len > 1 && rest.data[rest.len - 1] == ':' && path->count < PATH_DEPTH_MAX) {
        path->levels[path->count].column = column;
        path->levels[path->count++].key = slice_of(rest.data, rest.len - 1);
    }
}

/* Appends the dotted path that encloses `line`. It works on a copy of the path. */
static void path_print(struct yaml_path path, struct slice line, struct buf *out)
{
    path_pop_levels(&path, line);
    for (size_t i = 0; i < path.count && out->len <= 4 * PATH_COLUMNS; i++) {
        struct slice key = path.levels[i].key;
        buf_append_str(out, i == 0 ? "" : ".");
        buf_append(out, key.data, MIN(key.len, 4 * PATH_COLUMNS));
    }
}

static void hunk_add(struct hunk *hunk, enum line_op op, struct slice line)
{
    buf_append_str(&hunk->lines, op == LINE_EQUAL ? "  " : op == LINE_REMOVED ? "- " : "+ ");
    readable_line(line, SIZE_MAX, &hunk->lines);
    buf_append_byte(&hunk->lines, '\n');
    hunk->old_count += op != LINE_ADDED;
    hunk->new_count += op != LINE_REMOVED;
    hunk->has_change = hunk->has_change || op != LINE_EQUAL;
}

/* Prints the hunk, if it has lines, and starts the next one after it. As in a unified diff, an empty
 * range is numbered by the line before it. */
static void hunk_flush(struct hunk *hunk, bool has_header, struct buf *out)
{
    if (hunk->has_change && has_header) {
        buf_printf(out, "@@ -%zu,%zu +%zu,%zu @@%s", hunk->old_start + (hunk->old_count > 0),
                   hunk->old_count, hunk->new_start + (hunk->new_count > 0), hunk->new_count,
                   hunk->path.len > 0 ? " " : "");
        readable_line(buf_slice(&hunk->path), PATH_COLUMNS, out);
        buf_append_byte(out, '\n');
    }
    buf_append_slice(out, buf_slice(&hunk->lines));
    buf_fini(&hunk->lines);
    buf_fini(&hunk->path);
    *hunk = (struct hunk){.old_start = hunk->old_start + hunk->old_count,
                          .new_start = hunk->new_start + hunk->new_count};
}

static void print_hunks(const struct comparison *comparison, size_t context, struct buf *out)
{
    const struct line_diff *diff = &comparison->lines;
    enum decode_kind kind = comparison->result.kind;
    struct yaml_path path = {0};
    struct hunk hunk = {0};
    bool has_omitted = false;
    for (size_t i = 0; i < diff->run_count; i++) {
        struct line_run run = diff->runs[i];
        for (size_t j = 0; j < run.count; j++) {
            struct slice line;
            run.text = slice_split(run.text, '\n', &line);
            if (run.op != LINE_EQUAL && !hunk.has_change) {
                path_print(path, line, &hunk.path);
            }
            if (run.op != LINE_REMOVED && (kind == DECODE_KUBERNETES || kind == DECODE_PROTOBUF)) {
                path_update(&path, line);
            }
            /* Show changed lines, and `context` equal lines after and before a change. Any other line ends the hunk. */
            if (run.op != LINE_EQUAL || (i > 0 && j < context) ||
                (i + 1 < diff->run_count && run.count - j <= context)) {
                hunk_add(&hunk, run.op, line);
                continue;
            }
            has_omitted = true;
            hunk_flush(&hunk, true, out);
            hunk.old_start++;
            hunk.new_start++;
        }
    }
    hunk_flush(&hunk, has_omitted, out);
}

void diff_values(struct slice key, struct slice old, struct slice new, struct diff_options options,
                 struct buf *out)
{
    struct comparison comparison;
    if (slice_eq(old, new)) {
        return;
    }
    comparison_init(
        &comparison, key, old, new,
        (struct compare_options){.show_secrets = options.show_secrets, .summarizes_binary = true});
    print_hunks(&comparison, options.context, out);
    if (comparison.note[0] != 0) {
        buf_printf(out, "\\ %s\n", comparison.note);
    }
    comparison_fini(&comparison);
}
