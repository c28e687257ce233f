/* Members of one cluster on a simulated network: what they say to each other while connections come
 * and go. The checks of the peer port are in peer_serve_test.c. */
#include "peer/peer_fixture.h"

#include "peer/peers_priv.h"
#include "sim/env/sim.h"

#include "unit.h"

static void connect_all(struct peer_world *w)
{
    for (unsigned i = 0; i < PEER_HOSTS; i++) {
        for (unsigned k = 0; k < PEER_HOSTS; k++) {
            if (i != k) {
                peer_world_add(w, i, k);
            }
        }
    }
    peer_world_run(w, 10 * NS_PER_MS);
}

static void send_one(struct peer_world *w, unsigned from, unsigned to, enum raft_message_type type,
                     raft_index index)
{
    const struct raft_message message = {.type = type,
                                         .to = peer_world_id(to),
                                         .from = peer_world_id(from),
                                         .term = 1,
                                         .log_term = 1,
                                         .index = index};
    peers_send(w->hosts[from].peers, &message, 1);
}

static bool is_active(struct peer_world *w, unsigned host, unsigned peer)
{
    mono_ns since = 0;
    return peers_active_since(w->hosts[host].peers, peer_world_id(peer), &since);
}

TEST(peers, members_find_each_other_and_messages_arrive_in_order)
{
    struct peer_world *w = peer_world_new();
    connect_all(w);
    assert_true(is_active(w, 0, 1));
    assert_true(is_active(w, 1, 0));
    assert_int_equal(peer_world_streams(w), 4);
    for (raft_index i = 0; i < 1000; i++) {
        send_one(w, 0, 1, RAFT_MSG_APP, i);
        send_one(w, 1, 0, RAFT_MSG_HEARTBEAT_RESP, i);
        if (i % 100 == 0) {
            peer_world_run(w, NS_PER_MS);
        }
    }
    peer_world_run(w, 10 * NS_PER_MS);
    for (unsigned host = 0; host < 2; host++) {
        assert_int_equal(w->hosts[host].message_count, 1000);
        assert_int_equal(w->hosts[host].disorder, 0);
        assert_int_equal(w->hosts[host].posts, 0);
        assert_int_equal(w->hosts[host].unreachable, 0);
    }
    assert_int_equal(w->hosts[1].last.type, RAFT_MSG_APP);
    assert_int_equal(w->hosts[1].last.from, peer_world_id(0));
    peer_world_free(&w);
}

static bool cannot_dial(struct peer_world *w)
{
    peer_world_run(w, 250 * NS_PER_MS);
    return peers_streams(w->hosts[0].peers, peer_world_id(1)).cannot_dial;
}

TEST(peers, a_dial_fails_if_a_proxy_cannot_reach_the_peer)
{
    static const struct {
        unsigned status;
        bool has_failed;
    } cases[] = {{502, true}, {503, true}, {504, true}, {429, false}};
    struct peer_world *w = peer_world_new();
    connect_all(w);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        w->hosts[1].proxy_status = cases[i].status;
        assert_false(cannot_dial(w)); /* The streams are still open. */
        peer_world_cut(w, 1);
        assert_int_equal(cannot_dial(w), cases[i].has_failed);
        /* The peer's own connections show that it is alive. */
        assert_false(peers_streams(w->hosts[0].peers, peer_world_id(1)).are_all_closed);
        w->hosts[1].proxy_status = 0;
        assert_false(cannot_dial(w));
    }
    peers_stop(w->hosts[1].peers); /* The member itself responds with 503. */
    assert_false(cannot_dial(w));
    peer_world_free(&w);
}

TEST(peers, a_message_to_another_cluster_logs_upstreams_error)
{
    struct peer_world *w = peer_world_new();
    w->hosts[1].peers->cluster_text[1] = '2';
    peer_world_add(w, 0, 1);
    send_one(w, 0, 1, RAFT_MSG_PRE_VOTE, 1);
    peer_world_run(w, 10 * NS_PER_MS);
    assert_non_null(strstr(buf_cstr(&w->hosts[0].logged),
                           "\"msg\":\"request sent was ignored due to cluster ID mismatch\","
                           "\"remote-peer-id\":\"a2\",\"remote-peer-cluster-id\":\"c2\","
                           "\"local-member-cluster-id\":\"c1\"}"));
    peer_world_free(&w);
}

