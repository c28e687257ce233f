/* Infers whether a client has another endpoint, by watching whether its refused calls come back (see retries.h).
 *
 * A refusal is an error that makes the client retry. Calls have no ID, so a retry is recognized by having the same
 * connection, content and deadline as a refused attempt. A `struct refusal` goes through these steps:
 *   1. retries_note_refusal() puts it into the list `recent`, and into the map `absent` of calls that may come back.
 *   2. retries_arrive() takes it out of that map if the call "returns", that is, is retried on this member.
 *   3. After RETURN_NS, retries_advance() moves it to `voted`. It then casts a vote on its connection's score:
 *      positive for a "departure" (the call stayed away), negative for a return.
 *   4. After RETENTION_NS it is freed.
 *
 * retries_may_refuse() decides from the score:
 *   above 0                         the client has another endpoint: keep refusing
 *   SCORE_SINGLE_ENDPOINT or less   it has none: never refuse
 *   between                         undecided: refuse a call once, and a stream twice
 *
 * A refusal is also recorded under a pseudo-connection for the client's host (from_host()), because a proxy may send
 * each attempt on another connection. */
#include "api/v3rpc/retries.h"

#include "base/budget.h"
#include "base/coll.h"
#include "base/digest.h"
#include "base/mem.h"

/* Deadlines are rounded to slots of this length. Those in the same or in adjacent slots count as equal. */
#define SLOT_NS (100 * NS_PER_MS)
/* A busy host or network can delay an attempt, and so shift its deadline, by this many slots. */
#define JITTER_SLOTS 15
/* How long an attempt is held before most refusals. A new call with the same content and timeout then has a
 * different deadline, and is not mistaken for a retry. */
#define PAUSE_NS (2 * SLOT_NS)
/* How long to wait for a retry before voting. clientv3 repeats a call after 25 ms, and reopens a lease stream after
 * 500 ms. */
#define RETURN_NS (750 * NS_PER_MS)
/* A call gets its third refusal this long before it would time out. */
#define RESERVE_NS NS_PER_SEC
/* A connection is undecided again this long after its last refusal, because its other endpoints may be back. */
#define RETENTION_NS (30 * NS_PER_SEC)
#define REFUSALS_MAX 65536
/* After this many refusals a stream is accepted, because every connection in a proxy's pool can look as if its
 * streams had moved to another endpoint. */
#define STREAM_REFUSALS_MAX 8
/* A stream that returns after RETURN_NS looks new. So if a host's streams are still being refused in the second half
 * of a period of this length, they are accepted throughout the next period. */
#define STREAM_PERIOD_NS (10 * NS_PER_SEC)

/* The votes that make up a connection's score. With two endpoints, every second call can return, so one departure
 * outweighs several returns. */
#define SCORE_DEPARTURE 4
#define SCORE_RETURN (-1)
#define SCORE_STREAM_RETURN (-2)
#define SCORE_SINGLE_ENDPOINT (-4)
#define SCORE_LIMIT 16

/* What is known about one client connection. It exists as long as one of its refusals is remembered. */
struct connection {
    struct map_node node;
    size_t refusals;
    /* The longest timeout of its refused calls. A later attempt shows only the remaining time. */
    uint64_t timeout_ns;
    int score; /* Above 0, the client has another endpoint. */
    /* The remaining fields are used only for the pseudo-connection of a host; see STREAM_PERIOD_NS. */
    bool has_period;
    bool has_late_refusal; /* A stream was refused in the second half of the period. */
    mono_ns period_began;  /* the first refusal of a stream in the period */
};

/* The refusals of calls that are indistinguishable: the same connection, content and deadline. */
struct refusal {
    struct map_node node; /* in retries.absent, unless `absent` is 0 */
    struct list link;     /* retries.recent or retries.voted */
    struct connection *connection;
    mono_ns first_at;
    mono_ns last_at;
    uint64_t timeout_ns;   /* that the attempt had */
    uint32_t absent;       /* The number of these calls that have not returned. */
    int vote;              /* What it has added to the score. */
    uint8_t refusal_count; /* how often the call has been refused, including this time */
    bool is_stream;
    bool may_vote; /* It votes: a retry would be prompt, and the deadline allows one. */
    bool has_deadline;
};

struct retries {
    mono_ns began; /* the start of the outage */
    uint64_t timeout_ns;
    struct map connections;
    struct map absent;  /* struct refusal, by key_of() */
    struct list recent; /* Both lists are ordered by `last_at`. */
    struct list voted;
    size_t count;
};

static bool has_hash(const struct map_node *node, const void *hash)
{
    return node->hash == *(const uint64_t *)hash;
}

static uint64_t hash_pair(uint64_t first, uint64_t second)
{
    const uint64_t words[] = {first, second};
    return hash64(0, slice_of(words, sizeof(words)));
}

/* Returns the key that all attempts of a call share, with the deadline shifted by `slots_later`. */
static uint64_t key_of(const struct retry_attempt *attempt, int slots_later)
{
    return hash_pair(hash_pair(attempt->connection, attempt->content),
                     attempt->deadline / SLOT_NS + (uint64_t)slots_later);
}

