#include "net/tls/tls_host.h"

#include "base/digest.h"
#include "env/posix/posix_process.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdatomic.h>

static CRYPTO_ONCE attach_once = CRYPTO_ONCE_STATIC_INIT;
static atomic_bool is_attached;
static atomic_bool is_shut_down;
static atomic_uint operation_count; /* operations between tls_host_enter() and tls_host_leave() */

#if OPENSSL_VERSION_MAJOR < 4
/* After this time the cleanup proceeds anyway: in a forked child, the threads that it waits for do not exist. */
#define CLEANUP_WAIT_MS 2000

/* Runs at the start of OpenSSL's cleanup: refuses new operations, and waits for those in progress. */
static void await_operations(void)
{
    atomic_store(&is_shut_down, true);
    for (unsigned ms = 0; ms < CLEANUP_WAIT_MS && atomic_load(&operation_count) > 0; ms++) {
        posix_sleep_ms(1);
    }
}
#endif

static void attach(void)
{
    crypto_skip_exit_cleanup();
    posix_pin_module(); /* The host must not unload the handler that is registered below. */
    /* Handlers run in reverse order, so libssl has to register its own first. */
    (void)OPENSSL_init_ssl(0, NULL);
#if OPENSSL_VERSION_MAJOR < 4
    (void)OPENSSL_atexit(await_operations);
#endif
    atomic_store(&is_attached, true);
}

void tls_host_attach(void)
{
    (void)CRYPTO_THREAD_run_once(&attach_once, attach);
}

bool tls_host_enter(void)
{
    if (!atomic_load(&is_attached)) {
        return true;
    }
    atomic_fetch_add(&operation_count, 1);
    if (atomic_load(&is_shut_down)) {
        tls_host_leave();
        return false;
    }
    return true;
}

void tls_host_leave(void)
{
    if (atomic_load(&is_attached)) {
        atomic_fetch_sub(&operation_count, 1);
    }
}

bool tls_host_has_no_errors(void)
{
    if (!tls_host_enter()) {
        return true;
    }
    bool is_empty = ERR_peek_error() == 0;
    tls_host_leave();
    return is_empty;
}

void tls_host_clear_errors(void)
{
    if (tls_host_enter()) {
        ERR_clear_error();
        tls_host_leave();
    }
}

bool tls_host_has_sha256(void)
{
    uint8_t digest[SHA256_LEN];
    return EVP_Digest("", 0, digest, NULL, EVP_sha256(), NULL) == 1;
}
