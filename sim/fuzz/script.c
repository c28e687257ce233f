#include "script.h"

#include "codec/proto/pbwire.h"

#include <stdio.h>
#include <stdlib.h>

/* Enough for responses that fill a stream's window. More would only slow the fuzzer down. */
#define REPEATED_BYTES_MAX ((size_t)600 * 1000)
/* Above the server's limit, so that a script can exceed that. */
#define DEPTH_MAX (PB_DEPTH_MAX + 8)

void script_set(struct script *script, char variable, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(script->variables[variable & 127], SCRIPT_VARIABLE_BYTES, format, args);
    va_end(args);
}

struct slice script_word(struct slice *line)
{
    struct slice word = SLICE_EMPTY;
    while (word.len == 0 && line->len > 0) {
        *line = slice_split(*line, ' ', &word);
    }
    return word;
}

static void repeat(struct script *script, size_t from, uint64_t count, struct buf *out)
{
    size_t len = out->len - from;
    uint64_t allowed = len == 0 ? 0 : (REPEATED_BYTES_MAX - script->repeated_bytes) / len;
    size_t more = count == 0 ? 0 : len * (count - 1 < allowed ? count - 1 : allowed);
    script->repeated_bytes += more;
    for (; more > 0; len *= 2) {
        size_t part = len < more ? len : more;
        uint8_t *copy = buf_extend(out, part);
        memcpy(copy, out->data + from, part);
        more -= part;
    }
}

void script_value(struct script *script, struct slice word, struct buf *out)
{
    size_t from = out->len;
    for (size_t i = 0; i < word.len; i++) {
        const uint8_t *at = word.data + i;
        uint64_t count = 0;
        if (at[0] == '\\' && i + 2 < word.len && hex_value(at[1]) >= 0 && hex_value(at[2]) >= 0) {
            buf_append_byte(out, (uint8_t)(hex_value(at[1]) * 16 + hex_value(at[2])));
            i += 2;
        } else if (at[0] == '$' && i + 1 < word.len) {
            buf_append_str(out, script->variables[word.data[++i] & 127]);
        } else if (at[0] == '*' && slice_to_u64(slice_skip(word, i + 1), &count) == ERR_OK) {
            repeat(script, from, count, out);
            return;
        } else {
            buf_append_byte(out, at[0]);
        }
    }
}

uint64_t script_number(struct script *script, struct slice word)
{
    struct buf text = {0};
    uint64_t sum = 0;
    script_value(script, word, &text);
    for (const char *at = buf_cstr(&text);;) {
        char *end = NULL;
        sum += strtoull(at, &end, 10);
        if (end == at) {
            break;
        }
        at = end;
    }
    buf_fini(&text);
    return sum;
}

const struct method *script_method(struct slice name)
{
    for (enum method_id id = METHOD_FIRST; id < METHOD_COUNT; id++) {
        if (slice_eq_str(name, method_get(id)->spec.name)) {
            return method_get(id);
        }
    }
    return NULL;
}

/* ---- messages -------------------------------------------------------------------------------- */

/* Returns the field that "name=value" or "name{" sets, or NULL. */
static const ProtobufCFieldDescriptor *field_of(const ProtobufCMessageDescriptor *type,
                                                struct slice word, struct slice *value_out)
{
    struct slice name;
    bool opens = word.len > 0 && word.data[word.len - 1] == '{';
    *value_out = slice_split(word, opens ? '{' : '=', &name);
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        if (slice_eq_str(name, field->name) && opens == (field->type == PROTOBUF_C_TYPE_MESSAGE)) {
            return field;
        }
    }
    return NULL;
}

static bool has_bytes(const ProtobufCFieldDescriptor *field)
{
    return field->type == PROTOBUF_C_TYPE_STRING || field->type == PROTOBUF_C_TYPE_BYTES;
}

