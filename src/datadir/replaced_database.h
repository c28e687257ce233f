/* Keeps a database that is about to be replaced by another member's, as member/snap/db.replaced-<Unix time>.
 *
 * The copy is a hard link that is made before the replacement. It takes no time and no space until then, and a
 * crash at any point leaves the member's database in place. A copy may be the last one of acknowledged writes, so
 * none is ever deleted: at the limit, the replacement is refused instead.
 *
 * A member that continues to use its database writes a real copy instead. That is member/snap/db.unconfirmed until the
 * member knows whether to keep it.
 *
 * Threads: any; the functions block and hold no state. */
#ifndef DATADIR_REPLACED_DATABASE_H
#define DATADIR_REPLACED_DATABASE_H

#include "config/config.h"
#include "env/env.h"

#define REPLACED_DATABASES_MAX 3

struct bolt_tx;

enum database_relation {
    DATABASE_CONTINUED, /* `received` is a later state of `own`. */
    DATABASE_UNKNOWN,   /* Compaction has left them no revision in common. */
    DATABASE_DIVERGED,  /* Also if one of them cannot be read. */
};

/* Compares the newest revisions that both databases should have. */
enum database_relation replaced_database_compare(struct bolt_tx *own, struct bolt_tx *received);

/* ERR_EXISTS   the limit is reached; `why` names the remedy
 * others       from the disk */
FALLIBLE replaced_database_check_room(struct disk *disk, const struct config *config,
                                      struct errbuf *why);

/* Gives the current database its second name, durably. The caller frees *path_out. The errors are those above. */
FALLIBLE replaced_database_keep(struct disk *disk, const struct config *config, int64_t unix_time,
                                char **path_out, struct errbuf *why);

bool unconfirmed_database_exists(struct disk *disk, const struct config *config);
/* Writes the state of `tx` to db.unconfirmed, durably. The errors are those above, and leave no file. */
FALLIBLE unconfirmed_database_write(struct disk *disk, const struct config *config,
                                    struct bolt_tx *tx, struct errbuf *why);
/* Renames db.unconfirmed to a replaced database, durably. The caller frees *path_out. */
FALLIBLE unconfirmed_database_keep(struct disk *disk, const struct config *config,
                                   int64_t unix_time, char **path_out, struct errbuf *why);
FALLIBLE unconfirmed_database_delete(struct disk *disk, const struct config *config,
                                     struct errbuf *why);

#endif
