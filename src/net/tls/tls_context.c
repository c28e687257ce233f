/* Builds an SSL_CTX from the certificate files, and verifies peers' certificates by upstream etcd's rules.
 *
 * tls__load() builds the context, at the start and after each change of the files (tls_reload.c); `tls->context` is
 * NULL during the first load only. In a handshake, OpenSSL calls verify_peer(), which checks in order: the chain, a
 * server's host name, the allowed names, a client's address, and revocation.
 *
 * Source: etcd's client/pkg/transport: TLSInfo.baseConfig, ServerConfig, tlsListener.acceptLoop (names and
 * addresses of certificates). */
#include "base/mem.h"
#include "net/tls/tls_priv.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

static bool has_text(const char *text)
{
    return text != NULL && text[0] != 0;
}

/* ---- parsing the files ----------------------------------------------------------------------- */

/* Returns false without a log, and during a reload in libetcdclient: that library logs only on the loop thread, and
 * reloads are parsed on the pool. */
static bool may_log(const struct tls *tls)
{
    return tls->options.log != NULL && (!tls->options.is_embedded || tls->context == NULL);
}

/* Warns if the certificate may fail here although it works with upstream etcd. `is_own` marks our leaf certificate. */
static void warn_of_caveat(const struct tls *tls, X509 *cert, const char *path, bool is_own)
{
    const char *caveat = tls__find_caveat(cert, is_own);
    char subject[256];
    if (caveat != NULL && may_log(tls)) {
        X509_NAME_oneline(X509_get_subject_name(cert), subject, sizeof(subject));
        LOG_WARN(tls->options.log,
                 "a configured certificate is validated more strictly than by upstream etcd, so "
                 "TLS handshakes may fail",
                 log_str("path", path), log_str("subject", subject), log_str("reason", caveat));
    }
}

/* Returns the next certificate, or NULL. A CA file may use any label, as in upstream etcd. */
static X509 *next_certificate(const struct tls *tls, enum tls_file file, struct slice *rest)
{
    struct buf der = {0};
    struct slice label;
    X509 *cert = NULL;
    while (cert == NULL && tls__pem_next(rest, &label, &der)) {
        bool is_labeled =
            slice_eq_str(label, "CERTIFICATE") || slice_eq_str(label, "X509 CERTIFICATE");
        cert = is_labeled || file == TLS_FILE_CA ? tls__parse_certificate(buf_slice(&der)) : NULL;
        if (cert == NULL && is_labeled && may_log(tls)) {
            LOG_WARN(tls->options.log, "skipping a malformed certificate",
                     log_str("path",
                             file == TLS_FILE_CA ? tls->options.ca_file : tls->options.cert_file));
        }
    }
    buf_fini(&der);
    return cert;
}

/* Returns ERR_INVALID if the certificate has a common name. */
static FALLIBLE check_no_common_name(X509 *cert, const char *path, struct errbuf *why)
{
    struct buf name = {0};
    enum err err = ERR_OK;
    /* tls__common_name() fails both without a name and for a malformed one, and only the latter is an error. */
    if (!tls__common_name(cert, &name) || name.len > 0) {
        bool has_any =
            X509_NAME_get_index_by_NID(X509_get_subject_name(cert), NID_commonName, -1) >= 0;
        err = has_any ? errf(why, ERR_INVALID, "cert has non empty Common Name (%.200s): %s",
                             buf_cstr(&name), path)
                      : ERR_OK;
    }
    buf_fini(&name);
    return err;
}

