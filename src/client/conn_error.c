/* Classifies connection errors by phrases in their text, and holds the advice for each class (conn_error.h). */
#include "client/conn_error.h"

#include "codec/proto/status.h"

#include <string.h>

#define SUMMARY_REJECTED "a peer certificate is rejected"
#define SUMMARY_WRONG_NAME "a peer certificate does not name its member's address"
#define SUMMARY_DROPPED "a firewall or a partition drops peer traffic"

/* For each code, its summary for connections between members, and the phrases of an error text that identify it. The
 * first code that matches wins. Each phrase contains a space, so no host name can match it. */
static const struct {
    const char *summary;
    const char *phrases[5]; /* NULL follows the last. */
} codes[] = {
    /* clang-format off */
    [CONN_ERROR_PROXY] = {"peer traffic goes to the proxy of HTTP_PROXY or HTTPS_PROXY", {"proxyconnect tcp"}},
    [CONN_ERROR_NOT_TLS] = {"one side of a peer connection uses https, and the other http", {"does not look like a TLS"}},
    [CONN_ERROR_EXPIRED] = {SUMMARY_REJECTED, {"x509: certificate has expired"}},
    [CONN_ERROR_WRONG_NAME] = {SUMMARY_WRONG_NAME, {"x509: certificate is valid for",
                                                    "x509: certificate is not valid for",
                                                    "x509: cannot validate certificate for"}},
    [CONN_ERROR_UNTRUSTED] = {SUMMARY_REJECTED, {"x509: certificate ", "failed to verify certificate",
                                                 "provide a certificate", "certificate authentication failed"}},
    [CONN_ERROR_WRONG_ORIGIN] = {SUMMARY_WRONG_NAME, {"does not match any of"}},
    [CONN_ERROR_OWN_EXPIRED] = {SUMMARY_REJECTED, {"tls: expired certificate"}},
    [CONN_ERROR_OWN_REJECTED] = {SUMMARY_REJECTED, {"bad certificate", "unsupported certificate", " certificate "}},
    [CONN_ERROR_HANDSHAKE] = {"the TLS handshake between peers fails", {": tls: "}},
    [CONN_ERROR_OTHER_CLUSTER] = {"a peer was bootstrapped as another cluster", {"cluster ID mismatch"}},
    [CONN_ERROR_OTHER_MEMBER] = {"a peer URL leads to another member", {"to field mismatch"}},
    [CONN_ERROR_LOOKUP] = {"the host name of a peer URL does not resolve", {": lookup ", "no suitable address"}},
    [CONN_ERROR_REFUSED] = {"the peer URL refuses connections", {"connection refused", "connect: no such file"}},
    [CONN_ERROR_NO_ROUTE] = {"there is no route between peers", {"no route to", "is unreachable"}},
    [CONN_ERROR_SILENT] = {SUMMARY_DROPPED, {"handshake timeout", "server preface: i/o timeout"}},
    [CONN_ERROR_TIMEOUT] = {SUMMARY_DROPPED, {"i/o timeout", "timed out", "deadline exceeded"}},
    [CONN_ERROR_UNKNOWN] = {"peer connections are down", {NULL}},
    /* clang-format on */
};

#define USE_CLIENT_URL "use a URL of --listen-client-urls, by default on port 2379"

/* The cause and the next step for the user of a client. "@" stands for the prefix of a setting, "$" for the setting of
 * the endpoints, and "!" for the text of the error. docs/operations/errors.md lists them. */
static const char *const advice[CONN_ERROR_NONE + 1] = {
    /* clang-format off */
    [CONN_ERROR_PROXY] = "the proxy does not connect to it; correct HTTPS_PROXY, or add the host to NO_PROXY",
    [CONN_ERROR_NOT_TLS] = "the server does not use TLS; use http:// in $",
    [CONN_ERROR_EXPIRED] = "the server's certificate has expired or is not yet valid; renew it, or correct this host's clock",
    [CONN_ERROR_WRONG_NAME] = "the server's certificate is for another host; put one of its subject alternative names in $, "
                              "or reissue it with this one",
    [CONN_ERROR_UNTRUSTED] = "the server's certificate is signed by an unknown CA; pass that CA's certificate as @cacert "
                             "(for a server with --auto-tls, set @insecure-skip-tls-verify)",
    [CONN_ERROR_OWN_EXPIRED] = "the client certificate has expired or is not yet valid; pass a valid one as @cert and @key",
    [CONN_ERROR_OWN_REJECTED] = "the server rejects the client certificate; its log has the reason, usually that "
                                "its --trusted-ca-file has not signed @cert",
    [CONN_ERROR_HANDSHAKE] = "the TLS handshake fails (!); check the certificates and TLS versions of both sides",
    [CONN_ERROR_LOOKUP] = "the host name does not resolve; correct $, or check DNS",
    [CONN_ERROR_REFUSED] = "nothing listens for connections there; start etcd, or correct $",
    [CONN_ERROR_NO_ROUTE] = "there is no route to the host; check $, the network and the firewall",
    [CONN_ERROR_SILENT] = "the server accepts connections but does not respond; it may be stalled or wait for a quorum, "
                          "so read its log, and check that the other members run",
    [CONN_ERROR_TIMEOUT] = "the host does not respond to connection attempts; check $, the firewall and that the host is up",
    [CONN_ERROR_UNKNOWN] = "the connection has failed (!); check $ and the server's log",
    [CONN_ERROR_NEEDS_CERTIFICATE] = "the server requires a client certificate; pass @cert and @key",
    [CONN_ERROR_NOT_GRPC] = "this is a peer port or another HTTP port without gRPC; " USE_CLIENT_URL,
    [CONN_ERROR_PEER_PORT] = "this is etcd's default peer port; " USE_CLIENT_URL,
    [CONN_ERROR_CLOSED_CLEARTEXT] = "the server closes cleartext connections, so it probably requires TLS; "
                                    "use https:// and @cacert, or check the target of a forwarded port",
    [CONN_ERROR_CLOSED_HANDSHAKE] = "the server closes TLS connections, so it probably does not use TLS; "
                                    "use http://, or check the target of a forwarded port",
    [CONN_ERROR_CLOSED_TLS] = "the server closes the connection after the TLS handshake; check @cert and @key, and read its log",
    [CONN_ERROR_NO_QUORUM] = "there is no leader, so probably no quorum; start or reconnect a majority of the members "
                             "(if they are lost, see etcdctl diagnose and etcdutl recover --help)",
    [CONN_ERROR_NEEDS_LOGIN] = "the cluster requires a login; pass @user NAME, with a password that is not empty",
    [CONN_ERROR_SLOW] = "connected, but the response is late; raise --command-timeout (for a login, --dial-timeout), "
                        "or run etcdctl diagnose",
    /* clang-format on */
};

