/* The v2 commands ls, get, set, mk, mkdir, setdir, update, updatedir, rm and rmdir. */
#include "programs/etcdctl_v2/ctl2_priv.h"

#include <inttypes.h>

/* ---- output ---------------------------------------------------------------------------------- */

static void print_line(struct ctl2 *ctl, const char *before, struct slice text)
{
    buf_append_str(&ctl->out, before);
    buf_append_slice(&ctl->out, text);
    buf_append_byte(&ctl->out, '\n');
}

static void print_extended(struct ctl2 *ctl, const struct keys2_event *event)
{
    const struct keys2_node *node = event->node;
    print_line(ctl, "Key: ", node->key);
    buf_printf(&ctl->out, "Created-Index: %" PRIu64 "\nModified-Index: %" PRIu64 "\n",
               node->created_index, node->modified_index);
    if (event->previous != NULL) {
        print_line(ctl, "PrevNode.Value: ", event->previous->value);
    }
    buf_printf(&ctl->out, "TTL: %" PRId64 "\nIndex: %" PRIu64 "\n", node->ttl_s, event->index);
    if (!slice_eq_str(event->action, "delete")) {
        print_line(ctl, "\n", node->value);
    }
}

static bool is_simple(const struct urfave_call *call)
{
    return strcmp(urfave_global_str(call, "output"), "simple") == 0;
}

void ctl2__print_event(struct ctl2 *ctl, const struct urfave_call *call,
                       const struct keys2_event *event)
{
    const char *format = urfave_global_str(call, "output");
    if (is_simple(call)) {
        if (slice_eq_str(event->action, "delete")) {
            print_line(ctl, "PrevNode.Value: ",
                       event->previous == NULL ? SLICE_EMPTY : event->previous->value);
        } else {
            print_line(ctl, "", event->node->value);
        }
    } else if (strcmp(format, "extended") == 0) {
        print_extended(ctl, event);
    } else if (strcmp(format, "json") == 0) {
        keys2_event_json(event, &ctl->out);
        buf_append_byte(&ctl->out, '\n');
    } else {
        buf_printf(&ctl->err, "Unsupported output format: %s\n", format);
    }
}

/* Prints the keys of a tree. keys2_read() has limited the depth of the recursion. */
static void print_names(struct ctl2 *ctl, const struct keys2_node *node, bool marks_dirs)
{
    print_line(ctl, "", node->key);
    if (node->is_dir && marks_dirs) {
        ctl->out.len--; /* remove the newline */
        buf_append_str(&ctl->out, "/\n");
    }
    for (size_t i = 0; i < node->node_count; i++) {
        print_names(ctl, &node->nodes[i], marks_dirs);
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

int ctl2__request_keys(struct ctl2 *ctl, const struct urfave_call *call,
                       const struct client2_request *request, struct keys2_event *out)
{
    struct client2_response response;
    struct keys2_result result;
    struct errbuf why;
    enum err err = ERR_EOF;
    do {
        ctl2__request(ctl, call, request, &response);
        if (response.err == ERR_CANCELED) {
            return ctl2__signal_code(ctl);
        }
        if (response.err != ERR_OK) {
            return ctl2__fail_response(ctl, CTL2_SERVER_ERROR, &response);
        }
        err = keys2_read(&ctl->arena, &response, &result, &why);
    } while (err == ERR_EOF &&
             request->is_long_poll); /* The long poll has ended without an event. */
    if (err == ERR_OK) {
        *out = result.event;
        return CTL2_OK;
    }
    return ctl2__fail(ctl, CTL2_SERVER_ERROR, why.text);
}

/* Opens the client, and checks that there is a key argument. Returns CTL2_OK or an exit code. */
static int open_with_key(struct ctl2 *ctl, const struct urfave_call *call)
{
    int code = ctl2__open(ctl, call, true);
    if (code == CTL2_OK && urfave_narg(call) == 0) {
        code = ctl2__fail(ctl, CTL2_BAD_ARGS, "key required");
    }
    return code;
}

static const char *key_path(struct ctl2 *ctl, const struct urfave_call *call)
{
    return keys2_path(&ctl->arena, urfave_arg(call, 0));
}

#define STDIN_MAX ((size_t)256 * 1024 * 1024)

/* The second argument, or all of standard input, which must not be empty. */
static int read_value(struct ctl2 *ctl, const struct urfave_call *call, struct slice *out)
{
    struct buf text = {0};
    size_t got = 1;
    if (urfave_narg(call) > 2) { /* upstream silently stores the first word */
        return ctl2__fail(ctl, CTL2_BAD_ARGS,
                          "too many arguments: a value with spaces must be quoted");
    }
    if (urfave_narg(call) > 1) {
        *out = slice_str(urfave_arg(call, 1));
        return CTL2_OK;
    }
    ctl2__flush(ctl);
    while (got > 0 && text.len < STDIN_MAX) {
        got = ctl->terminal->read(ctl->terminal->ctx, buf_reserve(&text, 65536), 65536);
        text.len += got;
    }
    *out =
        slice_of(arena_dup(&ctl->arena, text.data == NULL ? (const void *)"" : text.data, text.len),
                 text.len);
    buf_fini(&text);
    return out->len > 0 ? CTL2_OK : ctl2__fail(ctl, CTL2_BAD_ARGS, "value required");
}

/* Sends the request and prints its event. With `is_dir_command`, the simple output format prints nothing. */
static int request_and_print(struct ctl2 *ctl, const struct urfave_call *call,
                             const struct client2_request *request, bool is_dir_command)
{
    struct keys2_event event;
    int code = ctl2__request_keys(ctl, call, request, &event);
    if (code == CTL2_OK && !(is_dir_command && is_simple(call))) {
        ctl2__print_event(ctl, call, &event);
    }
    return code;
}

/* ---- reading --------------------------------------------------------------------------------- */

int ctl2__get_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_request request;
    struct keys2_event event;
    int code = open_with_key(ctl, call);
    if (code != CTL2_OK) {
        return code;
    }
    const struct keys2_get get = {
        .path = key_path(ctl, call),
        .is_sorted = urfave_bool(call, "sort"),
        .is_quorum = urfave_bool(call, "quorum"),
    };
    keys2_get(&ctl->arena, &get, &request);
    code = ctl2__request_keys(ctl, call, &request, &event);
    if (code != CTL2_OK) {
        return code;
    }
    if (event.node->is_dir) {
        return ctl2__fail_plain(ctl, "%.*s: is a directory", (int)event.node->key.len,
                                (const char *)event.node->key.data);
    }
    ctl2__print_event(ctl, call, &event);
    return CTL2_OK;
}

int ctl2__ls_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_request request;
    struct keys2_event event;
    int code = ctl2__open(ctl, call, true);
    if (code != CTL2_OK) {
        return code;
    }
    const struct keys2_get get = {
        .path = keys2_path(&ctl->arena, urfave_narg(call) > 0 ? urfave_arg(call, 0) : "/"),
        .is_recursive = urfave_bool(call, "recursive"),
        .is_sorted = urfave_bool(call, "sort"),
        .is_quorum = urfave_bool(call, "quorum"),
    };
    keys2_get(&ctl->arena, &get, &request);
    code = ctl2__request_keys(ctl, call, &request, &event);
    if (code != CTL2_OK) {
        return code;
    }
    if (!is_simple(call)) {
        ctl2__print_event(ctl, call, &event);
        return CTL2_OK;
    }
    if (!event.node->is_dir) {
        print_line(ctl, "", event.node->key);
    }
    for (size_t i = 0; i < event.node->node_count; i++) {
        print_names(ctl, &event.node->nodes[i], urfave_bool(call, "p"));
    }
    return CTL2_OK;
}

