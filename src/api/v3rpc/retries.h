/* Decides which calls an unavailable member may refuse, from what each client did after earlier refusals.
 *
 * A refusal helps only a client that has another endpoint, which no request reveals. A single call that returns does
 * not prove that there is none, because concurrent calls share a round robin. So each refusal is remembered, and
 * counts for or against its connection, depending on whether the call returns to this member or stays away.
 *
 *   - While that is undecided, a call is refused once, and a stream twice.
 *   - If the calls of a connection return, none is refused.
 *   - If they stay away, all are. But a client may allow only three attempts, so the third refusal of a call waits
 *     until the outage has lasted almost as long as the call could have waited.
 *
 * Through a proxy such as nginx, each attempt can arrive on another connection. So a refusal is also remembered for
 * its host, which only carries the call's count over.
 *
 * A new call that is mistaken for a returning one only waits, as with upstream etcd.
 *
 * Threads: loop thread only. Memory: about 12 MB at most; the oldest refusals are forgotten first. */
#ifndef API_V3RPC_RETRIES_H
#define API_V3RPC_RETRIES_H

#include "env/env.h"

struct retries;

struct retry_attempt {
    uint64_t connection;
    uint64_t host;    /* A hash of the connection's source address. */
    uint64_t content; /* A hash of method and request. retries_may_refuse() does not need it. */
    mono_ns started;
    mono_ns deadline;  /* UINT64_MAX: none. All attempts of a call have about the same. */
    uint8_t refusals;  /* The result of retries_arrive(). */
    bool is_stream;    /* Clients reopen it without a limit. */
    bool awaits_login; /* Its next attempt may follow a login, which takes any time. */
};

/* For one outage, which begins at `now`. A call waits at most `timeout_ns`. */
struct retries *retries_new(mono_ns now, uint64_t timeout_ns);
void retries_free(struct retries **retries); /* Accepts NULL. */

/* Call it once per attempt. Returns how often its call has been refused before. */
uint8_t retries_arrive(struct retries *retries, const struct retry_attempt *attempt);
bool retries_may_refuse(const struct retries *retries, const struct retry_attempt *attempt,
                        mono_ns now);
void retries_note_refusal(struct retries *retries, const struct retry_attempt *attempt,
                          mono_ns now);
/* Call it periodically. It judges the refusals whose calls have had time to return. */
void retries_advance(struct retries *retries, mono_ns now);

#endif
