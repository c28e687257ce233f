/* Sends requests and prints responses for the commands auth, user and role. "Simple" and "fields" are output formats
 * of --write-out. */
#include "programs/etcdctl/auth_shared.h"

#include "base/text/gotext.h"
#include "client/client_rpc.h"
#include "codec/proto/pb.h"
#include "programs/common/output/print_priv.h"

#include "auth.pb-c.h"

static void print_as_table(struct printer *p, const struct auth_query *query, const void *reply)
{
    struct buf lines = {0};
    struct table *table = table_new(&query->title, 1);
    query->simple(reply, &lines);
    for (struct slice rest = buf_slice(&lines); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        table_cell(table, line);
    }
    table_draw(table, p->out);
    table_free(&table);
    buf_fini(&lines);
}

static FALLIBLE print_response(struct printer *p, const struct auth_query *query, const void *reply)
{
    switch (p->format) {
    case PRINT_SIMPLE:
        query->simple(reply, p->out);
        return ERR_OK;
    case PRINT_FIELDS:
        if (query->fields == NULL) {
            return ERR_UNSUPPORTED;
        }
        query->fields(reply, p);
        return ERR_OK;
    case PRINT_JSON:
        print__json_line(p, reply);
        return ERR_OK;
    case PRINT_PROTOBUF:
        pb_encode(reply, p->out);
        return ERR_OK;
    case PRINT_TABLE:
        if (query->title == NULL) {
            return ERR_UNSUPPORTED;
        }
        print_as_table(p, query, reply);
        return ERR_OK;
    }
    UNREACHABLE();
}

int auth__query(const struct command_call *call, const struct auth_query *query)
{
    struct ctl *ctl = ctl_of(call);
    if (pflag_narg(call->flags) != 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s", query->extra_args_error);
    }
    int code = ctl__open(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    struct ctl_rpc rpc = {.method = query->method,
                          .request = pb_new(&ctl->arena, method_get(query->method)->spec.request)};
    code = ctl__request(ctl, &rpc);
    return code == CTL_OK ? ctl__shown(ctl, print_response(&ctl->printer, query, rpc.reply)) : code;
}

void auth__print_names(char **names, size_t count, struct buf *out)
{
    for (size_t i = 0; i < count; i++) {
        buf_printf(out, "%s\n", names[i]);
    }
}

FALLIBLE auth__show_header(struct printer *p, const void *reply)
{
    /* All of these responses begin with the header. */
    const Etcdserverpb__AuthUserAddResponse *any = reply;
    switch (p->format) {
    case PRINT_SIMPLE:
        UNREACHABLE();
    case PRINT_FIELDS:
        print__fields_header(p, any->header);
        return ERR_OK;
    case PRINT_JSON:
        print__json_line(p, reply);
        return ERR_OK;
    case PRINT_PROTOBUF:
        pb_encode(reply, p->out);
        return ERR_OK;
    case PRINT_TABLE:
        return ERR_UNSUPPORTED;
    }
    UNREACHABLE();
}

int auth__change(const struct command_call *call, enum method_id method, const void *request,
                 const char *confirmation)
{
    struct ctl *ctl = ctl_of(call);
    struct ctl_rpc rpc = {.method = method, .request = request};
    int code = ctl__open(ctl, call);
    code = code == CTL_OK ? ctl__request(ctl, &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    if (ctl->printer.format == PRINT_SIMPLE) {
        buf_printf(&ctl->out, "%s\n", confirmation);
        return CTL_OK;
    }
    return ctl__shown(ctl, auth__show_header(&ctl->printer, rpc.reply));
}

bool auth__require_args(const struct command_call *call, size_t count, const char *error, int *code)
{
    if (pflag_narg(call->flags) == count) {
        return true;
    }
    *code = ctl__fail(ctl_of(call), CTL_BAD_ARGS, "%s", error);
    return false;
}

char *auth__argument(const struct command_call *call, size_t index)
{
    const char *text = pflag_arg(call->flags, index);
    return arena_strndup(&ctl_of(call)->arena, text, strlen(text));
}

static void print_permission_range(struct ctl *ctl, const Authpb__Permission *permission)
{
    struct slice key = slice_of(permission->key.data, permission->key.len);
    struct slice end = slice_of(permission->range_end.data, permission->range_end.len);
    if (end.len == 0) {
        buf_append_byte(&ctl->out, '\t');
        buf_append_slice(&ctl->out, key);
        buf_append_byte(&ctl->out, '\n');
        return;
    }
    buf_append_str(&ctl->out, "\t[");
    buf_append_slice(&ctl->out, key);
    buf_append_str(&ctl->out, ", ");
    if (slice_eq(end, slice_of("", 1))) {
        buf_append_str(&ctl->out, "<open ended>");
    } else {
        buf_append_slice(&ctl->out, end);
        buf_append_byte(&ctl->out, ')');
        if (slice_eq(client_prefix_end(&ctl->arena, key), end)) {
            buf_append_str(&ctl->out, " (prefix ");
            buf_append_slice(&ctl->out, key);
            buf_append_byte(&ctl->out, ')');
        }
    }
    buf_append_byte(&ctl->out, '\n');
}

void auth__print_role(struct ctl *ctl, const char *name,
                      const Etcdserverpb__AuthRoleGetResponse *role)
{
    static const struct {
        const char *title;
        Authpb__Permission__Type type;
    } rights[] = {{"KV Read:", AUTHPB__PERMISSION__TYPE__READ},
                  {"KV Write:", AUTHPB__PERMISSION__TYPE__WRITE}};
    buf_printf(&ctl->out, "Role %s\n", name);
    for (size_t i = 0; i < ARRAY_LEN(rights); i++) {
        buf_printf(&ctl->out, "%s\n", rights[i].title);
        if (strcmp(name, "root") == 0 && role->n_perm == 0) {
            /* Root has implicit access to all keys. */
            buf_append_str(&ctl->out, "\t[, <open ended>\n");
        }
        for (size_t k = 0; k < role->n_perm; k++) {
            if (role->perm[k]->permtype == rights[i].type ||
                role->perm[k]->permtype == AUTHPB__PERMISSION__TYPE__READWRITE) {
                print_permission_range(ctl, role->perm[k]);
            }
        }
    }
}

void auth__print_role_fields(struct printer *p, const Etcdserverpb__AuthRoleGetResponse *role)
{
    static const char *const types[] = {"READ", "WRITE", "READWRITE"};
    print__fields_header(p, role->header);
    for (size_t i = 0; i < role->n_perm; i++) {
        const Authpb__Permission *permission = role->perm[i];
        unsigned type = (unsigned)permission->permtype;
        buf_printf(p->out,
                   "\"PermType\" :  %s\n\"Key\" : ", type < ARRAY_LEN(types) ? types[type] : "?");
        go_quote(slice_of(permission->key.data, permission->key.len), p->out);
        buf_append_str(p->out, "\n\"RangeEnd\" : ");
        go_quote(slice_of(permission->range_end.data, permission->range_end.len), p->out);
        buf_append_byte(p->out, '\n');
    }
}

int auth__get_role(struct ctl *ctl, char *name, struct ctl_rpc *out)
{
    Etcdserverpb__AuthRoleGetRequest request;
    etcdserverpb__auth_role_get_request__init(&request);
    request.role = name;
    *out = (struct ctl_rpc){.method = METHOD_ROLE_GET, .request = &request};
    int code = ctl__request(ctl, out);
    out->request = NULL;
    return code;
}
