/* Caches for returning peers, which avoid a full verification while the TLS files are unchanged.
 *
 *   chains     A verified chain is cached by its digest. If a peer presents it again, the chain is not verified
 *              again. The proof that it has the key, and all other checks, still apply.
 *   sessions   A client may resume a session (RFC 8446, 2.2), and then presents no certificate. Sessions are stored
 *              on the server with the parsed certificate. With an encrypted ticket, OpenSSL would parse it twice per
 *              connection, which costs more than a full handshake.
 *
 * Invariant: no cache entry outlives a certificate of its chain, or the files. Each handshake starts with the
 * current files (tls_sock.c). A change creates a new SSL_CTX without sessions, and a new generation, which is part
 * of each digest. So a revoked certificate, or one whose CA was removed, is rejected immediately. */
#include "base/digest.h"
#include "net/tls/tls_priv.h"

#include <openssl/crypto.h>
#include <time.h>

#define CHAINS_MAX 256 /* 48 bytes each; a new one evicts the one in its slot */
#define SESSION_SECONDS 600
#define SESSIONS_MAX 1024 /* up to 8 KB each; beyond that the oldest is evicted */

struct cached_chain {
    uint8_t digest[SHA256_LEN];
    struct tls_validity validity;
};

struct tls_known {
    CRYPTO_RWLOCK *lock; /* handshakes compute on several threads */
    struct cached_chain chains[CHAINS_MAX];
};

struct tls_known *tls__known_new(void)
{
    struct tls_known *known = NEW(struct tls_known);
    known->lock = CRYPTO_THREAD_lock_new();
    return known;
}

void tls__known_free(struct tls_known **known)
{
    if (*known != NULL) {
        CRYPTO_THREAD_lock_free((*known)->lock);
        mem_free(*known);
        *known = NULL;
    }
}

/* ---- validity periods ------------------------------------------------------------------------ */

int64_t tls__seconds_of(const ASN1_TIME *time, int64_t otherwise)
{
    struct tm parts;
    return ASN1_TIME_to_tm(time, &parts) == 1 ? (int64_t)timegm(&parts) : otherwise;
}

static bool is_valid_now(const struct tls_validity *validity)
{
    int64_t now = (int64_t)time(NULL); /* as X509_verify_cert() */
    return now > validity->begins && now < validity->ends;
}

struct tls_validity tls__validity_of(const STACK_OF(X509) * chain)
{
    struct tls_validity all = {.begins = INT64_MIN, .ends = INT64_MAX};
    for (int i = 0; i < sk_X509_num(chain); i++) {
        const X509 *cert = sk_X509_value(chain, i);
        int64_t begins = tls__seconds_of(X509_get0_notBefore(cert), INT64_MAX);
        int64_t ends = tls__seconds_of(X509_get0_notAfter(cert), INT64_MIN);
        all.begins = MAX(begins, all.begins);
        all.ends = MIN(ends, all.ends);
    }
    return all;
}

/* ---- chains ---------------------------------------------------------------------------------- */

/* Hashes the generation of the TLS files, the peer's certificate (index -1), and the chain that it sent. */
static void digest_of(X509_STORE_CTX *store, uint64_t generation, uint8_t out[SHA256_LEN])
{
    STACK_OF(X509) *presented = X509_STORE_CTX_get0_untrusted(store);
    struct buf bytes = {0};
    buf_append(&bytes, &generation, sizeof(generation));
    for (int i = -1; i < sk_X509_num(presented); i++) {
        const X509 *cert = i < 0 ? X509_STORE_CTX_get0_cert(store) : sk_X509_value(presented, i);
        unsigned char *der = NULL;
        int len = i2d_X509(cert, &der);
        if (len > 0) {
            buf_append(&bytes, der, (size_t)len);
        }
        OPENSSL_free(der);
    }
    sha256(buf_slice(&bytes), out);
    buf_fini(&bytes);
}

