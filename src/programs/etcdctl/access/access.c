/* Builds, sorts and searches a struct access, and classifies and names its items. */
#include "programs/etcdctl/access/access.h"

#include "programs/common/output/readable.h"

#include <stdlib.h>

#define NAME_COLUMNS 200
#define BCRYPT_LEN 60

void access_init(struct access *access)
{
    *access = (struct access){0};
    arena_init(&access->arena);
}

void access_fini(struct access *access)
{
    mem_free(access->items);
    arena_fini(&access->arena);
}

struct slice access_keep(struct access *access, struct slice bytes)
{
    return bytes.len == 0 ? SLICE_EMPTY
                          : slice_of(arena_dup(&access->arena, bytes.data, bytes.len), bytes.len);
}

struct access_item *access_add(struct access *access, enum access_kind kind, struct slice name)
{
    struct access_item *item = ARRAY_PUSH(access->items, access->count, access->cap);
    *item = (struct access_item){.kind = kind, .name = access_keep(access, name)};
    return item;
}

/* ---- order ----------------------------------------------------------------------------------- */

static int compare_items(const void *left, const void *right)
{
    const struct access_item *a = left;
    const struct access_item *b = right;
    return a->kind != b->kind ? THREE_WAY(a->kind, b->kind) : slice_cmp(a->name, b->name);
}

static int compare_ranges(const void *left, const void *right)
{
    const struct access_permission *a = left;
    const struct access_permission *b = right;
    int order = slice_cmp(a->key, b->key);
    return order != 0 ? order : slice_cmp(a->end, b->end);
}

static int compare_role_names(const void *left, const void *right)
{
    return slice_cmp(*(const struct slice *)left, *(const struct slice *)right);
}

/* Sorts a role's permissions, and merges those with equal ranges into one with the union of their rights. Upstream
 * etcd can store a range twice, and then allows what either entry does. */
static void sort_and_merge_permissions(struct access_item *role)
{
    struct access_permission *list = role->permissions;
    size_t last = 0;
    qsort(list, role->permission_count, sizeof(*list), compare_ranges);
    for (size_t i = 1; i < role->permission_count; i++) {
        if (compare_ranges(&list[last], &list[i]) == 0) {
            list[last].rights |= list[i].rights;
        } else {
            list[++last] = list[i];
        }
    }
    role->permission_count = last + 1;
}

static void sort_unique_roles(struct access_item *user)
{
    size_t last = 0;
    qsort(user->roles, user->role_count, sizeof(*user->roles), compare_role_names);
    for (size_t i = 1; i < user->role_count; i++) {
        if (!slice_eq(user->roles[last], user->roles[i])) {
            user->roles[++last] = user->roles[i];
        }
    }
    user->role_count = last + 1;
}

void access_sort(struct access *access)
{
    if (access->count > 0) {
        qsort(access->items, access->count, sizeof(*access->items), compare_items);
    }
    for (size_t i = 0; i < access->count; i++) {
        if (access->items[i].permission_count > 0) {
            sort_and_merge_permissions(&access->items[i]);
        }
        if (access->items[i].role_count > 0) {
            sort_unique_roles(&access->items[i]);
        }
    }
}

struct access_item *access_find(const struct access *access, enum access_kind kind,
                                struct slice name)
{
    const struct access_item wanted = {.kind = kind, .name = name};
    return access->count == 0
               ? NULL
               : bsearch(&wanted, access->items, access->count, sizeof(wanted), compare_items);
}

const struct access_permission *access_find_range(const struct access_item *role,
                                                  const struct access_permission *range)
{
    return role->permission_count == 0 ? NULL
                                       : bsearch(range, role->permissions, role->permission_count,
                                                 sizeof(*range), compare_ranges);
}

bool access_has_role(const struct access_item *user, struct slice role)
{
    return user->role_count > 0 &&
           bsearch(&role, user->roles, user->role_count, sizeof(role), compare_role_names) != NULL;
}

/* ---- text ------------------------------------------------------------------------------------ */

bool access_is_hash(struct slice text)
{
    return text.len == BCRYPT_LEN && slice_starts(text, SLICE("$2")) && readable_is_text(text);
}

const char *access_rights_name(unsigned rights)
{
    return rights == ACCESS_READ ? "read" : rights == ACCESS_WRITE ? "write" : "readwrite";
}

/* Returns true if [key, end) covers exactly the keys with the prefix `key`: `end` is `key` without its trailing 0xff
 * bytes, and with the last byte incremented. */
static bool is_prefix_end(struct slice key, struct slice end)
{
    while (key.len > 0 && key.data[key.len - 1] == 0xff) {
        key.len--;
    }
    return key.len > 0 && end.len == key.len && memcmp(key.data, end.data, key.len - 1) == 0 &&
           end.data[key.len - 1] == key.data[key.len - 1] + 1;
}

enum access_range access_range_of(const struct access_permission *permission)
{
    const struct slice nul_key = slice_of("", 1);
    if (permission->end.len == 0) {
        return RANGE_KEY;
    }
    if (slice_eq(permission->end, nul_key)) {
        return slice_eq(permission->key, nul_key) ? RANGE_ALL_KEYS : RANGE_FROM_KEY;
    }
    return is_prefix_end(permission->key, permission->end) ? RANGE_PREFIX : RANGE_SPAN;
}

void access_write_name(const struct access_item *item, struct buf *out)
{
    if (item->kind == ACCESS_RULE) {
        buf_append_str(out, item->rule.scope == RULE_QUOTA ? "" : "limit ");
        rule_write_name(&item->rule, out);
    } else {
        buf_append_str(out, item->kind == ACCESS_ROLE ? "role " : "user ");
        readable_line(item->name, NAME_COLUMNS, out);
    }
}
