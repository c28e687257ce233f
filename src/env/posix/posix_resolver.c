/* Implements env/resolver.h with the system's resolver: SRV records, the addresses of a host, and reverse look-ups. */
#include "env/resolver.h"

#include "base/coll.h"
#include "env/posix/posix_priv.h"
#include "env/posix/posix_process.h"

#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#define RESPONSE_MAX 65535 /* over TCP; RFC 1035, 4.2.2 */
#define SRV_FIXED_LEN 6    /* priority, weight, port; RFC 2782 */

static int by_priority_and_weight(const void *x, const void *y)
{
    const struct srv_record *a = x;
    const struct srv_record *b = y;
    return a->priority != b->priority ? a->priority - b->priority : b->weight - a->weight;
}

static uint16_t read_be16(const uint8_t *bytes)
{
    return (uint16_t)(bytes[0] << 8 | bytes[1]);
}

/* A cursor over the records of a DNS response, which has a header, the question section and then the records (RFC
 * 1035, 4.1). libresolv has a parser, but programs that link libetcdclient statically would need that library only
 * for this. */

struct response {
    const uint8_t *bytes;
    const uint8_t *end;
    const uint8_t *next;   /* the next record */
    unsigned unread_count; /* number of unread records */
};

struct dns_record {
    uint16_t type;
    uint16_t len;
    const uint8_t *data;
};

/* Positions the cursor at the first answer record. The header has the question count at offset 4, and the answer
 * count at offset 6. */
static FALLIBLE response_open(struct response *response, const uint8_t *bytes, int len)
{
    if (len < NS_HFIXEDSZ) {
        return ERR_CORRUPT;
    }
    *response = (struct response){.bytes = bytes,
                                  .end = bytes + len,
                                  .next = bytes + NS_HFIXEDSZ,
                                  .unread_count = read_be16(bytes + 6)};
    for (unsigned questions = read_be16(bytes + 4); questions > 0; questions--) {
        int name_len = dn_skipname(response->next, response->end);
        if (name_len < 0 || response->end - response->next < name_len + NS_QFIXEDSZ) {
            return ERR_CORRUPT;
        }
        response->next += name_len + NS_QFIXEDSZ;
    }
    return ERR_OK;
}

static FALLIBLE response_next(struct response *response, struct dns_record *out)
{
    int name_len = dn_skipname(response->next, response->end);
    if (name_len < 0 || response->end - response->next < name_len + NS_RRFIXEDSZ) {
        return ERR_CORRUPT;
    }
    const uint8_t *fixed = response->next + name_len;
    *out = (struct dns_record){.type = read_be16(fixed),
                               .len = read_be16(fixed + NS_RRFIXEDSZ - 2),
                               .data = fixed + NS_RRFIXEDSZ};
    if (response->end - out->data < out->len) {
        return ERR_CORRUPT;
    }
    response->next = out->data + out->len;
    response->unread_count--;
    return ERR_OK;
}

static bool name_expand(const struct response *response, const uint8_t *encoded,
                        char out[NS_MAXDNAME])
{
    return dn_expand(response->bytes, response->end, encoded, out, NS_MAXDNAME) >= 0;
}

/* ---- SRV records ----------------------------------------------------------------------------- */

/* Returns false if the record is not an SRV record, or is malformed. */
static bool read_srv_record(struct arena *arena, const struct response *response,
                            const struct dns_record *record, struct srv_record *out)
{
    char host[NS_MAXDNAME];
    if (record->type != ns_t_srv || record->len <= SRV_FIXED_LEN ||
        !name_expand(response, record->data + SRV_FIXED_LEN, host)) {
        return false;
    }
    *out = (struct srv_record){
        .host = arena_strndup(arena, host, strlen(host)),
        .priority = read_be16(record->data),
        .weight = read_be16(record->data + 2),
        .port = read_be16(record->data + 4),
    };
    return true;
}

FALLIBLE posix__read_srv(struct arena *arena, const uint8_t *bytes, int len,
                         struct srv_records *out)
{
    struct response response;
    TRY(response_open(&response, bytes, len));
    out->items = arena_alloc(arena, (response.unread_count + 1) * sizeof(out->items[0]));
    out->count = 0;
    while (response.unread_count > 0) {
        struct dns_record record;
        TRY(response_next(&response, &record));
        out->count += read_srv_record(arena, &response, &record, &out->items[out->count]);
    }
    qsort(out->items, out->count, sizeof(out->items[0]), by_priority_and_weight);
    return out->count == 0 ? ERR_NOT_FOUND : ERR_OK;
}

/* Sends a DNS query. With `searches`, a name that is not fully qualified is completed from the search list of
 * resolv.conf, as in Go. Returns the length of the response, or -1 with *err set to ERR_NOT_FOUND or ERR_IO. */
