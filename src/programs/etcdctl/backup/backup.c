/* The commands below `etcdctl backup`. */
#include "programs/etcdctl/commands.h"

#include "programs/common/outcome.h"
#include "programs/etcdctl/backup/backup_commands.h"

static const struct pflag_spec backup_run_flags[] = {
    {"compress", 0, PFLAG_BOOL, "false", "compress new snapshots with gzip, as *.db.gz", NULL},
    {"delete-sent", 0, PFLAG_BOOL, "false",
     "delete local backup files after --exec has uploaded them, except the newest snapshot and the "
     "newest change file",
     NULL},
    {"exec", 0, PFLAG_NONEMPTY, "",
     "shell command to upload each finished backup file; {} is replaced by the file's path, {name} "
     "by its name",
     NULL},
    {"exec-timeout", 0, PFLAG_INTERVAL, "5m",
     "timeout after which the --exec command is killed and retried; 4 seconds are added per MB of "
     "the uploaded file",
     NULL},
    {"flush-interval", 0, PFLAG_STRING, "1s",
     "maximum time that changes are buffered before they are saved to a backup file", NULL},
    {"initial-max-size", 0, PFLAG_SIZE, "0",
     "default of --max-size, unless the directory already holds a backup without a size budget",
     NULL},
    {"keep", 0, PFLAG_STRING, "24h",
     "retention period for point-in-time recovery to any revision, or 'forever' (0: forever, too)",
     NULL},
    {"keep-daily", 0, PFLAG_STRING, "90d",
     "retention period of daily snapshots, or 'forever' (0: keep none beyond --keep)", NULL},
    {"keep-hourly", 0, PFLAG_STRING, "7d",
     "retention period of hourly snapshots, or 'forever' (0: keep none beyond --keep)", NULL},
    {"listen-metrics", 0, PFLAG_STRING, "",
     "listen address for Prometheus metrics, such as 127.0.0.1:2390", NULL},
    {"max-size", 0, PFLAG_SIZE, "0",
     "size budget, such as 50GB; it costs revisions and hourly snapshots first, and daily ones "
     "only after three days' notice (0: none)",
     NULL},
    {"snapshot-interval", 0, PFLAG_INTERVAL, "1h", "interval between snapshots", NULL},
    {"to", 0, PFLAG_STRING, "", "local backup directory; it is created if necessary", NULL},
};
static const char backup_run_long[] =
    "Takes periodic snapshots and records every change in between, until it is stopped. After a\n"
    "restart or a reconnect it verifies that the cluster continues the recorded history. If the\n"
    "cluster was restored or rebuilt, it starts a new timeline. If the cluster has compacted "
    "changes\n"
    "that are not recorded, it takes a new snapshot, and `backup list` shows the gap. With\n"
    "authentication enabled, it needs a user with the root role. Keys of the v2 API are not "
    "included.\n"
    "\n"
    "Retention periods take the units m (minutes), h, d, w, M or mo (30 days) and y (365 days).\n"
    "When space is short, snapshots that the remaining files can reproduce are deleted early.\n"
    "\n"
    "The --exec command gets one file at a time, in the order in which a restore needs them,\n"
    "and is retried until it succeeds. Only a full volume deletes a file before its upload.\n"
    "A larger --flush-interval produces fewer files. The files are not encrypted, and contain\n"
    "every value.";
static const struct pflag_spec backup_status_flags[] = {
    {"older-than", 0, PFLAG_INTERVAL, "5m",
     "exit with status 1 if the backup, or its off-site copy, is older than this", NULL},
};
static const struct pflag_spec backup_verify_flags[] = {
    OUTCOME_ACCEPT_FLAG,
    {"cluster", 0, PFLAG_BOOL, "false",
     "also compare the backup's latest revision with the same revision in the cluster at "
     "--endpoints",
     NULL},
};
static const char backup_verify_long[] =
    "Reads all files, restores every timeline and snapshot to a temporary directory ($TMPDIR or\n"
    "/var/tmp), and compares the history with the HashKV values recorded from the cluster. Prints\n"
    "one line per problem, and exits with status 1 if there is any. After status 0, every "
    "revision\n"
    "that `backup list` shows can be restored, and so can the newest state without --timeline.";
static const struct command backup_commands[] = {
    {.name = "list",
     .use = "list <directory>",
     .summary = "Lists the time ranges that a backup can restore",
     .example = "etcdctl backup list /var/lib/etcd-backup",
     .long_text =
         "Each line is a period in which every revision can be restored, or a single snapshot.\n"
         "\"missing\" names revisions that were compacted before they were recorded, or whose file "
         "is lost.",
     .run = ctl__backup_list_run},
    {.name = "run",
     .use = "run --to=<directory> [options]",
     .summary = "Runs a continuous backup for point-in-time recovery",
     .example = "etcdctl backup run --to=/var/lib/etcd-backup\n"
                "etcdctl backup run --to=/var/lib/etcd-backup --exec='./encrypt-and-upload {}'",
     .long_text = backup_run_long,
     FLAGS(backup_run_flags),
     .run = ctl__backup_run_run},
    {.name = "status",
     .use = "status <directory> [options]",
     .summary = "Prints how up to date a continuous backup is, and its current errors",
     .example = "etcdctl backup status /var/lib/etcd-backup --older-than=1m",
     FLAGS(backup_status_flags),
     .run = ctl__backup_status_run},
    {.name = "verify",
     .use = "verify [options] <directory>",
     .summary = "Verifies that a backup is restorable and matches the cluster's history",
     .example = "etcdctl backup verify /var/lib/etcd-backup",
     .long_text = backup_verify_long,
     FLAGS(backup_verify_flags),
     .run = ctl__backup_verify_run},
};

const struct command ctl__backup_command = {
    .name = "backup",
    .group = GROUP_STORED,
    .is_extra = true,
    .use = "backup <subcommand>",
    .surplus = COMMAND_SURPLUS_REFUSED,
    .summary = "Manages continuous backups for point-in-time recovery",
    CHILDREN(backup_commands),
};
