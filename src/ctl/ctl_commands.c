/* The tree of commands. */
#include "ctl/utl_priv.h"

static const char *const consistencies[] = {"l", "s", NULL};
static const char *const shells[] = {"bash", "zsh", "fish", "powershell", NULL};

#define CHILDREN(list) .children = (list), .child_count = ARRAY_LEN(list)
#define FLAGS(list) .flags = (list), .flag_count = ARRAY_LEN(list)

/* ---- groups ---------------------------------------------------------------------------- */

static const struct command alarm_commands[] = {
    {.name = "disarm",
     .use = "disarm",
     .summary = "Disarms all alarms",
     .example = "etcdctl alarm disarm",
     .run = ctl__alarm_disarm_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the active alarms",
     .example = "etcdctl alarm list\n"
                "etcdctl alarm list -w table",
     .run = ctl__alarm_list_run},
};

static const struct command auth_commands[] = {
    {.name = "disable",
     .use = "disable",
     .summary = "Turns authentication off",
     .example = "etcdctl --user root auth disable",
     .run = ctl__auth_disable_run},
    {.name = "enable",
     .use = "enable",
     .summary = "Turns authentication on",
     .example = "etcdctl user add root\n"
                "etcdctl auth enable",
     .run = ctl__auth_enable_run},
    {.name = "status",
     .use = "status",
     .summary = "Says whether authentication is on",
     .example = "etcdctl auth status",
     .run = ctl__auth_status_run},
};

static const char *const check_loads[] = {"s", "m", "l", "xl", NULL};
static const struct pflag_spec perf_flags[] = {
    {"auto-compact", 0, PFLAG_BOOL, "false", "compact when the check is over", NULL},
    {"auto-defrag", 0, PFLAG_BOOL, "false", "defragment when the check is over", NULL},
    {"load", 0, PFLAG_STRING, "s", "how much to write: s, m, l or xl", check_loads},
    {"prefix", 0, PFLAG_STRING, "/etcdctl-check-perf/", "text in front of every key", NULL},
};
static const struct pflag_spec datascale_flags[] = {
    {"auto-compact", 0, PFLAG_BOOL, "false", "compact when the check is over", NULL},
    {"auto-defrag", 0, PFLAG_BOOL, "false", "defragment when the check is over", NULL},
    {"load", 0, PFLAG_STRING, "s", "how much to write: s, m, l or xl", check_loads},
    {"prefix", 0, PFLAG_STRING, "/etcdctl-check-datascale/", "text in front of every key", NULL},
};
static const struct command check_commands[] = {
    {.name = "datascale",
     .use = "datascale [options]",
     .summary = "Measures the memory that data takes in a server",
     .example = "etcdctl check datascale --load=s --auto-compact --auto-defrag",
     FLAGS(datascale_flags),
     .run = ctl__check_datascale_run},
    {.name = "perf",
     .use = "perf [options]",
     .summary = "Measures how fast the cluster writes",
     .example = "etcdctl check perf --load=m",
     FLAGS(perf_flags),
     .run = ctl__check_perf_run},
};

static const struct command downgrade_commands[] = {
    {.name = "cancel",
     .use = "cancel",
     .summary = "Cancels a downgrade",
     .example = "etcdctl downgrade cancel",
     .run = ctl__downgrade_cancel_run},
    {.name = "enable",
     .use = "enable <TARGET_VERSION>",
     .summary = "Starts a downgrade of the cluster to a version",
     .example = "etcdctl downgrade enable 3.6.0",
     .run = ctl__downgrade_enable_run},
    {.name = "validate",
     .use = "validate <TARGET_VERSION>",
     .summary = "Checks whether the cluster can be downgraded to a version",
     .example = "etcdctl downgrade validate 3.6.0",
     .run = ctl__downgrade_validate_run},
};

static const struct pflag_spec endpoint_shared[] = {
    {"cluster", 0, PFLAG_BOOL, "false", "ask every member of the cluster instead", NULL},
};
static const struct pflag_spec hashkv_flags[] = {
    {"rev", 0, PFLAG_INT64, "0", "hash the store up to this revision (0: all of it)", NULL},
};
static const struct command endpoint_commands[] = {
    {.name = "hashkv",
     .use = "hashkv",
     .summary = "Prints a hash of the keys' history for each endpoint",
     .example = "etcdctl endpoint hashkv --cluster",
     FLAGS(hashkv_flags),
     .run = ctl__hashkv_run},
    {.name = "health",
     .use = "health",
     .summary = "Checks that each endpoint serves",
     .example = "etcdctl endpoint health --cluster",
     .run = ctl__health_run},
    {.name = "status",
     .use = "status",
     .summary = "Prints the state of each endpoint",
     .example = "etcdctl endpoint status --cluster -w table",
     .long_text =
         "The simple format prints, with commas between them: endpoint, ID, version, storage "
         "version,\ndb size, in use, percentage not in use, quota, is leader, is learner, raft "
         "term, raft index,\nraft applied index, errors, downgrade target version, downgrade "
         "enabled.",
     .run = ctl__status_run},
};

