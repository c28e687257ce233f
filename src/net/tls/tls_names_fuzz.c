/* Certificates with names and addresses of any bytes, looked at for a host of any text.
 *
 * Input: the length of the host, the host; then alternative names, each with a byte for its kind (0: a DNS name,
 * 1: an address, 2: an e-mail address, 3: a common name), two for its length, and its bytes.
 *
 * Properties: what OpenSSL finds good without partial wildcards is good here; what is good here is so by one
 * name alone; a name with a zero inside is good for nobody; an address is found among addresses alone, a name
 * among DNS names; a host is good once its own name is there; the common name is the last one, whole or not
 * at all. */
#include "net/tls/tls_priv.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define HOST_MAX 255

enum kind {
    KIND_DNS,
    KIND_ADDRESS,
    KIND_EMAIL,
    KIND_COMMON_NAME,
    KIND_COUNT,
};

struct entry {
    enum kind kind;
    struct slice bytes;
};

static struct slice take(struct slice *in, size_t len)
{
    struct slice part = slice_of(in->data, len < in->len ? len : in->len);
    *in = slice_skip(*in, part.len);
    return part;
}

static bool entry_take(struct slice *in, struct entry *out)
{
    struct slice head = take(in, 3);
    if (head.len < 3) {
        return false;
    }
    out->kind = (enum kind)(head.data[0] % KIND_COUNT);
    out->bytes = take(in, (size_t)head.data[1] << 8 | head.data[2]);
    return true;
}

static void name_add(GENERAL_NAMES *names, const struct entry *entry)
{
    static const int types[] = {
        [KIND_DNS] = GEN_DNS, [KIND_ADDRESS] = GEN_IPADD, [KIND_EMAIL] = GEN_EMAIL};
    GENERAL_NAME *name = GENERAL_NAME_new();
    ASN1_STRING *text =
        entry->kind == KIND_ADDRESS ? ASN1_OCTET_STRING_new() : ASN1_IA5STRING_new();
    ASN1_STRING_set(text, entry->bytes.data, (int)entry->bytes.len);
    GENERAL_NAME_set0_value(name, types[entry->kind], text);
    sk_GENERAL_NAME_push(names, name);
}

/* With all of `in`, or with the entry number `only` alone, and `extra`, if there is one. */
static X509 *cert_new(struct slice in, size_t only, const struct entry *extra)
{
    X509 *cert = X509_new();
    X509_NAME *subject = X509_NAME_new();
    GENERAL_NAMES *names = sk_GENERAL_NAME_new_null();
    struct entry entry;
    for (size_t i = 0; entry_take(&in, &entry); i++) {
        if (only != SIZE_MAX && i != only) {
            continue;
        }
        if (entry.kind == KIND_COMMON_NAME) {
            X509_NAME_add_entry_by_NID(subject, NID_commonName, V_ASN1_UTF8STRING, entry.bytes.data,
                                       (int)entry.bytes.len, -1, 0);
        } else {
            name_add(names, &entry);
        }
    }
    if (extra != NULL) {
        name_add(names, extra);
    }
    X509_set_subject_name(cert, subject);
    X509_NAME_free(subject);
    X509_add1_ext_i2d(cert, NID_subject_alt_name, names, 0, X509V3_ADD_REPLACE);
    GENERAL_NAMES_free(names);
    return cert;
}

static bool is_good(struct slice in, size_t only, const struct entry *extra, const char *host)
{
    X509 *cert = cert_new(in, only, extra);
    bool is_for = tls__matches_host(cert, host);
    X509_free(cert);
    return is_for;
}

/* OpenSSL takes a host that begins with a point for all below it, which Go does not. */
static void check_beside_openssl(X509 *cert, const char *host)
{
    unsigned flags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
    if (host[0] != 0 && host[0] != '.' && X509_check_host(cert, host, 0, flags, NULL) == 1) {
        ASSERT(tls__is_address(host) || tls__matches_host(cert, host));
    }
    if (tls__is_address(host) && X509_check_ip_asc(cert, host, 0) == 1) {
        ASSERT(tls__matches_host(cert, host));
    }
}

static void check_entries(struct slice in, const char *host, bool is_for)
{
    struct slice rest = in;
    struct entry entry;
    size_t good = 0;
    for (size_t i = 0; entry_take(&rest, &entry); i++) {
        if (is_good(in, i, NULL, host)) {
            good++;
            ASSERT(entry.kind == (tls__is_address(host) ? KIND_ADDRESS : KIND_DNS));
            ASSERT(entry.kind == KIND_ADDRESS ||
                   memchr(entry.bytes.data, 0, entry.bytes.len) == NULL);
        }
    }
    ASSERT((good > 0) == is_for);
}

static void check_common_name(struct slice in, const X509 *cert)
{
    struct buf found = {0};
    struct slice want = SLICE_EMPTY;
    struct entry entry;
    bool is_there = false;
    while (entry_take(&in, &entry)) {
        if (entry.kind == KIND_COMMON_NAME) {
            is_there = true;
            want = entry.bytes;
        }
    }
    if (tls__common_name(cert, &found)) { /* else there is none, or it is no text */
        ASSERT(is_there && slice_eq(buf_slice(&found), want));
        ASSERT(want.len == 0 || memchr(want.data, 0, want.len) == NULL);
    }
    buf_fini(&found);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice in = slice_of(data, size);
    char host[HOST_MAX + 1] = "";
    struct slice text = take(&in, 1);
    text = take(&in, text.len == 0 ? 0 : text.data[0]);
    if (size > 4096 || (text.len > 0 && memchr(text.data, 0, text.len) != NULL)) {
        return 0;
    }
    memcpy(host, text.len == 0 ? (const uint8_t *)"" : text.data, text.len);
    X509 *cert = cert_new(in, SIZE_MAX, NULL);
    bool is_for = tls__matches_host(cert, host);
    check_beside_openssl(cert, host);
    check_entries(in, host, is_for);
    check_common_name(in, cert);
    X509_free(cert);
    const struct entry own = {.kind = KIND_DNS, .bytes = slice_str(host)};
    if (host[0] != 0 && strcmp(host, ".") != 0 && !tls__is_address(host)) {
        ASSERT(is_good(in, SIZE_MAX, &own, host));
    }
    ERR_clear_error();
    return 0;
}
