/* Warns about unknown keys and suspicious values in the configuration file, and suggests the flag or key that a
 * misspelled name was probably meant to be.
 *
 * Compatibility: upstream silently ignores unknown keys, so a member with "data-dirr" starts with an empty data
 * directory elsewhere. It also ignores a repeated key and a second YAML document, which get warnings here too.
 *
 * A "path" is a key with its sections, as in "peer-transport-security.cert-file". A row is one setting's entry in the
 * flag table. Each warning that increments priv->suspect_setting_count makes --check-config fail. */
#include "config/config_priv.h"

#include "base/edits.h"
#include "base/text/utf8.h"
#include "config/env_file.h"

#include <strings.h>

/* The minimum length of a partial name (is_partial_name()): "name" and "file" are parts of too many names. */
#define PART_LEN_MIN 5
#define DISTANCE_MAX 3 /* maximum edit distance of a suggestion */
/* The maximum number of keys that get a warning. It bounds the work: each is compared with every known key. */
#define WARNINGS_MAX 32
/* Only this many bytes of a value are scanned, because YAML aliases may repeat a large one. */
#define SCANNED_LEN_MAX 4096u
#define DEPTH_MAX 4 /* "discovery-config.client.secure.cert" has four parts */

/* ---- suggestions ----------------------------------------------------------------------------- */

/* Returns true if `typed` is the leading or trailing words of `candidate`, in the same section, as "ca-file" is of
 * "trusted-ca-file". */
static bool is_partial_name(const char *typed, const char *candidate)
{
    const char *typed_dot = strrchr(typed, '.');
    const char *dot = strrchr(candidate, '.');
    size_t section_len = typed_dot == NULL ? 0 : (size_t)(typed_dot - typed) + 1;
    size_t typed_len = strlen(typed) - section_len;
    size_t len = strlen(candidate);
    /* Both must be in the same section, and `typed` must be long enough, but shorter than `candidate`. */
    if (section_len != (dot == NULL ? 0 : (size_t)(dot - candidate) + 1) ||
        strncmp(typed, candidate, section_len) != 0 || typed_len < PART_LEN_MIN ||
        len <= section_len + typed_len) {
        return false;
    }
    const char *tail = candidate + len - typed_len;
    return (tail[-1] == '-' && strcmp(tail, typed + section_len) == 0) ||
           (strncmp(candidate, typed, section_len + typed_len) == 0 &&
            candidate[section_len + typed_len] == '-');
}

/* The search for the known name that is most similar to `typed`. */
struct nearest {
    const char *typed;
    const char *found; /* the best suggestion so far, or NULL */
    size_t edits;      /* the edit distance of `found`; initially the maximum allowed */
};

/* Makes `meant` the suggestion if `candidate` is the closest match so far, and within the allowed edit distance. */
static void consider(struct nearest *nearest, const char *candidate, const char *meant)
{
    size_t edits =
        is_partial_name(nearest->typed, candidate) ? 1 : edit_distance(nearest->typed, candidate);
    if (edits < nearest->edits || (edits == nearest->edits && nearest->found == NULL)) {
        nearest->edits = edits;
        nearest->found = meant;
    }
}

static struct nearest nearest_init(const char *typed)
{
    size_t edits_max = strlen(typed) / 3;
    return (struct nearest){.typed = typed, .edits = MIN(edits_max, DISTANCE_MAX)};
}

static bool is_current(const struct config_row *row)
{
    return row->successor == NULL && row->kind != CONFIG_KIND_IGNORED;
}

const char *config__nearest_flag(const char *name)
{
    struct nearest nearest = nearest_init(name);
    for (size_t i = 0; i < config__flag_count(); i++) {
        if (is_current(&config__rows[i])) {
            consider(&nearest, config__rows[i].name, config__rows[i].name);
        }
    }
    return nearest.found;
}

/* Returns the key to suggest for `path`, or NULL. A flag's name matches too, and yields its key, which may be in a
 * section. */
static const char *nearest_key(const struct config *config, const char *path)
{
    struct nearest nearest = nearest_init(path);
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        const char *key = config__key(row);
        const char *dot = strrchr(key, '.');
        if (!is_current(row) || key[0] == 0) {
            continue;
        }
        consider(&nearest, key, key);
        consider(&nearest, row->name, key);
        if (dot != NULL) {
            size_t len = (size_t)(dot - key);
            const char *section = arena_strndup(&config->priv->arena, key, len);
            consider(&nearest, section, section);
        }
    }
    return nearest.found;
}

/* ---- the file's keys ------------------------------------------------------------------------- */

enum key_kind {
    KEY_UNKNOWN,
    KEY_SETTING,
    KEY_FLAG_ONLY, /* a flag that the file cannot set */
    KEY_SECTION,   /* a map of settings */
};

static bool is_in_section(const char *key, const char *section)
{
    size_t len = strlen(section);
    return strncasecmp(key, section, len) == 0 && key[len] == '.';
}