TEST(peers, without_a_stream_messages_go_by_requests)
{
    struct peer_world *w = peer_world_new();
    peer_world_add(w, 0, 1); /* 1 does not know 0: it opens no streams, and takes those of 0 */
    peer_world_run(w, 10 * NS_PER_MS);
    assert_true(is_active(w, 0, 1));
    for (raft_index i = 0; i < 20; i++) {
        send_one(w, 0, 1, RAFT_MSG_PRE_VOTE, i);
    }
    peer_world_run(w, 10 * NS_PER_MS);
    assert_int_equal(w->hosts[1].message_count, 20);
    assert_int_equal(w->hosts[1].posts, 20);
    assert_true(is_active(w, 0, 1));
    /* Host 0 has become a remote of host 1: responses reach it over its streams, whatever URL it advertises. */
    send_one(w, 1, 0, RAFT_MSG_PRE_VOTE_RESP, 1);
    peer_world_run(w, 10 * NS_PER_MS);
    assert_int_equal(w->hosts[0].message_count, 1);
    assert_int_equal(w->hosts[0].posts, 0);
    /* And a peer, once it is a member. */
    peer_world_add(w, 1, 0);
    peer_world_run(w, 200 * NS_PER_MS);
    assert_int_equal(peer_world_streams(w), 4);
    peer_world_free(&w);
}

TEST(peers, a_removed_sender_that_was_never_a_peer_is_told_when_that_is_known)
{
    struct peer_world *w = peer_world_new();
    peer_world_add(w, 0, 1);
    peer_world_run(w, 10 * NS_PER_MS);
    assert_int_equal(peer_world_streams(w), 2);
    peers_drop_removed(w->hosts[1].peers);
    peer_world_run(w, 10 * NS_PER_MS);
    assert_int_equal(peer_world_streams(w), 2);
    w->hosts[1].removed_id = peer_world_id(0);
    peers_drop_removed(w->hosts[1].peers);
    peer_world_run(w, 200 * NS_PER_MS);
    assert_int_equal(peer_world_streams(w), 0);
    assert_true(w->hosts[0].was_notified_of_removal);
    peer_world_free(&w);
}

static bool has_series(struct peer_world *w, unsigned host)
{
    struct buf text = {0};
    metrics_write(w->hosts[host].metrics, &text);
    bool has_any = strstr(buf_cstr(&text), "_network_") != NULL;
    buf_fini(&text);
    return has_any;
}

TEST(peers, series_end_with_a_removed_peer_and_with_a_silent_stranger)
{
    struct peer_world *w = peer_world_new();
    peer_world_add(w, 0, 1);
    peer_world_run(w, 601 * NS_PER_SEC);
    assert_true(has_series(w, 0));
    assert_true(has_series(w, 1));
    peers_remove(w->hosts[0].peers, peer_world_id(1));
    peer_world_run(w, NS_PER_SEC);
    assert_false(has_series(w, 0));
    peer_world_run(w, 600 * NS_PER_SEC);
    assert_false(has_series(w, 1));
    peer_world_free(&w);
}

TEST(peers, beyond_its_queue_a_pipeline_drops_and_says_so)
{
    struct peer_world *w = peer_world_new();
    peer_world_add(w, 0, 1);
    for (raft_index i = 0; i < 200; i++) {
        send_one(w, 0, 1, RAFT_MSG_PRE_VOTE, i);
    }
    assert_int_equal(w->hosts[0].unreachable, 0); /* not from inside */
    peer_world_run(w, 50 * NS_PER_MS);
    assert_int_equal(w->hosts[0].unreachable, 1);
    assert_int_equal(w->hosts[1].message_count, 68);
    peer_world_free(&w);
}

TEST(peers, a_pipeline_is_bounded_in_bytes)
{
    struct peer_world *w = peer_world_new();
    struct raft_entry entry = {.index = 2, .term = 1, .payload = raft_payload_new(10000000)};
    const struct raft_message message = {.type = RAFT_MSG_APP,
                                         .to = peer_world_id(1),
                                         .from = peer_world_id(0),
                                         .term = 1,
                                         .entries = &entry,
                                         .entry_count = 1};
    memset(entry.payload->bytes, 'x', entry.payload->len);
    peer_world_add(w, 0, 1);
    for (unsigned i = 0; i < 9; i++) {
        peers_send(w->hosts[0].peers, &message, 1);
    }
    peer_world_run(w, 500 * NS_PER_MS);
    assert_int_equal(w->hosts[1].message_count, 7); /* the last one passes 64 MiB */
    assert_int_equal(w->hosts[0].unreachable, 1);
    peers_send(w->hosts[0].peers, &message, 1);
    peer_world_run(w, 500 * NS_PER_MS);
    assert_int_equal(w->hosts[1].message_count, 8);
    raft_payload_unref(&entry.payload);
    peer_world_free(&w);
}

