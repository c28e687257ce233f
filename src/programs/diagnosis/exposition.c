/* Parses and queries Prometheus' text format, in which each line is a comment or one series:
 *
 *     etcd_network_active_peers{Local="8e9e05c5",Remote="91bc3c39"} 1 */
#include "programs/diagnosis/exposition.h"

#include <stdlib.h>

#define NUMBER_LEN_MAX 63

static double parse_number(struct slice text)
{
    char copy[NUMBER_LEN_MAX + 1];
    char *end = NULL;
    if (text.len == 0 || text.len > NUMBER_LEN_MAX) {
        return NAN;
    }
    memcpy(copy, text.data, text.len);
    copy[text.len] = 0;
    double value = strtod(copy, &end);
    return end == copy + text.len ? value : NAN;
}

/* Parses `name{labels} value [timestamp]`. A label's value may contain blanks and braces, but nothing
 * after the labels contains a brace. */
static bool parse_line(struct arena *arena, struct slice line, struct series *out)
{
    struct slice name;
    struct slice labels = SLICE("");
    struct slice number;
    if (line.len == 0 || line.data[0] == '#' || memchr(line.data, 0, line.len) != NULL) {
        return false;
    }
    struct slice rest = slice_split(line, '{', &name);
    if (rest.data == NULL) {
        rest = slice_split(line, ' ', &name);
    } else {
        const uint8_t *close = memrchr(rest.data, '}', rest.len);
        if (close == NULL) {
            return false;
        }
        labels = slice_of(rest.data, (size_t)(close - rest.data));
        /* Skip the closing brace and the space after it. */
        rest = slice_split(slice_skip(rest, labels.len), ' ', &number);
    }
    slice_split(rest, ' ', &number);
    out->value = parse_number(number);
    /* Drop gRPC counters that are 0: there is one for each method and status code. */
    if (name.len == 0 || !isfinite(out->value) ||
        (out->value == 0 && slice_starts(name, SLICE("grpc_")))) {
        return false;
    }
    out->name = arena_strndup(arena, (const char *)name.data, name.len);
    out->labels = arena_strndup(arena, (const char *)labels.data, labels.len);
    return true;
}

const struct exposition *exposition_parse(struct arena *arena, struct slice text)
{
    struct exposition *out = NULL;
    struct buf all = {0};
    size_t count = 0;
    while (text.len > 0 && count <= EXPOSITION_SERIES_MAX) {
        struct slice line;
        struct series series;
        text = slice_split(text, '\n', &line);
        if (parse_line(arena, line, &series)) {
            buf_append(&all, &series, sizeof(series));
            count++;
        }
    }
    if (count <= EXPOSITION_SERIES_MAX) {
        out = ARENA_NEW(arena, struct exposition);
        out->series = count == 0 ? NULL : arena_dup(arena, all.data, all.len);
        out->count = count;
    }
    buf_fini(&all);
    return out;
}

const struct series *exposition_next(const struct exposition *exposition, const char *name,
                                     const struct series *after)
{
    if (exposition == NULL) {
        return NULL;
    }
    for (size_t i = after == NULL ? 0 : (size_t)(after - exposition->series) + 1;
         i < exposition->count; i++) {
        if (strcmp(exposition->series[i].name, name) == 0) {
            return &exposition->series[i];
        }
    }
    return NULL;
}

double exposition_sum(const struct exposition *exposition, const char *name)
{
    double sum = NAN;
    EXPOSITION_FOR_EACH (exposition, name, series) {
        sum = isnan(sum) ? series->value : sum + series->value;
    }
    return sum;
}

double exposition_same(const struct exposition *exposition, const struct series *like)
{
    EXPOSITION_FOR_EACH (exposition, like->name, series) {
        if (strcmp(series->labels, like->labels) == 0) {
            return series->value;
        }
    }
    return NAN;
}

struct slice series_label(const struct series *series, const char *key)
{
    const char *key_start = series->labels;
    for (const char *open = strstr(key_start, "=\""); open != NULL;
         open = strstr(key_start, "=\"")) {
        const char *value = open + 2;
        const char *end = value;
        while (*end != 0 && *end != '"') {
            end += end[0] == '\\' && end[1] != 0 ? 2 : 1;
        }
        if (slice_eq_str(slice_of(key_start, (size_t)(open - key_start)), key)) {
            return slice_of(value, (size_t)(end - value));
        }
        key_start = end + strspn(end, "\",");
    }
    return SLICE("");
}

uint64_t series_member(const struct series *series, const char *key)
{
    uint64_t id = 0;
    return series != NULL && slice_hex_to_u64(series_label(series, key), &id) == ERR_OK ? id : 0;
}

double series_bound(const struct series *series)
{
    return parse_number(series_label(series, "le"));
}
