/* Reports when the configured certificates, chains and CAs expire: in the log and as a metric.
 *
 * A certificate with less than TLS_EXPIRY_WARNING_DAYS left is logged when it is added, after each reload
 * and once a day. etcdc_tls_certificate_expiry_timestamp_seconds shows the certificates that are in use. A
 * scrape also starts a reload, because a member whose connections all stay open has no other reason for one.
 *
 * A certificate whose extended key usage does not permit its use is reported in the same ways. That does not
 * prevent a start: a single member dials no peer, and clients may skip verification.
 *
 * Ownership: it must be freed before its `struct tls`, and after the last scrape of `metrics`.
 * Threads:   loop thread only. */
#ifndef NET_TLS_EXPIRY_H
#define NET_TLS_EXPIRY_H

#include "net/tls/tls.h"

#define TLS_EXPIRY_WARNING_DAYS 30

struct metrics;
struct tls_expiry;

/* In ascending order of severity. */
enum tls_expiry_state {
    TLS_EXPIRY_FINE,
    TLS_EXPIRY_WARNING, /* a certificate expires soon, or one that may be unused has expired */
    TLS_EXPIRY_EXPIRED, /* our own certificate has expired, or every CA of a file */
};

/* `metrics` may be NULL. */
struct tls_expiry *tls_expiry_new(struct env *env, struct loop *loop, const struct log *log,
                                  struct metrics *metrics);
void tls_expiry_free(struct tls_expiry **expiry); /* safe on NULL */

/* Watches `tls`, unless it is NULL. `use` is static, and becomes a label. A file that an earlier `tls` with
 * the same use has is reported once. Of one use, add the server before the client.
 *
 * `is_generated` means that its own certificate is self-signed, and that no member verifies it. Connections then
 * work after its expiry, which is exported under another name so that it raises no alert. */
enum tls_expiry_state tls_expiry_add(struct tls_expiry *expiry, const char *use, struct tls *tls,
                                     bool is_generated);

/* Returns "serverAuth" or "clientAuth" if a certificate needs and lacks that usage, or NULL. */
const char *tls_expiry_missing_usage(const struct tls_expiry *expiry);

#endif
