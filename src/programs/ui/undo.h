/* POST /ui/undo/preview and /ui/undo/apply: `etcdctl undelete` and `etcdctl revert` for the web UI,
 * from the same plans (programs/undo/undo.h). Bodies are JSON, keys are base64, and revisions are decimal
 * strings, as in the gateway; a request may also give a revision as a number. Counts are numbers.
 *
 * POST /ui/undo/preview writes nothing, and also works without --write.
 *
 *   {"operation": "undelete" | "revert",
 *    "key": BASE64, "prefix": false,       one key, or with "prefix": true all that begin with it
 *    "namespace": "shop",                  instead of "key", only for undelete
 *    "etcd_prefix": "/registry",           optional, with "namespace"
 *    "include_leased": false,              optional: also change keys whose lease differs
 *    "accept_partial": false,              optional: allow a plan that has omissions
 *    "revision": "123" | "time_ms": N}     the state to restore; optional for undelete. A time is in
 *                                          milliseconds since 1970, and needs etcd.c.
 *
 *   -> {"plan": "ID",                      absent if there is nothing to write, or if it is refused
 *       "refused": false,                  true: it has omissions that the request does not accept
 *       "deletions": [{"revision": "8", "last_revision": "8", "keys": N, "leased": N}, ...],
 *                                          of a prefix without a state (programs/undo/deletions.h)
 *       "revision": "123",                 of the restored state; "0": that before the deletion
 *       "counts": {"create": N, "update": N, "delete": N, "unchanged": N, "skipped": N},
 *       "changes": [{"action": "create" | "update" | "delete", "key": BASE64,
 *                    "from_revision": "7",       mod_revision of the value to write; "0" for delete
 *                    "current_revision": "9",    mod_revision of the key now; "0": it is absent
 *                    "size": N,                  bytes of the value to write
 *                    "loses_lease": false}, ...],
 *       "more": N,                         changes that the list omits; it has at most 1,000
 *       "remarks": [{"omission": false, "text": "Sentence."}, ...]}   to be shown before the user confirms
 *
 * "skipped" counts keys that are left out; the remarks give the reasons. With several deletions there is no plan: the
 * response has "deletions" and "error", and the user has to choose a state.
 *
 * POST /ui/undo/apply needs --write. It writes exactly the previewed plan, once. Each write is
 * guarded, so a key that has changed since the preview stops it. A namespace takes some seconds.
 *
 *   {"plan": "ID"}
 *   -> {"complete": true,                  the plan was applied, except for accepted omissions
 *       "applied": {"create": N, "update": N, "delete": N},
 *       "unknown": N,                      changes in a transaction whose outcome is unknown
 *       "not_applied": N,
 *       "error": "...",                    only if "complete" is false: preview again to finish
 *       "too_large": N,                    likewise: those not applied that no retry can write
 *       "remarks": [...]}                  those that the preview did not have
 *
 * Other failures have the gateway's form, {"error", "code", "message"} with an HTTP error status,
 * and nothing has been written. The server keeps the four newest plans; an older or used ID fails
 * with NOT_FOUND (5). A preview is canceled when its connection closes; an apply continues.
 *
 * With `etcdctl ui --at`, `--rev` or `--backup`, GET /ui/info has "write": false and
 *
 *   "fixed": {"revision": "123", "at": "TEXT of --at; empty with a backup", "backup": "DIRECTORY, or empty"}
 *
 * and the server reads that revision for each Range request that names none; the header of such a
 * response has the fixed revision. The web UI must then not apply watch events after that revision.
 * Both routes above fail with FAILED_PRECONDITION (9). With a backup, /ui/members describes a
 * temporary member and not the cluster.
 *
 * Threads: loop thread only. */
#ifndef UI_UNDO_H
#define UI_UNDO_H

#include "programs/ui/ui_priv.h"

struct ui_undo *ui_undo_new(struct ui *ui);
/* Responds to the requests in progress. Call it before the HTTP server stops. Safe on NULL. */
void ui_undo_stop(struct ui_undo *undo);
void ui_undo_free(struct ui_undo **undo); /* safe on NULL */

/* Serves a POST request whose path begins with /ui/undo/. */
void ui_undo_serve(struct ui_undo *undo, struct http_request *request);

#endif
