/* Writes JSON into a buffer. All commas, brackets, quotes and escapes of the product's output come from here.
 *
 *   struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
 *   json_put_u64(&json, "id", 7);
 *   json_open_array(&json, "urls");
 *   json_put_str(&json, nullptr, url);
 *   json_close(&json);
 *   json_end(&json);                      {"id":7,"urls":["http://a"]}
 *
 * `name` is the name of a field in an object, and nullptr in an array. It is not escaped, so it must be a constant of the
 * program; json_put_name() takes any text. A wrong `name` or an unbalanced bracket fails an ASSERT.
 *
 * A writer owns nothing and never reads the buffer, so the caller may send or replace `out` between two calls. */
#ifndef BASE_JSON_WRITER_H
#define BASE_JSON_WRITER_H

#include "base/bytes.h"

/* Each one escapes quotes, backslashes and control characters, and replaces invalid UTF-8 with U+FFFD. */
enum json_escaping : uint8_t {
    JSON_ESCAPE_GO,    /* encoding/json: also <, >, &, U+2028 and U+2029 */
    JSON_ESCAPE_PROTO, /* protojson: \b and \f by name, and U+FFFD unescaped */
    JSON_ESCAPE_ZAP,   /* upstream's logger */
};

enum json_layout : uint8_t {
    JSON_COMPACT,
    JSON_SPACED,   /* a space after each comma and colon */
    JSON_LINES,    /* each item on its own line */
    JSON_INDENTED, /* the same, with two spaces per level */
};

/* One writer nests up to 32 levels. Recursive code begins a new writer in json_slot(). */
struct json_writer {
    struct buf *out;
    uint32_t
        objects; /* a bit per open level, the innermost lowest: 1 for an object, 0 for an array */
    uint8_t depth;
    enum json_escaping escaping;
    enum json_layout layout; /* the caller may set it */
    bool has_items;          /* the next item needs a comma */
    bool has_name;           /* json_put_name() has begun the next item */
};

/* Appends one string outside any object or array. */
void json_quote(struct buf *out, struct slice text, enum json_escaping escaping);

/* Private. The functions of hot paths are inline, so that constant names and the state of a local writer cost nothing. */
#define JSON_INLINE __attribute__((always_inline)) static inline
void json__put_space(struct buf *out, enum json_layout layout, unsigned depth, bool has_comma);

JSON_INLINE void json__separate(struct json_writer *json)
{
    if (json->has_items) {
        buf_append_byte(json->out, ',');
    }
    if (json->layout != JSON_COMPACT) {
        json__put_space(json->out, json->layout, json->depth, json->has_items);
    }
    json->has_items = true;
}

JSON_INLINE void json__close(struct json_writer *json)
{
    ASSERT(!json->has_name);
    json->depth--;
    if (json->layout >= JSON_LINES && json->has_items) {
        json__put_space(json->out, json->layout, json->depth, false);
    }
    buf_append_byte(json->out, (json->objects & 1) != 0 ? '}' : ']');
    json->objects >>= 1;
    json->has_items = true;
}

/* Return a writer inside an object or array whose opening bracket is written elsewhere. */
static inline struct json_writer json_continue_object(struct buf *out, enum json_escaping escaping,
                                                      bool has_items)
{
    return (struct json_writer){
        .out = out, .objects = 1, .depth = 1, .escaping = escaping, .has_items = has_items};
}

static inline struct json_writer json_continue_array(struct buf *out, enum json_escaping escaping,
                                                     bool has_items)
{
    return (struct json_writer){
        .out = out, .depth = 1, .escaping = escaping, .has_items = has_items};
}

static inline struct json_writer json_begin_object(struct buf *out, enum json_escaping escaping)
{
    buf_append_byte(out, '{');
    return json_continue_object(out, escaping, false);
}

static inline struct json_writer json_begin_array(struct buf *out, enum json_escaping escaping)
{
    buf_append_byte(out, '[');
    return json_continue_array(out, escaping, false);
}

/* Reopens the object at the end of `out`, to add fields. */
struct json_writer json_reopen_object(struct buf *out, enum json_escaping escaping);
/* Close the outermost level, which must be the only open one. json_end_line() adds a newline. */
JSON_INLINE void json_end(struct json_writer *json)
{
    ASSERT(json->depth == 1);
    json__close(json);
}

