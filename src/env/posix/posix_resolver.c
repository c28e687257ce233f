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

#define ANSWER_MAX 65535 /* over TCP; RFC 1035, 4.2.2 */
#define RDATA_HEAD 6     /* priority, weight, port; RFC 2782 */

static int by_order(const void *x, const void *y)
{
    const struct srv_record *a = x;
    const struct srv_record *b = y;
    return a->priority != b->priority ? a->priority - b->priority : b->weight - a->weight;
}

static uint16_t two_bytes(const uint8_t *at)
{
    return (uint16_t)(at[0] << 8 | at[1]);
}

/* ---- answers -----------------------------------------------------------------------------------
 *
 * RFC 1035, 4.1: a header, the questions again, then records. libresolv could read them, but who links
 * libetcdclient statically has no other need of it. */

struct answer {
    const uint8_t *bytes;
    const uint8_t *end;
    const uint8_t *at; /* of the next record */
    unsigned left;     /* records that are still to come */
};

struct dns_record {
    uint16_t type;
    uint16_t len;
    const uint8_t *data;
};

static FALLIBLE answer_open(struct answer *answer, const uint8_t *bytes, int len)
{
    if (len < NS_HFIXEDSZ) {
        return ERR_CORRUPT;
    }
    *answer = (struct answer){.bytes = bytes,
                              .end = bytes + len,
                              .at = bytes + NS_HFIXEDSZ,
                              .left = two_bytes(bytes + 6)};
    for (unsigned questions = two_bytes(bytes + 4); questions > 0; questions--) {
        int name_len = dn_skipname(answer->at, answer->end);
        if (name_len < 0 || answer->end - answer->at < name_len + NS_QFIXEDSZ) {
            return ERR_CORRUPT;
        }
        answer->at += name_len + NS_QFIXEDSZ;
    }
    return ERR_OK;
}

static FALLIBLE answer_next(struct answer *answer, struct dns_record *out)
{
    int name_len = dn_skipname(answer->at, answer->end);
    if (name_len < 0 || answer->end - answer->at < name_len + NS_RRFIXEDSZ) {
        return ERR_CORRUPT;
    }
    const uint8_t *fixed = answer->at + name_len;
    *out = (struct dns_record){.type = two_bytes(fixed),
                               .len = two_bytes(fixed + NS_RRFIXEDSZ - 2),
                               .data = fixed + NS_RRFIXEDSZ};
    if (answer->end - out->data < out->len) {
        return ERR_CORRUPT;
    }
    answer->at = out->data + out->len;
    answer->left--;
    return ERR_OK;
}

static bool name_expand(const struct answer *answer, const uint8_t *at, char out[NS_MAXDNAME])
{
    return dn_expand(answer->bytes, answer->end, at, out, NS_MAXDNAME) >= 0;
}

/* ---- SRV records ----------------------------------------------------------------------------- */

/* False: it is no SRV record, or a broken one. */
static bool read_record(struct arena *arena, const struct answer *answer,
                        const struct dns_record *record, struct srv_record *out)
{
    char host[NS_MAXDNAME];
    if (record->type != ns_t_srv || record->len <= RDATA_HEAD ||
        !name_expand(answer, record->data + RDATA_HEAD, host)) {
        return false;
    }
    *out = (struct srv_record){
        .host = arena_strndup(arena, host, strlen(host)),
        .priority = two_bytes(record->data),
        .weight = two_bytes(record->data + 2),
        .port = two_bytes(record->data + 4),
    };
    return true;
}

FALLIBLE posix__read_srv(struct arena *arena, const uint8_t *bytes, int len,
                         struct srv_records *out)
{
    struct answer answer;
    TRY(answer_open(&answer, bytes, len));
    out->items = arena_alloc(arena, (answer.left + 1) * sizeof(out->items[0]));
    out->count = 0;
    while (answer.left > 0) {
        struct dns_record record;
        TRY(answer_next(&answer, &record));
        out->count += read_record(arena, &answer, &record, &out->items[out->count]);
    }
    qsort(out->items, out->count, sizeof(out->items[0]), by_order);
    return out->count == 0 ? ERR_NOT_FOUND : ERR_OK;
}

