/* Values with leftovers of a template, and data directories whose names have them. */
#include "config/config_fixture.h"

#include "config/settings.h"

TEST(config_leftovers, a_leftover_fails_the_check_but_stays_in_the_value)
{
    static const char *const cases[][2] = {
        {"data-dir: >\n  /d\n", "a line break"},
        {"wal-dir: \"/w\\r\"\n", "a line break"},
        {"name: 'm1 '\n", "a leading or trailing space"},
        {"initial-cluster-token: |\n  t\n", "a line break"},
        {"audit-log: \"a\\tb\"\n", "a control character"},
        {"data-dir: '/d/{{ name }}'\n", "a template placeholder"},
        {"data-dir: '\"/d\"'\n", "quotes around it"},
        {"host-whitelist: \"a,b\\nc\"\n", "a line break"},
        {"data-dir: >-\n  /my data\n", NULL},
        {"initial-cluster: >\n  default=http://localhost:2380,\n  b=http://b:1\n", NULL},
        {"log-rotation-config-json: |\n  {\"maxsize\": 1}\n", NULL},
        {"join: http://a:1\njoin-user: u\njoin-password: 'p '\n", NULL},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct run run;
        run_file(&run, cases[i][0]);
        assert_int_equal(run.verdict, CONFIG_RUN);
        if (i == 0) {
            assert_string_equal(run.config->data_dir, "/d\n");
        }
        if (cases[i][1] != NULL) {
            expect_in(&run.err, cases[i][1]);
        }
        config_free(&run.config);
        run_arg(&run, "--check-config");
        run_go(&run);
        assert_int_equal(run.status, cases[i][1] != NULL);
        run_fini(&run);
    }
}

TEST(config_leftovers, flags_and_variables_are_checked_too)
{
    struct run run;
    run_line(&run, "--check-config --data-dir=/d\n");
    assert_int_equal(run.status, 1);
    run_fini(&run);
    run_init(&run);
    run_arg(&run, "--check-config");
    run_env(&run, "ETCD_DATA_DIR=/d ");
    run_go(&run);
    assert_int_equal(run.status, 1);
    expect_in(&run.err, "ETCD_DATA_DIR");
    run_fini(&run);
}

TEST(config_leftovers, a_member_does_not_start_empty_next_to_its_data)
{
    static const struct {
        const char *has_data;
        const char *configured;
        enum err err;
    } cases[] = {
        {"d\n", "d\n", ERR_OK},
        {"d\n", "d", ERR_INVALID},
        {"d\r\n", "d/", ERR_INVALID},
        {"d/\n", "d/", ERR_INVALID},
        {"d", "d \n", ERR_INVALID},
        {"d", "d/\n", ERR_INVALID},
        {"m\n.etcd", "m.etcd", ERR_INVALID},
        {"d1", "d", ERR_OK},
        {"d 1", "d1", ERR_OK},
    };
    const char *root = test_dir();
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct run run;
        char text[512];
        snprintf(text, sizeof(text), "%s/%zu/%s/member/snap/db", root, i, cases[i].has_data);
        assert_int_equal(disk_mkdir_all(posix_disk(), text, 0700, NULL), ERR_OK);
        snprintf(text, sizeof(text), "--data-dir=%s/%zu/%s", root, i, cases[i].configured);
        run_init(&run);
        run_arg(&run, text);
        run_go(&run);
        assert_int_equal(config_check_data_dir(run.config, posix_disk(), NULL), cases[i].err);
        run_fini(&run);
    }
}
