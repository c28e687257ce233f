/* The cluster version and the target of a downgrade: rows `clusterVersion` and `downgrade` of bucket `cluster`
 * (docs/internals/formats/db.md). They are chosen in server/background/releases/versions.c. */
#include "machine/machine_priv.h"

#include "base/text/json_writer.h"
#include "codec/json/json.h"

#include <stdio.h>

#define TARGET_FIELD "target-version"

/* Lowers the row `storageVersion` to `version` if it is higher. Compatibility: etcd 3.6 and later record there the
 * oldest release that can read the database. Older releases do not know the row, so a downgrade to them deletes it. */
static void lower_storage_version(struct machine *machine, struct version version)
{
    static const struct version first_with_row = {3, 6};
    struct slice row;
    struct version stored;
    char text[VERSION_TEXT];
    if (!backend_get(machine->backend, BUCKET_META, SLICE("storageVersion"), &row) ||
        version_read(row, &stored) != ERR_OK || version_cmp(version, stored) >= 0) {
        return;
    }
    if (version_cmp(version, first_with_row) < 0) {
        backend_delete(machine->backend, BUCKET_META, SLICE("storageVersion"));
    } else {
        version_write(version, text);
        backend_put(machine->backend, BUCKET_META, SLICE("storageVersion"), slice_str(text));
    }
}

/* Sets the cluster version in the member set and the v2 store. `is_new` is false while replaying an entry that the
 * database already has. A new entry also stores the version there, and is fatal if this member is older than it. */
void machine__apply_version(struct machine *machine, struct slice text, bool is_new)
{
    struct version version;
    struct version own;
    enum err err = version_read(slice_str(machine->options.version), &own);
    ASSERT(err == ERR_OK);
    if (version_read(text, &version) != ERR_OK) {
        fatal("the Raft log sets the invalid cluster version \"%.*s\"; the WAL is corrupt: restore "
              "this member from a snapshot or replace it",
              (int)MIN(text.len, 32), (const char *)text.data);
    }
    if (is_new && version_cmp(version, own) > 0) {
        fatal("invalid downgrade; server version is lower than determined cluster version: the "
              "cluster has version %u.%u, and this member supports %u.%u"
              "; start that version here, or downgrade the cluster first",
              version.major, version.minor, own.major, own.minor);
    }
    member_set_version(machine->members, text);
    member_v2_version(machine->v2, text);
    if (is_new) {
        backend_put(machine->backend, BUCKET_CLUSTER, SLICE("clusterVersion"), text);
        lower_storage_version(machine, version);
    }
    machine->options.hooks.versions(machine->options.hooks.ctx, is_new);
}

enum status machine__apply_version_set(struct machine *machine, const void *message, struct arena *,
                                       struct slice *)
{
    const Membershippb__ClusterVersionSetRequest *set = message;
    machine__apply_version(machine, slice_str(set->ver), true);
    return STATUS_OK;
}

/* ---- downgrades ------------------------------------------------------------------------------ */

enum status machine__apply_downgrade_set(struct machine *machine, const void *message,
                                         struct arena *, struct slice *)
{
    const Membershippb__DowngradeInfoSetRequest *set = message;
    char text[VERSION_TEXT] = "";
    struct buf row = {0};
    machine->downgrade = (struct version){0};
    if (set->enabled) {
        if (version_read(slice_str(set->ver), &machine->downgrade) != ERR_OK) {
            fatal("the Raft log contains a downgrade to an invalid version; the WAL is corrupt: "
                  "restore this member from a snapshot or replace it");
        }
        version_write(machine->downgrade, text);
    }
    struct json_writer json = json_begin_object(&row, JSON_ESCAPE_GO);
    json_put_str(&json, TARGET_FIELD, text);
    json_put_bool(&json, "enabled", set->enabled);
    json_end(&json);
    backend_put(machine->backend, BUCKET_CLUSTER, SLICE("downgrade"), buf_slice(&row));
    buf_fini(&row);
    machine->options.hooks.versions(machine->options.hooks.ctx, true);
    return STATUS_OK;
}

FALLIBLE machine__load_downgrade(struct machine *machine, struct errbuf *why)
{
    struct slice row;
    struct arena arena;
    struct json *json = NULL;
    machine->downgrade = (struct version){0};
    if (!backend_get(machine->backend, BUCKET_CLUSTER, SLICE("downgrade"), &row)) {
        return ERR_OK;
    }
    arena_init(&arena);
    enum err err = json_parse(&arena, row, &json, NULL);
    const struct json *enabled = err == ERR_OK ? json_get(json, "enabled") : NULL;
    if (enabled != NULL && enabled->kind == JSON_BOOL && enabled->boolean) {
        err = version_read(json_string_or(json_get(json, TARGET_FIELD), SLICE_EMPTY),
                           &machine->downgrade);
    }
    arena_fini(&arena);
    return err == ERR_OK ? ERR_OK
                         : errf(why, ERR_CORRUPT,
                                "%s contains an invalid downgrade record: restore this member from "
                                "a snapshot or replace it",
                                machine->database.path);
}
