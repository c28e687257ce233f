/* Writing, in both styles. The walk over the descriptor is one; where the styles differ, a function
 * of few lines says how. */
#include "codec/json/pbjson.h"

#include "base/digest.h"
#include "base/text/json_writer.h"
#include "codec/proto/pb_priv.h"

#include "rpc.pb-c.h"

/* What Go's generator calls the field that holds a oneof. Only what etcdctl prints is here. */
static const char *go_oneof_name(const ProtobufCMessageDescriptor *type)
{
    ASSERT(type == &etcdserverpb__response_op__descriptor);
    return "Response";
}

static const void *at(const void *base, size_t offset)
{
    return (const uint8_t *)base + offset;
}

static bool is_zero(pb_field *field, const void *value)
{
    switch ((int)field->type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_ENUM:
    case PROTOBUF_C_TYPE_BOOL:
        return *(const int32_t *)value == 0;
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_UINT64:
        return *(const int64_t *)value == 0;
    case PROTOBUF_C_TYPE_STRING:
        return (*(const char *const *)value)[0] == 0;
    case PROTOBUF_C_TYPE_BYTES:
        return ((const ProtobufCBinaryData *)value)->len == 0;
    case PROTOBUF_C_TYPE_MESSAGE:
        return *(const void *const *)value == NULL;
    }
    UNREACHABLE(); /* no message of etcd's has other types */
}

/* An enum that has no name for a number is shown by the number. */
static void put_enum(struct json_writer *json, const char *name, pb_field *field, int32_t number,
                     enum pbjson_style style)
{
    const ProtobufCEnumValue *value =
        style == PBJSON_PROTO ? protobuf_c_enum_descriptor_get_value(field->descriptor, number)
                              : NULL;
    if (value != NULL) {
        json_put_str(json, name, value->name);
    } else {
        json_put_i64(json, name, number);
    }
}

/* Numbers that other commands show and take in hexadecimal. */
static bool is_id(pb_field *field)
{
    static const char *const names[] = {"cluster_id", "member_id", "memberID", "ID",
                                        "leader",     "lease",     "TargetID"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (strcmp(field->name, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

static void put_value(struct json_writer *json, const char *name, pb_field *field,
                      const void *value, enum pbjson_style style)
{
    int type = (int)field->type;
    if (style == PBJSON_HEX && type == PROTOBUF_C_TYPE_BYTES) {
        buf_append_hex(json_open_string(json, name), pb_bytes(*(const ProtobufCBinaryData *)value));
        json_close_string(json);
        return;
    }
    bool is_64_bit = type == PROTOBUF_C_TYPE_INT64 || type == PROTOBUF_C_TYPE_UINT64;
    if (style == PBJSON_HEX && is_64_bit && is_id(field)) {
        json_put_id(json, name, *(const uint64_t *)value);
        return;
    }
    switch (type) {
    case PROTOBUF_C_TYPE_INT32:
        json_put_i64(json, name, *(const int32_t *)value);
        return;
    case PROTOBUF_C_TYPE_ENUM:
        put_enum(json, name, field, *(const int32_t *)value, style);
        return;
    case PROTOBUF_C_TYPE_UINT32:
        json_put_u64(json, name, *(const uint32_t *)value);
        return;
    case PROTOBUF_C_TYPE_BOOL:
        json_put_bool(json, name, *(const protobuf_c_boolean *)value != 0);
        return;
    case PROTOBUF_C_TYPE_INT64:
        (style == PBJSON_PROTO ? json_put_quoted_i64 : json_put_i64)(json, name,
                                                                     *(const int64_t *)value);
        return;
    case PROTOBUF_C_TYPE_UINT64:
        if (style == PBJSON_PROTO) {
            buf_append_u64(json_open_string(json, name), *(const uint64_t *)value);
            json_close_string(json);
        } else {
            json_put_u64(json, name, *(const uint64_t *)value);
        }
        return;
    case PROTOBUF_C_TYPE_STRING:
        json_put_str(json, name, *(const char *const *)value);
        return;
    case PROTOBUF_C_TYPE_BYTES:
        json_put_base64(json, name, pb_bytes(*(const ProtobufCBinaryData *)value));
        return;
    case PROTOBUF_C_TYPE_MESSAGE:
        pbjson_encode(*(const void *const *)value, style, json_slot(json, name));
        return;
    }
    UNREACHABLE();
}

static bool is_present(const ProtobufCMessage *message, pb_field *field)
{
    if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        return *(const size_t *)at(message, field->quantifier_offset) > 0;
    }
    if (pb__is_oneof(field)) {
        return *(const uint32_t *)at(message, field->quantifier_offset) == field->id;
    }
    return !is_zero(field, at(message, field->offset));
}

void pbjson__put_fields(const ProtobufCMessage *message, enum pbjson_style style,
                        struct json_writer *json, pb_field **open)
{
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        pb_field *field = &message->descriptor->fields[i];
        const void *value = at(message, field->offset);
        if (!is_present(message, field)) {
            continue;
        }
        if (*open != NULL && *open != field) {
            json_close(json);
            *open = NULL;
        }
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            if (*open == NULL) {
                json_open_array(json, field->name);
                *open = field;
            }
            size_t count = *(const size_t *)at(message, field->quantifier_offset);
            for (size_t k = 0; k < count; k++) {
                put_value(json, NULL, field,
                          at(*(const void *const *)value, k * pb__element_size(field)), style);
            }
        } else if (pb__is_oneof(field) && style != PBJSON_PROTO) {
            json_open_object(json, go_oneof_name(message->descriptor));
            put_value(json, field->name, field, value, style);
            json_close(json);
        } else {
            put_value(json, field->name, field, value, style);
        }
    }
}

void pbjson_encode(const void *base, enum pbjson_style style, struct buf *out)
{
    const ProtobufCMessage *message = base;
    pb_field *open = NULL;
    struct json_writer json =
        json_begin_object(out, style == PBJSON_PROTO ? JSON_ESCAPE_PROTO : JSON_ESCAPE_GO);
    pbjson__put_fields(message, style, &json, &open);
    if (open != NULL) {
        json_close(&json);
    }
    /* Go shows an interface that holds nothing as null. */
    if (style != PBJSON_PROTO && !json.has_items &&
        message->descriptor == &etcdserverpb__response_op__descriptor) {
        json_put_null(&json, "Response");
    }
    json_end(&json);
}
