/* Has a watch been told what happened? Upstream's rules, with the history as witness:
 *
 *   filter        only what was asked for
 *   ordered       by revision and place in it
 *   unique        nothing twice
 *   atomic        a revision at once
 *   bookmarkable  no event at or below the revision in a response's header follows that response;
 *                 upstream promises this only for progress notifications
 *   resumable     a lost connection makes no difference
 *   reliable      nothing is left out
 *   prev_kv       what was there before
 *   is_create     a pair says whether it is new
 *
 * Since all events are known, these are one: the next event is always the next one of the
 * history. */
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
    /* The next thing to tell is not before this change. Revision 0: it begins behind the revision
     * at which the watch is created. */
    int64_t revision;
    uint32_t sub;
    uint64_t told; /* events so far */
};

/* `compact_asked`: the highest revision that a client has asked to have compacted. */
void check_watch_response(struct check_watch *watch, const Etcdserverpb__WatchResponse *response,
                          int64_t compact_asked);
/* The next event it has to be told; NULL: it has been told all. */
const struct history_change *check_watch_next(struct check_watch *watch);

#endif
