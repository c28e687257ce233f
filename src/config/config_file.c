/* Loads the YAML configuration file: for each row of the flag table (config_flags.c), finds the row's key and sets
 * the value. config_keys.c warns about unknown keys.
 *
 * Upstream converts the YAML to JSON and decodes that into a Go struct. So keys match in any case, Go field names
 * work as aliases, and the error messages are those of encoding/json. */
#include "config/config_priv.h"

#include <stdlib.h>
#include <strings.h>

const struct config_alias config__aliases[] = {
    /* Upstream decodes the fields without a JSON tag under their Go names. */
    {"ClientTLSInfo.AllowedCN", "client-transport-security.allowed-cn", true},
    {"ClientTLSInfo.AllowedHostname", "client-cert-allowed-hostname", true},
    {"PeerTLSInfo.AllowedCN", "peer-cert-allowed-cn", true},
    {"PeerTLSInfo.AllowedHostname", "peer-cert-allowed-hostname", true},
    {"PeerTLSInfo.SkipClientSANVerify", "peer-skip-client-san-verification", false},
    {"AdvertiseClientUrls", "advertise-client-urls", false},
    {"AdvertisePeerUrls", "initial-advertise-peer-urls", false},
    {"ListenClientUrls", "listen-client-urls", false},
    {"ListenClientHttpUrls", "listen-client-http-urls", false},
    {"ListenMetricsUrls", "listen-metrics-urls", false},
    {"ListenPeerUrls", "listen-peer-urls", false},
    /* The next keys are from etcd 3.4. */
    {"ACUrls", "advertise-client-urls", false},
    {"APUrls", "initial-advertise-peer-urls", false},
    {"LCUrls", "listen-client-urls", false},
    {"LPUrls", "listen-peer-urls", false},
    {"SnapshotCatchUpEntries", "snapshot-catchup-entries", false},
    {"log-output", "log-outputs", false},
    {"experimental-snapshot-catchup-entries", "experimental-snapshot-catchup-entries", false},
};
const size_t config__alias_count = ARRAY_LEN(config__aliases);

static bool equals_ignoring_case(struct slice text, const char *key)
{
    return text.len == strlen(key) && strncasecmp((const char *)text.data, key, text.len) == 0;
}

static const struct yaml_node *find_in_map(const struct yaml_node *map, const char *key,
                                           bool ignores_case);

/* If `pair` is a YAML 1.1 merge key (`<<: *defaults`, or a list of maps), returns the value of `key` in the first
 * merged map that has it. Otherwise returns NULL. */
static const struct yaml_node *find_merged(const struct yaml_pair *pair, const char *key,
                                           bool ignores_case)
{
    const struct yaml_node *merged = pair->value;
    if (!pair->key->is_merge_key) {
        return NULL;
    }
    const struct yaml_node *found = find_in_map(merged, key, ignores_case);
    for (size_t i = 0; merged->kind == YAML_KIND_LIST && i < merged->count && found == NULL; i++) {
        found = find_in_map(merged->items[i], key, ignores_case);
    }
    return found;
}

/* Returns the last value of `key` in the map, or NULL. Compatibility: go-yaml applies a map's keys in order, so a
 * merge key overrides the keys before it. */
static const struct yaml_node *find_in_map(const struct yaml_node *map, const char *key,
                                           bool ignores_case)
{
    for (size_t i = map->kind == YAML_KIND_MAP ? map->count : 0; i > 0; i--) {
        const struct yaml_pair *pair = &map->pairs[i - 1];
        bool is_key = ignores_case ? equals_ignoring_case(pair->key->text, key)
                                   : slice_eq_str(pair->key->text, key);
        const struct yaml_node *found = is_key ? pair->value : find_merged(pair, key, ignores_case);
        if (found != NULL) {
            return found;
        }
    }
    return NULL;
}

/* Finds a key, preferring an exact match to a case-insensitive one: Go's encoding/json accepts "Name" for "name". */
static const struct yaml_node *find_key(const struct yaml_node *map, const char *key)
{
    const struct yaml_node *exact = find_in_map(map, key, false);
    return exact != NULL ? exact : find_in_map(map, key, true);
}

bool config__merges_key(const struct yaml_pair *pair, const char *key)
{
    return find_merged(pair, key, true) != NULL;
}

/* Finds the node at a dotted path such as "a.b.c", or returns NULL. */
static const struct yaml_node *find_path(const struct yaml_node *node, const char *path)
{
    char key[64];
    struct slice rest = slice_str(path);
    while (rest.len > 0 && node != NULL) {
        struct slice part;
        rest = slice_split(rest, '.', &part);
        ASSERT(part.len < sizeof(key));
        memcpy(key, part.data, part.len);
        key[part.len] = 0;
        node = find_key(node, key);
    }
    return node;
}

