/* Selection of the proxy. The rules are those of Go's golang.org/x/net/http/httpproxy. */
#include "net/client/http_proxy.h"

#include "base/digest.h"
#include "base/text/gotext.h"
#include "base/text/url.h"

#include <strings.h>

/* An IPv4 address is stored in its IPv6-mapped form, so that both spellings compare equal. */
struct address {
    uint8_t bytes[16];
};

static const struct address ipv4_prefix = {{[10] = 0xff, [11] = 0xff}};

/* Parses an IP address. Returns its width in bits, 32 or 128, or 0 if the text is not an address. */
static unsigned address_parse(struct slice text, struct address *out)
{
    uint8_t bytes[16];
    int family = ip_parse(text, bytes);
    *out = ipv4_prefix;
    if (family == 0) {
        return 0;
    }
    size_t len = family == 4 ? 4 : 16;
    memcpy(out->bytes + 16 - len, bytes, len);
    return (unsigned)len * 8;
}

/* Returns true if the first `bits` bits of the two addresses are equal. */
static bool share_prefix(const struct address *a, const struct address *b, unsigned bits)
{
    unsigned whole = bits / 8;
    return memcmp(a->bytes, b->bytes, whole) == 0 &&
           (bits % 8 == 0 || (a->bytes[whole] ^ b->bytes[whole]) >> (8 - bits % 8) == 0);
}

static bool is_ipv4(const struct address *address)
{
    return share_prefix(address, &ipv4_prefix, 96);
}

static bool is_loopback(const struct address *address)
{
    static const struct address ipv6_loopback = {{[15] = 1}};
    return is_ipv4(address) ? address->bytes[12] == 127
                            : share_prefix(address, &ipv6_loopback, 128);
}

/* Returns true if `cidr` is a network such as "10.0.0.0/8" that contains the address. An IPv4 prefix follows the 96
 * bits of the mapped form. */
static bool network_contains(struct slice cidr, const struct address *address)
{
    struct slice base;
    struct slice suffix = slice_split(cidr, '/', &base);
    struct address network;
    uint64_t bits = 0;
    unsigned width = address_parse(base, &network);
    return width != 0 && slice_to_u64(suffix, &bits) == ERR_OK && bits <= width &&
           is_ipv4(&network) == is_ipv4(address) &&
           share_prefix(&network, address, 128 - width + (unsigned)bits);
}

/* "example.com" matches that name and its subdomains; ".example.com" and "*.example.com" match only
 * the subdomains. */
static bool domain_contains(struct slice domain, const char *host)
{
    size_t len = strlen(host);
    domain = slice_starts(domain, SLICE("*.")) ? slice_skip(domain, 1) : domain;
    if (domain.len == 0 || domain.len > len) {
        return false;
    }
    const char *tail = host + len - domain.len;
    return strncasecmp(tail, (const char *)domain.data, domain.len) == 0 &&
           (domain.data[0] == '.' || tail == host || tail[-1] == '.');
}

/* Tests one entry of NO_PROXY. `address` is NULL if `host` is a name. */
static bool entry_matches(struct slice entry, const char *host, const struct address *address,
                          const char *port)
{
    struct slice name;
    struct slice only_port;
    struct address listed;
    struct errbuf why;
    if (slice_eq_str(entry, "*") || (address != NULL && network_contains(entry, address))) {
        return true;
    }
    if (host_port_split(entry, &name, &only_port, &why) != ERR_OK) {
        name = entry; /* The entry has no port. */
    } else if (only_port.len > 0 && !slice_eq_str(only_port, port)) {
        return false;
    }
    if (address == NULL) {
        return address_parse(name, &listed) == 0 && domain_contains(name, host);
    }
    return address_parse(name, &listed) != 0 && share_prefix(&listed, address, 128);
}

/* Returns true if the destination is reached without a proxy: it is local, or matches NO_PROXY. */
static bool is_exempt(const char *no_proxy, const char *host, const char *port)
{
    struct address address;
    struct slice without_zone;
    slice_split(slice_str(host), '%', &without_zone);
    bool is_address = address_parse(without_zone, &address) != 0;
    if (host[0] == 0 || strcmp(host, "localhost") == 0 || strcmp(port, "unix") == 0 ||
        (is_address && is_loopback(&address))) {
        return true;
    }
    for (struct slice rest = slice_str(no_proxy); rest.len > 0;) {
        struct slice entry;
        rest = slice_split(rest, ',', &entry);
        entry = go_trim_space(entry);
        if (entry.len > 0 && entry_matches(entry, host, is_address ? &address : NULL, port)) {
            return true;
        }
    }
    return false;
}

