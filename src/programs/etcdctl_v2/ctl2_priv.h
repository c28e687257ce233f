/* What the commands for the v2 API share: the run in progress, its output, its client. */
#ifndef CTL2_CTL2_PRIV_H
#define CTL2_CTL2_PRIV_H

#include "cli/urfave.h"
#include "client/v2/keys2.h"
#include "codec/json/json.h"
#include "programs/etcdctl_v2/ctl2.h"

/* Exit codes. */
#define CTL2_OK 0
#define CTL2_BAD_ARGS 1
#define CTL2_BAD_CONNECTION 2
#define CTL2_SERVER_ERROR 4
#define CTL2_NOT_HEALTHY 5

/* One run of the program. */
struct ctl2 {
    struct env *env;
    struct loop *loop;
    const struct terminal *terminal;
    const char *const *environment;
    struct arena arena; /* of the run */
    struct buf out;     /* not yet written */
    struct buf err;
    struct http_client *http;
    struct tls *tls;
    struct client2 *client;
    struct buf body;         /* of the last response */
    bool has_signal_handler; /* ctl2__catch_signals() has installed the handler */
    int signum;              /* the signal received; 0: none */
};

static inline struct ctl2 *ctl2_of(const struct urfave_call *call)
{
    return urfave_program(call)->ctx;
}

/* ---- output ---------------------------------------------------------------------------------- */

/* Writes the buffered output, standard output first. */
void ctl2__flush(struct ctl2 *ctl);
/* Prints an error message without a prefix, as most commands do, and returns CTL2_BAD_ARGS. */
__attribute__((format(printf, 2, 3))) int ctl2__fail_plain(struct ctl2 *ctl, const char *format,
                                                           ...);
/* Prints "Error: <message>", and returns `code`. */
int ctl2__fail(struct ctl2 *ctl, int code, const char *message);
/* Like ctl2__fail(), for a failed request. It adds a line for each endpoint. */
int ctl2__fail_response(struct ctl2 *ctl, int code, const struct client2_response *response);

/* Prompts for a password. Returns CTL2_OK, or an exit code after printing the error. */
int ctl2__prompt_password(struct ctl2 *ctl, const char *prompt, const char **out);

/* ---- requests -------------------------------------------------------------------------------- */

/* Creates ctl->client for the endpoints in the flags or the environment. With `syncs` and without --no-sync, it
 * switches to the members' client URLs. Returns CTL2_OK, or an exit code after printing the error. */
int ctl2__open(struct ctl2 *ctl, const struct urfave_call *call, bool syncs);

/* Sets up TLS only if `url` is https or the user names TLS files: loading the system's CAs takes longer than a
 * request. */
FALLIBLE ctl2__open_tls(struct ctl2 *ctl, const struct urfave_call *call, const char *url,
                        struct errbuf *why);
/* Prints the endpoints, for --debug. */
void ctl2__show_endpoints(struct ctl2 *ctl);

/* Sends the request and waits for the response, for at most --total-timeout unless it is a long poll. The
 * response is valid until the next request. out->err is ERR_CANCELED after a signal. */
void ctl2__request(struct ctl2 *ctl, const struct urfave_call *call,
                   const struct client2_request *request, struct client2_response *out);
/* Parses the response body. ERR_CORRUPT has the error message of Go's encoding/json. */
FALLIBLE ctl2__read_json(struct ctl2 *ctl, const struct client2_response *response,
                         struct json **out, struct errbuf *why);
/* Returns "<prefix>/<name>", or `prefix` if the name is empty. The name is neither escaped nor cleaned. */
const char *ctl2__path(struct ctl2 *ctl, const char *prefix, const char *name);

uint64_t ctl2__total_timeout_ns(const struct urfave_call *call);

/* ---- waiting --------------------------------------------------------------------------------- */

/* From now on SIGINT and SIGTERM end the waits below. */
void ctl2__catch_signals(struct ctl2 *ctl);
/* Returns the exit code after a signal. SIGINT gives 0, because it is the normal way to end these commands. */
int ctl2__signal_code(const struct ctl2 *ctl);
/* Runs the event loop until *done is set or a signal arrives. */
void ctl2__wait(struct ctl2 *ctl, const bool *done);
void ctl2__sleep(struct ctl2 *ctl, uint64_t ns);

/* Returns `text` without blanks at its ends. */
struct slice ctl2__trim(struct slice text);

/* ---- the cluster ----------------------------------------------------------------------------- */

struct ctl2_member {
    const char *id;
    const char *name;
    const char *const *peer_urls; /* Both lists end with NULL. */
    const char *const *client_urls;
};
struct ctl2_members {
    struct ctl2_member *items;
    size_t count;
};
/* Fetches the member list. On failure it returns false and sets *why. `response` may be NULL; its `err` is
 * ERR_OK if a server has responded. */
bool ctl2__list_members(struct ctl2 *ctl, const struct urfave_call *call, struct ctl2_members *out,
                        struct client2_response *response, struct errbuf *why);
/* Joins a NULL-terminated list with `separator`, in the run's arena. */
const char *ctl2__join(struct ctl2 *ctl, const char *const *items, const char *separator);

/* ---- the commands ---------------------------------------------------------------------------- */

extern const struct urfave_program ctl2__program;

urfave_run_fn ctl2__ls_run, ctl2__get_run, ctl2__set_run, ctl2__mk_run, ctl2__mkdir_run;
urfave_run_fn ctl2__setdir_run, ctl2__update_run, ctl2__updatedir_run, ctl2__rm_run;
urfave_run_fn ctl2__backup_run, ctl2__rmdir_run, ctl2__watch_run, ctl2__exec_watch_run;
urfave_run_fn ctl2__cluster_health_run, ctl2__member_list_run, ctl2__member_add_run;
urfave_run_fn ctl2__member_remove_run, ctl2__member_update_run;
urfave_run_fn ctl2__auth_enable_run, ctl2__auth_disable_run;
urfave_run_fn ctl2__user_add_run, ctl2__user_get_run, ctl2__user_list_run, ctl2__user_remove_run;
urfave_run_fn ctl2__user_grant_run, ctl2__user_revoke_run, ctl2__user_passwd_run;
urfave_run_fn ctl2__role_add_run, ctl2__role_get_run, ctl2__role_list_run, ctl2__role_remove_run;
urfave_run_fn ctl2__role_grant_run, ctl2__role_revoke_run;

/* Prints an event in the format of --output. */
void ctl2__print_event(struct ctl2 *ctl, const struct urfave_call *call,
                       const struct keys2_event *event);
/* Sends a request to /v2/keys, and parses the response. Returns CTL2_OK, or an exit code after printing the
 * error. */
int ctl2__request_keys(struct ctl2 *ctl, const struct urfave_call *call,
                       const struct client2_request *request, struct keys2_event *out);

#endif
