/* Finds writes that this member would refuse and that some release of upstream etcd would apply, or exit on. They must
 * not enter the log, even without upstream members: one may join later, or replay the WAL after a rollback.
 *
 * The member's state may be stale, so a write that fails here is checked again after a read index; see
 * GATE_READ_INDEX in server/runtime/admission.c.
 *
 * Threads: loop thread only. */
#ifndef SERVER_REQUEST_PRECHECK_H
#define SERVER_REQUEST_PRECHECK_H

#include "machine/permit.h"

/* Returns true if etcd 3.7 can decode the write's entry. It exits otherwise. */
bool precheck_is_utf8(const struct identity *who, const void *message);
/* Returns true if the write can be proposed without further checks. The cost is linear in the size of the message,
 * which has the limited depth of a client's request. */
bool precheck_passes(struct machine *machine, const struct identity *who, enum request_kind kind,
                     const void *message);
/* Returns the refusal in the current state, or STATUS_OK. A Txn also needs txn_exec_open_dry_run(). */
enum status precheck_refusal(struct machine *machine, const struct identity *who,
                             enum request_kind kind, const void *message);
/* Returns true if the entry must state that it has this dialect, because a member that assumes another one for unstated
 * entries might apply it differently. */
bool precheck_needs_dialect(dialect_flags dialect, const struct identity *who,
                            enum request_kind kind, const void *message);

#endif
