/* Property: a history that decodes has the same encoding again, agrees with itself, and can be rebuilt from its
 * records. Any other input leaves an empty history. */
#include "peer/term_history.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct term_history history;
    struct term_history rebuilt = {0};
    struct buf bytes = {0};
    if (term_history_decode(slice_of(data, size), &history) != ERR_OK) {
        ASSERT(history.count == 0);
        return 0;
    }
    term_history_encode(&history, &bytes);
    ASSERT(slice_eq(buf_slice(&bytes), slice_of(data, size)));
    buf_fini(&bytes);
    for (size_t i = history.count; i-- > 0;) {
        (void)term_history_add(&rebuilt, &history.records[i]);
    }
    ASSERT(term_history_compare(&history, &rebuilt) == NULL);
    return 0;
}
