/* Extracts the fields of struct kube_object from the three formats in which the API server stores objects: protobuf
 * (the magic "k8s\0", then an envelope with the type and the raw object), JSON and CBOR.
 *
 * The protobuf field numbers are those of k8s.io/apimachinery and k8s.io/api/core/v1, which never change. */
#include "programs/undo/kube_object.h"

#include "codec/json/json.h"
#include "codec/proto/pbwire.h"
#include "programs/decode/compression.h"
#include "programs/decode/metadata.h"

#include <inttypes.h>

#define PROTOBUF_MAGIC SLICE("k8s\0")
/* A JSON tree takes up to 30 times the size of its text. Kubernetes limits objects to 3 MiB. */
#define JSON_BYTES_MAX ((size_t)4 * 1024 * 1024)

enum { ENVELOPE_TYPE = 1, ENVELOPE_RAW = 2, TYPE_KIND = 2 };
enum { OBJECT_METADATA = 1, OBJECT_SPEC = 2 };
enum { METADATA_UID = 5, METADATA_DELETION_TIMESTAMP = 9, METADATA_OWNER = 13, OWNER_UID = 4 };
enum { SERVICE_PORT = 1, SERVICE_IP = 3, SERVICE_HEALTH_PORT = 12, SERVICE_IPS = 18 };
enum { PORT_NODE_PORT = 5, CLAIM_VOLUME_NAME = 3, VOLUME_CLAIM = 4, REFERENCE_UID = 4 };

#define IP_TEXT_MAX 45 /* the longest IPv6 address */

static void list_append(struct kube_list *list, struct slice item)
{
    if (item.len > 0 && list->count < KUBE_LIST_MAX) {
        list->items[list->count++] = item;
    }
}

static void add_ip(struct arena *arena, struct kube_object *object, struct slice ip)
{
    if (ip.len > 0 && ip.len <= IP_TEXT_MAX && !slice_eq_str(ip, "None") &&
        object->addresses.count < KUBE_LIST_MAX) {
        list_append(
            &object->addresses,
            slice_str(arena_printf(arena, "cluster IP %.*s", (int)ip.len, (const char *)ip.data)));
    }
}

static void add_port(struct arena *arena, struct kube_object *object, uint64_t port)
{
    if (port != 0 && object->addresses.count < KUBE_LIST_MAX) {
        list_append(&object->addresses, slice_str(arena_printf(arena, "node port %" PRIu64, port)));
    }
}

/* ---- protobuf --------------------------------------------------------------------------------- */

/* Returns the last field with this number, or zeros. */
static struct pbwire_field field_of(struct slice message, uint32_t number)
{
    struct pbwire_iter fields = pbwire_iter_init(message);
    struct pbwire_field found = {0};
    struct pbwire_field field = {0};
    while (pbwire_next(&fields, &field)) {
        found = field.number == number ? field : found;
    }
    found.bytes = found.type == PBWIRE_BYTES ? found.bytes : SLICE_EMPTY;
    found.value = found.type == PBWIRE_VARINT ? found.value : 0;
    return found;
}

static void read_protobuf_service(struct arena *arena, struct slice spec, struct kube_object *out)
{
    struct pbwire_iter fields = pbwire_iter_init(spec);
    struct pbwire_field field;
    while (pbwire_next(&fields, &field)) {
        if (field.type != PBWIRE_BYTES) {
            continue;
        }
        if (field.number == SERVICE_IP || field.number == SERVICE_IPS) {
            add_ip(arena, out, field.bytes);
        } else if (field.number == SERVICE_PORT) {
            add_port(arena, out, field_of(field.bytes, PORT_NODE_PORT).value);
        }
    }
    add_port(arena, out, field_of(spec, SERVICE_HEALTH_PORT).value);
}

static bool read_protobuf(struct arena *arena, struct slice envelope, struct kube_object *out)
{
    struct slice kind = field_of(field_of(envelope, ENVELOPE_TYPE).bytes, TYPE_KIND).bytes;
    struct slice raw = field_of(envelope, ENVELOPE_RAW).bytes;
    struct slice metadata = field_of(raw, OBJECT_METADATA).bytes;
    struct slice spec = field_of(raw, OBJECT_SPEC).bytes;
    struct pbwire_iter fields = pbwire_iter_init(metadata);
    struct pbwire_field field;
    while (pbwire_next(&fields, &field)) {
        if (field.type != PBWIRE_BYTES) {
            continue;
        }
        if (field.number == METADATA_UID) {
            out->uid = field.bytes;
        } else if (field.number == METADATA_DELETION_TIMESTAMP) {
            out->is_terminating = true;
        } else if (field.number == METADATA_OWNER) {
            list_append(&out->owners, field_of(field.bytes, OWNER_UID).bytes);
        }
    }
    if (slice_eq_str(kind, "Service")) {
        read_protobuf_service(arena, spec, out);
    } else if (slice_eq_str(kind, "PersistentVolumeClaim")) {
        out->volume = field_of(spec, CLAIM_VOLUME_NAME).bytes;
    } else if (slice_eq_str(kind, "PersistentVolume")) {
        out->claim = field_of(field_of(spec, VOLUME_CLAIM).bytes, REFERENCE_UID).bytes;
    }
    return metadata.len > 0 && fields.err == ERR_OK;
}

