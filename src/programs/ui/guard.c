#include "programs/ui/guard.h"

#include "base/digest.h"
#include "base/text/url.h"

#include <stdio.h>

bool guard_is_loopback(const char *host)
{
    uint8_t address[16] = {0};
    static const uint8_t ipv6_loopback[16] = {[15] = 1};
    switch (ip_parse(slice_str(host), address)) {
    case 4:
        return address[0] == 127;
    case 6:
        return memcmp(address, ipv6_loopback, sizeof(ipv6_loopback)) == 0;
    default:
        return strcmp(host, "localhost") == 0;
    }
}

static bool is_any_address(const char *host)
{
    uint8_t address[16] = {0};
    static const uint8_t zero[16] = {0};
    return host[0] == 0 ||
           (ip_parse(slice_str(host), address) != 0 && memcmp(address, zero, sizeof(zero)) == 0);
}

static void hex_text(const uint8_t *bytes, char *out)
{
    for (size_t i = 0; i < GUARD_SECRET_LEN; i++) {
        snprintf(out + 2 * i, 3, "%02x", bytes[i]);
    }
}

void guard_init(struct guard *guard, const char *host, const char *port, bool is_secure,
                const uint8_t *secrets)
{
    const char *format = strchr(host, ':') != NULL ? "[%s]" : "%s";
    *guard = (struct guard){.is_secure = is_secure};
    hex_text(secrets, guard->token);
    hex_text(secrets + GUARD_SECRET_LEN, guard->session);
    snprintf(guard->port, sizeof(guard->port), "%s", port);
    /* A server on a wildcard address accepts any Host. It requires TLS, so a browser can only use a name that is in
     * the certificate. */
    if (!is_any_address(host)) {
        snprintf(guard->host, sizeof(guard->host), format, host);
    }
}

static bool matches_secret(struct slice text, const char *secret)
{
    return secret_equal(text, slice_of(secret, 2 * GUARD_SECRET_LEN));
}

/* Returns true if the Host header names this server, as in "127.0.0.1:8080" or "localhost:8080". Browsers omit the
 * scheme's default port. */
static bool is_own_host(const struct guard *guard, struct slice host)
{
    const char *default_port = guard->is_secure ? "443" : "80";
    char port[sizeof(guard->port) + 1];
    int len = snprintf(port, sizeof(port), ":%s", guard->port);
    size_t port_len = (size_t)len;
    if (host.len > port_len && memcmp(host.data + host.len - port_len, port, port_len) == 0) {
        host.len -= port_len;
    } else if (strcmp(guard->port, default_port) != 0) {
        return false;
    }
    bool has_port = host.len > 0 && host.data[host.len - 1] != ']' &&
                    memchr(host.data, ':', host.len) != NULL; /* a different port */
    return host.len > 0 && !has_port &&
           (guard->host[0] == 0 || slice_eq_str(host, guard->host) ||
            slice_eq_str(host, "localhost"));
}

static bool is_own_origin(const struct guard *guard, struct slice origin, struct slice host)
{
    struct slice scheme = guard->is_secure ? SLICE("https://") : SLICE("http://");
    return slice_starts(origin, scheme) && slice_eq(slice_skip(origin, scheme.len), host);
}

/* Decides on a request by checking Host, then Sec-Fetch-Site and Origin, and then the token or the session secret.
 * The first valid use of the token consumes it. */
enum guard_verdict guard_judge(struct guard *guard, const struct guard_request *request)
{
    bool is_own_site = request->site.len == 0 || slice_eq_str(request->site, "same-origin") ||
                       slice_eq_str(request->site, "none"); /* typed, or opened by a program */
    if (!is_own_host(guard, request->host)) {
        return GUARD_WRONG_HOST;
    }
    /* Accept a cross-site request that has the unused token: etcdctl opens the browser through a local file, which
     * counts as another site, and no real site knows the token. */
    is_own_site = is_own_site || (request->is_entry_page && !guard->is_token_used &&
                                  matches_secret(request->token, guard->token));
    if (!is_own_site ||
        (request->origin.len > 0 && !is_own_origin(guard, request->origin, request->host))) {
        return GUARD_OTHER_SITE;
    }
    if (request->is_entry_page && request->token.len > 0) {
        if (!matches_secret(request->token, guard->token)) {
            return GUARD_WRONG_TOKEN;
        }
        if (guard->is_token_used) {
            return GUARD_SERVE;
        }
        guard->is_token_used = true;
        return GUARD_BEGIN_SESSION;
    }
    return request->is_static || matches_secret(request->session, guard->session)
               ? GUARD_SERVE
               : GUARD_NO_SESSION;
}
