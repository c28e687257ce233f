/* The expected results are those of Go 1.26's x509.Certificate.VerifyHostname. */
#include "net/tls/tls_priv.h"

#include "unit.h"

#include <openssl/x509v3.h>

static X509 *cert_for(const char *name)
{
    X509 *cert = X509_new();
    GENERAL_NAMES *names = sk_GENERAL_NAME_new_null();
    GENERAL_NAME *entry = GENERAL_NAME_new();
    if (tls__is_address(name)) {
        GENERAL_NAME_set0_value(entry, GEN_IPADD, a2i_IPADDRESS(name));
    } else {
        ASN1_STRING *text = ASN1_IA5STRING_new();
        ASN1_STRING_set(text, name, -1);
        GENERAL_NAME_set0_value(entry, GEN_DNS, text);
    }
    sk_GENERAL_NAME_push(names, entry);
    assert_int_equal(X509_add1_ext_i2d(cert, NID_subject_alt_name, names, 0, X509V3_ADD_REPLACE),
                     1);
    GENERAL_NAMES_free(names);
    return cert;
}

TEST(tls_names, a_certificate_is_for_the_hosts_that_go_takes_it_for)
{
    static const struct {
        const char *name;
        const char *host;
        bool is_for;
    } rows[] = {
        {"a.example.org", "a.example.org", true},
        {"a.example.org", "A.Example.ORG", true},
        {"a.example.org", "a.example.org.", true},
        {"a.example.org.", "a.example.org", false},
        {"a.example.org", "b.example.org", false},
        {"a.example.org", "example.org", false},
        {"*.example.org", "a.example.org", true},
        {"*.example.org", "a.example.net", false},
        {"*.example.org", "a.b.example.org", false},
        {"*.example.org", "example.org", false},
        {"*.example.org", ".example.org", false},
        {"*.example.org", "*.example.org", true},
        {"a*.example.org", "ab.example.org", false},
        {"a.*.org", "a.example.org", false},
        {"*", "localhost", false},
        {"*.org", "example.org", true},
        {"*.*.org", "a.example.org", false},
        {"under_score.org", "under_score.org", true},
        {"-a.org", "-a.org", true},
        {"a..org", "a..org", true},
        {"a b", "a b", true},
        {".", ".", false},
        {"127.0.0.1", "127.0.0.1", true},
        {"127.0.0.1", "127.0.0.2", false},
        {"127.0.0.1", "::ffff:127.0.0.1", true},
        {"::1", "0:0:0:0:0:0:0:1", true},
        {"::1", "localhost", false},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        X509 *cert = cert_for(rows[i].name);
        if (tls__matches_host(cert, rows[i].host) != rows[i].is_for) {
            fail_msg("certificate for '%s', host '%s'", rows[i].name, rows[i].host);
        }
        X509_free(cert);
    }
}
