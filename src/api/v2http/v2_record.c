/* Parses, writes and merges v2 users and roles. A `struct v2_names` is a list of role names or of key patterns. */
#include "api/v2http/v2_record.h"

#include "base/text/json_writer.h"
#include "codec/json/json.h"
#include "codec/json/json_reader.h"

#include <stdlib.h>

/* ---- names ----------------------------------------------------------------------------------- */

/* Reads a JSON array of strings. A missing or null one leaves is_given false. */
static FALLIBLE names_read(struct arena *arena, const struct json *json, struct v2_names *out)
{
    *out = (struct v2_names){0};
    if (json == NULL || json->kind == JSON_NULL) {
        return ERR_OK;
    }
    if (json->kind != JSON_ARRAY) {
        return ERR_CORRUPT;
    }
    out->is_given = true;
    out->items = arena_alloc(arena, (json->children.count + 1) * sizeof(out->items[0]));
    for (const struct json *name = json->children.first; name != NULL; name = name->next) {
        if (name->kind != JSON_STRING) {
            return ERR_CORRUPT;
        }
        out->items[out->count++] = name->string;
    }
    return ERR_OK;
}

static void names_write(struct json_writer *json, const char *name, const struct v2_names *names)
{
    if (!names->is_given) {
        json_put_null(json, name);
        return;
    }
    json_open_array(json, name);
    for (size_t i = 0; i < names->count; i++) {
        json_put_text(json, nullptr, names->items[i]);
    }
    json_close(json);
}

/* Returns the index of `name`, or names->count if it is absent. */
static size_t names_find(const struct v2_names *names, struct slice name)
{
    size_t index = 0;
    while (index < names->count && !slice_eq(names->items[index], name)) {
        index++;
    }
    return index;
}

