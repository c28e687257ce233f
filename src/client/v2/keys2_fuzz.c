/* Arbitrary responses, whose first byte selects the status. Property: an event that is parsed, written as JSON and
 * parsed again is written as the same JSON. */
#include "client/v2/keys2.h"

#include "base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_again(struct arena *arena, const struct keys2_event *event)
{
    struct buf first = {0};
    struct buf second = {0};
    struct keys2_result result;
    struct errbuf why;
    keys2_event_json(event, &first);
    const struct client2_response response = {.status = 200, .body = buf_slice(&first)};
    ASSERT(keys2_read(arena, &response, &result, &why) == ERR_OK);
    keys2_event_json(&result.event, &second);
    ASSERT(slice_eq(buf_slice(&first), buf_slice(&second)));
    buf_fini(&first);
    buf_fini(&second);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena;
    struct keys2_result result;
    struct errbuf why = {""};
    if (size == 0) {
        return 0;
    }
    const struct client2_response response = {.status = data[0] == 'e' ? 404 : 200,
                                              .body = slice_of(data + 1, size - 1)};
    arena_init(&arena);
    enum err err = keys2_read(&arena, &response, &result, &why);
    ASSERT(err == ERR_OK || why.text[0] != 0);
    if (err == ERR_OK) {
        check_again(&arena, &result.event);
    }
    arena_fini(&arena);
    return 0;
}
