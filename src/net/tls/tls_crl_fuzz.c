/* CRL files of any bytes, with one known list in them.
 *
 * Input: a byte whose low bit chooses PEM or DER for the known list, the bytes before that list, the byte 0xfe, and the
 * bytes after it.
 *
 * Property: the file is rejected with a message, or the certificate that the known list revokes is revoked. No damage
 * around a list makes the parser drop it silently. */
#include "net/tls/tls_priv.h"

#include <openssl/err.h>
#include <openssl/pem.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct known {
    X509 *cert;
    struct buf pem;
    struct buf der;
};

static void append_bio(BIO *bio, struct buf *out)
{
    char *bytes = NULL;
    long len = BIO_get_mem_data(bio, &bytes);
    buf_append(out, bytes, (size_t)len);
    (void)BIO_reset(bio);
}

/* It is made once, and kept until the process exits. */
static const struct known *get_known(void)
{
    static const uint8_t secret[32] = {1};
    static struct known known;
    if (known.cert != NULL) {
        return &known;
    }
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, secret, sizeof(secret));
    X509_NAME *issuer = X509_NAME_new();
    X509_CRL *list = X509_CRL_new();
    X509_REVOKED *revoked = X509_REVOKED_new();
    ASN1_TIME *time = ASN1_TIME_set(NULL, 1600000000);
    BIO *bio = BIO_new(BIO_s_mem());
    known.cert = X509_new();
    X509_NAME_add_entry_by_txt(issuer, "CN", MBSTRING_ASC, (const uint8_t *)"ca", -1, -1, 0);
    X509_set_issuer_name(known.cert, issuer);
    ASN1_INTEGER_set(X509_get_serialNumber(known.cert), 7);
    X509_REVOKED_set_serialNumber(revoked, X509_get_serialNumber(known.cert));
    X509_REVOKED_set_revocationDate(revoked, time);
    X509_CRL_set_issuer_name(list, issuer);
    X509_CRL_set1_lastUpdate(list, time);
    X509_CRL_add0_revoked(list, revoked);
    ASSERT(X509_CRL_sign(list, key, NULL) > 0);
    PEM_write_bio_X509_CRL(bio, list);
    append_bio(bio, &known.pem);
    i2d_X509_CRL_bio(bio, list);
    append_bio(bio, &known.der);
    BIO_free(bio);
    ASN1_TIME_free(time);
    X509_CRL_free(list);
    X509_NAME_free(issuer);
    EVP_PKEY_free(key);
    return &known;
}

/* A preceding DER list may claim the known one as part of a field, such as its signature. */
static bool is_inside_another(X509_STORE *store)
{
    STACK_OF(X509_OBJECT) *objects = tls__store_objects(store);
    bool is_inside = false;
    for (int i = 0; i < sk_X509_OBJECT_num(objects) && !is_inside; i++) {
        uint8_t *der = NULL;
        int len = i2d_X509_CRL(X509_OBJECT_get0_X509_CRL(sk_X509_OBJECT_value(objects, i)), &der);
        /* The other list may end anywhere in this one. */
        is_inside = len > 0 && (memmem(der, (size_t)len, "\n-", 2) != NULL ||
                                memmem(der, (size_t)len, "\n0", 2) != NULL || der[len - 1] == '\n');
        OPENSSL_free(der);
    }
    tls__release_objects(objects);
    return is_inside;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const struct known *known = get_known();
    struct slice before;
    struct slice after = slice_split(slice_of(data + 1, size - 1), (char)0xfe, &before);
    struct buf file = {0};
    struct errbuf why = {""};
    buf_append_slice(&file, before);
    buf_append_byte(&file, '\n');
    buf_append_slice(&file, buf_slice((data[0] & 1) == 0 ? &known->pem : &known->der));
    buf_append_slice(&file, after);
    X509_STORE *store = X509_STORE_new();
    if (tls__add_crls(store, buf_slice(&file), "crl", &why) == ERR_OK) {
        ASSERT(tls__is_revoked(store, known->cert) || is_inside_another(store));
    } else {
        ASSERT(why.text[0] != 0);
        ASSERT(before.len + after.len > 0);
    }
    X509_STORE_free(store);
    ERR_clear_error();
    buf_fini(&file);
    return 0;
}
