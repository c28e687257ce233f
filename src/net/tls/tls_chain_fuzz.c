/* Small PKIs of any shape, with loops, cross-signatures and CAs of the same name, against a model of Go's search.
 *
 * Input: up to 5 certificates, the leaf first. Each has two bytes (struct spec), and then an extension of any bytes:
 * its kind, its length, and its value.
 *
 * Properties: a chain is found only if the model finds one, and always then if no certificate has such an extension; a
 * rejection has a reason, and leaves no error for the handshake to report. */
#include "net/tls/tls_priv.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* With more, the search could reach its limit of candidates, which the model does not have. */
#define CERTS_MAX 5
#define KEYS 4

struct spec {
    unsigned subject, issuer, key, signer; /* two bits each */
    bool is_trusted, is_ca, is_expired, is_for_servers_only, is_sent;
    int path_len; /* -1: any */
    int extension;
    bool is_critical;
    struct slice value;
};

struct pki {
    struct spec specs[CERTS_MAX];
    size_t count;
    size_t path[CERTS_MAX + 1];
};

static bool read_spec(struct reader *in, struct spec *out)
{
    static const int extensions[] = {
        NID_subject_alt_name,       NID_name_constraints,       NID_key_usage,
        NID_certificate_policies,   NID_policy_constraints,     NID_authority_key_identifier,
        NID_subject_key_identifier, NID_crl_distribution_points};
    unsigned names = reader_u8(in);
    unsigned flags = reader_u8(in);
    unsigned kind = reader_u8(in);
    *out = (struct spec){.subject = names & 3,
                         .issuer = names >> 2 & 3,
                         .key = names >> 4 & 3,
                         .signer = names >> 6,
                         .is_trusted = (flags & 1) != 0,
                         .is_ca = (flags & 2) != 0,
                         .is_sent = (flags & 4) != 0,
                         .is_expired = (flags & 8) != 0,
                         .is_for_servers_only = (flags & 16) != 0,
                         .path_len = (flags & 2) != 0 ? (int)(flags >> 5 & 3) - 1 : -1,
                         .extension = extensions[kind % ARRAY_LEN(extensions)],
                         .is_critical = kind >= 128,
                         .value = reader_bytes(in, reader_u8(in))};
    return in->err == ERR_OK;
}

/* ---- the model ------------------------------------------------------------------------------- */

static bool is_usable(const struct spec *spec)
{
    return !spec->is_expired && !spec->is_for_servers_only;
}

/* `depth` certificates are in the path. */
static bool model_extends(struct pki *pki, size_t depth)
{
    const struct spec *child = &pki->specs[pki->path[depth - 1]];
    for (size_t i = 0; i < pki->count; i++) {
        const struct spec *ca = &pki->specs[i];
        bool fits = ca->subject == child->issuer && ca->key == child->signer && ca->is_ca &&
                    is_usable(ca) && (ca->path_len < 0 || (size_t)ca->path_len >= depth - 1);
        for (size_t k = 0; k < depth; k++) {
            const struct spec *other = &pki->specs[pki->path[k]];
            /* Alternative names may distinguish two certificates. */
            fits &= other != ca && (other->subject != ca->subject || other->key != ca->key ||
                                    other->value.len > 0 || ca->value.len > 0);
        }
        pki->path[depth] = i;
        if (fits && (ca->is_trusted || (ca->is_sent && model_extends(pki, depth + 1)))) {
            return true;
        }
    }
    return false;
}

static bool model_accepts(struct pki *pki)
{
    pki->path[0] = 0;
    return is_usable(&pki->specs[0]) && (pki->specs[0].is_trusted || model_extends(pki, 1));
}

/* ---- certificates ---------------------------------------------------------------------------- */

/* The keys are made once, and kept until the process exits. */
static EVP_PKEY *get_key(unsigned number)
{
    static EVP_PKEY *keys[KEYS];
    const uint8_t secret[32] = {(uint8_t)number};
    if (keys[number] == NULL) {
        keys[number] = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, secret, sizeof(secret));
    }
    return keys[number];
}

static void set_name(X509 *cert, typeof(X509_set_subject_name) *set, unsigned number)
{
    X509_NAME *name = X509_NAME_new();
    const uint8_t text[] = {(uint8_t)('a' + number), 0};
    X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, text, -1, -1, 0);
    set(cert, name);
    X509_NAME_free(name);
}

