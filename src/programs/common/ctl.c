/* A run: one arena, one loop, at most one client at a time. Commands are written top to bottom and
 * wait for their calls by turning the loop; nothing else happens meanwhile, so that is no loss. */
#include "programs/common/ctl.h"

#include "cli/command_repeat.h"
#include "client/client_rpc.h"
#include "programs/common/outcome.h"
#include "programs/common/output/hints.h"
#include "programs/common/output/progress.h"
#include "programs/common/output/readable.h"
#include "storage/bolt/bolt_observer.h"

#include <stdarg.h>
#include <stdio.h>

/* ---- output and input ------------------------------------------------------------------ */

static void write_out(struct ctl *ctl, enum terminal_stream stream, struct buf *text)
{
    if (text->len > 0) {
        progress_erase(ctl);
        ctl->printed_at = env_now_mono(ctl->env);
        ctl->terminal->write(ctl->terminal->ctx, stream, buf_slice(text));
        buf_reset(text);
    }
}

void ctl__flush(struct ctl *ctl)
{
    if (ctl->out.len > 0) {
        outcome_on_output(ctl);
    }
    write_out(ctl, TERMINAL_STDOUT, &ctl->out);
    hints_note_errors(ctl, buf_cstr(&ctl->err));
    /* Messages quote names and paths, and the errors of servers do too. */
    readable_escape(&ctl->err);
    write_out(ctl, TERMINAL_STDERR, &ctl->err);
}

void ctl__offer(struct ctl *ctl, const char *const *omitted, const char *added)
{
    struct buf line = {0};
    if (ctl->call != NULL) {
        command_repeat(ctl->call, omitted, added, &line);
        ctl->offer = arena_printf(&ctl->arena, "%s", buf_cstr(&line));
    }
    buf_fini(&line);
}

int ctl__fail_text(struct ctl *ctl, int code, struct slice sentence)
{
    buf_append_str(&ctl->err, "Error: ");
    buf_append_slice(&ctl->err, sentence);
    buf_append_byte(&ctl->err, '\n');
    outcome_on_error(ctl, sentence);
    if (ctl->offer != NULL) {
        buf_printf(&ctl->err, "To accept that, run: %s\n", ctl->offer);
        ctl->offer = NULL;
    }
    ctl__flush(ctl);
    return code;
}

int ctl__fail_buf(struct ctl *ctl, int code, struct buf *why)
{
    code = ctl__fail_text(ctl, code, buf_slice(why));
    buf_fini(why);
    return code;
}

int ctl__fail(struct ctl *ctl, int code, const char *format, ...)
{
    struct errbuf sentence;
    va_list args;
    va_start(args, format);
    vsnprintf(sentence.text, sizeof(sentence.text), format, args);
    va_end(args);
    return ctl__fail_text(ctl, code, slice_str(sentence.text));
}

static void print(void *ctx, struct slice text)
{
    struct ctl *ctl = ctx;
    buf_append_slice(&ctl->out, text);
    ctl__flush(ctl);
}

static void print_error(void *ctx, struct slice text)
{
    struct ctl *ctl = ctx;
    buf_append_slice(&ctl->err, text);
    ctl__flush(ctl);
}

static void log_sink(void *ctx, enum log_level level, struct slice line)
{
    (void)level;
    print_error(ctx, line);
}

static int64_t log_clock(void *ctx)
{
    struct ctl *ctl = ctx;
    return env_now_wall(ctl->env);
}

#define READ_LEN 65536

/* More of standard input behind what is there; false at its end. */
static bool read_more(struct ctl *ctl)
{
    ctl__flush(ctl);
    uint8_t *at = buf_reserve(&ctl->in, READ_LEN);
    size_t got = ctl->terminal->read(ctl->terminal->ctx, at, READ_LEN);
    ASSERT(got <= READ_LEN);
    ctl->in.len += got;
    return got > 0;
}

enum err ctl__read_line(struct ctl *ctl, size_t limit, struct buf *out)
{
    size_t looked = 0;
    for (;;) {
        const uint8_t *end = NULL;
        if (ctl->in.len > looked) {
            end = memchr(ctl->in.data + looked, '\n', ctl->in.len - looked);
        }
        if (end != NULL) {
            size_t len = (size_t)(end - ctl->in.data) + 1;
            buf_append(out, ctl->in.data, len);
            buf_consume(&ctl->in, len);
            return ERR_OK;
        }
        looked = ctl->in.len;
        if (looked > limit) {
            return ERR_TOO_LARGE;
        }
        if (!read_more(ctl)) {
            return ERR_EOF;
        }
    }
}

