#include "programs/search/search.h"

#include "base/text/utf8.h"
#include "programs/decode/decode.h"

#define WORK_PER_BYTE 64

FALLIBLE search_init(struct search *search, const struct search_options *options,
                     struct errbuf *why)
{
    *search = (struct search){.options = *options};
    return matcher_new(&options->matcher, &search->matcher, why);
}

void search_fini(struct search *search)
{
    matcher_free(&search->matcher);
    buf_fini(&search->decoded);
    buf_fini(&search->labeled);
}

void search_begin(struct search *search, struct slice key, struct slice value)
{
    search->key = key;
    search->value = value;
    search->text = search->rest = SLICE_EMPTY;
    search->next_line = search->options.in_keys ? 0 : 1;
    search->budget = SEARCH_KEY_WORK_MAX;
    search->is_truncated = search->is_decoded = false;
    search->is_masked = search->is_encrypted = false;
}

static void open_value(struct search *search)
{
    const struct decode_options options = {.show_secrets = search->options.show_secrets,
                                           .with_raw_text = true};
    buf_reset(&search->decoded);
    struct decode_result result =
        decode_value(search->key, search->value, options, &search->decoded);
    bool is_object = result.kind == DECODE_KUBERNETES || result.kind == DECODE_PROTOBUF;
    search->is_decoded = result.is_masked || (is_object && !search->options.is_raw);
    search->is_masked = result.is_masked;
    search->is_encrypted = result.kind == DECODE_ENCRYPTED;
    search->text = search->rest = search->is_decoded ? buf_slice(&search->decoded) : search->value;
    search->is_truncated = search->is_decoded && result.is_truncated;
    search->budget += WORK_PER_BYTE * search->text.len;
}

/* Returns the decode_marker of the next line, or 0. */
static uint8_t peek_marker(const struct search *search)
{
    bool is_marked =
        search->is_decoded && search->rest.len > 0 && search->rest.data[0] <= DECODE_NAME;
    return is_marked ? search->rest.data[0] : 0;
}

/* Reads the next line to search, or returns false after the last. An "original" is a line of text that the YAML
 * hides in escapes or base64 (decode_options.with_raw_text); it has the number of its YAML line. */
static bool next_line(struct search *search, struct search_hit *out, uint8_t *marker_out)
{
    *out = (struct search_hit){.line = search->key};
    *marker_out = 0;
    if (search->next_line == 0) {
        search->next_line++;
        return true;
    }
    if (search->next_line == 1 && search->options.in_values) {
        open_value(search);
    }
    if (peek_marker(search) == DECODE_NAME) {
        search->rest = slice_split(slice_skip(search->rest, 1), '\n', &search->name);
    }
    *marker_out = peek_marker(search);
    out->line_number = *marker_out != 0 ? search->next_line - 1 : search->next_line++;
    if (search->rest.len == 0) {
        return false;
    }
    search->rest = slice_split(slice_skip(search->rest, *marker_out != 0), '\n', &out->line);
    return true;
}

static void add_label(struct search *search, struct search_hit *hit)
{
    buf_reset(&search->labeled);
    buf_append_slice(&search->labeled, search->name);
    buf_append_str(&search->labeled, " (decoded): ");
    hit->span.start += search->labeled.len;
    hit->span.end += search->labeled.len;
    buf_append_slice(&search->labeled, hit->line);
    hit->line = buf_slice(&search->labeled);
}

/* Returns true if the line is a hit. An original is skipped if its YAML line has already matched, unless it is
 * Secret data, whose base64 is unreadable. An inverted search selects a YAML line only if none of its originals
 * matches either. */
static bool is_hit(struct search *search, struct search_hit *hit, uint8_t marker, bool matches)
{
    if (marker == 0) {
        search->shown = *hit;
        search->has_shown_matched = matches;
    }
    if (search->options.is_inverted) {
        search->has_shown_matched |= matches;
        *hit = search->shown;
        return !search->has_shown_matched && peek_marker(search) == 0;
    }
    if (marker == 0) {
        return matches;
    }
    bool is_selected = search->has_shown_matched ? marker == DECODE_SECRET_DATA : matches;
    if (is_selected) {
        add_label(search, hit);
    }
    return is_selected;
}

FALLIBLE search_next(struct search *search, struct search_hit *out, struct errbuf *why)
{
    struct search_hit hit;
    uint8_t marker;
    while (next_line(search, &hit, &marker)) {
        uint64_t budget = search->budget;
        enum err err = matcher_find(search->matcher, hit.line, &search->budget, &hit.span);
        search->work += budget - search->budget;
        if (err == ERR_TOO_LARGE) {
            search->work += search->budget;
            return errf(why, err,
                        "the regular expression needs too much backtracking; simplify it");
        }
        if (is_hit(search, &hit, marker, err == ERR_OK)) {
            /* One binary entry does not make the other lines of an object binary. */
            search->text = search->is_decoded ? hit.line : search->text;
            *out = hit;
            return ERR_OK;
        }
    }
    return search->is_truncated ? errf(why, ERR_TOO_LARGE,
                                       "matches may be missing: the key's decoded value is too "
                                       "large, so only its beginning was searched")
                                : ERR_EOF;
}

bool search_is_binary(const struct search *search)
{
    struct slice text = search->text;
    return text.len > 0 && (memchr(text.data, 0, text.len) != NULL || !utf8_valid(text));
}
