/* Encodes profile.proto directly, field by field. Strings are indexes into the profile's string table, whose first
 * entry is "". Each Location (a code address) gets its own Function message; pprof merges those with the same name. */
#include "codec/proto/pprof.h"

#include "base/coll.h"
#include "base/digest.h"
#include "base/mem.h"
#include "codec/gzip.h"
#include "codec/proto/pbwire.h"

/* Field numbers of profile.proto. */
enum {
    PROFILE_SAMPLE_TYPE = 1,
    PROFILE_SAMPLE = 2,
    PROFILE_MAPPING = 3,
    PROFILE_LOCATION = 4,
    PROFILE_FUNCTION = 5,
    PROFILE_STRING = 6,
    PROFILE_TIME = 9,
    PROFILE_DURATION = 10,
    PROFILE_PERIOD_TYPE = 11,
    PROFILE_PERIOD = 12,
    TYPE_NAME = 1,
    TYPE_UNIT = 2,
    SAMPLE_LOCATION = 1,
    SAMPLE_VALUE = 2,
    SAMPLE_LABEL = 3,
    LABEL_KEY = 1,
    LABEL_TEXT = 2,
    MAPPING_ID = 1,
    MAPPING_START = 2,
    MAPPING_END = 3,
    MAPPING_OFFSET = 4,
    MAPPING_FILE = 5,
    MAPPING_HAS_FUNCTIONS = 7,
    LOCATION_ID = 1,
    LOCATION_MAPPING = 2,
    LOCATION_ADDRESS = 3,
    LOCATION_LINE = 4,
    LINE_FUNCTION = 1,
    FUNCTION_ID = 1,
    FUNCTION_NAME = 2,
    FUNCTION_SYSTEM_NAME = 3,
};

struct location {
    struct map_node node;
    uint64_t address;
    uint64_t id;
};

/* An entry of the string table. */
struct text {
    struct map_node node;
    struct slice bytes;
    uint64_t id;
};

struct range {
    uint64_t start;
    uint64_t end;
};

struct pprof {
    struct arena arena;
    struct map locations;
    struct map texts;
    struct buf out;        /* the Profile message so far */
    struct buf submessage; /* the sub-message being built */
    size_t value_count;
    uint64_t location_count;
    uint64_t text_count;
    struct buf ranges; /* struct range of every mapping */
};

/* ---- wire format ----------------------------------------------------------------------------- */

static void put_varint(struct buf *out, uint64_t value)
{
    uint8_t bytes[PBWIRE_VARINT_MAX];
    buf_append(out, bytes, (size_t)(pbwire_put_varint(bytes, value) - bytes));
}

static void put_number(struct buf *out, uint32_t field, uint64_t value)
{
    put_varint(out, pbwire_tag(field, PBWIRE_VARINT));
    put_varint(out, value);
}

static void put_bytes(struct buf *out, uint32_t field, struct slice bytes)
{
    put_varint(out, pbwire_tag(field, PBWIRE_BYTES));
    put_varint(out, bytes.len);
    buf_append_slice(out, bytes);
}

/* Appends the sub-message in pprof->part as a field of the profile, and clears it. */
static void flush_submessage(struct pprof *pprof, uint32_t field)
{
    put_bytes(&pprof->out, field, buf_slice(&pprof->submessage));
    buf_reset(&pprof->submessage);
}

/* ---- string table ---------------------------------------------------------------------------- */

static bool text_eq(const struct map_node *node, const void *key)
{
    return slice_eq(CONTAINER_OF_CONST(node, struct text, node)->bytes, *(const struct slice *)key);
}

/* Returns the index of `text` in the string table, and adds it if it is new. */
static uint64_t intern_string(struct pprof *pprof, const char *text)
{
    struct slice bytes = slice_str(text);
    uint64_t hash = hash64(0, bytes);
    struct map_node *node = map_find(&pprof->texts, hash, text_eq, &bytes);
    if (node != NULL) {
        return CONTAINER_OF(node, struct text, node)->id;
    }
    struct text *added = ARENA_NEW(&pprof->arena, struct text);
    added->bytes = slice_of(arena_dup(&pprof->arena, bytes.data, bytes.len), bytes.len);
    added->id = pprof->text_count++;
    map_insert(&pprof->texts, &added->node, hash);
    put_bytes(&pprof->out, PROFILE_STRING, bytes);
    return added->id;
}

static void put_type(struct pprof *pprof, uint32_t field, const struct pprof_type *type)
{
    put_number(&pprof->submessage, TYPE_NAME, intern_string(pprof, type->name));
    put_number(&pprof->submessage, TYPE_UNIT, intern_string(pprof, type->unit));
    flush_submessage(pprof, field);
}

/* ---- the profile ----------------------------------------------------------------------------- */

