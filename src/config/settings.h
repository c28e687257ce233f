/* The effective settings of a member, whether they come from flags, variables, a file or defaults.
 *
 * Threads: loop thread only. */
#ifndef CONFIG_SETTINGS_H
#define CONFIG_SETTINGS_H

#include "config/config.h"

/* Returns one "--flag=value" per setting, in `arena`. Passwords and tokens are hidden. */
char **config_list_settings(const struct config *config, struct arena *arena, size_t *count_out);

/* ERR_INVALID: the data directory has no database, but one whose name differs only in white space has. */
FALLIBLE config_check_data_dir(const struct config *config, struct disk *disk, struct errbuf *why);

/* Returns true with --print-upstream-env. */
bool config_prints_upstream(const struct config *config);
/* Appends an environment file with which upstream etcd runs this member. The URLs must be final.
 * ERR_UNSUPPORTED: upstream cannot use the configuration file, and one of its settings has no variable. */
FALLIBLE config_print_upstream(const struct config *config, struct buf *out, struct errbuf *why);

#endif
