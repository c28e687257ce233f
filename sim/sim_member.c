#include "sim_member.h"

#include "env/resolver.h"
#include "host_disk.h"
#include "server/background/background.h"
#include "server/background/integrity/integrity.h"
#include "server/background/root_user.h"
#include "server/background/snapshots/snapshots.h"
#include "server/member_status/member_status.h"
#include "state/membership/member.h"

#include <stdio.h>

void sim_member_flag(struct sim_member *member, const char *format, ...)
{
    ASSERT(member->flag_count < SIM_MEMBER_FLAGS_MAX);
    char *flag = member->flags[member->flag_count++];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(flag, sizeof(member->flags[0]), format, args);
    va_end(args);
    ASSERT(len > 0 && (size_t)len < sizeof(member->flags[0]));
}

/* Member m7 is at 10.0.0.7. Sockets know addresses alone: a URL with a name can be compared, not dialed, as that of
 * a member which says http://localhost:2380 to others. */
static enum err find_addresses(struct arena *arena, const char *host, unsigned *,
                               struct resolved *out, struct errbuf *)
{
    out->count = 1;
    out->items = arena_alloc(arena, sizeof(out->items[0]));
    out->items[0] = host[0] == 'm' ? arena_printf(arena, "10.0.0.%s", host + 1) : host;
    return ERR_OK;
}

static const struct resolver names = {.addresses = find_addresses};

/* The cluster's and the state's stand at the end. */
void sim_member_join(struct sim_member *member, const char *cluster)
{
    while (strncmp(member->flags[member->flag_count - 1], "--initial-cluster", 17) == 0) {
        member->flag_count--;
    }
    sim_member_flag(member, "--initial-cluster-state=existing");
    sim_member_flag(member, "--initial-cluster=%s", cluster);
}

void sim_member_join_itself(struct sim_member *member, const char *endpoint)
{
    member->flag_count = 3; /* name, directory, and where clients come */
    sim_member_flag(member, "--join=%s", endpoint);
}

void sim_member_init(struct sim_member *member, struct sim *sim, unsigned number,
                     unsigned initial_members)
{
    char name[16];
    char cluster[256] = "";
    *member = (struct sim_member){.wal_segment_bytes = 65536};
    snprintf(name, sizeof(name), "m%u", number);
    member->host = sim_host_new(sim, name);
    for (unsigned i = 1; i <= (initial_members == 0 ? number : initial_members); i++) {
        size_t len = strlen(cluster);
        if (initial_members > 0 || i == number) {
            snprintf(cluster + len, sizeof(cluster) - len, "%sm%u=http://10.0.0.%u:2380",
                     len == 0 ? "" : ",", i, i);
        }
    }
    sim_member_flag(member, "--name=%s", name);
    sim_member_flag(member, "--data-dir=/data");
    sim_member_flag(member, "--listen-client-urls=http://10.0.0.%u:2379", number);
    sim_member_flag(member, "--advertise-client-urls=http://10.0.0.%u:2379", number);
    sim_member_flag(member, "--listen-peer-urls=http://10.0.0.%u:2380", number);
    sim_member_flag(member, "--initial-advertise-peer-urls=http://m%u:2380", number);
    sim_member_flag(member, "--initial-cluster=%s", cluster);
}

static int64_t log_clock(void *)
{
    return 0;
}

static void log_line(void *ctx, enum log_level, struct slice text)
{
    const struct sim_member *member = ctx;
    if (member->log != NULL) {
        member->log(member->log_ctx, member, text);
    }
}

static void on_stopped(void *ctx)
{
    ((struct sim_member *)ctx)->is_stopped = true;
}

static void on_removed(void *ctx)
{
    struct sim_member *member = ctx;
    member->is_removed = true;
    embed_stop(member->embed, on_stopped, member);
}

/* A member that starts, stops, is fenced or replaces its database may wait for its disk. */
static bool is_serving(void *ctx)
{
    const struct server *server = ctx;
    return server->has_published && !server->is_stopping && !root_user_holds_clients(server) &&
           !server_is_fenced(server) && !server__is_installing(server) &&
           !resync_pauses_apply(server);
}

static bool start(struct sim_member *member)
{
    struct embed_options options = {
        .env = sim_host_env(member->host),
        .loop = sim_host_loop(member->host),
        .config = member->config,
        .wal_segment_bytes = member->wal_segment_bytes,
        .log_kept_bytes = member->log_kept_bytes,
        .pending_bytes_max = member->pending_bytes_max,
        .on_removed = on_removed,
        .ctx = member,
        .joined = member->joined.member_id == 0 ? NULL : &member->joined,
    };
    struct errbuf why; /* apart: it may have sentences that did not matter when the host dies */
    if (embed_start(&options, &member->embed, &why) != ERR_OK) {
        member->why = why;
        return false;
    }
    struct host_disk *disk = CONTAINER_OF(options.env->disk, struct host_disk, disk);
    disk->is_serving = is_serving;
    disk->serving_ctx = embed_server(member->embed);
    return true;
}