void ctl__read_rest(struct ctl *ctl, size_t limit, uint64_t wait_ns)
{
    bool (*has_input)(int) = ctl->terminal->has_piped_input;
    mono_ns end = env_now_mono(ctl->env) + wait_ns;
    while (ctl->in.len < limit) {
        mono_ns now = env_now_mono(ctl->env);
        int timeout_ms = now < end ? (int)((end - now) / NS_PER_MS) : 0;
        if ((has_input != NULL && !has_input(timeout_ms)) || !read_more(ctl)) {
            return;
        }
    }
}

/* Everything up to the end of standard input; a value over what any server takes is read on, so
 * that the server's own words refuse it, but not without bound. */
#define STDIN_MAX ((size_t)1 << 30)

static void read_all(void *ctx, struct buf *out)
{
    struct ctl *ctl = ctx;
    while (ctl->in.len < STDIN_MAX && read_more(ctl)) {
    }
    buf_append_slice(out, buf_slice(&ctl->in));
    buf_reset(&ctl->in);
}

/* ---- waiting --------------------------------------------------------------------------- */

void ctl__wait(struct ctl *ctl, const bool *done)
{
    while (!*done) {
        loop_turn(ctl->loop, true);
    }
}

struct nap {
    struct timer timer;
    bool is_over;
};

static void nap_over(struct timer *timer)
{
    CONTAINER_OF(timer, struct nap, timer)->is_over = true;
}

static void note_interrupt(int, void *arg)
{
    ((struct ctl *)arg)->is_interrupted = true;
}

const bool *ctl__catch_interrupt(struct ctl *ctl)
{
    if (ctl->terminal->on_interrupt != NULL && !ctl->catches_interrupt) {
        ctl->terminal->on_interrupt(ctl->terminal->ctx, ctl->env, note_interrupt, ctl);
    }
    ctl->catches_interrupt = true;
    return &ctl->is_interrupted;
}

void ctl__sleep(struct ctl *ctl, uint64_t ns)
{
    struct nap nap = {0};
    ctl__flush(ctl);
    timer_init(&nap.timer, nap_over);
    timer_start(ctl->loop, &nap.timer, env_now_mono(ctl->env) + ns);
    ctl__wait(ctl, &nap.is_over);
}

/* ---- calls ----------------------------------------------------------------------------- */

struct waiting_call {
    struct client_call call;
    struct ctl_rpc *rpc;
    bool is_over;
};

static bool decode(struct arena *arena, const ProtobufCMessageDescriptor *type, struct slice bytes,
                   void **out, const char **error_out)
{
    struct errbuf why = {{0}};
    /* bytes fields stay where they are read: the arena has to keep them. */
    struct slice kept = slice_of(arena_dup(arena, bytes.data, bytes.len), bytes.len);
    if (pb_decode_limits(arena, type, kept, CLIENT_REPLY_LIMITS, out, &why) == ERR_OK) {
        return true;
    }
    *error_out = arena_printf(arena,
                              "rpc error: code = Internal desc = grpc: failed to unmarshal the "
                              "received message: %s",
                              why.text);
    return false;
}

static void call_over(struct client_call *call, const struct client_result *result,
                      struct slice reply)
{
    struct waiting_call *waiting = CONTAINER_OF(call, struct waiting_call, call);
    struct ctl_rpc *rpc = waiting->rpc;
    rpc->status = result->status;
    rpc->type = result->type;
    rpc->error = arena_printf(rpc->arena, "%s", result->error);
    if (result->status == GRPC_OK && !decode(rpc->arena, method_get(rpc->method)->spec.response,
                                             reply, &rpc->reply, &rpc->error)) {
        rpc->status = GRPC_INTERNAL;
        rpc->type = STATUS_OWN_TEXT;
    }
    waiting->is_over = true;
}

mono_ns ctl__deadline(const struct ctl *ctl)
{
    return env_now_mono(ctl->env) + ctl->command_timeout_ns;
}

