#include "api/v3rpc/retries.h"

#include "base/budget.h"
#include "base/coll.h"
#include "base/digest.h"
#include "base/mem.h"

/* Deadlines in the same or in adjacent slots are equal. */
#define SLOT_NS (100 * NS_PER_MS)
/* A busy host or network can delay an attempt, and so shift its deadline, by this many slots. */
#define JITTER_SLOTS 15
/* After this wait, a new call with the same content and timeout has a different deadline. */
#define PAUSE_NS (2 * SLOT_NS)
/* clientv3 repeats a call after 25 ms, and reopens a lease stream after 500 ms. */
#define RETURN_NS (750 * NS_PER_MS)
/* The time that a call keeps for its last attempts. */
#define RESERVE_NS NS_PER_SEC
/* A connection is undecided again this long after its last refusal, because its other endpoints may be back. */
#define MEMORY_NS (30 * NS_PER_SEC)
#define REFUSALS_MAX 65536
/* After this many refusals a stream is accepted, because every connection in a proxy's pool can look as if its
 * streams had moved to another endpoint. */
#define STREAM_REFUSALS_MAX 8
/* A stream that returns after RETURN_NS looks new. So if a host's streams keep arriving for this long, they are
 * accepted for as long again. */
#define STREAM_PERIOD_NS (10 * NS_PER_SEC)

/* The votes that make up a connection's score. With two endpoints, every second call can return, so one departure
 * outweighs several returns. */
#define SCORE_DEPARTURE 4
#define SCORE_RETURN (-1)
#define SCORE_STREAM_RETURN (-2)
#define SCORE_IMMOBILE (-4)
#define SCORE_LIMIT 16

/* What is known about one client connection. It exists as long as one of its refusals is remembered. */
struct connection {
    struct map_node node;
    size_t refusals;
    /* The longest timeout of its refused calls. A later attempt shows only the remaining time. */
    uint64_t timeout_ns;
    int score; /* Above 0, the client has another endpoint. */
    bool has_period;
    bool keeps_coming;    /* Of a host: a stream was refused in the second half of its period. */
    mono_ns period_began; /* Of a host: the first refusal of a stream in its last period. */
};

/* The refusals of calls that are indistinguishable: the same connection, content and deadline. */
struct refusal {
    struct map_node node; /* in retries.absent, unless `absent` is 0 */
    struct list link;     /* retries.recent or retries.judged */
    struct connection *connection;
    mono_ns first_at;
    mono_ns last_at;
    uint64_t timeout_ns; /* that the attempt had */
    uint32_t absent;     /* The number of these calls that have not returned. */
    int vote;            /* What it has added to the score. */
    uint8_t ordinal;     /* 1 for the first refusal of a call */
    bool is_stream;
    bool is_evidence;
    bool has_deadline;
};

struct retries {
    mono_ns began;
    uint64_t timeout_ns;
    struct map connections;
    struct map absent;
    struct list recent; /* Both lists are ordered by `last_at`. */
    struct list judged;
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
    struct list *list = list_empty(&retries->judged) ? &retries->recent : &retries->judged;
    struct refusal *refusal = CONTAINER_OF(list_pop(list), struct refusal, link);
    stop_expecting(retries, refusal);
    if (--refusal->connection->refusals == 0) {
        map_remove(&retries->connections, &refusal->connection->node);
        mem_free(refusal->connection);
    }
    retries->count--;
    mem_free(refusal);
}

/* Replaces the earlier vote of this refusal. */
static void judge(struct refusal *refusal)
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
    list_init(&retries->judged);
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

/* A host counts as one more connection, whose score is unused. */
static struct retry_attempt from_host(struct retry_attempt attempt)
{
    attempt.connection = hash_pair(attempt.host, 0);
    return attempt;
}

static uint8_t note_return(struct retries *retries, const struct retry_attempt *attempt)
{
    for (int i = 0; i <= 2 * JITTER_SLOTS; i++) {
        int distance = (i + 1) / 2;
        struct refusal *refusal =
            find_absent(retries, key_of(attempt, i % 2 == 0 ? distance : -distance));
        /* The client measures the timeout, so no delay hides that a part of it is used up. */
        if (refusal == NULL || attempt->started <= refusal->first_at ||
            (distance > 1 &&
             attempt->deadline - attempt->started + SLOT_NS > refusal->timeout_ns)) {
            continue;
        }
        if (--refusal->absent == 0) {
            map_remove(&retries->absent, &refusal->node);
        }
        if (refusal->vote != 0) {
            judge(refusal); /* The client has a long backoff. */
        }
        return refusal->ordinal;
    }
    return 0;
}

