/* GET /ui/members: the members of the cluster and their states, as programs/survey/health.h classifies them.
 *
 *   {"state": "healthy",       "healthy":   there is a leader, and no member is known to have failed
 *                              "degraded":  there is a leader, but a member is down, differs or has no leader,
 *                                           a voter has not started, or a finding is a warning or critical
 *                              "no_leader": no member that responds has a leader
 *    "leader": "7119bf42",     the leader's ID, even if it is unreachable; "" if it is unknown
 *    "isQuorumLost": false,    true only if so many voters are down that the others cannot elect a leader
 *    "isComplete": true,       false if the member list is unavailable, so that members may be missing
 *    "viaProxy": false,        true if the endpoint is a gRPC proxy
 *    "note": "",               why the list is incomplete, for display
 *    "diagnosis": {...},       the findings of `etcdctl diagnose`: see programs/diagnosis/diagnosis.h
 *    "members": [{
 *       "id": "88e7c6b4",      hexadecimal; "0" if only the endpoint is known
 *       "name": "m1",          "" if it is unknown or the member has not started
 *       "state": "ok",         "ok":          it responds and has a leader
 *                              "no_leader":   it responds and has no leader
 *                              "down":        it does not respond, and other members confirm that
 *                              "unreachable": it is not reachable from here, which is no failure
 *                              "not_started": it was added and has never run
 *       "error": "",           why there is no status, for display; "" if there is one
 *       "release": "0.4.0",    of etcd.c; "" for upstream etcd, and without its metrics
 *       "status": {...},       its StatusResponse, or null, which is possible in every state
 *       "endpoint": "...",     where it responded or was tried; "" if nowhere
 *       "load": {...},         its clients: see loads.h
 *       "peerURLs": [], "clientURLs": [], "isLearner": false}],
 *    "alarms": [{"memberID": "...", "alarm": "NOSPACE"}],
 *    "failureTolerance": {"failures": 1, "reason": ""}}    only if an etcd.c leader has responded
 *
 * If no member responds, the response is an error of the gateway, usually 503 with "diagnosis" added. It comes
 * within MEMBERS_TIMEOUT_NS, or twice that if the member list has grown.
 *
 * Threads: loop thread only. */
#ifndef UI_MEMBERS_H
#define UI_MEMBERS_H

#include "programs/ui/ui_priv.h"

#define MEMBERS_TIMEOUT_NS (2 * NS_PER_SEC)

/* Connects to the endpoints that were given. The errors are those of client_new(). */
FALLIBLE ui_members_new(struct ui *ui, struct ui_members **out, struct errbuf *why);
/* Responds to the pending requests with an error. */
void ui_members_stop(struct ui_members *members);
/* No request may be pending. It is safe on NULL. */
void ui_members_free(struct ui_members **members);

void ui_members_serve(struct ui_members *members, struct http_request *request);
struct surveyor;
const struct surveyor *ui_members_surveyor(const struct ui_members *members);

#endif