static const struct pflag_spec keep_alive_flags[] = {
    {"once", 0, PFLAG_BOOL, "false", "renew it once and exit", NULL},
};
static const struct pflag_spec time_to_live_flags[] = {
    {"keys", 0, PFLAG_BOOL, "false", "also print the keys attached to it", NULL},
};
static const struct command lease_commands[] = {
    {.name = "grant",
     .use = "grant <ttl>",
     .summary = "Grants a lease",
     .example = "etcdctl lease grant 60",
     .run = ctl__lease_grant_run},
    {.name = "keep-alive",
     .use = "keep-alive [options] <leaseID>",
     .summary = "Renews a lease until it is interrupted",
     .example = "etcdctl lease keep-alive 32695410dcc0ca06",
     FLAGS(keep_alive_flags),
     .run = ctl__lease_keep_alive_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the leases",
     .example = "etcdctl lease list",
     .run = ctl__lease_list_run},
    {.name = "revoke",
     .use = "revoke <leaseID>",
     .summary = "Revokes a lease: its keys are deleted",
     .example = "etcdctl lease revoke 32695410dcc0ca06",
     .run = ctl__lease_revoke_run},
    {.name = "timetolive",
     .use = "timetolive <leaseID> [options]",
     .summary = "Prints how long a lease has left",
     .example = "etcdctl lease timetolive 32695410dcc0ca06 --keys",
     FLAGS(time_to_live_flags),
     .run = ctl__lease_time_run},
};

static const struct pflag_spec member_list_flags[] = {
    {"consistency", 0, PFLAG_STRING, "l", "l: linearizable, s: serializable (this member's view)",
     consistencies},
    {"status", 0, PFLAG_BOOL, "false", "ask each member: who leads, and who lags behind", NULL},
};
static const struct pflag_spec member_add_flags[] = {
    {"learner", 0, PFLAG_BOOL, "false", "the member gets the data but has no vote", NULL},
    {"peer-urls", 0, PFLAG_STRING, "", "where the other members reach it, with commas between",
     NULL},
};
static const struct pflag_spec member_update_flags[] = {
    {"peer-urls", 0, PFLAG_STRING, "", "where the other members reach it, with commas between",
     NULL},
};
static const struct command member_commands[] = {
    {.name = "add",
     .use = "add <memberName> [options]",
     .summary = "Adds a member",
     .example = "etcdctl member add infra4 --peer-urls=https://10.0.0.4:2380\n"
                "etcdctl member add infra4 --peer-urls=https://10.0.0.4:2380 --learner",
     .long_text = "Start the new member afterwards, with the variables that the simple format "
                  "prints.",
     FLAGS(member_add_flags),
     .run = ctl__member_add_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the members",
     .example = "etcdctl member list -w table",
     .long_text =
         "The simple format prints, with commas between them: ID, Status, Name, Peer "
         "Addrs, Client Addrs,\nIs Learner. With --status: ID, Name, Client Addrs, what the "
         "member is, and how many entries\nof the log it has yet to apply. The last line is the "
         "failure tolerance: how many more voters may fail.",
     FLAGS(member_list_flags),
     .run = ctl__member_list_run},
    {.name = "promote",
     .use = "promote <memberID>",
     .summary = "Promotes a learner to a voting member",
     .example = "etcdctl member promote 8e9e05c52164694d",
     .run = ctl__member_promote_run},
    {.name = "remove",
     .use = "remove <memberID>",
     .summary = "Removes a member",
     .example = "etcdctl member remove 8e9e05c52164694d",
     .run = ctl__member_remove_run},
    {.name = "update",
     .use = "update <memberID> [options]",
     .summary = "Changes the peer URLs of a member",
     .example = "etcdctl member update 8e9e05c52164694d --peer-urls=https://10.0.0.5:2380",
     FLAGS(member_update_flags),
     .run = ctl__member_update_run},
};