static struct refusal *find_absent(const struct retries *retries, uint64_t key)
{
    struct map_node *node = map_find(&retries->absent, key, has_hash, &key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct refusal, node);
}

static struct connection *find_connection(const struct retries *retries, uint64_t id)
{
    uint64_t key = hash_pair(id, 0);
    struct map_node *node = map_find(&retries->connections, key, has_hash, &key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct connection, node);
}

static void stop_expecting(struct retries *retries, struct refusal *refusal)
{
    if (refusal->absent > 0) {
        refusal->absent = 0;
        map_remove(&retries->absent, &refusal->node);
    }
}

static void forget_oldest(struct retries *retries)
{
    struct list *list = list_empty(&retries->voted) ? &retries->recent : &retries->voted;
    struct refusal *refusal = CONTAINER_OF(list_pop(list), struct refusal, link);
    stop_expecting(retries, refusal);
    if (--refusal->connection->refusals == 0) {
        map_remove(&retries->connections, &refusal->connection->node);
        mem_free(refusal->connection);
    }
    retries->count--;
    mem_free(refusal);
}

/* Adds the refusal's vote to its connection's score, in place of its earlier vote. */
static void cast_vote(struct refusal *refusal)
{
    int returned = refusal->is_stream ? SCORE_STREAM_RETURN : SCORE_RETURN;
    int vote = refusal->absent > 0 ? SCORE_DEPARTURE : returned;
    int score = refusal->connection->score - refusal->vote + vote;
    score = MIN(score, SCORE_LIMIT);
    refusal->connection->score = MAX(score, -SCORE_LIMIT);
    refusal->vote = vote;
}

struct retries *retries_new(mono_ns now, uint64_t timeout_ns)
{
    struct retries *retries = NEW(struct retries);
    retries->began = now;
    retries->timeout_ns = timeout_ns;
    map_init(&retries->connections);
    map_init(&retries->absent);
    list_init(&retries->recent);
    list_init(&retries->voted);
    return retries;
}

void retries_free(struct retries **retries)
{
    if (*retries == NULL) {
        return;
    }
    while ((*retries)->count > 0) {
        forget_oldest(*retries);
    }
    map_fini(&(*retries)->connections);
    map_fini(&(*retries)->absent);
    mem_free(*retries);
    *retries = NULL;
}

/* Returns the attempt as if it came on the pseudo-connection of its host, whose score is unused. */
static struct retry_attempt from_host(struct retry_attempt attempt)
{
    attempt.connection = hash_pair(attempt.host, 0);
    return attempt;
}

/* Finds the refused call that this attempt retries, and marks it as returned. Returns how often that call has been
 * refused, or 0 for a new call. Searches the deadline slots outward: 0, -1, +1, -2, ... */
static uint8_t match_retry(struct retries *retries, const struct retry_attempt *attempt)
{
    for (int i = 0; i <= 2 * JITTER_SLOTS; i++) {
        int distance = (i + 1) / 2;
        struct refusal *refusal =
            find_absent(retries, key_of(attempt, i % 2 == 0 ? distance : -distance));
        /* A retry starts after the refusal. Beyond the adjacent slots, it must also have a shorter timeout than the
         * refused attempt: the client computes the remaining time, so a network delay does not affect that. */
        if (refusal == NULL || attempt->started <= refusal->first_at ||
            (distance > 1 &&
             attempt->deadline - attempt->started + SLOT_NS > refusal->timeout_ns)) {
            continue;
        }
        if (--refusal->absent == 0) {
            map_remove(&retries->absent, &refusal->node);
        }
        if (refusal->vote != 0) {
            cast_vote(refusal); /* Correct the vote: the client has a long backoff. */
        }
        return refusal->refusal_count;
    }
    return 0;
}

uint8_t retries_arrive(struct retries *retries, const struct retry_attempt *attempt)
{
    const struct retry_attempt host_attempt = from_host(*attempt);
    uint8_t host_refusals = match_retry(retries, &host_attempt);
    uint8_t connection_refusals = match_retry(retries, attempt);
    return connection_refusals > 0 ? connection_refusals : host_refusals;
}

/* Returns true if at most RESERVE_NS, and at most half, of the timeout is left. */
static bool is_near_timeout(const struct retries *retries, uint64_t timeout_ns, uint64_t elapsed_ns)
{
    timeout_ns = MIN(timeout_ns, retries->timeout_ns);
    return elapsed_ns >= timeout_ns - MIN(RESERVE_NS, timeout_ns / 2);
}

/* Returns true during the period in which the host's streams are accepted; see STREAM_PERIOD_NS. */
static bool is_accepting_streams(const struct retries *retries, const struct retry_attempt *attempt,
                                 mono_ns now)
{
    const struct connection *host = find_connection(retries, from_host(*attempt).connection);
    return host != NULL && host->has_late_refusal &&
           (now - host->period_began) / STREAM_PERIOD_NS == 1;
}

