/* The rules in which Go's certificate verification differs from OpenSSL's.
 *
 * Go judges the purpose by extended key usage alone, and ignores keyUsage and nsCertType of a leaf. The other rules here
 * reject what OpenSSL would accept.
 *
 * Source: Go's crypto/x509: parser.go, verify.go and constraints.go.
 * Threads: any. */
#include "net/tls/tls_priv.h"

#include "base/text/url.h"

#include <openssl/core_names.h>
#include <openssl/x509v3.h>

/* ---- one certificate ------------------------------------------------------------------------- */

static bool is_one_of(int nid, const int *nids, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (nids[i] == nid) {
            return true;
        }
    }
    return false;
}

/* Returns true for the four types of name that Go parses. */
static bool is_go_name_type(const GENERAL_NAME *name)
{
    return name->type == GEN_DNS || name->type == GEN_IPADD || name->type == GEN_EMAIL ||
           name->type == GEN_URI;
}

static bool has_go_name_type(const X509 *cert)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    bool has = false;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        has = has || is_go_name_type(sk_GENERAL_NAME_value(names, i));
    }
    GENERAL_NAMES_free(names);
    return has;
}

/* Returns a bit for each GEN_* type that the certificate's name constraints restrict. */
static unsigned constrained_types(const X509 *cert)
{
    NAME_CONSTRAINTS *constraints = X509_get_ext_d2i(cert, NID_name_constraints, NULL, NULL);
    unsigned types = 0;
    for (int list = 0; list < 2 && constraints != NULL; list++) {
        const STACK_OF(GENERAL_SUBTREE) *trees =
            list == 0 ? constraints->permittedSubtrees : constraints->excludedSubtrees;
        for (int i = 0; i < sk_GENERAL_SUBTREE_num(trees); i++) {
            types |= 1u << sk_GENERAL_SUBTREE_value(trees, i)->base->type;
        }
    }
    NAME_CONSTRAINTS_free(constraints);
    return types;
}

/* Returns true if Go handles this extension, so that it may be marked critical. */
static bool is_handled_by_go(const X509 *cert, int nid)
{
    static const int always[] = {NID_key_usage,
                                 NID_basic_constraints,
                                 NID_ext_key_usage,
                                 NID_crl_distribution_points,
                                 NID_certificate_policies,
                                 NID_policy_constraints,
                                 NID_policy_mappings,
                                 NID_inhibit_any_policy};
    unsigned known = 1u << GEN_DNS | 1u << GEN_IPADD | 1u << GEN_EMAIL | 1u << GEN_URI;
    return nid == NID_subject_alt_name   ? has_go_name_type(cert)
           : nid == NID_name_constraints ? (constrained_types(cert) & ~known) == 0
                                         : is_one_of(nid, always, ARRAY_LEN(always));
}

/* Rejects a repeated extension, and a critical one that Go does not handle. */
static int check_extensions(const X509 *cert)
{
    for (int i = 0; i < X509_get_ext_count(cert); i++) {
        auto extension = X509_get_ext(cert, i); /* const since OpenSSL 4 */
        const ASN1_OBJECT *id = X509_EXTENSION_get_object(extension);
        if (X509_get_ext_by_OBJ(cert, id, i) >= 0) {
            return X509_V_ERR_INVALID_EXTENSION;
        }
        if (X509_EXTENSION_get_critical(extension) && !is_handled_by_go(cert, OBJ_obj2nid(id))) {
            return X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION;
        }
    }
    return X509_V_OK;
}

/* Go requires an RSA exponent of at most 31 bits. */
static bool has_small_exponent(const EVP_PKEY *key)
{
    BIGNUM *exponent = NULL;
    bool is_small = EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_E, &exponent) == 1 &&
                    BN_num_bits(exponent) <= 31;
    BN_free(exponent);
    return is_small;
}

