/* Certificate revocation lists: parsing a CRL file, and looking a certificate up in it.
 *
 * The file holds any number of CRLs, in PEM or DER. Other PEM blocks and comments are skipped. The file is split
 * here because OpenSSL's PEM reader cannot distinguish a corrupt block from the end of the input, and a CRL that is
 * dropped silently admits the certificates that it revokes.
 *
 * Compatibility: as in upstream etcd (checkCRL), a CRL's signature and dates are not verified.
 * Threads: any; a store is complete before other threads see it. */
#include "net/tls/tls_priv.h"

#include "base/text/utf8.h"

#include <openssl/pem.h>

#define PEM_BEGIN SLICE("-----BEGIN X509 CRL-----")
#define PEM_END SLICE("-----END X509 CRL-----")
#define PEM_END_MISLABELED SLICE("-----END CRL-----") /* RFC 7468 section 6 */
#define DER_SEQUENCE 0x30

/* Returns what follows the first `mark` in `text`; empty if there is none. */
static struct slice skip_past(struct slice text, struct slice mark)
{
    const uint8_t *at = memmem(text.data, text.len, mark.data, mark.len);
    return slice_skip(text, at == NULL ? text.len : (size_t)(at - text.data) + mark.len);
}

/* Consumes the PEM block at the start of *rest. Returns NULL if it is malformed. */
static X509_CRL *parse_pem(struct slice *rest)
{
    static char no_passphrase[] = ""; /* else OpenSSL prompts on the terminal */
    struct slice after = skip_past(*rest, PEM_END);
    struct slice block = slice_of(rest->data, rest->len - after.len);
    *rest = after;
    if (skip_past(slice_skip(block, PEM_BEGIN.len), PEM_BEGIN).len > 0) {
        return NULL; /* a truncated block, followed by another */
    }
    BIO *reader = BIO_new_mem_buf(block.data, (int)block.len);
    X509_CRL *crl = PEM_read_bio_X509_CRL(reader, NULL, NULL, no_passphrase);
    BIO_free(reader);
    return crl;
}

/* Leaves *rest as it is on failure. */
static X509_CRL *parse_der(struct slice *rest)
{
    const uint8_t *at = rest->data;
    X509_CRL *crl = d2i_X509_CRL(NULL, &at, (long)rest->len);
    if (crl != NULL) {
        *rest = slice_skip(*rest, (size_t)(at - rest->data));
    }
    return crl;
}

/* Consumes one CRL, one blank or one line of other text; *out is NULL for the last two. Returns
 * false if *rest begins with a malformed CRL. */
static bool parse_next(struct slice *rest, X509_CRL **out)
{
    *out = NULL;
    if (slice_starts(*rest, PEM_BEGIN)) {
        *out = parse_pem(rest);
        return *out != NULL;
    }
    if (slice_starts(*rest, PEM_END) || slice_starts(*rest, PEM_END_MISLABELED)) {
        return false; /* a list whose first line was not recognized */
    }
    if (rest->data[0] == DER_SEQUENCE) {
        /* The DER tag is also the digit "0", which may begin a line of text. A long-form length (10xxxxxx) cannot
         * follow it in UTF-8, so that byte proves DER, and a parse failure is then an error. */
        bool is_binary = rest->len > 1 && (rest->data[1] & 0xc0) == 0x80;
        *out = parse_der(rest);
        if (*out != NULL || is_binary) {
            return *out != NULL;
        }
    }
    if (text_mark_of(*rest) == TEXT_MARK_UTF8) {
        *rest = utf8_skip_mark(*rest);
    } else if (rest->data[0] <= ' ') {
        *rest = slice_skip(*rest, 1);
    } else {
        struct slice line;
        *rest = slice_split(*rest, '\n', &line);
    }
    return true;
}

FALLIBLE tls__add_crls(X509_STORE *store, struct slice text, const char *path, struct errbuf *why)
{
    size_t count = 0;
    while (text.len > 0) {
        X509_CRL *crl = NULL;
        if (!parse_next(&text, &crl)) {
            return errf(why, ERR_INVALID, "%s: x509: malformed crl (number %zu in the file)", path,
                        count + 1);
        }
        if (crl == NULL) {
            continue;
        }
        count++;
        bool is_added = X509_STORE_add_crl(store, crl) == 1;
        X509_CRL_free(crl);
        if (!is_added) {
            return errf(why, ERR_INVALID, "%s: cannot load CRL number %zu", path, count);
        }
    }
    return count > 0 ? ERR_OK : errf(why, ERR_INVALID, "%s: x509: malformed crl", path);
}

STACK_OF(X509_OBJECT) * tls__store_objects(X509_STORE *store)
{
#if OPENSSL_VERSION_MAJOR >= 4
    STACK_OF(X509_OBJECT) *objects = X509_STORE_get1_objects(store);
    ASSERT(objects != nullptr); /* A failed allocation must not admit a revoked certificate. */
    return objects;
#else
    return X509_STORE_get0_objects(store);
#endif
}

void tls__release_objects([[maybe_unused]] STACK_OF(X509_OBJECT) * objects)
{
#if OPENSSL_VERSION_MAJOR >= 4
    sk_X509_OBJECT_pop_free(objects, X509_OBJECT_free);
#endif
}

/* Serial numbers are unique only within a CA, so where the file has a CRL of the certificate's
 * issuer, the lists of other CAs do not apply. Otherwise the serial number alone decides, as in
 * upstream etcd. */
bool tls__is_revoked(X509_STORE *store, X509 *cert)
{
    STACK_OF(X509_OBJECT) *objects = tls__store_objects(store);
    bool has_issuer = false;
    bool has_serial = false;
    for (int i = 0; i < sk_X509_OBJECT_num(objects); i++) {
        X509_CRL *crl = X509_OBJECT_get0_X509_CRL(sk_X509_OBJECT_value(objects, i));
        X509_REVOKED *found = NULL;
        if (crl == NULL) {
            continue;
        }
        if (X509_CRL_get0_by_cert(crl, &found, cert) == 1) {
            tls__release_objects(objects);
            return true;
        }
        has_issuer |= X509_NAME_cmp(X509_CRL_get_issuer(crl), X509_get_issuer_name(cert)) == 0;
        has_serial |= X509_CRL_get0_by_serial(crl, &found, X509_get_serialNumber(cert)) == 1;
    }
    tls__release_objects(objects);
    return has_serial && !has_issuer;
}
