/* Matches certificates to host names and addresses, and reads their common names, by Go's rules (crypto/x509:
 * VerifyHostname, and pkix.Name). The bytes of a certificate are untrusted: a NUL does not end a name, and no length
 * is assumed. */
#include "net/tls/tls_priv.h"

#include <openssl/x509v3.h>

#define ADDRESS_LEN 16

/* Returns true if the name is not empty and has no NUL byte. */
static bool is_text(struct slice name)
{
    return name.len > 0 && memchr(name.data, 0, name.len) == NULL;
}

/* ---- addresses ------------------------------------------------------------------------------- */

/* Stores an address of 4 or 16 bytes. IPv4 is stored in its IPv6-mapped form, so that both forms compare equal. */
static bool address_set(const ASN1_OCTET_STRING *binary, uint8_t out[ADDRESS_LEN])
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    int len = ASN1_STRING_length(binary);
    if (len != 4 && len != ADDRESS_LEN) {
        return false;
    }
    memcpy(out, mapped, sizeof(mapped));
    memcpy(out + ADDRESS_LEN - len, ASN1_STRING_get0_data(binary), (size_t)len);
    return true;
}

static bool address_of(const char *host, uint8_t out[ADDRESS_LEN])
{
    ASN1_OCTET_STRING *binary = a2i_IPADDRESS(host);
    bool is_address = binary != NULL && address_set(binary, out);
    ASN1_OCTET_STRING_free(binary);
    return is_address;
}

bool tls__is_address(const char *host)
{
    uint8_t bytes[ADDRESS_LEN];
    return address_of(host, bytes);
}

/* ---- host names ------------------------------------------------------------------------------ */

static uint8_t lower(uint8_t c)
{
    return c >= 'A' && c <= 'Z' ? c | 0x20 : c;
}

static bool equal_ignoring_case(struct slice a, struct slice b)
{
    bool is_same = a.len == b.len;
    for (size_t i = 0; i < a.len && is_same; i++) {
        is_same = lower(a.data[i]) == lower(b.data[i]);
    }
    return is_same;
}

static bool is_host_char(uint8_t c)
{
    return (lower(c) >= 'a' && lower(c) <= 'z') || (c >= '0' && c <= '9') || c == '_';
}

/* Returns true for a non-empty label of letters, digits, "_" and "-" that does not begin with "-". */
static bool is_label(struct slice label)
{
    for (size_t i = 0; i < label.len; i++) {
        if (!is_host_char(label.data[i]) && (label.data[i] != '-' || i == 0)) {
            return false;
        }
    }
    return label.len > 0;
}

/* Returns true for dot-separated labels, which may follow "*." if `allows_wildcard`. */
static bool is_host(struct slice name, bool allows_wildcard)
{
    if (allows_wildcard && slice_starts(name, SLICE("*."))) {
        name = slice_skip(name, 2);
    }
    for (;;) {
        const uint8_t *dot = name.len == 0 ? NULL : memchr(name.data, '.', name.len);
        size_t len = dot == NULL ? name.len : (size_t)(dot - name.data);
        if (!is_label(slice_of(name.data, len))) {
            return false;
        }
        if (dot == NULL) {
            return true;
        }
        name = slice_skip(name, len + 1);
    }
}

static struct slice after_first_label(struct slice name)
{
    const uint8_t *dot = memchr(name.data, '.', name.len);
    return dot == NULL ? SLICE_EMPTY : slice_skip(name, (size_t)(dot - name.data) + 1);
}

/* Matches a certificate's DNS name to a host. A wildcard matches exactly one label, the first. If either name is not
 * a valid host name, they must be equal except for case. */
static bool name_matches(struct slice name, struct slice host)
{
    struct slice bare_host = host;
    if (bare_host.len > 0 && bare_host.data[bare_host.len - 1] == '.') {
        bare_host.len--;
    }
    if (!is_host(bare_host, false) || !is_host(name, true)) {
        return is_text(name) && !slice_eq_str(name, ".") && equal_ignoring_case(name, host);
    }
    if (slice_starts(name, SLICE("*."))) {
        struct slice rest = after_first_label(bare_host);
        return rest.len > 0 && equal_ignoring_case(slice_skip(name, 2), rest);
    }
    return equal_ignoring_case(name, bare_host);
}

bool tls__matches_host(const X509 *cert, const char *host)
{
    uint8_t wanted[ADDRESS_LEN];
    uint8_t given[ADDRESS_LEN];
    bool is_address = address_of(host, wanted);
    bool matches = false;
    GENERAL_NAMES *names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && !matches; i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (is_address) {
            matches = name->type == GEN_IPADD && address_set(name->d.iPAddress, given) &&
                      memcmp(given, wanted, ADDRESS_LEN) == 0;
        } else if (name->type == GEN_DNS) {
            matches = name_matches(slice_of(ASN1_STRING_get0_data(name->d.dNSName),
                                            (size_t)ASN1_STRING_length(name->d.dNSName)),
                                   slice_str(host));
        }
    }
    GENERAL_NAMES_free(names);
    return matches;
}

/* ---- the common name ------------------------------------------------------------------------- */

bool tls__common_name(const X509 *cert, struct buf *out)
{
    const X509_NAME *subject = X509_get_subject_name(cert);
    int last_index = -1;
    for (int next = -1; (next = X509_NAME_get_index_by_NID(subject, NID_commonName, next)) >= 0;) {
        last_index = next;
    }
    unsigned char *text = NULL;
    int len = last_index < 0
                  ? -1
                  : ASN1_STRING_to_UTF8(
                        &text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last_index)));
    bool is_found = len >= 0 && (len == 0 || memchr(text, 0, (size_t)len) == NULL);
    if (is_found) {
        buf_append(out, text, (size_t)len);
    }
    OPENSSL_free(text);
    return is_found;
}