bool retries_may_refuse(const struct retries *retries, const struct retry_attempt *attempt,
                        mono_ns now)
{
    const struct connection *connection = find_connection(retries, attempt->connection);
    int score = connection == NULL ? 0 : connection->score;
    bool has_other_endpoint = score > 0;
    bool has_waited = now - attempt->started >= PAUSE_NS;
    if (score <= SCORE_SINGLE_ENDPOINT ||
        (attempt->is_stream && is_accepting_streams(retries, attempt, now))) {
        return false;
    }
    /* The first refusal. A unary call on an undecided connection is held for PAUSE_NS before it. */
    if (attempt->refusals == 0) {
        return has_waited || has_other_endpoint || attempt->is_stream;
    }
    if (attempt->is_stream) {
        return has_waited && attempt->refusals < (has_other_endpoint ? STREAM_REFUSALS_MAX : 2);
    }
    /* Refuse a call again only if its client has another endpoint. A third refusal may fail the call, so it waits
     * until the outage, or this attempt, has lasted almost a whole timeout. */
    return has_waited && has_other_endpoint &&
           (attempt->refusals == 1 ||
            is_near_timeout(retries, connection->timeout_ns, now - retries->began) ||
            is_near_timeout(retries, attempt->deadline - attempt->started, now - attempt->started));
}

static struct refusal *refusal_new(struct retries *retries, const struct retry_attempt *attempt,
                                   mono_ns now)
{
    if (retries->count == REFUSALS_MAX) {
        forget_oldest(retries);
    }
    struct connection *connection = find_connection(retries, attempt->connection);
    if (connection == NULL) {
        connection = NEW(struct connection);
        map_insert(&retries->connections, &connection->node, hash_pair(attempt->connection, 0));
    }
    struct refusal *refusal = NEW(struct refusal);
    *refusal = (struct refusal){
        .connection = connection,
        .first_at = now,
        .timeout_ns = attempt->deadline - attempt->started,
        .is_stream = attempt->is_stream,
        .may_vote = !attempt->awaits_login && attempt->deadline > now + PAUSE_NS,
        .has_deadline = attempt->deadline != UINT64_MAX,
    };
    list_init(&refusal->link);
    map_insert(&retries->absent, &refusal->node, key_of(attempt, 0));
    connection->refusals++;
    if (!attempt->is_stream && refusal->timeout_ns > connection->timeout_ns) {
        connection->timeout_ns = refusal->timeout_ns;
    }
    retries->count++;
    return refusal;
}

/* Records a refused attempt, merged with indistinguishable ones, and expects its retry. */
static void record_refusal(struct retries *retries, const struct retry_attempt *attempt,
                           mono_ns now)
{
    struct refusal *refusal = find_absent(retries, key_of(attempt, 0));
    refusal = refusal != NULL ? refusal : refusal_new(retries, attempt, now);
    if (attempt->refusals >= refusal->refusal_count) {
        refusal->refusal_count = (uint8_t)MIN(attempt->refusals + 1U, UINT8_MAX);
    }
    refusal->absent++;
    refusal->last_at = now;
    list_del(&refusal->link);
    list_add_tail(&retries->recent, &refusal->link);
}

/* Updates the host's period after the refusal of a stream. */
static void update_stream_period(struct connection *host, mono_ns now)
{
    if (!host->has_period || now - host->period_began >= STREAM_PERIOD_NS) {
        host->has_period = true;
        host->period_began = now;
    }
    host->has_late_refusal = now - host->period_began >= STREAM_PERIOD_NS / 2;
}

void retries_note_refusal(struct retries *retries, const struct retry_attempt *attempt, mono_ns now)
{
    record_refusal(retries, attempt, now);
    /* Record it for the host too, unless it is a unary call refused before PAUSE_NS: an equal call of another
     * program on that host would then be mistaken for its retry. */
    if (attempt->is_stream || now - attempt->started >= PAUSE_NS) {
        const struct retry_attempt host_attempt = from_host(*attempt);
        record_refusal(retries, &host_attempt, now);
        if (attempt->is_stream) {
            update_stream_period(find_connection(retries, host_attempt.connection), now);
        }
    }
}

static bool has_older(const struct list *list, uint64_t ns, mono_ns now)
{
    return !list_empty(list) && now - CONTAINER_OF(list->next, struct refusal, link)->last_at >= ns;
}

void retries_advance(struct retries *retries, mono_ns now)
{
    while (has_older(&retries->recent, RETURN_NS, now)) {
        struct refusal *refusal = CONTAINER_OF(list_pop(&retries->recent), struct refusal, link);
        list_add_tail(&retries->voted, &refusal->link);
        if (refusal->may_vote) {
            cast_vote(refusal);
        }
        if (!refusal->has_deadline) {
            stop_expecting(retries, refusal); /* Its next call would look like a retry. */
        }
    }
    while (has_older(&retries->voted, RETENTION_NS, now)) {
        forget_oldest(retries);
    }
}
