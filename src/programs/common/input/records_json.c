/* Reads entries from JSON: an array of objects, or a sequence of objects. Each object is either one entry, or a
 * range response whose "kvs" are records.
 *
 * An object is read in two passes. The incremental scanner gojson finds its end and checks its grammar, so the
 * second pass, with a json_reader, only meets well-formed text. */
#include "programs/common/input/records_priv.h"

#include "base/text/gotext.h"
#include "codec/json/json_lexer.h"
#include "codec/yaml.h"
#include "programs/common/output/readable.h"

#define TRUNCATED "unexpected end of input: the JSON text is truncated"

/* Consumes the text up to `end`, which points into it, and counts its lines. */
static void consume_to(struct records *records, const uint8_t *end)
{
    const uint8_t *pos = records->text.data + records->pos;
    while (pos < end && (pos = memchr(pos, '\n', (size_t)(end - pos))) != NULL) {
        records->line++;
        pos++;
    }
    records->pos = (size_t)(end - records->text.data);
}

/* Skips white space and returns the next byte without consuming it, or 0 at the end. */
static FALLIBLE peek(struct records *records, uint8_t *out, struct errbuf *why)
{
    for (;;) {
        for (; records->pos < records->text.len; records->pos++) {
            *out = records->text.data[records->pos];
            if (strchr(" \t\r\n", *out) == NULL) {
                return ERR_OK;
            }
            records->line += *out == '\n';
        }
        if (records->input.is_done) {
            *out = 0;
            return ERR_OK;
        }
        TRY(records__read_more(records, why));
    }
}

/* Returns true if a string contains half of a surrogate pair, which has no UTF-8 encoding. */
static bool has_lone_surrogate(struct slice quoted)
{
    for (size_t i = 0; i < quoted.len;) {
        uint32_t rune = 0;
        i += quoted.data[i] == '\\' ? json_lex_escape(slice_skip(quoted, i), &rune).len : 1;
        if (json_is_surrogate(rune)) {
            return true;
        }
    }
    return false;
}

static struct slice text_since(const struct json_reader *reader, const uint8_t *start)
{
    return slice_of(start, (size_t)(reader->text.data - start));
}

/* Copies text into the arena, with the NUL that a struct yaml_node promises. */
static struct slice keep_text(struct records *records, struct slice text)
{
    const char *data = text.len == 0 ? "" : (const char *)text.data;
    return slice_of(arena_strndup(&records->arena, data, text.len), text.len);
}

/* Returns a string node at the line of the reader's next value. */
static struct yaml_node *new_node(struct records *records, struct json_reader *reader)
{
    struct yaml_node *node = ARENA_NEW(&records->arena, struct yaml_node);
    (void)json_reader_peek(reader); /* skips white space */
    consume_to(records, reader->text.data);
    node->kind = YAML_KIND_STRING;
    node->line = (uint32_t)records->line;
    records->node_count++;
    return node;
}

static FALLIBLE read_children(struct records *records, struct json_reader *reader,
                              struct yaml_node *node, unsigned depth, struct errbuf *why);

/* Reads the value of the member `field`, or of an element if that is empty. The value of "value_json" may have any
 * size and depth, and becomes a string with its JSON text. */
static FALLIBLE read_node(struct records *records, struct json_reader *reader, struct slice field,
                          unsigned depth, const struct yaml_node **out, struct errbuf *why)
{
    struct yaml_node *node = new_node(records, reader);
    char first = json_reader_peek(reader);
    const uint8_t *start = reader->text.data;
    *out = node;
    if (depth > YAML_DEPTH_MAX || records->node_count > YAML_NODES_MAX) {
        return records_fail(records, node->line, why,
                            "an entry of the import file has more than %d values or %d levels",
                            YAML_NODES_MAX, YAML_DEPTH_MAX);
    }
    if (slice_eq_str(field, "value_json")) {
        json_reader_skip(reader);
        node->text = keep_text(records, text_since(reader, start));
    } else if (first == '"') {
        node->text = keep_text(records, json_reader_string(reader));
        if (has_lone_surrogate(text_since(reader, start))) {
            return records_fail(records, node->line, why,
                                "invalid Unicode in \"%s\": unpaired surrogate escape",
                                readable_name(&records->arena, field));
        }
    } else if (first == '{' || first == '[') {
        return read_children(records, reader, node, depth + 1, why);
    } else {
        json_reader_skip(reader);
        node->kind = first == 'n'                   ? YAML_KIND_NULL
                     : first == 't' || first == 'f' ? YAML_KIND_BOOL
                                                    : YAML_KIND_INT;
        node->boolean = first == 't';
        node->text = keep_text(records, first == 'n' ? SLICE_EMPTY : text_since(reader, start));
    }
    return ERR_OK;
}

