/* The rules that JSON and YAML input share: format detection, fields and base64. A "part" is the key or the value of
 * a record.
 *
 * Without --encoding, a record's layout decides how "key" and "value" are read:
 *
 *   in a range response         both are base64
 *   with Consul's "flags"       the value is base64
 *   otherwise                   both are text
 *
 * The guess can be wrong, so `struct records_evidence` collects what the contents look like. At the end of the
 * input, check_encoding_is_certain() fails if the contents do not bear the guess out. */
#include "programs/common/input/records_priv.h"

#include "base/digest.h"
#include "codec/yaml.h"
#include "programs/common/output/readable.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define NAME_COLUMNS 40

struct records *records_new(const char *name, enum records_encoding encoding,
                            text_input_read_fn *read, void *ctx)
{
    struct records *records = NEW(struct records);
    records->name = name;
    records->encoding = encoding;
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
    json_reader_fini(&(*records)->response);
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
    return slice_skip(buf_slice(&records->text), records->pos);
}

FALLIBLE records__read_more(struct records *records, struct errbuf *why)
{
    buf_consume(&records->text, records->pos);
    records->pos = 0;
    if (records->text.len > RECORD_LEN_MAX) {
        records->error_line = records->line;
        return errf(why, ERR_TOO_LARGE,
                    "an entry of the import file is larger than %zu MiB; split a range response "
                    "with `jq -c '.kvs[]'`",
                    RECORD_LEN_MAX >> 20);
    }
    enum err err = text_input_next(&records->input, &records->text, why);
    if (err != ERR_OK) {
        records->error_line = records->input.line;
    }
    return err;
}

bool records__has_field(const struct records *records, struct slice name)
{
    for (size_t i = 0; i < records->field_count; i++) {
        if (slice_eq(records->fields[i], name)) {
            return true;
        }
    }
    return false;
}

static FALLIBLE remember_field(struct records *records, struct slice name, uint64_t line,
                               struct errbuf *why)
{
    if (records__has_field(records, name)) {
        struct buf shown = {0};
        readable_line(name, NAME_COLUMNS, &shown);
        enum err err = records__fail(
            records, line, why, "duplicate field \"%s\"%s", buf_cstr(&shown),
            records->format == RECORDS_YAML ? ": each record must start with \"- \"" : "");
        buf_fini(&shown);
        return err;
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
    } known[] = {{"key", true, false},          {"key_base64", true, true},
                 {"Key", true, false}, /* Consul's HTTP API capitalizes its fields. */
                 {"Value", false, false},       {"value", false, false},
                 {"value_base64", false, true}, {"value_json", false, false}};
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
        part->is_null = false;
        buf_reset(&part->bytes);
        *out = part;
    }
    return ERR_OK;
}

void records__attribute(struct records *records, struct slice name, struct slice text,
                        bool is_number, struct record *out)
{
    bool is_nonzero = false;
    for (size_t i = 0; i < text.len; i++) {
        is_nonzero = is_nonzero || text.data[i] != '0';
    }
    if (is_number && (slice_eq_str(name, "flags") || slice_eq_str(name, "Flags"))) {
        records->is_consul = true;
        out->has_consul_flags = is_nonzero;
    } else if (slice_eq_str(name, "lease") || slice_eq_str(name, "Session")) {
        out->has_lease = out->has_lease || is_nonzero;
    } else if (slice_eq_str(name, "mod_revision")) {
        uint64_t revision = 0;
        bool is_valid = slice_to_u64(text, &revision) == ERR_OK && revision <= INT64_MAX;
        out->mod_revision = is_valid ? (int64_t)revision : -1;
    }
}

static bool is_white_space(uint8_t byte)
{
    return byte == ' ' || byte == '\t' || byte == '\r' || byte == '\n';
}

/* Decodes a part in base64. White space is allowed, because base64(1) and YAML wrap long lines. */
static FALLIBLE decode_if_base64(struct records *records, struct records_part *part,
                                 struct errbuf *why)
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
        const char *advice =
            records->is_in_response ? ": for the output of `get --text`, add --encoding=text"
            : records->is_consul ? ": a record with \"flags\" is in Consul's format; if its values "
                                   "are text, add --encoding=text"
                                 : "";
        return records__fail(records, part->line, why, "invalid base64 in \"%s\"%s", part->field,
                             records->encoding == RECORDS_DETECT ? advice : "");
    }
    return ERR_OK;
}

/* Returns true if the field's name or tag leaves open whether it is text or base64. */
static bool has_undeclared_encoding(const struct records_part *part)
{
    return part->field == NULL || (!part->is_base64 && strcmp(part->field, "value_json") != 0);
}

