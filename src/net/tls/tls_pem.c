/* Reads PEM files as Go does, and finds the system's CAs where Go looks for them.
 *
 * OpenSSL's own reader stops at the first block that it dislikes, insists on labels and line lengths, and searches
 * only the directories of the distribution that built it.
 *
 * Source: Go's encoding/pem, crypto/tls (X509KeyPair) and crypto/x509 (root_linux.go, root_unix.go).
 * Threads: any. */
#include "net/tls/tls_priv.h"

#include "base/digest.h"
#include "base/text/utf8.h"

#include <stdlib.h>

#define BEGIN SLICE("-----BEGIN ")
#define END SLICE("-----END ")
#define DASHES SLICE("-----")

/* ---- blocks ---------------------------------------------------------------------------------- */

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r';
}

static bool ends_with(struct slice text, struct slice end)
{
    return text.len >= end.len && slice_eq(slice_skip(text, text.len - end.len), end);
}

/* Returns true if `line` is `mark`, a label and five dashes. */
static bool is_boundary(struct slice line, struct slice mark, struct slice *label_out)
{
    while (line.len > 0 && is_blank(line.data[line.len - 1])) {
        line.len--;
    }
    if (line.len < mark.len + DASHES.len || !slice_starts(line, mark) || !ends_with(line, DASHES)) {
        return false;
    }
    *label_out = slice_of(line.data + mark.len, line.len - mark.len - DASHES.len);
    return true;
}

static void append_base64(struct buf *out, struct slice line)
{
    for (size_t i = 0; i < line.len; i++) {
        if (!is_blank(line.data[i])) {
            buf_append_byte(out, line.data[i]);
        }
    }
}

bool tls__pem_next(struct slice *rest, struct slice *label_out, struct buf *der_out)
{
    struct buf base64 = {0};
    bool is_inside = false;
    bool is_found = false;
    *rest = utf8_skip_mark(*rest);
    while (rest->len > 0 && !is_found) {
        struct slice line;
        struct slice label;
        *rest = slice_split(*rest, '\n', &line);
        if (is_boundary(line, BEGIN, label_out)) {
            is_inside = true;
            buf_reset(&base64);
        } else if (is_inside && slice_starts(line, END)) {
            is_inside = false;
            buf_reset(der_out);
            is_found = is_boundary(line, END, &label) && slice_eq(label, *label_out) &&
                       base64_decode(buf_slice(&base64), der_out) == ERR_OK;
        } else if (is_inside &&
                   (base64.len > 0 || line.len == 0 || memchr(line.data, ':', line.len) == NULL)) {
            append_base64(&base64, line); /* lines with a colon before the data are headers */
        }
    }
    if (base64.cap > 0) {
        OPENSSL_cleanse(base64.data, base64.cap);
    }
    buf_fini(&base64);
    return is_found;
}

X509 *tls__parse_certificate(struct slice der)
{
    const uint8_t *at = der.data;
    X509 *cert = der.len == 0 ? NULL : d2i_X509(NULL, &at, (long)der.len);
    if (cert != NULL && at != der.data + der.len) {
        X509_free(cert);
        return NULL;
    }
    return cert;
}

/* The label need not match the encoding: PKCS #1, PKCS #8 and SEC 1 are all tried. */
EVP_PKEY *tls__pem_key(struct slice text)
{
    struct buf der = {0};
    struct slice label;
    EVP_PKEY *key = NULL;
    while (key == NULL && tls__pem_next(&text, &label, &der)) {
        const uint8_t *at = der.data;
        if (ends_with(label, SLICE("PRIVATE KEY")) && der.len > 0) {
            key = d2i_AutoPrivateKey(NULL, &at, (long)der.len);
        }
    }
    if (der.cap > 0) {
        OPENSSL_cleanse(der.data, der.cap);
    }
    buf_fini(&der);
    return key;
}

/* ---- the system's CAs ------------------------------------------------------------------------ */

struct system_cas {
    struct disk *disk;
    X509_STORE *store;
    const char *directory;
    /* The SHA-256 of each certificate seen, to skip duplicates: a distribution has each CA in a bundle, in a file
     * and in a link, and parsing one is slow. */
    struct buf digests;
};

/* Records the certificate's digest. Returns false if it had been seen before. */
static bool mark_seen(struct system_cas *cas, struct slice der)
{
    uint8_t digest[SHA256_LEN];
    sha256(der, digest);
    for (size_t at = 0; at < cas->digests.len; at += SHA256_LEN) {
        if (memcmp(cas->digests.data + at, digest, SHA256_LEN) == 0) {
            return false;
        }
    }
    buf_append(&cas->digests, digest, SHA256_LEN);
    return true;
}

/* Returns false if the file cannot be read, which is normal for most of the candidates. */
static bool add_file(struct system_cas *cas, const char *path)
{
    struct buf text = {0};
    struct buf der = {0};
    struct slice label;
    bool is_read = disk_read_file(cas->disk, path, TLS_FILE_MAX, &text, NULL) == ERR_OK;
    struct slice rest = is_read ? buf_slice(&text) : SLICE_EMPTY;
    while (tls__pem_next(&rest, &label, &der)) {
        X509 *cert = slice_eq_str(label, "CERTIFICATE") && mark_seen(cas, buf_slice(&der))
                         ? tls__parse_certificate(buf_slice(&der))
                         : NULL;
        if (cert != NULL) {
            X509_STORE_add_cert(cas->store, cert);
        }
        X509_free(cert);
    }
    buf_fini(&der);
    buf_fini(&text);
    return is_read;
}

static void add_entry(const char *name, void *ctx)
{
    struct system_cas *cas = ctx;
    char *path = mem_printf("%s/%s", cas->directory, name);
    add_file(cas, path);
    mem_free(path);
}

static const char *variable_or(const char *name, const char *fallback)
{
    const char *value = getenv(name);
    return value == NULL || value[0] == '\0' ? fallback : value;
}

void tls__add_system_cas(struct disk *disk, X509_STORE *store)
{
    static const char *const bundles[] = {
        "/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem",
        "/etc/pki/tls/cacert.pem",
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
        "/etc/ssl/cert.pem",
    };
    struct system_cas cas = {.disk = disk, .store = store};
    const char *file = variable_or("SSL_CERT_FILE", NULL);
    struct slice directories =
        slice_str(variable_or("SSL_CERT_DIR", "/etc/ssl/certs:/etc/pki/tls/certs"));
    if (file != NULL) {
        add_file(&cas, file);
    }
    /* Without SSL_CERT_FILE, use the first bundle that can be read. */
    for (size_t i = 0; file == NULL && i < ARRAY_LEN(bundles) && !add_file(&cas, bundles[i]);) {
        i++;
    }
    while (directories.len > 0) {
        struct slice name;
        directories = slice_split(directories, ':', &name);
        char *directory = mem_printf("%.*s", (int)name.len, (const char *)name.data);
        cas.directory = directory;
        (void)!disk_list(disk, directory, add_entry, &cas, NULL); /* it need not exist */
        mem_free(directory);
    }
    buf_fini(&cas.digests);
}
