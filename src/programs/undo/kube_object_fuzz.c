/* Arbitrary bytes as a stored value and as a key. Properties: a value that is no object leaves no
 * fields; lists have no empty entries; the fast test for a deletionTimestamp implies the full one,
 * and equals it for protobuf; a resource's part of a key ends with a slash. */
#include "programs/undo/kube_object.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_list(const struct kube_list *list)
{
    ASSERT(list->count <= KUBE_LIST_MAX);
    for (size_t i = 0; i < list->count; i++) {
        struct buf copy = {0};
        ASSERT(list->items[i].len > 0);
        buf_append_slice(&copy, list->items[i]); /* A sanitizer checks that the bytes exist. */
        buf_fini(&copy);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice input = slice_of(data, size);
    struct kube_object object;
    struct arena arena;
    arena_init(&arena);
    if (!kube_object_read(&arena, input, &object)) {
        ASSERT(!object.is_terminating);
        ASSERT(object.uid.len + object.volume.len + object.owners.count + object.addresses.count ==
               0);
    }
    check_list(&object.owners);
    check_list(&object.addresses);
    bool is_terminating = kube_object_is_terminating(input);
    ASSERT(is_terminating == object.is_terminating || (!is_terminating && data[0] == '{'));
    size_t len = kube_resource_len(input);
    ASSERT(len == 0 || (len <= size && data[len - 1] == '/'));
    arena_fini(&arena);
    return 0;
}
