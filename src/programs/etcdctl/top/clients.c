/* A struct member has the member's latest Report response in `report`, and in `usage` the growth of its per-client
 * counters since the previous one. The rates here are that growth divided by its interval. */
#include "programs/etcdctl/top/clients.h"

#include "base/mem.h"
#include "base/text/json_writer.h"
#include "cli/humanize.h"
#include "codec/proto/pb.h"
#include "programs/common/output/readable.h"
#include "programs/common/output/width.h"

#include <stdio.h>
#include <stdlib.h>

#define NAME_COLUMNS 20
#define ADDRESS_COLUMNS 47 /* an IPv6 address with its port */
#define CLIENT_COLUMNS 25  /* what remains of 80 for the address and the user */
#define USER_COLUMNS_MIN 8
#define HIDDEN "only users with the role root may see the clients"

static bool has_report(const struct member_row *member)
{
    return member->report != NULL;
}

static double per_second(const struct member_row *member, uint64_t count)
{
    return (double)count * (double)NS_PER_SEC / (double)member->usage->interval_ns;
}

/* ---- request latencies ----------------------------------------------------------------------- */

/* Appends a latency such as "<4ms". The member's histogram gives only an upper bound. */
static void show_latency_bound(uint64_t bound_ns, struct buf *out)
{
    char text[32];
    snprintf(text, sizeof(text), "<%llums", (unsigned long long)(bound_ns / NS_PER_MS));
    buf_printf(out, "%6s  ", text);
}

static void show_rate_and_latencies(const struct member_row *member,
                                    const struct request_latencies *latencies, struct buf *out)
{
    if (latencies == NULL || latencies->count == 0) {
        buf_printf(out, "%8s  %6s  %6s  ", "0.0", "-", "-");
    } else {
        buf_printf(out, "%8.1f  ", per_second(member, latencies->count));
        show_latency_bound(latencies->p50, out);
        show_latency_bound(latencies->p99, out);
    }
}

void clients_show_latencies(const struct members *members, struct buf *out)
{
    bool has_title = false;
    for (size_t i = 0; i < members->count; i++) {
        const struct member_row *member = &members->list[i];
        if (!has_report(member)) {
            continue;
        }
        if (!has_title) {
            buf_printf(out, "\n%8s  %6s  %6s  %8s  %6s  %6s  %s  %s\n", "READS/S", "P50", "P99",
                       "WRITES/S", "P50", "P99", "CLIENTS", "MEMBER");
            has_title = true;
        }
        show_rate_and_latencies(member, member->reads, out);
        show_rate_and_latencies(member, member->writes, out);
        buf_printf(out, "%7llu  ", (unsigned long long)member->report->connections);
        readable_line(slice_str(member->name), NAME_COLUMNS, out);
        buf_append_byte(out, '\n');
    }
}

static void json_rate_and_latencies(const char *name, const struct member_row *member,
                                    const struct request_latencies *latencies,
                                    struct json_writer *json)
{
    if (latencies == NULL) {
        return;
    }
    json_open_object(json, name);
    json_put_fixed(json, "per_second", per_second(member, latencies->count), 1);
    if (latencies->count > 0) {
        json_put_fixed(json, "p50_seconds", (double)latencies->p50 / (double)NS_PER_SEC, 3);
        json_put_fixed(json, "p99_seconds", (double)latencies->p99 / (double)NS_PER_SEC, 3);
    }
    json_close(json);
}

void clients_json_latencies(const struct member_row *member, struct json_writer *json)
{
    if (has_report(member)) {
        json_rate_and_latencies("reads", member, member->reads, json);
        json_rate_and_latencies("writes", member, member->writes, json);
        json_put_u64(json, "connections", member->report->connections);
    }
}

/* ---- busiest clients ------------------------------------------------------------------------- */

/* One user on one host, summed over the members. The numbers are per second, except for the gauges. */
struct client_row {
    struct slice address;
    struct slice user;
    const char *member;   /* the member on which the client causes the most work */
    double member_weight; /* the client's weight on that member */
    double weight;        /* the sum of usage_weight(), a measure of work that orders the rows */
    double requests;
    double reads;
    double writes;
    double received;
    double sent;
    double opened;     /* new connections */
    double loop_share; /* the highest share of any one member's event-loop time */
    uint64_t connections;
    uint64_t watches;
};

struct client_rows {
    struct client_row *list; /* the busiest first */
    size_t count;
    bool are_hidden; /* at least one member hides its clients */
    bool are_known;  /* at least one member has sent a report */
};

static int compare_rows(const void *left, const void *right)
{
    const struct client_row *a = left;
    const struct client_row *b = right;
    int order = slice_cmp(a->address, b->address);
    return a->weight != b->weight ? THREE_WAY(b->weight, a->weight)
           : order != 0           ? order
                                  : slice_cmp(a->user, b->user);
}

/* Adds a client's usage on one member to the row of its address and user, which is created if necessary. */
static void rows_add(struct client_rows *rows, const struct member_row *member,
                     struct slice address, struct slice user, const Etcdcpb__ClientUsage *client)
{
    struct client_row *row = rows->list;
    while (row < rows->list + rows->count &&
           !(slice_eq(row->address, address) && slice_eq(row->user, user))) {
        row++;
    }
    if (row == rows->list + rows->count) {
        rows->list[rows->count++] =
            (struct client_row){.address = address, .user = user, .member = member->name};
    }
    double weight = per_second(member, usage_weight(client));
    double loop_share = per_second(member, client->loop_time) / (double)NS_PER_SEC;
    if (weight > row->member_weight) {
        row->member = member->name;
        row->member_weight = weight;
    }
    row->weight += weight;
    row->requests += per_second(member, client->requests);
    row->reads += per_second(member, client->reads);
    row->writes += per_second(member, client->writes);
    row->received += per_second(member, client->bytes_received);
    row->sent += per_second(member, client->bytes_sent);
    row->opened += per_second(member, client->connections_opened);
    row->loop_share = MAX(loop_share, row->loop_share);
    row->connections += client->connections;
    row->watches += client->watches;
}

