/* Any bytes as the response to a DNS query for SRV or PTR records.
 *
 * Properties: a response that the C library's own parser accepts gives exactly its records; SRV records are ordered by
 * priority and weight; any other response gives an error or a bounded number of names. */
#include "env/posix/posix_priv.h"
#include "env/resolver.h"

#include "base/digest.h"

#include <arpa/nameser.h>
#include <resolv.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Independent of the order of the records. */
struct summary {
    size_t count;
    uint64_t sum;
};

static void add(struct summary *summary, const char *host, uint64_t numbers)
{
    summary->count++;
    summary->sum += hash64(numbers, slice_str(host));
}

static bool summarize(const uint8_t *data, size_t size, struct summary *services,
                      struct summary *names)
{
    ns_msg message;
    if (size == 0 || ns_initparse(data, (int)size, &message) != 0) {
        return false;
    }
    for (int i = 0; i < ns_msg_count(message, ns_s_an); i++) {
        ns_rr record;
        char host[NS_MAXDNAME];
        if (ns_parserr(&message, ns_s_an, i, &record) != 0) {
            return false;
        }
        const uint8_t *at = ns_rr_rdata(record);
        if (ns_rr_type(record) == ns_t_srv && ns_rr_rdlen(record) > 6 &&
            dn_expand(data, data + size, at + 6, host, sizeof(host)) >= 0) {
            add(services, host, (uint64_t)get_be32(at) << 16 | ns_get16(at + 4));
        } else if (ns_rr_type(record) == ns_t_ptr && names->count < POSIX_NAMES_MAX &&
                   dn_expand(data, data + size, at, host, sizeof(host)) >= 0) {
            add(names, host, 0);
        }
    }
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct summary expected[2] = {0};
    struct summary found[2] = {0};
    const char *items[POSIX_NAMES_MAX];
    struct resolved names = {.items = items};
    struct srv_records services = {0};
    struct arena arena;
    if (size > UINT16_MAX) {
        return 0;
    }
    arena_init(&arena);
    enum err err = posix__read_srv(&arena, data, (int)size, &services);
    ASSERT(err != ERR_OK || services.count > 0);
    for (size_t i = 0; err == ERR_OK && i < services.count; i++) {
        const struct srv_record *one = &services.items[i];
        const struct srv_record *before = &services.items[i == 0 ? 0 : i - 1];
        ASSERT(before->priority < one->priority ||
               (before->priority == one->priority && before->weight >= one->weight));
        add(&found[0], one->host,
            (uint64_t)one->priority << 32 | (uint64_t)one->weight << 16 | one->port);
    }
    posix__read_names(&arena, data, (int)size, &names);
    for (size_t i = 0; i < names.count; i++) {
        add(&found[1], names.items[i], 0);
    }
    if (summarize(data, size, &expected[0], &expected[1])) {
        ASSERT(err != ERR_CORRUPT);
        ASSERT(memcmp(found, expected, sizeof(found)) == 0);
    }
    arena_fini(&arena);
    return 0;
}
