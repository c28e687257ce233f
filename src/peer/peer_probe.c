/* Both sides of GET /raft/probing, which periodically measures a peer's health, round-trip time and clock drift.
 *
 * Compatibility: the intervals, smoothing and messages are those of rafthttp's probing_status.go. Upstream has
 * two probers, one per kind of connection; here there is one. */
#include "base/text/gotime.h"
#include "base/text/json_writer.h"
#include "codec/json/json.h"
#include "peer/peers_priv.h"

#include <stdio.h>

#define RESPONSE_LEN_MAX 1024
#define REPORT_FIRST_NS (5 * NS_PER_SEC) /* also the interval while the peer is unhealthy */
#define REPORT_NS (30 * NS_PER_SEC)
#define DRIFT_MAX_NS ((int64_t)NS_PER_SEC)

/* ---- probing ---------------------------------------------------------------------------------- */

/* Periodically logs an unhealthy peer or a high clock drift, and records the round trip in the histogram. */
static void report_if_due(struct peer *peer)
{
    struct peer_probe *probe = &peer->probe;
    struct peers *peers = peer->peers;
    mono_ns now = loop_now(peers->options.loop);
    if (now < probe->report_at) {
        return;
    }
    probe->report_at = now + (probe->is_healthy ? REPORT_NS : REPORT_FIRST_NS);
    if (!probe->is_healthy) {
        LOG_WARN(&peers->log, "prober detected unhealthy status",
                 log_str("round-tripper-name", "ROUND_TRIPPER_RAFT_MESSAGE"),
                 log_str("remote-peer-id", peer->id_text),
                 log_duration("rtt", (int64_t)probe->round_trip_ns), log_error(probe->why.text));
    }
    if (probe->clock_ahead_ns > DRIFT_MAX_NS) {
        LOG_WARN(&peers->log, "prober found high clock drift",
                 log_str("round-tripper-name", "ROUND_TRIPPER_RAFT_MESSAGE"),
                 log_str("remote-peer-id", peer->id_text),
                 log_duration("clock-drift", probe->clock_ahead_ns),
                 log_duration("rtt", (int64_t)probe->round_trip_ns));
    }
    histogram_observe(peer->metrics->round_trip, (double)probe->round_trip_ns / (double)NS_PER_SEC);
}

/* Parses {"OK":true,"Now":"<time>"}, and updates the smoothed round trip and the clock drift. The peer is assumed to
 * have read its clock half a round trip ago. */
static FALLIBLE measure_from_response(struct peer *peer, struct errbuf *why)
{
    struct peer_probe *probe = &peer->probe;
    struct peers_options *options = &peer->peers->options;
    struct arena arena;
    struct json *json = NULL;
    wall_ns peer_time = 0;
    arena_init(&arena);
    enum err err = json_parse(&arena, buf_slice(&probe->response), &json, why);
    if (err == ERR_OK && !json_bool_or(json_get(json, "OK"), false)) {
        err = errf(why, ERR_INVALID, "the peer reports that it is unhealthy");
    }
    if (err == ERR_OK &&
        (go_parse_time(json_string_or(json_get(json, "Now"), SLICE_EMPTY), &peer_time) != ERR_OK ||
         peer_time < 0)) {
        err = errf(why, ERR_INVALID,
                   "the peer's response to a health probe has an invalid timestamp");
    }
    arena_fini(&arena);
    if (err == ERR_OK) {
        uint64_t took = loop_now(options->loop) - probe->sent_at;
        bool is_first = probe->round_trip_ns == 0;
        probe->round_trip_ns = is_first ? took : (probe->round_trip_ns * 7 + took) / 8;
        probe->clock_ahead_ns =
            env_now_wall(options->env) - peer_time - (int64_t)(probe->round_trip_ns / 2);
    }
    return err;
}