static bool is_supported_key(const EVP_PKEY *key)
{
    static const int curves[] = {NID_secp224r1, NID_X9_62_prime256v1, NID_secp384r1, NID_secp521r1};
    char name[64];
    if (key == NULL || !EVP_PKEY_is_a(key, "EC")) {
        return key != NULL && ((EVP_PKEY_is_a(key, "RSA") && has_small_exponent(key)) ||
                               EVP_PKEY_is_a(key, "ED25519"));
    }
    return EVP_PKEY_get_group_name(key, name, sizeof(name), NULL) == 1 &&
           is_one_of(OBJ_sn2nid(name), curves, ARRAY_LEN(curves));
}

/* X509_SIG_INFO_TLS marks SHA-256, SHA-384 and SHA-512, with RSA-PSS only in its standard parameters, and EdDSA. The
 * security level has already excluded SHA-1. */
static bool is_supported_signature(X509 *cert)
{
    uint32_t flags = 0;
    return X509_get_signature_info(cert, NULL, NULL, NULL, &flags) == 1 &&
           (flags & X509_SIG_INFO_TLS) != 0;
}

bool tls__allows_purpose(X509 *cert, bool is_client)
{
    /* OpenSSL returns all bits if the extension is absent. */
    uint32_t wanted = is_client ? XKU_SSL_CLIENT : XKU_SSL_SERVER;
    return (X509_get_extended_key_usage(cert) & (wanted | XKU_ANYEKU)) != 0;
}

/* Only a version 1 certificate may sign without basic constraints. */
static bool may_sign(X509 *cert)
{
    return X509_get_version(cert) < X509_VERSION_3 ||
           (X509_get_extension_flags(cert) & EXFLAG_CA) != 0;
}

/* ---- excluded names -------------------------------------------------------------------------- */

static struct slice text_of(const GENERAL_NAME *name)
{
    return slice_of(ASN1_STRING_get0_data(name->d.ia5), (size_t)ASN1_STRING_length(name->d.ia5));
}

static bool ends_with(struct slice text, struct slice end)
{
    return text.len >= end.len && end.len > 0 &&
           OPENSSL_strncasecmp((const char *)text.data + text.len - end.len, (const char *)end.data,
                               end.len) == 0;
}

/* Returns what follows "://", without the port and the path. */
static struct slice host_of_uri(struct slice uri)
{
    const uint8_t *at = uri.len == 0 ? NULL : memmem(uri.data, uri.len, "://", 3);
    struct slice host = at == NULL ? SLICE_EMPTY : slice_skip(uri, (size_t)(at - uri.data) + 3);
    size_t len = 0;
    while (len < host.len && strchr("/?#", host.data[len]) == NULL) {
        len++;
    }
    host.len = len;
    for (size_t i = len; i > 0 && host.data[i - 1] != '@'; i--) {
        host.len = host.data[i - 1] == ':' ? i - 1 : host.len; /* the port */
    }
    return host;
}

/* Returns true for the names that Go excludes and OpenSSL does not: a wildcard that covers the excluded DNS name
 * ("*.example.com" for "a.example.com"), and a subdomain of an excluded email or URI host. */
static bool is_excluded(const GENERAL_NAME *name, const GENERAL_NAME *excluded)
{
    if (name->type != excluded->type || !is_go_name_type(name) || name->type == GEN_IPADD) {
        return false;
    }
    struct slice text = name->type == GEN_URI ? host_of_uri(text_of(name)) : text_of(name);
    struct slice base = text_of(excluded);
    struct slice label;
    if (name->type == GEN_DNS) {
        struct slice parent = slice_split(base, '.', &label);
        return slice_starts(text, SLICE("*.")) && text.len == parent.len + 2 &&
               ends_with(text, parent);
    }
    return text.len > base.len && ends_with(text, base) &&
           strchr(".@", text.data[text.len - base.len - 1]) != NULL;
}

static bool has_excluded_name(const X509 *cert, const X509 *issuer)
{
    NAME_CONSTRAINTS *constraints = X509_get_ext_d2i(issuer, NID_name_constraints, NULL, NULL);
    GENERAL_NAMES *names =
        constraints == NULL ? NULL : X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    bool has = false;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        for (int j = 0; j < sk_GENERAL_SUBTREE_num(constraints->excludedSubtrees) && !has; j++) {
            has = is_excluded(sk_GENERAL_NAME_value(names, i),
                              sk_GENERAL_SUBTREE_value(constraints->excludedSubtrees, j)->base);
        }
    }
    GENERAL_NAMES_free(names);
    NAME_CONSTRAINTS_free(constraints);
    return has;
}

