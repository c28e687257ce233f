/* What etcdutl's commands share, some of them with etcdctl. */
#ifndef CTL_UTL_UTL_PRIV_H
#define CTL_UTL_UTL_PRIV_H

#include "programs/common/ctl.h"
#include "programs/common/restore_point.h"

/* etcdutl's only global flag into the printer; the loggers as etcdutl's. CTL_OK, or an exit code
 * after the error has been printed. */
int utl__setup(struct ctl *ctl, const struct command_call *call);

#define UTL_RESTORE_FLAGS 16
extern const struct pflag_spec utl__restore_flags[UTL_RESTORE_FLAGS];
extern const char utl__restore_long[];
/* The work of `snapshot restore`, of both programs. */
int utl__restore(struct ctl *ctl, const struct command_call *call);
/* Restores a snapshot file or a backup directory, and reports the result. */
struct restore_options;
int utl__restore_from(struct ctl *ctl, const struct command_call *call, const char *source,
                      const struct restore_options *options);
/* Returns the state of a backup that --timeline, --to-revision, --to-time and --accept-older-users select. */
struct restore_point_request utl__restore_wish(const struct pflag_set *flags,
                                               const char *directory);
/* The work of `snapshot status`; etcdutl 3.6 tells the storage version too. */
int utl__status(struct ctl *ctl, const struct command_call *call, bool with_version);

/* Draws a `struct progress`, and takes it away when all is done. */
void utl__show_progress(void *ctx, uint64_t done, uint64_t total);

/* The database of a member that may still be running, and how long to wait for it: --timeout.
 *
 *     do {
 *         err = open(path, ...);
 *     } while (utl__lock_is_awaited(&lock, err, &why)); */
struct utl_lock {
    struct ctl *ctl;
    const char *path;
    mono_ns began;
    uint64_t timeout_ns; /* 0: for ever */
    bool has_said;       /* that it waits */
};
struct utl_lock utl__lock(struct ctl *ctl, const struct command_call *call, const char *path);
/* After ERR_LOCKED, while there is time: pauses and says true. When there is none, `why` gets the
 * sentence for ERR_LOCKED. */
bool utl__lock_is_awaited(struct utl_lock *lock, enum err err, struct errbuf *why);

/* ERR_INVALID with cobra's sentence unless all these flags, up to NULL, are given. */
FALLIBLE utl__need_flags(const struct command_call *call, const char *const *names,
                         struct buf *why);

/* Requires the flag --data-dir. */
command_args_fn utl__needs_data_dir;

extern const struct advisor utl__advisor;
/* Flags that users copy from the server's command line to `snapshot restore`, which etcdctl has too. */
#define UTL_SERVER_FLAGS                                                                           \
    "--initial-cluster-state --listen-client-urls --listen-peer-urls --advertise-client-urls"
#define UTL_SERVER_FLAGS_ADVICE                                                                    \
    "Omit it: that flag is for etcd, when you start the restored member."

#define COMMAND(name) extern const struct command utl__##name##_command;
#include "programs/etcdutl/commands.def"
#undef COMMAND

/* If the file is gzip, decompresses it into a temporary directory and replaces *path. Call the second function
 * afterwards, also after an error. */
FALLIBLE utl__decompress(struct ctl *ctl, const char **path, struct errbuf *why);
void utl__remove_decompressed(struct ctl *ctl);

#endif
