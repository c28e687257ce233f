/* Helpers for all parts of the backup service: reporting events, reading the clock, and recording failures. */
#include "programs/backup_service/context.h"

/* If the wall clock moves this far against the monotonic one, it was stepped. NTP slews it by far less between two
 * readings. */
#define CLOCK_STEP_MS 2000

void backup__report(struct backup *backup, struct backup_event event)
{
    backup->on_event(backup, &event);
}

void backup__signal(struct backup *backup, enum backup_event_kind kind)
{
    backup__report(backup, (struct backup_event){.kind = kind});
}

int64_t backup__now(struct backup *backup)
{
    struct env *env = backup->env;
    mono_ns mono = env_now_mono(env);
    int64_t now = env_now_wall(env) / (int64_t)NS_PER_MS;
    int64_t offset = now - (int64_t)(mono / NS_PER_MS);
    int64_t step = offset - backup->clock_offset_ms;
    if (backup->started == 0) {
        backup->started = mono;
    } else if (step > CLOCK_STEP_MS || step < -CLOCK_STEP_MS) {
        LOG_WARN(backup->log,
                 "the system clock has jumped; the deletion of old backup files is paused as a "
                 "precaution",
                 log_i64("step-seconds", step / 1000));
        backup->clock_steps++;
        backup->stepped = mono;
    }
    backup->clock_offset_ms = offset;
    return now;
}

void backup__set_trouble(struct backup *backup, enum backup_trouble kind, const char *why)
{
    static const char *const recovery_messages[] = {
        [TROUBLE_CLUSTER] = "the cluster is responding again",
        [TROUBLE_WATCH] = "receiving changes again",
        [TROUBLE_PROOF] = "recording has resumed",
        [TROUBLE_AUTH] = "checks for changes of users and roles have resumed",
        [TROUBLE_STATUS] = "writing the status file has resumed",
        [TROUBLE_CHANGES] = "writing changes has resumed",
        [TROUBLE_VOLUME] = "the volume has space again",
        [TROUBLE_SNAPSHOT] = "taking snapshots has resumed",
        [TROUBLE_FOLDER] = "maintenance of the backup directory has resumed",
        [TROUBLE_HOOK] = "the --exec command is succeeding again",
    };
    char **logged = &backup->troubles[kind];
    if (why == NULL && *logged != NULL) {
        LOG_INFO(backup->log, recovery_messages[kind]);
    } else if (why != NULL && (*logged == NULL || strcmp(*logged, why) != 0)) {
        LOG_ERROR(backup->log, "a backup operation failed; retrying", log_error(why));
    }
    char *next = why == NULL ? NULL : mem_strdup(why);
    mem_free(*logged);
    *logged = next;
}
