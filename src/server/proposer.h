/* The part of the node that decides when proposals are appended or forwarded. Private to server/node.c,
 * whose header documents the behaviour.
 *
 * Threads: loop thread only. */
#ifndef SERVER_PROPOSER_H
#define SERVER_PROPOSER_H

#include "server/node.h"
#include "server/proposal_queue.h"

struct proposer;

/* Borrows `options` until proposer_free(). `id` is this member's. */
struct proposer *proposer_new(const struct node_options *options, raft_id id);
/* Drops what waits, and all further proposals. */
void proposer_stop(struct proposer *proposer);
/* It must be stopped. */
void proposer_free(struct proposer **proposer);

void proposer_add(struct proposer *proposer, struct proposal proposal);
bool proposer_takes_change(const struct proposer *proposer);
void proposer_propose_change(struct proposer *proposer, struct raft_payload *payload);
/* Handles a MsgProp of another member; the errors are those of node_step(). */
FALLIBLE proposer_step(struct proposer *proposer, const struct raft_message *message);
/* Serves as much of what waits as there is room for. Returns false if nothing was served. */
bool proposer_serve(struct proposer *proposer);

/* The leader or this member's role has changed. */
void proposer_changed(struct proposer *proposer);
void proposer_tick(struct proposer *proposer);
/* Records that entries up to `index` are applied, and notifies Raft. */
void proposer_applied(struct proposer *proposer, raft_index index);
/* Reports a MsgApp that this member has received. */
void proposer_replicated(struct proposer *proposer, const struct raft_message *message);
void proposer_settled(struct proposer *proposer, uint64_t position);
void proposer_charge(struct proposer *proposer, struct flow flow, uint64_t cost);

size_t proposer_pending(const struct proposer *proposer);
struct node_stats proposer_stats(const struct proposer *proposer);

#endif
