/* The longest common subsequence of lines, by the table that every textbook has, of what is left
 * when the lines that both values begin and end with are taken away. */
#include "ctl/output/diff.h"

#include "base/mem.h"
#include "codec/gojson.h"
#include "ctl/output/readable.h"

#define CONTEXT 2                         /* equal lines shown around a difference */
#define TABLE_CELLS_MAX ((size_t)4 << 20) /* 16 MiB; beyond it all lines count as different */
#define LAYOUT_GROWTH_MAX 16              /* indenting may make a value so many times longer */

struct lines {
    struct slice *at;
    size_t count;
};

/* ---- JSON ------------------------------------------------------------------------------------ */

static void new_line(size_t depth, struct buf *out)
{
    buf_append_byte(out, '\n');
    for (size_t i = 0; i < depth; i++) {
        buf_append_str(out, "  ");
    }
}

/* The string at the front of `text`, with its quotes. */
static size_t string_len(struct slice text)
{
    size_t at = 1;
    while (at < text.len && text.data[at] != '"') {
        at += text.data[at] == '\\' ? 2 : 1;
    }
    return at + 1 > text.len ? text.len : at + 1;
}

/* Puts each member and element on a line of its own. `text` is one valid value. False: too long. */
static bool lay_out(struct slice text, struct buf *out)
{
    size_t depth = 0;
    size_t len_max = text.len * LAYOUT_GROWTH_MAX + 1024;
    for (size_t at = 0; at < text.len && out->len < len_max; at++) {
        char c = (char)text.data[at];
        if (c == '"') {
            size_t len = string_len(slice_skip(text, at));
            buf_append(out, text.data + at, len);
            at += len - 1;
        } else if (c == '{' || c == '[') {
            buf_append_byte(out, (uint8_t)c);
            new_line(++depth, out);
        } else if (c == '}' || c == ']') {
            new_line(--depth, out);
            buf_append_byte(out, (uint8_t)c);
        } else if (c == ',') {
            buf_append_byte(out, ',');
            new_line(depth, out);
        } else if (c == ':') {
            buf_append_str(out, ": ");
        } else if (c != ' ' && c != '\t' && c != '\n' && c != '\r') {
            buf_append_byte(out, (uint8_t)c);
        }
    }
    return out->len < len_max;
}

/* An object or an array, and nothing behind it. */
static bool is_json(struct slice text)
{
    struct slice value = SLICE_EMPTY;
    struct slice rest = text;
    struct errbuf why;
    return gojson_next(&rest, &value, &why) == ERR_OK &&
           (value.data[0] == '{' || value.data[0] == '[') &&
           gojson_next(&rest, &value, &why) == ERR_EOF;
}

/* ---- lines ----------------------------------------------------------------------------------- */

static struct lines split(struct slice text)
{
    size_t count = 0;
    struct lines lines = {0};
    for (size_t i = 0; i < text.len; i++) {
        count += text.data[i] == '\n';
    }
    lines.at = mem_array(count + 1, sizeof(*lines.at));
    while (text.len > 0) {
        text = slice_split(text, '\n', &lines.at[lines.count++]);
    }
    return lines;
}

static void show(const char *mark, struct slice line, struct buf *out)
{
    buf_append_str(out, mark);
    readable_line(line, SIZE_MAX, out);
    buf_append_byte(out, '\n');
}

static void show_all(const char *mark, const struct lines *lines, size_t from, size_t to,
                     struct buf *out)
{
    for (size_t i = from; i < to; i++) {
        show(mark, lines->at[i], out);
    }
}

/* Lines [from, old_end) of `old` against [from, new_end) of `new`. */
static void show_changed(const struct lines *old, const struct lines *new, size_t from,
                         size_t old_end, size_t new_end, struct buf *out)
{
    size_t rows = old_end - from;
    size_t columns = new_end - from;
    if (rows == 0 || columns == 0 || rows + 1 > TABLE_CELLS_MAX / (columns + 1)) {
        show_all("- ", old, from, old_end, out);
        show_all("+ ", new, from, new_end, out);
        return;
    }
    /* common[i][j]: how many lines the rests behind i and j have in common. */
    size_t width = columns + 1;
    uint32_t *common = mem_zalloc((rows + 1) * width * sizeof(*common));
    for (size_t i = rows; i-- > 0;) {
        for (size_t j = columns; j-- > 0;) {
            uint32_t below = common[(i + 1) * width + j];
            uint32_t right = common[i * width + j + 1];
            common[i * width + j] = slice_eq(old->at[from + i], new->at[from + j])
                                        ? common[(i + 1) * width + j + 1] + 1
                                    : below > right ? below
                                                    : right;
        }
    }
    size_t i = 0;
    size_t j = 0;
    while (i < rows || j < columns) {
        if (i < rows && j < columns && slice_eq(old->at[from + i], new->at[from + j])) {
            show("  ", old->at[from + i], out);
            i++;
            j++;
        } else if (j == columns ||
                   (i < rows && common[(i + 1) * width + j] >= common[i * width + j + 1])) {
            show("- ", old->at[from + i++], out);
        } else {
            show("+ ", new->at[from + j++], out);
        }
    }
    mem_free(common);
}

static void diff_text(struct slice old_text, struct slice new_text, struct buf *out)
{
    struct lines old = split(old_text);
    struct lines new = split(new_text);
    size_t same = 0;
    size_t old_end = old.count;
    size_t new_end = new.count;
    while (same < old_end && same < new_end && slice_eq(old.at[same], new.at[same])) {
        same++;
    }
    while (old_end > same && new_end > same && slice_eq(old.at[old_end - 1], new.at[new_end - 1])) {
        old_end--;
        new_end--;
    }
    show_all("  ", &old, same > CONTEXT ? same - CONTEXT : 0, same, out);
    show_changed(&old, &new, same, old_end, new_end, out);
    show_all("  ", &old, old_end, old.count - old_end > CONTEXT ? old_end + CONTEXT : old.count,
             out);
    mem_free(old.at);
    mem_free(new.at);
}

void diff_values(struct slice old, struct slice new, struct buf *out)
{
    struct buf old_layout = {0};
    struct buf new_layout = {0};
    if (slice_eq(old, new)) {
        return;
    }
    if (!readable_is_text(old) || !readable_is_text(new)) {
        buf_printf(out, "- %zu bytes\n+ %zu bytes\n", old.len, new.len);
    } else if (is_json(old) && is_json(new) && lay_out(old, &old_layout) &&
               lay_out(new, &new_layout)) {
        diff_text(buf_slice(&old_layout), buf_slice(&new_layout), out);
    } else {
        diff_text(old, new, out);
    }
    buf_fini(&old_layout);
    buf_fini(&new_layout);
}