static const struct pflag_spec permission_flags[] = {
    {"from-key", 0, PFLAG_BOOL, "false", "all keys from this one on, in byte order", NULL},
    {"prefix", 0, PFLAG_BOOL, "false", "all keys with this prefix", NULL},
};
static const struct command role_commands[] = {
    {.name = "add",
     .use = "add <role name>",
     .summary = "Adds a role",
     .example = "etcdctl role add reader",
     .run = ctl__role_add_run},
    {.name = "delete",
     .use = "delete <role name>",
     .summary = "Deletes a role",
     .example = "etcdctl role delete reader",
     .run = ctl__role_delete_run},
    {.name = "get",
     .use = "get <role name>",
     .summary = "Prints the permissions of a role",
     .example = "etcdctl role get reader",
     .run = ctl__role_get_run},
    {.name = "grant-permission",
     .use = "grant-permission [options] <role name> <permission type> <key> [endkey]",
     .summary = "Grants a role permission to read or write keys",
     .example = "etcdctl role grant-permission reader read config/ --prefix\n"
                "etcdctl role grant-permission writer readwrite greeting",
     FLAGS(permission_flags),
     .run = ctl__role_grant_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the roles",
     .example = "etcdctl role list",
     .run = ctl__role_list_run},
    {.name = "revoke-permission",
     .use = "revoke-permission <role name> <key> [endkey]",
     .summary = "Revokes a permission from a role",
     .example = "etcdctl role revoke-permission reader config/ --prefix",
     FLAGS(permission_flags),
     .run = ctl__role_revoke_run},
};

/* status and restore as until 3.5: the word is in too many scripts. */
static const struct command snapshot_commands[] = {
    {.name = "restore",
     .use = "restore <filename> [options]",
     .summary = "Makes the directory of a new member out of a snapshot (use etcdutl)",
     .example = "etcdctl snapshot restore backup.db --data-dir new.etcd",
     .long_text = utl__restore_long,
     .flags = utl__restore_flags,
     .flag_count = UTL_RESTORE_FLAGS,
     .run = ctl__snapshot_restore_run},
    {.name = "save",
     .use = "save <filename>",
     .summary = "Writes the store of one member to a file",
     .example = "etcdctl snapshot save backup.db",
     .run = ctl__snapshot_save_run},
    {.name = "status",
     .use = "status <filename>",
     .summary = "Prints what a snapshot holds (use etcdutl)",
     .example = "etcdctl snapshot status backup.db -w table",
     .long_text = "The simple format prints, with commas between them: hash, revision, total keys, "
                  "total size.",
     .run = ctl__snapshot_status_run},
};

static const struct pflag_spec user_add_flags[] = {
    {"interactive", 0, PFLAG_BOOL, "true", "ask for the password; false: read it from stdin", NULL},
    {"new-user-password", 0, PFLAG_STRING, "", "the password of the new user", NULL},
    {"no-password", 0, PFLAG_BOOL, "false", "the user logs in by certificate alone", NULL},
};
static const struct pflag_spec user_get_flags[] = {
    {"detail", 0, PFLAG_BOOL, "false", "also print the permissions of the roles", NULL},
};
static const struct pflag_spec user_passwd_flags[] = {
    {"interactive", 0, PFLAG_BOOL, "true", "ask for the password; false: read it from stdin", NULL},
};
static const struct command user_commands[] = {
    {.name = "add",
     .use = "add <user name or user:password> [options]",
     .summary = "Adds a user",
     .example = "etcdctl user add alice\n"
                "echo \"her password\" | etcdctl user add alice --interactive=false",
     FLAGS(user_add_flags),
     .run = ctl__user_add_run},
    {.name = "delete",
     .use = "delete <user name>",
     .summary = "Deletes a user",
     .example = "etcdctl user delete alice",
     .run = ctl__user_delete_run},
    {.name = "get",
     .use = "get <user name> [options]",
     .summary = "Prints the roles of a user",
     .example = "etcdctl user get alice --detail",
     FLAGS(user_get_flags),
     .run = ctl__user_get_run},
    {.name = "grant-role",
     .use = "grant-role <user name> <role name>",
     .summary = "Grants a role to a user",
     .example = "etcdctl user grant-role alice reader",
     .run = ctl__user_grant_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the users",
     .example = "etcdctl user list",
     .run = ctl__user_list_run},
    {.name = "passwd",
     .use = "passwd <user name> [options]",
     .summary = "Changes the password of a user",
     .example = "etcdctl user passwd alice",
     FLAGS(user_passwd_flags),
     .run = ctl__user_passwd_run},
    {.name = "revoke-role",
     .use = "revoke-role <user name> <role name>",
     .summary = "Revokes a role from a user",
     .example = "etcdctl user revoke-role alice reader",
     .run = ctl__user_revoke_run},
};

/* ---- the root -------------------------------------------------------------------------- */

static const struct pflag_spec compaction_flags[] = {
    {"physical", 0, PFLAG_BOOL, "false", "wait until the old revisions are gone from the disk",
     NULL},
};

static const struct pflag_spec defrag_flags[] = {
    {"cluster", 0, PFLAG_BOOL, "false", "defragment every member of the cluster", NULL},
};

static const struct pflag_spec txn_flags[] = {
    {"interactive", 'i', PFLAG_BOOL, "false", "prompt for each part of the transaction", NULL},
};

