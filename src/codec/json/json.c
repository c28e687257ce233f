#include "codec/json/json.h"

#include "base/text/gotext.h"
#include "base/text/utf8.h"
#include "codec/json/json_reader.h"

struct builder {
    struct json_reader reader;
    struct arena *arena;
    int depth_max;
};

/* Recursion is bounded by depth_max. */
static struct json *build(struct builder *builder, int depth);

static struct slice keep(struct builder *builder, struct slice text)
{
    const char *data = text.len == 0 ? "" : (const char *)text.data;
    return slice_of(arena_strndup(builder->arena, data, text.len), text.len);
}

static void add_child(struct json *parent, struct json ***tail, struct json *child)
{
    **tail = child;
    *tail = &child->next;
    parent->children.count++;
}

static void build_children(struct builder *builder, struct json *out, int depth)
{
    struct json_reader *reader = &builder->reader;
    struct json **tail = &out->children.first;
    struct slice name;
    if (depth == builder->depth_max) {
        json_reader_fail(reader, "a value within the nesting limit");
        return;
    }
    if (out->kind == JSON_ARRAY) {
        json_reader_open(reader, '[');
        while (json_reader_element(reader)) {
            add_child(out, &tail, build(builder, depth + 1));
        }
        return;
    }
    json_reader_open(reader, '{');
    while (json_reader_member(reader, &name)) {
        struct slice key = keep(builder, name);
        struct json *value = build(builder, depth + 1);
        value->key = key;
        add_child(out, &tail, value);
    }
}

/* Whole numbers that no integer type holds become doubles. */
static void read_number(struct json_reader *reader, struct json *out)
{
    struct slice text = json_reader_number(reader);
    if (slice_to_i64(text, &out->integer) == ERR_OK) {
        out->kind = JSON_INT;
    } else if (slice_to_u64(text, &out->uinteger) == ERR_OK) {
        out->kind = JSON_UINT;
    } else if (go_parse_float(text, &out->number, NULL) == ERR_OK) {
        out->kind = JSON_DOUBLE;
    } else {
        json_reader_fail(reader, "a number within range");
    }
}

static struct json *build(struct builder *builder, int depth)
{
    struct json_reader *reader = &builder->reader;
    struct json *out = ARENA_NEW(builder->arena, struct json);
    switch (json_reader_peek(reader)) {
    case '{':
    case '[':
        out->kind = json_reader_peek(reader) == '{' ? JSON_OBJECT : JSON_ARRAY;
        build_children(builder, out, depth);
        break;
    case '"':
        out->kind = JSON_STRING;
        out->string = keep(builder, json_reader_string(reader));
        break;
    case 't':
    case 'f':
        out->kind = JSON_BOOL;
        out->boolean = json_reader_bool(reader);
        break;
    case 'n':
        out->kind = JSON_NULL;
        json_reader_skip(reader);
        break;
    default:
        read_number(reader, out);
        break;
    }
    return out;
}

FALLIBLE json_parse(struct arena *arena, struct slice text, struct json **out, struct errbuf *why)
{
    return json_parse_deep(arena, text, JSON_DEPTH_MAX, out, why);
}

FALLIBLE json_parse_deep(struct arena *arena, struct slice text, int depth_max, struct json **out,
                         struct errbuf *why)
{
    ASSERT(depth_max <= JSON_DEPTH_DEEP);
    text = utf8_skip_mark(text);
    if (text_mark_of(text) >= TEXT_MARK_UTF16_LE) {
        return errf(why, ERR_CORRUPT, "JSON: the input is UTF-16, but must be UTF-8");
    }
    if (text.len == 0) {
        return errf(why, ERR_CORRUPT, "JSON: the input is empty");
    }
    if (!utf8_valid(text)) { /* the reader would replace what is none */
        return errf(why, ERR_CORRUPT, "JSON: invalid UTF-8");
    }
    struct builder builder = {.arena = arena, .depth_max = depth_max};
    json_reader_init(&builder.reader, text);
    struct json *root = build(&builder, 0);
    enum err err = json_reader_finish(&builder.reader, why);
    json_reader_fini(&builder.reader);
    if (err != ERR_OK) {
        return err_wrap(why, err, "JSON");
    }
    *out = root;
    return ERR_OK;
}

const struct json *json_get(const struct json *json, const char *name)
{
    if (json == NULL || json->kind != JSON_OBJECT) {
        return NULL;
    }
    const struct json *found = NULL;
    for (const struct json *child = json->children.first; child != NULL; child = child->next) {
        found = slice_eq_str(child->key, name) ? child : found;
    }
    return found;
}

struct slice json_string_or(const struct json *json, struct slice fallback)
{
    return json != NULL && json->kind == JSON_STRING ? json->string : fallback;
}

bool json_bool_or(const struct json *json, bool fallback)
{
    return json != NULL && json->kind == JSON_BOOL ? json->boolean : fallback;
}

FALLIBLE json_to_u64(const struct json *json, uint64_t *out)
{
    if (json == NULL) {
        return ERR_NOT_FOUND;
    }
    if (json->kind == JSON_UINT) {
        *out = json->uinteger;
        return ERR_OK;
    }
    if (json->kind != JSON_INT || json->integer < 0) {
        return ERR_INVALID;
    }
    *out = (uint64_t)json->integer;
    return ERR_OK;
}