/* ---- writing --------------------------------------------------------------------------------- */

static int set(const struct urfave_call *call, enum keys2_exist exist, const char *old_value,
               int64_t old_index)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_request request;
    struct keys2_set set = {
        .exist = exist, .old_value = old_value, .old_index = (uint64_t)old_index};
    int code = open_with_key(ctl, call);
    code = code == CTL2_OK ? read_value(ctl, call, &set.value) : code;
    if (code != CTL2_OK) {
        return code;
    }
    set.path = key_path(ctl, call);
    set.ttl_s = urfave_int(call, "ttl");
    keys2_set(&ctl->arena, &set, &request);
    return request_and_print(ctl, call, &request, false);
}

int ctl2__set_run(const struct urfave_call *call)
{
    return set(call, KEYS2_ANY, urfave_str(call, "swap-with-value"),
               urfave_int(call, "swap-with-index"));
}

int ctl2__update_run(const struct urfave_call *call)
{
    return set(call, KEYS2_EXISTS, "", 0);
}

static int append(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_request request;
    struct slice value = SLICE_EMPTY;
    int code = open_with_key(ctl, call);
    code = code == CTL2_OK ? read_value(ctl, call, &value) : code;
    if (code != CTL2_OK) {
        return code;
    }
    keys2_append(&ctl->arena, key_path(ctl, call), value, urfave_int(call, "ttl"), &request);
    return request_and_print(ctl, call, &request, false);
}

int ctl2__mk_run(const struct urfave_call *call)
{
    return urfave_bool(call, "in-order") ? append(call) : set(call, KEYS2_IS_NEW, "", 0);
}

static int set_dir(const struct urfave_call *call, enum keys2_exist exist)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_request request;
    struct keys2_set set = {.is_dir = true, .exist = exist};
    int code = open_with_key(ctl, call);
    if (code != CTL2_OK) {
        return code;
    }
    set.path = key_path(ctl, call);
    set.ttl_s = urfave_int(call, "ttl");
    keys2_set(&ctl->arena, &set, &request);
    return request_and_print(ctl, call, &request, true);
}

int ctl2__mkdir_run(const struct urfave_call *call)
{
    return set_dir(call, KEYS2_IS_NEW);
}

int ctl2__setdir_run(const struct urfave_call *call)
{
    return set_dir(call, KEYS2_ANY);
}

int ctl2__updatedir_run(const struct urfave_call *call)
{
    return set_dir(call, KEYS2_EXISTS);
}

/* ---- deleting -------------------------------------------------------------------------------- */

static int delete(const struct urfave_call *call, struct keys2_delete *delete)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_request request;
    struct keys2_event event;
    int code = open_with_key(ctl, call);
    if (code != CTL2_OK) {
        return code;
    }
    delete->path = key_path(ctl, call);
    keys2_delete(&ctl->arena, delete, &request);
    code = ctl2__request_keys(ctl, call, &request, &event);
    if (code == CTL2_OK && !(event.node->is_dir && is_simple(call))) {
        ctl2__print_event(ctl, call, &event);
    }
    return code;
}

int ctl2__rm_run(const struct urfave_call *call)
{
    struct keys2_delete options = {
        .is_dir = urfave_bool(call, "dir"),
        .is_recursive = urfave_bool(call, "recursive"),
        .old_value = urfave_str(call, "with-value"),
        .old_index = (uint64_t)urfave_int(call, "with-index"),
    };
    return delete(call, &options);
}

int ctl2__rmdir_run(const struct urfave_call *call)
{
    struct keys2_delete options = {.is_dir = true};
    return delete(call, &options);
}
