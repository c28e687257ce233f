/* The state of a TLS socket, shared by tls_sock.c and tls_bio.c. */
#ifndef NET_TLS_SOCK_PRIV_H
#define NET_TLS_SOCK_PRIV_H

#include "net/tls/tls_priv.h"

/* The plaintext that is encrypted for one write to the socket. With its overhead it fits into one offloaded TCP
 * segment, which has a little less than 64 KiB; a remainder would take a packet of its own. */
#define BATCH_LEN ((size_t)63 * 1024)
#define BATCH_OVERHEAD 512 /* The headers and tags of a batch; any excess goes to `out`. */

enum stage {
    STAGE_FRESH,
    STAGE_HANDSHAKE,
    STAGE_UP,
};

/* The result of one handshake step. OUTCOME_MORE needs more input. */
enum outcome {
    OUTCOME_MORE,
    OUTCOME_DONE,
    OUTCOME_FAILED,
};

struct batch {
    size_t len;
    uint8_t data[BATCH_LEN + BATCH_OVERHEAD];
};

struct tls_sock {
    struct sock sock;
    struct sock *inner; /* NULL: closed */
    struct tls *tls;
    SSL *ssl;
    enum stage stage;
    struct tls_peer peer;
    struct buf in;            /* from the peer, not yet read by OpenSSL */
    struct buf out;           /* for the peer, not yet taken by the socket */
    struct slice feed;        /* during an operation: what OpenSSL reads */
    struct batch *batch;      /* During a write, OpenSSL's output goes here before `out`. */
    size_t unreported_len;    /* plain bytes whose encrypted form is in `out` */
    struct list link;         /* tls->unfinished */
    uint64_t handshake_bytes; /* its share of tls->unfinished_bytes */
    struct list wait;         /* tls->waiting */
    struct timer timer;       /* HANDSHAKE_NS */
    struct job job;           /* a step of the handshake */
    enum outcome outcome;     /* the result of the job */
    struct errbuf why;
    bool is_job_running;           /* the job runs */
    struct name_check *name_check; /* of peer.unverified_names; NULL: none is in flight */
    /* One of these two is notified when the handshake ends. */
    struct tls_listener *listener;
    struct tls_dial *dial;
    /* The callbacks of the socket's user. */
    const struct sock_handler *handler;
    void *ctx;
    struct task read_task; /* reports buffered input while the inner socket is empty */
    bool wants_read;
    bool wants_write;
    bool is_shutting_down; /* send FIN once `out` is written */
    bool at_eof;
    bool is_in_callback; /* a callback is running, so freeing is deferred */
};

/* Creates sock->ssl. A client verifies that the server's certificate is for `name`. */
FALLIBLE tls__ssl_new(struct tls_sock *sock, SSL_CTX *context, uint64_t generation,
                      const char *name);

#endif
