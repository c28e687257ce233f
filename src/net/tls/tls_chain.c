/* Finds a certificate chain as Go does, and has OpenSSL verify it.
 *
 * OpenSSL picks one issuer for each certificate, by key identifiers and serial numbers, and never backtracks. Go tries
 * every certificate with the issuer's name. So each such path is given to X509_verify_cert() in turn, which checks
 * signatures, dates, basic constraints, name constraints and policies. tls_rules.c adds what only Go rejects.
 *
 * Source: Go's crypto/x509, Certificate.Verify.
 * Threads: any. */
#include "net/tls/tls_priv.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

/* Go gives up after this many signature checks too. It bounds the work that a peer can cause. */
#define CANDIDATES_MAX 100

struct search {
    X509_STORE_CTX *handshake;
    bool is_server;        /* our own role, so the peer is a client */
    STACK_OF(X509) * path; /* from the leaf upward; it owns no references */
    unsigned candidates;   /* issuers tried so far */
    int error;             /* of the most informative failure */
    struct tls_validity *validity;
};

/* ---- one path -------------------------------------------------------------------------------- */

/* Replaces OpenSSL's choice of issuers. It does not replace the check of the signature. */
#if OPENSSL_VERSION_MAJOR >= 4
static int is_next_in_path(X509_STORE_CTX *ctx, const X509 *cert, const X509 *issuer)
#else
static int is_next_in_path(X509_STORE_CTX *ctx, X509 *cert, X509 *issuer)
#endif
{
    const STACK_OF(X509) *path = X509_STORE_CTX_get_app_data(ctx);
    for (int i = 0; i + 1 < sk_X509_num(path); i++) {
        if (sk_X509_value(path, i) == cert) {
            return sk_X509_value(path, i + 1) == issuer;
        }
    }
    return 0;
}

/* Go accepts any trusted version 1 certificate as a CA; OpenSSL accepts only a self-signed one. */
static int allow_version_1_anchor(int is_ok, X509_STORE_CTX *ctx)
{
    const STACK_OF(X509) *path = X509_STORE_CTX_get_app_data(ctx);
    const X509 *anchor = sk_X509_value(path, sk_X509_num(path) - 1);
    return is_ok || (X509_STORE_CTX_get_error(ctx) == X509_V_ERR_INVALID_CA &&
                     X509_STORE_CTX_get_current_cert(ctx) == anchor &&
                     X509_get_version(anchor) < X509_VERSION_3);
}

/* Returns a new reference to a certificate that OpenSSL reads as Go reads `cert`, or NULL.
 *
 * If a certificate has its issuer's name, OpenSSL takes it for self-signed and exempts it from constraints, so it gets
 * a longer subject. An empty key usage is invalid for OpenSSL and absent for Go, so it is removed. Only the parsed
 * fields of the copy change. It keeps its original encoding, which the signature covers; if it did not, the
 * verification would fail. */
static X509 *normalize(X509 *cert, bool is_anchor)
{
    bool changes_subject =
        !is_anchor && X509_NAME_cmp(X509_get_subject_name(cert), X509_get_issuer_name(cert)) == 0;
    bool drops_usage = tls__key_usage(cert) == KEY_USAGE_EMPTY;
    if (!changes_subject && !drops_usage) {
        return X509_up_ref(cert) == 1 ? cert : NULL;
    }
    X509 *copy = X509_dup(cert);
    if (copy == NULL) {
        return NULL;
    }
    /* X509_set_subject_name() would discard the original encoding. */
    X509_NAME *subject = (void *)(uintptr_t)X509_get_subject_name(copy);
    if (changes_subject &&
        X509_NAME_add_entry_by_NID(subject, NID_description, MBSTRING_ASC,
                                   (const unsigned char *)"issued", -1, -1, 0) != 1) {
        X509_free(copy);
        return NULL;
    }
    if (drops_usage) {
        /* X509_delete_ext() would discard the original encoding. */
        STACK_OF(X509_EXTENSION) *extensions = (void *)(uintptr_t)X509_get0_extensions(copy);
        X509_EXTENSION_free(
            X509v3_delete_ext(extensions, X509_get_ext_by_NID(copy, NID_key_usage, -1)));
    }
    return copy;
}