static int dns_query(const char *name, int type, bool searches, uint8_t *response, enum err *err)
{
#ifdef __GLIBC__
    struct __res_state state = {0};
    if (res_ninit(&state) != 0) {
        *err = ERR_IO;
        return -1;
    }
    int len = searches ? res_nsearch(&state, name, ns_c_in, type, response, RESPONSE_MAX)
                       : res_nquery(&state, name, ns_c_in, type, response, RESPONSE_MAX);
    bool is_absent = state.res_h_errno == HOST_NOT_FOUND || state.res_h_errno == NO_DATA;
    res_nclose(&state);
#else /* musl keeps no state between calls */
    int len = searches ? res_search(name, ns_c_in, type, response, RESPONSE_MAX)
                       : res_query(name, ns_c_in, type, response, RESPONSE_MAX);
    bool is_absent = h_errno == HOST_NOT_FOUND || h_errno == NO_DATA;
#endif
    *err = len >= 0 ? ERR_OK : is_absent ? ERR_NOT_FOUND : ERR_IO;
    return len;
}

static FALLIBLE lookup_srv(struct arena *arena, const char *service, const char *domain,
                           struct srv_records *out, struct errbuf *why)
{
    char name[NS_MAXDNAME];
    enum err err;
    if ((size_t)snprintf(name, sizeof(name), "_%s._tcp.%s", service, domain) >= sizeof(name)) {
        return errf(why, ERR_IO, "lookup _%s._tcp.%s: invalid name", service, domain);
    }
    uint8_t *bytes = mem_alloc(RESPONSE_MAX);
    int len = dns_query(name, ns_t_srv, true, bytes, &err);
    err = err == ERR_OK ? posix__read_srv(arena, bytes, len, out) : err;
    mem_free(bytes);
    if (err != ERR_OK) {
        return errf(why, err, "lookup %s: %s", name,
                    err == ERR_NOT_FOUND ? "no such host"
                    : err == ERR_CORRUPT ? "malformed DNS response"
                                         : "server misbehaving");
    }
    return ERR_OK;
}

/* ---- addresses of a host --------------------------------------------------------------------- */

static FALLIBLE find_host(const char *host, struct addrinfo **out, struct errbuf *why)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    int code = getaddrinfo(host, NULL, &hints, out);
    return code == 0 ? ERR_OK
                     : errf(why, code == EAI_NONAME ? ERR_NOT_FOUND : ERR_IO, "lookup %s: %s%s",
                            host, code == EAI_NONAME ? "no such host" : gai_strerror(code),
                            code == EAI_NONAME ? "" : " (DNS)");
}

/* Formats an address. An IPv4-mapped IPv6 address is written as IPv4, so that both forms compare equal. */
static FALLIBLE address_text(const char *host, const struct addrinfo *entry, char text[NI_MAXHOST],
                             struct errbuf *why)
{
    const struct in6_addr *ipv6 =
        &((const struct sockaddr_in6 *)(const void *)entry->ai_addr)->sin6_addr;
    if (entry->ai_family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(ipv6)) {
        return inet_ntop(AF_INET, &ipv6->s6_addr[12], text, NI_MAXHOST) != NULL ? ERR_OK : ERR_IO;
    }
    int code =
        getnameinfo(entry->ai_addr, entry->ai_addrlen, text, NI_MAXHOST, NULL, 0, NI_NUMERICHOST);
    return code == 0 ? ERR_OK : errf(why, ERR_IO, "lookup %s: %s", host, gai_strerror(code));
}

static FALLIBLE first_address(struct arena *arena, const char *host, uint16_t port,
                              const char **out, struct errbuf *why)
{
    struct addrinfo *found = NULL;
    char text[NI_MAXHOST];
    TRY(find_host(host, &found, why));
    /* Go prefers IPv4. */
    const struct addrinfo *chosen = found;
    for (const struct addrinfo *entry = found; entry != NULL; entry = entry->ai_next) {
        if (entry->ai_family == AF_INET) {
            chosen = entry;
            break;
        }
    }
    enum err err = address_text(host, chosen, text, why);
    freeaddrinfo(found);
    TRY(err);
    *out = arena_printf(arena, "[%s]:%u", text, port);
    return ERR_OK;
}

static FALLIBLE all_addresses(struct arena *arena, const char *host, unsigned *patience_s,
                              struct resolved *out, struct errbuf *why)
{
    struct addrinfo *found = NULL;
    size_t count = 0;
    /* Retry until a deadline. *patience_s is a time and not a number of attempts, because a look-up without a
     * response takes many seconds. */
    mono_ns deadline = posix__now() + *patience_s * NS_PER_SEC;
    enum err err = find_host(host, &found, why);
    while (err != ERR_OK && posix__now() < deadline) {
        posix_sleep_ms(1000);
        err = find_host(host, &found, why);
    }
    mono_ns now = posix__now();
    *patience_s = now < deadline ? (unsigned)((deadline - now + NS_PER_SEC / 2) / NS_PER_SEC) : 0;
    TRY(err);
    for (const struct addrinfo *entry = found; entry != NULL; entry = entry->ai_next) {
        count++;
    }
    *out = (struct resolved){.items = arena_alloc(arena, count * sizeof(out->items[0]))};
    for (const struct addrinfo *entry = found; entry != NULL && err == ERR_OK;
         entry = entry->ai_next) {
        char text[NI_MAXHOST];
        err = address_text(host, entry, text, why);
        if (err == ERR_OK) {
            out->items[out->count++] = arena_strndup(arena, text, strlen(text));
        }
    }
    freeaddrinfo(found);
    return err;
}