static void add_extension(X509 *cert, int nid, bool is_critical, struct slice value)
{
    ASN1_OCTET_STRING *bytes = ASN1_OCTET_STRING_new();
    ASN1_OCTET_STRING_set(bytes, value.data, (int)value.len);
    X509_EXTENSION *extension = X509_EXTENSION_create_by_NID(NULL, nid, is_critical, bytes);
    X509_add_ext(cert, extension, -1);
    X509_EXTENSION_free(extension);
    ASN1_OCTET_STRING_free(bytes);
}

static X509 *make_certificate(const struct spec *spec, size_t serial)
{
    const uint8_t limited_ca[] = {0x30, 6, 1, 1, 0xff, 2, 1, (uint8_t)spec->path_len};
    X509 *cert = X509_new();
    X509_set_version(cert, X509_VERSION_3);
    ASN1_INTEGER_set(X509_get_serialNumber(cert), (long)serial);
    set_name(cert, X509_set_subject_name, spec->subject);
    set_name(cert, X509_set_issuer_name, spec->issuer);
    ASN1_TIME_set_string(X509_getm_notBefore(cert), "000101000000Z");
    ASN1_TIME_set_string(X509_getm_notAfter(cert),
                         spec->is_expired ? "010101000000Z" : "99991231235959Z");
    X509_set_pubkey(cert, get_key(spec->key));
    add_extension(cert, NID_basic_constraints, true,
                  !spec->is_ca         ? SLICE("\x30\x00")
                  : spec->path_len < 0 ? SLICE("\x30\x03\x01\x01\xff")
                                       : slice_of(limited_ca, sizeof(limited_ca)));
    if (spec->is_for_servers_only) {
        add_extension(cert, NID_ext_key_usage, false,
                      SLICE("\x30\x0a\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x01"));
    }
    if (spec->value.len > 0 && spec->extension == NID_policy_constraints) {
        /* OpenSSL 3.0 leaks the constraints of a certificate without policies. */
        add_extension(cert, NID_certificate_policies, false,
                      SLICE("\x30\x08\x30\x06\x06\x04\x55\x1d\x20\x00"));
    }
    if (spec->value.len > 0) {
        add_extension(cert, spec->extension, spec->is_critical, spec->value);
    }
    ASSERT(X509_sign(cert, get_key(spec->signer), NULL) > 0);
    /* As it comes from the network. */
    uint8_t *der = NULL;
    int len = i2d_X509(cert, &der);
    X509_free(cert);
    cert = tls__parse_certificate(slice_of(der, (size_t)len));
    ASSERT(cert != NULL);
    OPENSSL_free(der);
    return cert;
}

static bool finds_chain(const struct pki *pki)
{
    X509_STORE *store = X509_STORE_new();
    X509_STORE_CTX *handshake = X509_STORE_CTX_new();
    STACK_OF(X509) *sent = sk_X509_new_null();
    struct tls_validity validity = {0};
    for (size_t i = 0; i < pki->count; i++) {
        const struct spec *spec = &pki->specs[i];
        X509 *cert = make_certificate(spec, i + 1);
        if (spec->is_trusted) {
            X509_STORE_add_cert(store, cert);
        }
        if (i == 0 || spec->is_sent) {
            sk_X509_push(sent, cert);
        } else {
            X509_free(cert);
        }
    }
    ASSERT(X509_STORE_CTX_init(handshake, store, sk_X509_value(sent, 0), sent) == 1);
    ERR_clear_error();
    bool is_found = tls__find_chain(handshake, true, &validity);
    ASSERT(is_found == (X509_STORE_CTX_get_error(handshake) == X509_V_OK));
    ASSERT(is_found == (validity.begins < validity.ends));
    ASSERT(ERR_peek_error() == 0);
    X509_STORE_CTX_free(handshake);
    X509_STORE_free(store);
    sk_X509_pop_free(sent, X509_free);
    return is_found;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct pki pki = {0};
    struct reader in = reader_init(slice_of(data, size));
    bool is_modeled = true;
    while (pki.count < CERTS_MAX && read_spec(&in, &pki.specs[pki.count])) {
        is_modeled &= pki.specs[pki.count++].value.len == 0;
    }
    if (pki.count > 0) {
        bool is_found = finds_chain(&pki);
        bool is_expected = model_accepts(&pki);
        ASSERT(!is_found || is_expected);
        ASSERT(is_found || !is_expected || !is_modeled);
    }
    return 0;
}
