/* The command `etcdctl get`. */
#include "programs/etcdctl/commands.h"

#include "client/client_stream.h"
#include "client/range_pager.h"
#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"
#include "programs/common/backup_read.h"
#include "programs/common/output/progress.h"
#include "programs/common/output/readable.h"
#include "programs/common/revision_times.h"
#include "programs/decode/decode.h"
#include "programs/undo/undo.h"

/* Parts of a RangeResponse, one behind the other: protobuf reads that as the whole. */
struct get_stream {
    struct client_stream stream;
    struct buf *parts;
    struct client_result result;
    struct ctl *ctl;
    bool is_over;
};

static void on_part(struct client_stream *stream, struct slice bytes)
{
    struct get_stream *get = CONTAINER_OF(stream, struct get_stream, stream);
    struct pbwire_iter fields = pbwire_iter_init(bytes);
    struct pbwire_field field;
    while (pbwire_next(&fields, &field)) {
        if (field.number == 1 && field.type == PBWIRE_BYTES) { /* range_response */
            buf_append_slice(get->parts, field.bytes);
        }
    }
}

static void on_end(struct client_stream *stream, const struct client_result *result)
{
    struct get_stream *get = CONTAINER_OF(stream, struct get_stream, stream);
    get->result.status = result->status;
    get->result.error = arena_printf(&get->ctl->arena, "%s", result->error);
    get->is_over = true;
}

/* The reply points into *parts. */
static int call_stream(struct ctl *ctl, struct ctl_rpc *rpc, struct buf *parts)
{
    static const struct client_stream_handler handler = {.message = on_part, .end = on_end};
    struct get_stream get = {.ctl = ctl, .parts = parts};
    struct errbuf why = {{0}};
    int code = CTL_OK;
    get.stream = (struct client_stream){.path = method_path(METHOD_RANGE_STREAM),
                                        .handler = &handler,
                                        .deadline = ctl__deadline(ctl)};
    client_stream_open(ctl->client, &get.stream);
    client_stream_send(&get.stream, pb_encode_arena(rpc->request, &ctl->arena));
    client_stream_close_send(&get.stream);
    ctl__wait(ctl, &get.is_over);
    client_stream_cancel(&get.stream);
    if (get.result.status != GRPC_OK) {
        code = ctl__fail_text(ctl, CTL_ERROR, slice_str(get.result.error));
    } else if (pb_decode(&ctl->arena, method_get(rpc->method)->spec.response, buf_slice(parts),
                         &rpc->reply, &why) != ERR_OK) {
        code = ctl__fail_text(ctl, CTL_ERROR, slice_str(why.text));
    }
    return code;
}

static int check_decode_flags(struct ctl *ctl, const struct pflag_set *flags)
{
    if (pflag_bool(flags, "show-secrets") && !pflag_bool(flags, "decode")) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--show-secrets requires --decode");
    }
    if (pflag_bool(flags, "decode") &&
        (ctl->printer.format != PRINT_SIMPLE || ctl->printer.is_hex)) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "--decode is only for `--write-out=simple`, without --hex");
    }
    return CTL_OK;
}

/* The layout is that of `get`: each key on a line, followed by its value. */
static int print_decoded(struct ctl *ctl, const Etcdserverpb__RangeResponse *range,
                         struct decode_options options)
{
    struct buf text = {0};
    bool has_masked = false;
    size_t truncated_count = 0;
    for (size_t i = 0; i < range->n_kvs; i++) {
        struct slice key = pb_bytes(range->kvs[i]->key);
        buf_reset(&text);
        struct decode_result result =
            decode_value(key, pb_bytes(range->kvs[i]->value), options, &text);
        if (!ctl->printer.values_only) {
            readable_line(key, SIZE_MAX, &ctl->out);
            buf_append_byte(&ctl->out, '\n');
        } else if (i > 0 && (result.kind == DECODE_KUBERNETES || result.kind == DECODE_PROTOBUF)) {
            buf_append_str(&ctl->out, "---\n");
        }
        readable_text(buf_slice(&text), &ctl->out);
        buf_append_str(&ctl->out, result.kind == DECODE_TEXT ? "\n" : "");
        ctl__flush(ctl);
        has_masked = has_masked || result.is_masked;
        truncated_count += result.is_truncated;
    }
    buf_fini(&text);
    if (has_masked) {
        buf_append_str(&ctl->err, "Secrets are masked; --show-secrets prints their contents.\n");
    }
    if (truncated_count > 0) {
        return ctl__fail(ctl, CTL_ERROR,
                         "%zu of the values exceed %zu MiB when decoded and were truncated: read "
                         "them without --decode",
                         truncated_count, DECODE_TEXT_MAX >> 20);
    }
    return CTL_OK;
}

