/* The rules that both formats share: detection, fields and base64. */
#include "programs/common/input/records_priv.h"

#include "base/digest.h"
#include "codec/yaml.h"
#include "programs/common/output/readable.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define NAME_COLUMNS 40

struct records *records_new(const char *name, text_input_read_fn *read, void *ctx)
{
    struct records *records = NEW(struct records);
    records->name = name;
    records->line = 1;
    text_input_init(&records->input, read, ctx);
    gojson_init(&records->scan);
    arena_init(&records->arena);
    return records;
}

void records_free(struct records **records)
{
    if (*records == NULL) {
        return;
    }
    yaml_list_free(&(*records)->yaml);
    text_input_fini(&(*records)->input);
    buf_fini(&(*records)->text);
    buf_fini(&(*records)->key.bytes);
    buf_fini(&(*records)->value.bytes);
    arena_fini(&(*records)->arena);
    mem_free(*records);
    *records = NULL;
}

FALLIBLE records__fail(struct records *records, uint64_t line, struct errbuf *why,
                       const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(why->text, sizeof(why->text), format, args);
    va_end(args);
    records->error_line = line;
    return ERR_INVALID;
}

struct slice records__rest(const struct records *records)
{
    return slice_skip(buf_slice(&records->text), records->at);
}

FALLIBLE records__read_more(struct records *records, struct errbuf *why)
{
    buf_consume(&records->text, records->at);
    records->at = 0;
    if (records->text.len > RECORD_LEN_MAX) {
        records->error_line = records->line;
        return errf(why, ERR_TOO_LARGE, "an entry of the import file is larger than %zu MiB",
                    RECORD_LEN_MAX >> 20);
    }
    enum err err = text_input_next(&records->input, &records->text, why);
    if (err != ERR_OK) {
        records->error_line = records->input.line;
    }
    return err;
}

static FALLIBLE remember_field(struct records *records, struct slice name, uint64_t line,
                               struct errbuf *why)
{
    for (size_t i = 0; i < records->field_count; i++) {
        if (slice_eq(records->fields[i], name)) {
            struct buf shown = {0};
            readable_line(name, NAME_COLUMNS, &shown);
            enum err err = records__fail(
                records, line, why, "duplicate field \"%s\"%s", buf_cstr(&shown),
                records->format == RECORDS_YAML ? ": each record must start with \"- \"" : "");
            buf_fini(&shown);
            return err;
        }
    }
    if (records->field_count == RECORD_FIELDS_MAX) {
        return records__fail(records, line, why,
                             "an entry of the import file has more than %d fields",
                             RECORD_FIELDS_MAX);
    }
    records->fields[records->field_count++] =
        slice_of(arena_dup(&records->arena, name.data, name.len), name.len);
    return ERR_OK;
}

FALLIBLE records__field(struct records *records, struct slice name, uint64_t line,
                        struct records_part **out, struct errbuf *why)
{
    static const struct {
        const char *name;
        bool is_key;
        bool is_base64;
    } known[] = {{"key", true, false},
                 {"key_base64", true, true},
                 {"value", false, false},
                 {"value_base64", false, true},
                 {"value_json", false, false}};
    TRY(remember_field(records, name, line, why));
    *out = NULL;
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        struct records_part *part = known[i].is_key ? &records->key : &records->value;
        if (!slice_eq_str(name, known[i].name)) {
            continue;
        }
        if (part->field != NULL) {
            return records__fail(records, line, why,
                                 "field \"%s\" duplicates \"%s\": keep only one of them",
                                 known[i].name, part->field);
        }
        part->field = known[i].name;
        part->line = line;
        part->is_base64 = known[i].is_base64;
        buf_reset(&part->bytes);
        *out = part;
    }
    return ERR_OK;
}

static bool is_white_space(uint8_t byte)
{
    return byte == ' ' || byte == '\t' || byte == '\r' || byte == '\n';
}

/* Decodes a part in base64. White space is allowed, because base64(1) and YAML wrap long lines. */
static FALLIBLE decode(struct records *records, struct records_part *part, struct errbuf *why)
{
    struct buf *bytes = &part->bytes;
    struct buf decoded = {0};
    size_t len = 0;
    if (!part->is_base64) {
        return ERR_OK;
    }
    for (size_t i = 0; i < bytes->len; i++) {
        if (!is_white_space(bytes->data[i])) {
            bytes->data[len++] = bytes->data[i];
        }
    }
    enum err err = base64_decode(slice_of(bytes->data, len), &decoded);
    buf_fini(bytes);
    *bytes = decoded;
    if (err != ERR_OK) {
        bool is_consul = records->format != RECORDS_YAML && strcmp(part->field, "value") == 0;
        return records__fail(records, part->line, why, "invalid base64 in \"%s\"%s", part->field,
                             is_consul ? ": a record with \"flags\" is in Consul's format" : "");
    }
    return ERR_OK;
}

/* Chooses the format by the first character. It consumes no indentation, which YAML needs. */
static FALLIBLE detect_format(struct records *records, struct errbuf *why)
{
    size_t first = 0;
    for (;;) {
        struct slice text = records__rest(records);
        while (first < text.len && is_white_space(text.data[first])) {
            first++;
        }
        if (first < text.len || records->input.is_done) {
            int byte = first < text.len ? text.data[first] : 0;
            records->format = byte == '{' ? RECORDS_OBJECTS : RECORDS_YAML;
            records->format = byte == '[' ? RECORDS_ARRAY : records->format;
            if (byte == '/' && first == 0) {
                return records__fail(records, 1, why, "invalid JSON: comments are not allowed");
            }
            return ERR_OK;
        }
        TRY(records__read_more(records, why));
    }
}

static FALLIBLE read_record(struct records *records, struct record *out, struct errbuf *why)
{
    arena_reset(&records->arena);
    records->field_count = 0;
    records->key.field = NULL;
    records->value.field = NULL;
    if (records->format == RECORDS_UNKNOWN) {
        TRY(detect_format(records, why));
    }
    TRY(records->format == RECORDS_YAML ? records__yaml_next(records, out, why)
                                        : records__json_next(records, out, why));
    if (records->key.field == NULL || records->value.field == NULL) {
        return records__fail(records, out->line, why,
                             "an entry of the import file has no \"%s\" field",
                             records->key.field == NULL ? "key" : "value");
    }
    TRY(decode(records, &records->key, why));
    TRY(decode(records, &records->value, why));
    if (records->key.bytes.len == 0) {
        return records__fail(records, records->key.line, why, "the key is empty");
    }
    out->key = buf_slice(&records->key.bytes);
    out->value = buf_slice(&records->value.bytes);
    records->count++;
    return ERR_OK;
}

FALLIBLE records_next(struct records *records, struct record *out, struct errbuf *why)
{
    struct record record = {0};
    struct errbuf problem = {{0}};
    enum err err = read_record(records, &record, &problem);
    if (err == ERR_OK) {
        *out = record;
    }
    if (err == ERR_OK || err == ERR_EOF) {
        return err;
    }
    return errf(why, err, "%s:%" PRIu64 ": %s", records->name, records->error_line, problem.text);
}