const struct yaml_node *config__file_node(const struct config *config, const struct config_row *row)
{
    const char *key = config__key(row);
    return key[0] == 0 ? NULL : find_path(config->priv->file, key);
}

/* Rejects a section whose value is neither a map nor null, with upstream's error message. */
static enum err check_sections(const struct yaml_node *root, struct errbuf *why)
{
    static const struct {
        const char *key;
        const char *type;
    } maps[] = {
        {"client-transport-security", "embed.securityConfig"},
        {"peer-transport-security", "embed.securityConfig"},
        {"socket-options", "transport.SocketOpts"},
        {"discovery-config", "v3discovery.DiscoveryConfig"},
        {"discovery-config.client", "clientv3.ConfigSpec"},
        {"discovery-config.client.secure", "clientv3.SecureConfig"},
        {"discovery-config.client.auth", "clientv3.AuthConfig"},
        {"ClientTLSInfo", "transport.TLSInfo"},
        {"PeerTLSInfo", "transport.TLSInfo"},
    };
    for (size_t i = 0; i < ARRAY_LEN(maps); i++) {
        const struct yaml_node *node = find_path(root, maps[i].key);
        if (node != NULL && node->kind != YAML_KIND_MAP && node->kind != YAML_KIND_NULL) {
            return errf(why, ERR_INVALID,
                        "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal %s "
                        "into Go struct field configYAML.%s of type %s",
                        config__kind_name(node), maps[i].key, maps[i].type);
        }
    }
    return ERR_OK;
}

/* Returns true for a setting that etcd 3.7 has removed. Upstream ignores its key, whatever the value. */
static bool is_removed(const struct config_row *row)
{
    static const char *const names[] = {"debug", "discovery", "discovery-fallback",
                                        "discovery-proxy", "log-package-levels"};
    bool is_listed = strncmp(row->name, "proxy", 5) == 0;
    for (size_t i = 0; i < ARRAY_LEN(names) && !is_listed; i++) {
        is_listed = strcmp(row->name, names[i]) == 0;
    }
    return is_listed || row->successor != NULL;
}

static bool is_empty(const struct yaml_node *node)
{
    return node == NULL || node->kind == YAML_KIND_NULL ||
           (node->kind == YAML_KIND_STRING && node->text.len == 0) ||
           (node->kind == YAML_KIND_LIST && node->count == 0);
}

static void warn_of_ignored(struct config_priv *priv, const char *key, const char *reason)
{
    priv->suspect_setting_count++;
    LOG_WARN(&priv->early, "ignoring a key of the configuration file", log_str("key", key),
             log_str("reason", reason));
}

static const char *field_text(const struct yaml_node *map, const char *key)
{
    const struct yaml_node *node = find_key(map, key);
    return node != NULL && node->kind == YAML_KIND_STRING ? (const char *)node->text.data : "";
}

/* Converts a list of Go's url.URL, [{Scheme: http, Host: "a:1"}], to comma-separated text. Returns `list` itself if
 * the text would be too long. */
static const struct yaml_node *urls_as_text(struct arena *arena, const struct yaml_node *list)
{
    struct yaml_node *node = ARENA_NEW(arena, struct yaml_node);
    struct buf text = {0};
    /* Bound the length, because YAML aliases may repeat a large value. */
    for (size_t i = 0; i < list->count && text.len <= YAML_LEN_MAX; i++) {
        const struct yaml_node *url = list->items[i];
        buf_printf(&text, "%s%s://%s%s", i == 0 ? "" : ",", field_text(url, "Scheme"),
                   field_text(url, "Host"), field_text(url, "Path"));
    }
    *node = (struct yaml_node){.kind = YAML_KIND_STRING,
                               .line = list->line,
                               .text = slice_str(arena_strndup(arena, buf_cstr(&text), text.len))};
    bool fits = text.len <= YAML_LEN_MAX;
    buf_fini(&text);
    return fits ? node : list;
}

static const struct yaml_node *list_of_one(struct arena *arena, const struct yaml_node *item)
{
    const struct yaml_node **items = arena_alloc(arena, sizeof(const struct yaml_node *));
    struct yaml_node *list = ARENA_NEW(arena, struct yaml_node);
    items[0] = item;
    *list =
        (struct yaml_node){.kind = YAML_KIND_LIST, .line = item->line, .items = items, .count = 1};
    return list;
}

