/* --feature-gates: the gates, their defaults, and the deprecated flags that they replace.
 *
 * The groups AllAlpha and AllBeta set the gates of their stage that were not set by name. */
#include "config/config_priv.h"

#include "base/text/gotext.h"

enum stage {
    STAGE_ALPHA,
    STAGE_BETA,
};

/* Indexes into `gate_table`, which is in alphabetical order: the groups, and then the gates. */
enum {
    NAME_ALL_ALPHA,
    NAME_ALL_BETA,
    NAME_FIRST_GATE,
};

static const struct {
    const char *name;
    enum stage stage;
    bool default_value;
    const char *deprecated_flag; /* the deprecated flag that the gate replaces, or NULL */
    const char *note;            /* The help prints this after the gate, unless it is NULL. */
} gate_table[CONFIG_GATE_NAMES_MAX] = {
    [NAME_ALL_ALPHA] = {"AllAlpha", STAGE_ALPHA, false, NULL, NULL},
    [NAME_ALL_BETA] = {"AllBeta", STAGE_BETA, false, NULL, NULL},
    [NAME_FIRST_GATE + CONFIG_GATE_COMPACT_HASH_CHECK] = {"CompactHashCheck", STAGE_ALPHA, false,
                                                          "experimental-compact-hash-check-"
                                                          "enabled",
                                                          NULL},
    [NAME_FIRST_GATE +
     CONFIG_GATE_FAST_LEASE_KEEP_ALIVE] = {"FastLeaseKeepAlive", STAGE_BETA, true, NULL,
                                           "Has no effect: the feature is always enabled."},
    [NAME_FIRST_GATE +
     CONFIG_GATE_INITIAL_CORRUPT_CHECK] = {"InitialCorruptCheck", STAGE_ALPHA, false,
                                           "experimental-initial-corrupt-check", NULL},
    [NAME_FIRST_GATE +
     CONFIG_GATE_LEASE_CHECKPOINT] = {"LeaseCheckpoint", STAGE_ALPHA, false,
                                      "experimental-enable-lease-checkpoint",
                                      "Enabled in a single-member cluster, unless set to false."},
    [NAME_FIRST_GATE +
     CONFIG_GATE_LEASE_CHECKPOINT_PERSIST] = {"LeaseCheckpointPersist", STAGE_ALPHA, false,
                                              "experimental-enable-lease-checkpoint-persist",
                                              "Has no effect: the feature is always enabled."},
    [NAME_FIRST_GATE +
     CONFIG_GATE_PRIORITY_REQUEST] = {"PriorityRequest", STAGE_ALPHA, false, NULL,
                                      "Has no effect: the feature is always enabled."},
    [NAME_FIRST_GATE + CONFIG_GATE_SET_MEMBER_LOCAL_ADDR] = {"SetMemberLocalAddr", STAGE_ALPHA,
                                                             false, NULL, NULL},
    [NAME_FIRST_GATE + CONFIG_GATE_STOP_GRPC_SERVICE_ON_DEFRAG] =
        {"StopGRPCServiceOnDefrag", STAGE_ALPHA, false, "experimental-stop-grpc-service-on-defrag",
         "Has no effect: defragmentation does not block requests."},
    [NAME_FIRST_GATE + CONFIG_GATE_TXN_MODE_WRITE_WITH_SHARED_BUFFER] =
        {"TxnModeWriteWithSharedBuffer", STAGE_BETA, true,
         "experimental-txn-mode-write-with-shared-buffer",
         "Has no effect: etcd.c does not use this buffer."},
};

void config__gates_help(struct buf *out, const char *indent)
{
    for (size_t i = 0; i < ARRAY_LEN(gate_table); i++) {
        buf_printf(out, "%s%s=true|false (%s - default=%s)\n", indent, gate_table[i].name,
                   gate_table[i].stage == STAGE_ALPHA ? "ALPHA" : "BETA",
                   gate_table[i].default_value ? "true" : "false");
        if (gate_table[i].note != NULL) {
            buf_printf(out, "%s  %s\n", indent, gate_table[i].note);
        }
    }
}

/* ---- setting --------------------------------------------------------------------------------- */

/* Applies one "Name=bool" of the list. */
static enum err set_pair(enum config_gate_state *state, struct slice pair, struct errbuf *why)
{
    struct slice name;
    struct slice value = go_trim_space(slice_split(pair, '=', &name));
    bool has_value = name.len != pair.len;
    struct errbuf inner;
    bool on;
    name = go_trim_space(name);
    const char *shown = name.len == 0 ? "" : (const char *)name.data;
    if (!has_value) {
        return errf(why, ERR_INVALID, "missing bool value for %.*s", (int)name.len, shown);
    }
    if (go_parse_bool(value, &on, &inner) != ERR_OK) {
        struct buf quoted = {0};
        go_quote(value, &quoted);
        enum err err = errf(
            why, ERR_INVALID, "invalid value of %.*s=%.*s, err: strconv.ParseBool: parsing %s: %s",
            (int)name.len, shown, (int)value.len, value.len == 0 ? "" : (const char *)value.data,
            buf_cstr(&quoted), inner.text);
        buf_fini(&quoted);
        return err;
    }
    for (size_t i = 0; i < ARRAY_LEN(gate_table); i++) {
        if (slice_eq_str(name, gate_table[i].name)) {
            state[i] = on ? CONFIG_GATE_ON : CONFIG_GATE_OFF;
            return ERR_OK;
        }
    }
    return errf(why, ERR_INVALID, "unrecognized feature gate: %.*s", (int)name.len, shown);
}