/* Runs X509_verify_cert() on exactly this path, with `anchor` as the only trusted certificate. Returns an X509_V_*
 * code. */
static int verify_with_openssl(X509_STORE_CTX *ctx, X509_STORE *store, STACK_OF(X509) * path,
                               STACK_OF(X509) * anchor)
{
    X509_STORE_set_check_issued(store, is_next_in_path);
    if (X509_STORE_CTX_init(ctx, store, sk_X509_value(path, 0), path) != 1) {
        return X509_V_ERR_OUT_OF_MEM;
    }
    X509_VERIFY_PARAM *param = X509_STORE_CTX_get0_param(ctx);
    X509_STORE_CTX_set0_trusted_stack(ctx, anchor);
    X509_STORE_CTX_set_app_data(ctx, path);
    X509_STORE_CTX_set_verify_cb(ctx, allow_version_1_anchor);
    /* Go trusts every certificate of the CA file, even one that another CA has signed. */
    X509_VERIFY_PARAM_set_flags(param, X509_V_FLAG_PARTIAL_CHAIN | X509_V_FLAG_POLICY_CHECK);
    X509_VERIFY_PARAM_add0_policy(param, OBJ_nid2obj(NID_any_policy));
    X509_VERIFY_PARAM_set_auth_level(param, TLS_SECURITY_LEVEL);
    X509_VERIFY_PARAM_set_hostflags(param, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);
    if (X509_verify_cert(ctx) == 1) {
        return X509_V_OK;
    }
    int error = X509_STORE_CTX_get_error(ctx);
    return error == X509_V_OK ? X509_V_ERR_UNSPECIFIED : error;
}

/* Verifies a path whose last certificate is trusted, by OpenSSL's rules and then Go's. `is_client` is the role of
 * the leaf's owner. Returns an X509_V_* code. */
static int verify_path(const STACK_OF(X509) * path, bool is_client)
{
    int count = sk_X509_num(path);
    X509_STORE *store = X509_STORE_new();
    X509_STORE_CTX *ctx = X509_STORE_CTX_new();
    STACK_OF(X509) *copies = sk_X509_new_reserve(NULL, count);
    STACK_OF(X509) *anchor = sk_X509_new_null();
    bool is_ready = store != NULL && ctx != NULL && copies != NULL && anchor != NULL;
    for (int i = 0; i < count && is_ready; i++) {
        X509 *cert = normalize(sk_X509_value(path, i), i == count - 1);
        is_ready = cert != NULL && sk_X509_push(copies, cert) > 0;
    }
    is_ready = is_ready && sk_X509_push(anchor, sk_X509_value(copies, count - 1)) > 0;
    int error = is_ready ? verify_with_openssl(ctx, store, copies, anchor) : X509_V_ERR_OUT_OF_MEM;
    error = error == X509_V_OK ? tls__check_rules(copies, is_client) : error;
    X509_STORE_CTX_free(ctx);
    X509_STORE_free(store);
    sk_X509_free(anchor);
    sk_X509_pop_free(copies, X509_free);
    return error;
}

/* Verifies the current path, and records its validity period or its error in the search. */
static bool try_complete_path(struct search *search)
{
    int error = verify_path(search->path, search->is_server);
    if (error == X509_V_OK) {
        *search->validity = tls__validity_of(search->path);
    }
    /* Do not record a wrong signature: it only means that the candidate was another CA of the same name. */
    if (error != X509_V_ERR_CERT_SIGNATURE_FAILURE) {
        search->error = error;
    }
    return error == X509_V_OK;
}

/* ---- the search ------------------------------------------------------------------------------ */

static struct slice encoding_of(const X509_NAME *name)
{
    const unsigned char *der = NULL;
    size_t len = 0;
    return X509_NAME_get0_der(name, &der, &len) == 1 ? slice_of(der, len) : SLICE_EMPTY;
}

/* Go compares names byte for byte. */
static bool has_subject(const X509 *cert, const X509_NAME *name)
{
    return slice_eq(encoding_of(X509_get_subject_name(cert)), encoding_of(name));
}