static void encode(struct script *script, const ProtobufCMessageDescriptor *type,
                   struct slice *line, size_t depth, struct buf *out)
{
    struct buf bytes = {0};
    for (struct slice word = script_word(line); word.len > 0 && !slice_eq_str(word, "}");
         word = script_word(line)) {
        struct slice value;
        const ProtobufCFieldDescriptor *field = field_of(type, word, &value);
        buf_reset(&bytes);
        if (field == NULL) {
            script_value(script, slice_starts(word, SLICE("?=")) ? value : SLICE_EMPTY, out);
            continue;
        }
        if (has_bytes(field)) {
            script_value(script, value, &bytes);
        } else if (field->type != PROTOBUF_C_TYPE_MESSAGE) {
            uint64_t number = script_number(script, value);
            pbwire_put_uint(buf_extend(out, pbwire_uint_size(field->id, number)), field->id,
                            number);
            continue;
        } else if (depth < DEPTH_MAX) {
            encode(script, field->descriptor, line, depth + 1, &bytes);
        }
        uint8_t *at = buf_extend(out, pbwire_head_size(field->id, bytes.len));
        pbwire_put_head(at, field->id, bytes.len);
        buf_append_slice(out, buf_slice(&bytes));
    }
    buf_fini(&bytes);
}

void script_encode(struct script *script, const ProtobufCMessageDescriptor *type, struct slice line,
                   struct buf *out)
{
    encode(script, type, &line, 1, out);
}

/* ---- random fields --------------------------------------------------------------------------- */

#define NUMBERS "0 0 1 1 2 3 4 -1 100 2147483648 9223372036854775807 -9223372036854775808"
#define MEMBERS "$1 $2 $3 $n $n 0 7"
#define LEASES "1 1 2 2 3 $l 0 -1"
#define USERS "u u u u root root \\00 n*300"
#define ROLES "r r r r root x"
#define URLS                                                                                       \
    "http://10.0.0.1:2380 http://10.0.0.2:2380 http://10.0.0.2:2380 http://10.0.0.3:2380 "         \
    "http://10.0.0.$i:2380 https://m4:1 http://localhost:2380 unix://a:1 http://[::1]:2 x"

/* Few different values, so that steps refer to each other. The first row that the field's name contains applies. */
static const struct {
    const char *name;
    bool has_bytes;
    const char *choices;
} values[] = {
    {"range_end", true, "\\00 \\00 b c l z k5 a"},
    {"key", true, "a a a b b c k$i k1 \\00 \\ff $k $k l/ k*3000"},
    {"hashedPassword", true, "x JDJhJDA0JA== AAAA"},
    {"password", true, "p p p q p*80"},
    {"URLs", true, URLS},
    {"Method", true, "PUT PUT POST DELETE QGET SYNC GET"},
    {"Path", true,
     "/1/a /1/a /1/d /1/d/b /1 / /0/version /0/members/1/attributes /0/members /2/enabled /1/.."},
    {"ver", true, "3.6 3.6.0 3.5 3.7 3.8 4.0 x"},
    {"name", true, "l l e e l/ m1 m3 \\00 n*300"},
    {"user", true, USERS},
    {"role", true, ROLES},
    {"", true, "v v w $i x*200 x*2000 x*70000 \\00"},
    {"auth_revision", false, "0 1 2 3 4 5 6 9 99"},
    {"rev", false, "0 0 1 2 $r $r $r-1 $r-1 $r-3 $r+1 $e $e -1 9223372036854775807"},
    {"lease", false, LEASES},
    {"TTL", false, "1 2 5 60 60 400 0 -1 9000000000 9000000001"},
    {"watch_id", false, "0 0 1 2 -1"},
    {"cluster_id", false, "$c $c $c 0 7"},
    {"member", false, MEMBERS},
    {"targetID", false, MEMBERS},
    {"connected", false, MEMBERS},
    {"time", false, "0 1600000000000 1600000003000 1700000000000 -1 9223372036854775807"},
    {"", false, NUMBERS},
};

struct slice script_pick(struct sim_rng *rng, const char *choices)
{
    struct slice rest = slice_str(choices);
    struct slice picked = SLICE_EMPTY;
    uint64_t count = 0;
    for (struct slice word = script_word(&rest); word.len > 0; word = script_word(&rest)) {
        picked = sim_rng_below(rng, ++count) == 0 ? word : picked;
    }
    return picked;
}

static const char *choices_for(const ProtobufCMessageDescriptor *type,
                               const ProtobufCFieldDescriptor *field)
{
    if (field->type == PROTOBUF_C_TYPE_BOOL) {
        return "1 1 0";
    }
    if (field->type == PROTOBUF_C_TYPE_ENUM) {
        return "0 0 1 1 1 2 2 2 3 4 5 -1";
    }
    if (strcmp(field->name, "ID") == 0) {
        return strstr(type->name, "Lease") != NULL ? LEASES : MEMBERS;
    }
    if (strcmp(field->name, "name") == 0 && strstr(type->name, ".Auth") != NULL) {
        return strstr(type->name, ".AuthRole") != NULL ? ROLES : USERS;
    }
    size_t row = 0;
    while (values[row].has_bytes != has_bytes(field) ||
           strstr(field->name, values[row].name) == NULL) {
        row++;
    }
    return values[row].choices;
}

