/* Shared by the commands in src/proxy. */
#ifndef PROXY_PROXY_PRIV_H
#define PROXY_PROXY_PRIV_H

#include "base/log.h"
#include "cli/command.h"
#include "env/env.h"
#include "env/posix/posix_relay.h"
#include "env/sandbox/sandbox.h"

/* The ctx of the commands. */
struct proxy {
    const char *const *argv;
    size_t argc;
    struct log_core *log_core;
    struct log log;
    struct log_queue *log_queue;
};

/* proxy.c */
#define PROXY_SANDBOX_FLAGS                                                                        \
    {"sandbox", 0, PFLAG_STRING, "auto", SANDBOX_MODE_HELP, NULL},                                 \
    {                                                                                              \
        "sandbox-read-paths", 0, PFLAG_STRINGS, "",                                                \
            "additional files and directories that --sandbox=strict may read", NULL                \
    }
/* Creates the sandbox for --sandbox and --sandbox-read-paths. ERR_INVALID: the mode is unknown. */
FALLIBLE proxy__new_sandbox(const struct pflag_set *flags, struct sandbox **out,
                            struct errbuf *why);
/* Enters and frees the sandbox, and starts the thread of the log. */
FALLIBLE proxy__enter_sandbox(struct proxy *proxy, struct sandbox **sandbox, struct errbuf *why);

/* gateway.c */
#define GATEWAY_FLAGS 9
extern const struct pflag_spec proxy__gateway_flags[GATEWAY_FLAGS];
int proxy__gateway_run(const struct command_call *call);

/* grpc_proxy.c */
#define GRPC_PROXY_FLAGS 41
extern const struct pflag_spec proxy__grpc_flags[GRPC_PROXY_FLAGS];
int proxy__grpc_run(const struct command_call *call);

#endif
