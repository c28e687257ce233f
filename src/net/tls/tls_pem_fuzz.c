/* PEM files of any bytes.
 *
 * Property: whatever precedes it, a well-formed block on lines of its own is the last one found, with its label and
 * its contents. */
#include "net/tls/tls_priv.h"

#include "base/digest.h"

#include <openssl/err.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice input = slice_of(data, size);
    struct buf text = {0};
    struct buf der = {0};
    struct slice label;
    bool is_last_ours = false;
    buf_append_slice(&text, input);
    buf_append_str(&text, "\n-----BEGIN LAST----- \r\nNote: a header\n\n");
    base64_encode(input, &text);
    buf_append_str(&text, "\t\n-----END LAST-----");
    struct slice rest = buf_slice(&text);
    while (tls__pem_next(&rest, &label, &der)) {
        X509_free(tls__parse_certificate(buf_slice(&der)));
        is_last_ours = slice_eq_str(label, "LAST") && slice_eq(buf_slice(&der), input);
    }
    ASSERT(is_last_ours);
    EVP_PKEY_free(tls__pem_key(input));
    ERR_clear_error();
    buf_fini(&text);
    buf_fini(&der);
    return 0;
}
