/* Shared by the commands in src/proxy. */
#ifndef PROXY_PROXY_PRIV_H
#define PROXY_PROXY_PRIV_H

#include "base/log.h"
#include "cli/command.h"
#include "env/env.h"
#include "env/posix/posix_relay.h"

/* The ctx of the commands. */
struct proxy {
    const char *const *argv;
    size_t argc;
    struct log_core *log_core;
    struct log log;
    struct env *env;
};

/* gateway.c */
#define GATEWAY_FLAGS 7
extern const struct pflag_spec proxy__gateway_flags[GATEWAY_FLAGS];
int proxy__gateway_run(const struct command_call *call);

/* grpc_proxy.c */
#define GRPC_PROXY_FLAGS 39
extern const struct pflag_spec proxy__grpc_flags[GRPC_PROXY_FLAGS];
int proxy__grpc_run(const struct command_call *call);

#endif