TEST(peers, a_member_that_dies_is_noticed_and_found_again)
{
    struct peer_world *w = peer_world_new();
    connect_all(w);
    for (unsigned round = 0; round < 3; round++) {
        peer_world_stop(w, 1);
        peer_world_run(w, 300 * NS_PER_MS);
        assert_false(is_active(w, 0, 1));
        assert_int_equal(w->hosts[0].unreachable, 2 * round + 1); /* for the lost stream */
        send_one(w, 0, 1, RAFT_MSG_HEARTBEAT, 1);
        peer_world_run(w, 10 * NS_PER_MS);
        assert_int_equal(w->hosts[0].unreachable, 2 * round + 2);
        peer_world_boot(w, 1);
        peer_world_add(w, 1, 0);
        peer_world_run(w, 200 * NS_PER_MS);
        assert_true(is_active(w, 0, 1));
        send_one(w, 0, 1, RAFT_MSG_HEARTBEAT, 1);
        send_one(w, 1, 0, RAFT_MSG_HEARTBEAT_RESP, 1);
        peer_world_run(w, 10 * NS_PER_MS);
        assert_int_equal(w->hosts[1].message_count, 1);
        assert_int_equal(w->hosts[1].posts, 0);
        assert_int_equal(w->hosts[0].message_count, round + 1);
    }
    peer_world_free(&w);
}

/* A cut loses what is under way and nothing else: the streams come back, and messages with them. */
TEST(peers, lost_connections_come_back_and_only_what_was_under_way_is_missing)
{
    struct peer_world *w = peer_world_new();
    connect_all(w);
    raft_index index = 1;
    for (unsigned round = 0; round < 20; round++) {
        for (unsigned i = 0; i < 50; i++, index++) {
            send_one(w, 0, 1, RAFT_MSG_APP, index);
            send_one(w, 1, 0, RAFT_MSG_APP_RESP, index);
            if (i == round) {
                peer_world_cut(w, round % 2);
            }
        }
        peer_world_run(w, 300 * NS_PER_MS);
        assert_int_equal(peer_world_streams(w), 4);
        assert_true(is_active(w, 0, 1));
        assert_true(is_active(w, 1, 0));
    }
    for (unsigned host = 0; host < 2; host++) {
        size_t count = w->hosts[host].message_count;
        send_one(w, 1 - host, host, RAFT_MSG_HEARTBEAT, index);
        peer_world_run(w, NS_PER_MS);
        assert_int_equal(w->hosts[host].message_count, count + 1);
        assert_true(count >= 500);
    }
    peer_world_free(&w);
}

TEST(peers, silence_is_filled_with_heartbeats_and_a_hung_member_is_given_up)
{
    struct peer_world *w = peer_world_new();
    connect_all(w);
    peer_world_run(w, 20 * NS_PER_SEC);
    assert_true(is_active(w, 0, 1));
    assert_int_equal(peer_world_streams(w), 4);
    w->hosts[1].is_paused = true;
    peer_world_run(w, 4 * NS_PER_SEC);
    assert_true(is_active(w, 0, 1));
    peer_world_run(w, 3 * NS_PER_SEC);
    assert_false(is_active(w, 0, 1));
    w->hosts[1].is_paused = false;
    peer_world_run(w, 8 * NS_PER_SEC);
    assert_true(is_active(w, 0, 1));
    assert_true(is_active(w, 1, 0));
    peer_world_free(&w);
}

/* Entries of 100 KB each: the socket of a peer that does not read is soon full. */
TEST(peers, a_slow_peer_costs_its_queue_and_gets_what_was_in_it)
{
    struct peer_world *w = peer_world_new();
    struct raft_payload *payload = raft_payload_new(100000);
    struct raft_entry entry = {.index = 2, .term = 1, .payload = payload};
    struct raft_message message = {.type = RAFT_MSG_APP,
                                   .to = peer_world_id(1),
                                   .from = peer_world_id(0),
                                   .term = 1,
                                   .log_term = 1,
                                   .entries = &entry,
                                   .entry_count = 1};
    memset(payload->bytes, 'x', payload->len);
    connect_all(w);
    w->hosts[1].is_paused = true;
    for (unsigned i = 0; i < 1000; i++) {
        message.index = i;
        entry.index = i + 1;
        peers_send(w->hosts[0].peers, &message, 1);
        peer_world_run(w, NS_PER_MS / 10);
    }
    assert_true(w->hosts[0].unreachable > 0);
    assert_true(payload->refs > 600); /* queued entries are referenced, not copied */
    assert_true(payload->refs < 700);
    w->hosts[1].is_paused = false;
    peer_world_run(w, 500 * NS_PER_MS);
    assert_int_equal(payload->refs, 1);
    assert_int_equal(w->hosts[1].disorder, 0);
    assert_true(w->hosts[1].message_count > 600);
    raft_payload_unref(&payload);
    peer_world_free(&w);
}