static FALLIBLE use_certificate(SSL_CTX *context, const struct tls *tls, struct errbuf *why)
{
    const struct tls_options *options = &tls->options;
    struct slice certs = buf_slice(&tls->files[TLS_FILE_CERT]);
    X509 *cert = next_certificate(tls, TLS_FILE_CERT, &certs);
    EVP_PKEY *key = tls__pem_key(buf_slice(&tls->files[TLS_FILE_KEY]));
    enum err err = ERR_OK;
    if (cert == NULL) {
        err = errf(why, ERR_INVALID, "%s: tls: failed to find any PEM data in certificate input",
                   options->cert_file);
    } else if (key == NULL) {
        err = errf(why, ERR_INVALID, "%s: tls: failed to find any PEM data in key input",
                   options->key_file);
    } else if (options->is_nameless &&
               check_no_common_name(cert, options->cert_file, why) != ERR_OK) {
        err = ERR_INVALID;
    } else if (X509_check_private_key(cert, key) != 1) {
        /* OpenSSL would accept a key of another type than the certificate's, as the key of a second certificate. */
        err = errf(why, ERR_INVALID, "%s: tls: private key does not match public key",
                   options->key_file);
    } else if (SSL_CTX_use_certificate(context, cert) != 1 ||
               SSL_CTX_use_PrivateKey(context, key) != 1) {
        err = errf(why, ERR_INVALID, "%s: the certificate cannot be used: %s", options->cert_file,
                   ERR_reason_error_string(ERR_peek_last_error()));
    } else {
        warn_of_caveat(tls, cert, options->cert_file, true);
    }
    X509_free(cert);
    /* The remaining certificates are its chain of intermediate CAs. */
    while (err == ERR_OK && (cert = next_certificate(tls, TLS_FILE_CERT, &certs)) != NULL) {
        warn_of_caveat(tls, cert, options->cert_file, false);
        SSL_CTX_add1_chain_cert(context, cert);
        X509_free(cert);
    }
    EVP_PKEY_free(key);
    return err;
}

static void warn_of_ca_file(const struct tls *tls, const char *message)
{
    const struct tls_options *options = &tls->options;
    if (may_log(tls) && (options->is_server || has_text(options->ca_flag))) {
        LOG_WARN(
            options->log, message,
            log_str("setting", has_text(options->ca_flag) ? options->ca_flag : "--trusted-ca-file"),
            log_str("path", options->ca_file));
    }
}

/* Decides whether a CA file without a certificate is an error or only a warning:
 *
 *   on a reload    an error if the file has changed, because it may be half written; the current CAs stay in use
 *   at the start   an error with needs_ca (unless trusts_any), or for a server whose file has other PEM blocks
 *
 * Compatibility: upstream refuses PEM blocks other than certificates, but starts with a file that has no block. */
static FALLIBLE check_ca_without_certificate(const struct tls *tls, struct errbuf *why)
{
    const struct tls_options *options = &tls->options;
    struct slice text = buf_slice(&tls->files[TLS_FILE_CA]);
    struct slice label;
    struct buf der = {0};
    bool has_block = tls__pem_next(&text, &label, &der);
    buf_fini(&der);
    if (tls->context != NULL
            ? tls->is_ca_changed
            : (options->needs_ca && !options->trusts_any) || (has_block && options->is_server)) {
        return errf(why, ERR_INVALID, "%s: the file contains no certificate", options->ca_file);
    }
    warn_of_ca_file(
        tls,
        "the CA file contains no certificate in PEM format, so no certificate can be verified");
    return ERR_OK;
}

static FALLIBLE use_ca_file(SSL_CTX *context, const struct tls *tls, struct errbuf *why)
{
    size_t count = 0;
    bool has_issuer = false;
    X509_STORE *store = SSL_CTX_get_cert_store(context);
    struct slice certs = buf_slice(&tls->files[TLS_FILE_CA]);
    X509 *cert = NULL;
    while ((cert = next_certificate(tls, TLS_FILE_CA, &certs)) != NULL) {
        count++;
        warn_of_caveat(tls, cert, tls->options.ca_file, false);
        /* OpenSSL decodes the extensions on first use. Doing that now keeps concurrent handshakes from
         * writing to the shared certificate. Verification reports an invalid extension later. */
        if (X509_check_purpose(cert, -1, 0) != 1) {
            ERR_clear_error();
        }
        /* A CA or a self-issued certificate can verify others. */
        has_issuer = has_issuer || X509_check_ca(cert) != 0 ||
                     (X509_get_extension_flags(cert) & EXFLAG_SI) != 0;
        X509_STORE_add_cert(store, cert);
        if (tls->options.is_server) {
            SSL_CTX_add_client_CA(context, cert); /* lets a client choose among its certificates */
        }
        X509_free(cert);
    }
    if (count > 0 && !has_issuer) {
        warn_of_ca_file(
            tls,
            "the CA file contains only leaf certificates, so no other certificate can be verified");
    }
    return count > 0 ? ERR_OK : check_ca_without_certificate(tls, why);
}

