/* The v2 commands, flags and help texts, worded as upstream because scripts depend on them. */
#include "programs/etcdctl_v2/ctl2_priv.h"

#include "cli/command.h"

#define FLAGS(list) .flags = (list), .flag_count = ARRAY_LEN(list)
#define CHILDREN(list) .children = (list), .child_count = ARRAY_LEN(list)

#define TTL_FLAG {"ttl", URFAVE_INT, NULL, "key time-to-live in seconds"}
#define SORT_FLAG {"sort", URFAVE_BOOL, NULL, "returns result in sorted order"}
#define QUORUM_FLAG {"quorum, q", URFAVE_BOOL, NULL, "require quorum for get request"}
#define AFTER_FLAG {"after-index", URFAVE_INT, NULL, "watch after the given index"}

static const struct urfave_flag global_flags[] = {
    {"debug", URFAVE_BOOL, NULL, "output cURL commands which can be used to reproduce the request"},
    {"no-sync", URFAVE_BOOL, NULL, "don't synchronize cluster information before sending request"},
    {"output, o", URFAVE_STRING, "simple",
     "output response in the given format (`simple`, `extended` or `json`)"},
    {"discovery-srv, D", URFAVE_STRING, NULL,
     "domain name to query for SRV records describing cluster endpoints"},
    {"insecure-discovery", URFAVE_BOOL, NULL,
     "accept insecure SRV records describing cluster endpoints"},
    {"peers, C", URFAVE_STRING, NULL, "DEPRECATED - \"--endpoints\" should be used instead"},
    {"endpoint", URFAVE_STRING, NULL, "DEPRECATED - \"--endpoints\" should be used instead"},
    {"endpoints", URFAVE_STRING, NULL,
     "a comma-delimited list of machine addresses in the cluster (default: "
     "\"http://127.0.0.1:2379,http://127.0.0.1:4001\")"},
    {"cert-file", URFAVE_STRING, NULL, "identify HTTPS client using this SSL certificate file"},
    {"key-file", URFAVE_STRING, NULL, "identify HTTPS client using this SSL key file"},
    {"ca-file", URFAVE_STRING, NULL,
     "verify certificates of HTTPS-enabled servers using this CA bundle"},
    {"username, u", URFAVE_STRING, NULL,
     "provide username[:password] and prompt if password is not supplied."},
    {"timeout", URFAVE_DURATION, "2s", "connection timeout per request"},
    {"total-timeout", URFAVE_DURATION, "5s", "timeout for the command execution (except watch)"},
};

static const struct urfave_flag backup_flags[] = {
    {"data-dir", URFAVE_STRING, NULL, "Path to the etcd data dir"},
    {"wal-dir", URFAVE_STRING, NULL, "Path to the etcd wal dir"},
    {"backup-dir", URFAVE_STRING, NULL, "Path to the backup dir"},
    {"backup-wal-dir", URFAVE_STRING, NULL, "Path to the backup wal dir"},
    {"with-v3", URFAVE_BOOL, NULL, "Backup v3 backend data"},
};
static const struct urfave_flag health_flags[] = {
    {"forever, f", URFAVE_BOOL, NULL, "forever check the health every 10 second until CTRL+C"},
};
static const struct urfave_flag mk_flags[] = {
    {"in-order", URFAVE_BOOL, NULL, "create in-order key under directory <key>"},
    TTL_FLAG,
};
static const struct urfave_flag ttl_flags[] = {TTL_FLAG};
static const struct urfave_flag rm_flags[] = {
    {"dir", URFAVE_BOOL, NULL, "removes the key if it is an empty directory or a key-value pair"},
    {"recursive, r", URFAVE_BOOL, NULL, "removes the key and all child keys(if it is a directory)"},
    {"with-value", URFAVE_STRING, NULL, "previous value"},
    {"with-index", URFAVE_INT, NULL, "previous index"},
};
static const struct urfave_flag get_flags[] = {SORT_FLAG, QUORUM_FLAG};
static const struct urfave_flag ls_flags[] = {
    SORT_FLAG,
    {"recursive, r", URFAVE_BOOL, NULL, "returns all key names recursively for the given path"},
    {"p", URFAVE_BOOL, NULL, "append slash (/) to directories"},
    QUORUM_FLAG,
};
static const struct urfave_flag set_flags[] = {
    TTL_FLAG,
    {"swap-with-value", URFAVE_STRING, NULL, "previous value"},
    {"swap-with-index", URFAVE_INT, NULL, "previous index"},
};
static const struct urfave_flag watch_flags[] = {
    {"forever, f", URFAVE_BOOL, NULL, "forever watch a key until CTRL+C"},
    AFTER_FLAG,
    {"recursive, r", URFAVE_BOOL, NULL, "returns all values for key and child keys"},
};
static const struct urfave_flag exec_watch_flags[] = {
    AFTER_FLAG,
    {"recursive, r", URFAVE_BOOL, NULL, "watch all values for key and child keys"},
};
static const struct urfave_flag roles_flags[] = {
    {"roles", URFAVE_STRINGS, NULL, "List of roles to grant or revoke"},
};
static const struct urfave_flag grant_flags[] = {
    {"path", URFAVE_STRING, NULL, "Path granted for the role to access"},
    {"read", URFAVE_BOOL, NULL, "Grant read-only access"},
    {"write", URFAVE_BOOL, NULL, "Grant write-only access"},
    {"readwrite, rw", URFAVE_BOOL, NULL, "Grant read-write access"},
};
static const struct urfave_flag revoke_flags[] = {
    {"path", URFAVE_STRING, NULL, "Path revoked for the role to access"},
    {"read", URFAVE_BOOL, NULL, "Revoke read access"},
    {"write", URFAVE_BOOL, NULL, "Revoke write access"},
    {"readwrite, rw", URFAVE_BOOL, NULL, "Revoke read-write access"},
};

