/* The rules that JSON and YAML input share: format detection, fields, merge keys and base64. A "part" is the key or the value of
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
#include "codec/json/gojson.h"
#include "codec/yaml.h"
#include "programs/common/output/readable.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define DROPPED_LEN_MAX 200 /* Further unknown fields are not named. */
#define STANDARD_TAG_PREFIX "tag:yaml.org,2002:"
/* The fields in which etcd and Consul describe a key, other than the key and the value. */
#define ATTRIBUTES                                                                                 \
    "create_revision, mod_revision, version, lease, flags, namespace, partition, "                 \
    "CreateIndex, ModifyIndex, LockIndex, Session, Flags, Namespace, Partition"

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
    buf_fini(&(*records)->dropped);
    buf_fini(&(*records)->key.bytes);
    buf_fini(&(*records)->value.bytes);
    arena_fini(&(*records)->arena);
    mem_free(*records);
    *records = NULL;
}

FALLIBLE records_fail(struct records *records, uint64_t line, struct errbuf *why,
                      const char *format, ...)
{
    struct errbuf problem;
    va_list args;
    va_start(args, format);
    vsnprintf(problem.text, sizeof(problem.text), format, args);
    va_end(args);
    records->has_failed = true;
    return errf(why, ERR_INVALID, "%s:%" PRIu64 ": %s", records->name, line, problem.text);
}

struct slice records__rest(const struct records *records)
{
    return slice_skip(buf_slice(&records->text), records->pos);
}

FALLIBLE records__read_more(struct records *records, struct errbuf *why)
{
    buf_consume(&records->text, records->pos);
    records->pos = 0;
    bool is_too_large = records->text.len > RECORD_LEN_MAX;
    enum err err = is_too_large
                       ? errf(why, ERR_TOO_LARGE,
                              "an entry of the import file is larger than %zu MiB; split a range "
                              "response with `jq -c '.kvs[]'`",
                              RECORD_LEN_MAX >> 20)
                       : text_input_next(&records->input, &records->text, why);
    records->has_failed = err != ERR_OK;
    return err == ERR_OK ? ERR_OK
                         : err_wrap(why, err, "%s:%" PRIu64, records->name,
                                    is_too_large ? records->line : records->input.line);
}

/* ---- fields ---------------------------------------------------------------------------------- */

bool records_is_listed(struct slice name, const char *list)
{
    struct slice each;
    for (struct slice rest = slice_str(list); rest.len > 0;) {
        rest = slice_split(rest, ',', &each);
        if (slice_eq(name, slice_skip(each, each.data[0] == ' '))) {
            return true;
        }
    }
    return false;
}

static bool has_name(const struct yaml_pair *pairs, size_t count, struct slice name)
{
    for (size_t i = 0; i < count; i++) {
        if (slice_eq(pairs[i].key->text, name)) {
            return true;
        }
    }
    return false;
}

/* Adds a map's own fields to the *count in `pairs`, and then those of its merge key. The first map that has a field
 * supplies it. */
static FALLIBLE collect_fields(struct records *records, const struct yaml_node *map, unsigned depth,
                               struct yaml_pair *pairs, size_t *count, struct errbuf *why)
{
    const struct yaml_node *merged = nullptr;
    if (map->kind != YAML_KIND_MAP || depth > YAML_DEPTH_MAX) {
        return records_fail(records, map->line, why,
                            "a YAML merge key (<<) must refer to maps, at most %d levels deep",
                            YAML_DEPTH_MAX);
    }
    for (size_t i = 0; i < map->count; i++) {
        const struct yaml_node *name = map->pairs[i].key;
        if (has_name(map->pairs, i, name->text)) {
            return records_fail(
                records, name->line, why, "duplicate field \"%s\"%s",
                readable_name(&records->arena, name->text),
                records->format == RECORDS_YAML ? ": each entry must start with \"- \"" : "");
        }
        if (*count == RECORD_FIELDS_MAX) {
            return records_fail(records, name->line, why,
                                "an entry of the import file has more than %d fields",
                                RECORD_FIELDS_MAX);
        }
        if (name->is_merge_key) {
            merged = map->pairs[i].value;
        } else if (!has_name(pairs, *count, name->text)) {
            pairs[(*count)++] = map->pairs[i];
        }
    }
    if (merged != nullptr && merged->kind != YAML_KIND_LIST) {
        return collect_fields(records, merged, depth + 1, pairs, count, why);
    }
    for (size_t i = 0; merged != nullptr && i < merged->count; i++) {
        TRY(collect_fields(records, merged->items[i], depth + 1, pairs, count, why));
    }
    return ERR_OK;
}