/* ---- verifying a peer's certificate ---------------------------------------------------------- */

static bool has_common_name(X509 *cert, const struct tls_names *allowed)
{
    struct buf name = {0};
    bool has = false;
    if (tls__common_name(cert, &name)) {
        for (size_t i = 0; i < allowed->count && !has; i++) {
            has = slice_eq_str(buf_slice(&name), allowed->items[i]);
        }
    }
    buf_fini(&name);
    return has;
}

static bool matches_any_host(X509 *cert, const struct tls_names *hosts)
{
    for (size_t i = 0; i < hosts->count; i++) {
        if (tls__matches_host(cert, hosts->items[i])) {
            return true;
        }
    }
    return false;
}

void tls__host_of(const char *address, char *out, size_t cap)
{
    const char *end = strrchr(address, ':');
    const char *from = address[0] == '[' ? address + 1 : address;
    size_t len = end == NULL ? strlen(from) : (size_t)(end - from);
    len -= len > 0 && from[len - 1] == ']' ? 1 : 0;
    len = len < cap ? len : cap - 1;
    memcpy(out, from, len);
    out[len] = 0;
}

/* Checks that the certificate matches the peer's address. A certificate without IP or DNS names matches any. If
 * only its DNS names can match, they are stored in peer->unverified_names and the result is true: tls_sock.c
 * resolves them after the handshake. */
static bool check_origin(X509 *cert, struct tls_peer *peer)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    char host[160];
    size_t name_count = 0;
    tls__host_of(peer->address, host, sizeof(host));
    /* IP addresses come first, so that a cluster that is configured with them does not depend on DNS. */
    bool fits = tls__is_address(host) && tls__matches_host(cert, host);
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && !fits; i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type == GEN_IPADD) {
            name_count++;
        } else if (name->type == GEN_DNS) {
            const char *text = (const char *)ASN1_STRING_get0_data(name->d.dNSName);
            name_count++;
            size_t len = (size_t)ASN1_STRING_length(name->d.dNSName);
            if (tls__is_address(host) && len > 0 && memchr(text, 0, len) == NULL) {
                buf_append(&peer->unverified_names, text, len);
                buf_append_byte(&peer->unverified_names, 0);
            }
        }
    }
    GENERAL_NAMES_free(names);
    return fits || name_count == 0 || peer->unverified_names.len > 0;
}

/* Checks the allowed names, the peer's address and revocation, after the chain has been verified. */
static FALLIBLE check_peer(X509_STORE_CTX *store, struct tls_peer *peer)
{
    const struct tls_options *options = &peer->tls->options;
    X509 *cert = X509_STORE_CTX_get0_cert(store);
    STACK_OF(X509) *chain = X509_STORE_CTX_get0_untrusted(store);
    if (options->allowed_cns.count > 0 && !has_common_name(cert, &options->allowed_cns)) {
        return errf(&peer->why, ERR_PERM, "client certificate authentication failed");
    }
    if (options->allowed_hosts.count > 0 && !matches_any_host(cert, &options->allowed_hosts)) {
        return errf(&peer->why, ERR_PERM, "client certificate authentication failed");
    }
    if (options->checks_origin && !check_origin(cert, peer)) {
        return errf(&peer->why, ERR_PERM, TLS_WRONG_ORIGIN, peer->address);
    }
    for (int i = 0; i < sk_X509_num(chain); i++) {
        if (tls__is_revoked(X509_STORE_CTX_get0_store(store), sk_X509_value(chain, i))) {
            BIGNUM *serial =
                ASN1_INTEGER_to_BN(X509_get_serialNumber(sk_X509_value(chain, i)), NULL);
            char *text = BN_bn2hex(serial);
            errf(&peer->why, ERR_PERM, "transport: certificate serial %s revoked", text);
            OPENSSL_free(text);
            BN_free(serial);
            return ERR_PERM;
        }
    }
    return ERR_OK;
}

