/* What `etcdctl top` shows of the reports that members of etcd.c give: how long answers take, and who asks most.
 * Without a report nothing is written.
 *
 * Threads: the loop's. */
#ifndef CTL_COMMAND_TOP_CLIENTS_H
#define CTL_COMMAND_TOP_CLIENTS_H

#include "programs/common/members.h"

/* A table with a row for each member. */
void clients_show_answers(const struct members *members, struct buf *out);
/* A table with at most `limit` clients of all members, the busiest first. */
void clients_show(const struct members *members, size_t limit, struct buf *out);

/* The same as members of a JSON object, each with a comma in front. */
void clients_json_answers(const struct member *member, struct buf *out);
void clients_json(const struct members *members, size_t limit, struct buf *out);

#endif
