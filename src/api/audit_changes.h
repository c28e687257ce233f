/* What an applied request did, for the audit log: the branch that ran, its leases, and every key
 * that it deleted. Also logs what happens without a client request (server/observer.h).
 *
 * Deleted keys are not copied when they are deleted, but read back from the tombstones of their
 * revision. The first few go into the request's own line. The others follow in "KeysDeleted" lines,
 * one per event-loop iteration and only while the log has room, so a delete of any size takes
 * constant memory and displaces no other line. Keys that cannot be listed are counted in the log.
 *
 * Ownership: the audit log and the server must outlive it.
 * Threads:   loop thread only. */
#ifndef API_AUDIT_CHANGES_H
#define API_AUDIT_CHANGES_H

#include "api/audit.h"
#include "base/text/json_writer.h"
#include "server/observer.h"

struct audit_changes;

/* Becomes the server's observer, so call it before server_start(). */
struct audit_changes *audit_changes_new(struct audit *audit, struct server *server,
                                        struct loop *loop);
/* After the server has stopped. Blocks until all pending keys are written. NULLs; safe on NULL. */
void audit_changes_free(struct audit_changes **changes);

/* audit_write() for a request of this kind, with the fields that describe its effect. `summary` is
 * NULL unless a Txn, DeleteRange or LeaseRevoke was applied. */
void audit_changes_write(struct audit_changes *changes, const struct audit_event *event,
                         enum request_kind kind, const void *message,
                         const struct txn_summary *summary);

/* Adds the field `key` for a key of the v2 API; `key_base64` if it is not UTF-8. */
void audit_changes_put_v2_key(struct slice key, struct json_writer *json);

#endif
