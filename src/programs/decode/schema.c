/* Each line of kubernetes_schema.txt that is not a comment describes one message:
 *
 *     PACKAGE.NAME[@API_VERSION] NUMBER:JSON_NAME:TYPE ...
 *
 * Only kinds have an API version. An empty JSON name inlines the field, and `=` makes the field
 * stand for its message. A type is one of `type_names`, or a message, with its package if that
 * differs. It may begin with `[]` (repeated) or `{}` (map), and end with `?` (omitted if zero) or
 * `!` (null if absent). The file is part of the program, so an error in it fails an assertion.
 *
 * Old versions of ccache do not track #embed, and would return a stale object. The word __TIME__,
 * even in this comment, makes them hash the preprocessor's output instead. */
#include "programs/decode/schema.h"

#include "base/mem.h"

#include <stdatomic.h>
#include <stdlib.h>

static const uint8_t schema_text[] = {
#embed "kubernetes_schema.txt"
};

static const char *const type_names[] = {
    [SCHEMA_BOOL] = "bool",           [SCHEMA_INT32] = "int32",
    [SCHEMA_INT64] = "int64",         [SCHEMA_STRING] = "string",
    [SCHEMA_BYTES] = "bytes",         [SCHEMA_TIME] = "time",
    [SCHEMA_MICROTIME] = "microtime", [SCHEMA_DURATION] = "duration",
    [SCHEMA_QUANTITY] = "quantity",   [SCHEMA_INTORSTRING] = "intorstring",
    [SCHEMA_JSON] = "json",
};

struct line {
    struct schema_message message;
    struct slice fields; /* not yet parsed */
};

struct schema {
    struct arena arena;
    struct line *lines; /* in the order of compare_lines() */
    size_t count;
};

static size_t count_byte(struct slice text, uint8_t byte)
{
    size_t count = 0;
    for (size_t i = 0; i < text.len; i++) {
        count += text.data[i] == byte;
    }
    return count;
}

static int compare_lines(const void *a, const void *b)
{
    const struct line *left = a;
    const struct line *right = b;
    int order = slice_cmp(left->message.name, right->message.name);
    return order != 0 ? order : slice_cmp(left->message.package, right->message.package);
}

/* A name without a package leaves the message's package unchanged. */
static void set_name(struct schema_message *message, struct slice name)
{
    const uint8_t *dot = memrchr(name.data, '.', name.len);
    if (dot != nullptr) {
        message->package = slice_of(name.data, (size_t)(dot - name.data));
        name = slice_skip(name, message->package.len + 1);
    }
    message->name = name;
}

/* Removes the prefix and suffix from a type, and returns their flags. */
static unsigned take_type_flags(struct slice *type)
{
    unsigned flags = 0;
    if (slice_starts(*type, SLICE("[]")) || slice_starts(*type, SLICE("{}"))) {
        flags |= type->data[0] == '[' ? SCHEMA_REPEATED : SCHEMA_MAP;
        *type = slice_skip(*type, 2);
    }
    ASSERT(type->len > 0);
    uint8_t last = type->data[type->len - 1];
    if (last == '?' || last == '!') {
        flags |= last == '?' ? SCHEMA_OMIT_ZERO : SCHEMA_NULL_IF_ABSENT;
        type->len--;
    }
    return flags;
}

static struct schema_field parse_field(const struct schema *schema, struct slice package,
                                       struct slice text)
{
    struct schema_field field = {.type = SCHEMA_MESSAGE};
    struct slice digits;
    struct slice type = slice_split(slice_split(text, ':', &digits), ':', &field.name);
    uint64_t number = 0;
    enum err err = slice_to_u64(digits, &number);
    ASSERT(err == ERR_OK);
    field.number = (uint32_t)number;
    field.flags = take_type_flags(&type);
    if (field.name.len == 0) {
        field.flags |= SCHEMA_INLINE;
    } else if (slice_eq_str(field.name, "=")) {
        field.flags |= SCHEMA_UNWRAP;
    }
    for (size_t i = 0; i < ARRAY_LEN(type_names); i++) {
        if (i != SCHEMA_MESSAGE && slice_eq_str(type, type_names[i])) {
            field.type = (enum schema_type)i;
            return field;
        }
    }
    struct line wanted = {.message.package = package};
    set_name(&wanted.message, type);
    const struct line *found =
        bsearch(&wanted, schema->lines, schema->count, sizeof(wanted), compare_lines);
    ASSERT(found != nullptr);
    field.message = &found->message;
    return field;
}

static void parse_fields(struct schema *schema, struct line *line)
{
    size_t count = line->fields.len == 0 ? 0 : count_byte(line->fields, ' ') + 1;
    ASSERT(count <= SCHEMA_FIELDS_MAX);
    struct schema_field *fields = arena_alloc(&schema->arena, count * sizeof(*fields));
    for (size_t i = 0; i < count; i++) {
        struct slice text;
        line->fields = slice_split(line->fields, ' ', &text);
        fields[i] = parse_field(schema, line->message.package, text);
    }
    line->message.fields = fields;
    line->message.count = count;
}

/* A field may refer to a later message, so all names are read before any field. */
static struct schema *parse_schema(struct slice text)
{
    struct schema *schema = mem_zalloc(sizeof(*schema));
    arena_init(&schema->arena);
    schema->lines =
        arena_zalloc(&schema->arena, (count_byte(text, '\n') + 1) * sizeof(struct line));
    while (text.len > 0) {
        struct slice row;
        text = slice_split(text, '\n', &row);
        if (!slice_starts(row, SLICE("#"))) {
            struct line *line = &schema->lines[schema->count++];
            struct slice head;
            struct slice name;
            line->fields = slice_split(row, ' ', &head);
            line->message.api_version = slice_split(head, '@', &name);
            set_name(&line->message, name);
        }
    }
    qsort(schema->lines, schema->count, sizeof(struct line), compare_lines);
    for (size_t i = 0; i < schema->count; i++) {
        parse_fields(schema, &schema->lines[i]);
    }
    return schema;
}

/* If several threads parse concurrently, the first to finish publishes its result. */
static const struct schema *shared_schema(void)
{
    static struct schema *_Atomic shared;
    struct schema *schema = atomic_load(&shared);
    if (schema != nullptr) {
        return schema;
    }
    struct schema *parsed = parse_schema(slice_of(schema_text, sizeof(schema_text)));
    if (atomic_compare_exchange_strong(&shared, &schema, parsed)) {
        return parsed;
    }
    arena_fini(&parsed->arena);
    mem_free(parsed);
    return schema;
}

const struct schema_message *schema_find_kind(struct slice api_version, struct slice kind)
{
    const struct schema *schema = shared_schema();
    for (size_t i = 0; i < schema->count && api_version.len > 0; i++) {
        const struct schema_message *message = &schema->lines[i].message;
        if (slice_eq(message->name, kind) && slice_eq(message->api_version, api_version)) {
            return message;
        }
    }
    return nullptr;
}