/* `searches`: a name that is not a whole one is completed from the search list of resolv.conf, as in Go. The
 * answer's length, or -1 with ERR_NOT_FOUND or ERR_IO. */
static int ask(const char *name, int type, bool searches, uint8_t *answer, enum err *err)
{
#ifdef __GLIBC__
    struct __res_state state = {0};
    if (res_ninit(&state) != 0) {
        *err = ERR_IO;
        return -1;
    }
    int len = searches ? res_nsearch(&state, name, ns_c_in, type, answer, ANSWER_MAX)
                       : res_nquery(&state, name, ns_c_in, type, answer, ANSWER_MAX);
    bool is_absent = state.res_h_errno == HOST_NOT_FOUND || state.res_h_errno == NO_DATA;
    res_nclose(&state);
#else /* musl keeps no state between calls */
    int len = searches ? res_search(name, ns_c_in, type, answer, ANSWER_MAX)
                       : res_query(name, ns_c_in, type, answer, ANSWER_MAX);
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
    uint8_t *bytes = mem_alloc(ANSWER_MAX);
    int len = ask(name, ns_t_srv, true, bytes, &err);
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

/* An address of version 4 is the same as one of version 6 that maps it. */
static FALLIBLE address_text(const char *host, const struct addrinfo *one, char text[NI_MAXHOST],
                             struct errbuf *why)
{
    const struct in6_addr *six =
        &((const struct sockaddr_in6 *)(const void *)one->ai_addr)->sin6_addr;
    if (one->ai_family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(six)) {
        return inet_ntop(AF_INET, &six->s6_addr[12], text, NI_MAXHOST) != NULL ? ERR_OK : ERR_IO;
    }
    int code =
        getnameinfo(one->ai_addr, one->ai_addrlen, text, NI_MAXHOST, NULL, 0, NI_NUMERICHOST);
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
    for (const struct addrinfo *one = found; one != NULL; one = one->ai_next) {
        if (one->ai_family == AF_INET) {
            chosen = one;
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
    /* A look-up without a response takes many seconds, and those count as well. */
    mono_ns deadline = posix__now() + *patience_s * NS_PER_SEC;
    enum err err = find_host(host, &found, why);
    while (err != ERR_OK && posix__now() < deadline) {
        posix_sleep_ms(1000);
        err = find_host(host, &found, why);
    }
    mono_ns now = posix__now();
    *patience_s = now < deadline ? (unsigned)((deadline - now + NS_PER_SEC / 2) / NS_PER_SEC) : 0;
    TRY(err);
    for (const struct addrinfo *one = found; one != NULL; one = one->ai_next) {
        count++;
    }
    *out = (struct resolved){.items = arena_alloc(arena, count * sizeof(out->items[0]))};
    for (const struct addrinfo *one = found; one != NULL && err == ERR_OK; one = one->ai_next) {
        char text[NI_MAXHOST];
        err = address_text(host, one, text, why);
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

/* getnameinfo() and gethostbyaddr() know the first line alone. */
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

/* "1.0.0.10.in-addr.arpa" (RFC 1035, 3.5), "1.0.0.….ip6.arpa" (RFC 3596, 2.5). */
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
    struct answer answer = {0};
    struct dns_record record;
    char name[NS_MAXDNAME];
    enum err err = answer_open(&answer, bytes, len);
    while (err == ERR_OK && answer.left > 0) {
        err = answer_next(&answer, &record);
        if (err == ERR_OK && record.type == ns_t_ptr && name_expand(&answer, record.data, name)) {
            add_name(arena, name, out);
        }
    }
}

/* Compatibility: as Go, the DNS is asked only for what /etc/hosts lacks. Other sources of the system's resolver
 * know one name at most, and come last. */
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
        uint8_t *bytes = mem_alloc(ANSWER_MAX);
        reverse_name(found, &name);
        int len = ask(buf_cstr(&name), ns_t_ptr, false, bytes, &err);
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