/* ---- syntax ---------------------------------------------------------------------------------- */

/* Returns true if the name has only printable ASCII characters and no empty label. It may be empty as a whole. */
static bool is_domain(struct slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        bool ends_label = i + 1 == name.len || name.data[i + 1] == '.';
        if (name.data[i] <= ' ' || name.data[i] > '~' ||
            (name.data[i] == '.' && (i == 0 || ends_label))) {
            return false;
        }
    }
    return true;
}

static bool is_ascii(struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] > 127) {
            return false;
        }
    }
    return true;
}

/* Returns true if Go can parse the URI. Under name constraints, its host must be a domain name. */
static bool is_uri(struct slice text, bool is_constrained)
{
    struct arena arena;
    struct url url;
    struct errbuf why;
    arena_init(&arena);
    bool is_valid = url_parse(&arena, text, &url, &why) == ERR_OK &&
                    is_domain(slice_str(url.host)) &&
                    (!is_constrained || (url.host[0] != 0 && !tls__is_address(url.hostname)));
    arena_fini(&arena);
    return is_valid;
}

static bool is_mailbox(struct slice text)
{
    const uint8_t *at = text.len == 0 ? NULL : memrchr(text.data, '@', text.len);
    return at != NULL && at > text.data &&
           is_domain(slice_skip(text, (size_t)(at - text.data) + 1));
}

/* Checks the syntax of the subject alternative names. `is_constrained` is set below a CA with name constraints of
 * any type, where Go parses every name more strictly. */
static bool are_names_valid(const X509 *cert, bool is_constrained)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    bool is_valid = true;
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && is_valid; i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (!is_go_name_type(name) || name->type == GEN_IPADD) {
            continue;
        }
        struct slice text = text_of(name);
        is_valid =
            is_ascii(text) &&
            (name->type == GEN_URI
                 ? is_uri(text, is_constrained)
                 : !is_constrained || (name->type == GEN_DNS ? is_domain(text) : is_mailbox(text)));
    }
    GENERAL_NAMES_free(names);
    return is_valid;
}

enum key_usage tls__key_usage(const X509 *cert)
{
    int at = X509_get_ext_by_NID(cert, NID_key_usage, -1);
    if (at < 0) {
        return KEY_USAGE_ABSENT;
    }
    /* The value is a DER BIT STRING: the tag, a one-byte length, the number of padding bits, and the bits. */
    const ASN1_OCTET_STRING *value = X509_EXTENSION_get_data(X509_get_ext(cert, at));
    const uint8_t *der = ASN1_STRING_get0_data(value);
    int len = ASN1_STRING_length(value);
    /* Reject a second key usage extension, another tag, and a length that is 0, in long form, or past the end. */
    if (X509_get_ext_by_NID(cert, NID_key_usage, at) >= 0 || len < 3 ||
        der[0] != V_ASN1_BIT_STRING || der[1] == 0 || der[1] > 127 || der[1] > len - 2) {
        return KEY_USAGE_MALFORMED;
    }
    unsigned padding = der[2];
    struct slice bits = slice_of(der + 3, (size_t)der[1] - 1);
    if (bits.len == 0) {
        return padding == 0 ? KEY_USAGE_EMPTY : KEY_USAGE_MALFORMED;
    }
    /* DER requires the padding bits to be zero. */
    if (padding > 7 || (bits.data[bits.len - 1] & ((1u << padding) - 1)) != 0) {
        return KEY_USAGE_MALFORMED;
    }
    /* Only nine bits are defined: the first byte, and the top bit of the second. */
    return bits.data[0] != 0 || (bits.len > 1 && bits.data[1] >= 0x80) ? KEY_USAGE_SET
                                                                       : KEY_USAGE_EMPTY;
}