FALLIBLE records_resolve_map(struct records *records, const struct yaml_node *node,
                             const struct yaml_node **out, struct errbuf *why)
{
    struct yaml_pair pairs[RECORD_FIELDS_MAX];
    size_t count = 0;
    if (node->kind != YAML_KIND_MAP) {
        return records_fail(records, node->line, why, "expected %s",
                            records->format == RECORDS_YAML
                                ? "a YAML map, in which a colon and an ASCII space follow each name"
                                : "an object");
    }
    TRY(collect_fields(records, node, 0, pairs, &count, why));
    struct yaml_node *map = arena_dup(&records->arena, node, sizeof(*node));
    map->pairs = arena_dup(&records->arena, pairs, count * sizeof(*pairs));
    map->count = count;
    *out = map;
    return ERR_OK;
}

static FALLIBLE read_part(struct records *records, const struct yaml_node *node, const char *field,
                          bool is_base64, struct records_part *part, struct errbuf *why)
{
    bool is_yaml = records->format == RECORDS_YAML;
    if (is_yaml ? node->kind == YAML_KIND_LIST || node->kind == YAML_KIND_MAP
                : node->kind != YAML_KIND_STRING && node->kind != YAML_KIND_NULL) {
        return records_fail(records, node->line, why, "\"%s\" must be a string: quote it%s", field,
                            !is_yaml && part == &records->value ? ", or use \"value_json\"" : "");
    }
    /* A tag such as !include or !vault means that the text is not the value. */
    if (node->tag != nullptr && strcmp(node->tag, "!") != 0 &&
        !slice_starts(slice_str(node->tag), SLICE(STANDARD_TAG_PREFIX))) {
        return records_fail(records, node->line, why,
                            "unsupported YAML tag in \"%s\": quote a string that starts with \"!\"",
                            field);
    }
    part->field = field;
    part->line = node->line;
    part->is_base64 =
        is_base64 || (node->tag != nullptr && strcmp(node->tag, STANDARD_TAG_PREFIX "binary") == 0);
    part->is_null = node->kind == YAML_KIND_NULL && !(is_yaml && part->is_base64);
    buf_reset(&part->bytes);
    buf_append_slice(&part->bytes, node->text);
    return ERR_OK;
}

/* Interprets a field other than the key and the value, and remembers it if its meaning would be lost. */
static void read_attribute(struct records *records, struct yaml_pair pair, struct record *out)
{
    struct slice name = pair.key->text;
    struct slice text = pair.value->text;
    enum yaml_kind kind = pair.value->kind;
    bool is_flags = records_is_listed(name, "flags, Flags");
    bool is_nonzero = text.len > 0 && strspn((const char *)text.data, "0") < text.len;
    if (!records_is_listed(name, ATTRIBUTES) || kind == YAML_KIND_BOOL || kind == YAML_KIND_LIST ||
        kind == YAML_KIND_MAP || (is_flags && kind == YAML_KIND_STRING)) {
        const char *shown =
            arena_printf(&records->arena, ", \"%s\"", readable_name(&records->arena, name));
        if (records->dropped.len < DROPPED_LEN_MAX &&
            strstr(buf_cstr(&records->dropped), shown) == nullptr) {
            buf_append_str(&records->dropped, shown);
        }
        records->dropped_line = records->dropped_line == 0 ? pair.key->line : records->dropped_line;
    } else if (kind == YAML_KIND_NULL) {
        return;
    } else if (is_flags) {
        records->is_consul = true;
        out->has_consul_flags = is_nonzero;
    } else if (records_is_listed(name, "lease, Session")) {
        out->has_lease = out->has_lease || is_nonzero;
    } else if (slice_eq_str(name, "mod_revision")) {
        uint64_t revision = 0;
        bool is_valid = slice_to_u64(text, &revision) == ERR_OK && revision <= INT64_MAX;
        out->mod_revision = is_valid ? (int64_t)revision : -1;
    }
}

