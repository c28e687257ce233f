#include "config/config_fixture.h"

static void run_service(struct run *run, struct slice text, const char *flag)
{
    static char path[256];
    snprintf(path, sizeof(path), "%s/service.env", test_dir());
    assert_int_equal(disk_write_file(posix_disk(), path, text, NULL), ERR_OK);
    run_init(run);
    run_arg(run, flag);
    run_arg(run, "--check-config");
    run_arg(run, "--env-file");
    run_arg(run, path);
    run_go(run);
}

/* The fault must be on line 2. */
static void expect_fault(struct slice text, const char *reason)
{
    struct run run;
    run_service(&run, text, "--check-config");
    expect_in(&run.err, reason);
    expect_in(&run.err, "service.env\",\"line\":2,");
    assert_int_equal(run.status, 1);
    run_fini(&run);
}

static void expect_status(const char *text, const char *flag, int status)
{
    struct run run;
    run_service(&run, slice_str(text), flag);
    if (run.status != status) {
        print_message("# %s\n# %s\n", text, buf_cstr(&run.err));
        fail();
    }
    run_fini(&run);
}

TEST(config_service, a_misleading_line_fails_the_check)
{
    static const char *const cases[][2] = {
        {"\nETCD_DATA_DIR=/d # fast", "comment"},
        {"\nETCD_DATA_DIR=\"/d\" # fast", "comment"},
        {"\nETCD_WAL_DIR= # none", "comment"},
        {"\nETCD_MAX_WALS=3 # few", "comment"},
        {"\nno_proxy=a # peers", "comment"},
        {"D=d\nETCD_DATA_DIR=/${D}", "expands"},
        {"\nETCD_NAME=\"$HOSTNAME\"", "expands"},
        {"\nETCD_NAME=`hostname`", "expands"},
        {"\nETCD_NAME=%H", "expands"},
        {"\nETCD_DATA_DIR=~/d", "expands"},
        {"\nDAEMON_ARGS=--name $(hostname)", "expands"},
        {"\nETCD_NAME=\"a\nETCD_MAX_WALS=3\n", "not closed"},
        {"\nDAEMON_ARGS=\"--name 'a --max-wals 3\"", "not closed"},
        {"\nOTHER=\"a\nETCD_MAX_WALS=\"3\"\n", "another assignment"},
        {"\nETCD_NAME=a\\\nGOGC=50", "another assignment"},
        {"\nETCD_NAME=a ETCD_MAX_WALS=3", "another assignment"},
        {"\nETCD_NAME=a\"", "keeps a quote"},
        {"\nETCD_NAME=\u201ca\u201d", "typographic"},
        {"\nETCD_INITIAL_CLUSTER=a=http://a:1,\nb=http://b:1", "continue"},
        {"\nETCD_INITIAL_CLUSTER=a=http://a:1,\\ \nb=http://b:1", "continue"},
        {"\r\nETCD_INITIAL_CLUSTER=A=http://a:1,\\\r\nB=http://b:1", "continue"},
        {"\nETCD_DATADIR=/d", "mean ETCD_DATA_DIR?"},
        {"\nECTD_DATA_DIR=/d", "mean ETCD_DATA_DIR?"},
        {"\netcd_name=a", "mean ETCD_NAME?"},
        {"\nETCD_QUOTA_BACKEND=1", "mean ETCD_QUOTA_BACKEND_BYTES?"},
        {"\nETCD_CONF_FILE=/f", "mean ETCD_CONFIG_FILE?"},
        {"\nETCD_PEER_CA_FILE=/f", "mean ETCD_PEER_TRUSTED_CA_FILE?"},
        {"\nDEAMON_ARGS=--name=a", "mean DAEMON_ARGS?"},
        {"\nexport ETCD_NAME=a", "NAME=VALUE"},
        {"\nOTHER=z\374rich", "UTF-8"},
        {"# a,\\\nETCD_NAME=a", "254"},
        {"ETCD_CONFIG_FILE=/dev/null\nETCD_MAX_WALS=3", "move the setting"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        expect_fault(slice_str(cases[i][0]), cases[i][1]);
    }
    expect_fault(SLICE("\n# \0\nETCD_NAME=a"), "NUL");
}

TEST(config_service, usual_files_pass)
{
    static const char *const cases[] = {
        "",
        "# z\374rich's \"\n#A=a,\\\n#b\\\n\n# \\\\\nETCD_NAME=a#b\r\nETCD_WAL_DIR=\"\"\r\n",
        "ETCD_NAME=old\nETCD_NAME='$a # b'\nETCD_DATA_DIR=\"/\\$d #1\"\nETCD_DATADIR=/d",
        "ETCD_INITIAL_CLUSTER=\"A=http://a:1,\\\nB=http://b:1,\"\nETCDCTL_ENDPOINTS=http://a:2",
        "ETCD_JOIN_USER=root\nETCD_JOIN_PASSWORD=a$b'c#`",
        "ETCD_LOG_ROTATION_CONFIG_JSON={\"maxsize\": 1}",
        "DAEMON_ARGS=--name 'a b' \\\n --max-wals=3",
        "PATH=$PATH:/opt # tools\nGOMAXPROCS=$(nproc)\nETCDCTL_CERT_FILE=/c\nETCDCTL_DEBUG=1",
        "ETCD_UNSUPPORTED_ARCH=arm\nETCD_VERSION=3\nETCD_LOG_OUTPUT=default\nETCD_PROXY=off",
        "ETCD_USER=a\nETCD_HOME=a\nETCD_OPTS=a\nETCD_ENDPOINTS=a\nETCD_IMAGE_TAG=a\nETCD_BIN=a",
        "ETCD_ROOT_PASSWORD=a\nETCD_CLUSTER_NAME=a",
        "ETCD_SSL_DIR=a\nETCD_LOG_DIR=a\nETCD_CERT_DIR=a\nETCD_PORT=1\nETCD_IP=a",
        "ETCD_CONFIG_FILE=/dev/null\nETCD_MAX_WALS=5\nETCD_WAL_DIR=",
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        expect_status(cases[i], "--check-config", 0);
    }
}

TEST(config_service, only_uncertain_settings_prevent_a_rollback)
{
    expect_status("export A=b\nETCD_DATADIR=/d\nETCD_NAME=a # b", "--print-upstream-env", 0);
    expect_status("#\\\nETCD_NAME=a", "--print-upstream-env", 1);
    expect_status("A=\374", "--print-upstream-env", 1);
}
