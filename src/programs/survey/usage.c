#include "programs/survey/usage.h"

#include "net/usage_table.h"

#include <stdlib.h>

/* Scrapes and status requests cost less than this per interval. A client that costs no more and uses no keys is
 * taken for an observer, such as this program, and ranks below every client that uses keys. */
#define OBSERVER_WEIGHT_NS 20000000
#define OBSERVER_DISCOUNT 1000

/* Returns a - b, or 0. The samples come from the network, so a counter may decrease. */
static uint64_t saturating_sub(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static void subtract_counters(Etcdcpb__ClientUsage *row, const Etcdcpb__ClientUsage *other)
{
    row->requests = saturating_sub(row->requests, other->requests);
    row->reads = saturating_sub(row->reads, other->reads);
    row->writes = saturating_sub(row->writes, other->writes);
    row->bytes_received = saturating_sub(row->bytes_received, other->bytes_received);
    row->bytes_sent = saturating_sub(row->bytes_sent, other->bytes_sent);
    row->loop_time = saturating_sub(row->loop_time, other->loop_time);
    row->connections_opened = saturating_sub(row->connections_opened, other->connections_opened);
}

static int compare_weights(const void *left, const void *right)
{
    const Etcdcpb__ClientUsage *a = left;
    const Etcdcpb__ClientUsage *b = right;
    if (usage_weight(a) != usage_weight(b)) {
        return usage_weight(a) > usage_weight(b) ? -1 : 1;
    }
    return THREE_WAY(a->id, b->id);
}

bool usage_subtract(const Etcdcpb__Usage *before, const Etcdcpb__Usage *after, struct arena *arena,
                    struct usage_delta *out)
{
    if (before == NULL || after == NULL || before->total == NULL || after->total == NULL ||
        before->instance != after->instance || before->uptime >= after->uptime) {
        return false;
    }
    out->interval_ns = after->uptime - before->uptime;
    out->loop_ns = saturating_sub(after->loop_time, before->loop_time);
    out->total = *after->total;
    subtract_counters(&out->total, before->total);
    out->clients = arena_alloc(arena, (after->n_clients + 1) * sizeof(*out->clients));
    out->count = 0;
    /* Report no clients if the earlier list is empty. This program is itself a client, so the server withheld that
     * list, as it does for users who are not administrators. */
    size_t count = before->n_clients == 0 ? 0 : after->n_clients;
    size_t before_index = 0;
    /* Match the rows of the two samples, which are both sorted by ID. */
    for (size_t i = 0; i < count; i++) {
        Etcdcpb__ClientUsage row = *after->clients[i];
        while (before_index < before->n_clients && before->clients[before_index]->id < row.id) {
            before_index++;
        }
        if (before_index < before->n_clients && before->clients[before_index]->id == row.id) {
            subtract_counters(&row, before->clients[before_index]);
        }
        if (usage_weight(&row) > 0) {
            out->clients[out->count++] = row;
        }
    }
    qsort(out->clients, out->count, sizeof(*out->clients), compare_weights);
    usage_limit(out, out->count);
    return true;
}

void usage_limit(struct usage_delta *delta, size_t count)
{
    Etcdcpb__ClientUsage *others = &delta->others;
    delta->count = MIN(count, delta->count);
    *others = delta->total;
    for (size_t i = 0; i < delta->count; i++) {
        subtract_counters(others, &delta->clients[i]);
        others->connections = saturating_sub(others->connections, delta->clients[i].connections);
        others->watches = saturating_sub(others->watches, delta->clients[i].watches);
    }
}

uint64_t usage_weight(const Etcdcpb__ClientUsage *client)
{
    const struct usage_counts counts = {
        .requests = client->requests,
        .bytes_in = client->bytes_received,
        .bytes_out = client->bytes_sent,
        .loop_ns = client->loop_time,
        .connections_opened = client->connections_opened,
    };
    uint64_t weight = usage_counts_weight(&counts);
    bool uses_keys = client->reads > 0 || client->writes > 0 || client->watches > 0;
    return uses_keys || weight >= OBSERVER_WEIGHT_NS
               ? weight
               : (weight + OBSERVER_DISCOUNT - 1) / OBSERVER_DISCOUNT;
}
