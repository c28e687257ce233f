/* Parses the parameters of a v2 request from its query and its form body.
 *
 * Source: Go's http.Request.ParseForm and url.ParseQuery, with their error messages. */
#include "api/v2http/v2_priv.h"

#include "base/text/gotext.h"

static const char *const names[V2_PARAM_COUNT] = {
    [V2_PARAM_DIR] = "dir",
    [V2_PARAM_NO_VALUE_ON_SUCCESS] = "noValueOnSuccess",
    [V2_PARAM_PREV_EXIST] = "prevExist",
    [V2_PARAM_PREV_INDEX] = "prevIndex",
    [V2_PARAM_PREV_VALUE] = "prevValue",
    [V2_PARAM_QUORUM] = "quorum",
    [V2_PARAM_RECURSIVE] = "recursive",
    [V2_PARAM_REFRESH] = "refresh",
    [V2_PARAM_SORTED] = "sorted",
    [V2_PARAM_STREAM] = "stream",
    [V2_PARAM_TTL] = "ttl",
    [V2_PARAM_VALUE] = "value",
    [V2_PARAM_WAIT] = "wait",
    [V2_PARAM_WAIT_INDEX] = "waitIndex",
};
#define NAME_MAX_LEN (3 * sizeof("noValueOnSuccess")) /* with every byte escaped */

/* Checks that every '%' is followed by two hexadecimal digits. */
static FALLIBLE check_escapes(struct slice text, struct errbuf *why)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] != '%') {
            continue;
        }
        if (i + 2 >= text.len || hex_value(text.data[i + 1]) < 0 ||
            hex_value(text.data[i + 2]) < 0) {
            struct buf quoted = {0};
            size_t len = MIN(text.len - i, 3);
            go_quote(slice_of(text.data + i, len), &quoted);
            enum err err = errf(why, ERR_INVALID, "invalid URL escape %s", buf_cstr(&quoted));
            buf_fini(&quoted);
            return err;
        }
        i += 2;
    }
    return ERR_OK;
}

/* Stores the unescaped value if the name is a known parameter that has no value yet. */
static void store_param(struct arena *arena, struct slice name, struct slice value,
                        struct v2_form *out)
{
    struct slice plain;
    if (name.len > NAME_MAX_LEN || http_unescape(name, true, arena, &plain) != ERR_OK) {
        return;
    }
    for (size_t i = 0; i < V2_PARAM_COUNT; i++) {
        if (!out->has[i] && slice_eq_str(plain, names[i])) {
            out->has[i] = http_unescape(value, true, arena, &out->value[i]) == ERR_OK;
            return;
        }
    }
}

/* Parses name=value pairs. Skips invalid pairs, and returns an error for them, as Go does. */
static FALLIBLE read_pairs(struct arena *arena, struct slice text, struct v2_form *out,
                           struct errbuf *why)
{
    enum err err = ERR_OK;
    while (text.len > 0) {
        struct slice pair;
        struct slice name;
        text = slice_split(text, '&', &pair);
        if (pair.len == 0) {
            continue;
        }
        if (memchr(pair.data, ';', pair.len) != NULL) {
            err = errf(why, ERR_INVALID, "invalid semicolon separator in query");
            continue;
        }
        struct slice value = slice_split(pair, '=', &name);
        struct errbuf *first_why = err == ERR_OK ? why : NULL;
        enum err pair_err = check_escapes(name, first_why);
        if (pair_err == ERR_OK) {
            pair_err = check_escapes(value, first_why);
        }
        if (pair_err == ERR_OK) {
            store_param(arena, name, value, out);
        }
        err = err == ERR_OK ? pair_err : err;
    }
    return err;
}

/* Returns true for a PUT or POST whose Content-Type is a URL-encoded form, in any letter case. */
static bool is_form(const struct http_request *request)
{
    static const char form[] = "application/x-www-form-urlencoded";
    struct slice type = SLICE_EMPTY;
    struct slice method = http_method(request);
    if ((!slice_eq_str(method, "PUT") && !slice_eq_str(method, "POST")) ||
        !http_header(request, "Content-Type", &type)) {
        return false;
    }
    slice_split(type, ';', &type);
    while (type.len > 0 && type.data[type.len - 1] == ' ') {
        type.len--;
    }
    if (type.len != sizeof(form) - 1) {
        return false;
    }
    for (size_t i = 0; i < type.len; i++) {
        uint8_t byte = type.data[i];
        if ((byte >= 'A' && byte <= 'Z' ? byte + ('a' - 'A') : byte) != form[i]) {
            return false;
        }
    }
    return true;
}

FALLIBLE v2_form_read(struct http_request *request, struct v2_form *out, struct errbuf *why)
{
    enum err err = ERR_OK;
    *out = (struct v2_form){0};
    if (is_form(request)) {
        err = read_pairs(http_arena(request), http_body(request), out, why);
    }
    enum err query_err =
        read_pairs(http_arena(request), http_query(request), out, err == ERR_OK ? why : NULL);
    return err == ERR_OK ? query_err : err;
}