/* ---- names of an address --------------------------------------------------------------------- */

static void add_name(struct arena *arena, const char *name, struct resolved *out)
{
    if (out->count < POSIX_NAMES_MAX) {
        out->items[out->count++] = arena_strndup(arena, name, strlen(name));
    }
}

/* Adds all names that /etc/hosts has for the address. getnameinfo() and gethostbyaddr() use only the first matching
 * line. */
static void read_hosts_file(struct arena *arena, const char *address, struct resolved *out)
{
    char line[4096];
    char text[NI_MAXHOST];
    FILE *file = fopen("/etc/hosts", "re");
    while (file != NULL && fgets(line, sizeof(line), file) != NULL) {
        char *rest = NULL;
        struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST};
        struct addrinfo *found = NULL;
        line[strcspn(line, "#")] = 0;
        const char *word = strtok_r(line, " \t\r\n", &rest);
        if (word == NULL || getaddrinfo(word, NULL, &hints, &found) != 0) {
            continue;
        }
        bool is_same =
            address_text(word, found, text, NULL) == ERR_OK && strcmp(text, address) == 0;
        freeaddrinfo(found);
        while (is_same && (word = strtok_r(NULL, " \t\r\n", &rest)) != NULL) {
            add_name(arena, word, out);
        }
    }
    if (file != NULL) {
        fclose(file);
    }
}

/* Appends the name for a PTR query: "1.0.0.10.in-addr.arpa" (RFC 1035, 3.5), "1.0.0.….ip6.arpa" (RFC 3596, 2.5). */
static void reverse_name(const struct addrinfo *address, struct buf *out)
{
    if (address->ai_family == AF_INET) {
        const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)address->ai_addr;
        const uint8_t *bytes = (const uint8_t *)&in->sin_addr;
        buf_printf(out, "%u.%u.%u.%u.in-addr.arpa", bytes[3], bytes[2], bytes[1], bytes[0]);
        return;
    }
    const struct sockaddr_in6 *in = (const struct sockaddr_in6 *)(const void *)address->ai_addr;
    for (size_t i = sizeof(in->sin6_addr.s6_addr); i-- > 0;) {
        buf_printf(out, "%x.%x.", in->sin6_addr.s6_addr[i] & 15, in->sin6_addr.s6_addr[i] >> 4);
    }
    buf_append_str(out, "ip6.arpa");
}

void posix__read_names(struct arena *arena, const uint8_t *bytes, int len, struct resolved *out)
{
    struct response response = {0};
    struct dns_record record;
    char name[NS_MAXDNAME];
    enum err err = response_open(&response, bytes, len);
    while (err == ERR_OK && response.unread_count > 0) {
        err = response_next(&response, &record);
        if (err == ERR_OK && record.type == ns_t_ptr && name_expand(&response, record.data, name)) {
            add_name(arena, name, out);
        }
    }
}

/* Compatibility: as in Go, DNS is queried only if /etc/hosts has no name for the address. The other sources of the
 * system's resolver return at most one name, and come last. */
static FALLIBLE all_names(struct arena *arena, const char *address, struct resolved *out,
                          struct errbuf *why)
{
    struct addrinfo *found = NULL;
    struct buf name = {0};
    char text[NI_MAXHOST];
    enum err err;
    TRY(find_host(address, &found, why));
    *out = (struct resolved){.items = arena_alloc(arena, POSIX_NAMES_MAX * sizeof(out->items[0]))};
    err = address_text(address, found, text, why);
    if (err == ERR_OK) {
        read_hosts_file(arena, text, out);
    }
    if (out->count == 0 && err == ERR_OK) {
        uint8_t *bytes = mem_alloc(RESPONSE_MAX);
        reverse_name(found, &name);
        int len = dns_query(buf_cstr(&name), ns_t_ptr, false, bytes, &err);
        if (err == ERR_OK) {
            posix__read_names(arena, bytes, len, out);
        }
        mem_free(bytes);
        buf_fini(&name);
    }
    if (out->count == 0 && getnameinfo(found->ai_addr, found->ai_addrlen, text, sizeof(text), NULL,
                                       0, NI_NAMEREQD) == 0) {
        add_name(arena, text, out);
    }
    freeaddrinfo(found);
    return out->count > 0 ? ERR_OK
                          : errf(why, ERR_NOT_FOUND,
                                 "lookup %s: the address has no reverse DNS name", address);
}

const struct resolver posix_resolver = {
    .srv = lookup_srv,
    .address = first_address,
    .addresses = all_addresses,
    .names = all_names,
};
