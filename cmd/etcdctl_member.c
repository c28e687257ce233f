#include "etcdctl_member.h"

#include "base/mem.h"

/* The WAL segment size. The temporary member writes only a few entries. */
#define WAL_SEGMENT_BYTES ((uint64_t)64 << 10)

static int64_t clock_now(void *ctx)
{
    return env_now_wall(ctx);
}

/* Discards the server log. Startup errors are returned to the caller instead. */
static void drop_line(void *ctx, enum log_level level, struct slice line)
{
    (void)ctx;
    (void)level;
    (void)line;
}

static FALLIBLE load_config(struct own_member *member, struct env *env, const char *data_dir,
                            const char *socket, struct errbuf *why)
{
    static const char *const environment[] = {NULL};
    char *client_url = mem_printf("--listen-client-urls=unix://%s", socket);
    /* The web UI connects to advertised URLs, where the default would name another server. */
    char *advertised_url = mem_printf("--advertise-client-urls=unix://%s", socket);
    char *peer_url = mem_printf("--listen-peer-urls=unix://%s.peer", socket);
    const char *argv[] = {
        "etcd",
        "--data-dir",
        data_dir,
        client_url,
        advertised_url,
        peer_url,
        "--unsafe-no-fsync",
        "--quota-backend-bytes=-1",
    };
    struct config_input input = {
        .argc = ARRAY_LEN(argv),
        .argv = argv,
        .environ = environment,
        .disk = env->disk,
        .clock = clock_now,
        .clock_ctx = env,
        .standard_out = {.fn = drop_line},
        .standard_error = {.fn = drop_line},
    };
    int status = 0;
    enum config_verdict verdict = config_load(&input, &member->config, &status);
    mem_free(client_url);
    mem_free(advertised_url);
    mem_free(peer_url);
    return verdict == CONFIG_RUN
               ? ERR_OK
               : errf(why, ERR_INVALID,
                      "cannot start a temporary member on the data restored to %s", data_dir);
}

static void on_serving(void *ctx)
{
    struct own_member *member = ctx;
    member->is_serving = true;
}

static void on_stopped(void *ctx)
{
    struct own_member *member = ctx;
    member->has_stopped = true;
}

enum err own_member_serve(void *ctx, struct env *env, struct loop *loop, const char *data_dir,
                          const char *socket, struct errbuf *why)
{
    struct own_member *member = ctx;
    *member = (struct own_member){.loop = loop};
    TRY(load_config(member, env, data_dir, socket, why));
    struct embed_options options = {
        .env = env,
        .loop = loop,
        .config = member->config,
        .cpu_count = 1,
        .wal_segment_bytes = WAL_SEGMENT_BYTES,
        .on_serving = on_serving,
        .ctx = member,
    };
    enum err err = embed_start(&options, &member->embed, why);
    if (err != ERR_OK) {
        config_free(&member->config);
        return err;
    }
    while (!member->is_serving) {
        loop_turn(loop, true);
    }
    return ERR_OK;
}

void own_member_end(void *ctx)
{
    struct own_member *member = ctx;
    embed_stop(member->embed, on_stopped, member);
    while (!member->has_stopped) {
        loop_turn(member->loop, true);
    }
    embed_free(&member->embed);
    config_free(&member->config);
}