bool tls__verify_chain(X509_STORE_CTX *store, struct tls_peer *peer)
{
    struct tls_known *known = peer->tls->known;
    uint8_t digest[SHA256_LEN];
    digest_of(store, peer->generation, digest);
    struct cached_chain *slot = &known->chains[(digest[0] << 8 | digest[1]) % CHAINS_MAX];
    CRYPTO_THREAD_read_lock(known->lock);
    struct cached_chain found = *slot;
    CRYPTO_THREAD_unlock(known->lock);
    if (memcmp(found.digest, digest, SHA256_LEN) == 0 && is_valid_now(&found.validity)) {
        peer->validity = found.validity;
        X509_STORE_CTX_set_error(store, X509_V_OK);
        return true;
    }
    if (!tls__find_chain(store, peer->tls->options.is_server, &peer->validity)) {
        return false;
    }
    memcpy(found.digest, digest, SHA256_LEN);
    found.validity = peer->validity;
    CRYPTO_THREAD_write_lock(known->lock);
    *slot = found;
    CRYPTO_THREAD_unlock(known->lock);
    return true;
}

/* ---- sessions -------------------------------------------------------------------------------- */

/* Issues no ticket to a client that does not offer resumption, as Go's clients do not by default. */
static int on_hello(SSL *ssl, int *, void *)
{
    const unsigned char *modes = NULL;
    size_t len = 0;
    if (SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_psk_kex_modes, &modes, &len) != 1) {
        SSL_set_num_tickets(ssl, 0);
    }
    return SSL_CLIENT_HELLO_SUCCESS;
}

/* Sets the session's timeout to SESSION_SECONDS, or less if the peer's chain expires sooner. */
static void limit_session_lifetime(SSL_SESSION *session, const struct tls_validity *validity)
{
    int64_t seconds_left = validity->ends - (int64_t)time(NULL);
    SSL_SESSION_set_timeout(session, seconds_left <= 0                ? 0
                                     : seconds_left < SESSION_SECONDS ? (long)seconds_left
                                                                      : SESSION_SECONDS);
}

/* TLS 1.3: each connection, a resumed one too, gets a new session for the next. The chain's validity period is
 * stored in the session and passed on, because a resumed handshake has no chain to take it from. */
static int on_ticket(SSL *ssl, void *)
{
    struct tls_peer *peer = SSL_get_app_data(ssl);
    SSL_SESSION *session = SSL_get_session(ssl);
    void *data = NULL;
    size_t len = 0;
    if (SSL_session_reused(ssl) == 1 &&
        SSL_SESSION_get0_ticket_appdata(session, &data, &len) == 1 &&
        len == sizeof(peer->validity)) {
        memcpy(&peer->validity, data, len);
    }
    limit_session_lifetime(session, &peer->validity);
    return SSL_SESSION_set1_ticket_appdata(session, &peer->validity, sizeof(peer->validity));
}

/* TLS 1.2: limits the lifetime of a full handshake's session, which later connections reuse unchanged. */
static int on_session(SSL *ssl, SSL_SESSION *session)
{
    const struct tls_peer *peer = SSL_get_app_data(ssl);
    if (SSL_version(ssl) < TLS1_3_VERSION) {
        limit_session_lifetime(session, &peer->validity);
    }
    return 0; /* keeps no reference */
}

void tls__keep_sessions(SSL_CTX *context)
{
    static const unsigned char name[] = "etcd";
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_SERVER);
    SSL_CTX_sess_set_cache_size(context, SESSIONS_MAX);
    SSL_CTX_set_num_tickets(context, 1);
    SSL_CTX_set_timeout(context, SESSION_SECONDS);
    SSL_CTX_set_session_id_context(context, name, sizeof(name) - 1);
    SSL_CTX_set_client_hello_cb(context, on_hello, NULL);
    SSL_CTX_set_session_ticket_cb(context, on_ticket, NULL, NULL);
    SSL_CTX_sess_set_new_cb(context, on_session);
}
