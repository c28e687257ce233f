/* `etcdctl import --if-unchanged` refuses to overwrite or delete a key that has changed since the export.
 *
 * A record is one key of the input file. Its mod_revision is that of the key at the export, and a record without one
 * claims that the key was absent. A key to prune has no record; it counts as unchanged only if it is not newer than
 * the newest record.
 *
 * The sorter's entries have no field for the revision, so its 8 bytes are appended to the value before sorting, and
 * removed afterwards. */
#include "programs/etcdctl/import/import_priv.h"

#include "programs/common/input/records.h"
#include "programs/common/outcome.h"

#include <inttypes.h>

#define CONFLICTS_SHOWN_MAX 20 /* Further ones are only counted. */

int import__attach_revision(struct import *import, struct record *record)
{
    struct import_revisions *revisions = &import->revisions;
    if (!revisions->are_checked) {
        return CTL_OK;
    }
    if (record->mod_revision < 0) {
        return ctl__fail(import->ctl, CTL_INVALID_INPUT,
                         "%s:%" PRIu64 ": \"mod_revision\" is not a revision", import->name,
                         record->line);
    }
    if (record->mod_revision > revisions->newest) {
        revisions->newest = record->mod_revision;
    }
    buf_reset(&revisions->value);
    buf_append_slice(&revisions->value, record->value);
    buf_append(&revisions->value, &record->mod_revision, sizeof(record->mod_revision));
    record->value = buf_slice(&revisions->value);
    return CTL_OK;
}

int64_t import__detach_revision(const struct import *import, struct spool_entry *entry)
{
    int64_t revision = 0;
    if (import->revisions.are_checked) {
        ASSERT(entry->value.len >= sizeof(revision));
        entry->value.len -= sizeof(revision);
        memcpy(&revision, entry->value.data + entry->value.len, sizeof(revision));
    }
    return revision;
}

static void report_conflict(struct import *import, struct slice key, const char *problem)
{
    if (++import->revisions.conflicts <= CONFLICTS_SHOWN_MAX) {
        outcome_omit(import->ctl, "key %s %s", import__show_key(import, key), problem);
    }
}

bool import__check_put(struct import *import, struct slice key, int64_t exported_revision,
                       const struct kv_row *stored)
{
    if (!import->revisions.are_checked ||
        exported_revision == (stored == NULL ? 0 : stored->mod_revision)) {
        return true;
    }
    report_conflict(import, key,
                    stored == NULL ? "has been deleted since the export"
                    : exported_revision == 0
                        ? "exists with another value, and its record has no mod_revision"
                        : "has changed since the export");
    return false;
}

bool import__check_delete(struct import *import, const struct kv_row *stored)
{
    if (!import->revisions.are_checked || stored->mod_revision <= import->revisions.newest) {
        return true;
    }
    report_conflict(import, stored->key,
                    "is newer than every record, so it may have been written since the export");
    return false;
}

void import__report_conflicts(struct import *import)
{
    const struct import_revisions *revisions = &import->revisions;
    if (revisions->conflicts > CONFLICTS_SHOWN_MAX) {
        outcome_omit(import->ctl, "%" PRIu64 " more keys may have changed since the export",
                     revisions->conflicts - CONFLICTS_SHOWN_MAX);
    }
    if (revisions->conflicts > 0 && revisions->newest == 0) {
        outcome_note(import->ctl, "%s has no revisions; `etcdctl export --details` writes them",
                     import->name);
    }
}
