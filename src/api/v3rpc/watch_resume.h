/* Follows where clientv3 would resume each watcher of one stream, given the responses that it has been sent.
 *
 * Embed it; all zero tracks nothing, and never resumes. Threads: loop thread only. */
#ifndef API_V3RPC_WATCH_RESUME_H
#define API_V3RPC_WATCH_RESUME_H

#include "state/watch/watch.h"

/* A stream with more watchers is no longer tracked, which bounds the memory and the cost per response. */
#define WATCH_RESUME_WATCHERS_MAX 64

enum watch_resumer {
    WATCH_RESUMER_NONE,
    /* It resumes a watch without a start revision at the revision of "created", whose events precede the watch. */
    WATCH_RESUMER_CLIENTV3,
    /* Some releases before 3.6 also resume at the revision of a progress notification. */
    WATCH_RESUMER_OLD_CLIENTV3,
};

struct watch_resume {
    enum watch_resumer client; /* Set it before the first watcher is created. */
    uint32_t count;
    struct watch_position *positions;
};

void watch_resume_fini(struct watch_resume *resume);

/* One call per response. `revision` is that of its header, or for events that of the last one. */
void watch_resume_created(struct watch_resume *resume, watch_id id, int64_t start_revision,
                          int64_t revision);
void watch_resume_events(struct watch_resume *resume, watch_id id, int64_t revision);
void watch_resume_progress(struct watch_resume *resume, watch_id id, int64_t revision);
void watch_resume_canceled(struct watch_resume *resume, watch_id id);

/* Returns true if every watcher would resume above the revision `compacted`, and get no event that is not new. */
bool watch_resume_is_seamless(const struct watch_resume *resume, int64_t compacted);

#endif
