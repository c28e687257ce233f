/* Records the last errors and the restarts of each peer (peer_health.h). Outbound connections are those that this
 * member dials, and inbound ones those that the peer dials.
 *
 * A member keeps no record of its earlier runs, so its peers count its restarts. This sequence counts as one: a
 * stream to the peer opens (connected_at), its port later refuses a connection (was_refused), and a stream opens
 * again. That works with any release, and the count is available while the member is down. */
#include "peer/peer_health.h"

#include "base/text/log_recent.h"
#include "peer/peers_priv.h"

#define RESTARTS_RECENT_NS (900 * NS_PER_SEC)

static void record_error(const struct peer *peer, const char *why, struct peer_error *out)
{
    log_recent_sanitize(slice_str(why), out->text, sizeof(out->text));
    out->at = loop_now(peer->peers->options.loop);
}

void peer_health__outbound_failed(struct peer *peer, const char *why)
{
    struct peer_history *history = &peer->history;
    record_error(peer, why, &history->outbound);
    if (history->connected_at != 0 && strstr(why, "connection refused") != NULL) {
        history->was_refused = true;
    }
}

void peer_health__inbound_failed(struct peer *peer, const char *why)
{
    record_error(peer, why, &peer->history.inbound);
}

void peer_health__connected(struct peer *peer)
{
    struct peer_history *history = &peer->history;
    history->connected_at = loop_now(peer->peers->options.loop);
    if (history->was_refused) {
        history->restarted_at[history->restarts++ % PEER_RESTARTS_MAX] = history->connected_at;
    }
    history->was_refused = false;
    history->is_probe_failing = false;
}

/* Records a failed probe as an outbound error while a stream is open, unless the probe began before the stream
 * opened. An open stream outlives a change of the peer's URL, so only the probe shows that the new URL is wrong. */
void peer_health__probed(struct peer *peer)
{
    const struct peer_probe *probe = &peer->probe;
    peer->history.is_probe_failing =
        !probe->is_healthy && probe->sent_at > peer->history.connected_at;
    if (peer->history.is_probe_failing && peers_streams(peer->peers, peer->id).is_dialed) {
        record_error(peer, probe->why.text, &peer->history.outbound);
    }
}

bool peers_health(const struct peers *peers, raft_id id, struct peer_link_health *out)
{
    const struct peer *peer = peers__find(peers, id);
    if (peer == NULL || peer->is_remote) {
        return false;
    }
    const struct peer_history *history = &peer->history;
    struct peer_streams streams = peers_streams(peers, id);
    *out = (struct peer_link_health){
        .outbound = history->outbound,
        .inbound = history->inbound,
        .is_outbound_failing =
            history->outbound.text[0] != 0 && (!streams.is_dialed || history->is_probe_failing),
        .is_inbound_open = streams.is_accepted,
    };
    /* Count the recent restarts. restarted_at is a ring buffer. */
    for (size_t i = 0; i < history->restarts && i < PEER_RESTARTS_MAX; i++) {
        out->restarts +=
            loop_now(peers->options.loop) - history->restarted_at[i] < RESTARTS_RECENT_NS;
    }
    /* Add up the packet loss statistics of the sockets on which this member sends. */
    for (size_t i = 0; i < PEER_STREAM_COUNT; i++) {
        if (peer->out[i].request != NULL) {
            sock_loss_add(http_request_sock(peer->out[i].request), &out->loss);
        }
    }
    return true;
}
