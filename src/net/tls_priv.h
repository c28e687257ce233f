/* What tls_context.c (files, certificates) and tls_sock.c (sockets, handshakes) share. */
#ifndef NET_TLS_PRIV_H
#define NET_TLS_PRIV_H

#include "base/mem.h"
#include "net/tls.h"

#include <openssl/ssl.h>

enum tls_file {
    TLS_FILE_CERT,
    TLS_FILE_KEY,
    TLS_FILE_CA,
    TLS_FILE_CRL,
    TLS_FILE_COUNT,
};

#define TLS_SCRATCH_LEN ((size_t)64 * 1024)

struct tls {
    struct env *env;
    struct loop *loop;
    struct tls_options options; /* strings in `arena` */
    struct arena arena;
    size_t refs; /* the owner, and each socket, listener, dial and job */
    BIO_METHOD *bio;
    SSL_CTX *context;    /* from the files as they were last usable */
    uint64_t generation; /* of `context` */
    struct tls_known *known;
    /* Reading the files anew. */
    struct job refresh;
    bool is_refreshing;
    struct tls_sock *first;           /* begins its handshake in the same job; NULL: none */
    struct list waiting;              /* tls_sock.link: handshakes that wait for it */
    struct buf files[TLS_FILE_COUNT]; /* what `context` is made from; the job's while it runs */
    SSL_CTX *next;                    /* the job's result; NULL: nothing has changed, or why_not */
    struct errbuf why_not;
    struct errbuf told; /* the last why_not in the log: said once */
    /* Unfinished handshakes, the oldest first. */
    struct list unfinished;
    size_t unfinished_count;
    /* For the loop's reads and writes: one at a time. */
    struct buf cipher;
    uint8_t *scratch; /* TLS_SCRATCH_LEN */
};

void tls__unref(struct tls *tls);
/* tls_sock.c: how OpenSSL reads and writes there. */
BIO_METHOD *tls__bio_new(void);

/* Into tls->arena. */
void tls__copy_options(struct tls *tls, const struct tls_options *options);
/* Any thread, one at a time: reads the files into tls->files; when they differ from before, makes
 * tls->next from them. */
FALLIBLE tls__load(struct tls *tls, struct errbuf *why);

/* Seconds since 1970 between which all certificates of a chain are good. */
struct tls_validity {
    int64_t begins;
    int64_t ends;
};

/* The peer of a handshake, for checks of its certificate on the pool's threads. */
struct tls_peer {
    const struct tls *tls;
    char address[160];   /* "127.0.0.1:2379" */
    char *name;          /* a server's certificate must be for it; NULL: whatever it is for */
    uint64_t generation; /* of the context that judges it */
    struct tls_validity validity; /* of its certificates; zero: it has shown none */
    struct errbuf why;            /* what is wrong with its certificate */
};

/* tls_known.c: what need not be done again for a peer that comes back. */
struct tls_known *tls__known_new(void);
void tls__known_free(struct tls_known **known); /* NULLs; safe on NULL */
/* X509_verify_cert(), or the memory of it. Any thread. */
bool tls__verify_chain(X509_STORE_CTX *store, struct tls_peer *peer);
/* Lets the clients of a server resume their sessions. */
void tls__keep_sessions(SSL_CTX *context);

/* tls_crl.c: adds every CRL in `text`, the content of the file at `path`, to the store, which only
 * holds them for tls__is_revoked(). ERR_INVALID: the file has no CRL, or a malformed one. */
FALLIBLE tls__add_crls(X509_STORE *store, struct slice text, const char *path, struct errbuf *why);
bool tls__is_revoked(X509_STORE *store, X509 *cert);

/* tls_names.c. Is it an IP address, and no name? */
bool tls__is_address(const char *host);
/* By its alternative names alone, never by the common name. */
bool tls__is_for(const X509 *cert, const char *host);
/* The last one, as in Go. False: none, or one with a zero inside. */
bool tls__common_name(const X509 *cert, struct buf *out);

/* Why the last operation of `ssl` on this thread failed. */
void tls__reason(SSL *ssl, const struct tls_peer *peer, struct errbuf *out);

#endif
