/* /v2/stats/self and /v2/stats/leader: the rates of MsgApp messages sent and received, and the latency of each
 * follower. They are collected only if the v2 API is enabled.
 *
 * Compatibility: fields and rates are those of upstream's v2stats. Upstream's latency is the time to write a message
 * to a socket; here it is the time until the follower acknowledges it. */
#include "server/background/tasks.h"

#include "base/text/gotext.h"
#include "base/text/gotime.h"
#include "base/text/json_writer.h"
#include "server/background/v2/v2.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#define SAMPLES_MAX 200

/* A ring buffer of the most recent messages in one direction. */
struct traffic {
    struct {
        mono_ns at;
        uint64_t len;
    } samples[SAMPLES_MAX];
    size_t first;
    size_t count;
    uint64_t total; /* messages since the start */
};

struct follower {
    raft_id id;
    uint64_t failures;
    uint64_t successes;
    double current; /* the last latency; all latencies are in ms */
    double average;
    double average_square;
    double minimum;
    double maximum;
    mono_ns sent_at; /* when the oldest unacknowledged message was sent, or 0 */
};

struct server_stats {
    wall_ns started_at;
    raft_id leader;
    wall_ns leader_since;
    struct traffic sent;
    struct traffic received;
    struct follower followers[RAFT_MEMBERS_MAX];
    size_t follower_count;
};

/* ---- messages -------------------------------------------------------------------------------- */

static uint64_t len_of(const struct raft_message *message)
{
    uint64_t len = sizeof(*message);
    for (size_t i = 0; i < message->entry_count; i++) {
        len += raft_payload_slice(message->entries[i].payload).len;
    }
    return len;
}

static void add_sample(struct traffic *traffic, mono_ns now, uint64_t len)
{
    if (traffic->count == SAMPLES_MAX) {
        traffic->first = (traffic->first + 1) % SAMPLES_MAX;
        traffic->count--;
    }
    size_t at = (traffic->first + traffic->count++) % SAMPLES_MAX;
    traffic->samples[at].at = now;
    traffic->samples[at].len = len;
    traffic->total++;
}

/* Finds or adds a follower's record; adding one drops those of former members. Returns NULL if the table is full. */
static struct follower *follower_of(const struct server *server, raft_id id)
{
    struct server_stats *stats = server->tasks->stats;
    for (size_t i = 0; i < stats->follower_count; i++) {
        if (stats->followers[i].id == id) {
            return &stats->followers[i];
        }
    }
    for (size_t i = stats->follower_count; i-- > 0;) {
        if (member_set_find(server->machine->members, stats->followers[i].id) == NULL) {
            stats->followers[i] = stats->followers[--stats->follower_count];
        }
    }
    if (stats->follower_count == RAFT_MEMBERS_MAX) {
        return NULL;
    }
    struct follower *follower = &stats->followers[stats->follower_count++];
    *follower = (struct follower){.id = id};
    return follower;
}

void server_stats_sent(struct server *server, const struct raft_message *messages, size_t count)
{
    struct server_stats *stats = server->tasks->stats;
    mono_ns now = loop_now(server->loop);
    for (size_t i = 0; stats != NULL && i < count; i++) {
        struct follower *follower =
            messages[i].type == RAFT_MSG_APP ? follower_of(server, messages[i].to) : NULL;
        if (follower != NULL) {
            add_sample(&stats->sent, now, len_of(&messages[i]));
            /* An append without entries may get no response. */
            if (follower->sent_at == 0 && messages[i].entry_count > 0) {
                follower->sent_at = now;
            }
        }
    }
}

static void record_latency(struct follower *follower, mono_ns now)
{
    double count = (double)follower->successes;
    double took = (double)(now - follower->sent_at) / (double)NS_PER_MS;
    follower->current = took;
    follower->minimum = count == 0 || took < follower->minimum ? took : follower->minimum;
    follower->maximum = MAX(took, follower->maximum);
    follower->average = (follower->average * count + took) / (count + 1);
    follower->average_square = (follower->average_square * count + took * took) / (count + 1);
    follower->successes++;
    follower->sent_at = 0;
}

void server_stats_received(struct server *server, const struct raft_message *message)
{
    struct server_stats *stats = server->tasks->stats;
    mono_ns now = loop_now(server->loop);
    if (stats == NULL) {
        return;
    }
    if (message->type == RAFT_MSG_APP) {
        add_sample(&stats->received, now, len_of(message));
    } else if (message->type == RAFT_MSG_APP_RESP) {
        struct follower *follower = follower_of(server, message->from);
        if (follower != NULL && follower->sent_at != 0) {
            record_latency(follower, now);
        }
    }
}

