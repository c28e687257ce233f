/* Corrections that only etcdctl knows: for words of the v2 API and of other programs, and for IDs and TTLs.
 * A pipe gets only those of ctl__hint(). */
#include "programs/etcdctl/commands.h"

#include "base/text/gotext.h"
#include "base/text/value_advice.h"
#include "cli/advice.h"
#include "programs/etcdutl/utl_priv.h"

#define V2_NOTE "belongs to the v2 API: set ETCDCTL_API=2 to use it. The v3 equivalent is: "
#define HINT(here) "This " V2_NOTE here

const char *ctl__hint(const char *word)
{
    static const struct {
        const char *word;
        const char *text;
    } hints[] = {
        {"cluster-health", HINT("etcdctl endpoint health")},
        {"exec-watch", HINT("etcdctl watch KEY -- PROGRAM")},
        {"ls", HINT("etcdctl get PREFIX --prefix --keys-only")},
        {"mk", HINT("etcdctl put")},
        {"mkdir", HINT("not needed, because v3 keys have no directories")},
        {"rm", HINT("etcdctl del")},
        {"rmdir", HINT("etcdctl del PREFIX --prefix")},
        {"set", HINT("etcdctl put")},
        {"setdir", HINT("not needed, because v3 keys have no directories")},
        {"update", HINT("etcdctl put")},
        {"updatedir", HINT("not needed, because v3 keys have no directories")},
        {"-C", HINT("--endpoints")},
        {"-backup-dir", HINT("etcdctl snapshot save")},
        {"-ca-file", HINT("--cacert")},
        {"-cert-file", HINT("--cert")},
        {"-data-dir", HINT("etcdctl snapshot save")},
        {"-endpoint", HINT("--endpoints")},
        {"-key-file", HINT("--key")},
        {"-no-sync", HINT("not needed, because --endpoints are never replaced")},
        {"-o", HINT("--write-out")},
        {"-output", HINT("--write-out")},
        {"-path", HINT("etcdctl role grant-permission ROLE read KEY")},
        {"-peers", HINT("--endpoints")},
        {"-recursive", HINT("--prefix")},
        {"-roles", HINT("etcdctl user grant-role USER ROLE")},
        {"-timeout", HINT("--command-timeout")},
        {"-total-timeout", HINT("--command-timeout")},
        {"-u", HINT("--user")},
        {"-username", HINT("--user")},
    };
    word += word[0] == '-' && word[1] == '-';
    size_t len = strcspn(word, "=");
    for (size_t i = 0; i < ARRAY_LEN(hints); i++) {
        if (strlen(hints[i].word) == len && strncmp(hints[i].word, word, len) == 0) {
            return hints[i].text;
        }
    }
    return NULL;
}

/* ---- unknown words --------------------------------------------------------------------- */

#define LIST_KEYS "To list all keys: etcdctl get '' --prefix --keys-only"
#define DELETE_KEYS "To delete the keys that begin with a prefix: etcdctl del PREFIX --prefix"
#define USE_LEASE                                                                                  \
    "A key expires with its lease. Run 'etcdctl lease grant SECONDS', then: etcdctl put KEY "      \
    "VALUE --lease=ID"
#define USE_TXN "For a conditional write, use 'etcdctl txn'."

