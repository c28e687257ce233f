#include "programs/decode/decode.h"

#include "base/digest.h"
#include "codec/gzip.h"
#include "codec/proto/pbwire.h"
#include "programs/decode/compare.h"

#include "unit.h"

#define PASSWORD "hunter2!"
#define PASSWORD_BASE64 "aHVudGVyMiE="
#define JSON_SECRET "{\"apiVersion\":\"v1\",\"kind\":\"Secret\","

static void put_field(struct buf *out, uint32_t number, struct slice bytes)
{
    pbwire_put_bytes(buf_extend(out, pbwire_bytes_size(number, bytes.len)), number, bytes);
}

static struct buf envelope(const char *api_version, const char *kind, struct slice object)
{
    struct buf type = {0};
    struct buf value = {0};
    put_field(&type, 1, slice_str(api_version));
    put_field(&type, 2, slice_str(kind));
    buf_append_slice(&value, SLICE("k8s\0"));
    put_field(&value, 1, buf_slice(&type));
    put_field(&value, 2, object);
    buf_fini(&type);
    return value;
}

static void expect(struct slice value, enum decode_kind kind, const char *text)
{
    struct buf out = {0};
    struct decode_result result =
        decode_value(SLICE("key"), value, (struct decode_options){0}, &out);
    assert_string_equal(buf_cstr(&out), text);
    assert_int_equal(result.kind, kind);
    assert_int_equal(result.is_masked, strstr(text, "<masked>") != NULL);
    buf_fini(&out);
}

static void expect_object(const char *api_version, const char *name, struct slice object,
                          enum decode_kind kind, const char *text)
{
    struct buf value = envelope(api_version, name, object);
    expect(buf_slice(&value), kind, text);
    buf_fini(&value);
}

TEST(decode, other_values_are_text_json_or_a_hex_dump)
{
    expect(SLICE_EMPTY, DECODE_TEXT, "");
    expect(SLICE("a\r\n\x1b"), DECODE_TEXT, "a\r\n\x1b");
    expect(SLICE("{\"a\":1"), DECODE_TEXT, "{\"a\":1");
    expect(SLICE(" {\"b\":[1.50,{ },[]],\"a\":\"\\\"\xc2\x9b\"}\n"), DECODE_JSON,
           "{\n  \"b\": [\n    1.50,\n    {},\n    []\n  ],\n  \"a\": \"\\\"\\u009b\"\n}\n");
    expect(SLICE("a\0\xff"), DECODE_BINARY,
           "00000000  61 00 ff                                          |a..|\n");
}

TEST(decode, encrypted_values_name_their_provider)
{
    expect(SLICE("k8s:enc:aescbc:v1:key1:\xff\0:"), DECODE_ENCRYPTED,
           "<encrypted by Kubernetes: provider aescbc v1, key key1, 3 bytes>\n");
    expect(SLICE("k8s:enc:kms:v2:vault:x"), DECODE_ENCRYPTED,
           "<encrypted by Kubernetes: provider kms v2, plugin vault, 1 bytes>\n");
    expect(SLICE("k8s:enc:\x1b:"), DECODE_ENCRYPTED,
           "<encrypted by Kubernetes: provider unknown unknown, key unknown, 2 bytes>\n");
}

/* Sets `out` to Kubernetes' frame for `object`. Any algorithm but 0 gets the length `len` and DEFLATE. */
static struct slice frame(uint8_t algorithm, struct slice object, uint64_t len, struct buf *out)
{
    struct buf gzip = {0};
    buf_reset(out);
    buf_append_slice(out, SLICE("\0k8s\0\0\0\0\0"));
    out->data[4] = algorithm;
    if (algorithm != 0) {
        gzip_encode(object, &gzip);
        pbwire_put_varint(buf_extend(out, pbwire_varint_size(len)), len);
        object = slice_of(gzip.data + 10, gzip.len - 18);
    }
    buf_append_slice(out, object);
    put_le32(out->data + 5, crc32c(crc32c(0, out->data, 5), out->data + 9, out->len - 9));
    buf_fini(&gzip);
    return buf_slice(out);
}

TEST(decode, a_compressed_object_reads_like_its_content)
{
    const struct slice secret = SLICE(JSON_SECRET "\"data\":{\"a\":\"" PASSWORD_BASE64 "\"}}");
    struct buf value = {0};
    for (uint8_t algorithm = 0; algorithm < 2; algorithm++) {
        struct comparison comparison;
        expect(frame(algorithm, secret, secret.len, &value), DECODE_KUBERNETES,
               "apiVersion: v1\ndata:\n  a: <masked>\nkind: Secret\n");
        comparison_init(&comparison, SLICE_EMPTY, secret, buf_slice(&value),
                        (struct compare_options){0});
        assert_string_equal(comparison.note, "Only the compression changed.");
        comparison_fini(&comparison);
    }
    buf_fini(&value);
}

