/* Source: clientv3's endpoint interpretation: http and https are schemes of URLs, unix and unixs
 * take a path with or without slashes, everything else is an address. Schemes are of any case
 * (RFC 3986 section 3.1). */
#include "client/endpoint.h"

#include "base/text/redact.h"

#include <strings.h>

#define BLANKS " \t\r\n\v\f"

static enum err refuse(struct errbuf *why, const char *text, const char *reason)
{
    struct buf redacted = {0};
    redact_urls(slice_str(text), &redacted);
    errf(why, ERR_INVALID, "endpoint \"%.200s\": %s", buf_cstr(&redacted), reason);
    buf_fini(&redacted);
    return ERR_INVALID;
}

/* The rest behind `prefix` of any case, or NULL. */
static const char *behind(const char *text, const char *prefix)
{
    size_t len = strlen(prefix);
    return strncasecmp(text, prefix, len) == 0 ? text + len : NULL;
}

static bool is_port(const char *text)
{
    uint64_t number = 0;
    return slice_to_u64(slice_str(text), &number) == ERR_OK && number <= UINT16_MAX;
}

static FALLIBLE parse_unix(struct arena *arena, const char *text, const char *rest,
                           struct endpoint *out, struct errbuf *why)
{
    const char *slashes = behind(rest, "//");
    const char *path = slashes == NULL ? rest : slashes;
    if (path[0] == 0) {
        return refuse(why, text, "the socket path is missing");
    }
    const char *base = strrchr(path, '/');
    base = base == NULL || base[1] == 0 ? path : base + 1;
    out->host = arena_strndup(arena, path, strlen(path));
    out->port = "unix";
    out->authority = arena_strndup(arena, base, strlen(base));
    return ERR_OK;
}

/* "127.0.0.1:2379", "[::1]:2379", "localhost:2379". */
static FALLIBLE parse_address(struct arena *arena, const char *text, struct slice address,
                              struct endpoint *out, struct errbuf *why)
{
    const char *start = (const char *)address.data;
    size_t colon = address.len;
    while (colon > 0 && start[colon - 1] != ':') {
        colon--;
    }
    if (colon == 0 || colon == address.len ||
        (start[0] == '[' && (colon < 2 || start[colon - 2] != ']'))) {
        return refuse(why, text, "missing port in address");
    }
    struct slice host = slice_of(start, colon - 1);
    if (start[0] == '[') {
        host = slice_of(start + 1, colon - 3);
    } else if (memchr(host.data, ':', host.len) != NULL) {
        return refuse(why, text, "too many colons in address");
    }
    if (memchr(start, 0, address.len) != NULL) {
        return refuse(why, text, "invalid character in address");
    }
    /* An empty host is this machine, as in Go's Dial. */
    out->host =
        host.len == 0 ? "localhost" : arena_strndup(arena, (const char *)host.data, host.len);
    out->port = arena_strndup(arena, start + colon, address.len - colon);
    out->authority = arena_strndup(arena, start, address.len);
    if (!is_port(out->port) && redact_find_userinfo(slice_str(text)).len > 0) {
        return refuse(why, text, "invalid port"); /* it may be a piece of the password */
    }
    return is_port(out->port)
               ? ERR_OK
               : errf(why, ERR_INVALID, "endpoint \"%.200s\": invalid port \"%.20s\"", text,
                      out->port);
}

/* What is between "scheme://" and the path, without "user@". */
static struct slice url_host(const char *rest)
{
    struct slice host = slice_of(rest, strcspn(rest, "/?#"));
    for (size_t i = host.len; i > 0; i--) {
        if (host.data[i - 1] == '@') {
            return slice_skip(host, i);
        }
    }
    return host;
}

/* A copy without blanks around it, which lists with commas have. */
static const char *trimmed(struct arena *arena, const char *text)
{
    const char *start = text + strspn(text, BLANKS);
    size_t len = strlen(start);
    while (len > 0 && strchr(BLANKS, start[len - 1]) != NULL) {
        len--;
    }
    return arena_strndup(arena, start, len);
}

bool endpoint_is_blank(const char *text)
{
    return text[strspn(text, BLANKS)] == 0;
}

enum err endpoint_parse(struct arena *arena, const char *given, struct endpoint *out,
                        struct errbuf *why)
{
    static const struct {
        const char *prefix;
        enum endpoint_security security;
        bool is_unix;
    } schemes[] = {
        {"http://", ENDPOINT_CLEARTEXT, false},
        {"https://", ENDPOINT_TLS, false},
        {"unix:", ENDPOINT_EITHER, true},
        {"unixs:", ENDPOINT_TLS, true},
    };
    if (strlen(given) > ENDPOINT_LEN_MAX) {
        return refuse(why, given, "too long");
    }
    const char *text = trimmed(arena, given);
    struct endpoint parsed = {.text = text, .security = ENDPOINT_EITHER};
    const char *rest = NULL;
    size_t i = 0;
    for (; i < ARRAY_LEN(schemes) && rest == NULL; i++) {
        rest = behind(text, schemes[i].prefix);
    }
    if (rest == NULL && strstr(text, "://") != NULL) {
        return refuse(why, text, "unknown scheme: use http, https or unix");
    }
    if (rest == NULL) {
        TRY(parse_address(arena, text, slice_str(text), &parsed, why));
    } else {
        parsed.security = schemes[i - 1].security;
        TRY(schemes[i - 1].is_unix ? parse_unix(arena, text, rest, &parsed, why)
                                   : parse_address(arena, text, url_host(rest), &parsed, why));
    }
    *out = parsed;
    return ERR_OK;
}

const char *endpoint_url(struct arena *arena, struct slice endpoint, bool wants_tls)
{
    const char *text = arena_strndup(arena, (const char *)endpoint.data, endpoint.len);
    if (strstr(text, "://") != NULL) {
        return text;
    }
    if (slice_starts(endpoint, SLICE("unix:"))) {
        return arena_printf(arena, "unix://%s", text + strlen("unix:"));
    }
    return arena_printf(arena, "%s://%s", wants_tls ? "https" : "http", text);
}
