#include "programs/undo/kube_object.h"

#include "base/digest.h"

#include "unit.h"

static void expect_service(struct slice value)
{
    struct kube_object object;
    struct arena arena;
    arena_init(&arena);
    assert_true(kube_object_read(&arena, value, &object));
    assert_true(object.is_terminating);
    assert_true(kube_object_is_terminating(value));
    assert_true(slice_eq_str(object.uid, "u"));
    assert_int_equal(object.owners.count, 1);
    assert_true(slice_eq_str(object.owners.items[0], "o"));
    assert_int_equal(object.addresses.count, 2);
    assert_true(slice_eq_str(object.addresses.items[0], "cluster IP ::1"));
    assert_true(slice_eq_str(object.addresses.items[1], "node port 80"));
    arena_fini(&arena);
}

TEST(kube_object, protobuf_and_json_give_the_same_fields)
{
    expect_service(SLICE("k8s\0"
                         "\x0a\x09\x12\x07Service\x12\x17"
                         "\x0a\x0a\x2a\x01u\x4a\x00\x6a\x03\x22\x01o"
                         "\x12\x09\x1a\x03::1\x0a\x02\x28\x50"));
    expect_service(SLICE("{\"apiVersion\":\"v1\",\"kind\":\"Service\",\"metadata\":{\"uid\":\"u\","
                         "\"deletionTimestamp\":\"now\",\"ownerReferences\":[{\"uid\":\"o\"}]},"
                         "\"spec\":{\"clusterIP\":\"::1\",\"ports\":[{\"nodePort\":80},{}]}}"));
}

TEST(kube_object, a_compressed_object_gives_the_same_fields)
{
    uint8_t frame[] = "\0k8s\0CRC!k8s\0"
                      "\x0a\x09\x12\x07Service\x12\x17"
                      "\x0a\x0a\x2a\x01u\x4a\x00\x6a\x03\x22\x01o"
                      "\x12\x09\x1a\x03::1\x0a\x02\x28\x50";
    put_le32(frame + 5, crc32c(crc32c(0, frame, 5), frame + 9, sizeof(frame) - 10));
    expect_service(slice_of(frame, sizeof(frame) - 1));
}

TEST(kube_object, only_the_metadata_of_an_object_marks_a_deletion)
{
    static const char *const values[] = {
        "",
        "k8s:enc:aescbc:v1:key:\"deletionTimestamp\"",
        "{\"metadata\":{\"deletionTimestamp\":\"now\"}}",
        "{\"kind\":\"A\",\"metadata\":{\"deletionTimestamp\":null}}",
        "{\"kind\":\"A\",\"metadata\":{},\"spec\":{\"metadata\":{\"deletionTimestamp\":\"now\"}}}",
        "{\"kind\":\"A\",\"metadata\":{\"deletionTimestamp\":\"now\"}",
    };
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        assert_false(kube_object_is_terminating(slice_str(values[i])));
    }
}