static int compare_slices(const void *a, const void *b)
{
    return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

/* Returns a copy without duplicates, with capacity for `more` additional names. */
static struct v2_names names_copy_unique(struct arena *arena, const struct v2_names *names,
                                         size_t more)
{
    struct v2_names set = {.is_given = true};
    set.items = arena_alloc(arena, (names->count + more + 1) * sizeof(set.items[0]));
    for (size_t i = 0; i < names->count; i++) {
        if (names_find(&set, names->items[i]) == set.count) {
            set.items[set.count++] = names->items[i];
        }
    }
    return set;
}

static void names_sort(struct v2_names *names)
{
    if (names->count > 1) {
        qsort(names->items, names->count, sizeof(names->items[0]), compare_slices);
    }
}

/* Appends the granted names; `names` must have the capacity. Fails at the first one that is already present. */
static FALLIBLE names_grant(struct v2_names *names, const struct v2_names *granted,
                            struct slice *which_out)
{
    for (size_t i = 0; i < granted->count; i++) {
        if (names_find(names, granted->items[i]) < names->count) {
            *which_out = granted->items[i];
            return ERR_EXISTS;
        }
        names->items[names->count++] = granted->items[i];
    }
    return ERR_OK;
}

/* Removes the revoked names. If any was absent, returns ERR_NOT_FOUND with the first such name. */
static FALLIBLE names_revoke(struct v2_names *names, const struct v2_names *revoked,
                             struct slice *which_out)
{
    enum err err = ERR_OK;
    for (size_t i = 0; i < revoked->count; i++) {
        size_t index = names_find(names, revoked->items[i]);
        if (index < names->count) {
            names->items[index] = names->items[--names->count];
        } else if (err == ERR_OK) {
            *which_out = revoked->items[i];
            err = ERR_NOT_FOUND;
        }
    }
    return err;
}

/* ---- users ----------------------------------------------------------------------------------- */

static struct slice read_text(struct json_reader *reader, struct arena *arena)
{
    struct slice text = json_reader_string(reader);
    return slice_of(arena_dup(arena, text.data, text.len), text.len);
}

static struct v2_names read_names(struct json_reader *reader, struct arena *arena)
{
    struct v2_names out = {.is_given = json_reader_peek(reader) != 'n'};
    size_t cap = 0;
    if (!out.is_given) {
        json_reader_skip(reader); /* null */
        return out;
    }
    json_reader_open(reader, '[');
    while (json_reader_element(reader)) {
        if (out.count == cap) {
            cap = 2 * cap + 8;
            struct slice *grown = arena_alloc(arena, cap * sizeof(grown[0]));
            if (out.count > 0) {
                memcpy(grown, out.items, out.count * sizeof(grown[0]));
            }
            out.items = grown;
        }
        out.items[out.count++] = read_text(reader, arena);
    }
    return out;
}

FALLIBLE v2_user_read(struct arena *arena, struct slice text, struct v2_user *out)
{
    struct json_reader reader;
    struct slice name;
    *out = (struct v2_user){0};
    json_reader_init(&reader, text);
    json_reader_open(&reader, '{');
    while (json_reader_member(&reader, &name)) {
        if (slice_eq_str(name, "user")) {
            out->name = read_text(&reader, arena);
        } else if (slice_eq_str(name, "password")) {
            out->password = read_text(&reader, arena);
        } else if (slice_eq_str(name, "roles")) {
            out->roles = read_names(&reader, arena);
        } else if (slice_eq_str(name, "grant")) {
            out->grant = read_names(&reader, arena);
        } else if (slice_eq_str(name, "revoke")) {
            out->revoke = read_names(&reader, arena);
        } else {
            json_reader_skip(&reader);
        }
    }
    enum err err = json_reader_finish(&reader, NULL);
    json_reader_fini(&reader);
    return err;
}

void v2_user_write(const struct v2_user *user, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_text(&json, "user", user->name);
    json_opt_text(&json, "password", user->password);
    names_write(&json, "roles", &user->roles);
    json_end(&json);
}

void v2_user_attach_root(struct arena *arena, struct v2_user *user)
{
    if (!slice_eq_str(user->name, "root") ||
        names_find(&user->roles, SLICE("root")) < user->roles.count) {
        return;
    }
    struct slice *items = arena_alloc(arena, (user->roles.count + 1) * sizeof(items[0]));
    for (size_t i = 0; i < user->roles.count; i++) {
        items[i] = user->roles.items[i];
    }
    items[user->roles.count++] = SLICE("root");
    user->roles.items = items;
    user->roles.is_given = true;
}

FALLIBLE v2_user_merge(struct arena *arena, const struct v2_user *old, const struct v2_user *change,
                       struct v2_user *out, struct slice *which_out)
{
    *out = (struct v2_user){
        .name = old->name,
        .password = change->password.len > 0 ? change->password : old->password,
        .roles = names_copy_unique(arena, &old->roles, change->grant.count),
    };
    TRY(names_grant(&out->roles, &change->grant, which_out));
    TRY(names_revoke(&out->roles, &change->revoke, which_out));
    names_sort(&out->roles);
    return ERR_OK;
}

/* ---- roles ----------------------------------------------------------------------------------- */

static FALLIBLE permissions_read(struct arena *arena, const struct json *json,
                                 struct v2_permissions *out)
{
    *out = (struct v2_permissions){0};
    if (json == NULL || json->kind == JSON_NULL) {
        return ERR_OK;
    }
    const struct json *kv = json_get(json, "kv");
    if (json->kind != JSON_OBJECT ||
        (kv != NULL && kv->kind != JSON_OBJECT && kv->kind != JSON_NULL)) {
        return ERR_CORRUPT;
    }
    out->is_given = true;
    TRY(names_read(arena, json_get(kv, "read"), &out->read));
    return names_read(arena, json_get(kv, "write"), &out->write);
}

static bool is_string_or_null(const struct json *json)
{
    return json == NULL || json->kind == JSON_NULL || json->kind == JSON_STRING;
}

FALLIBLE v2_role_read(struct arena *arena, struct slice text, struct v2_role *out)
{
    struct json *json = NULL;
    TRY(json_parse(arena, text, &json, NULL));
    const struct json *name = json_get(json, "role");
    if (json->kind != JSON_OBJECT || !is_string_or_null(name)) {
        return ERR_CORRUPT;
    }
    *out = (struct v2_role){.name = json_string_or(name, SLICE_EMPTY)};
    TRY(permissions_read(arena, json_get(json, "permissions"), &out->permissions));
    TRY(permissions_read(arena, json_get(json, "grant"), &out->grant));
    return permissions_read(arena, json_get(json, "revoke"), &out->revoke);
}

void v2_role_write(const struct v2_role *role, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_text(&json, "role", role->name);
    json_open_object(&json, "permissions");
    json_open_object(&json, "kv");
    names_write(&json, "read", &role->permissions.read);
    names_write(&json, "write", &role->permissions.write);
    json_close(&json);
    json_close(&json);
    json_end(&json);
}

bool v2_permissions_are_empty(const struct v2_permissions *permissions)
{
    return permissions->read.count == 0 && permissions->write.count == 0;
}

/* Compatibility: revoking a permission that the role lacks is ignored, whereas revoking a role that a user lacks is
 * an error. */
FALLIBLE v2_role_merge(struct arena *arena, const struct v2_role *old, const struct v2_role *change,
                       struct v2_role *out, struct slice *which_out, const char **what_out)
{
    struct slice absent;
    *out = (struct v2_role){.name = old->name, .permissions = old->permissions};
    if (!change->grant.is_given && !change->revoke.is_given) {
        return ERR_OK;
    }
    struct v2_names *read = &out->permissions.read;
    struct v2_names *write = &out->permissions.write;
    *read = names_copy_unique(arena, read, change->grant.read.count);
    *write = names_copy_unique(arena, write, change->grant.write.count);
    *what_out = "read";
    TRY(names_grant(read, &change->grant.read, which_out));
    *what_out = "write";
    TRY(names_grant(write, &change->grant.write, which_out));
    enum err err = names_revoke(read, &change->revoke.read, &absent);
    (void)err;
    err = names_revoke(write, &change->revoke.write, &absent);
    (void)err;
    names_sort(read);
    names_sort(write);
    return ERR_OK;
}