static void rows_add_usage(struct client_rows *rows, const struct member_row *member)
{
    const struct usage_delta *usage = member->usage;
    for (size_t i = 0; i < usage->count; i++) {
        const Etcdcpb__ClientUsage *client = &usage->clients[i];
        rows_add(rows, member, pb_bytes(client->host), pb_bytes(client->user), client);
    }
    /* One row sums the clients that the member no longer tracks individually, to bound its memory. */
    if (usage->others.requests > 0) {
        rows_add(rows, member, SLICE("(others)"), SLICE_EMPTY, &usage->others);
    }
}

/* Builds the rows of all members' clients, and keeps the `limit` busiest. The caller frees rows->list. */
static void rows_collect(const struct members *members, size_t limit, struct client_rows *rows)
{
    size_t count = 0;
    *rows = (struct client_rows){0};
    for (size_t i = 0; i < members->count; i++) {
        const struct member_row *member = &members->list[i];
        count += has_report(member) ? member->usage->count + 1 : 0;
    }
    rows->list = mem_array(count + 1, sizeof(*rows->list));
    for (size_t i = 0; i < members->count; i++) {
        const struct member_row *member = &members->list[i];
        if (has_report(member)) {
            rows->are_known = true;
            rows->are_hidden = rows->are_hidden || member->report->hides_clients;
            rows_add_usage(rows, member);
        }
    }
    qsort(rows->list, rows->count, sizeof(*rows->list), compare_rows);
    rows->count = MIN(rows->count, limit);
}

static void show_bytes(double bytes, struct buf *out)
{
    struct buf text = {0};
    humanize_bytes(bytes < 0x1p63 ? (uint64_t)bytes : INT64_MAX, &text);
    buf_printf(out, " %7s", buf_cstr(&text));
    buf_fini(&text);
}

static void show_rate(int columns, double rate, struct buf *out)
{
    buf_printf(out, "%*.*f", columns, rate < 9999 ? 1 : 0, rate);
}

/* Appends a client's line. The user is shortened to fit, but never the address. */
static void show_row(const struct client_row *row, struct buf *out)
{
    show_rate(7, row->requests, out);
    show_rate(8, row->reads, out);
    show_rate(9, row->writes, out);
    buf_printf(out, " %7llu", (unsigned long long)row->watches);
    show_bytes(row->received, out);
    show_bytes(row->sent, out);
    buf_printf(out, " %3.0f%%  ", 100 * row->loop_share);
    readable_line(row->address, ADDRESS_COLUMNS, out);
    if (row->user.len > 0) {
        size_t address_columns = width_of(row->address) + 2;
        buf_append_byte(out, ' ');
        readable_line(row->user,
                      address_columns + USER_COLUMNS_MIN < CLIENT_COLUMNS
                          ? CLIENT_COLUMNS - address_columns
                          : USER_COLUMNS_MIN,
                      out);
    }
    buf_append_byte(out, '\n');
}

void clients_show(const struct members *members, size_t limit, struct buf *out)
{
    struct client_rows rows;
    rows_collect(members, limit, &rows);
    if (rows.are_hidden) {
        buf_append_str(out, "\nClients are not shown: " HIDDEN "\n");
    } else if (rows.count > 0) {
        buf_printf(out, "\n%7s %7s %8s %7s %7s %7s %4s  %s\n", "REQS/S", "READS/S", "WRITES/S",
                   "WATCHES", "IN/S", "OUT/S", "LOOP", "CLIENT");
        for (size_t i = 0; i < rows.count; i++) {
            show_row(&rows.list[i], out);
        }
    }
    mem_free(rows.list);
}

static void json_row(const struct client_row *row, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    readable_member(&json, "address", row->address);
    if (row->user.len > 0) {
        readable_member(&json, "user", row->user);
    }
    readable_member(&json, "member", slice_str(row->member));
    json_put_fixed(&json, "requests_per_second", row->requests, 1);
    json_put_fixed(&json, "reads_per_second", row->reads, 1);
    json_put_fixed(&json, "writes_per_second", row->writes, 1);
    json_put_u64(&json, "watches", row->watches);
    json_put_fixed(&json, "received_per_second", row->received, 0);
    json_put_fixed(&json, "sent_per_second", row->sent, 0);
    json_put_u64(&json, "connections", row->connections);
    json_put_fixed(&json, "connections_per_second", row->opened, 1);
    json_put_fixed(&json, "loop_share", row->loop_share, 3);
    json_end(&json);
}

void clients_json(const struct members *members, size_t limit, struct json_writer *json)
{
    struct client_rows rows;
    rows_collect(members, limit, &rows);
    if (rows.are_hidden) {
        json_put_str(json, "clients_error", HIDDEN);
    } else if (rows.are_known) {
        json_open_array(json, "clients");
        for (size_t i = 0; i < rows.count; i++) {
            json_row(&rows.list[i], json_slot(json, nullptr));
        }
        json_close(json);
    }
    mem_free(rows.list);
}
