/* auth status, user list, role list: what can be asked without changing users and roles. */
#include "ctl/ctl_priv.h"

#include "base/gotext.h"
#include "codec/pb.h"
#include "ctl/print_priv.h"

/* One question. `simple` and `fields` show its reply; NULL: that format does not know it. */
struct question {
    enum method_id method;
    const char *no_args; /* what is said to arguments */
    void (*simple)(const void *reply, struct buf *out);
    void (*fields)(const void *reply, struct printer *p);
    const char
        *title; /* column title of a table with one row for each line of `simple`; NULL: no table */
};

static void show_table(struct printer *p, const struct question *question, const void *reply)
{
    struct buf lines = {0};
    struct table *table = table_new(&question->title, 1);
    question->simple(reply, &lines);
    for (struct slice rest = buf_slice(&lines); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        table_cell(table, line);
    }
    table_draw(table, p->out);
    table_free(&table);
    buf_fini(&lines);
}

static FALLIBLE show(struct printer *p, const struct question *question, const void *reply)
{
    switch (p->format) {
    case PRINT_SIMPLE:
        question->simple(reply, p->out);
        return ERR_OK;
    case PRINT_FIELDS:
        if (question->fields == NULL) {
            return ERR_UNSUPPORTED;
        }
        question->fields(reply, p);
        return ERR_OK;
    case PRINT_JSON:
        print__json_line(p, reply);
        return ERR_OK;
    case PRINT_PROTOBUF:
        pb_encode(reply, p->out);
        return ERR_OK;
    case PRINT_TABLE:
        if (question->title == NULL) {
            return ERR_UNSUPPORTED;
        }
        show_table(p, question, reply);
        return ERR_OK;
    }
    UNREACHABLE();
}

static int ask(const struct command_call *call, const struct question *question)
{
    struct ctl *ctl = ctl_of(call);
    if (pflag_narg(call->flags) != 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s", question->no_args);
    }
    int code = ctl__open(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    struct ctl_rpc rpc = {.method = question->method,
                          .request =
                              pb_new(&ctl->arena, method_get(question->method)->spec.request)};
    code = ctl__request(ctl, &rpc);
    return code == CTL_OK ? ctl__shown(ctl, show(&ctl->printer, question, rpc.reply)) : code;
}

/* ---- auth status ------------------------------------------------------------------------- */

static void status_simple(const void *reply, struct buf *out)
{
    const Etcdserverpb__AuthStatusResponse *status = reply;
    buf_printf(out, "Authentication Status: %s\nAuthRevision: %llu\n",
               status->enabled ? "true" : "false", (unsigned long long)status->authrevision);
}

int ctl__auth_status_run(const struct command_call *call)
{
    static const struct question question = {
        .method = METHOD_AUTH_STATUS,
        .no_args = "auth status command does not accept any arguments",
        .simple = status_simple,
    };
    return ask(call, &question);
}

/* ---- user list, role list ---------------------------------------------------------------- */

static void names_simple(char **names, size_t count, struct buf *out)
{
    for (size_t i = 0; i < count; i++) {
        buf_printf(out, "%s\n", names[i]);
    }
}

static void users_simple(const void *reply, struct buf *out)
{
    const Etcdserverpb__AuthUserListResponse *list = reply;
    names_simple(list->users, list->n_users, out);
}

static void roles_simple(const void *reply, struct buf *out)
{
    const Etcdserverpb__AuthRoleListResponse *list = reply;
    names_simple(list->roles, list->n_roles, out);
}

static void roles_fields(const void *reply, struct printer *p)
{
    const Etcdserverpb__AuthRoleListResponse *list = reply;
    print__fields_header(p, list->header);
    buf_append_str(p->out, "\"Roles\" :");
    for (size_t i = 0; i < list->n_roles; i++) {
        buf_append_byte(p->out, ' ');
        go_quote(slice_str(list->roles[i]), p->out);
    }
    buf_append_byte(p->out, '\n');
}

int ctl__user_list_run(const struct command_call *call)
{
    static const struct question question = {
        .method = METHOD_USER_LIST,
        .no_args = "user list command requires no arguments",
        .simple = users_simple,
        .title = "User",
    };
    return ask(call, &question);
}

int ctl__role_list_run(const struct command_call *call)
{
    static const struct question question = {
        .method = METHOD_ROLE_LIST,
        .no_args = "role list command requires no arguments",
        .simple = roles_simple,
        .fields = roles_fields,
        .title = "Role",
    };
    return ask(call, &question);
}
