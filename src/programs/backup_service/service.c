/* Opens the directory of the backup service, and creates and frees its parts. */
#include "programs/backup_service/backup_service.h"

#include "backup/store.h"
#include "client/namespace_probe.h"
#include "programs/backup_service/control.h"
#include "programs/backup_service/follower.h"
#include "programs/backup_service/hook.h"
#include "programs/backup_service/probes.h"
#include "programs/backup_service/prover.h"
#include "programs/backup_service/recorder.h"
#include "programs/backup_service/reporter.h"
#include "programs/backup_service/snapshots.h"
#include "programs/backup_service/upkeep.h"

#define POLL_MIN_NS (50 * NS_PER_MS)
#define POLL_MAX_NS NS_PER_SEC
#define LOCK_NAME "lock"

/* Syncs every parent directory of `path`, so that a power failure cannot lose a new backup directory. Errors are
 * ignored: a directory that the service may not read was not created by it. */
static void sync_ancestors(struct disk *disk, const char *path)
{
    (void)!disk_sync_dir(disk, path[0] == '/' ? "/" : ".", NULL);
    for (const char *end = strchr(path + 1, '/'); end != NULL; end = strchr(end + 1, '/')) {
        char *ancestor = mem_printf("%.*s", (int)(end - path), path);
        (void)!disk_sync_dir(disk, ancestor, NULL);
        mem_free(ancestor);
    }
}

/* Creates and locks the directory, deletes unfinished files, and reads where recording continues. */
static FALLIBLE open_folder(struct backup_service *service, struct errbuf *why)
{
    struct backup *backup = &service->backup;
    struct disk *disk = backup->env->disk;
    const char *path = backup->options.path;
    const char *lock = arena_printf(&backup->arena, "%s/" LOCK_NAME, path);
    ASSERT(path[0] != '\0');
    TRY(disk_mkdir_all(disk, path, 0700, why));
    sync_ancestors(disk, path);
    TRY(disk_open(disk, lock, FILE_READ | FILE_WRITE | FILE_CREATE, &service->lock, why));
    enum err err = file_lock(service->lock, FILE_LOCK_FLOCK_EXCLUSIVE, why);
    if (err == ERR_LOCKED) {
        return errf(why, err, "another `etcdctl backup run` process is already writing to %s",
                    path);
    }
    TRY(err);
    TRY(backup_delete_parts(disk, path, why));
    return backup_resume_read(backup, &service->resume, why);
}

FALLIBLE backup_service_open(struct env *env, struct loop *loop,
                             const struct backup_service_options *options,
                             struct backup_service **out, struct errbuf *why)
{
    struct backup_service *service = NEW(struct backup_service);
    struct backup *backup = &service->backup;
    backup->env = env;
    backup->loop = loop;
    backup->log = options->log;
    backup->options = *options;
    backup->poll_ns =
        options->flush_ns < POLL_MIN_NS ? POLL_MIN_NS : MIN(options->flush_ns, POLL_MAX_NS);
    arena_init(&backup->arena);
    enum err err = open_folder(service, why);
    if (err != ERR_OK) {
        backup_service_close(&service);
        return err;
    }
    backup->status.deletes_sent = options->deletes_sent;
    *out = service;
    return ERR_OK;
}

void backup_service_close(struct backup_service **out)
{
    struct backup_service *service = *out;
    if (service == NULL) {
        return;
    }
    ASSERT(service->phase == PHASE_OPENED || service->phase == PHASE_STOPPED);
    struct backup *backup = &service->backup;
    struct executor *executors[] = {backup->changes_executor, backup->snapshot_executor,
                                    backup->upkeep_executor};
    backup->changes_executor = NULL;
    backup->snapshot_executor = NULL;
    backup->upkeep_executor = NULL;
    for (size_t i = 0; i < ARRAY_LEN(executors); i++) {
        executor_close(&executors[i]); /* waits for its jobs */
    }
    follower_free(&service->follower);
    reporter_free(&service->reporter);
    hook_runner_free(&service->hook_runner);
    upkeep_free(&service->upkeep);
    snapshots_free(&service->snapshots);
    prover_free(&service->prover);
    recorder_free(&service->recorder);
    client_free(&backup->client); /* its remaining calls refer to the probes */
    probes_free(&service->probes);
    for (size_t i = 0; i < TROUBLE_COUNT; i++) {
        mem_free(backup->troubles[i]);
    }
    backup_status_fini(&backup->status);
    arena_fini(&backup->arena);
    file_close(&service->lock);
    mem_free(service);
    *out = NULL;
}

void backup_service_start(struct backup_service *service, struct client **client)
{
    struct backup *backup = &service->backup;
    const char *address = backup->options.metrics_address;
    struct errbuf why = {{0}};
    backup->client = *client;
    *client = NULL;
    /* Avoid gRPC proxies with --namespace: their snapshots contain all keys, but their watch reports only some,
     * under other names. */
    client_avoid_namespaces(backup->client, backup->log);
    backup->changes_executor = env_executor_new(backup->env, "changes", 1);
    backup->snapshot_executor = env_executor_new(backup->env, "snapshots", 1);
    backup->upkeep_executor = env_executor_new(backup->env, "upkeep", 1);
    service->recorder = recorder_new(backup);
    service->prover = prover_new(backup);
    service->probes = probes_new(backup);
    service->snapshots = snapshots_new(backup);
    service->upkeep = upkeep_new(backup);
    service->hook_runner = hook_runner_new(backup);
    service->reporter = reporter_new(backup);
    service->follower = follower_new(backup);
    control_start(service);
    if (address[0] != '\0' && reporter_listen(service->reporter, address, &why) != ERR_OK) {
        err_wrap(&why, ERR_IO, "--listen-metrics");
        control_fail(service, why.text);
    }
}
