/* `etcdctl ui` starts the server of the web UI (src/programs/ui) and a browser. */
#include "programs/etcdctl/commands.h"

#include "base/text/url.h"
#include "cli/environment.h"
#include "codec/proto/pb.h"
#include "programs/common/backup_read.h"
#include "programs/common/outcome.h"
#include "programs/common/read_source.h"
#include "programs/common/scratch.h"
#include "programs/ui/ui.h"

static const struct pflag_spec ui_flags[] = {
    READ_SOURCE_FLAGS,
    {"listen", 0, PFLAG_STRING, "127.0.0.1:0",
     "listen address of the web UI (port 0: any free port)", NULL},
    {"listen-cert", 0, PFLAG_STRING, "", "TLS certificate file of the web UI; enables HTTPS", NULL},
    {"listen-key", 0, PFLAG_STRING, "", "private key file for --listen-cert", NULL},
    {"no-open", 0, PFLAG_BOOL, "false", "print the URL without opening a browser", NULL},
    {"separator", 0, PFLAG_STRING, "/", "separator that splits keys into a tree", NULL},
    {"write", 0, PFLAG_BOOL, "false", "allow the web UI to modify keys and revoke leases", NULL},
};

static const char ui_long[] =
    "Serves the web UI on this machine and opens it in your browser. The web UI connects to the "
    "cluster\n"
    "with the certificates and user given to etcdctl, and is read-only without --write.\n"
    "The URL is valid for one browser. Listening on a non-loopback address requires TLS.";

static void on_browser_exit(void *, int, int)
{
    /* A failure is harmless, because the address is also printed. */
}

static bool has_display(const struct ctl *ctl)
{
    return environment_get(ctl->environment, "DISPLAY")[0] != 0 ||
           environment_get(ctl->environment, "WAYLAND_DISPLAY")[0] != 0;
}

/* Writes a private HTML file that redirects to the address. The address is secret, and every local user can read a
 * browser's arguments. */
static FALLIBLE write_redirect_page(struct ctl *ctl, const char *address, const char **out,
                                    struct errbuf *why)
{
    const char *directory = NULL;
    TRY(scratch_make_beside(ctl, arena_printf(&ctl->arena, "%s/etcdctl-ui", scratch_parent(ctl)),
                            &directory, why));
    *out = arena_printf(&ctl->arena, "%s/open.html", directory);
    const char *page = arena_printf(
        &ctl->arena, "<!DOCTYPE html>\n<meta http-equiv=\"refresh\" content=\"0; url=%s\">\n",
        address);
    return disk_write_file(ctl->env->disk, *out, slice_str(page), why);
}

/* Starts the browser in its own session, so that it survives Ctrl-C in this terminal. */
static void open_browser(struct ctl *ctl, const char *address)
{
    const struct terminal *terminal = ctl->terminal;
    const char *browser = environment_get(ctl->environment, "BROWSER");
    /* If $BROWSER is a list or a pattern of commands, xdg-open interprets it. */
    bool is_command = browser[0] != 0 && strpbrk(browser, ": %") == NULL;
    const char *argv[] = {"setsid", is_command ? browser : "xdg-open", NULL, NULL};
    const struct terminal_process process = {
        .argv = argv, .environment = ctl->environment, .done = on_browser_exit};
    struct errbuf why = {{0}};
    if (terminal->run == NULL || write_redirect_page(ctl, address, &argv[2], &why) != ERR_OK ||
        terminal->run(terminal->ctx, ctl->env, &process, &why) != ERR_OK) {
        buf_printf(&ctl->err, "No browser was started: %s\n", why.text);
    }
}

static int serve_until_interrupt(struct ctl *ctl, const struct command_call *call,
                                 const struct ui_options *options)
{
    struct ui *ui = NULL;
    struct errbuf why = {{0}};
    enum err err = ui_new(options, &ui, &why);
    if (err != ERR_OK) {
        return ctl__fail(ctl, err == ERR_INVALID ? CTL_BAD_ARGS : CTL_ERROR, "%s", why.text);
    }
    const bool *is_interrupted = ctl__catch_interrupt(ctl);
    if (outcome_is_json(ctl)) {
        struct json_writer json = json_begin_object(&ctl->out, JSON_ESCAPE_GO);
        json_put_str(&json, "url", ui_address(ui));
        json_end_line(&json);
    } else {
        buf_printf(&ctl->out, "%s\n", ui_address(ui));
    }
    buf_append_str(&ctl->err,
                   "The URL is valid for one browser. Press Ctrl-C to stop the web UI.\n");
    if (!pflag_bool(call->flags, "no-open") && has_display(ctl)) {
        open_browser(ctl, ui_address(ui));
    }
    ctl__flush(ctl);
    ctl__wait(ctl, is_interrupted);
    ui_free(&ui);
    return CTL_OK;
}