/* OpenSSL's callback, which replaces its own verification. Returns 1 to accept the peer. */
static int verify_peer(X509_STORE_CTX *store, void *)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_peer *peer = SSL_get_app_data(ssl);
    if (peer->tls->options.trusts_any) {
        X509_STORE_CTX_set_error(store, X509_V_OK);
        return 1;
    }
    if (!tls__verify_chain(store, peer)) {
        return 0;
    }
    if (peer->name != NULL && !tls__matches_host(X509_STORE_CTX_get0_cert(store), peer->name)) {
        X509_STORE_CTX_set_error(store, X509_V_ERR_HOSTNAME_MISMATCH);
        return 0;
    }
    if (check_peer(store, peer) != ERR_OK) {
        X509_STORE_CTX_set_error(store, X509_V_ERR_CERT_REJECTED); /* alert "bad certificate" */
        return 0;
    }
    return 1;
}

/* ---- why a handshake failed ------------------------------------------------------------------ */

static void reason_of_alert(int alert, struct errbuf *out)
{
    static const struct {
        int alert;
        const char *text;
    } known[] = {
        {SSL_AD_BAD_CERTIFICATE, "bad certificate"},
        {SSL_AD_UNKNOWN_CA, "unknown certificate authority"},
        {SSL_AD_CERTIFICATE_EXPIRED, "expired certificate"},
        {SSL_AD_CERTIFICATE_REQUIRED, "certificate required"},
        {SSL_AD_HANDSHAKE_FAILURE, "handshake failure"},
        {SSL_AD_PROTOCOL_VERSION, "protocol version not supported"},
    };
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        if (known[i].alert == alert) {
            errf(out, ERR_INVALID, "remote error: tls: %s", known[i].text);
            return;
        }
    }
    errf(out, ERR_INVALID, "remote error: tls: %s", SSL_alert_desc_string_long(alert));
}

static const char *reason_of_chain(long result)
{
    switch (result) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return "x509: certificate has expired or is not yet valid";
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        return "x509: certificate is not valid for the requested address";
    case TLS_ERR_NEGATIVE_SERIAL:
        return "x509: negative serial number";
    case X509_V_ERR_INVALID_PURPOSE:
        return "x509: certificate specifies an incompatible key usage";
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
        return "x509: certificate signed by unknown authority";
    default:
        return X509_verify_cert_error_string(result);
    }
}

void tls__reason(SSL *ssl, const struct tls_peer *peer, struct errbuf *out)
{
    unsigned long code = ERR_peek_error();
    int reason = ERR_GET_REASON(code);
    long chain = SSL_get_verify_result(ssl);
    if (peer->why.text[0] != 0) {
        errf(out, ERR_PERM, "%s", peer->why.text);
    } else if (chain != X509_V_OK && reason == SSL_R_CERTIFICATE_VERIFY_FAILED) {
        errf(out, ERR_PERM, "tls: failed to verify certificate: %s", reason_of_chain(chain));
    } else if (reason == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE) {
        errf(out, ERR_PERM, "tls: client didn't provide a certificate");
    } else if (reason == SSL_R_WRONG_VERSION_NUMBER || reason == SSL_R_HTTP_REQUEST ||
               reason == SSL_R_HTTPS_PROXY_REQUEST || reason == SSL_R_UNEXPECTED_MESSAGE ||
               reason == SSL_R_PACKET_LENGTH_TOO_LONG) {
        errf(out, ERR_INVALID, "tls: first record does not look like a TLS handshake");
    } else if (reason >= SSL_AD_REASON_OFFSET && reason < SSL_AD_REASON_OFFSET + 256) {
        reason_of_alert(reason - SSL_AD_REASON_OFFSET, out);
    } else {
        const char *text = ERR_reason_error_string(code);
        errf(out, ERR_INVALID, "tls: %s", text == NULL ? "the handshake failed" : text);
    }
}

/* ---- the context ----------------------------------------------------------------------------- */

static int version_of(const char *name, int otherwise)
{
    return !has_text(name)               ? otherwise
           : strcmp(name, "TLS1.3") == 0 ? TLS1_3_VERSION
                                         : TLS1_2_VERSION;
}

static bool is_weak(const SSL_CIPHER *cipher)
{
    return SSL_CIPHER_get_digest_nid(cipher) == NID_sha1 ||
           SSL_CIPHER_get_kx_nid(cipher) == NID_kx_rsa;
}

