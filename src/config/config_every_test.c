/* The table of flags against itself: each flag, each way in, and each refusal of what is not built.
 */
#include "config/config_fixture.h"

#include <ctype.h>
#include <fnmatch.h>

/* ---- every flag, every way
 * --------------------------------------------------------------------------- */

/* A value of the row's kind that is not its default. */
static const char *sample(const struct config_row *row)
{
    switch (row->kind) {
    case CONFIG_KIND_BOOL:
    case CONFIG_KIND_GATE:
        return row->initial != NULL && strcmp(row->initial, "true") == 0 ? "false" : "true";
    case CONFIG_KIND_INT:
    case CONFIG_KIND_UINT:
    case CONFIG_KIND_UINT32:
        return strcmp(row->name, "election-timeout") == 0   ? "2000"
               : strcmp(row->name, "max-memory-bytes") == 0 ? "100000000"
                                                            : "77";
    case CONFIG_KIND_DURATION:
        return "7s";
    case CONFIG_KIND_STRING:
        return strcmp(row->name, "auto-compaction-mode") == 0        ? "revision"
               : strcmp(row->name, "auto-compaction-retention") == 0 ? "5"
               : strcmp(row->name, "on-inconsistency") == 0          ? "report"
               : strcmp(row->name, "sandbox") == 0                   ? "strict"
               : strcmp(row->name, "log-format") == 0                ? "console"
               : strcmp(row->name, "log-level") == 0                 ? "debug"
               : strcmp(row->name, "tls-min-version") == 0           ? "TLS1.3"
               : strcmp(row->name, "tls-max-version") == 0           ? "TLS1.3"
               : strcmp(row->name, "initial-cluster") == 0           ? "a=http://a:1"
                                                                     : "sample";
    case CONFIG_KIND_URLS:
    case CONFIG_KIND_CORS:
        return "http://127.0.0.1:4321";
    case CONFIG_KIND_SET:
    case CONFIG_KIND_WORDS:
        return strcmp(row->name, "log-outputs") == 0     ? "stdout"
               : strcmp(row->name, "cipher-suites") == 0 ? "TLS_RSA_WITH_RC4_128_SHA"
                                                         : "one,two";
    case CONFIG_KIND_STATE:
        return "existing";
    case CONFIG_KIND_FALLBACK:
        return "proxy";
    case CONFIG_KIND_V2:
        return "write-only-skip-check";
    case CONFIG_KIND_GATES:
        return "TxnModeWriteWithSharedBuffer=false";
    case CONFIG_KIND_IGNORED:
        return "true";
    }
    UNREACHABLE();
}

/* The value arrived where its name of today keeps it, or was refused by a sentence that names the
 * setting as it was typed or what is wrong with it: never taken and forgotten. */
static void expect_arrived(struct run *run, const struct config_row *row, const char *typed)
{
    const char *value = sample(row);
    if (run->verdict == CONFIG_EXIT) {
        assert_int_equal(run->status, 1);
        const char *reason = strstr(buf_cstr(&run->err), "failed to verify flags");
        assert_non_null(reason);
        if (strstr(reason, typed) == NULL) { /* these are refused for what must go with them */
            bool is_known =
                strcmp(row->name, "logger") == 0 || strcmp(row->name, "enable-log-rotation") == 0 ||
                strcmp(row->name, "experimental-enable-lease-checkpoint-persist") == 0 ||
                strncmp(row->name, "discovery-", 10) == 0;
            assert_true(is_known);
        }
        return;
    }
    const struct config_row *today = row;
    if (row->successor != NULL && row->kind != CONFIG_KIND_GATE) {
        today = config__row(row->successor);
    }
    if (row->kind != CONFIG_KIND_IGNORED) {
        assert_string_equal(config__value_text(run->config, today), value);
    }
}

