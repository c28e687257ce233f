#include "state/entry_form.h"

#include "codec/proto/pbwire.h"

/* Field numbers of InternalRaftRequest, and of the v2 Request. */
enum { WRAPPED_V2 = 2, FIRST_METADATA = 1300 };
enum { V2_METHOD = 2, V2_PATH = 3 };

struct slice entry_field(struct slice entry, uint32_t number)
{
    struct pbwire_iter it = pbwire_iter_init(entry);
    struct pbwire_field field;
    while (pbwire_next(&it, &field)) {
        if (field.number == number && field.type == PBWIRE_BYTES) {
            return field.bytes;
        }
    }
    return (struct slice){0};
}

/* In an InternalRaftRequest, the field with the method's number is a message, and no method is a valid one. */
bool entry_is_bare_v2(struct slice entry)
{
    static const char *const methods[] = {"PUT", "SYNC", "DELETE", "POST", "GET", "QGET"};
    struct slice method = entry_field(entry, V2_METHOD);
    for (size_t i = 0; method.len > 0 && i < ARRAY_LEN(methods); i++) {
        if (slice_eq_str(method, methods[i])) {
            return true;
        }
    }
    return false;
}

enum entry_form entry_form_of(struct slice entry)
{
    struct pbwire_iter it = pbwire_iter_init(entry);
    struct pbwire_field field;
    bool has_v2 = false;
    bool has_v3_metadata = false;
    while (pbwire_next(&it, &field)) {
        has_v2 |= field.number == WRAPPED_V2;
        has_v3_metadata |= field.number >= FIRST_METADATA;
    }
    if (has_v2 == has_v3_metadata) {
        return ENTRY_PORTABLE;
    }
    if (has_v3_metadata) {
        return ENTRY_V3_METADATA;
    }
    bool is_metadata = slice_eq_str(entry_field(entry, V2_METHOD), "PUT") &&
                       slice_starts(entry_field(entry, V2_PATH), SLICE("/0/"));
    return is_metadata ? ENTRY_V2_METADATA : ENTRY_V2_DATA;
}

bool entry_form_suits(enum entry_form form, struct version version, uint32_t patch)
{
    int from_3_5 = version_cmp(version, (struct version){3, 5});
    int from_3_7 = version_cmp(version, (struct version){3, 7});
    switch (form) {
    case ENTRY_PORTABLE:
        return true;
    case ENTRY_V3_METADATA:
        return from_3_5 >= 0;
    case ENTRY_V2_METADATA:
        return from_3_7 < 0 || (from_3_7 == 0 && patch >= 4);
    case ENTRY_V2_DATA:
        return from_3_5 <= 0;
    }
    UNREACHABLE();
}
