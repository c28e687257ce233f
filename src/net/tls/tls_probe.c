#include "net/tls/tls_probe.h"

#include "env/posix/posix.h"
#include "net/tls/tls_priv.h"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

static FALLIBLE handshake(SSL_CTX *context, const char *host, uint16_t port, struct errbuf *why)
{
    SSL *ssl = NULL;
    BIO *bio = BIO_new_ssl_connect(context);
    char number[8];
    char name[256]; /* OpenSSL's macros take non-const strings */
    snprintf(number, sizeof(number), "%u", port);
    snprintf(name, sizeof(name), "%s", host);
    BIO_get_ssl(bio, &ssl);
    BIO_set_conn_hostname(bio, name);
    BIO_set_conn_port(bio, number);
    SSL_set_tlsext_host_name(ssl, name);
    enum err err = ERR_OK;
    bool is_connected = BIO_do_connect(bio) == 1 && BIO_do_handshake(bio) == 1;
    bool matches_host = is_connected && tls__matches_host(SSL_get0_peer_certificate(ssl), host);
    if (!matches_host) {
        long code = is_connected ? X509_V_ERR_HOSTNAME_MISMATCH : SSL_get_verify_result(ssl);
        err = errf(why, ERR_PERM, "%s",
                   code != X509_V_OK ? X509_verify_cert_error_string(code) : "no connection");
    }
    BIO_free_all(bio);
    ERR_clear_error();
    return err;
}

static FALLIBLE trust_file(SSL_CTX *context, const char *path, struct errbuf *why)
{
    struct buf text = {0};
    struct buf der = {0};
    struct slice label;
    size_t count = 0;
    TRY(posix_reread_file(path, TLS_FILE_MAX, &text, why));
    struct slice rest = buf_slice(&text);
    while (tls__pem_next(&rest, &label, &der)) {
        X509 *cert = tls__parse_certificate(buf_slice(&der));
        count += cert != NULL && X509_STORE_add_cert(SSL_CTX_get_cert_store(context), cert) == 1;
        X509_free(cert);
    }
    buf_fini(&der);
    buf_fini(&text);
    return count > 0 ? ERR_OK
                     : errf(why, ERR_INVALID, "%s: the file contains no certificates", path);
}

FALLIBLE tls_probe(const char *host, uint16_t port, const char *ca_file, struct errbuf *why)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
    enum err err = trust_file(context, ca_file, why);
    err = err == ERR_OK ? handshake(context, host, port, why) : err;
    SSL_CTX_free(context);
    return err;
}