static FALLIBLE read_field(struct records *records, struct yaml_pair pair, struct record *out,
                           struct errbuf *why)
{
    const char *name = (const char *)pair.key->text.data;
    /* Consul's HTTP API capitalizes its fields. */
    bool is_key = records_is_listed(pair.key->text, "key, key_base64, Key");
    if (!is_key && !records_is_listed(pair.key->text, "value, value_base64, value_json, Value")) {
        read_attribute(records, pair, out);
        return ERR_OK;
    }
    struct records_part *part = is_key ? &records->key : &records->value;
    if (part->field != nullptr) {
        return records_fail(records, pair.key->line, why,
                            "field \"%s\" duplicates \"%s\": keep only one of them", name,
                            part->field);
    }
    if (records->format == RECORDS_YAML && strcmp(name, "value_json") == 0) {
        return records_fail(
            records, pair.key->line, why,
            "\"value_json\" is not supported in YAML input: use \"value\" with a string");
    }
    return read_part(records, pair.value, name, strstr(name, "_base64") != nullptr, part, why);
}

/* ---- base64 ---------------------------------------------------------------------------------- */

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
        return records_fail(records, part->line, why, "invalid base64 in \"%s\"%s", part->field,
                            records->encoding == RECORDS_DETECT ? advice : "");
    }
    return ERR_OK;
}