static bool contains(const char *text, const char *phrase)
{
    return strstr(text, phrase) != NULL;
}

enum conn_error conn_error_of(const char *text)
{
    for (enum conn_error code = 0; code < CONN_ERROR_UNKNOWN; code++) {
        for (const char *const *phrase = codes[code].phrases; *phrase != NULL; phrase++) {
            if (contains(text, *phrase)) {
                /* A timeout of a read shows that the connection was accepted. */
                bool is_read = slice_starts(slice_str(text), SLICE("read "));
                return code == CONN_ERROR_TIMEOUT && is_read ? CONN_ERROR_SILENT : code;
            }
        }
    }
    return CONN_ERROR_UNKNOWN;
}

/* Refines the code of the error text by what else the client knows. Returns only codes that have advice. */
static enum conn_error code_of_evidence(const struct conn_evidence *evidence)
{
    const char *error = evidence->error;
    enum conn_error code = conn_error_of(error);
    if (evidence->is_http1) {
        return CONN_ERROR_NOT_GRPC;
    }
    if (code == CONN_ERROR_OWN_REJECTED && !evidence->has_certificate) {
        return CONN_ERROR_NEEDS_CERTIFICATE;
    }
    if (code == CONN_ERROR_UNTRUSTED && !contains(error, "unknown authority")) {
        return CONN_ERROR_HANDSHAKE;
    }
    if (code == CONN_ERROR_UNKNOWN && contains(error, "server preface: ")) {
        return evidence->uses_tls ? CONN_ERROR_CLOSED_TLS : CONN_ERROR_CLOSED_CLEARTEXT;
    }
    if (code == CONN_ERROR_UNKNOWN && contains(error, "handshake failed: ")) {
        return CONN_ERROR_CLOSED_HANDSHAKE;
    }
    return advice[code] != NULL ? code : CONN_ERROR_UNKNOWN;
}

/* Returns true for the three CONN_ERROR_CLOSED_* codes. */
static bool is_closed(enum conn_error code)
{
    return code >= CONN_ERROR_CLOSED_CLEARTEXT && code <= CONN_ERROR_CLOSED_TLS;
}

/* Returns true if a server has responded, but the TLS settings, a certificate or the protocol do not match. */
static bool is_rejection(enum conn_error code)
{
    return (code >= CONN_ERROR_NOT_TLS && code <= CONN_ERROR_OWN_REJECTED) ||
           (code >= CONN_ERROR_NEEDS_CERTIFICATE && code <= CONN_ERROR_PEER_PORT);
}

enum conn_error conn_error_of_client(const struct conn_evidence *evidence, enum conn_error previous)
{
    enum conn_error code = code_of_evidence(evidence);
    /* At port 2380, blame the port: it has TLS settings of its own, and to satisfy those would only lead to the next
     * error. */
    if ((is_rejection(code) || is_closed(code)) && strcmp(evidence->port, "2380") == 0) {
        return CONN_ERROR_PEER_PORT;
    }
    /* Prefer the previous attempt's rejection to a bare close. A server that closes with unread input resets the
     * connection, which may discard its error response. */
    return is_closed(code) && is_rejection(previous) ? previous : code;
}

enum conn_error conn_error_of_response(const char *text)
{
    if (contains(text, "HTTP status code received from server: 404")) {
        return CONN_ERROR_NOT_GRPC; /* With TLS, the peer port of etcd.c speaks HTTP/2. */
    }
    return contains(text, status_text(STATUS_NO_LEADER))    ? CONN_ERROR_NO_QUORUM
           : contains(text, status_text(STATUS_USER_EMPTY)) ? CONN_ERROR_NEEDS_LOGIN
                                                            : CONN_ERROR_NONE;
}

bool conn_error_is_timeout(enum conn_error code)
{
    return code == CONN_ERROR_SILENT || code == CONN_ERROR_TIMEOUT;
}

const char *conn_error_summary(enum conn_error code)
{
    ASSERT(code <= CONN_ERROR_UNKNOWN);
    return codes[code].summary;
}

void conn_error_advise(enum conn_error code, const char *error,
                       const struct conn_settings *settings, struct buf *out)
{
    static const struct conn_settings flags = {.prefix = "--", .endpoints = "--endpoints"};
    settings = settings != NULL ? settings : &flags;
    for (const char *at = advice[code]; at != NULL && *at != 0; at++) {
        if (*at == '@' || *at == '$') {
            buf_append_str(out, *at == '@' ? settings->prefix : settings->endpoints);
        } else if (*at == '!') {
            buf_append_str(out, error);
        } else {
            buf_append_byte(out, (uint8_t)*at);
        }
    }
}
