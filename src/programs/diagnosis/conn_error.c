#include "programs/diagnosis/conn_error.h"

#include "base/bytes.h"

#include <string.h>

#define REJECTED "a peer certificate is rejected"
#define MISNAMED "a peer certificate does not name its member's address"
#define DROPPED "a firewall or a partition drops peer traffic"

/* Each phrase contains a blank, which a host name cannot. */
static const struct {
    const char *summary;
    const char *phrases[5]; /* NULL follows the last. */
} codes[] = {
    /* clang-format off */
    [CONN_ERROR_PROXY] = {"peer traffic goes to the proxy of HTTP_PROXY or HTTPS_PROXY", {"proxyconnect tcp"}},
    [CONN_ERROR_NOT_TLS] = {"one side of a peer connection uses https, and the other http", {"does not look like a TLS"}},
    [CONN_ERROR_EXPIRED] = {REJECTED, {"x509: certificate has expired"}},
    [CONN_ERROR_WRONG_NAME] = {MISNAMED, {"x509: certificate is valid for", "x509: certificate is not valid for",
                                          "x509: cannot validate certificate for"}},
    [CONN_ERROR_UNTRUSTED] = {REJECTED, {"x509: certificate ", "failed to verify certificate", "provide a certificate",
                                         "certificate authentication failed"}},
    [CONN_ERROR_WRONG_ORIGIN] = {MISNAMED, {"does not match any of"}},
    [CONN_ERROR_OWN_EXPIRED] = {REJECTED, {"tls: expired certificate"}},
    [CONN_ERROR_OWN_REJECTED] = {REJECTED, {"bad certificate", "unsupported certificate", " certificate "}},
    [CONN_ERROR_HANDSHAKE] = {"the TLS handshake between peers fails", {": tls: "}},
    [CONN_ERROR_OTHER_CLUSTER] = {"a peer was bootstrapped as another cluster", {"cluster ID mismatch"}},
    [CONN_ERROR_OTHER_MEMBER] = {"a peer URL leads to another member", {"to field mismatch"}},
    [CONN_ERROR_LOOKUP] = {"the host name of a peer URL does not resolve", {": lookup ", "no suitable address"}},
    [CONN_ERROR_REFUSED] = {"the peer URL refuses connections", {"connection refused", "connect: no such file"}},
    [CONN_ERROR_NO_ROUTE] = {"there is no route between peers", {"no route to", "is unreachable"}},
    [CONN_ERROR_SILENT] = {DROPPED, {"handshake timeout", "server preface: i/o timeout"}},
    [CONN_ERROR_TIMEOUT] = {DROPPED, {"i/o timeout", "timed out", "deadline exceeded"}},
    [CONN_ERROR_UNKNOWN] = {"peer connections are down", {NULL}},
    /* clang-format on */
};

enum conn_error conn_error_of(const char *text)
{
    for (enum conn_error code = 0; code < CONN_ERROR_UNKNOWN; code++) {
        for (const char *const *phrase = codes[code].phrases; *phrase != NULL; phrase++) {
            if (strstr(text, *phrase) != NULL) {
                bool is_read = slice_starts(slice_str(text), SLICE("read "));
                return code == CONN_ERROR_TIMEOUT && is_read ? CONN_ERROR_SILENT : code;
            }
        }
    }
    return CONN_ERROR_UNKNOWN;
}

bool conn_error_is_timeout(enum conn_error code)
{
    return code == CONN_ERROR_SILENT || code == CONN_ERROR_TIMEOUT;
}

const char *conn_error_summary(enum conn_error code)
{
    return codes[code].summary;
}