/* Returns true if a part is valid base64. *is_likely_out is false if that may be an accident, as with the word
 * "true". */
static bool could_be_base64(const struct records_part *part, bool *is_likely_out)
{
    struct slice text = part->is_null ? SLICE_EMPTY : buf_slice(&part->bytes);
    struct buf decoded = {0};
    bool is_valid = has_undeclared_encoding(part) && base64_decode(text, &decoded) == ERR_OK;
    *is_likely_out = is_valid && text.len > 0 &&
                     (text.data[text.len - 1] == '=' || readable_is_text(buf_slice(&decoded)));
    buf_fini(&decoded);
    return is_valid;
}

static bool is_hex(const struct records_part *part)
{
    struct slice text = part->field == NULL ? SLICE_EMPTY : buf_slice(&part->bytes);
    bool is_valid = text.len % 2 == 0;
    for (size_t i = 0; i < text.len && is_valid; i++) {
        is_valid = hex_value(text.data[i]) >= 0;
    }
    return is_valid;
}

/* Tracks whether all records could be from `get -w json-hex`. Hexadecimal digits are also valid as text and as
 * base64. */
static void track_hex_evidence(struct records *records, uint64_t line)
{
    struct records_evidence *evidence = &records->evidence;
    bool is_from_etcd =
        records->is_in_response || records__has_field(records, SLICE("mod_revision"));
    evidence->has_non_hex = evidence->has_non_hex || evidence->is_export || !is_from_etcd ||
                            !is_hex(&records->key) || !is_hex(&records->value);
    evidence->hex_line = evidence->hex_line == 0 ? line : evidence->hex_line;
}

/* For a record that is read as text, notes whether its key and its value could be base64 instead. An export needs no
 * check, nor does an input that has already proved to be text. */
static void track_content_evidence(struct records *records, uint64_t line)
{
    struct records_evidence *evidence = &records->evidence;
    bool is_likely = false;
    if (evidence->is_export || (evidence->has_text_value && evidence->has_unlikely_base64_key)) {
        return;
    }
    evidence->first_line = evidence->first_line == 0 ? line : evidence->first_line;
    evidence->has_text_key |= !could_be_base64(&records->key, &is_likely);
    evidence->has_unlikely_base64_key |= !is_likely;
    evidence->has_text_value |= !could_be_base64(&records->value, &is_likely);
    evidence->has_likely_base64_value |= is_likely;
}

/* For a part that is decoded only because of the record's layout, notes whether its contents are very likely base64.
 * One such part confirms the layout. */
static void track_layout_evidence(struct records *records, const struct records_part *part,
                                  uint64_t line)
{
    struct records_evidence *evidence = &records->evidence;
    if (!evidence->is_layout_confirmed && part->field != NULL && !part->is_null &&
        part->bytes.len > 0 && could_be_base64(part, &evidence->is_layout_confirmed)) {
        evidence->assumed_line = evidence->assumed_line == 0 ? line : evidence->assumed_line;
    }
}

/* At the end of the input, returns ERR_EOF if the encoding of the records is certain, and an error if it is
 * ambiguous. */
static FALLIBLE check_encoding_is_certain(struct records *records, struct errbuf *why)
{
    const struct records_evidence *evidence = &records->evidence;
    if (evidence->hex_line != 0 && !evidence->has_non_hex) {
        return records__fail(
            records, evidence->hex_line, why,
            "all keys and values are hexadecimal, as from `get -w json-hex`, which "
            "import cannot read. Use `get -w json`, or set --encoding");
    }
    if (evidence->assumed_line != 0 && !evidence->is_layout_confirmed) {
        return records__fail(
            records, evidence->assumed_line, why,
            "the layout suggests base64, but nothing decodes to text, as after `get --text`. Add "
            "--encoding=text to store the records as written, or --encoding=%s to decode them",
            evidence->assumed == RECORDS_BASE64_VALUES ? "base64-values" : "base64");
    }
    if (evidence->first_line != 0 && evidence->has_text_value &&
        !evidence->has_unlikely_base64_key) {
        return records__fail(records, evidence->first_line, why,
                             "all keys look like base64, but the values do not. Decode the keys "
                             "too, or add --encoding=text to store them as written");
    }
    /* Text is certain if a value is not base64, or if a key is not and no value is likely to be. */
    if (evidence->first_line == 0 || evidence->has_text_value ||
        (evidence->has_text_key && !evidence->has_likely_base64_value)) {
        return ERR_EOF;
    }
    return records__fail(
        records, evidence->first_line, why,
        "all %s could be base64, as in %s. Add --encoding=%s to decode them, or --encoding=text to "
        "store them as written",
        evidence->has_text_key ? "values" : "keys and values",
        evidence->has_text_key ? "Consul's export" : "the output of `get -w json`",
        evidence->has_text_key ? "base64-values" : "base64");
}