TEST(config_every, every_flag_arrives_from_the_command_line_or_is_refused)
{
    for (size_t i = 0; i < config__flag_count(); i++) {
        const struct config_row *row = &config__rows[i];
        struct run run;
        char word[256];
        print_message("# --%s\n", row->name);
        run_init(&run);
        snprintf(word, sizeof(word), "--%s=%s", row->name, sample(row));
        run_arg(&run, word);
        if (strcmp(row->name, "listen-client-urls") == 0) {
            run_arg(&run, "--advertise-client-urls=http://a:1");
        }
        run_go(&run);
        expect_arrived(&run, row, row->name);
        run_fini(&run);
    }
}

TEST(config_every, every_flag_arrives_from_the_environment_or_is_refused)
{
    for (size_t i = 0; i < config__flag_count(); i++) {
        const struct config_row *row = &config__rows[i];
        struct run run;
        char word[256];
        char name[96];
        size_t len = 0;
        for (; row->name[len] != 0; len++) {
            char c = row->name[len];
            name[len] = (char)(c == '-' ? '_' : c >= 'a' && c <= 'z' ? c - 32 : c);
        }
        name[len] = 0;
        print_message("# ETCD_%s\n", name);
        run_init(&run);
        snprintf(word, sizeof(word), "ETCD_%s=%s", name, sample(row));
        run_env(&run, word);
        if (strcmp(row->name, "listen-client-urls") == 0) {
            run_env(&run, "ETCD_ADVERTISE_CLIENT_URLS=http://a:1");
        }
        run_go(&run);
        expect_arrived(&run, row, name);
        run_fini(&run);
    }
}

/* "a.b.c" and a value as the lines of nested maps. */
static void nest(struct buf *out, const char *path, const char *value)
{
    int depth = 0;
    struct slice rest = slice_str(path);
    while (rest.len > 0) {
        struct slice part;
        rest = slice_split(rest, '.', &part);
        buf_printf(out, "%*s%.*s:", depth, "", (int)part.len, (const char *)part.data);
        buf_append_str(out, rest.len > 0 ? "\n" : " ");
        depth += 2;
    }
    buf_append_str(out, value);
    buf_append_byte(out, '\n');
}

TEST(config_every, every_flag_arrives_from_the_file_or_is_refused)
{
    for (size_t i = 0; i < config__row_count; i++) {
        const struct config_row *row = &config__rows[i];
        const char *key = row->key == NULL ? row->name : row->key;
        struct run run;
        struct buf text = {0};
        char list[64];
        const char *value = sample(row);
        if (key[0] == 0) {
            continue;
        }
        bool is_list = row->kind == CONFIG_KIND_WORDS ||
                       (row->kind == CONFIG_KIND_SET && strcmp(row->name, "host-whitelist") != 0);
        if (is_list) {
            snprintf(list, sizeof(list), "[%s]", value);
            value = list;
        } else if (row->kind == CONFIG_KIND_DURATION) {
            value = "7000000000";
        }
        nest(&text, key, value);
        print_message("# %s", buf_cstr(&text));
        run_file(&run, buf_cstr(&text));
        expect_arrived(&run, row, key);
        run_fini(&run);
        buf_fini(&text);
    }
}

/* ---- the keys of upstream's types ------------------------------------------------------------ */

static bool is_key_without_effect(const char *key)
{
    static const char *const patterns[] = {
        /* Upstream overwrites these after it has decoded the file. */
        "*AutoTLS",
        "*TLSInfo.*CertFile",
        "*TLSInfo.*KeyFile",
        "*TLSInfo.TrustedCAFile",
        "*TLSInfo.ClientCertAuth",
        "*TLSInfo.Allowed*s",
        "*TLSInfo.M??Version",
        "*TLSInfo.LocalAddr",
        "ClientTLSInfo.InsecureSkipVerify",
        "Fallback",
        "v2-deprecation",
        /* Upstream adds these to the default "*", which allows everything. */
        "CORS",
        "HostWhitelist",
        /* The next keys are for Go programs that embed etcd. */
        "*TLSInfo.HandshakeFailure",
        "*TLSInfo.Logger",
        "ZapLoggerBuilder",
        "ServerFeatureGate",
        "FlagsExplicitlySet",
        "grpc-additional-server-options",
        /* The next keys disable a check that is never made here. */
        "ClientTLSInfo.SkipClientSANVerify",
        "client-transport-security.skip-client-san-verification",
        /* docs/reference/configuration.md lists this one as unsupported. */
        "experimental-enable-v2v3",
    };
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        if (fnmatch(patterns[i], key, 0) == 0) {
            return true;
        }
    }
    return false;
}

