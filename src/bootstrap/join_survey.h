/* Queries each endpoint of --join once for its cluster ID. The request is AuthStatus, which needs no user and is
 * linearizable, so only a member of a cluster with a quorum responds.
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_JOIN_SURVEY_H
#define BOOTSTRAP_JOIN_SURVEY_H

#include "config/config.h"
#include "env/loop.h"

struct client_options;
struct join_survey;

/* Reports one response. Neither ID is 0. The callee may not free the survey. */
typedef void join_survey_fn(void *ctx, const char *endpoint, uint64_t cluster_id,
                            uint64_t member_id);

/* Fills in the endpoints of --join and the TLS files for them, which are borrowed from `config`. */
void join_client_options(const struct config *config, struct client_options *out);

/* The survey waits for responses until it is freed. It fails as client_new() does. */
FALLIBLE join_survey_start(struct env *env, struct loop *loop, const struct config *config,
                           join_survey_fn *on_response, void *ctx, struct join_survey **out,
                           struct errbuf *why);
/* Sets the pointer to NULL, and accepts NULL. */
void join_survey_free(struct join_survey **survey);

#endif