/* Returns the first of the two variables that is not empty, or "". */
static const char *variable(const struct env *env, const char *upper, const char *lower)
{
    const char *value = env->variable == NULL ? "" : env->variable(upper);
    return value[0] != 0 || env->variable == NULL ? value : env->variable(lower);
}

/* Builds the Proxy-Authorization value (RFC 7617) from the percent-encoded "user:password@" that begins
 * `authority`. url_parse() must have accepted the URL. */
static const char *basic_authorization(struct arena *arena, const char *authority)
{
    struct buf plain = {0};
    struct buf value = {0};
    const char *end = memrchr(authority, '@', strcspn(authority, "/?#"));
    for (const char *cursor = authority; end != NULL && cursor < end; cursor++) {
        uint64_t byte = (uint8_t)*cursor;
        if (*cursor == '%' && end - cursor > 2 && hex_value((uint8_t)cursor[1]) >= 0 &&
            hex_value((uint8_t)cursor[2]) >= 0) {
            byte = (uint64_t)(hex_value((uint8_t)cursor[1]) << 4 | hex_value((uint8_t)cursor[2]));
            cursor += 2;
        }
        buf_append_byte(&plain, (uint8_t)byte);
    }
    if (end == NULL || memchr(authority, ':', (size_t)(end - authority)) == NULL) {
        buf_append_byte(&plain, ':');
    }
    base64_encode(buf_slice(&plain), &value);
    const char *text = arena_printf(arena, "Basic %s", buf_cstr(&value));
    buf_fini(&plain);
    buf_fini(&value);
    return text;
}

FALLIBLE http_proxy_parse(struct arena *arena, const char *url, enum http_proxy_traffic traffic,
                          struct http_proxy *out, struct errbuf *why)
{
    struct url parsed;
    struct errbuf parse_why; /* Discarded, because it quotes the URL with its password. */
    url = strstr(url, "://") != NULL ? url : arena_printf(arena, "http://%s", url);
    if (url_parse(arena, slice_str(url), &parsed, &parse_why) != ERR_OK || parsed.host[0] == 0) {
        return errf(why, ERR_INVALID,
                    "invalid proxy address: expected http://[user:password@]host:port");
    }
    /* grpc-go ignores the scheme, and its default port is 443. */
    bool is_grpc = traffic == HTTP_PROXY_FOR_GRPC;
    if (!is_grpc && strcmp(parsed.scheme, "http") != 0) {
        return errf(why, ERR_UNSUPPORTED,
                    "unsupported proxy scheme \"%s\": use an http:// proxy, or list the "
                    "destination in NO_PROXY",
                    parsed.scheme);
    }
    const char *default_port = is_grpc ? "443" : "80";
    *out = (struct http_proxy){
        .host = parsed.hostname,
        .port = parsed.port[0] != 0 ? parsed.port : default_port,
        .authorization =
            parsed.has_user ? basic_authorization(arena, strstr(url, "://") + 3) : NULL,
    };
    return ERR_OK;
}

FALLIBLE http_proxy_select(const struct env *env, struct arena *arena,
                           enum http_proxy_traffic traffic, const char *host, const char *port,
                           struct http_proxy *out, struct errbuf *why)
{
    bool is_http = traffic == HTTP_PROXY_FOR_HTTP;
    const char *url = is_http ? variable(env, "HTTP_PROXY", "http_proxy")
                              : variable(env, "HTTPS_PROXY", "https_proxy");
    if (url[0] == 0 || is_exempt(variable(env, "NO_PROXY", "no_proxy"), host, port)) {
        *out = (struct http_proxy){0};
        return ERR_OK;
    }
    /* Refuse HTTP_PROXY in a CGI program, where a request's Proxy header sets that variable. */
    if (is_http && env->variable("REQUEST_METHOD")[0] != 0) {
        return errf(why, ERR_INVALID, "refusing to use HTTP_PROXY value in CGI environment");
    }
    return http_proxy_parse(arena, url, traffic, out, why);
}