/* Returns the row's value under its own key or under an alias, or NULL. */
static const struct yaml_node *find_value(struct config_priv *priv, const struct config_row *row,
                                          const struct yaml_node *root)
{
    const char *key = config__key(row);
    const struct yaml_node *node = key[0] == 0 ? NULL : find_path(root, key);
    for (size_t i = 0; i < config__alias_count; i++) {
        const struct config_alias *alias = &config__aliases[i];
        const struct yaml_node *alias_value =
            strcmp(alias->row_name, row->name) == 0 ? find_path(root, alias->key) : NULL;
        if (is_empty(alias_value)) {
            continue;
        }
        if (!is_empty(node)) {
            warn_of_ignored(priv, alias->key, arena_printf(&priv->arena, "%s is set too", key));
        } else if (row->kind == CONFIG_KIND_URLS && alias_value->kind == YAML_KIND_LIST) {
            node = urls_as_text(&priv->arena, alias_value);
        } else {
            node = alias->is_one_item ? list_of_one(&priv->arena, alias_value) : alias_value;
        }
    }
    return node;
}

/* Sets one setting from the file, if the file has it. An invalid value of a removed setting only logs a warning. */
static enum err set_row(struct config *config, const struct config_row *row,
                        const struct yaml_node *root, struct errbuf *why)
{
    struct config_priv *priv = config->priv;
    const char *key = config__key(row);
    const struct yaml_node *node = find_value(priv, row, root);
    if (node == NULL || (row->kind == CONFIG_KIND_FALLBACK && is_empty(node))) {
        return ERR_OK;
    }
    /* Compatibility: upstream accepts a map here, but it restricts nothing. */
    if (row->kind == CONFIG_KIND_CORS && node->kind == YAML_KIND_MAP) {
        warn_of_ignored(priv, key, "give the origins as comma-separated text, not as a map");
        return ERR_OK;
    }
    enum err err = config__set_node(config, row, node, why);
    if (err != ERR_OK && is_removed(row)) {
        LOG_WARN(&priv->early, "ignoring an unsupported configuration setting",
                 log_str("setting", key), log_str("reason", why->text));
        return ERR_OK;
    }
    /* Log the key and line if the error message does not name the key. */
    if (err != ERR_OK && strstr(why->text, key) == NULL) {
        LOG_WARN(&priv->early, "invalid value in the configuration file", log_str("key", key),
                 log_u64("line", node->line));
    }
    TRY(err);
    priv->origins[config__row_index(row)] = CONFIG_ORIGIN_FILE;
    return ERR_OK;
}

static bool has_discovery(const struct config *config)
{
    return config->discovery[0] != 0 || config->discovery_srv[0] != 0 ||
           config->discovery_endpoints.count > 0 || config->join.count > 0;
}

/* Parses the text and sets every row. Then adjusts the defaults that depend on the values of the file. */
static enum err load_text(struct config *config, const struct buf *text, struct errbuf *why)
{
    const struct yaml_node *root;
    if (yaml_parse(&config->priv->arena, buf_slice(text), &root, why) != ERR_OK) {
        return err_wrap(why, ERR_INVALID, "error converting YAML to JSON");
    }
    if (root->kind != YAML_KIND_MAP && root->kind != YAML_KIND_NULL) {
        return errf(why, ERR_INVALID,
                    "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal %s into "
                    "Go value of type embed.configYAML",
                    config__kind_name(root));
    }
    config->priv->file = root;
    config->priv->second_document_line = yaml_second_document_line(buf_slice(text));
    TRY(check_sections(root, why));
    for (size_t i = 0; i < config__row_count; i++) {
        TRY(set_row(config, &config__rows[i], root, why));
    }
    if (has_discovery(config) && strcmp(config->initial_cluster, CONFIG_DEFAULT_CLUSTER) == 0) {
        config->initial_cluster = "";
    }
    if (config->initial_cluster_state[0] == 0) {
        config->initial_cluster_state = "new";
    }
    if (config->self_signed_cert_validity == 0) {
        config->self_signed_cert_validity = 1;
    }
    return ERR_OK;
}

FALLIBLE config__from_file(struct config *config, const char *path, struct errbuf *why)
{
    struct buf text = {0};
    enum err err = disk_read_file(config->priv->in->disk, path, YAML_LEN_MAX, &text, why);
    if (err == ERR_OK) {
        err = load_text(config, &text, why);
    } else {
        err = logging_open_error(err, path, why);
    }
    buf_fini(&text);
    if (err == ERR_CANCELED) {
        struct buf line = {0};
        buf_printf(&line, "%s\n", why == NULL ? "" : why->text);
        config__print_err(config, buf_slice(&line));
        buf_fini(&line);
    }
    return err;
}