static const struct advice_hint word_hints[] = {
    {"etcdctl", "list keys", LIST_KEYS "\nTo list the members: etcdctl member list"},
    {"etcdctl", "cluster leader info",
     "Did you mean 'etcdctl endpoint status --cluster -w table' or 'etcdctl member list'?"},
    {"etcdctl", "ttl expire", USE_LEASE},
    {"etcdctl", "login", "Give --user=NAME to each command, or set ETCDCTL_USER."},
    {"etcdctl", "--version -v -V", "Did you mean 'etcdctl version'?"},
    {"etcdctl", "restore", "Did you mean 'etcdutl snapshot restore'?"},
    {"etcdctl", "verify", "Did you mean 'etcdutl verify' or 'etcdctl backup verify'?"},
    {"etcdctl", "recover", "Did you mean 'etcdutl recover'?"},
    {"etcdctl", "force-new-cluster", "Did you mean 'etcdutl force-new-cluster'?"},
    {"etcdctl", "reset-root-password", "Did you mean 'etcdutl reset-root-password'?"},
    {"etcdctl backup", "--data-dir --backup-dir",
     "To back up a running member: etcdctl snapshot save FILE\n"
     "To copy the data directory of a stopped one: etcdutl backup"},
    {"etcdctl defrag", "--data-dir",
     "To defragment a stopped member: etcdutl defrag --data-dir=DIRECTORY"},
    {"etcdctl migrate", "--target-version", "Did you mean 'etcdutl migrate'?"},
    {"etcdctl snapshot save", "--data-dir",
     "Omit --data-dir: the snapshot comes from the server at --endpoints."},
    {"etcdctl snapshot restore", UTL_SERVER_FLAGS, UTL_SERVER_FLAGS_ADVICE},
    {"etcdctl member", "status health",
     "Did you mean 'etcdctl endpoint status --cluster' or 'etcdctl endpoint health --cluster'?"},
    {"etcdctl endpoint", "list", "Did you mean 'etcdctl member list'?"},
    {"etcdctl put", "--ttl --expire", USE_LEASE},
    {"etcdctl put", "--swap-with-value --swap-with-index", USE_TXN},
    {"etcdctl put", "--file -f", "To read the value from a file: etcdctl put KEY < FILE"},
    {"etcdctl del", "--with-value --with-index", USE_TXN},
    {"etcdctl del", "--all", DELETE_KEYS},
    {"etcdctl del", "-f --force -y --yes", "Omit it: del asks for no confirmation."},
    {"etcdctl get", "--all", LIST_KEYS},
    {"etcdctl get", "--value-only --values-only", "Did you mean --print-value-only?"},
    {"etcdctl get", "--quorum", "Omit --quorum: reads are linearizable by default."},
    {"etcdctl watch", "--forever", "Omit --forever: a watch runs until it is interrupted."},
    {"etcdctl watch", "--after-index", "Did you mean --rev?"},
    {"etcdctl lease grant", "--ttl", "The TTL is the argument: etcdctl lease grant SECONDS"},
    {"etcdctl member add", "--name",
     "The name is the argument: etcdctl member add NAME --peer-urls=URL"},
    {NULL, "--trusted-ca-file --cafile --ca", "Did you mean --cacert?"},
    {NULL, "--host --port --server --url --address --listen-client-urls --advertise-client-urls",
     "Give the server with --endpoints=HOST:PORT."},
    {NULL, "--format --json --table", "Did you mean --write-out=json or --write-out=table?"},
    {NULL, "--insecure -k", "Did you mean --insecure-skip-tls-verify?"},
    {NULL, "-r -R --dir", "To select all keys under a path, use --prefix."},
};

static bool ends_with_port(const char *word)
{
    const char *colon = strrchr(word, ':');
    return colon != NULL && colon[1] != 0 && colon[1 + strspn(colon + 1, "0123456789,/")] == 0;
}

static bool explain_word(const struct command_path *path, const char *word, struct buf *out)
{
    bool is_flag = word[0] == '-';
    const char *v2 = is_flag || path->depth == 1 ? ctl__hint(word) : NULL;
    /* Several commands of v3 have a --data-dir too. */
    if (v2 != NULL && strcmp(word, "--data-dir") != 0) {
        /* Servers have the v2 API off by default, so this does not advise it. */
        buf_printf(out, "%s belongs to the v2 API (ETCDCTL_API=2). The v3 equivalent is: %s\n",
                   word, strstr(v2, V2_NOTE) + strlen(V2_NOTE));
    } else if (strncmp(word, "ETCDCTL_", strlen("ETCDCTL_")) == 0) {
        buf_printf(out, "A variable goes before the program: %.*s=VALUE etcdctl ...\n",
                   (int)strcspn(word, "="), word);
    } else if (!is_flag && ends_with_port(word)) {
        buf_append_str(out, "Give addresses as one list without spaces: "
                            "--endpoints=HOST:PORT,HOST:PORT\n");
    } else {
        return false;
    }
    return true;
}

