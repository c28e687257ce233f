/* The v2 commands watch and exec-watch, which send one long poll per event. */
#include "programs/etcdctl_v2/ctl2_priv.h"

#include "cli/environment.h"

#include <inttypes.h>

/* Waits for the key's first event at or after *index, and advances *index past it. */
static int next_event(struct ctl2 *ctl, const struct urfave_call *call, const char *key,
                      uint64_t *index, struct keys2_event *out)
{
    struct client2_request request;
    keys2_watch(&ctl->arena, keys2_path(&ctl->arena, key), urfave_bool(call, "recursive"), *index,
                &request);
    int code = ctl2__request_keys(ctl, call, &request, out);
    if (code == CTL2_OK && ctl->signum == 0) {
        *index = out->node->modified_index + 1;
    }
    return code;
}

static uint64_t first_index(const struct urfave_call *call)
{
    int64_t after = urfave_int(call, "after-index");
    return after == 0 ? 0 : (uint64_t)after + 1;
}

int ctl2__watch_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct keys2_event event;
    uint64_t index = first_index(call);
    int code = ctl2__open(ctl, call, true);
    if (code == CTL2_OK && urfave_narg(call) == 0) {
        code = ctl2__fail(ctl, CTL2_BAD_ARGS, "key required");
    }
    ctl2__catch_signals(ctl);
    bool is_done = code != CTL2_OK;
    while (!is_done) {
        /* A watch may run for years, so each event gets its own arena. */
        struct arena run_arena = ctl->arena;
        arena_init(&ctl->arena);
        code = next_event(ctl, call, urfave_arg(call, 0), &index, &event);
        is_done = code != CTL2_OK || ctl->signum != 0;
        if (!is_done && !event.node->is_dir) {
            if (urfave_bool(call, "recursive")) {
                buf_printf(&ctl->out, "[%.*s] ", (int)event.action.len,
                           (const char *)event.action.data);
                buf_append_slice(&ctl->out, event.node->key);
                buf_append_byte(&ctl->out, '\n');
            }
            ctl2__print_event(ctl, call, &event);
            is_done = !urfave_bool(call, "forever");
        }
        ctl2__flush(ctl);
        arena_fini(&ctl->arena);
        ctl->arena = run_arena;
    }
    return code;
}

/* ---- exec-watch ------------------------------------------------------------------------------ */

/* The programs run concurrently, and their exit statuses are ignored. */
static void on_exit_of_program(void *, int, int)
{
}

static const char *variable(struct ctl2 *ctl, const char *name, struct slice value)
{
    return arena_printf(&ctl->arena, "%s=%.*s", name, (int)value.len, (const char *)value.data);
}

static int run_program(struct ctl2 *ctl, const char *const *argv, const struct keys2_event *event)
{
    const struct keys2_node *node = event->node;
    const char *const variables[] = {
        variable(ctl, "ETCD_WATCH_ACTION", event->action),
        arena_printf(&ctl->arena, "ETCD_WATCH_MODIFIED_INDEX=%" PRIu64, node->modified_index),
        variable(ctl, "ETCD_WATCH_KEY", node->key),
        variable(ctl, "ETCD_WATCH_VALUE", node->value),
        NULL,
    };
    struct errbuf why;
    ctl2__flush(ctl);
    if (ctl->terminal->run == NULL) {
        return ctl2__fail_plain(ctl, "this build cannot execute external commands");
    }
    const char **environment = environment_join(ctl->environment, variables);
    const struct terminal_process process = {
        .argv = argv, .environment = environment, .done = on_exit_of_program};
    enum err err = ctl->terminal->run(ctl->terminal->ctx, ctl->env, &process, &why);
    mem_free((void *)environment);
    return err == ERR_OK ? CTL2_OK : ctl2__fail_plain(ctl, "%s", why.text);
}

/* Returns the program's argv. The arguments are "key -- program...", or "key program..." if the flag parser has
 * consumed the "--". */
static const char *const *split_args(struct ctl2 *ctl, const struct urfave_call *call)
{
    size_t count = urfave_narg(call);
    size_t first = count > 2 && strcmp(urfave_arg(call, 1), "--") == 0 ? 2 : 1;
    const char **argv = arena_alloc(&ctl->arena, count * sizeof(*argv));
    for (size_t i = first; i < count; i++) {
        argv[i - first] = urfave_arg(call, i);
    }
    argv[count - first] = NULL;
    return argv;
}

int ctl2__exec_watch_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct keys2_event event;
    uint64_t index = first_index(call);
    int code = ctl2__open(ctl, call, true);
    if (code == CTL2_OK && urfave_narg(call) < 2) {
        code = ctl2__fail(ctl, CTL2_BAD_ARGS, "key and command to exec required");
    }
    if (code != CTL2_OK) {
        return code;
    }
    const char *const *argv = split_args(ctl, call);
    ctl2__catch_signals(ctl);
    while (code == CTL2_OK && ctl->signum == 0) {
        struct arena run_arena = ctl->arena;
        arena_init(&ctl->arena);
        code = next_event(ctl, call, urfave_arg(call, 0), &index, &event);
        if (code != CTL2_OK || ctl->signum != 0) {
            /* The loop ends. */
        } else if (event.node->is_dir) {
            buf_printf(&ctl->err, "Ignored dir %.*s change\n", (int)event.node->key.len,
                       (const char *)event.node->key.data);
        } else {
            code = run_program(ctl, argv, &event);
        }
        ctl2__flush(ctl);
        arena_fini(&ctl->arena);
        ctl->arena = run_arena;
    }
    return code;
}