int tls__check_syntax(X509 *cert)
{
    enum { POINT_UNCOMPRESSED = 4 };
    const EVP_PKEY *key = X509_get0_pubkey(cert);
    const ASN1_BIT_STRING *bits = X509_get0_pubkey_bitstr(cert);
    /* Go parses an EC key only on a supported curve and as an uncompressed point. */
    if (key != NULL && EVP_PKEY_is_a(key, "EC") &&
        (!is_supported_key(key) || ASN1_STRING_length(bits) == 0 ||
         ASN1_STRING_get0_data(bits)[0] != POINT_UNCOMPRESSED)) {
        return X509_V_ERR_UNSUPPORTED_SIGNATURE_ALGORITHM;
    }
    if (ASN1_STRING_type(X509_get0_serialNumber(cert)) == V_ASN1_NEG_INTEGER) {
        return TLS_ERR_NEGATIVE_SERIAL;
    }
    if (tls__key_usage(cert) == KEY_USAGE_MALFORMED) {
        return X509_V_ERR_INVALID_EXTENSION;
    }
    return are_names_valid(cert, false) ? X509_V_OK : X509_V_ERR_UNSUPPORTED_NAME_SYNTAX;
}

/* ---- a chain --------------------------------------------------------------------------------- */

/* Checks the certificate at `depth` (0 is the leaf), and applies its name constraints to the certificates below it. */
static int check_certificate(const STACK_OF(X509) * chain, int depth, bool is_client)
{
    X509 *cert = sk_X509_value(chain, depth);
    bool is_anchor = depth == sk_X509_num(chain) - 1;
    if (!tls__allows_purpose(cert, is_client)) {
        return X509_V_ERR_INVALID_PURPOSE;
    }
    if (depth > 0 && !may_sign(cert)) {
        return X509_V_ERR_INVALID_CA;
    }
    if (!is_supported_key(X509_get0_pubkey(cert)) ||
        (!is_anchor && !is_supported_signature(cert))) {
        return X509_V_ERR_UNSUPPORTED_SIGNATURE_ALGORITHM;
    }
    int syntax = tls__check_syntax(cert);
    if (syntax != X509_V_OK) {
        return syntax;
    }
    bool has_constraints = constrained_types(cert) != 0;
    for (int i = 0; i < depth; i++) {
        if (has_constraints && !are_names_valid(sk_X509_value(chain, i), true)) {
            return X509_V_ERR_UNSUPPORTED_NAME_SYNTAX;
        }
        if (has_excluded_name(sk_X509_value(chain, i), cert)) {
            return X509_V_ERR_EXCLUDED_VIOLATION;
        }
    }
    return check_extensions(cert);
}

int tls__check_rules(const STACK_OF(X509) * chain, bool is_client)
{
    int error = X509_V_OK;
    for (int i = 0; i < sk_X509_num(chain) && error == X509_V_OK; i++) {
        error = check_certificate(chain, i, is_client);
    }
    return error;
}

const char *tls__find_caveat(X509 *cert, bool is_own)
{
    const EVP_PKEY *key = X509_get0_pubkey(cert);
    if ((constrained_types(cert) & ~(1u << GEN_DNS | 1u << GEN_IPADD)) != 0) {
        return "it has name constraints on directory names, email addresses or URIs, which are "
               "enforced "
               "more strictly than by upstream etcd";
    }
    if (X509_get_ext_by_NID(cert, NID_proxyCertInfo, -1) >= 0 ||
        X509_get_ext_by_NID(cert, NID_sbgp_ipAddrBlock, -1) >= 0) {
        return "the certificate has proxyCertInfo or an RFC 3779 address block, which upstream "
               "etcd ignores";
    }
    if (is_own && key != NULL && EVP_PKEY_is_a(key, "EC") &&
        (X509_get_key_usage(cert) & KU_DIGITAL_SIGNATURE) == 0) {
        return "the certificate has an ECDSA key without the key usage digitalSignature, so it "
               "works only with "
               "TLS 1.3";
    }
    return NULL;
}
