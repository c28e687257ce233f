/* The tables of `etcdctl top` that come from the reports of etcd.c members: request latencies and the busiest clients.
 * Without a report, nothing is appended.
 *
 * Threads: loop thread only. */
#ifndef CTL_COMMAND_TOP_CLIENTS_H
#define CTL_COMMAND_TOP_CLIENTS_H

#include "base/text/json_writer.h"
#include "programs/common/members.h"

/* Appends a table with the request rates and latencies of each member. */
void clients_show_latencies(const struct members *members, struct buf *out);
/* Appends a table with at most `limit` clients of all members, the busiest first. */
void clients_show(const struct members *members, size_t limit, struct buf *out);

/* Each adds the same data as fields of a JSON object. */
void clients_json_latencies(const struct member_row *member, struct json_writer *json);
void clients_json(const struct members *members, size_t limit, struct json_writer *json);

#endif