const struct pflag_spec ctl__watch_flags[CTL_WATCH_FLAGS] = {
    {"interactive", 'i', PFLAG_BOOL, "false", "read commands from standard input", NULL},
    {"prefix", 0, PFLAG_BOOL, "false", "watch all keys that start with the key", NULL},
    {"prev-kv", 0, PFLAG_BOOL, "false", "also print the previous values", NULL},
    {"progress-notify", 0, PFLAG_BOOL, "false",
     "print the revision from time to time while nothing changes", NULL},
    {"rev", 0, PFLAG_INT64, "0", "start at this revision (0: now)", NULL},
};

static const struct pflag_spec lock_flags[] = {
    {"ttl", 0, PFLAG_INT64, "10", "seconds after which the lock of a crashed holder is released",
     NULL},
};

static const char lock_long[] =
    "Holds the lock until it is interrupted, and prints the key that shows it; or runs a program\n"
    "while it holds the lock, with ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment, and ends\n"
    "with its exit code. Put \"--\" in front of a program that has flags.";

static const struct pflag_spec elect_flags[] = {
    {"listen", 'l', PFLAG_BOOL, "false", "print the leaders as they change", NULL},
};

static const char elect_long[] =
    "With a proposal it waits until it leads, prints its key and the proposal, and leads until it\n"
    "is interrupted. With -l it prints key and proposal of whoever leads.";

static const char watch_long[] =
    "The key and the end of the range may also come from ETCDCTL_WATCH_KEY and\n"
    "ETCDCTL_WATCH_RANGE_END. A program behind \"--\" is run for each event, with\n"
    "ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE in its\n"
    "environment.\n"
    "\n"
    "Interactive, each line of standard input is a command:\n"
    "\n"
    "watch [options] <key or prefix> [range_end] [-- program]\n"
    "progress";

static const char put_long[] =
    "Without a value and without --ignore-value, all of standard input is the value:\n"
    "\n"
    "$ etcdctl put <key> < file\n"
    "\n"
    "A key or a value that begins with '-' looks like a flag. Put it behind \"--\":\n"
    "\n"
    "$ etcdctl put -- <key> <value>";

static const char txn_long[] =
    "Reads a transaction from standard input: compares, then the requests for when all of them\n"
    "hold, then the requests for when one does not. An empty line ends each part.\n"
    "\n"
    "mod(\"key1\") > \"0\"\n"
    "\n"
    "put key1 \"overwritten\"\n"
    "\n"
    "put key1 \"created\"\n"
    "put key2 \"a second key\"\n"
    "\n"
    "Compares: version, create, mod and value, with = != < >. Requests: get, put and del with\n"
    "their flags.";

static const char completion_long[] =
    "Prints a script that completes the words of this program:\n"
    "\n"
    "  bash        source <(etcdctl completion bash)\n"
    "  zsh         etcdctl completion zsh > \"${fpath[1]}/_etcdctl\"\n"
    "  fish        etcdctl completion fish | source\n"
    "  powershell  etcdctl completion powershell | Out-String | Invoke-Expression";

/* In etcdctl's own order, which suggestions keep. */
static const char migrate_long[] =
    "Stop all members first, run it on the directory of each, and start them again. Keys that "
    "begin "
    "with\n\"_\" are left out, and so are times to live. The v2 keys stay.";

static const struct pflag_spec migrate_flags[] = {
    {"data-dir", 0, PFLAG_STRING, "",
     "the directory of a member that is not running (without it: the current one)", NULL},
    {"wal-dir", 0, PFLAG_STRING, "", "its log, if that has a directory of its own", NULL},
    {"no-ttl", 0, PFLAG_BOOL, "false", "leave out keys that expire", NULL},
    {"transformer", 0, PFLAG_STRING, "",
     "a program that makes v3 keys (mvccpb.KeyValue, each behind its length) of v2 nodes (JSON)",
     NULL},
};

static const char mirror_long[] =
    "Copies all keys, then every change and deletion as it happens, until it is stopped. Prints "
    "every\n"
    "30 s how many keys it has written.\n"
    "\n"
    "With --checkpoint it notes in a key of the destination how far it is, goes on from there when "
    "it\n"
    "is started again, and waits for a source or a destination that is away. If the source has\n"
    "compacted the changes in between, it copies everything again: with --prune the destination "
    "then\n"
    "loses what was deleted meanwhile.";

