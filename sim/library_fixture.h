/* For tests: applications that use the real client code with default settings, and check its guarantees.
 *
 *  1. While a majority is reachable, reads, releases and free locks finish within seconds. No write applies twice.
 *  2. Without a restore, no watch ends, and no lock fails while its session lives. Long sessions live.
 *  3. The key of a held lock exists, and in the end no other lock key does.
 *  4. Whoever gets a lock is alone with it: all other holders have released it, or know that their session is lost.
 *  5. A watch has no gap, and in the end it has delivered the last write.
 *
 * The first check that fails leaves its message in `failure`. */
#ifndef SIM_LIBRARY_FIXTURE_H
#define SIM_LIBRARY_FIXTURE_H

#include "cluster_fixture.h"

#include "client/lock/contender.h"
#include "client/lock/session.h"

enum { MEMBERS = 3, CLAIMS = 4, WATCHES = 4, WRITES_MAX = 8192 };
enum { APP_LONG_SESSION, APP_SHORT_SESSION, APP_ONE_ENDPOINT, APPS };

struct app_claim {
    struct app *app;
    struct client_contender *contender;
    enum { CLAIM_FREE, CLAIM_TRYING, CLAIM_WAITING, CLAIM_HELD, CLAIM_RELEASING } state;
    mono_ns since;
    int64_t lease;
    uint64_t thread;
    char name[8];
};

struct app_watch {
    struct app *app;
    struct client_watcher *watcher;
    struct client_watch *watch;
    int64_t version; /* of the last event; 0: none */
    mono_ns heard_at;
};

struct app {
    struct site *site;
    unsigned number;
    struct sim_host *host;
    struct sim_rng rng;
    struct client *client;
    struct client_keeper *keeper;
    struct client_session *session;
    int64_t lease; /* 0: no session is ready */
    struct app_claim claims[CLAIMS];
    struct app_watch watches[WATCHES];
    mono_ns read_since; /* 0: no read is in flight */
    bool keeps_locks;   /* It releases none while its session lives. */
};

struct site {
    struct cluster cluster;
    struct app apps[APPS];
    mono_ns available_since; /* to all applications with several endpoints; UINT64_MAX: not now */
    bool is_restoring;       /* Objects may end, and the applications change nothing. */
    bool is_finishing;       /* The applications take no more locks. */
    bool is_eager;           /* A claim starts as soon as it is free. */
    unsigned write_count;
    int64_t applied_at[WRITES_MAX]; /* the revision of each write that a watch has delivered */
    unsigned locks;
    unsigned lost_sessions;
    unsigned ended_watches;
    struct errbuf failure;
};

/* Starts the applications of an open cluster. They log in as root, if the cluster requires it. */
void site_start(struct site *site);
/* Runs for `ns`, or until a check has failed. */
void site_run(struct site *site, uint64_t ns);
void site_write(struct site *site, struct app *app);
/* Makes the final checks on a healthy cluster, and frees it. */
void site_finish(struct site *site);

#endif
