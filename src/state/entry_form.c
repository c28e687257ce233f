/* Classifies an entry by scanning its outermost protobuf fields, without decoding it. */
#include "state/entry_form.h"

#include "codec/proto/pbwire.h"

/* Field numbers of InternalRaftRequest (its `v2`, and the first of its metadata requests), and of the v2 Request. */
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

/* Field 2 is the method of a bare v2 Request, and the wrapped v2 message of an InternalRaftRequest. No method name
 * is a valid message, so the content tells them apart. */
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
        /* Field 2 marks both a wrapped and a bare v2 request. */
        has_v2 |= field.number == WRAPPED_V2;
        has_v3_metadata |= field.number >= FIRST_METADATA;
    }
    /* With neither field it is a v3 request, and with both it is metadata in both forms. */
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
    int cmp_3_5 = version_cmp(version, (struct version){3, 5});
    int cmp_3_7 = version_cmp(version, (struct version){3, 7});
    switch (form) {
    case ENTRY_PORTABLE:
        return true;
    case ENTRY_V3_METADATA:
        return cmp_3_5 >= 0;
    case ENTRY_V2_METADATA:
        return cmp_3_7 < 0 || (cmp_3_7 == 0 && patch >= 4);
    case ENTRY_V2_DATA:
        return cmp_3_5 <= 0;
    }
    UNREACHABLE();
}