TEST(decode, a_compressed_object_is_inflated_only_if_it_is_intact_and_small)
{
    static const char corrupt[] = "# the compressed Kubernetes object is corrupt\n<masked>\n";
    const struct slice object = SLICE("{\"kind\":\"Pod\"}");
    struct buf value = {0};
    expect(frame(1, object, object.len - 1, &value), DECODE_KUBERNETES, corrupt);
    expect(frame(1, object, object.len + 1, &value), DECODE_KUBERNETES, corrupt);
    expect(frame(1, object, UINT64_MAX, &value), DECODE_KUBERNETES,
           "# the compressed Kubernetes object exceeds 4 MiB\n<masked>\n");
    expect(frame(2, object, object.len, &value), DECODE_KUBERNETES,
           "# the Kubernetes object is compressed with an unknown algorithm\n<masked>\n");
    frame(0, object, 0, &value);
    for (size_t len = 4; len < value.len; len++) {
        expect(slice_of(value.data, len), DECODE_KUBERNETES, corrupt);
    }
    buf_fini(&value);
}

TEST(decode, zero_is_omitted_unless_the_field_is_a_pointer)
{
    /* The spec has replicas 0 (a pointer), minReadySeconds 0, and paused true. */
    expect_object("apps/v1", "Deployment", SLICE("\x12\x06\x08\x00\x28\x00\x38\x01"),
                  DECODE_KUBERNETES,
                  "apiVersion: apps/v1\nkind: Deployment\nspec:\n  paused: true\n  replicas: 0\n"
                  "  selector: null\n");
}

TEST(decode, unknown_fields_and_kinds_keep_their_numbers)
{
    expect_object("v1", "ConfigMap", SLICE("\x98\x06\x07\x98\x06\x08\xa2\x06\x05\x0a\x03web"),
                  DECODE_KUBERNETES,
                  "99:\n- 7\n- 8\n100:\n  1: web\napiVersion: v1\nkind: ConfigMap\n");
    expect_object("x/v1", "Route", SLICE("\x0a\x03\x0a\x01r\x12\x02\xff\xff"), DECODE_PROTOBUF,
                  "# unknown kind: fields are shown by number\n2: !!binary //8=\n"
                  "apiVersion: x/v1\nkind: Route\nmetadata:\n  name: r\n");
}

TEST(decode, malformed_protobuf_is_labelled_and_keeps_its_bytes)
{
    expect_object(
        "v1", "ConfigMap", SLICE("\x0a\x03\x0a\x01r\x12\x09z"), DECODE_KUBERNETES,
        "# malformed protobuf: some fields do not match the schema\n"
        "(malformed): !!binary Egl6\napiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: r\n");
    expect(SLICE("k8s\0\x0a"), DECODE_BINARY,
           "# malformed Kubernetes protobuf envelope\n"
           "00000000  6b 38 73 00 0a                                    |k8s..|\n");
}

TEST(decode, cbor_is_shown_as_yaml)
{
    expect(SLICE("\xd9\xd9\xf7\xa3\x44kind\x41K\x41l\x85\x20\x19\x01\x00\xf9\x3e\x00\xf5\xf6"
                 "\x41z\xd6\x42\xff\xff"),
           DECODE_KUBERNETES, "kind: K\nl:\n- -1\n- 256\n- 1.5\n- true\n- null\nz: //8=\n");
}

static bool reveals_password(struct slice key, struct slice value, bool show_secrets)
{
    struct buf out = {0};
    struct decode_result result =
        decode_value(key, value, (struct decode_options){.show_secrets = show_secrets}, &out);
    const char *text = buf_cstr(&out);
    /* A hex dump splits the password between lines, so it always counts. */
    bool is_revealed = strstr(text, "hunter") != NULL || strstr(text, "aHVudGVy") != NULL ||
                       result.kind == DECODE_BINARY;
    buf_fini(&out);
    return is_revealed;
}