/* Copies the state of each group to the gates of its stage that are unset. */
static void apply_groups(enum config_gate_state *state)
{
    for (size_t group = 0; group < NAME_FIRST_GATE; group++) {
        for (size_t i = 0; i < ARRAY_LEN(gate_table); i++) {
            bool is_in_group = gate_table[i].stage == gate_table[group].stage && i != group;
            if (is_in_group && state[i] == CONFIG_GATE_UNSET) {
                state[i] = state[group];
            }
        }
    }
}

FALLIBLE config__gates_set(struct config *config, struct slice text, struct errbuf *why)
{
    enum config_gate_state state[CONFIG_GATE_NAMES_MAX];
    struct config_priv *priv = config->priv;
    /* Work on a copy, so that an invalid list changes no gate. */
    memcpy(state, priv->gates, sizeof(state));
    if (text.len > 0) {
        const char *typed = arena_strndup(&priv->arena, (const char *)text.data, text.len);
        priv->gates_typed = priv->gates_typed == NULL
                                ? typed
                                : arena_printf(&priv->arena, "%s,%s", priv->gates_typed, typed);
    }
    while (text.len > 0) {
        struct slice pair;
        text = slice_split(text, ',', &pair);
        if (pair.len > 0) {
            TRY(set_pair(state, pair, why));
        }
    }
    apply_groups(state);
    memcpy(priv->gates, state, sizeof(state));
    return ERR_OK;
}

/* ---- effective values ------------------------------------------------------------------------ */

static bool is_enabled(const struct config_priv *priv, size_t i)
{
    return priv->gates[i] == CONFIG_GATE_UNSET ? gate_table[i].default_value
                                               : priv->gates[i] == CONFIG_GATE_ON;
}

/* Formats the gates that were set, as upstream's FeatureGate.String() does. */
static const char *gates_text(struct config *config)
{
    struct buf text = {0};
    for (size_t i = 0; i < ARRAY_LEN(gate_table); i++) {
        enum config_gate_state state = config->priv->gates[i];
        if (state != CONFIG_GATE_UNSET) {
            buf_printf(&text, "%s%s=%s", text.len == 0 ? "" : ",", gate_table[i].name,
                       state == CONFIG_GATE_ON ? "true" : "false");
        }
    }
    const char *copy = arena_strndup(&config->priv->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

FALLIBLE config__gates_finish(struct config *config, struct errbuf *why)
{
    struct config_priv *priv = config->priv;
    enum config_gate_state merged[CONFIG_GATE_NAMES_MAX];
    memcpy(merged, priv->gates, sizeof(merged));
    /* A deprecated flag conflicts with its gate if `given` names that gate. `given` is the literal text of the
     * configuration file or, without a file, the list of the gates that are set. */
    const char *given = priv->gates_given != NULL ? priv->gates_given : gates_text(config);
    for (size_t i = NAME_FIRST_GATE; i < ARRAY_LEN(gate_table); i++) {
        if (gate_table[i].deprecated_flag == NULL ||
            !config__given(config, gate_table[i].deprecated_flag)) {
            continue;
        }
        /* priv->old holds the values of the deprecated flags. */
        bool on = priv->old.gates[i - NAME_FIRST_GATE];
        if (strstr(given, gate_table[i].name) != NULL) {
            const char *gate_value = is_enabled(priv, i) ? "true" : "false";
            return errf(why, ERR_INVALID,
                        "cannot specify both flags: --%s=%s and --feature-gates=%s=%s at the same "
                        "time, please just use --feature-gates=%s=%s",
                        gate_table[i].deprecated_flag, on ? "true" : "false", gate_table[i].name,
                        gate_value, gate_table[i].name, gate_value);
        }
        merged[i] = on ? CONFIG_GATE_ON : CONFIG_GATE_OFF;
    }
    memcpy(priv->gates, merged, sizeof(merged));
    for (size_t gate = 0; gate < CONFIG_GATE_COUNT; gate++) {
        config->gates[gate] = is_enabled(priv, NAME_FIRST_GATE + gate);
        config->gates_set_off[gate] = priv->gates[NAME_FIRST_GATE + gate] == CONFIG_GATE_OFF;
    }
    config->gates_text = gates_text(config);
    return ERR_OK;
}
