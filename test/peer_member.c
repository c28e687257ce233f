/* Half a member, for test/e2e/cluster/peers_test.py: it votes, leads and keeps entries in memory, over
 * src/peer, in a cluster of two whose other member is an official etcd. It stores nothing.
 *
 * Usage: peer_member ID CLUSTER PORT OTHER_ID OTHER_URL, ids in hexadecimal. Its log begins after
 * the two entries with which the cluster was bootstrapped. It prints
 *
 *   leader ID TERM          whenever that changes
 *   entry INDEX TERM TEXT   for each that is committed; unprintable bytes are dots
 *
 * hands its leadership over on SIGUSR1, and prints at its end, after SIGTERM, `posts N` (messages
 * that came by POST /raft) and its metrics. */
#include "base/mem.h"
#include "env/posix/posix.h"
#include "net/server/http.h"
#include "peer/peers.h"
#include "raft/raft.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#define TICK_NS (100 * NS_PER_MS)

struct member {
    struct env *env;
    struct loop *loop;
    struct metrics *metrics;
    struct log_core *log;
    struct http_server *server;
    struct peers *peers;
    struct raft *raft;
    raft_id id;
    raft_id other;
    struct timer tick;
    struct hook hook;
    unsigned posts;
};

/* ---- raft ------------------------------------------------------------------------------------ */

static void print_entry(const struct raft_entry *entry)
{
    struct slice data = raft_payload_slice(entry->payload);
    printf("entry %llu %llu ", (unsigned long long)entry->index, (unsigned long long)entry->term);
    for (size_t i = 0; i < data.len; i++) {
        putchar(data.data[i] >= 0x20 && data.data[i] < 0x7f ? data.data[i] : '.');
    }
    putchar('\n');
}

static void step_ready(struct member *m, struct raft_ready *ready)
{
    raft_ready(m->raft, ready);
    peers_send(m->peers, ready->messages, ready->message_count);
    raft_persisted(m->raft, ready);
    for (size_t i = 0; i < ready->after_count; i++) {
        if (ready->after[i].to != m->id) {
            peers_send(m->peers, &ready->after[i], 1);
        }
    }
    for (size_t i = 0; i < ready->committed_count; i++) {
        print_entry(&ready->committed[i]);
        raft_applied(m->raft, ready->committed[i].index);
    }
    if (ready->has_soft_state) {
        printf("leader %llx %llu\n", (unsigned long long)ready->soft_state.lead,
               (unsigned long long)raft_current_term(m->raft));
    }
    fflush(stdout);
}

static void on_persist(struct hook *hook)
{
    struct member *m = CONTAINER_OF(hook, struct member, hook);
    struct raft_ready ready = {0};
    while (raft_has_ready(m->raft)) {
        step_ready(m, &ready);
        raft_ready_reset(&ready);
    }
    raft_ready_fini(&ready);
}

static void on_tick(struct timer *timer)
{
    struct member *m = CONTAINER_OF(timer, struct member, tick);
    raft_tick(m->raft);
    timer_start(m->loop, timer, loop_now(m->loop) + TICK_NS);
}

static void on_trace(void *, enum raft_trace_level level, const char *line)
{
    if (level >= RAFT_INFO) {
        fprintf(stderr, "%s\n", line);
    }
}

static struct raft *make_raft(raft_id id, raft_id other)
{
    struct raft_conf_state conf_state = {0};
    struct raft_config config = raft_config_default(id, id);
    struct errbuf why;
    struct raft *raft = NULL;
    raft_id_set_add(&conf_state.voters, id);
    raft_id_set_add(&conf_state.voters, other);
    struct raft_snapshot *bootstrap_snapshot = raft_snapshot_new(2, 1, &conf_state, NULL);
    config.snapshot = bootstrap_snapshot;
    config.hard_state = (struct raft_hard_state){.term = 1, .commit = 2};
    config.trace = on_trace;
    if (raft_new(&config, &why, &raft) != ERR_OK) {
        fatal("%s", why.text);
    }
    raft_snapshot_unref(&bootstrap_snapshot);
    return raft;
}

/* ---- peers ----------------------------------------------------------------------------------- */

static void on_message(void *ctx, const struct raft_message *message)
{
    struct member *m = ctx;
    if (raft_step(m->raft, message) == ERR_INVALID) {
        fprintf(stderr, "refused %s\n", raft_message_type_name(message->type));
    }
}

static void on_unreachable(void *ctx, raft_id id)
{
    raft_report_unreachable(((struct member *)ctx)->raft, id);
}

static void on_snapshot(void *, const struct raft_message *message)
{
    printf("snapshot %llu\n", (unsigned long long)message->snapshot->index);
}