static bool call_and_wait(struct ctl *ctl, struct client *client, struct ctl_rpc *rpc)
{
    struct waiting_call waiting = {.rpc = rpc};
    rpc->reply = NULL;
    rpc->arena = rpc->arena == NULL ? &ctl->arena : rpc->arena;
    waiting.call.path = method_path(rpc->method);
    waiting.call.request = pb_encode_arena(rpc->request, rpc->arena);
    waiting.call.deadline = rpc->deadline;
    waiting.call.is_repeatable = method_get(rpc->method)->is_repeatable || rpc->is_idempotent;
    waiting.call.done = call_over;
    client_call_start(client, &waiting.call);
    ctl__wait(ctl, &waiting.is_over);
    return rpc->status == GRPC_OK;
}

static bool reads_database(const struct ctl_rpc *rpc)
{
    return rpc->method == METHOD_DEFRAGMENT || rpc->method == METHOD_HASH_KV ||
           (rpc->method == METHOD_COMPACT &&
            ((const Etcdserverpb__CompactionRequest *)rpc->request)->physical);
}

/* The API reports no progress, and without any deadline a hung disk would hang a script. Returns false, with the
 * error in `rpc`, if the member has not responded in time. */
static bool extend_deadline(struct ctl *ctl, struct client *client, struct ctl_rpc *rpc)
{
    enum { SLOWEST_BYTES_PER_SECOND = 1000000, SECONDS_MAX = 86400 };
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct ctl_rpc status = {.method = METHOD_STATUS,
                             .request = &request,
                             .deadline = rpc->deadline,
                             .arena = rpc->arena};
    if (call_and_wait(ctl, client, &status)) {
        const Etcdserverpb__StatusResponse *response = status.reply;
        uint64_t seconds = (uint64_t)response->dbsize / SLOWEST_BYTES_PER_SECOND;
        rpc->deadline += (seconds < SECONDS_MAX ? seconds : SECONDS_MAX) * NS_PER_SEC;
    }
    rpc->reply = NULL;
    rpc->status = status.status;
    rpc->type = status.type;
    rpc->error = status.error;
    return status.status != GRPC_DEADLINE_EXCEEDED;
}

bool ctl__call(struct ctl *ctl, struct client *client, struct ctl_rpc *rpc)
{
    struct progress_clock clock;
    if (!reads_database(rpc)) {
        return call_and_wait(ctl, client, rpc);
    }
    ASSERT(rpc->deadline != UINT64_MAX);
    progress_clock_start(&clock, ctl);
    bool is_ok = (!ctl->has_default_timeout || extend_deadline(ctl, client, rpc)) &&
                 call_and_wait(ctl, client, rpc);
    progress_clock_stop(&clock);
    return is_ok;
}

int ctl__request(struct ctl *ctl, struct ctl_rpc *rpc)
{
    rpc->deadline = ctl__deadline(ctl);
    if (!ctl__call(ctl, ctl->client, rpc)) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc->error));
    }
    return CTL_OK;
}

int ctl__open_and_request(struct ctl *ctl, const struct command_call *call, struct ctl_rpc *rpc)
{
    int code = ctl__open(ctl, call);
    return code == CTL_OK ? ctl__request(ctl, rpc) : code;
}

struct waiting_login {
    struct ctl *ctl;
    const char *error; /* NULL: none */
    uint32_t status;
    bool is_over;
};

static void login_over(struct client *client, const struct client_result *result, void *ctx)
{
    struct waiting_login *waiting = ctx;
    (void)client;
    waiting->status = result->status;
    if (result->status != GRPC_OK) {
        waiting->error = arena_printf(&waiting->ctl->arena, "%s", result->error);
    }
    waiting->is_over = true;
}

