/* The service of `etcdctl backup run`: keeps a backup directory (docs/internals/formats/backup.md) up to date.
 *
 *     TRY(backup_service_open(env, loop, &options, &service, why));
 *     backup_service_start(service, &client);
 *     while (backup_service_step(service)) {
 *         loop_turn(loop, true);          // A signal handler calls backup_service_stop().
 *     }
 *     backup_service_close(&service);
 *
 * Invariant: every file of a timeline comes from one history. Nothing that arrives after a reconnect is stored
 * before a proof has succeeded. A gRPC proxy hides reconnects, so through one, every file is held until a proof
 * that covers it has succeeded. control.c describes the states and the parts.
 *
 * Ownership: everything that the options point to is borrowed until backup_service_close().
 * Threads:   the loop's; files are written, synced, merged and hashed on others.
 * Failure:   every step is retried while the cluster is unreachable or the disk is full. Other errors go to
 *            on_error(), and stop the service. */
#ifndef BACKUP_SERVICE_BACKUP_SERVICE_H
#define BACKUP_SERVICE_BACKUP_SERVICE_H

#include "backup/retention.h"
#include "backup/status.h"
#include "cli/terminal.h"
#include "client/client.h"

struct backup_service;

struct backup_service_options {
    const char *path;     /* of the directory */
    uint64_t flush_ns;    /* Changes are buffered for at most this long. */
    uint64_t snapshot_ns; /* between two snapshots */
    struct retention retention;
    bool compresses;          /* new snapshots */
    uint64_t max_size;        /* the size budget in bytes; 0: none */
    bool is_max_size_initial; /* It does not apply to an existing backup that had no budget. */
    int64_t (*free_bytes)(void *ctx, const char *path); /* on any thread; -1: not known */
    const char *metrics_address;                        /* "": no metrics are served */
    const struct log *log;
    /* The client's TLS settings, for the HTTP request that looks for keys of the v2 API. */
    struct tls_options tls;
    bool wants_tls;
    /* Uploads. Without a hook, the other fields are not used. */
    const char *hook; /* a shell command; "": none */
    uint64_t hook_timeout_ns;
    bool deletes_sent;
    const struct terminal *terminal; /* runs the command */
    const char *const *environment;
    /* Gets each error that is not retried. A failed shutdown can add a second one. */
    void (*on_error)(void *ctx, const char *message);
    void *ctx;
};

/* Creates, locks and reads the directory. Returns ERR_LOCKED if another service uses it, or an error of the disk. */
FALLIBLE backup_service_open(struct env *env, struct loop *loop,
                             const struct backup_service_options *options,
                             struct backup_service **out, struct errbuf *why);
/* The service must have stopped, or never have started. Sets *service to NULL; safe on NULL. */
void backup_service_close(struct backup_service **service);

/* Takes the client, which must not have been used yet, and sets *client to NULL. */
void backup_service_start(struct backup_service *service, struct client **client);
/* Begins the shutdown, which takes at most about ten seconds. A call during the shutdown ends its waiting. */
void backup_service_stop(struct backup_service *service);
/* Call this before each event-loop iteration. It returns false when the service has stopped. */
bool backup_service_step(struct backup_service *service);

/* Appends a few sentences for the operator. */
void backup_space_describe(const struct backup_space *space, struct buf *out);

#endif
