/* Certificates for --auto-tls and --peer-auto-tls, as etcd's transport.SelfCert makes them. */
#include "base/mem.h"
#include "net/tls/tls_priv.h"

#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdio.h>

#define SERIAL_LEN 16

/* Appends a subject alternative name for "[::1]:2379", "host:2379" or a bare host, without port and brackets. */
static void add_name(struct buf *names, const char *text)
{
    char host[256];
    const char *from = text[0] == '[' ? text + 1 : text;
    snprintf(host, sizeof(host), "%s", from);
    char *end = text[0] == '[' ? strchr(host, ']') : strrchr(host, ':');
    if (end != NULL && !tls__is_address(text)) {
        *end = 0;
    }
    if (host[0] != 0) {
        buf_printf(names, "%s%s:%s", names->len == 0 ? "" : ",",
                   tls__is_address(host) ? "IP" : "DNS", host);
    }
}

static void add_extension(X509 *cert, int kind, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx_nodb(&context);
    X509V3_set_ctx(&context, cert, cert, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, kind, value);
    if (extension != NULL) {
        X509_add_ext(cert, extension, -1);
        X509_EXTENSION_free(extension);
    }
}

static X509 *make_certificate(EVP_PKEY *key, const char *names, unsigned years, wall_ns now)
{
    X509 *cert = X509_new();
    X509_NAME *name = X509_NAME_new();
    uint8_t serial[SERIAL_LEN];
    time_t from = (time_t)(now / (wall_ns)NS_PER_SEC);
    RAND_bytes(serial, sizeof(serial));
    serial[0] &= 0x7f; /* positive */
    BIGNUM *number = BN_bin2bn(serial, sizeof(serial), NULL);
    BN_to_ASN1_INTEGER(number, X509_get_serialNumber(cert));
    BN_free(number);
    X509_set_version(cert, X509_VERSION_3);
    X509_time_adj_ex(X509_getm_notBefore(cert), 0, 0, &from);
    X509_time_adj_ex(X509_getm_notAfter(cert), (int)years * 365, 0, &from);
    X509_NAME_add_entry_by_txt(name, "O", MBSTRING_ASC, (const unsigned char *)"etcd", -1, -1, 0);
    X509_set_subject_name(cert, name);
    X509_set_issuer_name(cert, name);
    X509_NAME_free(name);
    X509_set_pubkey(cert, key);
    add_extension(cert, NID_basic_constraints, "critical,CA:FALSE");
    add_extension(cert, NID_key_usage, "critical,digitalSignature,keyEncipherment");
    add_extension(cert, NID_ext_key_usage, "serverAuth,clientAuth");
    if (names[0] != 0) {
        add_extension(cert, NID_subject_alt_name, names);
    }
    X509_sign(cert, key, EVP_sha256());
    return cert;
}

static FALLIBLE write_pem(struct disk *disk, const char *path, BIO *pem, struct errbuf *why)
{
    char *data = NULL;
    long len = BIO_get_mem_data(pem, &data);
    return disk_write_file(disk, path, slice_of(data, (size_t)len), why);
}

FALLIBLE tls_self_signed(struct disk *disk, const char *dir, const struct tls_names *hosts,
                         unsigned years, wall_ns now, struct errbuf *why)
{
    char *cert_path = mem_printf("%s/cert.pem", dir);
    char *key_path = mem_printf("%s/key.pem", dir);
    struct buf names = {0};
    enum err err = ERR_OK;
    if (!disk_exists(disk, cert_path) || !disk_exists(disk, key_path)) {
        for (size_t i = 0; i < hosts->count; i++) {
            add_name(&names, hosts->items[i]);
        }
        EVP_PKEY *key = EVP_EC_gen("P-256");
        X509 *cert = make_certificate(key, buf_cstr(&names), years, now);
        BIO *cert_pem = BIO_new(BIO_s_mem());
        BIO *key_pem = BIO_new(BIO_s_mem());
        PEM_write_bio_X509(cert_pem, cert);
        PEM_write_bio_PrivateKey(key_pem, key, NULL, NULL, 0, NULL, NULL);
        err = disk_mkdir_all(disk, dir, 0700, why);
        err = err == ERR_OK ? write_pem(disk, key_path, key_pem, why) : err;
        err = err == ERR_OK ? write_pem(disk, cert_path, cert_pem, why) : err;
        BIO_free(cert_pem);
        BIO_free(key_pem);
        X509_free(cert);
        EVP_PKEY_free(key);
    }
    buf_fini(&names);
    mem_free(cert_path);
    mem_free(key_path);
    return err;
}