/* ---- rejected arguments ---------------------------------------------------------------- */

/* JSON output and the gateway show IDs in decimal. `list` is the command that shows them in hexadecimal. */
static void advise_id(const char *text, const char *list, struct buf *out)
{
    struct errbuf ignored;
    uint64_t id = 0;
    bool is_prefixed = strncmp(text, "0x", 2) == 0;
    /* A valid ID is not what the command has rejected. */
    if (go_parse_uint(slice_str(text), 16, 64, &id, &ignored) == ERR_OK) {
        return;
    }
    if (go_parse_uint(slice_str(text), is_prefixed ? 0 : 10, 64, &id, &ignored) == ERR_OK) {
        buf_printf(out, "Give the ID in hexadecimal, without 0x: %llx\n", (unsigned long long)id);
    } else {
        buf_printf(out, "Give the hexadecimal ID that '%s' prints.\n", list);
    }
}

static bool is_integer(const char *text)
{
    struct errbuf ignored;
    int64_t number = 0;
    return go_parse_int(slice_str(text), 10, 64, &number, &ignored) == ERR_OK;
}

static bool explain_failure(const struct command_call *call, int code, struct buf *out)
{
    const struct command *command = command_of(call->path);
    size_t count = pflag_narg(call->flags);
    const char *only = count == 1 ? pflag_arg(call->flags, 0) : NULL;
    if (command == &ctl__compaction_command && only != NULL && !is_integer(only)) {
        buf_append_str(out, "Give a revision number. 'etcdctl endpoint status -w fields' prints "
                            "the current one.\n");
        return true;
    }
    /* `lock` exits with the status of the program that it has run. */
    if ((code != CTL_BAD_ARGS && code != CTL_BAD_FEATURE) ||
        (command == &ctl__lock_command && count > 1)) {
        return false;
    }
    if (only != NULL && strstr(command->use, "<ttl>") != NULL && !is_integer(only)) {
        value_advise_number("etcdctl lease grant ", "seconds", only, out);
    } else if (only != NULL && strstr(command->use, "<leaseID>") != NULL) {
        advise_id(only, "etcdctl lease list", out);
    } else if (only != NULL && (strstr(command->use, "<memberID>") != NULL ||
                                command == &ctl__move_leader_command)) {
        advise_id(only, "etcdctl member list", out);
    } else if (command == &ctl__put_command) {
        advise_id(pflag_str(call->flags, "lease"), "etcdctl lease grant SECONDS", out);
    } else if (command == &ctl__get_command && count == 0) {
        buf_append_str(out, "Give a key: etcdctl get KEY\n" LIST_KEYS "\n");
    } else if (command == &ctl__del_command && count == 0) {
        buf_append_str(out, "Give a key: etcdctl del KEY\n" DELETE_KEYS "\n");
    } else if (command == &ctl__watch_command && count == 0) {
        buf_append_str(
            out, "Give a key: etcdctl watch KEY\nTo watch all keys: etcdctl watch '' --prefix\n");
    } else if (command == &ctl__get_command && pflag_bool(call->flags, "count-only") &&
               !pflag_changed(call->flags, "write-out")) {
        buf_append_str(out, "Add --write-out=fields.\n");
    }
    if (out->len == 0 && pflag_find(call->flags, SLICE("peer-urls")) != NULL &&
        !pflag_changed(call->flags, "peer-urls")) {
        buf_append_str(out, "Give the member's peer URL with --peer-urls=http://HOST:2380.\n");
    }
    return true;
}

const struct advisor ctl__advisor = {
    .hints = word_hints,
    .hint_count = ARRAY_LEN(word_hints),
    .explain_word = explain_word,
    .explain_failure = explain_failure,
};