static const char *sample_of_go_type(const char *type)
{
    static const char *const samples[][2] = {
        {"bool", "true"},
        {"string", "sample"},
        {"[]string", "[stdout]"},
        {"[]uint16", "[49199]"},
        {"[]url.URL", "[{Scheme: http, Host: '127.0.0.1:4321'}]"},
        {"map[string]struct{}", "{sample: {}}"},
    };
    for (size_t i = 0; i < ARRAY_LEN(samples); i++) {
        if (strcmp(samples[i][0], type) == 0) {
            return samples[i][1];
        }
    }
    return "77";
}

/* Returns true if the value changes a setting, or reaches a validation that rejects it. That the server reads
 * every setting is checked by tools/check-flags. */
static bool has_effect(const struct config *defaults, const char *key, const char *value)
{
    struct buf text = {0};
    struct run run;
    nest(&text, key, value);
    run_file(&run, buf_cstr(&text));
    expect_not_in(&run.err, "cannot unmarshal");
    bool differs = run.config == NULL;
    for (size_t i = 0; i < config__row_count && !differs; i++) {
        const struct config_row *row = &config__rows[i];
        differs =
            strcmp(config__value_text(run.config, row), config__value_text(defaults, row)) != 0;
    }
    if (differs) {
        expect_not_in(&run.err, "unknown key");
    }
    run_fini(&run);
    buf_fini(&text);
    return differs;
}

TEST(config_every, every_key_of_upstream_has_an_effect_in_any_letter_case)
{
    FILE *list = fopen("test/upstream-config-keys.txt", "r");
    char key[128];
    char type[64];
    size_t count = 0;
    size_t wrong = 0;
    struct run defaults;
    assert_non_null(list);
    run_file(&defaults, "{}");
    while (fscanf(list, "%127s %63s%*[^\n]", key, type) == 2) {
        bool is_expected = !is_key_without_effect(key);
        for (int pass = 0; pass < 2 && key[0] != '#'; pass++) {
            bool is_found =
                has_effect(defaults.config, key, sample_of_go_type(type)) ||
                (strcmp(type, "bool") == 0 && has_effect(defaults.config, key, "false"));
            if (is_found != is_expected) {
                print_message("# %s has %s effect\n", key, is_found ? "an unexpected" : "no");
                wrong++;
            }
            for (char *at = key; *at != 0; at++) {
                *at = (char)toupper(*at);
            }
        }
        count++;
    }
    fclose(list);
    run_fini(&defaults);
    assert_true(count > 200);
    assert_int_equal(wrong, 0);
}

TEST(config_every, an_alias_applies_unless_the_key_itself_has_a_value)
{
    struct run run;
    run_file(&run, "PeerTLSInfo: {AllowedCN: 'Example, Inc.', AllowedHostname: ''}\n"
                   "peer-transport-security: {allowed-cn: []}\n"
                   "LCUrls: [{Scheme: http, Host: '[::1]:1'}, {scheme: unix, path: /s}]\n"
                   "SnapshotCatchUpEntries: 7\n"
                   "snapshot-catchup-entries: 8\n");
    assert_int_equal(run.verdict, CONFIG_RUN);
    assert_int_equal(run.config->peer_tls.allowed_cns.count, 1);
    assert_string_equal(run.config->peer_tls.allowed_cns.items[0], "Example, Inc.");
    assert_int_equal(run.config->peer_tls.allowed_hostnames.count, 0);
    assert_string_equal(config__value_text(run.config, config__row("listen-client-urls")),
                        "http://[::1]:1,unix:///s");
    assert_string_equal(config__value_text(run.config, config__row("snapshot-catchup-entries")),
                        "8");
    expect_in(&run.err, "snapshot-catchup-entries is set too");
    expect_not_in(&run.err, "unknown key");
    run_fini(&run);
}