/* Checks with a read that *revision is not compacted, and replaces a 0 with the latest revision. */
static int resolve_and_check_revision(struct ctl *ctl, int64_t *revision)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct ctl_rpc rpc = {
        .method = METHOD_RANGE, .request = &request, .deadline = ctl__deadline(ctl)};
    request.key = pb_binary(SLICE("\0"));
    request.revision = *revision;
    request.count_only = true;
    if (!ctl__call(ctl, ctl->client, &rpc)) {
        /* A user who may read only some keys cannot make this check; the web UI then reports a bad revision. */
        return rpc.status == GRPC_PERMISSION_DENIED ? CTL_OK : read_source_fail(ctl, rpc.error);
    }
    const Etcdserverpb__RangeResponse *reply = rpc.reply;
    if (*revision == 0 && reply->header != NULL) {
        *revision = reply->header->revision;
    }
    return CTL_OK;
}

/* Handles --at, --rev and --backup, which pin the web UI to a read-only past state, and describes that state in
 * *fixed. A backup is served by a temporary member (ctl->source), to which ctl->options then lead. It has the whole
 * history unless a revision or time is selected. */
static int select_past_state(struct ctl *ctl, const struct pflag_set *flags, struct ui_fixed *fixed)
{
    *fixed = (struct ui_fixed){.revision = pflag_i64(flags, "rev"),
                               .at = pflag_str(flags, "at"),
                               .backup = pflag_str(flags, "backup")};
    bool has_past_revision = fixed->revision != 0 || pflag_changed(flags, "at");
    int code = read_source_check(ctl, flags);
    backup_read_want(ctl, &(struct backup_read){.flags = flags,
                                                .range = backup_read_range(ctl, SLICE_EMPTY, true),
                                                .revision = fixed->revision,
                                                .time = fixed->at,
                                                .with_history = !has_past_revision});
    if (code != CTL_OK || (!has_past_revision && ctl->source == NULL)) {
        return code;
    }
    if (pflag_bool(flags, "write")) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "the web UI cannot edit a past state: --write cannot be combined with "
                         "--at, --rev or --backup");
    }
    code = ctl__connect(ctl);
    if (code == CTL_OK && !has_past_revision) {
        backup_read_report_gaps(ctl, 0, 0, outcome_note);
    }
    code = code == CTL_OK ? read_source_revision(ctl, flags, &fixed->revision) : code;
    code = code == CTL_OK ? resolve_and_check_revision(ctl, &fixed->revision) : code;
    /* For a backup, do not label the state with the --at time: the backup may not cover it, and only the terminal
     * has shown that warning. */
    fixed->at = ctl->source != NULL ? "" : fixed->at;
    client_free(&ctl->client);
    return code;
}

static int ui_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct slice host;
    struct slice port;
    struct errbuf why = {{0}};
    if (pflag_narg(call->flags) > 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "ui takes no arguments");
    }
    int code = ctl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    if (host_port_split(slice_str(pflag_str(call->flags, "listen")), &host, &port, &why) !=
        ERR_OK) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--listen: %s", why.text);
    }
    ctl->options.log = NULL; /* the web UI shows the errors */
    struct ui_fixed fixed;
    code = select_past_state(ctl, call->flags, &fixed);
    if (code != CTL_OK) {
        return code;
    }
    const struct ui_options options = {
        .env = ctl->env,
        .loop = ctl->loop,
        .cluster = ctl->options,
        .timeout_ns = ctl->command_timeout_ns,
        .version = call->program->version,
        .host = arena_strndup(&ctl->arena, (const char *)host.data, host.len),
        .port = arena_strndup(&ctl->arena, (const char *)port.data, port.len),
        .cert_file = pflag_str(call->flags, "listen-cert"),
        .key_file = pflag_str(call->flags, "listen-key"),
        .separator = pflag_str(call->flags, "separator"),
        .may_write = pflag_bool(call->flags, "write"),
        .fixed = fixed,
    };
    return serve_until_interrupt(ctl, call, &options);
}

const struct command ctl__ui_command = {
    .name = "ui",
    .group = GROUP_OBSERVE,
    .is_extra = true,
    .use = "ui [options]",
    .summary = "Opens a web UI for keys and members in your browser",
    .example = "etcdctl ui\n"
               "etcdctl ui --write\n"
               "etcdctl ui --backup /var/lib/etcd-backup --at '1 hour ago'\n"
               "etcdctl ui --no-open --listen 127.0.0.1:8080",
    .long_text = ui_long,
    FLAGS(ui_flags),
    .run = ui_run,
};
