/* Tracks which releases the other members run, and thus which entries this member may propose and how it applies
 * them.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_RELEASES_H
#define SERVER_BACKGROUND_RELEASES_H

#include "server/server_priv.h"
#include "state/entry_form.h"

struct versions;

/* ---- members of upstream etcd: dialects.c ---------------------------------------------------- */

/* The hook peers_hooks.identified, which is also called for a new cluster version; `ctx` is the server. */
void dialects_on_peer_identified(void *ctx);
/* The hooks peers_hooks.upstream_dialect and peers_hooks.upstream_reported. */
uint32_t dialects_report_upstream(void *ctx);
void dialects_on_upstream_report(void *ctx, uint32_t dialect);
/* Returns true from the first sign of an upstream member until none is left. */
bool dialects_follow_upstream(const struct server *server);
/* Returns true if a member runs upstream etcd 3.7 or later, or if one that is down may. */
bool dialects_may_have_3_7(const struct server *server);
/* Returns true while new entries must wait, because their dialect is not stored yet. */
bool dialects_pause_apply(const struct server *server);

/* ---- the version of the cluster: versions.c --------------------------------------------------- */

/* Proposes the initial cluster version, if there is none. Call it when the leader of a single-member cluster
 * publishes. */
void versions_bootstrap(struct versions *versions);
/* Call it when a snapshot as of `index` is durable. */
void versions_saved(struct versions *versions, raft_index index);
void server__versions_applied(void *ctx, bool is_new); /* machine_hooks.versions */
/* Serves REQUEST_DOWNGRADE: finishes the request, or proposes the change. */
void server__downgrade(struct server *server, struct server_request *request);

/* ---- what may be proposed: releases.c -------------------------------------------------------- */

/* What this member may propose, given the releases of the other members.
 *
 *   1. An entry has a form that every member applies (state/entry_form.h).
 *   2. A learner among upstream members (a "trial learner") proposes only what upstream's learner would.
 *
 * The proposer enforces both for every normal entry of this member. Callers check beforehand only to choose a form,
 * or to give a client the reason.
 *
 * A member can change its release while it is down, and the log may have entries that predate these rules. So a leader
 * also sends no member an entry on which it would exit. */

/* The hook node_hooks.permits; `ctx` is the server. It logs a refusal. */
bool releases_permit(void *ctx, struct slice entry);
bool releases_accept(const struct server *server, enum entry_form form);
/* Returns an accepted form for this member's attributes and the cluster version: if possible, that which the
 * upstream members use. */
enum entry_form releases_metadata_form(const struct server *server);
/* Returns true for a short time after a leader is known, while the form of the attributes is likely to change. */
bool releases_are_pending(const struct server *server);
/* Returns true if this member is a learner, and another member runs upstream etcd. With --join it is about to vote
 * instead, and serves logins meanwhile. */
bool releases_is_trial_learner(const struct server *server);
/* Returns true if the message has an entry on which its receiver would exit. The entry is then dropped from the Raft
 * log, so that Raft sends a snapshot instead. */
bool releases_withhold(struct server *server, const struct raft_message *message);

#endif
