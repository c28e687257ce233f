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
    struct buf body; /* of the last answer */
    bool has_signal; /* ctl2__catch_signals() */
    int signum;      /* one that has come; 0: none */
};

static inline struct ctl2 *ctl2_of(const struct urfave_call *call)
{
    return urfave_program(call)->ctx;
}

/* ---- output ---------------------------------------------------------------------------------- */

/* Writes what has gathered, standard output first. */
void ctl2__flush(struct ctl2 *ctl);
/* Prints the sentence alone on a line and returns CTL2_BAD_ARGS, as most commands do. */
__attribute__((format(printf, 2, 3))) int ctl2__refuse(struct ctl2 *ctl, const char *format, ...);
/* "Error:  <sentence>", and returns `code`. */
int ctl2__fail(struct ctl2 *ctl, int code, const char *sentence);
/* Likewise for a request that has failed, with a line for each endpoint. */
int ctl2__fail_answer(struct ctl2 *ctl, int code, const struct client2_response *answer);

/* A password typed behind `prompt`. CTL2_OK, or the code after the error has been printed. */
int ctl2__ask_password(struct ctl2 *ctl, const char *prompt, const char **out);

/* ---- requests -------------------------------------------------------------------------------- */

/* The client of the endpoints that flags and environment name; with `syncs`, of those that the
 * members publish, unless --no-sync. CTL2_OK, or an exit code after the error has been printed. */
int ctl2__open(struct ctl2 *ctl, const struct urfave_call *call, bool syncs);

/* Reads the certificates when this URL wants them, or the user names some: reading the system's takes
 * longer than a request. */
FALLIBLE ctl2__open_tls(struct ctl2 *ctl, const struct urfave_call *call, const char *url,
                        struct errbuf *why);
/* For --debug. */
void ctl2__show_endpoints(struct ctl2 *ctl);

/* Makes the request and waits, at most --total-timeout unless it is a long poll. The answer lives
 * until the next request. ERR_CANCELED: a signal has come. */
void ctl2__ask(struct ctl2 *ctl, const struct urfave_call *call,
               const struct client2_request *request, struct client2_response *out);
/* The answer's JSON. ERR_CORRUPT with the sentence of Go's encoding/json. */
FALLIBLE ctl2__read_json(struct ctl2 *ctl, const struct client2_response *answer, struct json **out,
                         struct errbuf *why);
/* A path below the API's, which may hold anything: "/v2/members" and "a/../b". */
const char *ctl2__path(struct ctl2 *ctl, const char *prefix, const char *name);

uint64_t ctl2__total_timeout_ns(const struct urfave_call *call);

/* ---- waiting --------------------------------------------------------------------------------- */

/* From now on SIGINT and SIGTERM end the waits below. */
void ctl2__catch_signals(struct ctl2 *ctl);
/* The exit code after a signal: an interrupt is how people end these commands. */
int ctl2__signal_code(const struct ctl2 *ctl);
/* Turns the loop until *done, or a signal has come. */
void ctl2__wait(struct ctl2 *ctl, const bool *done);
void ctl2__sleep(struct ctl2 *ctl, uint64_t ns);

/* Returns `text` without blanks at its ends. */
struct slice ctl2__trim(struct slice text);

/* ---- the cluster ----------------------------------------------------------------------------- */

struct ctl2_member {
    const char *id;
    const char *name;
    const char *const *peer_urls; /* up to NULL, as the next */
    const char *const *client_urls;
};
struct ctl2_members {
    struct ctl2_member *items;
    size_t count;
};
/* False: *why is the sentence; *answer (may be NULL) has the failure of a request that was not
 * answered, else ERR_OK. */
bool ctl2__list_members(struct ctl2 *ctl, const struct urfave_call *call, struct ctl2_members *out,
                        struct client2_response *answer, struct errbuf *why);
/* URLs with commas between them; in the run's arena. */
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
/* A request to /v2/keys and its answer. CTL2_OK, or the code after the error has been printed. */
int ctl2__ask_keys(struct ctl2 *ctl, const struct urfave_call *call,
                   const struct client2_request *request, struct keys2_event *out);

#endif