static FALLIBLE read_children(struct records *records, struct json_reader *reader,
                              struct yaml_node *node, unsigned depth, struct errbuf *why)
{
    bool is_map = json_reader_peek(reader) == '{';
    struct buf children = {0};
    struct slice name = SLICE_EMPTY;
    enum err err = ERR_OK;
    node->kind = is_map ? YAML_KIND_MAP : YAML_KIND_LIST;
    json_reader_open(reader, is_map ? '{' : '[');
    while (err == ERR_OK &&
           (is_map ? json_reader_member(reader, &name) : json_reader_element(reader))) {
        struct yaml_pair pair = {0};
        if (is_map) {
            struct yaml_node *key = new_node(records, reader);
            key->text = name = keep_text(records, name);
            pair.key = key;
        }
        err = read_node(records, reader, name, depth, &pair.value, why);
        if (is_map) {
            buf_append(&children, &pair, sizeof(pair));
        } else {
            buf_append(&children, (const void *)&pair.value, sizeof(*node->items));
        }
        node->count++;
    }
    const void *kept = arena_dup(&records->arena, children.data, children.len);
    node->pairs = is_map ? kept : nullptr;
    node->items = is_map ? nullptr : (const struct yaml_node *const *)kept;
    buf_fini(&children);
    return err;
}

/* Starts reading the records of an object that has only the fields of a range response. Returns
 * false for any other object. */
static bool try_enter_response(struct records *records, struct slice object)
{
    struct json_reader reader;
    struct slice name;
    struct slice kvs = SLICE_EMPTY;
    uint64_t total = 0;
    uint64_t listed = 0;
    bool has_more = false;
    bool is_response = false;
    json_reader_init(&reader, object);
    json_reader_open(&reader, '{');
    while (json_reader_member(&reader, &name)) {
        char first = json_reader_peek(&reader);
        const uint8_t *start = reader.text.data;
        is_response = true;
        if (slice_eq_str(name, "kvs") && first == '[' && kvs.len == 0) {
            json_reader_open(&reader, '[');
            for (; json_reader_element(&reader); listed++) {
                json_reader_skip(&reader);
            }
            kvs = text_since(&reader, start);
        } else if (slice_eq_str(name, "count")) {
            /* The gateway quotes 64-bit numbers. */
            struct slice number =
                first == '"' ? json_reader_string(&reader) : json_reader_number(&reader);
            if (go_parse_uint(number, 10, 64, &total, NULL) != ERR_OK) {
                is_response = false;
                break;
            }
        } else if (slice_eq_str(name, "more") || slice_eq_str(name, "header")) {
            has_more = has_more || first == 't';
            json_reader_skip(&reader);
        } else {
            is_response = false;
            break;
        }
    }
    json_reader_fini(&reader);
    if (is_response) {
        records->has_partial_response |= has_more || total > listed;
        records__end_group(records);
        records->is_in_response = true;
        records->response_end = object.data + object.len;
        json_reader_fini(&records->response);
        json_reader_init(&records->response, kvs.len > 0 ? kvs : SLICE("[]"));
        json_reader_open(&records->response, '[');
    }
    return is_response;
}

/* Returns the line of a syntax error in the unconsumed text. gojson reports no position, so this
 * function scans again, a line at a time. */