static void on_removed(void *, raft_id reporter)
{
    fatal("removed");
}

static bool is_removed(void *, raft_id)
{
    return false;
}

static void on_request(struct http_request *request, void *ctx)
{
    struct member *m = ctx;
    m->posts += slice_eq_str(http_path(request), "/raft");
    if (slice_eq_str(http_path(request), "/version")) {
        http_reply(request, 200, NULL, 0,
                   SLICE("{\"etcdserver\":\"3.5.0\",\"etcdcluster\":\"3.5.0\"}"));
    } else if (!peers_serve(m->peers, request)) {
        http_reply_error(request, 404, "404 page not found");
    }
}

static bool is_early(struct http_request *request, void *ctx)
{
    return peers_is_early(((struct member *)ctx)->peers, request);
}

/* ---- main ------------------------------------------------------------------------------------ */

static void on_line(void *, enum log_level, struct slice line)
{
    fwrite(line.data, 1, line.len, stderr);
}

static int64_t log_clock(void *ctx)
{
    return env_now_wall(ctx);
}

static void on_stopped(void *ctx)
{
    loop_stop(((struct member *)ctx)->loop);
}

static void on_signal(int, void *ctx)
{
    struct member *m = ctx;
    peers_stop(m->peers);
    http_server_stop(m->server, loop_now(m->loop) + NS_PER_SEC, on_stopped, m);
}

static void on_hand_over(int, void *ctx)
{
    struct member *m = ctx;
    raft_transfer_leader(m->raft, m->other);
}

static uint64_t hex_of(const char *text)
{
    return strtoull(text, NULL, 16);
}

static void print_end(struct member *m)
{
    struct buf text = {0};
    metrics_write(m->metrics, &text);
    printf("posts %u\n%s", m->posts, buf_cstr(&text));
    buf_fini(&text);
}

int main(int argc, char **argv)
{
    if (argc != 6) {
        fprintf(stderr, "usage: peer_member ID CLUSTER PORT OTHER_ID OTHER_URL\n");
        return 2;
    }
    struct member m = {.env = posix_env_new(),
                       .metrics = metrics_new(),
                       .id = hex_of(argv[1]),
                       .other = hex_of(argv[4])};
    struct log_options log = {
        .sinks = {{.fn = on_line}}, .sink_count = 1, .clock = log_clock, .clock_ctx = m.env};
    const char *other_url = argv[5];
    char *url = mem_printf("http://127.0.0.1:%s", argv[3]);
    struct errbuf why;
    m.loop = loop_new(m.env);
    m.log = log_core_new(&log);
    m.raft = make_raft(m.id, m.other);
    struct peers_options options = {
        .env = m.env,
        .loop = m.loop,
        .log = log_handle(m.log, NULL),
        .metrics = m.metrics,
        .version = "3.5.0",
        .member_id = m.id,
        .cluster_id = hex_of(argv[2]),
        .own_urls = (const char *const *)&url,
        .own_url_count = 1,
        .snapshot_dir = ".",
        .election_timeout_ns = NS_PER_SEC,
        .read_timeout_ns = 5 * NS_PER_SEC,
        .write_timeout_ns = 5 * NS_PER_SEC,
        .hooks = {.ctx = &m,
                  .message = on_message,
                  .report_unreachable = on_unreachable,
                  .snapshot = on_snapshot,
                  .removed = on_removed,
                  .is_removed = is_removed},
    };
    struct http_options http = {.on_request = on_request,
                                .is_early = is_early,
                                .early_body_max = PEERS_BODY_MAX,
                                .ctx = &m};
    m.peers = peers_new(&options);
    m.server = http_server_new(m.env, m.loop, &http);
    if (http_server_listen(m.server, "127.0.0.1", argv[3], NULL, &why) != ERR_OK) {
        fatal("%s", why.text);
    }
    peers_add(m.peers, m.other, &other_url, 1);
    posix_on_signal(m.env, SIGTERM, on_signal, &m);
    posix_on_signal(m.env, SIGUSR1, on_hand_over, &m);
    loop_hook_add(m.loop, LOOP_PERSIST, &m.hook, on_persist);
    timer_init(&m.tick, on_tick);
    timer_start(m.loop, &m.tick, loop_now(m.loop) + TICK_NS);
    loop_run(m.loop);

    print_end(&m);
    timer_stop(m.loop, &m.tick);
    loop_hook_remove(&m.hook);
    peers_free(&m.peers);
    http_server_free(&m.server);
    raft_free(&m.raft);
    log_core_free(&m.log);
    metrics_free(&m.metrics);
    loop_free(&m.loop);
    posix_env_free(&m.env);
    mem_free(url);
    return 0;
}