struct pprof *pprof_new(const struct pprof_type *types, size_t count)
{
    struct pprof *pprof = NEW(struct pprof);
    ASSERT(count >= 1);
    ASSERT(count <= PPROF_VALUES_MAX);
    arena_init(&pprof->arena);
    map_init(&pprof->locations);
    map_init(&pprof->texts);
    pprof->value_count = count;
    intern_string(pprof, "");
    for (size_t i = 0; i < count; i++) {
        put_type(pprof, PROFILE_SAMPLE_TYPE, &types[i]);
    }
    put_type(pprof, PROFILE_PERIOD_TYPE, &types[count - 1]);
    return pprof;
}

void pprof_set_period(struct pprof *pprof, int64_t period, int64_t time_ns, int64_t duration_ns)
{
    put_number(&pprof->out, PROFILE_PERIOD, (uint64_t)period);
    put_number(&pprof->out, PROFILE_TIME, (uint64_t)time_ns);
    put_number(&pprof->out, PROFILE_DURATION, (uint64_t)duration_ns);
}

void pprof_mapping(struct pprof *pprof, uint64_t start, uint64_t end, uint64_t offset,
                   const char *path)
{
    const struct range range = {start, end};
    struct buf *submessage = &pprof->submessage;
    uint64_t file = intern_string(pprof, path);
    buf_append(&pprof->ranges, &range, sizeof(range));
    put_number(submessage, MAPPING_ID, pprof->ranges.len / sizeof(range));
    put_number(submessage, MAPPING_START, start);
    put_number(submessage, MAPPING_END, end);
    put_number(submessage, MAPPING_OFFSET, offset);
    put_number(submessage, MAPPING_FILE, file);
    put_number(submessage, MAPPING_HAS_FUNCTIONS, 1);
    flush_submessage(pprof, PROFILE_MAPPING);
}

/* Returns the ID of the mapping that contains the address, or 0. */
static uint64_t mapping_of(const struct pprof *pprof, uint64_t address)
{
    for (size_t at = 0; at < pprof->ranges.len; at += sizeof(struct range)) {
        struct range range;
        memcpy(&range, pprof->ranges.data + at, sizeof(range));
        if (address >= range.start && address < range.end) {
            return at / sizeof(range) + 1;
        }
    }
    return 0;
}

static bool location_eq(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct location, node)->address == *(const uint64_t *)key;
}

static void put_location(struct pprof *pprof, uint64_t id, uint64_t address, const char *function)
{
    struct buf *submessage = &pprof->submessage;
    if (function != NULL) {
        uint64_t name = intern_string(pprof, function);
        put_number(submessage, FUNCTION_ID, id);
        put_number(submessage, FUNCTION_NAME, name);
        put_number(submessage, FUNCTION_SYSTEM_NAME, name);
        flush_submessage(pprof, PROFILE_FUNCTION);
    }
    put_number(submessage, LOCATION_ID, id);
    put_number(submessage, LOCATION_MAPPING, mapping_of(pprof, address));
    put_number(submessage, LOCATION_ADDRESS, address);
    if (function != NULL) {
        struct buf line = {0};
        put_number(&line, LINE_FUNCTION, id);
        put_bytes(submessage, LOCATION_LINE, buf_slice(&line));
        buf_fini(&line);
    }
    flush_submessage(pprof, PROFILE_LOCATION);
}

uint64_t pprof_location(struct pprof *pprof, uint64_t address, const char *function)
{
    uint64_t hash = hash64(0, slice_of(&address, sizeof(address)));
    struct map_node *node =
        address == 0 ? NULL : map_find(&pprof->locations, hash, location_eq, &address);
    if (node != NULL) {
        return CONTAINER_OF(node, struct location, node)->id;
    }
    struct location *added = ARENA_NEW(&pprof->arena, struct location);
    added->address = address;
    added->id = ++pprof->location_count;
    map_insert(&pprof->locations, &added->node, hash);
    put_location(pprof, added->id, address, function);
    return added->id;
}

void pprof_sample(struct pprof *pprof, const uint64_t *locations, size_t depth,
                  const int64_t *values, const char *thread)
{
    struct buf *submessage = &pprof->submessage;
    struct buf label = {0};
    if (thread != NULL) {
        put_number(&label, LABEL_KEY, intern_string(pprof, "thread"));
        put_number(&label, LABEL_TEXT, intern_string(pprof, thread));
    }
    for (size_t i = 0; i < depth; i++) {
        put_number(submessage, SAMPLE_LOCATION, locations[i]);
    }
    for (size_t i = 0; i < pprof->value_count; i++) {
        put_number(submessage, SAMPLE_VALUE, (uint64_t)values[i]);
    }
    if (thread != NULL) {
        put_bytes(submessage, SAMPLE_LABEL, buf_slice(&label));
    }
    flush_submessage(pprof, PROFILE_SAMPLE);
    buf_fini(&label);
}

void pprof_finish(struct pprof **pprof, struct buf *out)
{
    gzip_encode(buf_slice(&(*pprof)->out), out);
    buf_fini(&(*pprof)->out);
    buf_fini(&(*pprof)->submessage);
    buf_fini(&(*pprof)->ranges);
    map_fini(&(*pprof)->locations);
    map_fini(&(*pprof)->texts);
    arena_fini(&(*pprof)->arena);
    mem_free(*pprof);
    *pprof = NULL;
}
