/* The state and functions that the files of net/tls share. */
#ifndef NET_TLS_PRIV_H
#define NET_TLS_PRIV_H

#include "base/mem.h"
#include "env/posix/posix_blocking.h"
#include "net/tls/tls.h"
#include "net/tls/tls_host.h"

#include <openssl/ssl.h>

enum tls_file {
    TLS_FILE_CERT,
    TLS_FILE_KEY,
    TLS_FILE_CA,
    TLS_FILE_CRL,
    TLS_FILE_COUNT,
};

#define TLS_FILE_MAX ((size_t)4 * 1024 * 1024) /* a system's CA bundle has 0.2 MiB */
/* OpenSSL's level with Go's rules: RSA from 1,024 bits on, no MD5, no SHA-1 in signatures. */
#define TLS_SECURITY_LEVEL 1

struct tls {
    struct env *env;
    struct loop *loop;
    struct tls_options options; /* strings in `arena` */
    struct arena arena;
    size_t refs; /* the owner, and each socket, listener, dial and job */
    BIO_METHOD *bio;
    SSL_CTX *context;    /* built from the last usable files */
    uint64_t generation; /* of `context` */
    struct tls_known *known;
    /* Reloading (tls_reload.c): a blocking call reads the files, then a job parses them if they differ. */
    bool is_refreshing;
    bool is_overdue; /* reading takes too long, so handshakes do not wait for it */
    struct blocking_call *reading;
    struct timer overdue;
    struct job refresh;
    struct buf read[TLS_FILE_COUNT];  /* the job's input */
    struct list waiting;              /* tls_sock.wait: handshakes that wait for the reload */
    struct buf files[TLS_FILE_COUNT]; /* what `context` is made from; the job's while it runs */
    /* the job's result; NULL if nothing has changed, or on reload_error */
    SSL_CTX *next;
    bool is_ca_changed; /* during tls__load() */
    struct errbuf reload_error;
    struct errbuf logged_error; /* the last reload_error, so that it is logged only once */
    /* Called after `context` has been replaced; may be NULL. */
    void (*on_reload)(void *ctx, const struct tls *tls);
    void *on_reload_ctx;
    /* Unfinished handshakes, the oldest first. */
    struct list unfinished;
    size_t unfinished_count;
    uint64_t unfinished_bytes; /* an estimate of their memory */
    tls_memory_fn *has_memory; /* may be NULL */
    void *has_memory_ctx;
};

void tls__unref(struct tls *tls);
void tls__context_free(SSL_CTX *context); /* safe on NULL */
/* tls_bio.c: returns the methods by which OpenSSL reads and writes a socket's buffers. */
BIO_METHOD *tls__bio_new(void);
/* tls_sock.c: returns NULL unless the socket uses TLS. */
const SSL *tls__ssl_of(const struct sock *sock);

/* Copies the options into tls->arena. */
void tls__copy_options(struct tls *tls, const struct tls_options *options);
/* Builds tls->next from `files`, of which it takes ownership. They replace tls->files if they are usable. Any thread
 * may call it, but only one at a time. */
FALLIBLE tls__load(struct tls *tls, struct buf files[TLS_FILE_COUNT], struct errbuf *why);
/* tls_sock.c: continues the handshakes in tls->waiting. */
void tls__resume_waiting(struct tls *tls);
/* tls_reload.c: reads the files on the calling thread. */
FALLIBLE tls__read_files(const struct tls *tls, struct buf files[TLS_FILE_COUNT],
                         struct errbuf *why);

/* The period in which all certificates of a chain are valid, in seconds since 1970. */
struct tls_validity {
    int64_t begins;
    int64_t ends;
};

/* The peer of a handshake, for checks of its certificate on the pool's threads. */
struct tls_peer {
    const struct tls *tls;
    char address[160];            /* "127.0.0.1:2379" */
    char *name;                   /* the name that a server's certificate must have; NULL: any */
    uint64_t generation;          /* of the context that verifies it */
    struct tls_validity validity; /* of its verified chain; unbounded if there is none */
    struct errbuf why;            /* what is wrong with its certificate */
    /* DNS names, each followed by a zero byte, of which one must belong to `address`. Empty: the
     * certificate needs no such check. */
    struct buf unverified_names;
};
/* Copies the host of "10.0.0.1:2380" or "[::1]:2380", without brackets. */
void tls__host_of(const char *address, char *out, size_t cap);
#define TLS_WRONG_ORIGIN "tls: \"%.160s\" does not match any of the names in its certificate"

