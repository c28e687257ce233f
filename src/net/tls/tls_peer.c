/* Accessors for the certificates of a connection: common names and expiry. */
#include "net/tls/tls_priv.h"

bool tls_common_name(const struct sock *sock, struct buf *out)
{
    const SSL *ssl = tls__ssl_of(sock);
    const X509 *cert = ssl == NULL ? NULL : SSL_get0_peer_certificate(ssl);
    return cert != NULL && tls__common_name(cert, out);
}

bool tls_is_anonymous(const struct sock *sock)
{
    const SSL *ssl = tls__ssl_of(sock);
    return ssl != NULL && SSL_get0_peer_certificate(ssl) == NULL;
}

bool tls_own_common_name(const struct tls *tls, struct buf *out)
{
    const X509 *cert = SSL_CTX_get0_certificate(tls->context);
    return cert != NULL && tls__common_name(cert, out);
}

int64_t tls_peer_expiry(const struct sock *sock)
{
    const SSL *ssl = tls__ssl_of(sock);
    if (ssl == NULL) {
        return 0;
    }
    /* Prefer the verified chain, which includes the CA. INT64_MAX means that none was verified. */
    const struct tls_peer *peer = SSL_get_app_data(ssl);
    int64_t verified = peer->validity.ends;
    return verified != INT64_MAX ? verified : tls__validity_of(SSL_get_peer_cert_chain(ssl)).ends;
}