JSON_INLINE void json_end_line(struct json_writer *json)
{
    json_end(json);
    buf_append_byte(json->out, '\n');
}

void json_open_object(struct json_writer *json, const char *name);
void json_open_array(struct json_writer *json, const char *name);
void json_close(struct json_writer *json);

/* Begins an item, and returns the buffer to which the caller appends exactly one encoded value. */
JSON_INLINE struct buf *json_slot(struct json_writer *json, const char *name)
{
    ASSERT(json->depth > 0);
    ASSERT((uint32_t)(name != nullptr) + json->has_name == (json->objects & 1));
    if (!json->has_name) {
        json__separate(json);
    }
    if (name != nullptr) {
        size_t len = strlen(name);
        uint8_t *at = buf_extend(json->out, len + 3);
        at[0] = at[len + 1] = '"';
        at[len + 2] = ':';
        memcpy(at + 1, name, len);
    }
    if (json->layout != JSON_COMPACT && (json->objects & 1) != 0) {
        buf_append_byte(json->out, ' ');
    }
    json->has_name = false;
    return json->out;
}

/* Adds the items that a writer of json_continue_*() has collected in another buffer. They may be empty. */
JSON_INLINE void json_put_items(struct json_writer *json, struct slice items)
{
    if (items.len > 0) {
        json__separate(json);
        buf_append_slice(json->out, items);
    }
}

/* Writes an escaped name. Pass nullptr as the name of its value. */
void json_put_name(struct json_writer *json, struct slice name);

void json_put_null(struct json_writer *json, const char *name);
void json_put_bool(struct json_writer *json, const char *name, bool value);
JSON_INLINE void json_put_u64(struct json_writer *json, const char *name, uint64_t value)
{
    buf_append_u64(json_slot(json, name), value);
}

void json_put_i64(struct json_writer *json, const char *name, int64_t value);
/* A number as a string, since JavaScript rounds 64-bit numbers. */
void json_put_quoted_i64(struct json_writer *json, const char *name, int64_t value);
void json_put_fixed(struct json_writer *json, const char *name, double value, int decimals);
JSON_INLINE void json_put_text(struct json_writer *json, const char *name, struct slice text)
{
    json_quote(json_slot(json, name), text, json->escaping);
}

JSON_INLINE void json_put_str(struct json_writer *json, const char *name, const char *text)
{
    json_put_text(json, name, slice_str(text));
}

__attribute__((format(printf, 3, 4))) void json_put_strf(struct json_writer *json, const char *name,
                                                         const char *format, ...);
/* `texts` is an array of `count` pointers to C strings, const or not. */
void json_put_strs(struct json_writer *json, const char *name, const void *texts, size_t count);
/* An ID as a hexadecimal string without leading zeros. */
void json_put_id(struct json_writer *json, const char *name, uint64_t id);
void json_put_base64(struct json_writer *json, const char *name, struct slice bytes);

/* Like Go's omitempty, these functions omit a field that is false, zero or empty. */
static inline void json_opt_bool(struct json_writer *json, const char *name, bool value)
{
    if (value) {
        json_put_bool(json, name, value);
    }
}

JSON_INLINE void json_opt_u64(struct json_writer *json, const char *name, uint64_t value)
{
    if (value != 0) {
        json_put_u64(json, name, value);
    }
}

static inline void json_opt_i64(struct json_writer *json, const char *name, int64_t value)
{
    if (value != 0) {
        json_put_i64(json, name, value);
    }
}

JSON_INLINE void json_opt_text(struct json_writer *json, const char *name, struct slice text)
{
    if (text.len > 0) {
        json_put_text(json, name, text);
    }
}

/* A string that the caller appends to the returned buffer. It is not escaped: use it only for numbers, times and the like. */
JSON_INLINE struct buf *json_open_string(struct json_writer *json, const char *name)
{
    buf_append_byte(json_slot(json, name), '"');
    return json->out;
}

static inline void json_close_string(struct json_writer *json)
{
    buf_append_byte(json->out, '"');
}

/* Such a string, written by a function like go_format_time(). */
void json_put_formatted(struct json_writer *json, const char *name,
                        void (*format)(int64_t value, struct buf *out), int64_t value);

#endif
