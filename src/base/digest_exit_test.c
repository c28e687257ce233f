/* This is a program of its own, because nothing may have used OpenSSL before. */
#include "base/digest.h"

#include "unit.h"

#include <openssl/crypto.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

static void report_whether_usable(void)
{
    _exit(OPENSSL_init_crypto(OPENSSL_INIT_ADD_ALL_CIPHERS, NULL) == 1 ? 0 : 1);
}

TEST(digest_exit, openssl_stays_usable_while_the_process_exits)
{
    int status = 0;
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        uint8_t sum[SHA256_LEN];
        atexit(report_whether_usable); /* It runs after every handler that is registered later. */
        crypto_skip_exit_cleanup();
        sha256(SLICE("data"), sum);
        exit(2);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}