/* ---- JSON ------------------------------------------------------------------------------------- */

static struct slice text_of(const struct json *object, const char *name)
{
    return json_string_or(json_get(object, name), SLICE_EMPTY);
}

static uint64_t number_of(const struct json *object, const char *name)
{
    uint64_t number = 0;
    return json_to_u64(json_get(object, name), &number) == ERR_OK ? number : 0;
}

static const struct json *first_of(const struct json *object, const char *name)
{
    const struct json *array = json_get(object, name);
    return array != NULL && array->kind == JSON_ARRAY ? array->children.first : NULL;
}

static void read_json_service(struct arena *arena, const struct json *spec, struct kube_object *out)
{
    add_ip(arena, out, text_of(spec, "clusterIP"));
    for (const struct json *ip = first_of(spec, "clusterIPs"); ip != NULL; ip = ip->next) {
        add_ip(arena, out, json_string_or(ip, SLICE_EMPTY));
    }
    for (const struct json *port = first_of(spec, "ports"); port != NULL; port = port->next) {
        add_port(arena, out, number_of(port, "nodePort"));
    }
    add_port(arena, out, number_of(spec, "healthCheckNodePort"));
}

static bool read_json(struct arena *arena, struct slice text, struct kube_object *out)
{
    struct json *root = NULL;
    struct errbuf why;
    if (text.len > JSON_BYTES_MAX ||
        json_parse_deep(arena, text, JSON_DEPTH_DEEP, &root, &why) != ERR_OK) {
        return false;
    }
    const struct json *metadata = json_get(root, "metadata");
    const struct json *spec = json_get(root, "spec");
    struct slice kind = text_of(root, "kind");
    out->uid = text_of(metadata, "uid");
    out->is_terminating = text_of(metadata, "deletionTimestamp").len > 0;
    for (const struct json *owner = first_of(metadata, "ownerReferences"); owner != NULL;
         owner = owner->next) {
        list_append(&out->owners, text_of(owner, "uid"));
    }
    if (slice_eq_str(text_of(root, "apiVersion"), "v1") && slice_eq_str(kind, "Service")) {
        read_json_service(arena, spec, out);
    } else if (slice_eq_str(kind, "PersistentVolumeClaim")) {
        out->volume = text_of(spec, "volumeName");
    } else if (slice_eq_str(kind, "PersistentVolume")) {
        out->claim = text_of(json_get(spec, "claimRef"), "uid");
    }
    return kind.len > 0 && metadata != NULL && metadata->kind == JSON_OBJECT;
}

/* ---- CBOR ------------------------------------------------------------------------------------- */

struct cbor_reading {
    struct arena *arena;
    struct kube_object *object;
};

/* Only custom resources are stored in CBOR, so the metadata is all that matters. */
static void on_cbor_field(void *ctx, enum metadata_field field, struct slice text)
{
    const struct cbor_reading *reading = ctx;
    struct slice copy = slice_of(arena_dup(reading->arena, text.data, text.len), text.len);
    if (field == METADATA_FIELD_UID) {
        reading->object->uid = copy;
    } else if (field == METADATA_FIELD_OWNER_UID) {
        list_append(&reading->object->owners, copy);
    } else {
        reading->object->is_terminating = true;
    }
}

bool kube_object_read(struct arena *arena, struct slice value, struct kube_object *out)
{
    *out = (struct kube_object){0};
    if (compression_unwrap(arena, &value) != nullptr) {
        return false;
    }
    bool is_object =
        slice_starts(value, PROTOBUF_MAGIC)
            ? read_protobuf(arena, slice_skip(value, PROTOBUF_MAGIC.len), out)
        : slice_starts(value, SLICE("{"))
            ? read_json(arena, value, out)
            : metadata_read_cbor(value, on_cbor_field, &(struct cbor_reading){arena, out});
    if (!is_object) {
        *out = (struct kube_object){0};
    }
    return is_object;
}

bool kube_object_is_terminating(struct slice value)
{
    struct slice field = SLICE("deletionTimestamp");
    struct kube_object object;
    struct arena arena;
    /* JSON and CBOR spell out the field's name, so most values need no parsing. */
    if (!slice_starts(value, PROTOBUF_MAGIC) && !slice_starts(value, COMPRESSION_MAGIC) &&
        (value.len == 0 || memmem(value.data, value.len, field.data, field.len) == NULL)) {
        return false;
    }
    arena_init(&arena);
    bool is_terminating = kube_object_read(&arena, value, &object) && object.is_terminating;
    arena_fini(&arena);
    return is_terminating;
}

/* Services have two directories, and the resources of an API group that a CustomResourceDefinition
 * adds are in the directory of that group, whose name always has a dot. */
size_t kube_resource_len(struct slice key)
{
    struct slice part;
    struct slice rest = slice_split(key, '/', &part);
    if (part.len > 0 && (slice_eq_str(part, "services") || memchr(part.data, '.', part.len))) {
        rest = slice_split(rest, '/', &part);
    }
    size_t len = key.len - rest.len;
    return part.len == 0 || key.data[len - 1] != '/' ? 0 : len;
}
