/* Converts the value of each kind of setting: from a flag's text, from a node of the YAML file, and back to text.
 *
 * A row is one setting's entry in the flag table (struct config_row). It has the setting's kind and its offset in
 * struct config; `field` below points to the value at that offset. The values of deprecated aliases are in a second
 * struct, priv->old. Type errors in the file have the messages of Go's encoding/json, which upstream decodes it
 * with. */
#include "config/config_priv.h"

#include "base/text/gotext.h"
#include "base/text/redact.h"

#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

/* ---- rows ------------------------------------------------------------------------------------ */

const struct config_row *config__row(const char *name)
{
    for (size_t i = 0; i < config__row_count; i++) {
        if (strcmp(config__rows[i].name, name) == 0) {
            return &config__rows[i];
        }
    }
    return NULL;
}

size_t config__flag_count(void)
{
    size_t count = config__row_count;
    while (config__rows[count - 1].is_file_only) {
        count--;
    }
    return count;
}

size_t config__row_index(const struct config_row *row)
{
    size_t index = (size_t)(row - config__rows);
    ASSERT(index < config__row_count);
    return index;
}

bool config__given(const struct config *config, const char *name)
{
    const struct config_row *row = config__row(name);
    ASSERT(row != NULL);
    return config->priv->origins[config__row_index(row)] != CONFIG_ORIGIN_NONE;
}

const char *config__key(const struct config_row *row)
{
    return row->key == NULL ? row->name : row->key;
}

/* Returns the row of a deprecated alias if that was given instead of `row`, or else `row`. */
static const struct config_row *typed_row(const struct config *config, const struct config_row *row)
{
    if (config__given(config, row->name)) {
        return row;
    }
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *alias = &config__rows[i];
        bool is_alias = alias->successor != NULL && strcmp(alias->successor, row->name) == 0;
        if (is_alias && config->priv->origins[i] != CONFIG_ORIGIN_NONE) {
            return alias;
        }
    }
    return row;
}

const char *config__name_as_typed(const struct config *config, const struct config_row *row)
{
    row = typed_row(config, row);
    switch (config->priv->origins[config__row_index(row)]) {
    case CONFIG_ORIGIN_VARIABLE:
        return config__env_name(config, row->name);
    case CONFIG_ORIGIN_FILE:
        return config__key(row);
    case CONFIG_ORIGIN_NONE:
    case CONFIG_ORIGIN_FLAG:
        return arena_printf(&config->priv->arena, "--%s", row->name);
    }
    UNREACHABLE();
}

void *config__mutable_value(struct config *config, const struct config_row *row)
{
    struct config *owner = row->successor == NULL ? config : &config->priv->old;
    return (char *)owner + row->offset;
}

const void *config__value(const struct config *config, const struct config_row *row)
{
    const struct config *owner = row->successor == NULL ? config : &config->priv->old;
    return (const char *)owner + row->offset;
}

const char *config__quote(const struct config *config, const char *text)
{
    struct buf quoted = {0};
    go_quote(slice_str(text), &quoted);
    const char *copy = arena_strndup(&config->priv->arena, buf_cstr(&quoted), quoted.len);
    buf_fini(&quoted);
    return copy;
}

static const char *duration_text(struct arena *arena, int64_t ns)
{
    struct buf text = {0};
    go_format_duration(ns, &text);
    const char *copy = arena_strndup(arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

const char *config__duration(const struct config *config, int64_t ns)
{
    return duration_text(&config->priv->arena, ns);
}

/* ---- lists ----------------------------------------------------------------------------------- */

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Sorts the items and removes duplicates. Returns the new count. */
static size_t sort_unique(const char **items, size_t count)
{
    size_t kept = 0;
    qsort(items, count, sizeof(*items), by_text);
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || strcmp(items[kept - 1], items[i]) != 0) {
            items[kept++] = items[i];
        }
    }
    return kept;
}