TEST(peers, a_removed_member_is_told_and_a_removed_peer_is_left_alone)
{
    struct peer_world *w = peer_world_new();
    connect_all(w);
    w->hosts[0].removed_id = peer_world_id(1);
    peers_remove(w->hosts[0].peers, peer_world_id(1));
    send_one(w, 0, 1, RAFT_MSG_HEARTBEAT, 1);
    peer_world_run(w, 500 * NS_PER_MS);
    assert_true(w->hosts[1].was_notified_of_removal);
    assert_false(w->hosts[0].was_notified_of_removal);
    assert_int_equal(w->hosts[1].message_count, 0);
    assert_false(is_active(w, 0, 1));
    /* Its messages are refused too. */
    send_one(w, 1, 0, RAFT_MSG_PRE_VOTE, 1);
    peer_world_run(w, 10 * NS_PER_MS);
    assert_int_equal(w->hosts[0].message_count, 0);
    peer_world_free(&w);
}

TEST(peers, a_peer_that_moves_is_found_at_its_next_url)
{
    struct peer_world *w = peer_world_new();
    const char *const urls[] = {"http://10.9.9.9:2380", "http://10.0.0.2:2380"};
    peers_add(w->hosts[0].peers, peer_world_id(1), urls, 1);
    peer_world_add(w, 1, 0);
    peer_world_run(w, 300 * NS_PER_MS);
    assert_int_equal(peer_world_streams(w), 2); /* those that 1 has opened */
    peers_update(w->hosts[0].peers, peer_world_id(1), urls, 2);
    peer_world_run(w, 300 * NS_PER_MS);
    assert_int_equal(peer_world_streams(w), 4);
    peer_world_free(&w);
}

TEST(peers, what_waits_is_sent_before_a_stop)
{
    struct peer_world *w = peer_world_new();
    connect_all(w);
    send_one(w, 0, 1, RAFT_MSG_TIMEOUT_NOW, 1);
    peers_stop(w->hosts[0].peers);
    peer_world_run(w, 10 * NS_PER_MS);
    assert_int_equal(w->hosts[1].message_count, 1);
    assert_int_equal(w->hosts[1].last.type, RAFT_MSG_TIMEOUT_NOW);
    peer_world_free(&w);
}

TEST(peers, round_trips_and_bytes_are_counted_with_etcds_names)
{
    struct peer_world *w = peer_world_new();
    struct buf text = {0};
    connect_all(w);
    peer_world_run(w, 10 * NS_PER_SEC);
    metrics_write(w->hosts[0].metrics, &text);
    const char *all = buf_cstr(&text);
    static const char *const lines[] = {
        "etcd_network_active_peers{Local=\"a1\",Remote=\"a2\"} 1\n",
        "etcd_network_disconnected_peers_total{Local=\"a1\",Remote=\"a2\"} 0\n",
        "etcd_network_peer_sent_failures_total{To=\"a2\"} 0\n",
        "etcd_network_peer_received_failures_total{From=\"a2\"} 0\n",
        "etcd_network_peer_round_trip_time_seconds_bucket{To=\"a2\",le=\"0.0001\"} 0\n",
        "etcd_network_peer_round_trip_time_seconds_bucket{To=\"a2\",le=\"0.0016\"} 1\n",
        "etcd_network_peer_round_trip_time_seconds_count{To=\"a2\"} 1\n",
        /* Six heartbeats on two streams, of 1 and of 38 bytes. */
        "etcd_network_peer_sent_bytes_total{To=\"a2\"} 234\n",
        "etcd_network_peer_received_bytes_total{From=\"a2\"} 234\n",
    };
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        if (strstr(all, lines[i]) == NULL) {
            print_message("%s is not in\n%s", lines[i], all);
            fail();
        }
    }
    buf_fini(&text);
    peer_world_free(&w);
}

TEST(peers, the_member_whose_clock_is_ahead_warns_of_it)
{
    struct peer_world *w = peer_world_new();
    connect_all(w);
    sim_env_jump_wall(w->hosts[0].env, 3 * (int64_t)NS_PER_SEC);
    peer_world_run(w, 10 * NS_PER_SEC);
    const char *ahead = strstr(buf_cstr(&w->hosts[0].logged), "prober found high clock drift");
    assert_non_null(ahead);
    assert_non_null(strstr(ahead, "\"remote-peer-id\":\"a2\",\"clock-drift\":\"2.99"));
    assert_null(strstr(buf_cstr(&w->hosts[1].logged), "prober found"));
    peer_world_free(&w);
}