void records__end_group(struct records *records)
{
    records->has_keys_only |= records->has_absent_value && !records->has_value;
    records->has_absent_value = false;
    records->has_value = false;
}

/* Marks the parts of the current record that are base64. */
static FALLIBLE apply_encoding(struct records *records, uint64_t line, struct errbuf *why)
{
    struct records_part *value = &records->value;
    enum records_encoding encoding = records->encoding;
    /* Withdraw detect_format()'s guess that this is an export, unless the second field is the value. etcd's JSON has
     * the revisions there. */
    if (records->format == RECORDS_ARRAY &&
        (records->field_count < 2 || !slice_starts(records->fields[1], SLICE("value")))) {
        records->evidence.is_export = false;
    }
    if (encoding == RECORDS_DETECT) {
        track_hex_evidence(records, line);
    }
    if (encoding == RECORDS_DETECT && (records->is_in_response || records->is_consul)) {
        encoding = records->is_in_response ? RECORDS_BASE64 : RECORDS_BASE64_VALUES;
        records->evidence.assumed = encoding;
        track_layout_evidence(records, records->is_in_response ? &records->key : value, line);
    }
    if (value->field == NULL && encoding != RECORDS_BASE64) {
        bool is_likely = false;
        return records__fail(records, line, why,
                             "an entry of the import file has no \"value\" field%s",
                             could_be_base64(&records->key, &is_likely)
                                 ? "; for the records of `get -w json`, add --encoding=base64"
                                 : "");
    }
    bool is_absent = value->field == NULL || value->is_null;
    records->has_value |= !is_absent;
    records->has_absent_value |= is_absent && encoding == RECORDS_BASE64;
    if (encoding == RECORDS_DETECT) {
        track_content_evidence(records, line);
    } else if (encoding != RECORDS_TEXT) {
        records->key.is_base64 |= encoding == RECORDS_BASE64;
        value->is_base64 = !is_absent && (value->is_base64 || has_undeclared_encoding(value));
        if (is_absent) {
            buf_reset(&value->bytes); /* YAML's "null" is valid base64. */
        }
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
            /* Recognize an export by a whole object on the line after the bracket, which neither style of jq prints. */
            records->evidence.is_export =
                slice_starts(text, SLICE("[\n{\"key")) || slice_starts(text, SLICE("[\r\n{\"key"));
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
    records->is_consul = false;
    if (records->format == RECORDS_UNKNOWN) {
        TRY(detect_format(records, why));
    }
    enum err err = records->format == RECORDS_YAML ? records__yaml_next(records, out, why)
                                                   : records__json_next(records, out, why);
    if (err != ERR_OK) {
        return err == ERR_EOF ? check_encoding_is_certain(records, why) : err;
    }
    if (records->key.field == NULL) {
        bool is_access = records__has_field(records, SLICE("role")) ||
                         records__has_field(records, SLICE("user")) ||
                         records__has_field(records, SLICE("limit")) ||
                         records__has_field(records, SLICE("quota"));
        return records__fail(
            records, out->line, why, "an entry of the import file has no \"key\" field%s",
            is_access ? "; for users, roles, limits and quotas, add --access" : "");
    }
    TRY(apply_encoding(records, out->line, why));
    TRY(decode_if_base64(records, &records->key, why));
    TRY(decode_if_base64(records, &records->value, why));
    if (records->key.bytes.len == 0) {
        return records__fail(records, records->key.line, why, "the key is empty");
    }
    out->key = buf_slice(&records->key.bytes);
    out->value = buf_slice(&records->value.bytes);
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

FALLIBLE records_next_node(struct records *records, const struct yaml_node **out,
                           struct errbuf *why)
{
    struct errbuf problem = {{0}};
    arena_reset(&records->arena);
    records->format = RECORDS_YAML;
    enum err err = records__yaml_item(records, out, &problem);
    if (err == ERR_OK || err == ERR_EOF) {
        return err;
    }
    return errf(why, err, "%s:%" PRIu64 ": %s", records->name, records->error_line, problem.text);
}

const char *records_omission(const struct records *records)
{
    if (records->has_partial_response) {
        return "a response lacks some keys of its range, as with --limit or --count-only";
    }
    if (records->has_keys_only || (records->has_absent_value && !records->has_value)) {
        return "no record of a response has a value, as with --keys-only, so its keys would become "
               "empty";
    }
    return NULL;
}
