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
    buf_fini(&search->secret_data);
}

void search_begin(struct search *search, struct slice key, struct slice value)
{
    search->key = key;
    search->value = value;
    search->text = search->rest = SLICE_EMPTY;
    search->next_line = search->options.in_keys ? 0 : 1;
    search->budget = SEARCH_KEY_WORK_MAX;
    search->is_truncated = search->is_in_secret_data = false;
    search->is_masked = search->is_encrypted = false;
    buf_reset(&search->secret_data);
}

static void open_value(struct search *search)
{
    const struct decode_options options = {
        .show_secrets = search->options.show_secrets,
        .secret_data = search->options.is_raw ? NULL : &search->secret_data};
    buf_reset(&search->decoded);
    struct decode_result result =
        decode_value(search->key, search->value, options, &search->decoded);
    bool is_object = result.kind == DECODE_KUBERNETES || result.kind == DECODE_PROTOBUF;
    bool is_decoded = result.is_masked || (is_object && !search->options.is_raw);
    search->is_masked = result.is_masked;
    search->is_encrypted = result.kind == DECODE_ENCRYPTED;
    search->text = search->rest = is_decoded ? buf_slice(&search->decoded) : search->value;
    search->is_truncated = (is_decoded || search->secret_data.len > 0) && result.is_truncated;
    search->budget += WORK_PER_BYTE * (search->text.len + search->secret_data.len);
}

/* Returns false after the last line. */
static bool next_line(struct search *search, struct search_hit *out)
{
    *out = (struct search_hit){.line_number = search->next_line, .line = search->key};
    if (search->next_line == 1 && search->options.in_values) {
        open_value(search);
    }
    if (search->next_line++ == 0) {
        return true;
    }
    if (search->rest.len == 0 && !search->is_in_secret_data) {
        search->is_in_secret_data = true;
        search->rest = buf_slice(&search->secret_data);
    }
    if (search->rest.len == 0) {
        return false;
    }
    search->rest = slice_split(search->rest, '\n', &out->line);
    /* One binary entry does not make the other lines of a Secret binary. */
    search->text = search->is_in_secret_data ? out->line : search->text;
    return true;
}

FALLIBLE search_next(struct search *search, struct search_hit *out, struct errbuf *why)
{
    struct search_hit hit;
    while (next_line(search, &hit)) {
        uint64_t budget = search->budget;
        enum err err = matcher_find(search->matcher, hit.line, &search->budget, &hit.span);
        search->work += budget - search->budget;
        if (err == ERR_TOO_LARGE) {
            search->work += search->budget;
            return errf(why, err,
                        "the regular expression needs too much backtracking; simplify it");
        }
        if ((err == ERR_OK) != search->options.is_inverted) {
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