/* Removes from the system's default cipher suites those that only very old clients need: CBC, 3DES and RC4 with
 * SHA-1, and RSA key exchange, which has no forward secrecy. TLS 1.3 suites are configured separately. */
static void drop_weak_ciphers(SSL_CTX *context)
{
    struct buf list = {0};
    STACK_OF(SSL_CIPHER) *ciphers = SSL_CTX_get_ciphers(context);
    for (int i = 0; i < sk_SSL_CIPHER_num(ciphers); i++) {
        const SSL_CIPHER *cipher = sk_SSL_CIPHER_value(ciphers, i);
        if (strcmp(SSL_CIPHER_get_version(cipher), "TLSv1.3") != 0 && !is_weak(cipher)) {
            buf_append_str(&list, list.len == 0 ? "" : ":");
            buf_append_str(&list, SSL_CIPHER_get_name(cipher));
        }
    }
    if (list.len > 0) {
        SSL_CTX_set_cipher_list(context, buf_cstr(&list));
    }
    buf_fini(&list);
}

/* The names are Go's: the IANA names, and two aliases without the suffix _SHA256. Suites that OpenSSL lacks are
 * skipped, as long as one remains. */
static FALLIBLE use_ciphers(SSL_CTX *context, const struct tls_names *names, struct errbuf *why)
{
    struct buf list = {0};
    for (size_t i = 0; i < names->count; i++) {
        struct buf full = {0};
        buf_append_str(&full, names->items[i]);
        const char *name = OPENSSL_cipher_name(buf_cstr(&full));
        if (strcmp(name, "(NONE)") == 0) {
            buf_append_str(&full, "_SHA256");
            name = OPENSSL_cipher_name(buf_cstr(&full));
        }
        if (strcmp(name, "(NONE)") != 0) {
            buf_append_str(&list, list.len == 0 ? "" : ":");
            buf_append_str(&list, name);
        }
        buf_fini(&full);
    }
    bool is_set = SSL_CTX_set_cipher_list(context, buf_cstr(&list)) == 1;
    buf_fini(&list);
    return is_set
               ? ERR_OK
               : errf(why, ERR_INVALID, "tls: none of the configured cipher suites is supported");
}

/* Selects the ALPN protocol, as in a Go server that offers only h2: h2 is chosen whenever the client offers it, and
 * a client that offers only http/1.1 is treated as if it had not used ALPN. */
static int choose_protocol(SSL *, const unsigned char **out, unsigned char *out_len,
                           const unsigned char *in, unsigned in_len, void *)
{
    static const unsigned char h2[] = "\x02h2";
    static const unsigned char http1[] = "\x08http/1.1";
    unsigned char *chosen = NULL;
    if (SSL_select_next_proto(&chosen, out_len, h2, sizeof(h2) - 1, in, in_len) ==
        OPENSSL_NPN_NEGOTIATED) {
        *out = chosen;
        return SSL_TLSEXT_ERR_OK;
    }
    return SSL_select_next_proto(&chosen, out_len, http1, sizeof(http1) - 1, in, in_len) ==
                   OPENSSL_NPN_NEGOTIATED
               ? SSL_TLSEXT_ERR_NOACK
               : SSL_TLSEXT_ERR_ALERT_FATAL;
}

/* Go's key exchange groups, followed by OpenSSL's other ones. As in Go, a post-quantum hybrid wins even at the cost
 * of a round trip, and a client sends key shares (*) for two groups. OpenSSL has the hybrid groups and this syntax
 * since 3.5. The version is that of the loaded library, which may be newer than the headers. */
static bool set_groups(SSL_CTX *context)
{
    char groups[] = "?*X25519MLKEM768:?SecP256r1MLKEM768:?SecP384r1MLKEM1024/"
                    "?*X25519:?P-256:?P-384:?P-521/"
                    "?X448:?ffdhe2048:?ffdhe3072:?ffdhe4096:?ffdhe6144:?ffdhe8192";
    return OpenSSL_version_num() < 0x30500000 || SSL_CTX_set1_groups_list(context, groups) == 1;
}

