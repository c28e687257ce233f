/* Counts what clients do, at the cost of a few increments per request.
 *
 * A struct usage counts for one user on one connection. It is flushed, which means added to the accounts
 * (net/usage_table.h) and reset, when it is freed and before each report.
 *
 * A connection has a struct usage_meter, which counts the bytes of the socket for the user of the latest
 * request. The first authenticated user also gets what came before, such as the login. If several users share
 * a connection, as through a proxy, each message is assigned to the user of its call, and only the framing
 * goes to the latest one.
 *
 * A listener without accounting has no book. Its usages are NULL, which every function accepts.
 *
 * Ownership: a usage is reference-counted. The meter, calls and requests to the server hold references.
 * Threads:   loop thread only. */
#ifndef NET_USAGE_H
#define NET_USAGE_H

#include "env/loop.h"
#include "net/usage_table.h"

/* A meter remembers this many users. Any other costs an allocation. */
#define USAGE_METER_USERS 4

struct usage_book {
    struct loop *loop;
    struct usage_table accounts;
    struct list usages;
};

struct usage {
    struct usage_counts counts; /* since `flushed_at` */
    size_t refs;
    struct usage_book *book;
    struct list link; /* book->usages */
    mono_ns flushed_at;
    bool has_connection; /* it is the latest user of an open connection */
    struct usage_key key;
    uint8_t *text; /* of `key` */
};

struct usage_meter {
    struct usage *users[USAGE_METER_USERS]; /* the latest first */
    uint64_t sent_ahead; /* bytes that have been counted for a call, but not yet written */
    bool has_user;       /* a request has been authenticated */
};

void usage_book_init(struct usage_book *book, struct loop *loop);
void usage_book_fini(struct usage_book *book); /* no usage may be left */
/* Brings the counters and `connections` of all accounts up to date, and clears their `watches`. Returns the
 * number of open connections. */
uint64_t usage_book_flush(struct usage_book *book);

/* `key.user` is the name in the client's certificate, or empty. `book` may be NULL. */
void usage_meter_init(struct usage_meter *meter, struct usage_book *book, struct usage_key key);
void usage_meter_close(struct usage_meter *meter); /* the connection has closed */
void usage_meter_fini(struct usage_meter *meter);

/* The slow paths of usage_meter_identify() and usage_unref(). */
void usage__set_user(struct usage_meter *meter, struct slice user);
void usage__free(struct usage *usage);

/* Moves one request of `len` bytes, which was counted before its user was known. */
void usage_move_request(struct usage *from, struct usage *to, uint64_t len);

static inline struct usage *usage_ref(struct usage *usage)
{
    if (usage != NULL) {
        usage->refs++;
    }
    return usage;
}

/* Sets the pointer to NULL. */
static inline void usage_unref(struct usage **usage)
{
    if (*usage != NULL && --(*usage)->refs == 0) {
        usage__free(*usage);
    }
    *usage = NULL;
}

/* Makes `user` the latest and charges the loop's time to it, unless it is empty. Returns the latest user's
 * usage, borrowed. */
static inline struct usage *usage_meter_identify(struct usage_meter *meter, struct slice user)
{
    if (user.len > 0 && meter->users[0] != NULL) {
        usage__set_user(meter, user);
    }
    return meter->users[0];
}

static inline void usage_count_request(struct usage *usage)
{
    if (usage != NULL) {
        usage->counts.requests++;
    }
}

/* Charges the loop's time to `usage` from now on, or to no client if it is NULL: see loop_charge(). */
static inline void usage_charge(struct loop *loop, struct usage *usage)
{
    loop_charge(loop, usage == NULL ? NULL : &usage->counts.loop_ns);
}

static inline struct usage *usage_meter_latest(const struct usage_meter *meter)
{
    return meter == NULL ? NULL : meter->users[0];
}

/* The next two count the bytes of the socket. */
static inline void usage_meter_received(struct usage_meter *meter, uint64_t len)
{
    if (usage_meter_latest(meter) != NULL) {
        meter->users[0]->counts.bytes_in += len;
    }
}

static inline void usage_meter_sent(struct usage_meter *meter, uint64_t len)
{
    if (usage_meter_latest(meter) != NULL) {
        uint64_t counted = MIN(len, meter->sent_ahead);
        meter->sent_ahead -= counted;
        meter->users[0]->counts.bytes_out += len - counted;
    }
}

/* A call of `usage` has produced `len` bytes for the socket. */
static inline void usage_meter_queued(struct usage_meter *meter, struct usage *usage, uint64_t len)
{
    if (meter->users[1] != NULL) {
        usage->counts.bytes_out += len;
        meter->sent_ahead += len;
    }
}

#endif
