/* What the command groups of etcdctl share: the run in progress, its output, its client. */
#ifndef COMMON_CTL_H
#define COMMON_CTL_H

#include "cli/terminal.h"
#include "client/client.h"
#include "codec/proto/methods.h"
#include "programs/common/input/kv_op.h"
#include "programs/common/output/print.h"

struct ctl;
struct hints;
struct outcome;

/* Serves a command's reads in place of the cluster. */
struct ctl_source {
    /* Points ctl->options at the source. Returns CTL_OK, or the code of a printed error. */
    int (*open)(struct ctl *ctl);
    void (*close)(struct ctl *ctl); /* also if open() failed or was not called */
};

/* One run of the program. A command's run() finds it in call->program->ctx. */
struct ctl {
    struct env *env;
    struct loop *loop;
    const struct terminal *terminal;
    const char *const *environment;
    struct arena arena; /* of the run: requests, answers, texts */
    struct buf out;     /* not yet written */
    struct buf err;
    struct buf in; /* read, not yet consumed */
    struct kv_input input;
    struct log_core *log_core;
    struct log log;
    struct printer printer;
    struct hints *hints; /* NULL unless standard error is a terminal */
    struct client *client;
    struct ctl_source *source;       /* with --backup; NULL: the cluster is read */
    const char *scratch;             /* the last directory of scratch_make(), or NULL */
    const struct command_call *call; /* while a command runs */
    struct outcome *outcome;
    const char *offer; /* see ctl__offer(); NULL: there is none */
    bool catches_interrupt;
    bool is_interrupted;
    bool has_progress_line; /* The next output erases it. */
    mono_ns printed_at;     /* when the run began, or the command last printed output or progress */
    /* From the flags, by ctl__setup(). */
    struct client_options options;
    uint64_t command_timeout_ns;
    bool has_default_timeout;
    bool inspects_member;  /* A single endpoint is used even before it has rejoined its cluster. */
    bool waits_for_limits; /* for the clients of ctl__new_client() */
};

static inline struct ctl *ctl_of(const struct command_call *call)
{
    return call->program->ctx;
}

/* ---- output and input -------------------------------------------------------------------- */

/* Writes what has gathered, standard output first. */
void ctl__flush(struct ctl *ctl);
/* Prints "Error: <sentence>" and returns `code`. */
__attribute__((format(printf, 3, 4))) int ctl__fail(struct ctl *ctl, int code, const char *format,
                                                    ...);
int ctl__fail_text(struct ctl *ctl, int code, struct slice sentence);
/* Prints the error in *why, frees *why and returns `code`. */
int ctl__fail_buf(struct ctl *ctl, int code, struct buf *why);
/* Makes the next error end with the command that accepts a lesser result: this one, without the flags that are named in
 * `omitted` (up to NULL), and with the text `added`. */
void ctl__offer(struct ctl *ctl, const char *const *omitted, const char *added);
/* The next line of standard input with its newline, appended. ERR_EOF when it ends before one;
 * ERR_TOO_LARGE over `limit` bytes. */
FALLIBLE ctl__read_line(struct ctl *ctl, size_t limit, struct buf *out);
/* Reads the rest of standard input into ctl->in, unless it is a terminal. It stops early at `limit`
 * bytes, or after `wait_ns` if the writer keeps a pipe open. */
void ctl__read_rest(struct ctl *ctl, size_t limit, uint64_t wait_ns);
/* From now on, SIGINT and SIGTERM set the returned flag instead of ending the program. */
const bool *ctl__catch_interrupt(struct ctl *ctl);
void ctl__sleep(struct ctl *ctl, uint64_t ns);

/* ---- set-up ------------------------------------------------------------------------------ */

#define CTL_GLOBAL_FLAGS 21
extern const struct pflag_spec ctl__global_flags[CTL_GLOBAL_FLAGS];

/* A name, and a password if it is not in it, into the client options; `prompt` asks for one that is
 * missing. */
int ctl__set_user(struct ctl *ctl, const char *user, const char *password, const char *prompt);

/* Environment into flags, flags into client options and printer. Call it once, after the arguments
 * have been looked at. CTL_OK, or an exit code after the error has been printed. */
int ctl__setup(struct ctl *ctl, const struct command_call *call);
/* ETCDCTL_* variables into the flags. Part of ctl__setup(). */
int ctl__read_environment(struct ctl *ctl, struct pflag_set *flags);

/* A client of all endpoints as ctl__setup() found them, logged in; its errors are printed. */
int ctl__connect(struct ctl *ctl);
/* A client of these endpoints, which has not logged in yet. CTL_OK, or the code of a printed error. */
int ctl__new_client(struct ctl *ctl, const char *const *endpoints, size_t count,
                    struct client **out);