/* Applies the options and tls->files to a new context. */
static FALLIBLE configure_context(SSL_CTX *context, const struct tls *tls, struct errbuf *why)
{
    const struct tls_options *options = &tls->options;
    bool verifies = options->is_server ? options->wants_cert : true;
    SSL_CTX_set_security_level(context, TLS_SECURITY_LEVEL);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION |
                                     SSL_OP_NO_TICKET | SSL_OP_CIPHER_SERVER_PREFERENCE |
                                     SSL_OP_CLEANSE_PLAINTEXT);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(context, 0);
    /* As in Go, only the certificates in the file are presented. Without NO_AUTO_CHAIN, OpenSSL would complete the
     * chain from the CAs and verify it, in every handshake. */
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    /* This is Go's order of the TLS 1.3 suites. OpenSSL prefers AES-256, which takes more CPU per byte. */
    if (SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:"
                                          "TLS_CHACHA20_POLY1305_SHA256") != 1) {
        return errf(why, ERR_INVALID, "tls: OpenSSL supports no TLS 1.3 cipher suite");
    }
    if (!set_groups(context)) {
        return errf(why, ERR_INVALID, "tls: OpenSSL supports none of the key exchange groups");
    }
    SSL_CTX_set_min_proto_version(context, version_of(options->min_version, TLS1_2_VERSION));
    SSL_CTX_set_max_proto_version(context, version_of(options->max_version, 0));
    if (options->ciphers.count > 0) {
        TRY(use_ciphers(context, &options->ciphers, why));
    } else if (options->is_server) {
        drop_weak_ciphers(context);
    }
    if (has_text(options->cert_file)) {
        TRY(use_certificate(context, tls, why));
    }
    if (has_text(options->ca_file)) {
        TRY(use_ca_file(context, tls, why));
    } else if (verifies && !options->trusts_any) {
        tls__add_system_cas(tls->env->disk, SSL_CTX_get_cert_store(context));
    }
    if (has_text(options->crl_file)) {
        TRY(tls__add_crls(SSL_CTX_get_cert_store(context), buf_slice(&tls->files[TLS_FILE_CRL]),
                          options->crl_file, why));
    }
    int cert_required_flag = options->is_cert_optional ? 0 : SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
    SSL_CTX_set_verify(context, verifies ? SSL_VERIFY_PEER | cert_required_flag : SSL_VERIFY_NONE,
                       NULL);
    SSL_CTX_set_cert_verify_callback(context, verify_peer, NULL);
    /* Allow session resumption, unless the peer's address is checked: a resumed session would skip that check. */
    if (options->is_server && !options->checks_origin) {
        tls__keep_sessions(context);
    }
    if (options->is_server) {
        SSL_CTX_set_alpn_select_cb(context, choose_protocol, NULL);
    } else if (options->speaks_h2) {
        SSL_CTX_set_alpn_protos(context, (const unsigned char *)"\x02h2", 3);
    }
    return ERR_OK;
}

static void swap_files(struct buf *a, struct buf *b)
{
    for (size_t i = 0; i < TLS_FILE_COUNT; i++) {
        struct buf kept = a[i];
        a[i] = b[i];
        b[i] = kept;
    }
}

FALLIBLE tls__load(struct tls *tls, struct buf files[TLS_FILE_COUNT], struct errbuf *why)
{
    SSL_CTX *context =
        SSL_CTX_new(tls->options.is_server ? TLS_server_method() : TLS_client_method());
    /* configure_context() reads tls->files; `files` gets the old contents. */
    swap_files(files, tls->files);
    ERR_clear_error();
    tls->is_ca_changed =
        !slice_eq(buf_slice(&files[TLS_FILE_CA]), buf_slice(&tls->files[TLS_FILE_CA]));
    enum err err = context != NULL
                       ? configure_context(context, tls, why)
                       : errf(why, ERR_UNSUPPORTED,
                              "tls: OpenSSL cannot be initialized; check its configuration "
                              "(openssl.cnf, OPENSSL_CONF)");
    tls->next = err == ERR_OK ? context : NULL;
    if (err != ERR_OK) {
        swap_files(files, tls->files); /* so that the next reload tries the new files again */
        SSL_CTX_free(context);
    }
    for (size_t i = 0; i < TLS_FILE_COUNT; i++) {
        buf_fini(&files[i]);
    }
    return err;
}