static void draw_fields(struct sim_rng *rng, const ProtobufCMessageDescriptor *type, unsigned depth,
                        struct buf *out);

static void draw_field(struct sim_rng *rng, const ProtobufCMessageDescriptor *type,
                       const ProtobufCFieldDescriptor *field, unsigned depth, struct buf *out)
{
    if (field->type != PROTOBUF_C_TYPE_MESSAGE) {
        buf_printf(out, " %s=", field->name);
        buf_append_slice(out, script_pick(rng, choices_for(type, field)));
    } else if (depth < 5) {
        buf_printf(out, " %s{", field->name);
        draw_fields(rng, field->descriptor, depth + 1, out);
        buf_append_str(out, " }");
    }
}

/* The first fields of a message are mostly required, and the later ones optional. */
static void draw_fields(struct sim_rng *rng, const ProtobufCMessageDescriptor *type, unsigned depth,
                        struct buf *out)
{
    if (type->n_fields > 0 && (type->fields[0].flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0) {
        draw_field(rng, type, &type->fields[sim_rng_below(rng, type->n_fields)], depth, out);
        return;
    }
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        bool is_likely =
            i == 0 || strstr("key role password perm Path Method", field->name) != NULL;
        bool is_set = sim_rng_chance(rng, is_likely ? 90 : i < 3 ? 60 : 20);
        for (; is_set;
             is_set = field->label == PROTOBUF_C_LABEL_REPEATED && sim_rng_chance(rng, 30)) {
            draw_field(rng, type, field, depth, out);
        }
    }
}

/* ---- mutation -------------------------------------------------------------------------------- */

/* libFuzzer's mutator of bytes. A program that only replays a corpus lacks it, and never mutates. */
size_t LLVMFuzzerMutate(uint8_t *data, size_t size, size_t size_max) __attribute__((weak));
size_t LLVMFuzzerCustomCrossOver(const uint8_t *data, size_t size, const uint8_t *other,
                                 size_t other_size, uint8_t *out, size_t size_max, unsigned seed);

/* Returns the offset at which a random line begins, or the length of the text. */
static size_t pick_line(struct sim_rng *rng, struct slice text)
{
    size_t picked = 0;
    uint64_t count = 1;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '\n' && sim_rng_below(rng, ++count) == 0) {
            picked = i + 1;
        }
    }
    return picked;
}

static struct slice line_at(struct slice text, size_t at)
{
    struct slice line;
    slice_split(slice_skip(text, at), '\n', &line);
    return line;
}

static void draw_line(const struct script_grammar *grammar, struct sim_rng *rng, struct buf *out)
{
    size_t from = out->len;
    grammar->draw_step(rng, out);
    struct slice words = slice_skip(buf_slice(out), from);
    const ProtobufCMessageDescriptor *type = grammar->message_of(&words);
    if (type != NULL) {
        draw_fields(rng, type, 0, out);
    }
}

/* Copies the line with one change among its fields. */
static void mutate_fields(const ProtobufCMessageDescriptor *type, struct sim_rng *rng,
                          struct slice fields, struct buf *out)
{
    const ProtobufCMessageDescriptor *stack[DEPTH_MAX] = {type};
    size_t depth = 0;
    uint64_t count = 1;
    for (struct slice rest = fields; script_word(&rest).len > 0;) {
        count++;
    }
    uint64_t chosen = sim_rng_below(rng, count);
    for (uint64_t i = 0; i < count; i++) {
        struct slice word = script_word(&fields);
        struct slice value;
        const ProtobufCMessageDescriptor *top = stack[depth];
        const ProtobufCFieldDescriptor *field = field_of(top, word, &value);
        bool is_scalar = field != NULL && field->type != PROTOBUF_C_TYPE_MESSAGE;
        if (i == chosen && is_scalar && sim_rng_chance(rng, 60)) {
            if (sim_rng_chance(rng, 70)) {
                draw_field(rng, top, field, 0, out);
            }
            continue;
        }
        if (i == chosen && top->n_fields > 0) {
            draw_field(rng, top, &top->fields[sim_rng_below(rng, top->n_fields)], 2, out);
        }
        buf_append_str(out, word.len > 0 ? " " : "");
        buf_append_slice(out, word);
        if (field != NULL && !is_scalar && depth + 1 < DEPTH_MAX) {
            stack[++depth] = field->descriptor;
        } else if (slice_eq_str(word, "}") && depth > 0) {
            depth--;
        }
    }
}

