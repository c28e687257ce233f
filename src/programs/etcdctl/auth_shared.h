/* Functions that the commands auth, user and role share. */
#ifndef CTL_COMMAND_AUTH_SHARED_H
#define CTL_COMMAND_AUTH_SHARED_H

#include "programs/common/ctl.h"

/* A read-only request. `simple` and `fields` print its response; `fields` is NULL if that format is unsupported. */
struct auth_query {
    enum method_id method;
    const char *extra_args_error; /* the error message if arguments are given */
    void (*simple)(const void *reply, struct buf *out);
    void (*fields)(const void *reply, struct printer *p);
    /* The table format has this column title, and a row for each line of `simple`. NULL: no table. */
    const char *title;
};

/* Runs a command that takes no arguments and prints one response. Returns the exit code. */
int auth__query(const struct command_call *call, const struct auth_query *query);

/* Appends one name per line. */
void auth__print_names(char **names, size_t count, struct buf *out);

/* Prints the response to a change, which has only a header, in any format except the simple one. */
FALLIBLE auth__show_header(struct printer *p, const void *reply);

/* Connects and sends a change. Prints `confirmation` in the simple format, and otherwise the response header. */
int auth__change(const struct command_call *call, enum method_id method, const void *request,
                 const char *confirmation);

#define AUTH_CHANGE(call, method, request, ...)                                                    \
    auth__change(call, method, request, arena_printf(&ctl_of(call)->arena, __VA_ARGS__))

/* Returns true if there are `count` arguments; otherwise prints `error` and sets *code. */
bool auth__require_args(const struct command_call *call, size_t count, const char *error,
                        int *code);

/* Returns a copy of an argument in the arena of the run. */
char *auth__argument(const struct command_call *call, size_t index);

/* Prints the permissions of a role in the simple format. */
void auth__print_role(struct ctl *ctl, const char *name,
                      const Etcdserverpb__AuthRoleGetResponse *role);

/* Prints the permissions of a role in the fields format. */
void auth__print_role_fields(struct printer *p, const Etcdserverpb__AuthRoleGetResponse *role);

/* Requests a role into out->reply. Returns CTL_OK, or an exit code after printing the error. */
int auth__get_role(struct ctl *ctl, char *name, struct ctl_rpc *out);

#endif