uint8_t retries_arrive(struct retries *retries, const struct retry_attempt *attempt)
{
    const struct retry_attempt of_host = from_host(*attempt);
    uint8_t on_any = note_return(retries, &of_host);
    uint8_t on_this = note_return(retries, attempt);
    return on_this > 0 ? on_this : on_any;
}

static bool is_nearly_over(const struct retries *retries, uint64_t timeout_ns, uint64_t elapsed_ns)
{
    timeout_ns = MIN(timeout_ns, retries->timeout_ns);
    return elapsed_ns >= timeout_ns - MIN(RESERVE_NS, timeout_ns / 2);
}

static bool lets_streams_stay(const struct retries *retries, const struct retry_attempt *attempt,
                              mono_ns now)
{
    const struct connection *host = find_connection(retries, from_host(*attempt).connection);
    return host != NULL && host->keeps_coming && (now - host->period_began) / STREAM_PERIOD_NS == 1;
}

bool retries_may_refuse(const struct retries *retries, const struct retry_attempt *attempt,
                        mono_ns now)
{
    const struct connection *connection = find_connection(retries, attempt->connection);
    int score = connection == NULL ? 0 : connection->score;
    bool is_mobile = score > 0;
    bool has_paused = now - attempt->started >= PAUSE_NS;
    if (score <= SCORE_IMMOBILE ||
        (attempt->is_stream && lets_streams_stay(retries, attempt, now))) {
        return false;
    }
    if (attempt->refusals == 0) {
        return has_paused || is_mobile || attempt->is_stream;
    }
    if (attempt->is_stream) {
        return has_paused && attempt->refusals < (is_mobile ? STREAM_REFUSALS_MAX : 2);
    }
    /* A third refusal may fail the call, which is no loss once calls would fail by waiting. */
    return has_paused && is_mobile &&
           (attempt->refusals == 1 ||
            is_nearly_over(retries, connection->timeout_ns, now - retries->began) ||
            is_nearly_over(retries, attempt->deadline - attempt->started, now - attempt->started));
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
        .is_evidence = !attempt->awaits_login && attempt->deadline > now + PAUSE_NS,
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

static void note_absence(struct retries *retries, const struct retry_attempt *attempt, mono_ns now)
{
    struct refusal *refusal = find_absent(retries, key_of(attempt, 0));
    refusal = refusal != NULL ? refusal : refusal_new(retries, attempt, now);
    if (attempt->refusals >= refusal->ordinal) {
        refusal->ordinal = (uint8_t)MIN(attempt->refusals + 1U, UINT8_MAX);
    }
    refusal->absent++;
    refusal->last_at = now;
    list_del(&refusal->link);
    list_add_tail(&retries->recent, &refusal->link);
}

static void note_stream(struct connection *host, mono_ns now)
{
    if (!host->has_period || now - host->period_began >= STREAM_PERIOD_NS) {
        host->has_period = true;
        host->period_began = now;
    }
    host->keeps_coming = now - host->period_began >= STREAM_PERIOD_NS / 2;
}

void retries_note_refusal(struct retries *retries, const struct retry_attempt *attempt, mono_ns now)
{
    note_absence(retries, attempt, now);
    /* Without the pause, an equal call of another program on that host would be taken for this one. */
    if (attempt->is_stream || now - attempt->started >= PAUSE_NS) {
        const struct retry_attempt of_host = from_host(*attempt);
        note_absence(retries, &of_host, now);
        if (attempt->is_stream) {
            note_stream(find_connection(retries, of_host.connection), now);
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
        list_add_tail(&retries->judged, &refusal->link);
        if (refusal->is_evidence) {
            judge(refusal);
        }
        if (!refusal->has_deadline) {
            stop_expecting(retries, refusal); /* The program's next call would look the same. */
        }
    }
    while (has_older(&retries->judged, MEMORY_NS, now)) {
        forget_oldest(retries);
    }
}