/* Mutates the bytes of the last word before a random position, but not the name of a field. */
static void mutate_bytes(struct sim_rng *rng, struct slice line, struct buf *out)
{
    size_t end = sim_rng_below(rng, line.len + 1);
    while (end < line.len && line.data[end] != ' ') {
        end++;
    }
    size_t from = end;
    while (from > 0 && line.data[from - 1] != ' ' && line.data[from - 1] != '=') {
        from--;
    }
    size_t len = end - from;
    buf_append(out, line.data, end);
    memset(buf_extend(out, 16), 0, 16);
    len = LLVMFuzzerMutate(out->data + out->len - 16 - len, len, len + 16);
    out->len = out->len - 16 - (end - from) + len;
    buf_append_slice(out, slice_skip(line, end));
}

static void mutate_line(const struct script_grammar *grammar, struct sim_rng *rng,
                        struct slice text, struct slice line, struct buf *out)
{
    struct slice fields = line;
    const ProtobufCMessageDescriptor *type = grammar->message_of(&fields);
    uint64_t draw = sim_rng_below(rng, 100);
    if (draw < 12) {
        return; /* deletes it */
    }
    if (draw < 22 && line.len > 0) {
        mutate_bytes(rng, line, out);
    } else if (draw < 55 && type != NULL) {
        buf_append(out, line.data, line.len - fields.len - (fields.len > 0));
        mutate_fields(type, rng, fields, out);
    } else {
        if (draw % 4 == 0) {
            buf_append_slice(out, line_at(text, pick_line(rng, text)));
        } else {
            draw_line(grammar, rng, out);
        }
        buf_append_str(out, line.len > 0 ? "\n" : "");
        buf_append_slice(out, line);
    }
    buf_append_byte(out, '\n');
}

static size_t copy_out(struct buf *text, uint8_t *out, size_t size_max)
{
    size_t len = text->len < size_max ? text->len : size_max;
    if (len > 0) {
        memcpy(out, text->data, len);
    }
    buf_fini(text);
    return len;
}

size_t script_mutate(const struct script_grammar *grammar, uint8_t *data, size_t size,
                     size_t size_max, unsigned seed)
{
    struct sim_rng rng;
    sim_rng_init(&rng, seed);
    do { /* A run is expensive, so it tries several changes. */
        struct slice text = slice_of(data, size);
        struct slice line;
        struct buf out = {0};
        size_t at = pick_line(&rng, text);
        struct slice rest = slice_split(slice_skip(text, at), '\n', &line);
        buf_append(&out, data, at);
        mutate_line(grammar, &rng, text, line, &out);
        buf_append_slice(&out, rest);
        size = copy_out(&out, data, size_max);
    } while (sim_rng_chance(&rng, 60));
    return size;
}

/* Inserts a few consecutive lines of the other script. More would make all inputs long and slow. */
size_t LLVMFuzzerCustomCrossOver(const uint8_t *data, size_t size, const uint8_t *other,
                                 size_t other_size, uint8_t *out, size_t size_max, unsigned seed)
{
    struct sim_rng rng;
    struct buf text = {0};
    sim_rng_init(&rng, seed);
    size_t at = pick_line(&rng, slice_of(data, size));
    struct slice part = slice_of(other, other_size);
    part = slice_skip(part, pick_line(&rng, part));
    struct slice rest = part;
    for (uint64_t lines = 1 + sim_rng_below(&rng, 4); lines > 0; lines--) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
    }
    part.len -= rest.len;
    buf_append(&text, data, at);
    buf_append_slice(&text, part);
    buf_append_slice(&text, slice_skip(slice_of(data, size), at));
    return copy_out(&text, out, size_max);
}

#ifdef __clang__
__attribute__((no_sanitize("coverage")))
#endif
void script_ignore_comparison(void)
{
}