static void on_joined(void *ctx, const struct joined *joined, const char *why)
{
    struct sim_member *member = ctx;
    if (joined == NULL) {
        member->is_refused = true;
        fatal("cannot join: %s", why);
    }
    member->joined = *joined;
    timer_start(sim_host_loop(member->host), &member->timer, 0);
}

static void after_joining(struct timer *timer)
{
    struct sim_member *member = CONTAINER_OF(timer, struct sim_member, timer);
    joining_free(&member->joining);
    if (!start(member)) {
        fatal("it has joined, and does not start");
    }
}

/* ---- --join ---------------------------------------------------------------------------------- */

static void on_step_done(void *ctx, const char *why)
{
    struct sim_member *member = ctx;
    if (why != NULL) {
        fatal("cannot join: %s", why);
    }
    timer_start(sim_host_loop(member->host), &member->timer, 0);
}

/* The program binds its addresses in between; here the loop cannot turn inside of embed_start(). */
static void next_step(struct timer *timer)
{
    struct sim_member *member = CONTAINER_OF(timer, struct sim_member, timer);
    if (!member->has_host) {
        member->has_host = true;
        join_cluster_add(member->join_cluster, on_step_done, member);
        return;
    }
    member->joined = join_cluster_result(member->join_cluster);
    join_cluster_free(&member->join_cluster);
    if (!start(member)) {
        fatal("it has joined, and does not start: %s", member->why.text);
    }
}

static bool join_itself(struct sim_member *member)
{
    struct env *env = sim_host_env(member->host);
    char address[16];
    bool is_due = false;
    struct errbuf why;
    snprintf(address, sizeof(address), "10.0.0.%s", sim_host_name(member->host) + 1);
    sim_net_address(env, address);
    if (join_cluster_recall(member->config, env, &is_due, &member->joined, &why) != ERR_OK) {
        member->why = why;
        return false;
    }
    if (!is_due) {
        return start(member);
    }
    timer_init(&member->timer, next_step);
    member->join_cluster = join_cluster_new(env, sim_host_loop(member->host), member->config);
    join_cluster_find_host(member->join_cluster, on_step_done, member);
    return true;
}

static bool run_member(struct sim_host *host, void *ctx)
{
    struct sim_member *member = ctx;
    static const char *const none[] = {NULL};
    const char *argv[SIM_MEMBER_FLAGS_MAX + 1] = {"etcd"};
    for (size_t i = 0; i < member->flag_count; i++) {
        argv[i + 1] = member->flags[i];
    }
    struct config_input input = {
        .argc = (int)member->flag_count + 1,
        .argv = argv,
        .environ = none,
        .disk = sim_host_env(host)->disk,
        .clock = log_clock,
        .standard_out = {log_line, member},
        .standard_error = {log_line, member},
    };
    int status = 0;
    bool joins = false;
    if (config_load(&input, &member->config, &status) != CONFIG_RUN) {
        errf(&member->why, ERR_INVALID, "wrong flags");
        return false;
    }
    struct errbuf why;
    sim_host_env(host)->resolver = &names;
    if (member->config->join.count > 0) {
        return join_itself(member);
    }
    if (joining_is_due(member->config, sim_host_env(host)->disk, &joins, &why) != ERR_OK) {
        member->why = why;
        return false;
    }
    if (joins) {
        timer_init(&member->timer, after_joining);
        member->joining = joining_start(sim_host_env(host), sim_host_loop(host), member->config,
                                        on_joined, member);
        return true;
    }
    return start(member);
}

bool sim_member_boot(struct sim_member *member)
{
    member->why.text[0] = '\0';
    member->embed = NULL;
    member->joined = (struct joined){0};
    member->has_host = false;
    member->is_refused = false;
    member->is_removed = false;
    member->is_stopped = false;
    member->boots++;
    sim_boot(member->host, run_member, member);
    return sim_is_up(member->host);
}

size_t sim_member_exit(struct sim_member *member)
{
    sim_enter(member->host);
    embed_free(&member->embed);
    config_free(&member->config);
    member_set_free(&member->joined.members);
    sim_leave(member->host);
    return sim_exit(member->host);
}

size_t sim_member_stop(struct sim_member *member, struct sim *sim)
{
    if (!member->is_removed) {
        sim_enter(member->host);
        embed_stop(member->embed, on_stopped, member);
        sim_leave(member->host);
    }
    for (mono_ns until = sim_now(sim) + 60 * NS_PER_SEC; !member->is_stopped;) {
        sim_step(sim);
        if (sim_now(sim) > until) {
            return SIZE_MAX;
        }
    }
    return sim_member_exit(member);
}