static int show_got(struct ctl *ctl, const struct command_call *call, bool is_count,
                    const void *reply)
{
    /* etcdctl says so only now, after the call. */
    if (is_count && ctl->printer.format != PRINT_FIELDS) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--count-only is only for `--write-out=fields`");
    }
    ctl->printer.values_only = pflag_bool(call->flags, "print-value-only");
    if (ctl->printer.values_only && ctl->printer.format != PRINT_SIMPLE) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "print-value-only is only for `--write-out=simple`");
    }
    ctl->printer.has_text = pflag_bool(call->flags, "text");
    if (ctl->printer.has_text && ctl->printer.format != PRINT_JSON) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--text is only for `--write-out=json`");
    }
    if (pflag_bool(call->flags, "decode")) {
        return print_decoded(
            ctl, reply,
            (struct decode_options){.show_secrets = pflag_bool(call->flags, "show-secrets")});
    }
    return ctl__shown(ctl, print_get(&ctl->printer, reply));
}

/* Connects, and turns --at into the revision that was current then. */
static int open_at(struct ctl *ctl, const struct command_call *call,
                   Etcdserverpb__RangeRequest *range)
{
    backup_read_want(ctl, &(struct backup_read){.flags = call->flags,
                                                .range = {.key = pb_bytes(range->key),
                                                          .end = pb_bytes(range->range_end)},
                                                .revision = range->revision,
                                                .time = pflag_str(call->flags, "at")});
    if (!pflag_changed(call->flags, "at")) {
        return ctl__open(ctl, call);
    }
    if (range->revision != 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--at and --rev are mutually exclusive");
    }
    int code = ctl__setup(ctl, call);
    ctl->options.log = NULL; /* it would warn of a server that knows no times, beside the error */
    code = code == CTL_OK ? ctl__connect(ctl) : code;
    if (code != CTL_OK) {
        return code;
    }
    return revision_times_find(ctl, pflag_str(call->flags, "at"), REVISION_TIMES_AT,
                               &range->revision);
}

static int get_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct buf why = {0};
    struct buf parts = {0};
    Etcdserverpb__RangeRequest *range = NULL;
    int code = kv_op_get(&ctl->arena, call->flags, &range, &why);
    if (code != CTL_OK) {
        return ctl__fail_buf(ctl, code, &why);
    }
    struct ctl_rpc rpc = {.method = METHOD_RANGE, .request = range};
    code = open_at(ctl, call, range);
    if (code == CTL_OK) {
        code = check_decode_flags(ctl, call->flags);
    }
    if (code == CTL_OK) {
        code = pflag_bool(call->flags, "stream") ? call_stream(ctl, &rpc, &parts)
                                                 : ctl__request(ctl, &rpc);
        /* Scripts get exactly upstream's error, so only a terminal gets the hint. */
        if (code != CTL_OK && rpc.type == STATUS_COMPACTED && ctl->source == NULL &&
            progress_is_watched(ctl)) {
            buf_append_str(&ctl->err, "To read that revision, " UNDO_BACKUP_HINT ".\n");
        }
    }
    if (code == CTL_OK) {
        code = show_got(ctl, call, range->count_only, rpc.reply);
    }
    buf_fini(&parts);
    return code;
}

const struct command ctl__get_command = {
    .name = "get",
    .group = GROUP_KEYS,
    .use = "get [options] <key> [range_end]",
    .summary = "Reads a key or a range of keys",
    .long_text = "A range includes its first key, but not range_end. Keys sort by their bytes,\n"
                 "so k10 precedes k2. A key that does not exist is no error: nothing is\n"
                 "printed, and the exit status is 0.\n\n"
                 "To read a large range in pages, pass --limit and -w json. While the response\n"
                 "has \"more\", read again from its last key to the same range_end, with the\n"
                 "first response's revision as --rev, and skip that key. The range_end of the\n"
                 "prefix user/ is user0. With --order=DESCEND, keep the first key, and pass the\n"
                 "last key received as range_end.\n\n"
                 "A count covers the whole range, regardless of --limit and the revision filters.",
    .example = "etcdctl get greeting\n"
               "etcdctl get config/ --prefix --keys-only\n"
               "etcdctl get '' --prefix --count-only -w fields\n"
               "etcdctl get a n\n"
               "etcdctl get /registry/deployments/default/web --decode",
    FLAGS(kv_get_flags),
    .run = get_run,
};