static const struct pflag_spec mirror_flags[] = {
    {"prefix", 0, PFLAG_STRING, "", "copy the keys with this prefix (without it: all)", NULL},
    {"rev", 0, PFLAG_INT64, "0", "copy nothing, and begin with the changes of this revision", NULL},
    {"max-txn-ops", 0, PFLAG_UINT64, "128", "how many keys one transaction may write", NULL},
    {"dest-prefix", 0, PFLAG_STRING, "", "prefix of the copies, in the place of --prefix", NULL},
    {"no-dest-prefix", 0, PFLAG_BOOL, "false", "the copies have no prefix", NULL},
    {"dest-cert", 0, PFLAG_STRING, "", "certificate file to show to the destination", NULL},
    {"dest-key", 0, PFLAG_STRING, "", "key file that belongs to --dest-cert", NULL},
    {"dest-cacert", 0, PFLAG_STRING, "",
     "CA certificates to verify the destination's certificate with", NULL},
    {"dest-insecure-transport", 0, PFLAG_BOOL, "true",
     "connect to the destination without TLS where no scheme says otherwise", NULL},
    {"dest-user", 0, PFLAG_STRING, "",
     "name[:password] to log in with there; asks for a password that is not there", NULL},
    {"dest-password", 0, PFLAG_STRING, "", "password, when --dest-user holds the name alone", NULL},
    {"checkpoint", 0, PFLAG_STRING, "",
     "a key of the destination that notes how far the copy is, to go on from there", NULL},
    {"prune", 0, PFLAG_BOOL, "false",
     "when copying everything, delete keys of the destination that the source lacks", NULL},
    {"leases", 0, PFLAG_BOOL, "false", "give the copies the leases of the originals", NULL},
};

#define BACKUP_FLAG                                                                                \
    {                                                                                              \
        "backup", 0, PFLAG_NONEMPTY, "",                                                           \
            "read this folder of `etcdctl backup run`, not the cluster", NULL                      \
    }

static const struct pflag_spec history_flags[] = {
    {"audit-log", 0, PFLAG_STRINGS, "",
     "show who made each change, by these files of `etcd --audit-log`; more may follow the key",
     NULL},
    BACKUP_FLAG,
    {"diff", 0, PFLAG_BOOL, "false", "show how each value differs from the one before", NULL},
    {"limit", 0, PFLAG_INT64, "0", "only so many changes, the newest (0: all)", NULL},
    {"prefix", 0, PFLAG_BOOL, "false", "of all keys that begin with the given one", NULL},
    {"since", 0, PFLAG_TIME, "",
     "only changes from this revision on, or after a time, as in `get --at` (etcd.c)", NULL},
    KV_TIMELINE_FLAG,
};

static const char history_long[] =
    "Prints what a server still has: every change since the last compaction, and the last one "
    "before\n"
    "it. Deleted keys have a history too. With -w json each change is an object on a line.";

static const struct pflag_spec revert_flags[] = {
    {"backup", 0, PFLAG_NONEMPTY, "",
     "take the value from this folder of `etcdctl backup run`, not from the cluster's history",
     NULL},
    {"rev", 0, PFLAG_INT64, "0", "the revision whose value comes back", NULL},
    KV_TIMELINE_FLAG,
};

static const char revert_long[] =
    "Writes nothing if somebody changes the key at the same time. The key keeps the lease that it "
    "has.";

static const char undelete_long[] =
    "Works until the deletion is compacted. Writes nothing if somebody else creates the key at the "
    "same\n"
    "time. The key has no lease afterwards.";

static const struct pflag_spec du_flags[] = {
    {"depth", 0, PFLAG_INT64, "1", "names between / below the prefix that make a row", NULL},
    {"limit", 0, PFLAG_INT64, "100", "only so many rows, the largest; the others are added up",
     NULL},
};

static const char du_long[] =
    "Counts the bytes of keys and values as they are now, and how often the keys have been written "
    "since\n"
    "they were created. Older values take space too, until they are compacted.";
static const struct pflag_spec top_flags[] = {
    {"depth", 0, PFLAG_INT64, "1", "names between / below the prefix that make a row", NULL},
    {"interval", 0, PFLAG_INTERVAL, "1s", "how long changes are counted, at least", NULL},
    {"limit", 0, PFLAG_INT64, "20", "most prefixes and clients to show, the busiest first", NULL},
    {"once", 0, PFLAG_BOOL, "false", "print one interval and end, also on a terminal", NULL},
    {"sort", 0, PFLAG_STRING, "changes", "order of the prefixes: by changes, bytes or name", NULL},
};
static const char top_long[] =
    "Asks every member for its status, and counts how often keys change during an interval.\n"
    "LAG is how many entries of the log the leader has applied and the member has not.\n"
    "Members of etcd.c also tell how long their answers take, and which clients are busiest.\n"
    "On a terminal this is drawn again after each interval, until you type q or Ctrl-C.";

