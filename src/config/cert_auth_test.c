/* The settings that leave a port open although they require certificates. */
#include "config/cert_auth.h"

#include "config/config_fixture.h"

#define CLIENT_TLS "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://a:1 "
#define PEER_TLS "--listen-peer-urls=https://127.0.0.1:2 "
#define FILE_TLS "listen-client-urls: https://127.0.0.1:1\nlisten-peer-urls: https://127.0.0.1:2\n"
#define OPEN "the client port accepts connections without a certificate despite "
#define PEER_OPEN "the peer port accepts connections without a certificate despite "

struct example {
    const char *settings;
    const char *fault; /* NULL: a cluster may be bootstrapped */
};

/* Finishes the run. */
static void expect_fault(struct run *run, const struct example *example)
{
    struct errbuf why = {""};
    const char *fault = example->fault == NULL ? "" : example->fault;
    assert_int_equal(run->verdict, CONFIG_RUN);
    enum err err = config_check_new_cluster(run->config, &why);
    if ((err != ERR_OK) != (example->fault != NULL) || strstr(why.text, fault) == NULL) {
        print_message("# %s\n# wanted: %s\n# got: %s\n", example->settings, fault, why.text);
        fail();
    }
    assert_int_equal(config_ignores_cert_auth(run->config, CONFIG_PORT_CLIENT),
                     strstr(fault, OPEN) != NULL);
    assert_int_equal(config_ignores_cert_auth(run->config, CONFIG_PORT_PEER),
                     strstr(fault, PEER_OPEN) != NULL);
    run_fini(run);
}

TEST(cert_auth, a_flag_without_effect_prevents_a_new_cluster_and_fails_the_check)
{
    static const struct example examples[] = {
        {"--client-cert-auth", OPEN "--client-cert-auth, because no client URL has TLS"},
        {"--trusted-ca-file=ca --peer-trusted-ca-file=ca --listen-peer-urls=http://127.0.0.1:2380",
         NULL},
        {CLIENT_TLS "--peer-client-cert-auth", NULL},
        {CLIENT_TLS "--peer-client-cert-auth --listen-peer-urls=http://0.0.0.0:2380",
         PEER_OPEN "--peer-client-cert-auth, because no peer"},
        {"--join=http://a:1 --client-cert-auth", OPEN "--client-cert-auth"},
        {CLIENT_TLS "--auto-tls --client-cert-auth", OPEN "--client-cert-auth, because --auto-tls"},
        {PEER_TLS "--peer-auto-tls --peer-client-cert-auth", PEER_OPEN "--peer-client-cert-auth"},
        {PEER_TLS "--peer-auto-tls --peer-trusted-ca-file=ca",
         PEER_OPEN "--peer-trusted-ca-file, because --peer-auto-tls"},
        {PEER_TLS "--peer-cert-file=c --peer-cert-allowed-cn=m",
         PEER_OPEN "--peer-cert-allowed-cn, because there is no CA"},
        {"--client-cert-auth=false --cert-file=c --client-crl-file=crl", NULL},
        {PEER_TLS "--peer-auto-tls", NULL},
        {PEER_TLS "--peer-auto-tls --peer-cert-file=c --peer-trusted-ca-file=ca", NULL},
        {PEER_TLS "--peer-auto-tls --peer-client-cert-file=c --peer-trusted-ca-file=ca", NULL},
        {CLIENT_TLS "--auto-tls --trusted-ca-file=ca", NULL},
        {"--client-cert-auth --trusted-ca-file=ca --listen-client-urls=unixs://s:1 "
         "--advertise-client-urls=unixs://s:1",
         NULL},
        {"--client-cert-auth --trusted-ca-file=ca --listen-metrics-urls=https://127.0.0.1:3", NULL},
        {"--client-cert-auth --trusted-ca-file=ca --listen-client-http-urls=https://127.0.0.1:3",
         NULL},
        {"--join=https://a:1 --cert-file=c --client-cert-auth --trusted-ca-file=ca", NULL},
        /* With the default.etcd that `make run` leaves, a proxy would start as a member. */
        {"--proxy=on --data-dir=/nonexistent --client-cert-auth --trusted-ca-file=ca", NULL},
    };
    for (size_t i = 0; i < ARRAY_LEN(examples); i++) {
        struct run run;
        char check[512];
        run_line(&run, examples[i].settings);
        expect_fault(&run, &examples[i]);
        snprintf(check, sizeof(check), "--check-config %s", examples[i].settings);
        run_line(&run, check);
        assert_int_equal(run.status, examples[i].fault != NULL);
        run_fini(&run);
    }
}