int ctl__new_client(struct ctl *ctl, const char *const *endpoints, size_t count,
                    struct client **out)
{
    struct client_options options = ctl->options;
    options.endpoints = endpoints;
    options.endpoint_count = count;
    options.is_inspector = count == 1 && ctl->inspects_member;
    options.waits_for_limits = ctl->waits_for_limits;
    struct errbuf why = {{0}};
    if (client_new(ctl->env, ctl->loop, &options, out, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", why.text);
    }
    return CTL_OK;
}

uint32_t ctl__log_in(struct ctl *ctl, struct client *client, const char **error_out)
{
    struct waiting_login waiting = {.ctl = ctl};
    client_login(client, login_over, &waiting);
    ctl__wait(ctl, &waiting.is_over);
    *error_out = waiting.error;
    return waiting.status;
}

int ctl__connect_to(struct ctl *ctl, const char *const *endpoints, size_t count,
                    struct client **out)
{
    struct client *client = NULL;
    const char *error = NULL;
    int code = ctl__new_client(ctl, endpoints, count, &client);
    if (code == CTL_OK && ctl__log_in(ctl, client, &error) != GRPC_OK) {
        client_free(&client);
        code = ctl__fail(ctl, CTL_BAD_CONNECTION, "%s", error);
    }
    *out = client;
    return code;
}

int ctl__connect(struct ctl *ctl)
{
    ASSERT(ctl->client == NULL);
    int code = ctl->source == NULL ? CTL_OK : ctl->source->open(ctl);
    if (code != CTL_OK) {
        return code;
    }
    return ctl__connect_to(ctl, ctl->options.endpoints, ctl->options.endpoint_count, &ctl->client);
}

int ctl__open(struct ctl *ctl, const struct command_call *call)
{
    int code = ctl__setup(ctl, call);
    return code == CTL_OK ? ctl__connect(ctl) : code;
}

int ctl__shown(struct ctl *ctl, enum err err)
{
    if (err == ERR_OK) {
        return CTL_OK;
    }
    return ctl__fail(ctl, CTL_BAD_FEATURE, "%s not supported as output format",
                     print_format_name(ctl->printer.format));
}

/* ---- the run --------------------------------------------------------------------------- */

static void ctl_init(struct ctl *ctl, enum log_format log_format, const char *const *environment,
                     struct env *env, const struct terminal *terminal)
{
    *ctl = (struct ctl){.env = env, .terminal = terminal, .environment = environment};
    arena_init(&ctl->arena);
    ctl->loop = loop_new(env);
    ctl->outcome = outcome_new();
    ctl->input = (struct kv_input){.read_all = read_all, .ctx = ctl};
    struct log_options options = {
        .level = LOG_LEVEL_INFO,
        .format = log_format,
        .local_time = true,
        .whole_seconds = log_format == LOG_FORMAT_CONSOLE,
        .clock = log_clock,
        .clock_ctx = ctl,
        .sinks = {{.fn = log_sink, .ctx = ctl}},
        .sink_count = 1,
    };
    ctl->log_core = log_core_new(&options);
    ctl->log = log_handle(ctl->log_core, NULL);
    ctl->printed_at = env_now_mono(env);
    bolt_observe_reads(progress_is_watched(ctl) ? progress_show_reading : NULL, ctl);
    hints_open(ctl);
}

static void ctl_fini(struct ctl *ctl, int code)
{
    bolt_observe_reads(NULL, NULL);
    progress_erase(ctl);
    ctl__flush(ctl);
    client_free(&ctl->client);
    if (ctl->source != NULL) {
        ctl->source->close(ctl);
    }
    hints_close(ctl, code);
    loop_free(&ctl->loop);
    outcome_free(&ctl->outcome);
    log_core_free(&ctl->log_core);
    buf_fini(&ctl->out);
    buf_fini(&ctl->err);
    buf_fini(&ctl->in);
    arena_fini(&ctl->arena);
}

static int run_to_outcome(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    ctl->call = call;
    int code = outcome_end(ctl, command_of(call->path)->run(call));
    ctl->call = NULL;
    return code;
}

int ctl__main(const struct ctl_program *definition, int argc, const char *const *argv,
              const char *const *environment, struct env *env, const struct terminal *terminal)
{
    struct ctl ctl;
    ctl_init(&ctl, definition->log_format, environment, env, terminal);
    struct command_program program = {
        .root = definition->root,
        .version = CLI_VERSION,
        .api_version = CLI_API_VERSION,
        .print = print,
        .print_error = print_error,
        .ctx = &ctl,
        .around = run_to_outcome,
        .hint = definition->hint,
        .is_error_terminal = progress_is_watched(&ctl),
        .is_output_terminal = terminal->rows != NULL && terminal->rows(terminal->ctx) > 0,
        .advisor = definition->advisor,
    };
    size_t count = argc > 1 ? (size_t)argc - 1 : 0;
    int code = command_execute(&program, argv + (argc > 0), count);
    ctl_fini(&ctl, code);
    return code;
}