static uint64_t find_error_line(const struct records *records)
{
    struct slice text = records__rest(records);
    struct gojson scan;
    uint64_t line = records->line;
    gojson_init(&scan);
    for (size_t len = 1; len < text.len; len++) {
        if (text.data[len - 1] == '\n') {
            struct slice head = slice_of(text.data, len);
            struct slice value;
            struct errbuf why;
            if (gojson_continue(&scan, &head, false, &value, &why) == ERR_INVALID) {
                break;
            }
            line++;
        }
    }
    return line;
}

/* Reads until the unconsumed text starts with a whole JSON value. */
static FALLIBLE find_value(struct records *records, struct slice *out, struct errbuf *why)
{
    for (;;) {
        struct slice text = records__rest(records);
        struct errbuf cause = {{0}};
        enum err err = gojson_continue(&records->scan, &text, records->input.is_done, out, &cause);
        if (err == ERR_OK) {
            return ERR_OK;
        }
        if (err != ERR_AGAIN && err != ERR_EOF) {
            return records_fail(records, find_error_line(records), why, "invalid JSON: %s",
                                cause.text);
        }
        if (records->input.is_done) {
            return records_fail(records, records->line, why, TRUNCATED);
        }
        TRY(records__read_more(records, why));
    }
}

/* Consumes the array's punctuation before the next element, or returns ERR_EOF at its end. */
static FALLIBLE enter_element(struct records *records, uint8_t next, struct errbuf *why)
{
    if (records->object_count == 0) {
        records->pos++; /* The opening bracket determined the format. */
        TRY(peek(records, &next, why));
    }
    if (next == 0) {
        return records_fail(records, records->line, why, TRUNCATED);
    }
    if (next == ']') {
        records->pos++;
        records->format = RECORDS_ARRAY_ENDED;
        TRY(peek(records, &next, why));
        return next == 0
                   ? ERR_EOF
                   : records_fail(
                         records, records->line, why,
                         "invalid JSON: unexpected text after the end of the array of records");
    }
    if (records->object_count == 0) {
        return ERR_OK;
    }
    uint64_t line = records->line;
    if (next != ',') {
        return records_fail(
            records, line, why,
            "invalid JSON in the import file: expected \",\" or \"]\" after an entry");
    }
    records->pos++;
    TRY(peek(records, &next, why));
    return next == ']'
               ? records_fail(
                     records, line, why,
                     "invalid JSON in the import file: remove the comma after the last entry")
               : ERR_OK;
}

static FALLIBLE next_object(struct records *records, struct slice *out, struct errbuf *why)
{
    uint8_t next = 0;
    TRY(peek(records, &next, why));
    if (records->format == RECORDS_ARRAY) {
        TRY(enter_element(records, next, why));
    } else if (next == 0) {
        return ERR_EOF;
    }
    TRY(find_value(records, out, why));
    consume_to(records, out->data);
    records->object_count++;
    return ERR_OK;
}

FALLIBLE records__json_next(struct records *records, const struct yaml_node **out,
                            struct errbuf *why)
{
    records->node_count = 0;
    struct slice object = SLICE_EMPTY;
    do {
        if (records->is_in_response && json_reader_element(&records->response)) {
            return read_node(records, &records->response, SLICE_EMPTY, 0, out, why);
        }
        if (records->is_in_response) {
            records__end_group(records);
            records->is_in_response = false;
            consume_to(records, records->response_end);
        }
        TRY(next_object(records, &object, why));
    } while (records->reads_keys && try_enter_response(records, object));
    struct json_reader reader;
    json_reader_init(&reader, object);
    enum err err = read_node(records, &reader, SLICE_EMPTY, 0, out, why);
    if (err == ERR_OK && json_reader_finish(&reader, why) != ERR_OK) {
        err = records_fail(records, records->line, why, "invalid JSON: %s", why->text);
    }
    json_reader_fini(&reader);
    consume_to(records, object.data + object.len);
    return err;
}