/* Classifies a key. For KEY_SETTING, *row_out is set to the setting's row. */
static enum key_kind classify_key(const char *path, const struct config_row **row_out)
{
    enum key_kind kind = KEY_UNKNOWN;
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        const char *key = config__key(row);
        if (strcasecmp(key, path) == 0) {
            *row_out = row;
            return KEY_SETTING;
        }
        if (is_in_section(key, path)) {
            return KEY_SECTION;
        }
        if (key[0] == 0 && strcasecmp(row->name, path) == 0) {
            kind = KEY_FLAG_ONLY;
        }
    }
    for (size_t i = 0; i < config__alias_count; i++) {
        if (strcasecmp(config__aliases[i].key, path) == 0) {
            *row_out = config__row(config__aliases[i].row_name);
            return KEY_SETTING;
        }
        if (is_in_section(config__aliases[i].key, path)) {
            return KEY_SECTION;
        }
    }
    return kind;
}

/* Names an invisible or typographic character that a word processor left in the text, or NULL. */
static const char *find_odd_character(struct slice text)
{
    while (text.len > 0) {
        uint32_t rune;
        size_t len = utf8_decode(text, &rune);
        if (len == 0) {
            return NULL;
        }
        if (rune >= 0x2018 && rune <= 0x201f) {
            return "a typographic quote";
        }
        if (rune == 0xa0 || rune == 0x202f || (rune >= 0x2000 && rune <= 0x200d) ||
            rune == 0xfeff) {
            return "a non-ASCII space";
        }
        text = slice_skip(text, len);
    }
    return NULL;
}

const char *config__describe_odd_characters(const char *value)
{
    size_t len = strlen(value);
    bool is_quoted = len > 1 && (value[0] == '"' || value[0] == '\'') && value[len - 1] == value[0];
    if (is_quoted) {
        return "quotes around it";
    }
    return len > 0 && value[len - 1] == '\r' ? "a Windows line ending"
                                             : find_odd_character(slice_str(value));
}

/* Warns if a string in the value contains an invisible or typographic character. */
static void check_characters(const struct log *log, const char *path, const struct yaml_node *node)
{
    struct slice text = node->text;
    text.len = MIN(text.len, SCANNED_LEN_MAX);
    const char *odd = node->kind == YAML_KIND_STRING ? find_odd_character(text) : NULL;
    for (size_t i = 0; node->kind == YAML_KIND_LIST && i < node->count; i++) {
        check_characters(log, path, node->items[i]);
    }
    if (odd != NULL) {
        LOG_WARN(log,
                 "a value in the configuration file contains an unusual character; it is not "
                 "stripped, so check the value",
                 log_str("key", path), log_u64("line", node->line), log_str("character", odd));
    }
}

/* Warns if a string in the value contains $VAR, ~ or the like. Nothing expands it, so a member could start empty in
 * a directory with that literal name. */
static void check_expansion(const struct config *config, const char *path,
                            const struct yaml_node *node)
{
    for (size_t i = 0; node->kind == YAML_KIND_LIST && i < node->count; i++) {
        check_expansion(config, path, node->items[i]);
    }
    if (node->kind == YAML_KIND_STRING && env_file_has_expansion(node->text) &&
        ++config->priv->suspect_setting_count <= WARNINGS_MAX) {
        struct log log = config_log(config);
        LOG_WARN(&log,
                 "the configuration file expands no variable, command, ~ or %H; write the result",
                 log_str("key", path), log_u64("line", node->line));
    }
}

/* Warns of a duration that seems to lack its unit. Compatibility: upstream reads a plain number as nanoseconds, but
 * a user who writes 5 means another unit. */
static void check_duration(const struct config *config, const struct config_row *row,
                           const struct yaml_node *node)
{
    if (config__lacks_unit(row, node)) {
        struct log log = config_log(config);
        config->priv->suspect_setting_count++;
        LOG_WARN(&log,
                 row->is_own_duration ? "ignoring a duration without a unit, such as 30s or 1h"
                                      : "a duration without a unit is interpreted as nanoseconds",
                 log_str("key", config__key(row)), log_u64("line", node->line));
    }
}

/* Warns of a key that sets nothing, and suggests the nearest valid key. */
static void warn_of_key(const struct config *config, const char *path, enum key_kind kind,
                        uint32_t line)
{
    struct log log = config_log(config);
    const struct log_field none = {.kind = LOG_KIND_SKIP};
    const char *nearest = nearest_key(config, path);
    const char *odd = find_odd_character(slice_str(path));
    const struct config_row *meant = NULL;
    /* If the key is a misspelling of a setting that protects data or access, and that setting is still at its
     * default, make a first start fail. */
    if (kind == KEY_UNKNOWN && nearest != NULL && classify_key(nearest, &meant) == KEY_SETTING &&
        meant->guard == CONFIG_GUARD_START && !config__is_non_default(config, meant)) {
        config__fail_first_start(config, path);
    }
    if (kind == KEY_FLAG_ONLY) {
        LOG_WARN(&log,
                 "this setting is ignored in the configuration file: it exists only as a "
                 "command-line flag",
                 log_str("key", path), log_u64("line", line));
    } else {
        LOG_WARN(&log, "unknown key in the configuration file", log_str("key", path),
                 log_u64("line", line), nearest == NULL ? none : log_str("nearest", nearest),
                 odd == NULL ? none : log_str("character", odd));
    }
}

