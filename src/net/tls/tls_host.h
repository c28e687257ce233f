/* Shares OpenSSL with a host program, for libetcdclient.
 *
 * exit() frees OpenSSL's global state, while the library's threads run and before global objects close their clients.
 * tls_host_attach() disables that cleanup, which is only possible if the host has not used OpenSSL yet. Otherwise the
 * cleanup waits for the operations in progress, later operations fail, and their objects are not freed:
 *
 *   if (tls_host_enter()) {
 *       SSL_free(ssl);
 *       tls_host_leave();
 *   }
 *
 * OpenSSL 4 frees nothing at exit, so operations never fail there.
 *
 * Threads: any. */
#ifndef NET_TLS_HOST_H
#define NET_TLS_HOST_H

#define TLS_HOST_EXITING "OpenSSL has been shut down, because the process is exiting"

/* Must precede the library's first use of OpenSSL. Further calls have no effect. */
void tls_host_attach(void);

/* Returns false if OpenSSL has been shut down. Always succeeds without tls_host_attach(). Calls may nest. */
bool tls_host_enter(void);
void tls_host_leave(void);

/* Returns true if the calling thread's error queue is empty, so that TLS operations, which clear it, lose nothing. */
bool tls_host_has_no_errors(void);
void tls_host_clear_errors(void);
/* Returns false if the host's configuration of OpenSSL provides no SHA-256. Requires tls_host_enter(). */
bool tls_host_has_sha256(void);

#endif