FALLIBLE config__split(struct arena *arena, struct slice text, bool sorted,
                       struct config_strings *out, struct errbuf *why)
{
    size_t count = 1;
    if (redact_userinfo_has_comma(text)) {
        return errf(why, ERR_INVALID,
                    "a comma in the user or password of a URL must be written as %%2C");
    }
    for (size_t i = 0; i < text.len; i++) {
        count += text.data[i] == ',';
    }
    if (count > CONFIG_LIST_MAX) {
        return errf(why, ERR_INVALID,
                    "a comma-separated setting may have at most %d items, but this one has %zu",
                    CONFIG_LIST_MAX, count);
    }
    const char **items = arena_alloc(arena, count * sizeof(*items));
    for (size_t i = 0; i < count; i++) {
        struct slice part;
        text = slice_split(text, ',', &part);
        part = go_trim_space(part);
        items[i] = part.len == 0 ? "" : arena_strndup(arena, (const char *)part.data, part.len);
    }
    *out = (struct config_strings){.items = items,
                                   .count = sorted ? sort_unique(items, count) : count};
    return ERR_OK;
}

static const char *join(struct arena *arena, const struct config_strings *list)
{
    struct buf text = {0};
    for (size_t i = 0; i < list->count; i++) {
        buf_append_str(&text, i == 0 ? "" : ",");
        buf_append_str(&text, list->items[i]);
    }
    const char *copy = arena_strndup(arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

static bool is_http(const char *url)
{
    return strncmp(url, "http://", 7) == 0 || strncmp(url, "https://", 8) == 0;
}

/* Parses one CORS origin. Accepts what a browser sends, scheme://host[:port], and otherwise any URL that upstream
 * accepts. Adds the default port, because upstream needs a port after a rollback. */
static enum err parse_origin(struct arena *arena, const char *text, const char **out,
                             struct errbuf *why)
{
    struct url url;
    struct url_list list;
    if (url_parse(arena, slice_str(text), &url, NULL) == ERR_OK && url.scheme[0] != 0 &&
        url.hostname[0] != 0 && !url.has_user && strpbrk(text, "?#") == NULL &&
        (url.path[0] == 0 || strcmp(url.path, "/") == 0)) {
        const char *port = url.port[0] != 0                   ? ""
                           : strcmp(url.scheme, "http") == 0  ? ":80"
                           : strcmp(url.scheme, "https") == 0 ? ":443"
                                                              : "";
        char *origin = arena_printf(arena, "%s://%s%s", url.scheme, url.host, port);
        for (char *at = origin; *at != 0; at++) {
            *at = (char)tolower((unsigned char)*at);
        }
        /* Reject a wildcard host, which would match nothing. Compatibility: with a port it is accepted, as by
         * upstream. */
        if (url.port[0] == 0 && strchr(url.host, '*') != NULL) {
            return errf(why, ERR_INVALID, "an origin cannot be a pattern; list each one: %s", text);
        }
        *out = origin;
        return ERR_OK;
    }
    TRY(url_list_parse(arena, slice_str(text), &list, why));
    *out = list.items[0].text;
    return ERR_OK;
}

const char *config__upstream_origins(const struct config *config)
{
    struct arena *arena = &config->priv->arena;
    const char **items = arena_alloc(arena, (config->cors.count + 1) * sizeof(*items));
    size_t count = 0;
    for (size_t i = 0; i < config->cors.count; i++) {
        const char *origin = config->cors.items[i];
        if (is_http(origin) || strcmp(origin, "*") == 0) {
            items[count++] = origin;
        }
    }
    return count == 0 ? NULL : join(arena, &(struct config_strings){items, count});
}

static enum err set_cors(struct config *config, struct config_strings *field, const char *value,
                         struct errbuf *why)
{
    struct arena *arena = &config->priv->arena;
    if (strcmp(value, "*") == 0) { /* "*" is added to the existing origins */
        const char **items = arena_alloc(arena, (field->count + 1) * sizeof(*items));
        for (size_t i = 0; i < field->count; i++) {
            items[i] = field->items[i];
        }
        items[field->count] = "*";
        size_t count = sort_unique(items, field->count + 1);
        *field = (struct config_strings){.items = items, .count = count};
        return ERR_OK;
    }
    struct config_strings texts;
    TRY(config__split(arena, slice_str(value), false, &texts, why));
    const char **items = arena_alloc(arena, texts.count * sizeof(*items));
    for (size_t i = 0; i < texts.count; i++) {
        TRY(parse_origin(arena, texts.items[i], &items[i], why));
    }
    *field = (struct config_strings){.items = items, .count = sort_unique(items, texts.count)};
    return ERR_OK;
}

/* ---- choices --------------------------------------------------------------------------------- */

static bool is_among(const char *value, const char *const *words)
{
    for (; *words != NULL; words++) {
        if (strcmp(*words, value) == 0) {
            return true;
        }
    }
    return false;
}

/* Accepts one of `words`, which must have exactly two entries. */
static enum err set_choice(const char **field, const char *const *words, const char *value,
                           struct errbuf *why)
{
    if (!is_among(value, words)) {
        return errf(why, ERR_INVALID, "invalid value (expected %s or %s)", words[0], words[1]);
    }
    *field = value;
    return ERR_OK;
}

/* --v2-deprecation: upstream accepts a list of phases. Only "write-only-skip-check" has an effect. */
static enum err set_v2(struct config *config, const char **field, const char *value,
                       struct errbuf *why)
{
    static const char *const phases[] = {"write-only", "write-only-skip-check",
                                         "write-only-drop-data", "gone", NULL};
    struct config_strings parts;
    TRY(config__split(&config->priv->arena, slice_str(value), false, &parts, why));
    for (size_t i = 0; i < parts.count; i++) {
        if (!is_among(parts.items[i], phases)) {
            return errf(why, ERR_INVALID, "invalid value %s",
                        config__quote(config, parts.items[i]));
        }
    }
    *field = value;
    return ERR_OK;
}

/* ---- from text ------------------------------------------------------------------------------- */

/* Sets a value of a kind that goflag parses. */
static enum err set_with_goflag(struct config *config, const struct config_row *row,
                                const char *value, struct errbuf *why)
{
    return goflag_assign(&config->priv->flags[config__row_index(row)], value, why);
}

FALLIBLE config__set_text(struct config *config, const struct config_row *row, const char *value,
                          struct errbuf *why)
{
    static const char *const states[] = {"new", "existing", NULL};
    static const char *const fallbacks[] = {"exit", "proxy", NULL};
    struct arena *arena = &config->priv->arena;
    void *field = config__mutable_value(config, row);
    switch (row->kind) {
    case CONFIG_KIND_BOOL:
    case CONFIG_KIND_GATE:
    case CONFIG_KIND_INT:
    case CONFIG_KIND_UINT:
    case CONFIG_KIND_UINT32:
    case CONFIG_KIND_DURATION:
    case CONFIG_KIND_STRING:
        return set_with_goflag(config, row, value, why);
    case CONFIG_KIND_URLS:
        return value[0] == 0 ? ERR_OK : url_list_parse_unique(arena, slice_str(value), field, why);
    case CONFIG_KIND_CORS:
        return set_cors(config, field, value, why);
    case CONFIG_KIND_SET:
        return config__split(arena, slice_str(value), true, field, why);
    case CONFIG_KIND_WORDS:
        return config__split(arena, slice_str(value), false, field, why);
    case CONFIG_KIND_STATE:
        return set_choice(field, states, value, why);
    case CONFIG_KIND_FALLBACK:
        return set_choice(field, fallbacks, value, why);
    case CONFIG_KIND_V2:
        return set_v2(config, field, value, why);
    case CONFIG_KIND_GATES:
        return config__gates_set(config, slice_str(value), why);
    case CONFIG_KIND_IGNORED:
        LOG_WARN(&config->priv->early, "flag is no longer supported - ignoring",
                 log_str("flag-name", row->name));
        return ERR_OK;
    }
    UNREACHABLE();
}

static void set_zero(void *field, enum config_kind kind)
{
    switch (kind) {
    case CONFIG_KIND_BOOL:
    case CONFIG_KIND_GATE:
        *(bool *)field = false;
        break;
    case CONFIG_KIND_INT:
    case CONFIG_KIND_DURATION:
        *(int64_t *)field = 0;
        break;
    case CONFIG_KIND_UINT:
    case CONFIG_KIND_UINT32:
        *(uint64_t *)field = 0;
        break;
    case CONFIG_KIND_STRING:
    case CONFIG_KIND_STATE:
    case CONFIG_KIND_FALLBACK:
    case CONFIG_KIND_V2:
        *(const char **)field = "";
        break;
    case CONFIG_KIND_URLS:
        *(struct url_list *)field = (struct url_list){0};
        break;
    case CONFIG_KIND_CORS:
    case CONFIG_KIND_SET:
    case CONFIG_KIND_WORDS:
        *(struct config_strings *)field = (struct config_strings){0};
        break;
    case CONFIG_KIND_GATES:
    case CONFIG_KIND_IGNORED:
        break;
    }
}

void config__set_defaults(struct config *config)
{
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        set_zero(config__mutable_value(config, row), row->kind);
        if (row->initial != NULL) {
            enum err err = config__set_text(config, row, row->initial, NULL);
            ASSERT(err == ERR_OK);
        }
    }
    config->priv->defaults = *config;
}

/* ---- from the file --------------------------------------------------------------------------- */

const char *config__kind_name(const struct yaml_node *node)
{
    switch (node->kind) {
    case YAML_KIND_NULL:
        return "null";
    case YAML_KIND_BOOL:
        return "bool";
    case YAML_KIND_INT:
    case YAML_KIND_UINT:
    case YAML_KIND_FLOAT:
        return "number";
    case YAML_KIND_STRING:
        return "string";
    case YAML_KIND_LIST:
        return "array";
    case YAML_KIND_MAP:
        return "object";
    }
    UNREACHABLE();
}

/* Appends a space and the number as Go's encoding/json formats it, which may differ from its spelling in the file. */
static void append_number(struct buf *out, const struct yaml_node *node)
{
    double magnitude = node->f64 < 0 ? -node->f64 : node->f64;
    if (node->kind == YAML_KIND_INT) {
        buf_printf(out, " %lld", (long long)node->i64);
    } else if (node->kind == YAML_KIND_UINT) {
        buf_printf(out, " %llu", (unsigned long long)node->u64);
    } else if (node->kind == YAML_KIND_FLOAT) {
        bool is_plain = magnitude == 0 || (magnitude >= 1e-6 && magnitude < 1e21);
        buf_append_byte(out, ' ');
        if (is_plain) {
            go_format_float(node->f64, out);
        } else {
            go_format_float_v(node->f64, out);
        }
    }
}

/* Returns the error of Go's encoding/json for a node of the wrong type, with the line number added. As in Go, the
 * message includes a number's value only if a numeric type is expected. */
static enum err type_error(const struct config_row *row, const struct yaml_node *node,
                           const char *go_type, struct errbuf *why)
{
    struct buf number = {0};
    struct buf location = {0};
    bool wants_number = strstr(go_type, "int") != NULL || strcmp(go_type, "time.Duration") == 0;
    if (wants_number) {
        append_number(&number, node);
    }
    buf_printf(&location, "line %u", node->line);
    if (node->kind == YAML_KIND_STRING) {
        buf_append_str(&location, ": ");
        go_quote(node->text, &location);
    }
    enum err err = errf(why, ERR_INVALID,
                        "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal %s%s "
                        "into Go struct field configYAML.%s of type %s (%s)",
                        config__kind_name(node), buf_cstr(&number),
                        row->key == NULL ? row->name : row->key, go_type, buf_cstr(&location));
    buf_fini(&number);
    buf_fini(&location);
    return err;
}

/* Returns the Go type of the setting in upstream's struct, for error messages. */
static const char *number_type(const struct config_row *row)
{
    static const char *const names_64_bit[] = {"quota-backend-bytes", "snapshot-count",
                                               "snapshot-catchup-entries",
                                               "experimental-snapshot-catchup-entries", NULL};
    bool is_64_bit = is_among(row->name, names_64_bit);
    if (row->kind == CONFIG_KIND_DURATION) {
        return "time.Duration";
    }
    if (row->kind == CONFIG_KIND_UINT32) {
        return "uint32";
    }
    if (row->kind == CONFIG_KIND_INT) {
        return is_64_bit ? "int64" : "int";
    }
    return is_64_bit ? "uint64" : "uint";
}

/* A float with an integer value counts too: YAML reads 1e3 as a float, which upstream converts to the JSON integer
 * 1000. */
bool config__node_integer(const struct yaml_node *node, int64_t *out)
{
    if (node->kind == YAML_KIND_INT) {
        *out = node->i64;
        return true;
    }
    /* A double represents every integer up to 2^53, about 9e15, exactly. */
    bool fits = node->kind == YAML_KIND_FLOAT && node->f64 >= -9.0e15 && node->f64 <= 9.0e15 &&
                (double)(int64_t)node->f64 == node->f64;
    if (fits) {
        *out = (int64_t)node->f64;
    }
    return fits;
}

static enum err set_int_node(int64_t *field, const struct config_row *row,
                             const struct yaml_node *node, struct errbuf *why)
{
    if (!config__node_integer(node, field)) {
        return type_error(row, node, number_type(row), why);
    }
    return ERR_OK;
}

static enum err set_uint_node(uint64_t *field, const struct config_row *row,
                              const struct yaml_node *node, struct errbuf *why)
{
    int64_t number;
    bool is_32_bit = row->kind == CONFIG_KIND_UINT32;
    if (node->kind == YAML_KIND_UINT && !is_32_bit) {
        *field = node->u64;
        return ERR_OK;
    }
    if (!config__node_integer(node, &number) || number < 0 || (is_32_bit && number > UINT32_MAX)) {
        return type_error(row, node, number_type(row), why);
    }
    *field = (uint64_t)number;
    return ERR_OK;
}

/* Returns a scalar's text as written in the file. Compatibility: upstream rejects a number or a boolean where it
 * expects a string. Here it is taken literally, which is what the author of `off`, `0x10` or `1` meant. */
static enum err node_text(const struct config_row *row, const struct yaml_node *node,
                          const char **out, struct errbuf *why)
{
    if (node->kind == YAML_KIND_LIST || node->kind == YAML_KIND_MAP) {
        return type_error(row, node, "string", why);
    }
    if (memchr(node->text.data, 0, node->text.len) != NULL) {
        return errf(why, ERR_INVALID, "the value of %s contains a NUL byte", row->name);
    }
    *out = (const char *)node->text.data;
    return ERR_OK;
}

/* Sets a list of strings from a YAML list, in order, or from comma-separated text. */
static enum err set_list_node(struct config *config, struct config_strings *field,
                              const struct config_row *row, const struct yaml_node *node,
                              struct errbuf *why)
{
    if (node->kind == YAML_KIND_MAP) {
        return type_error(row, node, "[]string", why);
    }
    if (node->kind != YAML_KIND_LIST) { /* "a, b", as the flag takes it */
        const char *text = NULL;
        TRY(node_text(row, node, &text, why));
        return config__split(&config->priv->arena, slice_str(text), false, field, why);
    }
    if (node->count > CONFIG_LIST_MAX) {
        return errf(why, ERR_INVALID, "the setting %s may have at most %d items, but has %zu",
                    row->name, CONFIG_LIST_MAX, node->count);
    }
    const char **items = arena_alloc(&config->priv->arena, (node->count + 1) * sizeof(*items));
    for (size_t i = 0; i < node->count; i++) {
        if (node->items[i]->kind == YAML_KIND_NULL) {
            items[i] = "";
            continue;
        }
        TRY(node_text(row, node->items[i], &items[i], why));
    }
    *field = (struct config_strings){.items = items, .count = node->count};
    return ERR_OK;
}

/* An invalid URL list returns ERR_CANCELED, because upstream prints this error directly and exits. */
static enum err set_urls_node(struct config *config, struct url_list *field,
                              const struct config_row *row, const char *text, struct errbuf *why)
{
    struct url_list list;
    if (text[0] == 0) {
        return ERR_OK;
    }
    if (url_list_parse(&config->priv->arena, slice_str(text), &list, why) != ERR_OK) {
        /* Compatibility: upstream's message names the wrong flag for advertise-client-urls. */
        bool is_client = strcmp(row->name, "advertise-client-urls") == 0;
        return err_wrap(why, ERR_CANCELED, "unexpected error setting up %s",
                        is_client ? "advertise-peer-urls" : row->name);
    }
    *field = list;
    return ERR_OK;
}

/* Sets a setting of a textual kind from `text`, which comes from the file. */
static enum err set_text_node(struct config *config, void *field, const struct config_row *row,
                              const char *text, struct errbuf *why)
{
    switch (row->kind) {
    case CONFIG_KIND_URLS:
        return set_urls_node(config, field, row, text, why);
    case CONFIG_KIND_CORS:
        return text[0] == 0 ? ERR_OK : set_cors(config, field, text, why);
    case CONFIG_KIND_SET: /* host-whitelist, the only one that is no list in the file */
        return text[0] == 0
                   ? ERR_OK
                   : config__split(&config->priv->arena, slice_str(text), true, field, why);
    case CONFIG_KIND_GATES:
        config->priv->gates_given = text;
        return config__gates_set(config, slice_str(text), why);
    case CONFIG_KIND_STRING:
    case CONFIG_KIND_STATE:
    case CONFIG_KIND_FALLBACK:
    case CONFIG_KIND_V2:
        *(const char **)field = text;
        return ERR_OK;
    case CONFIG_KIND_BOOL:
    case CONFIG_KIND_GATE:
    case CONFIG_KIND_INT:
    case CONFIG_KIND_UINT:
    case CONFIG_KIND_UINT32:
    case CONFIG_KIND_DURATION:
    case CONFIG_KIND_WORDS:
    case CONFIG_KIND_IGNORED:
        break;
    }
    UNREACHABLE();
}

static bool is_list_in_file(const struct config_row *row)
{
    return row->kind == CONFIG_KIND_WORDS ||
           (row->kind == CONFIG_KIND_SET && strcmp(row->name, "host-whitelist") != 0);
}

/* Returns true for a setting that upstream's file takes as comma-separated text, but users also write as a list or a
 * map. */
static bool is_comma_text(const struct config_row *row)
{
    return row->kind == CONFIG_KIND_URLS || row->kind == CONFIG_KIND_CORS ||
           row->kind == CONFIG_KIND_SET || row->kind == CONFIG_KIND_GATES ||
           strcmp(row->name, "initial-cluster") == 0;
}

/* Converts a list [a, b] to "a,b", and a map {a: x, b: y} to "a=x,b=y". */
static enum err join_node(struct config *config, const struct config_row *row,
                          const struct yaml_node *node, const char **out, struct errbuf *why)
{
    struct buf joined = {0};
    enum err err = ERR_OK;
    for (size_t i = 0; i < node->count && err == ERR_OK; i++) {
        bool is_map = node->kind == YAML_KIND_MAP;
        const char *text = "";
        err = node_text(row, is_map ? node->pairs[i].value : node->items[i], &text, why);
        buf_append_str(&joined, i == 0 ? "" : ",");
        if (is_map) {
            buf_append_slice(&joined, node->pairs[i].key->text);
            buf_append_str(&joined, "=");
        }
        buf_append_str(&joined, text);
        if (err == ERR_OK && joined.len > YAML_LEN_MAX) { /* aliases may repeat a large value */
            err = errf(why, ERR_TOO_LARGE, "the value of %s is too large", row->name);
        }
    }
    *out = arena_strndup(&config->priv->arena, buf_cstr(&joined), joined.len);
    buf_fini(&joined);
    return err;
}

static bool is_among_ignoring_case(const char *text, const char *const *words)
{
    while (*words != NULL && strcasecmp(text, *words) != 0) {
        words++;
    }
    return *words != NULL;
}

/* Parses a scalar as the flag would, which accepts a quoted number, duration or boolean, and 1 for true. `go_type`
 * is the Go type, for the error message. */
static enum err set_as_flag(struct config *config, const struct config_row *row,
                            const struct yaml_node *node, const char *go_type, struct errbuf *why)
{
    static const char *const yes[] = {"yes", "on", "y", NULL};
    static const char *const no[] = {"no", "off", "n", NULL};
    const char *text = NULL;
    TRY(node_text(row, node, &text, why));
    if (strcmp(go_type, "bool") == 0 &&
        (is_among_ignoring_case(text, yes) || is_among_ignoring_case(text, no))) {
        text = is_among_ignoring_case(text, yes)
                   ? "true"
                   : "false"; /* a quoted "yes" or "no" is a YAML string */
    }
    return config__set_text(config, row, text, NULL) == ERR_OK
               ? ERR_OK
               : type_error(row, node, go_type, why);
}

static enum err set_number_node(struct config *config, const struct config_row *row,
                                const struct yaml_node *node, struct errbuf *why)
{
    void *field = config__mutable_value(config, row);
    if (node->kind == YAML_KIND_STRING) {
        return set_as_flag(config, row, node, number_type(row), why);
    }
    if (row->is_own_duration && config__lacks_unit(row, node)) {
        return ERR_OK; /* Keep the default. config__warn_of_keys() reports the missing unit. */
    }
    return row->kind == CONFIG_KIND_INT || row->kind == CONFIG_KIND_DURATION
               ? set_int_node(field, row, node, why)
               : set_uint_node(field, row, node, why);
}

/* Converts the node to text, joining a list or map where the setting allows one, and sets the value from that text. */
static enum err set_string_node(struct config *config, const struct config_row *row,
                                const struct yaml_node *node, struct errbuf *why)
{
    const char *text = NULL;
    bool is_collection = node->kind == YAML_KIND_LIST || node->kind == YAML_KIND_MAP;
    if (is_collection && is_comma_text(row)) {
        TRY(join_node(config, row, node, &text, why));
    } else {
        TRY(node_text(row, node, &text, why));
    }
    if (node->kind == YAML_KIND_BOOL && strcmp(row->name, "proxy") == 0) {
        text = node->boolean ? "on" : "off"; /* YAML reads an unquoted on or off as a boolean */
    }
    return set_text_node(config, config__mutable_value(config, row), row, text, why);
}

FALLIBLE config__set_node(struct config *config, const struct config_row *row,
                          const struct yaml_node *node, struct errbuf *why)
{
    if (node->kind == YAML_KIND_NULL) {
        return ERR_OK;
    }
    if (is_list_in_file(row)) {
        return set_list_node(config, config__mutable_value(config, row), row, node, why);
    }
    switch (row->kind) {
    case CONFIG_KIND_BOOL:
    case CONFIG_KIND_GATE:
        if (node->kind != YAML_KIND_BOOL) {
            return set_as_flag(config, row, node, "bool", why);
        }
        *(bool *)config__mutable_value(config, row) = node->boolean;
        return ERR_OK;
    case CONFIG_KIND_INT:
    case CONFIG_KIND_DURATION:
    case CONFIG_KIND_UINT:
    case CONFIG_KIND_UINT32:
        return set_number_node(config, row, node, why);
    case CONFIG_KIND_STRING:
    case CONFIG_KIND_URLS:
    case CONFIG_KIND_CORS:
    case CONFIG_KIND_SET:
    case CONFIG_KIND_WORDS:
    case CONFIG_KIND_STATE:
    case CONFIG_KIND_FALLBACK:
    case CONFIG_KIND_V2:
    case CONFIG_KIND_GATES:
        return set_string_node(config, row, node, why);
    case CONFIG_KIND_IGNORED:
        return ERR_OK;
    }
    UNREACHABLE();
}

static bool is_url_list(struct slice text)
{
    struct arena arena;
    struct url_list list;
    arena_init(&arena);
    enum err err = url_list_parse(&arena, text, &list, NULL);
    arena_fini(&arena);
    return err == ERR_OK;
}

bool config__is_upstream_syntax(const struct config_row *row, const struct yaml_node *node)
{
    if (node->kind == YAML_KIND_NULL || row->kind == CONFIG_KIND_IGNORED) {
        return true;
    }
    if (is_list_in_file(row)) {
        return node->kind == YAML_KIND_LIST;
    }
    if (row->kind == CONFIG_KIND_BOOL || row->kind == CONFIG_KIND_GATE) {
        return node->kind == YAML_KIND_BOOL;
    }
    if (row->kind == CONFIG_KIND_INT || row->kind == CONFIG_KIND_UINT ||
        row->kind == CONFIG_KIND_UINT32 || row->kind == CONFIG_KIND_DURATION) {
        return strcmp(config__kind_name(node), "number") == 0;
    }
    if (row->kind == CONFIG_KIND_CORS && node->kind == YAML_KIND_STRING) {
        return node->text.len == 0 || slice_eq_str(node->text, "*") || is_url_list(node->text);
    }
    /* etcd.c trims spaces in a set and in auth-token, but upstream does not, so a value with spaces is
     * incompatible. */
    bool is_trimmed = row->kind == CONFIG_KIND_SET || strcmp(row->name, "auth-token") == 0;
    return node->kind == YAML_KIND_STRING &&
           (!is_trimmed || strpbrk((const char *)node->text.data, " \t\n") == NULL);
}

/* ---- to text --------------------------------------------------------------------------------- */

const char *config__value_text(const struct config *config, const struct config_row *row)
{
    return config__value_text_in(config, row, &config->priv->arena);
}

const char *config__value_text_in(const struct config *config, const struct config_row *row,
                                  struct arena *arena)
{
    const void *field = config__value(config, row);
    switch (row->kind) {
    case CONFIG_KIND_BOOL:
    case CONFIG_KIND_GATE:
        return *(const bool *)field ? "true" : "false";
    case CONFIG_KIND_INT:
        return arena_printf(arena, "%lld", (long long)*(const int64_t *)field);
    case CONFIG_KIND_UINT:
    case CONFIG_KIND_UINT32:
        return arena_printf(arena, "%llu", (unsigned long long)*(const uint64_t *)field);
    case CONFIG_KIND_DURATION:
        return duration_text(arena, *(const int64_t *)field);
    case CONFIG_KIND_STRING:
    case CONFIG_KIND_STATE:
    case CONFIG_KIND_FALLBACK:
    case CONFIG_KIND_V2:
        return *(const char *const *)field;
    case CONFIG_KIND_URLS:
        return url_list_text(arena, field);
    case CONFIG_KIND_CORS:
    case CONFIG_KIND_SET:
    case CONFIG_KIND_WORDS:
        return join(arena, field);
    case CONFIG_KIND_GATES:
        return config->gates_text;
    case CONFIG_KIND_IGNORED:
        return "";
    }
    UNREACHABLE();
}

bool config__is_non_default(const struct config *config, const struct config_row *row)
{
    return strcmp(config__value_text(config, row),
                  config__value_text(&config->priv->defaults, row)) != 0;
}