/* Passes each key of an ignored section to cert_auth.c, which detects ignored certificate requirements. */
static void note_ignored_section(const struct config *config, const char *path,
                                 const struct yaml_node *map)
{
    for (size_t i = 0; map->kind == YAML_KIND_MAP && i < map->count; i++) {
        const char *key = (const char *)map->pairs[i].key->text.data;
        config__note_ignored_key(
            config, arena_printf(&config->priv->arena, "%s.%.*s", path, EDITS_LEN_MAX, key),
            map->pairs[i].value);
    }
}

/* Warns if a later key or merge key of the map repeats the key at `index`, ignoring case. Only known keys are
 * checked, which bounds the work. */
static void check_repeated(const struct config *config, const struct yaml_node *map, size_t index,
                           const char *path)
{
    const struct yaml_node *key = map->pairs[index].key;
    for (size_t i = index + 1; i < map->count; i++) {
        const struct yaml_node *other = map->pairs[i].key;
        bool is_merged = config__merges_key(&map->pairs[i], (const char *)key->text.data);
        if (!is_merged &&
            strcasecmp((const char *)key->text.data, (const char *)other->text.data) != 0) {
            continue;
        }
        config__note_ignored_key(config, path, map->pairs[index].value);
        if (++config->priv->suspect_setting_count <= WARNINGS_MAX) {
            struct log log = config_log(config);
            note_ignored_section(config, path, map->pairs[index].value);
            LOG_WARN(
                &log,
                is_merged
                    ? "a later merge key (<<) overrides a key in the configuration file; put the "
                      "merge key first, or remove the key"
                    : "duplicate key in the configuration file; only one of its values is used",
                log_str("key", path), log_u64("line", key->line),
                log_u64("repeated-at-line", other->line));
        }
        return;
    }
}

static void check_map(const struct config *config, const struct yaml_node *map, const char *section,
                      unsigned depth, size_t *unknown);

/* Checks the maps that a merge key ("<<") includes. Its value is a map or a list of maps. */
static void check_merged(const struct config *config, const struct yaml_node *merged,
                         const char *section, unsigned depth, size_t *unknown)
{
    check_map(config, merged, section, depth, unknown);
    for (size_t i = 0; merged->kind == YAML_KIND_LIST && i < merged->count; i++) {
        check_map(config, merged->items[i], section, depth, unknown);
    }
}

/* Checks the keys of a map and of its sections, and adds the number of unknown ones to *unknown. */
static void check_map(const struct config *config, const struct yaml_node *map, const char *section,
                      unsigned depth, size_t *unknown)
{
    struct log log = config_log(config);
    for (size_t i = 0; map->kind == YAML_KIND_MAP && i < map->count; i++) {
        const struct yaml_pair *pair = &map->pairs[i];
        const char *key = (const char *)pair->key->text.data;
        const char *path =
            arena_printf(&config->priv->arena, "%s%.*s", section, EDITS_LEN_MAX, key);
        const struct config_row *row = NULL;
        /* "section.key" is only how messages name a nested key; as a literal key it sets nothing. */
        enum key_kind kind = strchr(key, '.') != NULL ? KEY_UNKNOWN : classify_key(path, &row);
        /* "<<" includes the keys of other maps. */
        if (pair->key->is_merge_key) {
            check_merged(config, pair->value, section, depth, unknown);
            continue;
        }
        /* By convention, "x-" keys hold maps that exist only to be merged. */
        if (strncmp(key, "x-", 2) == 0) {
            continue;
        }
        if (kind == KEY_SECTION || kind == KEY_SETTING) {
            check_repeated(config, map, i, path);
        }
        if (kind == KEY_SECTION && depth < DEPTH_MAX) {
            const char *inner = arena_printf(&config->priv->arena, "%s.", path);
            check_map(config, pair->value, inner, depth + 1, unknown);
        } else if (kind == KEY_SETTING) {
            check_characters(&log, path, pair->value);
            check_duration(config, row, pair->value);
            /* A password may contain any character. */
            if (row != NULL && !config__is_secret(slice_str(row->name))) {
                check_expansion(config, path, pair->value);
            }
        } else {
            *unknown += kind == KEY_UNKNOWN;
            config__note_ignored_key(config, path, pair->value);
            if (*unknown <= WARNINGS_MAX) {
                note_ignored_section(config, path, pair->value);
                warn_of_key(config, path, kind, pair->key->line);
            }
        }
    }
}

size_t config__warn_of_keys(const struct config *config, const struct yaml_node *root)
{
    size_t unknown = 0;
    struct log log = config_log(config);
    if (config->priv->second_document_line != 0) {
        config->priv->suspect_setting_count++;
        LOG_WARN(&log,
                 "ignoring everything after the first YAML document of the configuration file",
                 log_u64("line", config->priv->second_document_line));
    }
    if (root->kind == YAML_KIND_NULL) {
        LOG_WARN(&log, "the configuration file has no settings: using the defaults");
    }
    check_map(config, root, "", 1, &unknown);
    return unknown;
}
