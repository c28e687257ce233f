/* A check runs one reverse look-up (address to names) and a forward look-up (name to addresses) for each name that
 * is not a wildcard. It ends at the first match, or when all look-ups have finished. */
#include "env/posix/posix_names.h"

#include "env/posix/posix.h"
#include "env/posix/posix_net.h"
#include "env/resolver.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Concurrent forward look-ups of one check; further names wait for a free slot. */
#define FORWARD_MAX 16

struct forward_lookup {
    struct name_check *check;
    struct blocking_call *call; /* NULL: the slot is free */
};

struct name_check {
    struct env *env;
    struct in6_addr address; /* an IPv4 address is stored IPv4-mapped */
    struct buf names;        /* the certificate's names, each followed by a zero byte */
    size_t next;             /* offset in `names` of the first one that has not been looked up */
    struct blocking_call *reverse;
    struct forward_lookup forward[FORWARD_MAX];
    struct errbuf why;
    name_check_fn *fn;
    void *ctx;
};

void posix_host_name(char *out, size_t cap)
{
    ASSERT(cap > 0);
    if (gethostname(out, cap - 1) != 0) {
        out[0] = 0;
    }
    out[cap - 1] = 0;
}

static bool is_wildcard_name(const char *name)
{
    return strncmp(name, "*.", 2) == 0;
}

static struct in6_addr map_ipv4(struct in_addr address)
{
    struct in6_addr mapped = {.s6_addr = {[10] = 0xff, [11] = 0xff}};
    memcpy(&mapped.s6_addr[12], &address, sizeof(address));
    return mapped;
}

/* A blocking_fn. Each name in the response is followed by a zero byte. */
static enum err lookup_names(struct slice address, struct buf *response, struct errbuf *why)
{
    struct arena arena;
    struct resolved found = {0};
    arena_init(&arena);
    enum err err = posix_resolver.names(&arena, (const char *)address.data, &found, why);
    for (size_t i = 0; err == ERR_OK && i < found.count; i++) {
        buf_append(response, found.items[i], strlen(found.items[i]) + 1);
    }
    arena_fini(&arena);
    return err;
}

/* Returns true if `name` equals one of the certificate's names, or ends in the suffix of a wildcard. */
static bool matches_certificate(const struct name_check *check, const char *name)
{
    size_t name_len = strlen(name);
    for (size_t offset = 0; offset < check->names.len;) {
        const char *pattern = (const char *)check->names.data + offset;
        bool is_wildcard = is_wildcard_name(pattern);
        const char *suffix = is_wildcard ? pattern + 1 : pattern;
        size_t len = strlen(suffix);
        if ((is_wildcard ? name_len > len : name_len == len) &&
            strcasecmp(name + name_len - len, suffix) == 0) {
            return true;
        }
        offset += strlen(pattern) + 1;
    }
    return false;
}

static void on_forward(enum err err, struct slice response, const char *why, void *ctx);

/* Fills the free slots. Returns false if no look-up is in flight afterwards. */
static bool start_lookups(struct name_check *check)
{
    bool is_waiting = check->reverse != NULL;
    for (size_t i = 0; i < FORWARD_MAX; i++) {
        struct forward_lookup *slot = &check->forward[i];
        while (slot->call == NULL && check->next < check->names.len) {
            const char *name = (const char *)check->names.data + check->next;
            check->next += strlen(name) + 1;
            if (!is_wildcard_name(name)) {
                slot->check = check;
                slot->call = posix__lookup_host(check->env, name, on_forward, slot);
            }
        }
        is_waiting = is_waiting || slot->call != NULL;
    }
    return is_waiting;
}

/* Starts further look-ups, or frees the check and reports its result if a name matched or none is left. */
static void after_lookup(struct name_check *check, bool is_match, enum err err, const char *why)
{
    if (err != ERR_OK) {
        errf(&check->why, err, "%s", why);
    }
    if (is_match || !start_lookups(check)) {
        name_check_fn *fn = check->fn;
        void *ctx = check->ctx;
        struct errbuf last = check->why;
        posix_name_check_cancel(&check);
        fn(is_match, last.text, ctx);
    }
}

static void on_forward(enum err err, struct slice response, const char *why, void *ctx)
{
    struct forward_lookup *slot = ctx;
    bool is_match = false;
    slot->call = NULL;
    for (size_t offset = 0; offset < response.len && !is_match;
         offset += sizeof(union posix_addr)) {
        union posix_addr found;
        memcpy(&found, response.data + offset, sizeof(found));
        struct in6_addr address =
            found.any.sa_family == AF_INET ? map_ipv4(found.in.sin_addr) : found.in6.sin6_addr;
        is_match = memcmp(&address, &slot->check->address, sizeof(address)) == 0;
    }
    after_lookup(slot->check, is_match, err, why);
}

static void on_reverse(enum err err, struct slice response, const char *why, void *ctx)
{
    struct name_check *check = ctx;
    bool is_match = false;
    check->reverse = NULL;
    for (size_t offset = 0; offset < response.len && !is_match;) {
        const char *name = (const char *)response.data + offset;
        is_match = matches_certificate(check, name);
        offset += strlen(name) + 1;
    }
    after_lookup(check, is_match, err, why);
}

struct name_check *posix_name_check_start(struct env *env, const char *address, struct slice names,
                                          name_check_fn *fn, void *ctx)
{
    struct name_check *check = NEW(struct name_check);
    struct in_addr ipv4;
    ASSERT(names.len > 0 && names.data[names.len - 1] == 0);
    check->env = env;
    check->fn = fn;
    check->ctx = ctx;
    buf_append_slice(&check->names, names);
    if (inet_pton(AF_INET, address, &ipv4) == 1) {
        check->address = map_ipv4(ipv4);
    } else if (inet_pton(AF_INET6, address, &check->address) != 1) {
        check->next = names.len; /* no forward look-up can match */
    }
    check->reverse =
        posix_blocking_start(env, "dns", lookup_names, slice_str(address), on_reverse, check);
    start_lookups(check);
    return check;
}

void posix_name_check_cancel(struct name_check **check)
{
    if (*check != NULL) {
        posix_blocking_cancel(&(*check)->reverse);
        for (size_t i = 0; i < FORWARD_MAX; i++) {
            posix_blocking_cancel(&(*check)->forward[i].call);
        }
        buf_fini(&(*check)->names);
        mem_free(*check);
        *check = NULL;
    }
}