TEST(decode, every_copy_of_a_secret_is_masked_until_requested)
{
    static const char *const values[] = {
        JSON_SECRET "\"data\":{\"p\":\"" PASSWORD_BASE64 "\"}}",
        JSON_SECRET "\"stringData\":{\"p\":\"" PASSWORD "\"}}",
        JSON_SECRET "\"data\":\"" PASSWORD "\"}",
        JSON_SECRET "\"future\":[\"" PASSWORD "\"]}",
        JSON_SECRET "\"data\":{\"p\":\"" PASSWORD_BASE64,
        JSON_SECRET "\"metadata\":{\"annotations\":{\"kubectl.kubernetes.io/"
                    "last-applied-configuration\":\"" PASSWORD "\"}}}",
        JSON_SECRET "\"data\":{\"p\":\"" PASSWORD_BASE64
                    "\"},\"metadata\":{\"annotations\":{\"note\":\"it is " PASSWORD "\"}}}",
        "{\"kind\":\"SecretList\",\"apiVersion\":\"v1\",\"items\":[{\"data\":{\"p\":\"" PASSWORD
        "\"}}]}",
        "[" JSON_SECRET "\"stringData\":{\"p\":\"" PASSWORD "\"}}]",
        "{\"apiVersion\":\"v1\",\"kind\":\"ConfigMap\",\"data\":{\"m.yaml\":"
        "\"kind: Secret\\nstringData:\\n  p: " PASSWORD "\\n\"}}",
        "{\"copy\":\"{\\\"kind\\\": \\\"Secret\\\",\\\"data\\\":\\\"" PASSWORD "\\\"}\"}",
        ("\xd9\xd9\xf7\xa2\x44kind\x46Secret\x44\x64\x61ta\xa1\x41p\x48" PASSWORD),
    };
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        assert_false(reveals_password(SLICE_EMPTY, slice_str(values[i]), false));
        assert_true(reveals_password(SLICE_EMPTY, slice_str(values[i]), true));
    }
    assert_false(reveals_password(SLICE("/registry/secrets/a/b"), SLICE(PASSWORD), false));
    assert_true(reveals_password(SLICE("/app/secrets/a"), SLICE(PASSWORD), false));
    expect(SLICE(JSON_SECRET "\"data\":{\"p\":\"\"},\"metadata\":{\"annotations\":{\"a\":\"b\"}}}"),
           DECODE_KUBERNETES,
           "apiVersion: v1\ndata:\n  p: <masked>\nkind: Secret\nmetadata:\n  annotations:\n    a: "
           "b\n");
}

TEST(decode, a_secret_that_is_cut_anywhere_stays_masked)
{
    const struct slice object = SLICE("\x0a\x03\x0a\x01s\x12\x0d\x0a\x01p\x12\x08" PASSWORD
                                      "\x1a\x06Opaque\x9a\x06\x08" PASSWORD);
    struct buf whole = envelope("v1", "Secret", object);
    assert_true(reveals_password(SLICE_EMPTY, buf_slice(&whole), true));
    for (size_t len = 0; len <= object.len; len++) {
        struct buf value = envelope("v1", "Secret", slice_of(object.data, len));
        assert_false(reveals_password(SLICE_EMPTY, buf_slice(&value), false));
        assert_false(reveals_password(SLICE_EMPTY, slice_of(whole.data, value.len), false));
        buf_fini(&value);
    }
    buf_fini(&whole);
}

TEST(decode, depth_node_count_and_output_are_bounded)
{
    struct buf value = {0};
    struct buf out = {0};
    const struct decode_options options = {0};
    memset(buf_extend(&value, 100000), '[', 100000);
    memset(buf_extend(&value, 100000), ']', 100000);
    assert_int_equal(decode_value(SLICE_EMPTY, buf_slice(&value), options, &out).kind, DECODE_TEXT);

    buf_reset(&out);
    value.len = 120;
    for (int i = 0; i < 100000; i++) {
        buf_append_str(&value, i == 0 ? "0" : ",0");
    }
    memset(buf_extend(&value, 120), ']', 120);
    assert_true(decode_value(SLICE_EMPTY, buf_slice(&value), options, &out).is_truncated);
    assert_in_range(out.len, DECODE_TEXT_MAX - 1000, DECODE_TEXT_MAX);

    buf_reset(&out);
    buf_reset(&value);
    for (int i = 0; i < 600000; i++) {
        buf_append_slice(&value, SLICE("\x78\x00"));
    }
    struct buf object = envelope("v1", "ConfigMap", buf_slice(&value));
    assert_int_equal(decode_value(SLICE_EMPTY, buf_slice(&object), options, &out).kind,
                     DECODE_BINARY);
    assert_true(slice_starts(buf_slice(&out), SLICE("# not decoded: ")));
    buf_fini(&object);
    buf_fini(&value);
    buf_fini(&out);
}

TEST(compare, a_masked_secret_shows_which_entry_changed)
{
    struct comparison comparison;
    comparison_init(&comparison, SLICE_EMPTY,
                    SLICE(JSON_SECRET "\"data\":{\"a\":\"1\",\"b\":\"2\",\"c\":\"3\"}}"),
                    SLICE(JSON_SECRET "\"data\":{\"b\":\"2\",\"c\":\"4\"}}"),
                    (struct compare_options){0});
    assert_string_equal(buf_cstr(&comparison.old_text),
                        "apiVersion: v1\ndata:\n  a: <masked>\n  b: <masked>\n"
                        "  c: <masked, before>\nkind: Secret\n");
    assert_string_equal(
        buf_cstr(&comparison.new_text),
        "apiVersion: v1\ndata:\n  b: <masked>\n  c: <masked, after>\nkind: Secret\n");
    assert_true(comparison.result.is_masked);
    comparison_fini(&comparison);
}