FALLIBLE records_read_bytes(struct records *records, const struct yaml_node *node,
                            const char *field, bool is_base64, struct slice *out,
                            struct errbuf *why)
{
    TRY(read_part(records, node, field, is_base64, &records->key, why));
    TRY(decode_if_base64(records, &records->key, why));
    *out = buf_slice(&records->key.bytes);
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
        records->is_in_response || yaml_find(records->entry, "mod_revision") != nullptr;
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
        return records_fail(records, evidence->hex_line, why,
                            "all keys and values are hexadecimal, as from `get -w json-hex`, which "
                            "import cannot read. Use `get -w json`, or set --encoding");
    }
    if (evidence->assumed_line != 0 && !evidence->is_layout_confirmed) {
        return records_fail(
            records, evidence->assumed_line, why,
            "the layout suggests base64, but nothing decodes to text, as after `get --text`. Add "
            "--encoding=text to store the records as written, or --encoding=%s to decode them",
            evidence->assumed == RECORDS_BASE64_VALUES ? "base64-values" : "base64");
    }
    if (evidence->first_line != 0 && evidence->has_text_value &&
        !evidence->has_unlikely_base64_key) {
        return records_fail(records, evidence->first_line, why,
                            "all keys look like base64, but the values do not. Decode the keys "
                            "too, or add --encoding=text to store them as written");
    }
    /* Text is certain if a value is not base64, or if a key is not and no value is likely to be. */
    if (evidence->first_line == 0 || evidence->has_text_value ||
        (evidence->has_text_key && !evidence->has_likely_base64_value)) {
        return ERR_EOF;
    }
    return records_fail(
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
        (records->entry->count < 2 ||
         !slice_starts(records->entry->pairs[1].key->text, SLICE("value")))) {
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
        return records_fail(records, line, why,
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

/* ---- entries --------------------------------------------------------------------------------- */

/* Returns the first unconsumed byte that is not in `skipped`, or 0 at the end. It consumes no indentation, which YAML
 * needs. */
static FALLIBLE look_past(struct records *records, const char *skipped, uint8_t *out,
                          struct errbuf *why)
{
    for (size_t i = 0;; i++) {
        while (i == records__rest(records).len && !records->input.is_done) {
            TRY(records__read_more(records, why));
        }
        *out = i < records__rest(records).len ? records__rest(records).data[i] : 0;
        if (*out == 0 || strchr(skipped, *out) == nullptr) {
            return ERR_OK;
        }
    }
}

/* Reads the whole input, and sets *out if it is one JSON value. */
static FALLIBLE is_json_document(struct records *records, bool *out, struct errbuf *why)
{
    while (!records->input.is_done) {
        TRY(records__read_more(records, why));
    }
    struct slice text = records__rest(records);
    struct slice value;
    struct errbuf ignored;
    *out = gojson_next(&text, &value, &ignored) == ERR_OK &&
           gojson_next(&text, &value, &ignored) == ERR_EOF;
    return ERR_OK;
}

static FALLIBLE detect_format(struct records *records, struct errbuf *why)
{
    uint8_t first = 0;
    uint8_t inner = 0;
    TRY(look_past(records, " \t\r\n", &first, why));
    TRY(look_past(records, " \t\r\n[{", &inner, why));
    /* A list in YAML's flow style begins like a JSON array, up to an unquoted name, an anchor or a comment. Keys may
     * not fit into memory, so their beginning decides. Other input is small enough to check. */
    bool is_json = !(inner >= 'a' && inner <= 'z') && inner != '&' && inner != '#';
    if (first == '[' && !records->reads_keys) {
        TRY(is_json_document(records, &is_json, why));
    }
    records->format = first == '{'              ? RECORDS_OBJECTS
                      : first == '[' && is_json ? RECORDS_ARRAY
                                                : RECORDS_YAML;
    struct slice text = records__rest(records);
    /* Recognize an export by a whole object on the line after the bracket, which neither style of jq prints. */
    records->evidence.is_export =
        slice_starts(text, SLICE("[\n{\"key")) || slice_starts(text, SLICE("[\r\n{\"key"));
    return slice_starts(text, SLICE("/"))
               ? records_fail(records, 1, why, "invalid JSON: comments are not allowed")
               : ERR_OK;
}

FALLIBLE records_next_entry(struct records *records, const struct yaml_node **out,
                            struct errbuf *why)
{
    const struct yaml_node *node = nullptr;
    arena_reset(&records->arena);
    if (records->format == RECORDS_UNKNOWN) {
        TRY(detect_format(records, why));
    }
    TRY(records->format == RECORDS_YAML ? records__yaml_next(records, &node, why)
                                        : records__json_next(records, &node, why));
    return records_resolve_map(records, node, out, why);
}

FALLIBLE records_next(struct records *records, struct record *out, struct errbuf *why)
{
    records->reads_keys = true;
    records->key.field = NULL;
    records->value.field = NULL;
    records->is_consul = false;
    enum err err = records_next_entry(records, &records->entry, why);
    if (err != ERR_OK) {
        return err == ERR_EOF ? check_encoding_is_certain(records, why) : err;
    }
    bool is_access = false;
    *out = (struct record){.line = records->entry->line};
    for (size_t i = 0; i < records->entry->count; i++) {
        TRY(read_field(records, records->entry->pairs[i], out, why));
        is_access |=
            records_is_listed(records->entry->pairs[i].key->text, "role, user, limit, quota");
    }
    if (records->key.field == NULL) {
        return records_fail(records, out->line, why,
                            "an entry of the import file has no \"key\" field%s",
                            is_access ? "; for users, roles, limits and quotas, add --access" : "");
    }
    TRY(apply_encoding(records, out->line, why));
    TRY(decode_if_base64(records, &records->key, why));
    TRY(decode_if_base64(records, &records->value, why));
    if (records->key.bytes.len == 0) {
        return records_fail(records, records->key.line, why, "the key is empty");
    }
    out->key = buf_slice(&records->key.bytes);
    out->value = buf_slice(&records->value.bytes);
    return ERR_OK;
}

bool records_is_export(const struct records *records)
{
    return records->evidence.is_export;
}

const char *records_omission(struct records *records)
{
    bool has_keys_only =
        records->has_keys_only || (records->has_absent_value && !records->has_value);
    struct buf text = {0};
    if (records->has_partial_response || has_keys_only) {
        buf_printf(&text, "%s is incomplete: %s", records->name,
                   records->has_partial_response
                       ? "a response lacks some keys of its range, as with --limit or --count-only"
                       : "no record of a response has a value, as with --keys-only, so its keys "
                         "would become empty");
    }
    if (records->dropped.len > 0) {
        buf_printf(&text, "%s%s:%" PRIu64 ": unknown fields, which import cannot store:%s%s",
                   text.len > 0 ? "; " : "", records->name, records->dropped_line,
                   buf_cstr(&records->dropped) + 1,
                   records->dropped.len < DROPPED_LEN_MAX ? "" : ", ...");
    }
    const char *kept =
        text.len == 0 ? nullptr : arena_printf(&records->arena, "%s", buf_cstr(&text));
    buf_fini(&text);
    return kept;
}
