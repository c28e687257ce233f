/* Every call consumes input, and an assignment that is printed reads back unchanged. */
#include "config/env_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice text = slice_of(data, size);
    struct buf assignment = {0};
    struct buf line = {0};
    struct env_file_line found;
    struct buf again = {0};
    for (size_t before = size; before > 0; before = text.len) {
        if (env_file_next(&text, &found, &assignment) == ERR_OK) {
            buf_reset(&line);
            env_file_print(buf_cstr(&assignment), &line);
            struct slice printed = buf_slice(&line);
            enum err err = env_file_next(&printed, &found, &again);
            ASSERT(err == ERR_OK && slice_eq(buf_slice(&again), buf_slice(&assignment)));
        }
        ASSERT(text.len < before);
    }
    buf_fini(&assignment);
    buf_fini(&line);
    buf_fini(&again);
    return 0;
}
