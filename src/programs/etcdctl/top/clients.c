#include "programs/etcdctl/top/clients.h"

#include "base/mem.h"
#include "cli/humanize.h"
#include "programs/common/output/readable.h"

#include <stdio.h>
#include <stdlib.h>

#define NAME_COLUMNS 20
#define ADDRESS_COLUMNS 47 /* an IPv6 address with its port */
#define USER_COLUMNS 40
#define HIDDEN "only users with the role root may see the clients"

static bool has_report(const struct member *member)
{
    return member->report != NULL;
}

static double per_second(const struct member *member, uint64_t count)
{
    uint64_t interval = member->report->interval; /* 0: the member has only just started */
    return interval == 0 ? 0 : (double)count * (double)NS_PER_SEC / (double)interval;
}

/* ---- how long answers take ------------------------------------------------------------------- */

/* "<4ms": the member only knows what it did not exceed. */
static void show_bound(uint64_t bound_ns, struct buf *out)
{
    char text[32];
    snprintf(text, sizeof(text), "<%llums", (unsigned long long)(bound_ns / NS_PER_MS));
    buf_printf(out, "%6s  ", text);
}

static void show_times(const struct member *member, const Etcdcpb__AnswerTimes *times,
                       struct buf *out)
{
    if (times == NULL || times->count == 0) {
        buf_printf(out, "%8s  %6s  %6s  ", "0.0", "-", "-");
    } else {
        buf_printf(out, "%8.1f  ", per_second(member, times->count));
        show_bound(times->p50, out);
        show_bound(times->p99, out);
    }
}

void clients_show_answers(const struct members *members, struct buf *out)
{
    bool has_title = false;
    for (size_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        if (!has_report(member)) {
            continue;
        }
        if (!has_title) {
            buf_printf(out, "\n%8s  %6s  %6s  %8s  %6s  %6s  %s  %s\n", "READS/S", "P50", "P99",
                       "WRITES/S", "P50", "P99", "CLIENTS", "MEMBER");
            has_title = true;
        }
        show_times(member, member->report->reads, out);
        show_times(member, member->report->writes, out);
        buf_printf(out, "%7llu  ", (unsigned long long)member->report->connections);
        readable_line(slice_str(member->name), NAME_COLUMNS, out);
        buf_append_byte(out, '\n');
    }
}

static void json_times(const char *name, const struct member *member,
                       const Etcdcpb__AnswerTimes *times, struct buf *out)
{
    if (times == NULL) {
        return;
    }
    buf_printf(out, ",\"%s\":{\"per_second\":%.1f", name, per_second(member, times->count));
    if (times->count > 0) {
        buf_printf(out, ",\"p50_seconds\":%.3f,\"p99_seconds\":%.3f",
                   (double)times->p50 / (double)NS_PER_SEC,
                   (double)times->p99 / (double)NS_PER_SEC);
    }
    buf_append_byte(out, '}');
}

void clients_json_answers(const struct member *member, struct buf *out)
{
    if (has_report(member)) {
        json_times("reads", member, member->report->reads, out);
        json_times("writes", member, member->report->writes, out);
        buf_printf(out, ",\"connections\":%llu", (unsigned long long)member->report->connections);
    }
}

/* ---- who asks most --------------------------------------------------------------------------- */

struct client_row {
    const struct member *member;
    const Etcdcpb__ClientActivity *client;
};

struct client_rows {
    struct client_row *list; /* the busiest first */
    size_t count;
    bool are_hidden; /* by a member at least */
    bool are_known;
};

static int compare_rows(const void *left, const void *right)
{
    const struct client_row *a = left;
    const struct client_row *b = right;
    double rate_a = per_second(a->member, a->client->requests);
    double rate_b = per_second(b->member, b->client->requests);
    return rate_a != rate_b ? (rate_a < rate_b) - (rate_a > rate_b)
                            : strcmp(a->client->address, b->client->address);
}

static void rows_collect(const struct members *members, size_t limit, struct client_rows *rows)
{
    size_t count = 0;
    *rows = (struct client_rows){0};
    for (size_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        count += has_report(member) ? member->report->n_clients : 0;
    }
    rows->list = mem_alloc((count + 1) * sizeof(*rows->list));
    for (size_t i = 0; i < members->count; i++) {
        const struct member *member = &members->list[i];
        if (!has_report(member)) {
            continue;
        }
        rows->are_known = true;
        rows->are_hidden = rows->are_hidden || member->report->hides_clients;
        for (size_t k = 0; k < member->report->n_clients; k++) {
            rows->list[rows->count++] =
                (struct client_row){.member = member, .client = member->report->clients[k]};
        }
    }
    qsort(rows->list, rows->count, sizeof(*rows->list), compare_rows);
    rows->count = rows->count < limit ? rows->count : limit;
}

static void show_bytes(const struct client_row *row, uint64_t bytes, struct buf *out)
{
    struct buf text = {0};
    humanize_bytes((uint64_t)per_second(row->member, bytes), &text);
    buf_printf(out, "%7s  ", buf_cstr(&text));
    buf_fini(&text);
}

static void show_row(const struct client_row *row, struct buf *out)
{
    const Etcdcpb__ClientActivity *client = row->client;
    buf_printf(out, "%10.1f  %7.1f  %8.1f  %7llu  ", per_second(row->member, client->requests),
               per_second(row->member, client->reads), per_second(row->member, client->writes),
               (unsigned long long)client->watches);
    show_bytes(row, client->bytes_received, out);
    show_bytes(row, client->bytes_sent, out);
    readable_line(slice_str(client->address), ADDRESS_COLUMNS, out);
    if (client->user[0] != 0) {
        buf_append_str(out, "  ");
        readable_line(slice_str(client->user), USER_COLUMNS, out);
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
        buf_printf(out, "\n%s  %s  %s  %s  %7s  %7s  %s\n", "REQUESTS/S", "READS/S", "WRITES/S",
                   "WATCHES", "IN/S", "OUT/S", "CLIENT");
        for (size_t i = 0; i < rows.count; i++) {
            show_row(&rows.list[i], out);
        }
    }
    mem_free(rows.list);
}

static void json_row(const struct client_row *row, struct buf *out)
{
    const Etcdcpb__ClientActivity *client = row->client;
    buf_append_byte(out, '{');
    readable_member("address", slice_str(client->address), out);
    if (client->user[0] != 0) {
        buf_append_byte(out, ',');
        readable_member("user", slice_str(client->user), out);
    }
    buf_append_byte(out, ',');
    readable_member("member", slice_str(row->member->name), out);
    buf_printf(out,
               ",\"requests_per_second\":%.1f,\"reads_per_second\":%.1f,\"writes_per_second\":%.1f,"
               "\"watches\":%llu,\"received_per_second\":%.0f,\"sent_per_second\":%.0f}",
               per_second(row->member, client->requests), per_second(row->member, client->reads),
               per_second(row->member, client->writes), (unsigned long long)client->watches,
               per_second(row->member, client->bytes_received),
               per_second(row->member, client->bytes_sent));
}

void clients_json(const struct members *members, size_t limit, struct buf *out)
{
    struct client_rows rows;
    rows_collect(members, limit, &rows);
    if (rows.are_hidden) {
        buf_append_str(out, ",\"clients_error\":\"" HIDDEN "\"");
    } else if (rows.are_known) {
        buf_append_str(out, ",\"clients\":[");
        for (size_t i = 0; i < rows.count; i++) {
            buf_append_str(out, i == 0 ? "" : ",");
            json_row(&rows.list[i], out);
        }
        buf_append_byte(out, ']');
    }
    mem_free(rows.list);
}
