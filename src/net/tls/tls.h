/* TLS for sockets. It implements `struct net`, so higher layers need not know which sockets are encrypted.
 *
 * A TLS socket is handed to its user after the handshake and all checks of the peer's certificate. The user reads
 * and writes plaintext, on the loop or on an I/O thread (env/posix/posix_offload.h). Handshakes run on POOL_TLS and
 * time out after HANDSHAKE_NS. If there are too many, the oldest is closed, so that half-open ones delay no other
 * client.
 *
 * The certificate, key, CA and CRL files are reloaded for each handshake, so that they can be replaced without a
 * restart. Upstream etcd does so for the first two. While the new files are unusable (a certificate without its key
 * yet), or reading them hangs, the last usable ones stay in use and the cause is logged. The files may be pipes
 * (posix_reread_file()).
 *
 * Ownership: a `struct tls` may be freed before the sockets, listeners and dials made from it; the environment and
 *            the loop must outlive those.
 * Threads:   loop thread only, except the reads and writes of an offloaded socket.
 * Failure:   error messages are those of Go's crypto/tls and crypto/x509, which scripts and people search for. */
#ifndef NET_TLS_H
#define NET_TLS_H

#include "base/log.h"
#include "env/loop.h"

struct tls;

struct tls_names {
    const char *const *items;
    size_t count;
};

/* A string may be NULL or "" for none. Everything is copied unless it is marked as borrowed. */
struct tls_options {
    bool is_server;
    const char *cert_file; /* presented to peers; a server must have one */
    const char *key_file;
    const char *ca_file;  /* the CAs of the peers' certificates; none: the system's */
    const char *crl_file; /* one or more revocation lists, PEM or DER */
    /* PEM text that is used in place of a file. The file's name must still be set, and only appears in messages. */
    const char *cert_pem;
    const char *key_pem;
    const char *ca_pem;
    const char *ca_flag;   /* names ca_file in warnings; borrowed. NULL: only a server warns */
    bool needs_ca;         /* A ca_file without a certificate is always an error. */
    bool wants_cert;       /* server: requires a valid client certificate */
    bool is_cert_optional; /* server with wants_cert: also accepts a peer without a certificate */
    bool trusts_any;       /* client: skips verification of the server's certificate */
    /* Our own certificate must have no common name: it is presented on behalf of others, and a server could take the
     * name for the user. */
    bool is_nameless;
    bool speaks_h2;          /* client: offers h2 with ALPN, which gRPC servers require */
    const char *server_name; /* client: replaces the name that tls_connect() verifies */
    /* The peer's certificate must have one of the names in each of these lists, unless that list is empty. */
    struct tls_names allowed_cns;
    struct tls_names allowed_hosts;
    /* Server: a certificate with subject alternative names must match the peer's address, either as an IP address or
     * as a DNS name, which is resolved after the handshake (env/posix/posix_names.h). */
    bool checks_origin;
    const char *min_version; /* "TLS1.2", "TLS1.3"; none: TLS 1.2 */
    const char *max_version;
    struct tls_names ciphers; /* TLS 1.2 suites, by their Go names; none: the strong ones */
    /* For libetcdclient: shares OpenSSL with a host program (tls_host.h), and logs only on the loop thread. */
    bool is_embedded;
    const char *rejected;  /* the log message for a failed handshake; borrowed */
    const struct log *log; /* borrowed; may be NULL */
};

/* Reads the files. Returns ERR_INVALID if they are unusable, or the error of reading them. */
FALLIBLE tls_new(struct env *env, struct loop *loop, const struct tls_options *options,
                 struct tls **out, struct errbuf *why);
/* Safe on NULL. It is not named tls_free, because the static library of OpenSSL 3.5 defines that. */
void tls_destroy(struct tls **tls);
/* Starts a reload of the files, so that unusable ones are logged before a peer connects. Safe on NULL. */
void tls_refresh(struct tls *tls);

/* For a server. If unfinished handshakes take more than an estimated 8 MiB, and has_memory() denies that many bytes,
 * the oldest are closed. `ctx` must outlive the listeners. Safe on NULL. */
typedef bool tls_memory_fn(void *ctx, uint64_t bytes);
void tls_limit_handshakes(struct tls *tls, tls_memory_fn *has_memory, void *ctx);

/* Wraps and owns a listener that has no handler yet. accept() receives TLS sockets. */
struct listener *tls_listener(struct tls *tls, struct listener *listener);

/* Like tls_listener(), for an address that also serves clients without TLS. accept() receives both kinds of socket. */
struct listener *tls_mixed_listener(struct tls *tls, struct loop *loop, struct listener *listener);

/* net_connect(), then the handshake; the server's certificate must be for `name` (a host name or an
 * address; NULL: `host`). Failures of the handshake begin with TLS_HANDSHAKE_FAILED. */
struct dial *tls_connect(struct tls *tls, struct net *net, const char *host, const char *port,
                         const char *name, connect_fn *fn, void *ctx);
#define TLS_HANDSHAKE_FAILED "authentication handshake failed: "
/* True if this is a dial of tls_connect() that has its connection. Safe on any dial, and on NULL. */
bool tls_is_handshaking(const struct dial *dial);

bool tls_is_sock(const struct sock *sock);
/* Both ends have agreed on HTTP/2 in the handshake (ALPN). */
bool tls_speaks_h2(const struct sock *sock);
/* Appends the common name in the peer's certificate. Returns false if there is none, or the socket does not use TLS. */
bool tls_common_name(const struct sock *sock, struct buf *out);
/* Returns true for a TLS socket whose peer has presented no certificate. */
bool tls_is_anonymous(const struct sock *sock);
/* Appends the common name in our own certificate. Returns false if there is none. */
bool tls_own_common_name(const struct tls *tls, struct buf *out);
/* Returns the first expiry in a server's certificate chain, in seconds since 1970; 0 without TLS. */
int64_t tls_peer_expiry(const struct sock *sock);

/* Returns the TLS error that made a read fail, such as "remote error: tls: certificate required". In TLS 1.3 a
 * server rejects a client certificate this way, after the client has finished its handshake. Returns NULL if the
 * connection itself failed, or the socket does not use TLS. The string lives as long as the socket. */
const char *tls_read_error(const struct sock *sock);

/* Creates a self-signed certificate for `hosts` (names or addresses, with or without ports) as <dir>/cert.pem and
 * <dir>/key.pem, unless both exist (--auto-tls). */
FALLIBLE tls_self_signed(struct disk *disk, const char *dir, const struct tls_names *hosts,
                         unsigned years, wall_ns now, struct errbuf *why);

#endif