#define USES_ARGS(count) .ignores_surplus = true, .args_used = (count)

static const struct urfave_command member_commands[] = {
    {.name = "list",
     .usage = "enumerate existing cluster members",
     .args_usage = " ",
     .run = ctl2__member_list_run},
    {.name = "add",
     .usage = "add a new member to the etcd cluster",
     .args_usage = "<name> <peerURL>",
     .run = ctl2__member_add_run},
    {.name = "remove",
     .usage = "remove an existing member from the etcd cluster",
     .args_usage = "<memberID>",
     .run = ctl2__member_remove_run},
    {.name = "update",
     .usage = "update an existing member in the etcd cluster",
     .args_usage = "<memberID> <peerURLs>",
     .run = ctl2__member_update_run},
};

static const struct urfave_command user_commands[] = {
    {.name = "add",
     .usage = "add a new user for the etcd cluster",
     .args_usage = "<user>",
     .run = ctl2__user_add_run},
    {.name = "get",
     .usage = "get details for a user",
     .args_usage = "<user>",
     .run = ctl2__user_get_run},
    {.name = "list",
     .usage = "list all current users",
     .args_usage = "<user>",
     .run = ctl2__user_list_run},
    {.name = "remove",
     .usage = "remove a user for the etcd cluster",
     .args_usage = "<user>",
     .run = ctl2__user_remove_run},
    {.name = "grant",
     .usage = "grant roles to an etcd user",
     .args_usage = "<user>",
     FLAGS(roles_flags),
     .run = ctl2__user_grant_run},
    {.name = "revoke",
     .usage = "revoke roles for an etcd user",
     .args_usage = "<user>",
     FLAGS(roles_flags),
     .run = ctl2__user_revoke_run},
    {.name = "passwd",
     .usage = "change password for a user",
     .args_usage = "<user>",
     .run = ctl2__user_passwd_run},
};

static const struct urfave_command role_commands[] = {
    {.name = "add",
     .usage = "add a new role for the etcd cluster",
     .args_usage = "<role> ",
     .run = ctl2__role_add_run},
    {.name = "get",
     .usage = "get details for a role",
     .args_usage = "<role>",
     .run = ctl2__role_get_run},
    {.name = "list", .usage = "list all roles", .args_usage = " ", .run = ctl2__role_list_run},
    {.name = "remove",
     .usage = "remove a role from the etcd cluster",
     .args_usage = "<role>",
     .run = ctl2__role_remove_run},
    {.name = "grant",
     .usage = "grant path matches to an etcd role",
     .args_usage = "<role>",
     FLAGS(grant_flags),
     .run = ctl2__role_grant_run},
    {.name = "revoke",
     .usage = "revoke path matches for an etcd role",
     .args_usage = "<role>",
     FLAGS(revoke_flags),
     .run = ctl2__role_revoke_run},
};