static const struct pflag_spec ui_flags[] = {
    {"listen", 0, PFLAG_STRING, "127.0.0.1:0", "address of the page (port 0: any free one)", NULL},
    {"listen-cert", 0, PFLAG_STRING, "", "certificate file of the page, which is HTTPS then", NULL},
    {"listen-key", 0, PFLAG_STRING, "", "key file that belongs to --listen-cert", NULL},
    {"no-open", 0, PFLAG_BOOL, "false", "print the address, and start no browser", NULL},
    {"separator", 0, PFLAG_STRING, "/", "what stands between the names in a key", NULL},
    {"write", 0, PFLAG_BOOL, "false", "let the page change keys and the cluster", NULL},
};
static const char ui_long[] =
    "Serves a page on this machine, and opens it in your browser. The page speaks to the cluster\n"
    "with the certificates and the user that etcdctl was given; without --write it only reads.\n"
    "The address is good for one browser. An address that other machines can reach needs TLS.";

static const struct pflag_spec export_flags[] = {
    {"at", 0, PFLAG_TIME, "", "the store as of a time: '10 minutes ago', 2026-12-23T10:00 (etcd.c)",
     NULL},
    BACKUP_FLAG,
    {"details", 0, PFLAG_BOOL, "false", "also print revisions, versions and leases", NULL},
    {"rev", 0, PFLAG_INT64, "0", "the store as of this revision (0: now)", NULL},
    KV_TIMELINE_FLAG,
    {"values-as-json", 0, PFLAG_BOOL, "false", "print values that are JSON as JSON, not as strings",
     NULL},
    {"yaml", 0, PFLAG_BOOL, "false", "print YAML: values of several lines stay readable", NULL},
};

static const char export_long[] =
    "Prints one record per key, in key order. Binary keys and values are base64, in the fields\n"
    "key_base64 and value_base64. import detects a truncated export, in JSON and in YAML.";

static const struct pflag_spec import_flags[] = {
    {"dry-run", 0, PFLAG_BOOL, "false", "write nothing, show what would change", NULL},
    {"max-deletes", 0, PFLAG_INT64, "0",
     "change nothing if --prune would delete more keys than this (default: no limit)", NULL},
    {"prune", 0, PFLAG_STRING, "", "delete keys with this prefix that the input lacks", NULL},
};

static const char import_long[] =
    "Reads JSON or YAML as export writes it, or Consul's export format, from a file or from "
    "standard\n"
    "input (no file, or -). Records may be in any order. Invalid or truncated input changes "
    "nothing.\n"
    "Keys are written first and deleted last, in transactions of up to 128 keys. If one fails, "
    "import\n"
    "reports what it applied and can be run again. Existing keys keep their leases.";

/* Titles of etcdctl 3.7. */
#define GROUP_KEYS "Key-value commands"
#define GROUP_CLUSTER "Cluster maintenance commands"
#define GROUP_CONCURRENCY "Concurrency commands"
#define GROUP_AUTH "Authentication commands"
#define GROUP_TOOLS "Utility commands"
/* Ours. */
#define GROUP_STORED "Commands for stored data"
#define GROUP_OBSERVE "Commands to observe a cluster"
static const char *const groups[] = {GROUP_KEYS,        GROUP_STORED, GROUP_OBSERVE, GROUP_CLUSTER,
                                     GROUP_CONCURRENCY, GROUP_AUTH,   GROUP_TOOLS,   NULL};

