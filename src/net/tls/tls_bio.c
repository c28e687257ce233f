/* Connects OpenSSL to the buffers of a TLS socket, so that it never uses a descriptor. It reads ciphertext from
 * `sock->feed`. It writes ciphertext to `sock->batch`, the stack buffer of a write in progress, or else to
 * `sock->out`. */
#include "net/tls/tls_sock_priv.h"

#include <stdio.h>

static int bio_read(BIO *bio, char *out, int len)
{
    struct tls_sock *sock = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (sock->feed.len == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    size_t part = MIN(sock->feed.len, (size_t)len);
    memcpy(out, sock->feed.data, part);
    sock->feed = slice_skip(sock->feed, part);
    return (int)part;
}

static int bio_write(BIO *bio, const char *data, int len)
{
    struct tls_sock *sock = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    struct batch *batch = sock->batch;
    /* Once anything has gone to `out`, the rest must follow it there, to stay in order. */
    if (batch != NULL && sock->out.len == 0 && (size_t)len <= sizeof(batch->data) - batch->len) {
        memcpy(batch->data + batch->len, data, (size_t)len);
        batch->len += (size_t)len;
    } else {
        buf_append(&sock->out, data, (size_t)len);
    }
    return len;
}

static long bio_ctrl(BIO *, int command, long, void *)
{
    return command == BIO_CTRL_FLUSH;
}

BIO_METHOD *tls__bio_new(void)
{
    /* The type has no index: a process has only 127 of them, and nothing looks this BIO up. */
    BIO_METHOD *bio = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "socket");
    BIO_meth_set_read(bio, bio_read);
    BIO_meth_set_write(bio, bio_write);
    BIO_meth_set_ctrl(bio, bio_ctrl);
    return bio;
}

FALLIBLE tls__ssl_new(struct tls_sock *sock, SSL_CTX *context, uint64_t generation,
                      const char *name)
{
    struct tls *tls = sock->tls;
    if (!tls_host_enter()) {
        return ERR_CLOSED;
    }
    BIO *bio = BIO_new(tls->bio);
    sock->ssl = SSL_new(context);
    sock->peer.generation = generation;
    sock->peer.validity = (struct tls_validity){.begins = INT64_MIN, .ends = INT64_MAX};
    if (sock->ssl == NULL || bio == NULL) {
        BIO_free(bio);
        tls_host_leave();
        return ERR_INVALID;
    }
    BIO_set_data(bio, sock);
    BIO_set_init(bio, 1);
    SSL_set_bio(sock->ssl, bio, bio);
    SSL_set_app_data(sock->ssl, &sock->peer);
    tls_host_leave();
    if (tls->options.is_server) {
        SSL_set_accept_state(sock->ssl);
        return ERR_OK;
    }
    SSL_set_connect_state(sock->ssl);
    sock->peer.name = mem_strdup(name); /* copied: a handshake job may outlive the dial */
    if (!tls__is_address(name)) {
        char host[256]; /* OpenSSL's macro takes a non-const string, and copies it */
        snprintf(host, sizeof(host), "%s", name);
        SSL_set_tlsext_host_name(sock->ssl, host);
    }
    return ERR_OK;
}
