/* Searches a key line by line: first its name, then its value.
 *
 * YAML hides some text in escapes or base64. To make that text searchable, decode_value() inserts it after the YAML
 * line, as lines whose first byte is a marker (enum decode_marker):
 *
 *     password: aHVudGVyMg==         a plain line, which has no marker
 *     <DECODE_NAME>password          the field's name, which only labels hits
 *     <DECODE_SECRET_DATA>hunter2    a marked line; its marker is DECODE_RAW_TEXT unless it is the data of a Secret
 *
 * A marked line has the line number of the plain line before it. The key name, and the lines of a value that is not
 * decoded, are plain lines. */
#include "programs/search/search.h"

#include "base/text/utf8.h"
#include "programs/decode/compression.h"
#include "programs/decode/decode.h"

/* Each byte of a value adds this to the key's work budget. */
#define WORK_PER_BYTE 64

FALLIBLE search_init(struct search *search, const struct search_options *options,
                     struct errbuf *why)
{
    *search = (struct search){.options = *options};
    arena_init(&search->arena);
    return matcher_new(&options->matcher, &search->matcher, why);
}

void search_fini(struct search *search)
{
    matcher_free(&search->matcher);
    arena_fini(&search->arena);
    buf_fini(&search->decoded);
    buf_fini(&search->labeled_line);
}

void search_begin(struct search *search, struct slice key, struct slice value)
{
    search->key = key;
    search->value = value;
    search->checked_text = search->unread = SLICE_EMPTY;
    search->next_line_number = search->options.in_keys ? 0 : 1;
    search->budget = SEARCH_KEY_WORK_MAX;
    search->is_decoded = false;
    search->problem = nullptr;
    search->is_masked = search->is_encrypted = false;
}

/* Chooses whether the stored or the decoded value is searched, and makes it the unread text. */
static void load_value(struct search *search)
{
    const struct decode_options options = {.show_secrets = search->options.show_secrets,
                                           .with_raw_text = true};
    buf_reset(&search->decoded);
    arena_reset(&search->arena);
    if (!search->options.is_raw) {
        search->problem = compression_unwrap(&search->arena, &search->value);
    }
    if (search->problem != nullptr) {
        return;
    }
    struct decode_result result =
        decode_value(search->key, search->value, options, &search->decoded);
    bool is_object = result.kind == DECODE_KUBERNETES || result.kind == DECODE_PROTOBUF;
    search->is_decoded = result.is_masked || (is_object && !search->options.is_raw);
    search->is_masked = result.is_masked;
    search->is_encrypted = result.kind == DECODE_ENCRYPTED;
    search->checked_text = search->unread =
        search->is_decoded ? buf_slice(&search->decoded) : search->value;
    if (search->is_decoded && result.is_truncated) {
        search->problem =
            "the key's decoded value is too large, so only its beginning was searched";
    }
    search->budget += WORK_PER_BYTE * search->checked_text.len;
}

/* Returns the marker of the next unread line, or 0 if that line is plain or there is none. */
static uint8_t peek_marker(const struct search *search)
{
    bool is_marked =
        search->is_decoded && search->unread.len > 0 && search->unread.data[0] <= DECODE_NAME;
    /* The markers are the bytes 1 to DECODE_NAME, which YAML never contains. */
    return is_marked ? search->unread.data[0] : 0;
}

/* Consumes the next line to search, or returns false after the last. *marker_out is 0 for a plain line. */
static bool read_line(struct search *search, struct search_hit *out, uint8_t *marker_out)
{
    *out = (struct search_hit){.line = search->key};
    *marker_out = 0;
    /* Line 0 is the key name. */
    if (search->next_line_number == 0) {
        search->next_line_number++;
        return true;
    }
    if (search->next_line_number == 1 && search->options.in_values) {
        load_value(search);
    }
    if (peek_marker(search) == DECODE_NAME) {
        search->unread = slice_split(slice_skip(search->unread, 1), '\n', &search->field_name);
    }
    *marker_out = peek_marker(search);
    out->line_number = *marker_out != 0 ? search->next_line_number - 1 : search->next_line_number++;
    if (search->unread.len == 0) {
        return false;
    }
    /* Skip the marker byte, if there is one, and take the line. */
    search->unread = slice_split(slice_skip(search->unread, *marker_out != 0), '\n', &out->line);
    return true;
}

/* Rewrites a hit in a marked line as "FIELD (decoded): TEXT", and shifts its span accordingly. */
static void prefix_field_name(struct search *search, struct search_hit *hit)
{
    buf_reset(&search->labeled_line);
    buf_append_slice(&search->labeled_line, search->field_name);
    buf_append_str(&search->labeled_line, " (decoded): ");
    hit->span.start += search->labeled_line.len;
    hit->span.end += search->labeled_line.len;
    buf_append_slice(&search->labeled_line, hit->line);
    hit->line = buf_slice(&search->labeled_line);
}

/* Remembers the last plain line and whether it matched. Returns true if *hit, which it may rewrite, is to be
 * reported:
 *
 * - A plain line is reported if it matches.
 * - A marked line is reported if it matches and its plain line did not. If the plain line did match, only the data
 *   of a Secret is reported as well, because its base64 is unreadable.
 * - An inverted search reports a plain line after its last marked line, if none of these lines has matched. */
static bool track_line_and_select(struct search *search, struct search_hit *hit, uint8_t marker,
                                  bool matches)
{
    if (marker == 0) {
        search->plain_line = *hit;
        search->has_plain_line_matched = matches;
    }
    if (search->options.is_inverted) {
        search->has_plain_line_matched |= matches;
        *hit = search->plain_line;
        return !search->has_plain_line_matched && peek_marker(search) == 0;
    }
    if (marker == 0) {
        return matches;
    }
    bool is_selected = search->has_plain_line_matched ? marker == DECODE_SECRET_DATA : matches;
    if (is_selected) {
        prefix_field_name(search, hit);
    }
    return is_selected;
}

FALLIBLE search_next(struct search *search, struct search_hit *out, struct errbuf *why)
{
    struct search_hit hit;
    uint8_t marker;
    while (read_line(search, &hit, &marker)) {
        uint64_t budget_before = search->budget;
        enum err err = matcher_find(search->matcher, hit.line, &search->budget, &hit.span);
        search->work += budget_before - search->budget;
        if (err == ERR_TOO_LARGE) {
            search->work += search->budget;
            return errf(why, err,
                        "the regular expression needs too much backtracking; simplify it");
        }
        if (track_line_and_select(search, &hit, marker, err == ERR_OK)) {
            /* One binary entry does not make the other lines of an object binary. */
            search->checked_text = search->is_decoded ? hit.line : search->checked_text;
            *out = hit;
            return ERR_OK;
        }
    }
    return search->problem == nullptr
               ? ERR_EOF
               : errf(why, ERR_TOO_LARGE, "matches may be missing: %s", search->problem);
}

bool search_is_binary(const struct search *search)
{
    struct slice text = search->checked_text;
    return text.len > 0 && (memchr(text.data, 0, text.len) != NULL || !utf8_valid(text));
}
