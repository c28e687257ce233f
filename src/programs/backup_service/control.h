/* The state machine of the backup service, as service.c uses it. */
#ifndef BACKUP_SERVICE_CONTROL_H
#define BACKUP_SERVICE_CONTROL_H

#include "programs/backup_service/context.h"
#include "programs/backup_service/resume.h"

/* The life cycle. The service passes through every phase, in this order. */
enum backup_phase {
    PHASE_OPENED,
    PHASE_RUNNING,
    PHASE_VERIFYING, /* Held changes get their proof. Recording continues meanwhile. */
    PHASE_FLUSHING,  /* The watch has ended, and the last change files are written. */
    PHASE_UPLOADING, /* --exec gets the remaining files. */
    PHASE_ABORTING,  /* The command of --exec has to exit. */
    PHASE_REPORTING, /* status.json is written for the last time. */
    PHASE_STOPPED,
};

struct backup_service {
    struct backup backup;
    struct file *lock;

    struct follower *follower;
    struct prover *prover;
    struct recorder *recorder;
    struct probes *probes;
    struct snapshots *snapshots;
    struct upkeep *upkeep;
    struct hook_runner *hook_runner;
    struct reporter *reporter;

    /* Where recording continues in BACKUP_IDLE. */
    struct backup_resume resume;
    struct errbuf new_timeline_reason; /* resume.new_timeline_reason may point here */
    uint64_t inode;                    /* of the directory */
    int64_t recorded_at_poll; /* the newest recorded revision when the last poll was sent */

    /* Proofs. */
    uint64_t term;        /* of the last response; 0: not known */
    uint64_t proven_term; /* at the last proof; 0: there was none */
    bool may_be_restored; /* The current proof follows a reconnect without a higher term. */
    mono_ns proof_ended;  /* when the last proof succeeded */
    mono_ns audit_due;    /* No audit starts before this time. */

    /* Coverage: the recorder has received all changes up to `reached`. It becomes status.covered once they can be
     * restored. */
    struct changefile_point reached; /* revision 0: none is pending */
    bool has_covered;                /* status.covered has advanced since recording began */

    /* Shutdown. */
    enum backup_phase phase;
    bool has_failed;
    bool is_out_of_time; /* the shutdown's deadline has passed, or a second signal came */
    mono_ns verify_deadline;
    struct timer stop;
};

/* Enters PHASE_RUNNING in BACKUP_IDLE. All parts must exist. */
void control_start(struct backup_service *service);
/* Reports an error that is not retried. The next backup_service_step() begins the shutdown. */
void control_fail(struct backup_service *service, const char *message);

#endif
