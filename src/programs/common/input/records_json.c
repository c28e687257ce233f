/* Reads records from JSON: an array of objects, or a sequence of objects. Each object is either one record, or a
 * range response whose "kvs" are records.
 *
 * An object is read in two passes. The incremental scanner gojson finds its end and checks its grammar, so the
 * second pass, with a json_reader, only meets well-formed text. */
#include "programs/common/input/records_priv.h"

#include "base/text/gotext.h"
#include "codec/json/json_lexer.h"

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

/* Reads the JSON value of a key or value field into `part`. For "value_json" that is the JSON text itself. */
static FALLIBLE read_part(struct records *records, struct json_reader *reader,
                          struct records_part *part, struct errbuf *why)
{
    char first = json_reader_peek(reader);
    const uint8_t *start = reader->text.data;
    if (strcmp(part->field, "value_json") == 0) {
        json_reader_skip(reader);
        buf_append_slice(&part->bytes, text_since(reader, start));
        return ERR_OK;
    }
    if (first != '"' && first != 'n') {
        return records__fail(records, part->line, why, "\"%s\" must be a string%s", part->field,
                             part == &records->value ? ": quote it, or use \"value_json\"" : "");
    }
    part->is_null = first == 'n';
    buf_append_slice(&part->bytes, json_reader_string(reader));
    if (has_lone_surrogate(text_since(reader, start))) {
        return records__fail(records, part->line, why,
                             "invalid Unicode in \"%s\": unpaired surrogate escape", part->field);
    }
    return ERR_OK;
}

/* Reads any value, and returns its text if it is a string or a number. */
static struct slice read_scalar(struct json_reader *reader)
{
    char first = json_reader_peek(reader);
    if (first == '"') {
        return json_reader_string(reader);
    }
    if (first == '-' || (first >= '0' && first <= '9')) {
        return json_reader_number(reader);
    }
    json_reader_skip(reader);
    return SLICE_EMPTY;
}

static FALLIBLE read_fields(struct records *records, struct json_reader *reader, struct record *out,
                            struct errbuf *why)
{
    struct slice name;
    if (json_reader_peek(reader) != '{') {
        return records__fail(records, out->line, why,
                             "expected an object with the fields \"key\" and \"value\"");
    }
    json_reader_open(reader, '{');
    while (json_reader_member(reader, &name)) {
        struct records_part *part = NULL;
        consume_to(records, reader->text.data);
        TRY(records__field(records, name, records->line, &part, why));
        char first = json_reader_peek(reader);
        if (part != NULL) {
            TRY(read_part(records, reader, part, why));
        } else {
            records__attribute(records, name, read_scalar(reader), first >= '0' && first <= '9',
                               out);
        }
    }
    return ERR_OK;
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
            if (go_parse_uint(read_scalar(&reader), 10, 64, &total, NULL) != ERR_OK) {
                total = 0;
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
            return records__fail(records, find_error_line(records), why, "invalid JSON: %s",
                                 cause.text);
        }
        if (records->input.is_done) {
            return records__fail(records, records->line, why, TRUNCATED);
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
        return records__fail(records, records->line, why, TRUNCATED);
    }
    if (next == ']') {
        records->pos++;
        records->format = RECORDS_ARRAY_ENDED;
        TRY(peek(records, &next, why));
        return next == 0
                   ? ERR_EOF
                   : records__fail(
                         records, records->line, why,
                         "invalid JSON: unexpected text after the end of the array of records");
    }
    if (records->object_count == 0) {
        return ERR_OK;
    }
    uint64_t line = records->line;
    if (next != ',') {
        return records__fail(
            records, line, why,
            "invalid JSON in the import file: expected \",\" or \"]\" after an entry");
    }
    records->pos++;
    TRY(peek(records, &next, why));
    return next == ']'
               ? records__fail(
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

FALLIBLE records__json_next(struct records *records, struct record *out, struct errbuf *why)
{
    struct slice object = SLICE_EMPTY;
    do {
        if (records->is_in_response && json_reader_element(&records->response)) {
            /* Skip white space, so that the line number is that of the record. */
            (void)json_reader_peek(&records->response);
            consume_to(records, records->response.text.data);
            out->line = records->line;
            return read_fields(records, &records->response, out, why);
        }
        if (records->is_in_response) {
            records__end_group(records);
            records->is_in_response = false;
            consume_to(records, records->response_end);
        }
        TRY(next_object(records, &object, why));
    } while (try_enter_response(records, object));
    out->line = records->line;
    struct json_reader reader;
    json_reader_init(&reader, object);
    enum err err = read_fields(records, &reader, out, why);
    if (err == ERR_OK && json_reader_finish(&reader, why) != ERR_OK) {
        records->error_line = records->line;
        err = ERR_INVALID;
    }
    json_reader_fini(&reader);
    consume_to(records, object.data + object.len);
    return err;
}