/* ---- the settings ---------------------------------------------------------------------------- */

static const char *copy_text(struct arena *arena, const char *text)
{
    return text == NULL ? "" : arena_strndup(arena, text, strlen(text));
}

static struct tls_names copy_names(struct arena *arena, const struct tls_names *names)
{
    const char **items = arena_alloc(arena, (names->count + 1) * sizeof(*items));
    for (size_t i = 0; i < names->count; i++) {
        items[i] = copy_text(arena, names->items[i]);
    }
    return (struct tls_names){.items = items, .count = names->count};
}

void tls__copy_options(struct tls *tls, const struct tls_options *options)
{
    struct arena *arena = &tls->arena;
    tls->options = *options;
    tls->options.cert_file = copy_text(arena, options->cert_file);
    tls->options.key_file = copy_text(arena, options->key_file);
    tls->options.ca_file = copy_text(arena, options->ca_file);
    tls->options.crl_file = copy_text(arena, options->crl_file);
    tls->options.cert_pem = copy_text(arena, options->cert_pem);
    tls->options.key_pem = copy_text(arena, options->key_pem);
    tls->options.ca_pem = copy_text(arena, options->ca_pem);
    tls->options.server_name = copy_text(arena, options->server_name);
    tls->options.min_version = copy_text(arena, options->min_version);
    tls->options.max_version = copy_text(arena, options->max_version);
    tls->options.allowed_cns = copy_names(arena, &options->allowed_cns);
    tls->options.allowed_hosts = copy_names(arena, &options->allowed_hosts);
    tls->options.ciphers = copy_names(arena, &options->ciphers);
}

static void cancel_reading(struct tls *tls)
{
    posix_blocking_cancel(&tls->reading);
    timer_stop(tls->loop, &tls->overdue);
    tls->is_refreshing = false;
    tls->is_overdue = false;
}

void tls__context_free(SSL_CTX *context)
{
    if (tls_host_enter()) {
        SSL_CTX_free(context);
        tls_host_leave();
    }
}

void tls__unref(struct tls *tls)
{
    if (--tls->refs > 0) {
        return;
    }
    ASSERT(tls->unfinished_count == 0);
    if (tls->reading != NULL) {
        cancel_reading(tls);
    }
    tls__context_free(tls->context);
    BIO_meth_free(tls->bio);
    for (size_t i = 0; i < TLS_FILE_COUNT; i++) {
        buf_fini(&tls->files[i]);
    }
    tls__known_free(&tls->known);
    arena_fini(&tls->arena);
    mem_free(tls);
}

FALLIBLE tls_new(struct env *env, struct loop *loop, const struct tls_options *options,
                 struct tls **out, struct errbuf *why)
{
    if (options->is_embedded) {
        tls_host_attach();
    }
    if (!tls_host_enter()) {
        return errf(why, ERR_CLOSED, TLS_HOST_EXITING);
    }
    struct tls *tls = NEW(struct tls);
    tls->env = env;
    tls->loop = loop;
    tls->refs = 1;
    arena_init(&tls->arena);
    list_init(&tls->waiting);
    list_init(&tls->unfinished);
    tls->known = tls__known_new();
    tls__copy_options(tls, options);
    tls->bio = tls__bio_new();
    struct buf files[TLS_FILE_COUNT] = {{0}};
    enum err err = tls__read_files(tls, files, why);
    err = err == ERR_OK ? tls__load(tls, files, why) : err;
    tls_host_leave();
    if (err != ERR_OK) {
        tls__unref(tls);
        return err;
    }
    tls->context = tls->next;
    tls->next = NULL;
    *out = tls;
    return ERR_OK;
}

/* Cancels a read of the files now instead of in tls__unref(): a handshake on another thread may hold the last
 * reference until after the loop is freed, and the read's timer must be stopped before that. */
void tls_destroy(struct tls **tls)
{
    if (*tls != NULL) {
        if ((*tls)->reading != NULL) {
            cancel_reading(*tls);
            tls__resume_waiting(*tls);
        }
        tls__unref(*tls);
        *tls = NULL;
    }
}