static void on_body(struct http_call *, struct slice bytes, void *ctx)
{
    struct peer_probe *probe = &((struct peer *)ctx)->probe;
    size_t room = RESPONSE_LEN_MAX - probe->response.len;
    buf_append(&probe->response, bytes.data, MIN(bytes.len, room));
}

static void on_end(struct http_call *, enum err err, const char *error, void *ctx)
{
    struct peer *peer = ctx;
    struct peer_probe *probe = &peer->probe;
    probe->call = NULL;
    if (err == ERR_OK) {
        err = measure_from_response(peer, &probe->why);
    } else {
        errf(&probe->why, err, "%s", error);
    }
    probe->is_healthy = err == ERR_OK;
    peer_health__probed(peer);
    /* Export the minimum of the last two round trips, which filters out a handshake or a single delay at either end.
     * It is 0 if either probe failed. */
    uint64_t took = err == ERR_OK ? loop_now(peer->peers->options.loop) - probe->sent_at : 0;
    metric_set(peer->metrics->recent_round_trip,
               (double)MIN(took, probe->last_ns) / (double)NS_PER_SEC);
    probe->last_ns = took;
    report_if_due(peer);
}

static const struct http_call_handler handler = {.body = on_body, .end = on_end};

/* Returns the probe interval, which is also a probe's timeout: shorter than the read timeout, normally by a
 * second. */
static uint64_t probe_interval_ns(const struct peers *peers)
{
    uint64_t limit = peers->options.read_timeout_ns;
    return limit > 2 * NS_PER_SEC ? limit - NS_PER_SEC : limit / 2;
}

static void on_timer(struct timer *timer)
{
    struct peer *peer = CONTAINER_OF(timer, struct peer, probe.timer);
    struct peer_probe *probe = &peer->probe;
    struct peers *peers = peer->peers;
    struct http_call_options options = {
        .url = peer->urls[peer->url],
        .method = "GET",
        .path = "/raft/probing",
        .keep_alive = true, /* A TLS handshake per probe would be most of an idle cluster's work. */
        .connect_ns = peers__connect_timeout_ns(peers),
        .total_ns = probe_interval_ns(peers),
        .handler = &handler,
        .ctx = peer,
    };
    ASSERT(probe->call == NULL);
    buf_reset(&probe->response);
    probe->sent_at = loop_now(peers->options.loop);
    probe->call = http_call_start(peers->client, &options);
    /* Start the next probe just after this one would time out, so that probes never overlap. */
    timer_start(peers->options.loop, timer, probe->sent_at + probe_interval_ns(peers) + NS_PER_MS);
}

void peer_probe__init(struct peer *peer)
{
    timer_init(&peer->probe.timer, on_timer);
}

void peer_probe__start(struct peer *peer)
{
    mono_ns now = loop_now(peer->peers->options.loop);
    peer->probe.report_at = now + REPORT_FIRST_NS;
    timer_start(peer->peers->options.loop, &peer->probe.timer,
                now + probe_interval_ns(peer->peers));
}

void peer_probe__stop(struct peer *peer)
{
    timer_stop(peer->peers->options.loop, &peer->probe.timer);
    http_call_cancel(&peer->probe.call);
}

void peer_probe__fini(struct peer *peer)
{
    buf_fini(&peer->probe.response);
}

/* ---- responding ------------------------------------------------------------------------------- */

/* Responds to another member's probe, whatever its HTTP method. */
void peers__serve_probe(struct peers *peers, struct http_request *request)
{
    const struct http_field type = {SLICE("Content-Type"), SLICE("text/plain; charset=utf-8")};
    struct buf body = {0};
    struct json_writer json = json_begin_object(&body, JSON_ESCAPE_GO);
    json_put_bool(&json, "OK", true);
    json_put_formatted(&json, "Now", go_format_time, env_now_wall(peers->options.env));
    json_end_line(&json);
    http_reply(request, 200, &type, 1, buf_slice(&body));
    buf_fini(&body);
}