static const struct urfave_command auth_commands[] = {
    {.name = "enable",
     .usage = "enable auth access controls",
     .args_usage = " ",
     .run = ctl2__auth_enable_run},
    {.name = "disable",
     .usage = "disable auth access controls",
     .args_usage = " ",
     .run = ctl2__auth_disable_run},
};

static const struct urfave_command commands[] = {
    {.name = "backup",
     .usage = "backup an etcd directory",
     .args_usage = " ",
     FLAGS(backup_flags),
     USES_ARGS(0),
     .run = ctl2__backup_run},
    {.name = "cluster-health",
     .usage = "check the health of the etcd cluster",
     .args_usage = " ",
     FLAGS(health_flags),
     USES_ARGS(0),
     .run = ctl2__cluster_health_run},
    {.name = "mk",
     .usage = "make a new key with a given value",
     .args_usage = "<key> <value>",
     FLAGS(mk_flags),
     .run = ctl2__mk_run},
    {.name = "mkdir",
     .usage = "make a new directory",
     .args_usage = "<key>",
     FLAGS(ttl_flags),
     USES_ARGS(1),
     .run = ctl2__mkdir_run},
    {.name = "rm",
     .usage = "remove a key or a directory",
     .args_usage = "<key>",
     FLAGS(rm_flags),
     USES_ARGS(1),
     .run = ctl2__rm_run},
    {.name = "rmdir",
     .usage = "removes the key if it is an empty directory or a key-value pair",
     .args_usage = "<key>",
     USES_ARGS(1),
     .run = ctl2__rmdir_run},
    {.name = "get",
     .usage = "retrieve the value of a key",
     .args_usage = "<key>",
     FLAGS(get_flags),
     USES_ARGS(1),
     .run = ctl2__get_run},
    {.name = "ls",
     .usage = "retrieve a directory",
     .args_usage = "[key]",
     FLAGS(ls_flags),
     USES_ARGS(1),
     .run = ctl2__ls_run},
    {.name = "set",
     .usage = "set the value of a key",
     .args_usage = "<key> <value>",
     .description = "Set sets the value of a key.\n\n   When <value> begins with '-', <value> is "
                    "interpreted as a flag.\n   Insert '--' for workaround:\n\n   $ set -- <key> "
                    "<value>",
     FLAGS(set_flags),
     .run = ctl2__set_run},
    {.name = "setdir",
     .usage = "create a new directory or update an existing directory TTL",
     .args_usage = "<key>",
     FLAGS(ttl_flags),
     USES_ARGS(1),
     .run = ctl2__setdir_run},
    {.name = "update",
     .usage = "update an existing key with a given value",
     .args_usage = "<key> <value>",
     FLAGS(ttl_flags),
     .run = ctl2__update_run},
    {.name = "updatedir",
     .usage = "update an existing directory",
     .args_usage = "<key> <value>",
     FLAGS(ttl_flags),
     USES_ARGS(1),
     .run = ctl2__updatedir_run},
    {.name = "watch",
     .usage = "watch a key for changes",
     .args_usage = "<key>",
     FLAGS(watch_flags),
     USES_ARGS(1),
     .run = ctl2__watch_run},
    {.name = "exec-watch",
     .usage = "watch a key for changes and exec an executable",
     .args_usage = "<key> <command> [args...]",
     FLAGS(exec_watch_flags),
     .run = ctl2__exec_watch_run},
    {.name = "member",
     .usage = "member add, remove and list subcommands",
     CHILDREN(member_commands)},
    {.name = "user", .usage = "user add, grant and revoke subcommands", CHILDREN(user_commands)},
    {.name = "role", .usage = "role add, grant and revoke subcommands", CHILDREN(role_commands)},
    {.name = "auth", .usage = "overall auth controls", CHILDREN(auth_commands)},
};

const struct urfave_program ctl2__program = {
    .name = "etcdctl",
    .usage = "A simple command line client for etcd.",
    .version = CLI_VERSION,
    .version_text = "etcdctl version: " CLI_VERSION "\nAPI version: 2\n",
    FLAGS(global_flags),
    .commands = commands,
    .command_count = ARRAY_LEN(commands),
};
