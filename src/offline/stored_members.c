#include "offline/stored_members.h"

#include "backup/gzip/database.h"
#include "raft/types.h"

struct member_scan {
    struct member_set *members;
    struct errbuf *why;
    size_t count;
};

static enum err add_member_row(void *ctx, const struct bolt_item *item)
{
    struct member_scan *scan = ctx;
    struct member member = {0};
    if (++scan->count > RAFT_MEMBERS_MAX) {
        return errf(scan->why, ERR_CORRUPT, "the database lists more than %d members",
                    RAFT_MEMBERS_MAX);
    }
    TRY(member_decode_row(item->value, &member, scan->why));
    enum err err = member_set_add(scan->members, &member);
    member_fini(&member);
    return err == ERR_EXISTS ? ERR_OK : err;
}

FALLIBLE stored_members_read(struct disk *disk, const char *path, struct member_set *members,
                             struct errbuf *why)
{
    struct backup_database database;
    struct member_scan scan = {.members = members, .why = why};
    TRY(backup_database_peek(disk, path, &database, why));
    enum err err = backup_database_scan(&database, BUCKET_MEMBERS, add_member_row, &scan, why);
    backup_database_close(&database);
    return err;
}
