#include "base/password.h"

#include "unit.h"

TEST(password, go_and_we_understand_each_others_hashes)
{
    /* Made by golang.org/x/crypto/bcrypt. */
    static const char of_go[] = "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga";
    uint8_t salt[PASSWORD_SALT_LEN] = {1, 2, 3};
    struct buf hashed = {0};
    assert_true(password_matches("allmine", slice_str(of_go)));
    assert_false(password_matches("allmin", slice_str(of_go)));
    assert_int_equal(password_hash("secret", PASSWORD_COST_MIN, salt, &hashed), ERR_OK);
    assert_int_equal(hashed.len, sizeof(of_go) - 1);
    assert_memory_equal(hashed.data, "$2a$04$", 7);
    assert_true(password_matches("secret", buf_slice(&hashed)));
    assert_false(password_matches("Secret", buf_slice(&hashed)));
    assert_int_equal(password_hash("secret", 99, salt, &hashed), ERR_INVALID);
    assert_false(password_matches("secret", SLICE("nonsense")));
    assert_false(password_matches("", SLICE_EMPTY));
    buf_reset(&hashed);
    assert_int_equal(password_hash("", PASSWORD_COST_MIN, salt, &hashed), ERR_OK);
    assert_false(password_matches("", buf_slice(&hashed)));
    buf_fini(&hashed);
}

TEST(password, a_salt_is_written_as_bcrypt_does)
{
    uint8_t salt[PASSWORD_SALT_LEN] = {0xff, 0x10, 0x82, 0, 7, 0x99, 0xa5, 0x5a,
                                       3,    4,    5,    6, 7, 8,    9,    0xfd};
    struct buf out = {0};
    assert_int_equal(password_hash("secret", PASSWORD_COST_MIN, salt, &out), ERR_OK);
    assert_memory_equal(out.data, "$2a$04$9vAA..cXnTmB/.SE/ueH9O", 29);
    buf_fini(&out);
}

TEST(password, the_longest_that_etcd_takes_has_a_hash)
{
    uint8_t salt[PASSWORD_SALT_LEN] = {1};
    char password[400];
    struct buf out = {0};
    memset(password, 'x', sizeof(password));
    password[sizeof(password) - 1] = '\0';
    assert_int_equal(password_hash(password, PASSWORD_COST_MIN, salt, &out), ERR_OK);
    assert_int_equal(out.len, 60);
    buf_fini(&out);
}

TEST(password, only_bcrypt_hashes_match)
{
#define COST_SALT_DIGEST "10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga"
    assert_true(password_matches("allmine", SLICE("$2y$" COST_SALT_DIGEST)));
    assert_true(password_matches("allmine", SLICE("$2$" COST_SALT_DIGEST)));
    assert_true(password_matches("allmine", SLICE("$2b$" COST_SALT_DIGEST "\n")));
    assert_false(password_matches("allmine", SLICE("$3a$" COST_SALT_DIGEST)));
    assert_false(password_matches("allmine", SLICE("$2a$10$XajjQvNhvvRt5GSeFk1xFe")));
    assert_false(password_matches("allmine", SLICE("ab2fQOvPRo9Uk")));
    assert_false(password_matches("allmine", SLICE("$1$salt$ZhKNmpuu18KqvThGHA0y41")));
}
