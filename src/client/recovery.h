/* The recovery policy: what a failed attempt means, and whether and when another one follows.
 *
 * Calls, watches, lease renewals and locks all decide here, in the library, the tools and the proxies. Each of them
 * is called an object below. It is established once a server has accepted it, and new until then.
 *
 *   1. An attempt at a stalled member moves to another member (client/stall.c). A write with an unknown outcome is
 *      never repeated.
 *   2. An outage is retried until a call reaches its deadline, or a lease its expiry.
 *   3. A rejection, which may be transient, ends a new object, so that its user learns of a limit or a wrong
 *      endpoint. An established object retries for about a minute.
 *   4. A definite failure ends the object that it concerns, and no other.
 *   5. With client_options.waits_for_limits, a rate limit above zero ends no call, and extends its deadline.
 *
 * Threads: loop thread only. */
#ifndef CLIENT_RECOVERY_H
#define CLIENT_RECOVERY_H

#include "env/env.h"

struct client;

enum client_failure {
    CLIENT_FAILURE_DEFINITE,  /* Every member would give the same response again. */
    CLIENT_FAILURE_OUTAGE,    /* A member, a connection or the quorum has failed. */
    CLIENT_FAILURE_REJECTION, /* A limit, an alarm, a learner, or an unrecognized error. */
    CLIENT_FAILURE_TOKEN,     /* The request had no effect, and can be repeated after a login. */
};

/* Classifies how an attempt has ended. GRPC_OK stands for a stream that the server has closed. */
enum client_failure client_failure_of(const struct client *client, uint32_t status,
                                      const char *message, bool had_token);

/* Counts the consecutive failures of one object. Its owner zeroes it after a success. */
struct client_recovery {
    unsigned failures;
    unsigned rejections; /* including those of a token */
};

/* Counts a failure, and returns true if the object should try again. */
bool client_recovery_count_failure(struct client_recovery *recovery, enum client_failure failure,
                                   bool is_established);

/* Returns the randomized pause after this many consecutive failures. */
uint64_t client_recovery_pause_ns(struct client *client, unsigned failures);

/* Returns the time limit of an attempt of a persistent call, after this many attempts have reached theirs. */
uint64_t client_recovery_attempt_ns(unsigned timeouts);

#endif
