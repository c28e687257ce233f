/* Cumulative counters per user and host, for the ACCOUNTS_MAX heaviest clients of a member.
 *
 * The table is a Space-Saving summary (Metwally, Agrawal and El Abbadi, 2005): a new client replaces the
 * lightest one and inherits its weight, but not its counters. So a client with more than 1/ACCOUNTS_MAX of
 * all weight is never replaced, however many others come, and no counter includes another client's work.
 * `total` counts everything; what the accounts lack of it is the remainder. Weights are halved every
 * ACCOUNTS_HALF_LIFE_NS, so past load does not hold a place.
 *
 * Requests do not touch the table. They count in a struct usage (net/usage.h), which is added to it later.
 *
 * Threads: loop thread only. */
#ifndef NET_ACCOUNTS_H
#define NET_ACCOUNTS_H

#include "base/coll.h"
#include "env/env.h"

#define ACCOUNTS_MAX ((size_t)256)
#define ACCOUNTS_HALF_LIFE_NS (10 * NS_PER_SEC)
/* Longer user names and hosts are truncated. */
#define ACCOUNT_NAME_MAX ((size_t)128)

struct usage_counts {
    uint64_t requests; /* gRPC messages and HTTP requests */
    uint64_t reads;
    uint64_t writes;
    uint64_t bytes_in; /* without the overhead of TLS */
    uint64_t bytes_out;
    uint64_t loop_ns;
    uint64_t connections_opened;
};

struct account_key {
    struct slice user;
    struct slice host;
};

struct account {
    uint64_t id; /* from 1, never reused */
    struct account_key key;
    struct usage_counts counts;
    /* The owner of the table sets these; they are zero in a new account. */
    uint64_t connections;
    uint64_t watches;
    struct usage_counts before;
    struct usage_counts recent;

    struct list link; /* accounts.list */
    struct map_node by_key;
    struct heap_node by_weight;
    uint64_t weight; /* roughly nanoseconds of work */
};

struct accounts {
    struct list list; /* of struct account, in ascending order of ID */
    struct usage_counts total;
    struct map by_key;
    struct heap by_weight;
    uint64_t last_id;
    mono_ns halved_at;
};

void accounts_init(struct accounts *accounts, mono_ns now);
void accounts_fini(struct accounts *accounts);

/* Adds what a client did between `since` and `now`. This may free any other account. */
void accounts_add(struct accounts *accounts, struct account_key key,
                  const struct usage_counts *counts, mono_ns since, mono_ns now);
/* Returns the client's account. A missing one is created if that replaces no other, else it is NULL. */
struct account *accounts_find(struct accounts *accounts, struct account_key key);

/* `text` must have room for both names. */
struct account_key account_key_copy(struct account_key key, uint8_t *text);
/* Estimates the nanoseconds of work, on all threads. */
uint64_t usage_counts_weight(const struct usage_counts *counts);
struct usage_counts usage_counts_since(const struct usage_counts *now,
                                       const struct usage_counts *before);

#endif