/* ---- settings that a lone member has no use for ---------------------------------------------- */

/* All that a lone member can run without, or has: kubeadm's flags among them. */
TEST(config_every, a_lone_member_takes_the_rest)
{
    static const char *const lines[] = {
        ("--experimental-initial-corrupt-check=true "
         "--experimental-watch-progress-notify-interval=5s --snapshot-count=10000"),
        "--feature-gates=InitialCorruptCheck=true --watch-progress-notify-interval=5s",
        "--auto-compaction-retention=8",
        "--auto-compaction-retention=1000 --auto-compaction-mode=revision",
        "--force-new-cluster --memory-mlock --corrupt-check-time=1m",
        "--experimental-enable-lease-checkpoint --experimental-enable-lease-checkpoint-persist",
        "--feature-gates=AllAlpha=true",
        "--advertise-client-urls=https://proxy.example.com:2379",
        "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        "--experimental-peer-skip-client-san-verification",
    };
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        struct run run;
        print_message("# %s\n", lines[i]);
        run_line(&run, lines[i]);
        assert_int_equal(run.verdict, CONFIG_RUN);
        expect_not_in(&run.err, "ignoring an unsupported configuration setting");
        run_fini(&run);
    }
}

TEST(config_every, a_token_that_etcd_does_not_know_is_refused)
{
    static const struct {
        const char *flag;
        const char *refusal; /* NULL: taken */
    } cases[] = {
        {"--auth-token=", NULL},
        {"--auth-token=simple,x=1", NULL},
        {"--auth-token=jwt,priv-key=/k,sign-method=HS256,ttl=5m", NULL},
        {"--auth-token=nonsense", "--auth-token: auth: invalid auth options: \"nonsense\""},
        {"--auth-token=simple,", "--auth-token: auth: invalid auth options: \"\""},
        {"--auth-token=jwt,a=b=c", "--auth-token: auth: invalid auth options: \"a=b=c\""},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct run run;
        run_init(&run);
        run_arg(&run, cases[i].flag);
        run_go(&run);
        if (cases[i].refusal == NULL) {
            assert_int_equal(run.verdict, CONFIG_RUN);
        } else {
            expect_refusal(&run, cases[i].refusal);
        }
        run_fini(&run);
    }
}

TEST(config_every, settings_without_effect_are_taken_and_said)
{
    struct run run;
    run_init(&run);
    run_arg(&run, "--log-package-levels=etcdmain=DEBUG");
    run_go(&run);
    assert_int_equal(run.verdict, CONFIG_RUN);
    expect_in(&run.err,
              "\"msg\":\"ignoring an unsupported configuration setting\",\"setting\":"
              "\"--log-package-levels\",\"reason\":\"per-package log levels are not supported");
    run_fini(&run);
    run_line(&run, "--enable-distributed-tracing --distributed-tracing-sampling-rate=1000001");
    expect_refusal(&run, "distributed tracing configurition is not valid: (tracing sampling rate "
                         "must be less than 1000000)");
    run_fini(&run);
    run_line(&run, "--cipher-suites=TLS_NONE");
    assert_int_equal(run.verdict, CONFIG_EXIT);
    expect_in(&run.err, "unexpected TLS cipher suite \\\"TLS_NONE\\\"");
    run_fini(&run);
}