TEST(cert_auth, a_key_that_sets_nothing_prevents_a_new_cluster)
{
    static const struct example examples[] = {
        {FILE_TLS "client-cert-auth: true", OPEN "client-cert-auth, because only the keys under"},
        {FILE_TLS "trusted-ca-file: ca", OPEN "trusted-ca-file"},
        {FILE_TLS "peer_client_cert_auth: 'true'", PEER_OPEN "peer_client_cert_auth"},
        {FILE_TLS "peer-cert-allowed-cn: [m]", PEER_OPEN "peer-cert-allowed-cn"},
        {FILE_TLS "client-transport-security.client-cert-auth: true", OPEN},
        {FILE_TLS "client-transport-security: {ca-file: ca}", OPEN},
        {FILE_TLS "client-transport-securty: {client-cert-auth: 1}", OPEN},
        {FILE_TLS "peer-transport-security: {peer-client-cert-auth: true}", PEER_OPEN},
        {FILE_TLS "PeerTLSInfo: {TrustedCAFile: ca}", PEER_OPEN},
        {FILE_TLS "peer-transport-security: {trusted-ca-file: ca}\npeer-transport-security: {}",
         PEER_OPEN},
        {FILE_TLS "client-transport-security: {trusted-ca-file: ca, trusted-ca-file: ''}", OPEN},
        {"client-cert-auth: false\ntrusted-ca-file:\npeer-trusted-ca-file: ''", NULL},
        {"cert-file: c\nclient-cert-file: c\ncrl-file: crl\nx-unused: {trusted-ca-file: ca}", NULL},
        {"discovery-config: {client: {secure: {ca-file: ca}}}", NULL},
        {FILE_TLS "client-cert-auth: true\nclient-transport-security: {trusted-ca-file: ca}", NULL},
    };
    for (size_t i = 0; i < ARRAY_LEN(examples); i++) {
        struct run run;
        run_file(&run, examples[i].settings);
        expect_fault(&run, &examples[i]);
    }
}

TEST(cert_auth, a_variable_that_the_file_overrides_prevents_a_new_cluster)
{
    static const struct example examples[] = {
        {"ETCD_CLIENT_CERT_AUTH=1", OPEN "ETCD_CLIENT_CERT_AUTH"},
        {"ETCD_PEER_TRUSTED_CA_FILE=ca", PEER_OPEN "ETCD_PEER_TRUSTED_CA_FILE"},
        {"ETCD_CLIENT_CERT_AUTH=false", NULL},
    };
    for (size_t i = 0; i < ARRAY_LEN(examples); i++) {
        struct run run;
        run_file(&run, FILE_TLS);
        config_free(&run.config);
        run_env(&run, examples[i].settings);
        run_go(&run);
        expect_fault(&run, &examples[i]);
    }
}

TEST(cert_auth, a_restored_cluster_is_not_new)
{
    struct run run;
    run_line(&run, "--client-cert-auth --restore-from=snapshot");
    assert_true(config_ignores_cert_auth(run.config, CONFIG_PORT_CLIENT));
    assert_int_equal(config_check_new_cluster(run.config, NULL), ERR_OK);
    run_fini(&run);
}

TEST(cert_auth, a_member_that_has_joined_keeps_tls_on_its_default_urls)
{
    struct run run;
    const char *dir = test_dir();
    char text[512];
    snprintf(text, sizeof(text), "%s/member/host", dir);
    assert_int_equal(disk_mkdir_all(posix_disk(), text, 0700, NULL), ERR_OK);
    snprintf(text, sizeof(text),
             "--data-dir=%s --cert-file=c --client-cert-auth --trusted-ca-file=ca", dir);
    run_line(&run, text);
    expect_fault(&run, &(struct example){text, NULL});
}
