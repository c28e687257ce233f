/* The command table and main function of `etcd gateway` and `etcd grpc-proxy`, and the sandbox setup that they
 * share. */
#include "proxy/proxy.h"

#include "base/text/redact.h"
#include "env/posix/posix.h"
#include "env/posix/posix_log.h"
#include "env/posix/posix_tty.h"
#include "proxy/proxy_priv.h"

#include <stdio.h>
#include <string.h>

static const struct command gateway_children[] = {
    {.name = "start",
     .use = "start [flags]",
     .summary = "start the gateway",
     .long_text = "Example:\n\n"
                  "$ etcd gateway start --endpoints=10.0.0.1:2379,10.0.0.2:2379 "
                  "--listen-addr=127.0.0.1:23790",
     .flags = proxy__gateway_flags,
     .flag_count = GATEWAY_FLAGS,
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = proxy__gateway_run},
};

static const struct command grpc_proxy_children[] = {
    {.name = "start",
     .use = "start [flags]",
     .summary = "start the grpc proxy",
     .long_text = "Example:\n\n"
                  "$ etcd grpc-proxy start --endpoints=10.0.0.1:2379,10.0.0.2:2379 "
                  "--listen-addr=127.0.0.1:23790",
     .flags = proxy__grpc_flags,
     .flag_count = GRPC_PROXY_FLAGS,
     .surplus = COMMAND_SURPLUS_WARNED,
     .run = proxy__grpc_run},
};

const struct command proxy_commands[PROXY_COMMANDS] = {
    {.name = "gateway",
     .use = "gateway <subcommand>",
     .summary = "gateway related command",
     .children = gateway_children,
     .child_count = ARRAY_LEN(gateway_children)},
    {.name = "grpc-proxy",
     .use = "grpc-proxy <subcommand>",
     .summary = "grpc-proxy related command",
     .children = grpc_proxy_children,
     .child_count = ARRAY_LEN(grpc_proxy_children)},
};

static const struct command root = {
    .name = "etcd",
    .use = "etcd",
    .summary = "etcd server",
    .children = proxy_commands,
    .child_count = PROXY_COMMANDS,
};

bool proxy_is_command(int argc, const char *const *argv)
{
    for (size_t i = 0; argc > 1 && i < PROXY_COMMANDS; i++) {
        if (strcmp(argv[1], proxy_commands[i].name) == 0) {
            return true;
        }
    }
    return false;
}

static void print(void *, struct slice text)
{
    fwrite(text.data, 1, text.len, stdout);
    fflush(stdout);
}

static void print_error(void *, struct slice text)
{
    struct buf redacted = {0};
    redact_urls(text, &redacted);
    fwrite(buf_cstr(&redacted), 1, redacted.len, stderr);
    buf_fini(&redacted);
}

FALLIBLE proxy__new_sandbox(const struct pflag_set *flags, struct sandbox **out, struct errbuf *why)
{
    const struct pflag *readable = pflag_find(flags, SLICE("sandbox-read-paths"));
    enum sandbox_mode mode;
    TRY(sandbox_mode_parse(pflag_str(flags, "sandbox"), &mode, why));
    *out = sandbox_new(mode);
    for (size_t i = 0; i < readable->list.count; i++) {
        sandbox_allow(*out, SANDBOX_READ, readable->list.items[i]);
    }
    return ERR_OK;
}

FALLIBLE proxy__enter_sandbox(struct proxy *proxy, struct sandbox **sandbox, struct errbuf *why)
{
    enum err err = sandbox_enter(*sandbox, &proxy->log, why);
    sandbox_free(sandbox);
    TRY(err);
    /* The writer thread starts only now, inside the sandbox. */
    posix_log_queue_start(proxy->log_queue);
    return ERR_OK;
}

int proxy_main(int argc, const char *const *argv)
{
    struct log_options options = {
        .level = LOG_LEVEL_INFO,
        .format = LOG_FORMAT_JSON,
        .local_time = true,
        .sampling = true,
        .clock = posix_log_clock,
        .sinks = {{.fn = posix_log_stderr}},
        .sink_count = 1,
    };
    static struct log queue_log; /* static: a blocked writer thread outlives this function */
    /* Log lines go through a queue with a writer thread, so that a blocked stderr does not block the proxy. */
    struct log_queue *queue = posix_log_queue_open(&options, &queue_log);
    struct proxy proxy = {
        .argv = argv,
        .argc = (size_t)argc,
        .log_core = log_core_new(&options),
        .log_queue = queue,
    };
    proxy.log = log_handle(proxy.log_core, NULL);
    queue_log = proxy.log;
    struct command_program program = {
        .root = &root,
        .version = CLI_VERSION,
        .api_version = CLI_API_VERSION,
        .print = print,
        .print_error = print_error,
        .ctx = &proxy,
        .is_error_terminal = posix_tty_is_watched(),
        .is_output_terminal = posix_tty_rows() > 0,
    };
    int code = command_execute(&program, argv + 1, (size_t)argc - 1);
    /* Free the log only if the writer thread has finished with it. */
    if (posix_log_queue_close(&queue)) {
        log_core_free(&proxy.log_core);
    }
    return code;
}
