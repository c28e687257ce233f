#include "etcd_shell.h"

#include "base/mem.h"
#include "cli/manual.h"
#include "config/config.h"
#include "proxy/proxy.h"

#include <stdio.h>
#include <string.h>

/* The values that the shell completes for flags with a fixed set of choices. */
static const struct {
    const char *flag;
    const char *const words[7]; /* NULL-terminated */
} choices[] = {
    {"auth-token", {"simple", "jwt"}},
    {"auto-compaction-mode", {"periodic", "revision"}},
    {"backend-bbolt-freelist-type", {"map", "array"}},
    {"discovery-fallback", {"exit"}},
    {"initial-cluster-state", {"new", "existing"}},
    {"log-format", {"json", "console"}},
    {"log-level", {"debug", "info", "warn", "error", "panic", "fatal"}},
    {"metrics", {"basic", "extensive"}},
    {"sandbox", {"auto", "strict", "off"}},
    {"tls-max-version", {"TLS1.2", "TLS1.3"}},
    {"tls-min-version", {"TLS1.2", "TLS1.3"}},
};

#define SHELL_COMMANDS 2
static const struct command shell_commands[SHELL_COMMANDS] = {
    {.name = "completion",
     .use = "completion [bash|zsh|fish|powershell]",
     .summary = "Prints a completion script for a shell",
     .long_text = "Example:\n\n$ source <(etcd completion bash)",
     .words = command_shells,
     .check_args = command_completion_args,
     .run = command_completion_run},
    {.name = "__complete",
     .use = "__complete [words]",
     .summary = "Returns candidates to the completion scripts",
     .run = command_complete_run,
     .is_hidden = true,
     .flags_are_raw = true},
};

static struct pflag_spec spec_of(const struct config_flag *flag)
{
    struct pflag_spec spec = {
        .name = flag->name,
        .type = flag->is_bool ? PFLAG_BOOL : PFLAG_STRING,
        .initial = flag->initial,
        .usage = flag->help,
    };
    for (size_t i = 0; i < ARRAY_LEN(choices); i++) {
        if (strcmp(choices[i].flag, flag->name) == 0) {
            spec.choices = choices[i].words;
        }
    }
    return spec;
}

static void write_to(void *file, struct slice text)
{
    fwrite(text.data, 1, text.len, file);
}

static void print(void *, struct slice text)
{
    write_to(stdout, text);
}

static void print_error(void *, struct slice text)
{
    write_to(stderr, text);
}

/* Runs one of shell_commands, in a command tree that has the server's flags and the proxy commands. */
static int run_shell_command(const char *const *args, size_t count)
{
    struct config_flag flag;
    size_t flag_count = 0;
    for (size_t i = 0; config_flag_at(i, &flag); i++) {
        flag_count += !flag.is_deprecated;
    }
    struct pflag_spec *specs = mem_array(flag_count, sizeof(*specs));
    for (size_t i = 0, at = 0; config_flag_at(i, &flag); i++) {
        if (!flag.is_deprecated) {
            specs[at++] = spec_of(&flag);
        }
    }
    /* The proxy commands are listed for completion only; they are not run from here. */
    struct command commands[SHELL_COMMANDS + PROXY_COMMANDS];
    memcpy(commands, shell_commands, sizeof(shell_commands));
    memcpy(commands + SHELL_COMMANDS, proxy_commands, sizeof(proxy_commands));
    const struct command root = {
        .name = "etcd",
        .use = "etcd",
        .summary = "a distributed key-value store",
        .flags = specs,
        .flag_count = flag_count,
        .children = commands,
        .child_count = ARRAY_LEN(commands),
    };
    const struct command_program program = {
        .root = &root,
        .version = CONFIG_ETCD_VERSION,
        .api_version = CONFIG_ETCD_MINOR,
        .print = print,
        .print_error = print_error,
    };
    int status = command_execute(&program, args, count);
    mem_free(specs);
    return status;
}

static void print_manual(void)
{
    struct buf page = {0};
    struct config_flag flag;
    manual_begin("etcd", "distributed key-value store",
                 "etcd [options]\netcd gateway start [options]\netcd grpc-proxy start [options]\n"
                 "etcd completion bash|zsh|fish|powershell",
                 &page);
    buf_append_str(&page, ".SH OPTIONS\n");
    for (size_t i = 0; config_flag_at(i, &flag); i++) {
        struct pflag_spec spec = spec_of(&flag);
        if (flag.section != NULL) {
            buf_printf(&page, ".SS \"%s\"\n", flag.section);
        }
        manual_flag(&spec, &page);
    }
    buf_append_str(&page, ".SH PROXIES\n");
    manual_commands(proxy_commands, PROXY_COMMANDS, "etcd", &page);
    print(NULL, buf_slice(&page));
    buf_fini(&page);
}

bool etcd_shell(int argc, char **argv, int *status)
{
    if (argc < 2) {
        return false;
    }
    if (strcmp(argv[1], COMMAND_MANUAL) == 0) {
        print_manual();
        *status = 0;
        return true;
    }
    for (size_t i = 0; i < SHELL_COMMANDS; i++) {
        if (strcmp(argv[1], shell_commands[i].name) == 0) {
            *status = run_shell_command((const char *const *)argv + 1, (size_t)argc - 1);
            return true;
        }
    }
    return false;
}