static const struct command commands[] = {
    {.name = "get",
     .group = GROUP_KEYS,
     .use = "get [options] <key> [range_end]",
     .summary = "Reads a key or a range of keys",
     .example = "etcdctl get greeting\n"
                "etcdctl get config/ --prefix --keys-only\n"
                "etcdctl get a n",
     FLAGS(kv_get_flags),
     .run = ctl__get_run},
    {.name = "put",
     .group = GROUP_KEYS,
     .use = "put [options] <key> <value> (<value> can also be given from stdin)",
     .summary = "Writes a key",
     .example = "etcdctl put greeting 'hello world'\n"
                "etcdctl put config/app < app.yaml\n"
                "etcdctl put -- greeting -5",
     .long_text = put_long,
     FLAGS(kv_put_flags),
     .run = ctl__put_run},
    {.name = "del",
     .group = GROUP_KEYS,
     .use = "del [options] <key> [range_end]",
     .summary = "Deletes a key or a range of keys [key, range_end)",
     .example = "etcdctl del greeting\n"
                "etcdctl del config/ --prefix\n"
                "etcdctl del a n --range",
     FLAGS(kv_del_flags),
     .run = ctl__del_run},
    {.name = "txn",
     .group = GROUP_KEYS,
     .use = "txn [options]",
     .summary = "Runs reads and writes as one transaction",
     .example = "etcdctl txn --interactive\n"
                "etcdctl txn < change.txt",
     .long_text = txn_long,
     FLAGS(txn_flags),
     .run = ctl__txn_run},
    {.name = "compaction",
     .group = GROUP_KEYS,
     .use = "compaction [options] <revision>",
     .summary = "Deletes the history before a revision",
     .example = "etcdctl compaction 1234",
     FLAGS(compaction_flags),
     .run = ctl__compaction_run},
    {.name = "alarm",
     .group = GROUP_CLUSTER,
     .use = "alarm <subcommand>",
     .summary = "Commands about alarms",
     CHILDREN(alarm_commands)},
    {.name = "defrag",
     .group = GROUP_CLUSTER,
     .use = "defrag",
     .summary =
         "Defragments the database file of a member: free space goes back to the file system",
     .example = "etcdctl defrag --cluster",
     FLAGS(defrag_flags),
     .run = ctl__defrag_run},
    {.name = "endpoint",
     .group = GROUP_CLUSTER,
     .use = "endpoint <subcommand>",
     .summary = "Commands about endpoints",
     .shared_flags = endpoint_shared,
     .shared_flag_count = ARRAY_LEN(endpoint_shared),
     CHILDREN(endpoint_commands)},
    {.name = "move-leader",
     .group = GROUP_CLUSTER,
     .use = "move-leader <transferee-member-id>",
     .summary = "Transfers leadership to another member",
     .example = "etcdctl move-leader 8e9e05c52164694d",
     .run = ctl__move_leader_run},
    {.name = "watch",
     .group = GROUP_KEYS,
     .use = "watch [options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
     .summary = "Prints changes of keys as they happen",
     .example = "etcdctl watch greeting\n"
                "etcdctl watch config/ --prefix --rev=1234\n"
                "etcdctl watch greeting -- sh -c 'echo $ETCD_WATCH_VALUE'",
     .long_text = watch_long,
     FLAGS(ctl__watch_flags),
     .run = ctl__watch_run},
    {.name = "history",
     .group = GROUP_STORED,
     .is_extra = true,
     .use = "history [options] <key>",
     .summary = "Prints the changes of a key",
     .example = "etcdctl history greeting\n"
                "etcdctl history config/ --prefix --limit=20\n"
                "etcdctl history config/app --diff --since='2 hours ago'\n"
                "etcdctl history config/app --audit-log /var/log/etcd/audit*.json",
     .long_text = history_long,
     FLAGS(history_flags),
     .run = ctl__history_run},
    {.name = "revert",
     .group = GROUP_STORED,
     .is_extra = true,
     .use = "revert <key> --rev=<revision>",
     .summary = "Gives a key the value that it had at a revision",
     .example = "etcdctl history greeting\n"
                "etcdctl revert greeting --rev=1234",
     .long_text = revert_long,
     FLAGS(revert_flags),
     .run = ctl__revert_run},
    {.name = "undelete",
     .group = GROUP_STORED,
     .is_extra = true,
     .use = "undelete <key>",
     .summary = "Writes a deleted key again with its last value",
     .example = "etcdctl undelete greeting",
     .long_text = undelete_long,
     .run = ctl__undelete_run},
    {.name = "backup",
     .group = GROUP_STORED,
     .is_extra = true,
     .use = "backup <subcommand>",
     .summary = "Commands about backups that have every change",
     .children = ctl__backup_commands,
     .child_count = CTL_BACKUP_COMMANDS},
    {.name = "du",
     .group = GROUP_STORED,
     .is_extra = true,
     .use = "du [options] [prefix]",
     .summary = "Prints which prefixes take how much of the store",
     .example = "etcdctl du\n"
                "etcdctl du /registry --limit=20\n"
                "etcdctl du config/ --depth=2",
     .long_text = du_long,
     FLAGS(du_flags),
     .run = ctl__du_run},
    {.name = "top",
     .group = GROUP_OBSERVE,
     .is_extra = true,
     .use = "top [options] [prefix]",
     .summary = "Prints how the members are doing and which keys change most",
     .example = "etcdctl top\n"
                "etcdctl top --once\n"
                "etcdctl top --interval=10s --depth=2\n"
                "etcdctl top /registry -w json",
     .long_text = top_long,
     FLAGS(top_flags),
     .run = ctl__top_run},
    {.name = "ui",
     .group = GROUP_OBSERVE,
     .is_extra = true,
     .use = "ui [options]",
     .summary = "Shows keys and members in your browser",
     .example = "etcdctl ui\n"
                "etcdctl ui --write\n"
                "etcdctl ui --no-open --listen 127.0.0.1:8080",
     .long_text = ui_long,
     FLAGS(ui_flags),
     .run = ctl__ui_run},
    {.name = "export",
     .group = GROUP_STORED,
     .is_extra = true,
     .use = "export [options] [prefix]",
     .summary = "Prints keys with their values as readable JSON or YAML",
     .example = "etcdctl export config/ > config.json\n"
                "etcdctl export config/ --values-as-json\n"
                "etcdctl export --yaml --rev=1234 > store.yaml",
     .long_text = export_long,
     FLAGS(export_flags),
     .run = ctl__export_run},
    {.name = "import",
     .group = GROUP_STORED,
     .is_extra = true,
     .use = "import [options] [file]",
     .summary = "Writes the keys of an export that differ from what is there",
     .example = "etcdctl import --dry-run config.json\n"
                "etcdctl import --prune=config/ < config.json",
     .long_text = import_long,
     FLAGS(import_flags),
     .run = ctl__import_run},
    {.name = "version",
     .group = GROUP_TOOLS,
     .use = "version",
     .summary = "Prints the version of this program",
     .example = "etcdctl version",
     .run = ctl__version_run},
    {.name = "lease",
     .group = GROUP_KEYS,
     .use = "lease <subcommand>",
     .summary = "Commands about leases",
     CHILDREN(lease_commands)},
    {.name = "member",
     .group = GROUP_CLUSTER,
     .use = "member <subcommand>",
     .summary = "Commands about members",
     CHILDREN(member_commands)},
    {.name = "snapshot",
     .group = GROUP_CLUSTER,
     .use = "snapshot <subcommand>",
     .summary = "Commands about snapshots",
     CHILDREN(snapshot_commands)},
    {.name = "migrate",
     .use = "migrate [options]",
     .summary = "Copies keys of the v2 API into the v3 store of a stopped member",
     .example = "etcdctl migrate --data-dir /var/lib/etcd",
     .long_text = migrate_long,
     FLAGS(migrate_flags),
     .check_args = ctl__migrate_args,
     .run = ctl__migrate_run,
     .is_hidden = true}, /* 3.6 has none: its suggestions stay what they are */
    {.name = "make-mirror",
     .group = GROUP_TOOLS,
     .use = "make-mirror [options] <destination>",
     .summary = "Copies keys to another cluster as they change",
     .example = "etcdctl make-mirror --prefix config/ 10.0.1.1:2379",
     .long_text = mirror_long,
     FLAGS(mirror_flags),
     .run = ctl__make_mirror_run},
    {.name = "lock",
     .group = GROUP_CONCURRENCY,
     .use = "lock <lockname> [exec-command arg1 arg2 ...]",
     .summary = "Acquires a named lock",
     .example = "etcdctl lock nightly -- ./backup.sh --all",
     .long_text = lock_long,
     FLAGS(lock_flags),
     .run = ctl__lock_run},
    {.name = "elect",
     .group = GROUP_CONCURRENCY,
     .use = "elect <election-name> [proposal]",
     .summary = "Takes part in an election, or watches it",
     .example = "etcdctl elect scheduler host1\n"
                "etcdctl elect scheduler --listen",
     .long_text = elect_long,
     FLAGS(elect_flags),
     .run = ctl__elect_run},
    {.name = "auth",
     .group = GROUP_AUTH,
     .use = "auth <enable or disable>",
     .summary = "Commands about authentication",
     CHILDREN(auth_commands)},
    {.name = "user",
     .group = GROUP_AUTH,
     .use = "user <subcommand>",
     .summary = "Commands about users",
     CHILDREN(user_commands)},
    {.name = "role",
     .group = GROUP_AUTH,
     .use = "role <subcommand>",
     .summary = "Commands about roles",
     CHILDREN(role_commands)},
    {.name = "check",
     .group = GROUP_TOOLS,
     .use = "check <subcommand>",
     .summary = "Commands that measure a cluster",
     CHILDREN(check_commands)},
    {.name = "completion",
     .group = GROUP_TOOLS,
     .use = "completion [bash|zsh|fish|powershell]",
     .summary = "Prints a completion script for a shell",
     .example = "source <(etcdctl completion bash)",
     .long_text = completion_long,
     .words = shells,
     .check_args = ctl__completion_args,
     .run = ctl__completion_run,
     .use_is_complete = true},
    {.name = "downgrade",
     .group = GROUP_CLUSTER,
     .use = "downgrade <TARGET_VERSION>",
     .summary = "Commands about downgrades",
     CHILDREN(downgrade_commands)},
    {.name = "options",
     .group = GROUP_TOOLS,
     .use = "options",
     .summary = "Lists the flags that every command takes",
     .example = "etcdctl options",
     .run = ctl__options_run},
    {.name = "help",
     .group = GROUP_TOOLS,
     .use = "help [command]",
     .summary = "Prints help about a command",
     .example = "etcdctl help get",
     .run = command_help_run},
    {.name = "__complete",
     .use = "__complete [words]",
     .summary = "Answers the completion scripts",
     .run = command_complete_run,
     .is_hidden = true,
     .flags_are_raw = true},
};

const struct command ctl__root = {
    .name = "etcdctl",
    .use = "etcdctl",
    .summary = "The command line client of etcd.",
    .groups = groups,
    .shared_flags_command = "options",
    .shared_flags = ctl__global_flags,
    .shared_flag_count = CTL_GLOBAL_FLAGS,
    CHILDREN(commands),
};