/* Returns true if the subjects and the subject alternative names are equal. */
static bool has_same_names(const X509 *a, const X509 *b)
{
    auto left = X509_get_ext(a, X509_get_ext_by_NID(a, NID_subject_alt_name, -1));
    auto right = X509_get_ext(b, X509_get_ext_by_NID(b, NID_subject_alt_name, -1));
    if (!has_subject(a, X509_get_subject_name(b)) || (left == NULL) != (right == NULL)) {
        return false;
    }
    return left == NULL ||
           ASN1_STRING_cmp(X509_EXTENSION_get_data(left), X509_EXTENSION_get_data(right)) == 0;
}

/* Returns true if the path already has a certificate with the same names and key, so that adding this one would
 * loop. */
static bool is_in_path(const struct search *search, const X509 *cert)
{
    for (int i = 0; i < sk_X509_num(search->path); i++) {
        const X509 *other = sk_X509_value(search->path, i);
        if (has_same_names(cert, other) &&
            X509_PUBKEY_eq(X509_get_X509_PUBKEY(cert), X509_get_X509_PUBKEY(other)) == 1) {
            return true;
        }
    }
    return false;
}

static bool extend_path(struct search *search);

/* Tries each of `issuers` that has the right name as the next certificate. A trusted one completes the path, which
 * is then verified; an untrusted one is extended further. */
static bool try_issuers(struct search *search, const STACK_OF(X509) * issuers, bool are_trusted)
{
    const X509 *cert = sk_X509_value(search->path, sk_X509_num(search->path) - 1);
    bool is_accepted = false;
    for (int i = 0; i < sk_X509_num(issuers) && !is_accepted; i++) {
        X509 *issuer = sk_X509_value(issuers, i);
        if (!has_subject(issuer, X509_get_issuer_name(cert)) ||
            ++search->candidates > CANDIDATES_MAX || is_in_path(search, issuer) ||
            sk_X509_push(search->path, issuer) <= 0) {
            continue;
        }
        is_accepted = are_trusted ? try_complete_path(search) : extend_path(search);
        sk_X509_pop(search->path);
    }
    return is_accepted;
}

/* Searches depth-first for the rest of the path: among the trusted CAs, then among the certificates that the peer
 * sent. CANDIDATES_MAX bounds the depth of the recursion. */
static bool extend_path(struct search *search)
{
    const X509 *cert = sk_X509_value(search->path, sk_X509_num(search->path) - 1);
    STACK_OF(X509) *trusted =
        X509_STORE_CTX_get1_certs(search->handshake, X509_get_issuer_name(cert));
    bool is_accepted = try_issuers(search, trusted, true) ||
                       try_issuers(search, X509_STORE_CTX_get0_untrusted(search->handshake), false);
    sk_X509_pop_free(trusted, X509_free);
    return is_accepted;
}

static bool is_trusted(X509_STORE_CTX *handshake, const X509 *cert)
{
    STACK_OF(X509) *trusted = X509_STORE_CTX_get1_certs(handshake, X509_get_subject_name(cert));
    bool is_found = false;
    for (int i = 0; i < sk_X509_num(trusted) && !is_found; i++) {
        is_found = X509_cmp(sk_X509_value(trusted, i), cert) == 0;
    }
    sk_X509_pop_free(trusted, X509_free);
    return is_found;
}

bool tls__find_chain(X509_STORE_CTX *handshake, bool is_server, struct tls_validity *out)
{
    X509 *leaf = X509_STORE_CTX_get0_cert(handshake);
    struct search search = {.handshake = handshake,
                            .is_server = is_server,
                            .path = sk_X509_new_null(),
                            .error = X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
                            .validity = out};
    /* A candidate that fails must not leave errors that the handshake would report. */
    ERR_set_mark();
    const STACK_OF(X509) *sent = X509_STORE_CTX_get0_untrusted(handshake);
    int syntax = X509_V_OK;
    for (int i = 0; i < sk_X509_num(sent) && syntax == X509_V_OK; i++) {
        syntax = tls__check_syntax(sk_X509_value(sent, i));
    }
    search.error = syntax == X509_V_OK ? search.error : syntax;
    bool is_accepted =
        syntax == X509_V_OK && search.path != NULL && sk_X509_push(search.path, leaf) > 0 &&
        (is_trusted(handshake, leaf) ? try_complete_path(&search) : extend_path(&search));
    ERR_pop_to_mark();
    sk_X509_free(search.path);
    X509_STORE_CTX_set_error(handshake, is_accepted ? X509_V_OK : search.error);
    return is_accepted;
}
