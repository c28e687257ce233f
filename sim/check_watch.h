/* Checks the events of a watch against the history. The guarantees are upstream's:
 *
 *   filter        only events that match the request
 *   ordered       by revision, and by position within it
 *   unique        no event twice
 *   atomic        all events of a revision in one response
 *   bookmarkable  no event at or below the revision in a response's header follows that response;
 *                 upstream promises this only for progress notifications
 *   resumable     a lost connection makes no difference
 *   reliable      no event is left out
 *   prev_kv       holds the previous value
 *   is_create     a key-value pair shows whether the key is new
 *
 * Since all events are known, one check covers them all: the next event is always the next one of the history. */
#ifndef SIM_CHECK_WATCH_H
#define SIM_CHECK_WATCH_H

#include "history.h"

#include "rpc.pb-c.h"

struct check_watch {
    const struct history *history;
    struct verdict *verdict;
    const char *who;
    struct slice key;
    struct slice end;
    bool no_put;
    bool no_delete;
    bool prev_kv;
    /* The next event is this change or a later one. Revision 0: the watch starts after the revision at which it is
     * created. */
    int64_t revision;
    uint32_t sub;
    uint64_t delivered; /* events so far */
};

/* `compact_requested`: the highest revision in any client's compaction request. */
void check_watch_response(struct check_watch *watch, const Etcdserverpb__WatchResponse *response,
                          int64_t compact_requested);
/* Returns the next event that the watch must receive, or NULL if it has received all. */
const struct history_change *check_watch_next(struct check_watch *watch);

#endif