/* tls_known.c: the cache of verified chains. */
struct tls_known *tls__known_new(void);
void tls__known_free(struct tls_known **known); /* sets it to NULL; safe on NULL */
/* Returns the result of tls__find_chain(), cached if possible. Any thread. */
bool tls__verify_chain(X509_STORE_CTX *store, struct tls_peer *peer);
/* Returns seconds since 1970, or `otherwise` for a malformed time. */
int64_t tls__seconds_of(const ASN1_TIME *time, int64_t otherwise);
struct tls_validity tls__validity_of(const STACK_OF(X509) * chain);
/* Lets the clients of a server resume their sessions. */
void tls__keep_sessions(SSL_CTX *context);

/* tls_chain.c: returns true if a valid chain leads from the peer's certificate to a trusted one, and sets the error of
 * `handshake`. `is_server` is our own role. */
bool tls__find_chain(X509_STORE_CTX *handshake, bool is_server, struct tls_validity *out);

/* tls_rules.c: returns X509_V_OK, or the reason why Go rejects a chain that OpenSSL has verified. */
int tls__check_rules(const STACK_OF(X509) * chain, bool is_client);
/* Returns false if the certificate has an extended key usage without clientAuth, or without serverAuth. */
bool tls__allows_purpose(X509 *cert, bool is_client);
/* Returns X509_V_OK, or the reason why Go cannot parse the certificate. It parses all that a peer sends. */
int tls__check_syntax(X509 *cert);
/* Reads the extension as Go does: in strict DER, and only its nine defined bits. */
enum key_usage { KEY_USAGE_ABSENT, KEY_USAGE_MALFORMED, KEY_USAGE_EMPTY, KEY_USAGE_SET };
enum key_usage tls__key_usage(const X509 *cert);
#define TLS_ERR_NEGATIVE_SERIAL X509_V_ERR_APPLICATION_VERIFICATION
/* Returns why our own certificate, or a CA's, may fail where it works with upstream etcd; NULL: there is no reason. */
const char *tls__find_caveat(X509 *cert, bool is_own);

/* tls_pem.c: consumes *rest up to the end of its next well-formed block. Returns false if there is none. The label
 * points into the text. */
bool tls__pem_next(struct slice *rest, struct slice *label_out, struct buf *der_out);
/* Returns NULL unless `der` is exactly one certificate. */
X509 *tls__parse_certificate(struct slice der);
/* Returns the first private key in a PEM file, or NULL if there is no valid, unencrypted one. */
EVP_PKEY *tls__pem_key(struct slice text);
void tls__add_system_cas(struct disk *disk, X509_STORE *store);

/* tls_crl.c: adds every CRL in `text`, the content of the file at `path`, to the store, which only
 * holds them for tls__is_revoked(). ERR_INVALID: the file has no CRL, or a malformed one. */
FALLIBLE tls__add_crls(X509_STORE *store, struct slice text, const char *path, struct errbuf *why);
bool tls__is_revoked(X509_STORE *store, X509 *cert);
/* Returns the certificates and CRLs of the store, until tls__release_objects(). OpenSSL 3.0 offers
 * only the store's own list, and OpenSSL 4 only a copy. */
STACK_OF(X509_OBJECT) * tls__store_objects(X509_STORE *store);
void tls__release_objects(STACK_OF(X509_OBJECT) * objects);

/* tls_names.c: returns true if `host` is an IP address. */
bool tls__is_address(const char *host);
/* Returns true if a subject alternative name matches `host`. The common name is never used. */
bool tls__matches_host(const X509 *cert, const char *host);
/* Appends the last common name, as in Go. Returns false if there is none, or it contains a NUL byte. */
bool tls__common_name(const X509 *cert, struct buf *out);

/* Describes why the last operation of `ssl` on this thread failed. */
void tls__reason(SSL *ssl, const struct tls_peer *peer, struct errbuf *out);

#endif