void server_stats_unreachable(struct server *server, raft_id id)
{
    struct follower *follower = server->tasks->stats == NULL ? NULL : follower_of(server, id);
    if (follower != NULL) {
        follower->failures++;
        follower->sent_at = 0;
    }
}

/* ---- JSON output ----------------------------------------------------------------------------- */

/* Writes messages and bytes per second, unless there was no message in the last second. */
static void write_rates(struct json_writer *json, const struct traffic *traffic, mono_ns now,
                        const char *messages, const char *bytes)
{
    uint64_t sum = 0;
    if (traffic->count < 2) {
        return;
    }
    mono_ns first = traffic->samples[traffic->first].at;
    mono_ns last = traffic->samples[(traffic->first + traffic->count - 1) % SAMPLES_MAX].at;
    if (last == first || now - last > NS_PER_SEC) {
        return;
    }
    for (size_t i = 0; i < traffic->count; i++) {
        sum += traffic->samples[(traffic->first + i) % SAMPLES_MAX].len;
    }
    double seconds = (double)(last - first) / (double)NS_PER_SEC;
    go_format_float((double)traffic->count / seconds, json_slot(json, messages));
    go_format_float((double)sum / seconds, json_slot(json, bytes));
}

void server_write_self_stats(const struct server *server, struct buf *out)
{
    const struct server_stats *stats = server->tasks->stats;
    wall_ns now = env_now_wall(server->options.env);
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_str(&json, "name", server->config->name);
    json_put_id(&json, "id", server->machine->member_id);
    json_put_str(&json, "state", server->is_leader ? "StateLeader" : "StateFollower");
    json_put_formatted(&json, "startTime", go_format_time, stats->started_at);
    json_open_object(&json, "leaderInfo");
    if (stats->leader != RAFT_NONE) {
        json_put_id(&json, "leader", stats->leader);
    } else {
        json_put_str(&json, "leader", "");
    }
    json_put_formatted(&json, "uptime", go_format_duration, now - stats->leader_since);
    json_put_formatted(&json, "startTime", go_format_time, stats->leader_since);
    json_close(&json);
    json_put_u64(&json, "recvAppendRequestCnt", stats->received.total);
    write_rates(&json, &stats->received, loop_now(server->loop), "recvPkgRate",
                "recvBandwidthRate");
    json_put_u64(&json, "sendAppendRequestCnt", stats->sent.total);
    write_rates(&json, &stats->sent, loop_now(server->loop), "sendPkgRate", "sendBandwidthRate");
    json_end(&json);
}

static void write_follower(struct json_writer *json, const struct follower *follower)
{
    double variance = follower->average_square - follower->average * follower->average;
    char id[17];
    snprintf(id, sizeof(id), "%" PRIx64, follower->id);
    json_open_object(json, id);
    json_open_object(json, "latency");
    go_format_float(follower->current, json_slot(json, "current"));
    go_format_float(follower->average, json_slot(json, "average"));
    go_format_float(variance > 0 ? sqrt(variance) : 0, json_slot(json, "standardDeviation"));
    go_format_float(follower->minimum, json_slot(json, "minimum"));
    go_format_float(follower->maximum, json_slot(json, "maximum"));
    json_close(json);
    json_open_object(json, "counts");
    json_put_u64(json, "fail", follower->failures);
    json_put_u64(json, "success", follower->successes);
    json_close(json);
    json_close(json);
}

bool server_write_leader_stats(const struct server *server, struct buf *out)
{
    const struct member_set *members = server->machine->members;
    if (!server->is_leader) {
        return false;
    }
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_id(&json, "leader", server->machine->member_id);
    json_open_object(&json, "followers");
    for (size_t i = 0; i < member_set_count(members); i++) {
        member_id id = member_set_at(members, i)->id;
        const struct follower *follower =
            id == server->machine->member_id ? NULL : follower_of(server, id);
        if (follower != NULL) {
            write_follower(&json, follower);
        }
    }
    json_close(&json);
    json_end(&json);
    return true;
}

/* ---- life cycle ------------------------------------------------------------------------------- */

static void open(struct server *server)
{
    if (server->config->enable_v2) {
        server->tasks->stats = BACKGROUND_NEW(server, struct server_stats);
        server->tasks->stats->started_at = env_now_wall(server->options.env);
        server->tasks->stats->leader_since = server->tasks->stats->started_at;
    }
}

static void leader_changed(struct server *server)
{
    struct server_stats *stats = server->tasks->stats;
    if (stats != NULL && server->leader != RAFT_NONE && server->leader != stats->leader) {
        stats->leader = server->leader;
        stats->leader_since = env_now_wall(server->options.env);
    }
}

const struct background_task v2_stats_task = {.open = open, .leader_changed = leader_changed};