/* GRPC_OK, also where there is no user to log in; else a status with its sentence in *error_out. */
uint32_t ctl__log_in(struct ctl *ctl, struct client *client, const char **error_out);
/* A client of these endpoints, logged in; its errors are printed. */
int ctl__connect_to(struct ctl *ctl, const char *const *endpoints, size_t count,
                    struct client **out);
/* ctl__setup() and ctl__connect(). */
int ctl__open(struct ctl *ctl, const struct command_call *call);

/* ---- calls ------------------------------------------------------------------------------- */

struct ctl_rpc {
    enum method_id method;
    const void *request; /* a generated struct */
    bool is_idempotent;  /* This transaction may be retried, although others may not. */
    mono_ns deadline;
    struct arena *arena; /* of the request and the reply; NULL: the run's */
    /* Out. */
    void *reply;         /* in the arena; NULL on failure */
    uint32_t status;     /* an enum grpc_status */
    enum status type;    /* after a failed ctl__call(): as in struct client_result */
    const char *error;   /* as clientv3 shows it; in the arena */
    bool is_login_error; /* ctl__ask() could not log in, and did not make the call */
};

/* When a command that starts now has to end. */
mono_ns ctl__deadline(const struct ctl *ctl);
/* Makes the call and waits for its end. False on failure: rpc->error says why. Without --command-timeout, a call
 * that works through the whole database gets more time for its size. */
bool ctl__call(struct ctl *ctl, struct client *client, struct ctl_rpc *rpc);
/* Makes the call on ctl->client within --command-timeout. Returns CTL_OK, or an exit code after
 * printing the error. */
int ctl__request(struct ctl *ctl, struct ctl_rpc *rpc);
/* Calls ctl__open() and then ctl__request(). */
int ctl__open_and_request(struct ctl *ctl, const struct command_call *call, struct ctl_rpc *rpc);
/* Turns the loop until *done. */
void ctl__wait(struct ctl *ctl, const bool *done);

/* ---- programs ----------------------------------------------------------------------------- */

#define CTL_KILLED 255 /* the exit code when a program dies of a signal, as in Go: -1 */

struct ctl_exec {
    const char *const *argv;      /* up to NULL */
    const char *const *variables; /* "NAME=value", up to NULL; they override our own */
};

/* Runs a program to its end while the loop turns. CTL_OK, or the code to end with and Go's sentence
 * in *why. */
int ctl__exec(struct ctl *ctl, const struct ctl_exec *exec, struct errbuf *why);
/* Returns the same for a program that has ended in this way. */
int ctl__exec_code(struct ctl *ctl, int status, int signum, struct errbuf *why);

/* CTL_OK, or prints "<format> not supported as output format" and returns CTL_BAD_FEATURE. */
int ctl__shown(struct ctl *ctl, enum err err);

/* ctl__setup(), then what --endpoints says, or with --cluster what the members advertise. */
int ctl__endpoints(struct ctl *ctl, const struct command_call *call, const char *const **out,
                   size_t *count_out);
/* Asks one endpoint alone, within --command-timeout. rpc->reply stays NULL when it did not answer;
 * an exit code other than CTL_OK ends the command. */
int ctl__ask(struct ctl *ctl, const char *endpoint, struct ctl_rpc *rpc);
/* For a command that asks several endpoints: its exit code after this call, given the one so far. */
int ctl__ask_exit_code(int code, const struct ctl_rpc *rpc);
/* The same with a StatusRequest; the reply is a StatusResponse. */
int ctl__ask_status(struct ctl *ctl, const char *endpoint, struct ctl_rpc *rpc);

bool ctl__member_list(struct ctl *ctl, struct client *client, bool is_serializable,
                      struct ctl_rpc *rpc);

/* ---- the commands ------------------------------------------------------------------------ */

/* What distinguishes etcdctl from etcdutl. */
struct ctl_program {
    const struct command *root;
    enum log_format log_format;
    const char *(*hint)(const char *word); /* as in struct command_program; may be NULL */
    const struct advisor *advisor;
};

/* Runs one command line, and returns the exit code. */
int ctl__main(const struct ctl_program *definition, int argc, const char *const *argv,
              const char *const *environment, struct env *env, const struct terminal *terminal);

#define CHILDREN(list) .children = (list), .child_count = ARRAY_LEN(list)
#define FLAGS(list) .flags = (list), .flag_count = ARRAY_LEN(list)

#endif
