/* lock and elect: take a name, hold it until told to stop.
 *
 * An interrupt ends the wait, or the holding, and gives the name back before the program ends, also
 * when the server is away for a while: the program waits until its key is deleted, the lease has
 * ended, or another interrupt comes. The session's lease is revoked as well, so that nothing is
 * left to expire (etcdctl leaves it), and with it goes a key that is still there. */
#include "programs/etcdctl/commands.h"

#include "cli/environment.h"
#include "client/lock/contender.h"
#include "client/lock/observer.h"
#include "client/lock/session.h"
#include "codec/proto/pb.h"
#include "codec/proto/status.h"

static const struct pflag_spec lock_flags[] = {
    {"keep-running", 0, PFLAG_BOOL, "false",
     "let the program continue if the lock is lost, as upstream etcdctl does", NULL},
    {"ttl", 0, PFLAG_INT64, "10", "seconds after which the lock of a crashed holder is released",
     NULL},
};

static const char lock_long[] =
    "Acquires the lock, prints its key, and holds it until interrupted. If a program is given,\n"
    "runs it under the lock, and exits with its exit code. Put \"--\" before a program that has\n"
    "flags. Its environment has ETCD_LOCK_KEY, the fencing token ETCD_LOCK_TOKEN, and\n"
    "ETCD_LOCK_REV, the revision at which the lock was acquired.\n"
    "\n"
    "If the lease cannot be renewed, the program and its descendants get SIGTERM, and SIGKILL\n"
    "before the lease can expire. If the lock is revoked or deleted, they get both immediately.\n"
    "The exit code is then 1.";

static const struct pflag_spec elect_flags[] = {
    {"listen", 'l', PFLAG_BOOL, "false", "observe the election and print each new leader", NULL},
};

static const char elect_long[] =
    "With a proposal, campaigns until elected, prints its key and the proposal, and remains the "
    "leader\n"
    "until interrupted. With -l, prints the key and proposal of each leader.";

#define GOODBYE_NS (2 * NS_PER_SEC) /* for revoking the lease */
/* A program gets SIGTERM this part of the TTL before the lease can expire. Renewals begin at a third of the TTL, so the program
 * survives an outage of almost half of it. */
#define GRACE_PARTS 5
#define GRACE_NS_MAX (10 * NS_PER_SEC)
/* It has only this long if the lock is gone already, because the next holder may be running. */
#define LOST_GRACE_NS (100 * NS_PER_MS)

/* What both commands wait for. */
struct holder {
    struct ctl *ctl;
    struct client_keeper *keeper;
    struct client_watcher *watcher;
    struct client_session *session;
    struct client_contender *contender;
    bool is_ready;
    bool is_lost;
    bool runs_unsupervised;
    struct posix_supervisor *supervisor; /* while the program runs */
    bool was_stopped;                    /* by the supervisor */
    int program_status;
    int program_signum;
    int64_t ttl_s;
    bool is_interrupted;
    unsigned interrupts;
    bool is_hurried; /* interrupted again before its key was deleted */
    bool is_done;
    bool wakes; /* any of these: the wait looks again */
    const char *error;
};

static const char *keep(struct holder *holder, const char *text)
{
    return arena_printf(&holder->ctl->arena, "%s", text);
}

static void session_ready(struct client_session *session, const char *error, void *ctx)
{
    struct holder *holder = ctx;
    (void)session;
    holder->is_ready = true;
    holder->error = keep(holder, error);
}

static mono_ns stop_time(const struct holder *holder)
{
    uint64_t max_s = GRACE_NS_MAX * GRACE_PARTS / NS_PER_SEC;
    uint64_t ttl_s = holder->ttl_s > 0 ? (uint64_t)holder->ttl_s : CLIENT_SESSION_TTL_S;
    uint64_t grace = ttl_s < max_s ? ttl_s * NS_PER_SEC / GRACE_PARTS : GRACE_NS_MAX;
    mono_ns sure_until = client_session_sure_until(holder->session);
    return sure_until > grace ? sure_until - grace : 0;
}

/* The other half of the grace period is for a loaded host to deliver SIGKILL. */
static mono_ns kill_time(const struct holder *holder)
{
    return stop_time(holder) / 2 + client_session_sure_until(holder->session) / 2;
}

static void session_renewed(struct client_session *, void *ctx)
{
    struct holder *holder = ctx;
    if (holder->supervisor != NULL && !holder->is_lost) {
        holder->ctl->terminal->set_deadlines(holder->supervisor, stop_time(holder),
                                             kill_time(holder));
    }
}

static void session_lost(struct client_session *session, const char *error, void *ctx)
{
    struct holder *holder = ctx;
    (void)session;
    if (holder->supervisor != NULL) {
        holder->ctl->terminal->set_deadlines(holder->supervisor, 0,
                                             env_now_mono(holder->ctl->env) + LOST_GRACE_NS);
    } else if (holder->runs_unsupervised) {
        buf_printf(&holder->ctl->err, "Warning: the lock is lost, but the program continues: %s\n",
                   error);
        ctl__flush(holder->ctl);
    }
    holder->is_lost = true;
    holder->wakes = true;
}

static void interrupted(int signum, void *arg)
{
    struct holder *holder = arg;
    (void)signum;
    holder->is_interrupted = true;
    holder->interrupts++;
    holder->wakes = true;
}

static void contended(struct client_contender *contender, const char *error, void *ctx)
{
    struct holder *holder = ctx;
    (void)contender;
    holder->is_done = true;
    holder->wakes = true;
    holder->error = keep(holder, error);
}

/* A session, and from then on interrupts are ours. CTL_OK, or the code of a printed failure. */
static int holder_open(struct holder *holder, const struct command_call *call, int64_t ttl_s)
{
    struct ctl *ctl = ctl_of(call);
    const struct terminal *terminal = ctl->terminal;
    int code = ctl__open(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    *holder = (struct holder){.ctl = ctl, .ttl_s = ttl_s, .error = ""};
    holder->keeper = client_keeper_new(ctl->client);
    holder->watcher = client_watcher_new(ctl->client, false);
    struct client_session_options options = {
        .client = ctl->client,
        .keeper = holder->keeper,
        .ttl_s = ttl_s,
        .ready = session_ready,
        .lost = session_lost,
        .renewed = session_renewed,
        .ctx = holder,
    };
    holder->session = client_session_open(&options);
    ctl__wait(ctl, &holder->is_ready);
    if (holder->error[0] != 0) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(holder->error));
    }
    if (terminal->on_interrupt != NULL) {
        terminal->on_interrupt(terminal->ctx, ctl->env, interrupted, holder);
    }
    return CTL_OK;
}

/* Revokes the lease, which deletes the key. False: the server did not confirm it. */
static bool revoke(struct ctl *ctl, int64_t lease)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = lease;
    struct ctl_rpc rpc = {.method = METHOD_LEASE_REVOKE,
                          .request = &request,
                          .deadline = env_now_mono(ctl->env) + GOODBYE_NS};
    return ctl__call(ctl, ctl->client, &rpc) || rpc.type == STATUS_LEASE_NOT_FOUND;
}

/* Returns the exit code: `code`, or an error when the key could not be deleted. */
static int holder_close(struct holder *holder, int code)
{
    struct ctl *ctl = holder->ctl;
    if (ctl == NULL) {
        return code;
    }
    int64_t lease = client_session_lease(holder->session);
    client_contender_free(&holder->contender);
    client_session_free(&holder->session);
    client_watcher_free(&holder->watcher);
    client_keeper_free(&holder->keeper);
    bool is_gone = lease == 0 || holder->is_lost || revoke(ctl, lease);
    if (code == CTL_OK && holder->is_hurried && !is_gone) {
        return ctl__fail(ctl, CTL_ERROR,
                         "interrupted before the lock or election key was deleted: it remains "
                         "until its lease expires");
    }
    return code;
}

/* Deletes the key; false: it gave up waiting for that. */
static bool take_back(struct holder *holder)
{
    unsigned interrupts = holder->interrupts;
    holder->is_done = false;
    client_contender_leave(holder->contender, UINT64_MAX, contended, holder);
    while (!holder->is_done && !holder->is_lost && holder->interrupts == interrupts) {
        holder->wakes = false;
        ctl__wait(holder->ctl, &holder->wakes);
    }
    return holder->is_done;
}

/* Contends for the name; an interrupt gives it up. */
static int holder_contend(struct holder *holder, const char *name, const char *value,
                          bool is_election)
{
    struct client_contender_options options = {
        .client = holder->ctl->client,
        .lease = client_session_lease(holder->session),
        .name = slice_str(name),
        .value = slice_str(value),
        .is_election = is_election,
    };
    holder->contender = client_contender_start(&options, contended, holder);
    while (!holder->is_done && !holder->is_interrupted) {
        holder->wakes = false;
        ctl__wait(holder->ctl, &holder->wakes);
    }
    if (!holder->is_done) {
        (void)take_back(holder);
        return ctl__fail(holder->ctl, CTL_ERROR, "context canceled");
    }
    if (holder->error[0] != 0) {
        return ctl__fail_text(holder->ctl, CTL_ERROR, slice_str(holder->error));
    }
    return CTL_OK;
}

static int holder_leave(struct holder *holder)
{
    if (!take_back(holder)) {
        holder->is_hurried = !holder->is_lost;
        return holder->is_lost ? ctl__fail(holder->ctl, CTL_ERROR, "session expired") : CTL_OK;
    }
    if (holder->error[0] != 0) {
        return ctl__fail_text(holder->ctl, CTL_ERROR, slice_str(holder->error));
    }
    return CTL_OK;
}

/* Prints the pair that shows who holds it. */
static int show_own_key(struct holder *holder, const char *lost)
{
    struct ctl *ctl = holder->ctl;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = pb_binary(client_contender_key(holder->contender));
    struct ctl_rpc rpc = {.method = METHOD_RANGE, .request = &range, .deadline = UINT64_MAX};
    if (!ctl__call(ctl, ctl->client, &rpc)) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    }
    const Etcdserverpb__RangeResponse *answer = rpc.reply;
    if (answer->n_kvs == 0 && lost != NULL) {
        return ctl__fail(ctl, CTL_ERROR, "%s", lost);
    }
    int code = ctl__shown(ctl, print_get(&ctl->printer, answer));
    ctl__flush(ctl);
    return code;
}

static int hold(struct holder *holder, const char *expired)
{
    while (!holder->is_interrupted && !holder->is_lost) {
        holder->wakes = false;
        ctl__wait(holder->ctl, &holder->wakes);
    }
    if (!holder->is_interrupted) {
        return ctl__fail(holder->ctl, CTL_ERROR, "%s", expired);
    }
    return holder_leave(holder);
}

/* ---- lock -------------------------------------------------------------------------------- */

static void on_own_key(struct client_watch *, const struct client_watch_update *update, void *ctx)
{
    if (update->response->n_events > 0) {
        session_lost(NULL, "", ctx);
    }
}

static void on_program_end(void *ctx, int status, int signum, bool was_stopped)
{
    struct holder *holder = ctx;
    holder->supervisor = NULL;
    holder->program_status = status;
    holder->program_signum = signum;
    holder->was_stopped = was_stopped;
    holder->wakes = true;
}

/* As ctl__exec(). If the watch of the key fails, the next renewal still notices its deletion. */
static int run_supervised(struct holder *holder, const struct ctl_exec *exec, struct errbuf *why)
{
    struct ctl *ctl = holder->ctl;
    if (ctl->terminal->supervise == NULL) {
        errf(why, ERR_UNSUPPORTED, "this build cannot execute external commands");
        return CTL_ERROR;
    }
    ctl__flush(ctl);
    const char **environment = environment_join(ctl->environment, exec->variables);
    enum err err = ctl->terminal->supervise(ctl->env, exec->argv, environment, stop_time(holder),
                                            kill_time(holder), on_program_end, holder,
                                            &holder->supervisor, why);
    mem_free((void *)environment);
    if (err != ERR_OK) {
        return CTL_ERROR;
    }
    struct client_watch_options deletion = {
        .key = client_contender_key(holder->contender),
        .start_revision = client_contender_header_revision(holder->contender) + 1,
        .no_put = true};
    struct client_watch *watch = client_watch_start(holder->watcher, &deletion, on_own_key, holder);
    while (holder->supervisor != NULL) {
        holder->wakes = false;
        ctl__wait(ctl, &holder->wakes);
    }
    client_watch_free(&watch);
    if (holder->was_stopped) {
        errf(
            why, ERR_INVALID,
            "the lock was lost or could not be renewed, so the program was stopped. A longer --ttl "
            "outlasts longer outages; --keep-running lets a program continue without the lock");
        return CTL_ERROR;
    }
    return ctl__exec_code(ctl, holder->program_status, holder->program_signum, why);
}

static int run_program(struct holder *holder, const char *const *words, size_t count,
                       bool keeps_running)
{
    struct ctl *ctl = holder->ctl;
    struct slice key = client_contender_key(holder->contender);
    const char **argv = arena_alloc(&ctl->arena, (count + 1) * sizeof(*argv));
    memcpy((void *)argv, (const void *)words, count * sizeof(*argv));
    argv[count] = NULL;
    const char *variables[] = {
        arena_printf(&ctl->arena, "ETCD_LOCK_KEY=%.*s", (int)key.len, (const char *)key.data),
        arena_printf(&ctl->arena, "ETCD_LOCK_REV=%lld",
                     (long long)client_contender_header_revision(holder->contender)),
        arena_printf(&ctl->arena, "ETCD_LOCK_TOKEN=%lld",
                     (long long)client_contender_revision(holder->contender)),
        NULL,
    };
    struct ctl_exec exec = {.argv = argv, .variables = variables};
    struct errbuf why = {{0}};
    holder->runs_unsupervised = keeps_running;
    int code = keeps_running ? ctl__exec(ctl, &exec, &why) : run_supervised(holder, &exec, &why);
    holder->runs_unsupervised = false;
    if (code == CTL_OK) {
        return holder_leave(holder);
    }
    (void)take_back(holder);
    return ctl__fail(ctl, code, "%s", why.text);
}

static int lock_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    size_t count = pflag_narg(call->flags);
    struct holder holder = {0};
    if (count == 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "lock takes a lock name argument and an optional command to execute");
    }
    int code = holder_open(&holder, call, pflag_i64(call->flags, "ttl"));
    if (code == CTL_OK) {
        code = holder_contend(&holder, pflag_arg(call->flags, 0), "", false);
    }
    if (code == CTL_OK && count > 1) {
        code = run_program(&holder, pflag_args(call->flags) + 1, count - 1,
                           pflag_bool(call->flags, "keep-running"));
    } else if (code == CTL_OK) {
        code = show_own_key(&holder, "lock lost on init");
        if (code == CTL_OK) {
            code = hold(&holder, "session expired");
        }
    }
    return holder_close(&holder, code);
}

/* ---- elect ------------------------------------------------------------------------------- */

static void on_leader(struct client_observer *observer, const Etcdserverpb__RangeResponse *range,
                      const char *error, void *ctx)
{
    struct holder *holder = ctx;
    struct ctl *ctl = holder->ctl;
    (void)observer;
    (void)error;
    if (range != NULL && print_get(&ctl->printer, range) == ERR_OK) {
        ctl__flush(ctl);
        return;
    }
    holder->is_done = true;
    holder->wakes = true;
    holder->error = range != NULL ? "format" : "elect: observer lost";
}

static int observe(struct holder *holder, const char *name)
{
    struct client_observer *observer = client_observer_start(holder->ctl->client, holder->watcher,
                                                             slice_str(name), on_leader, holder);
    while (!holder->is_done && !holder->is_interrupted) {
        holder->wakes = false;
        ctl__wait(holder->ctl, &holder->wakes);
    }
    client_observer_free(&observer);
    if (!holder->is_done) {
        return CTL_OK;
    }
    if (strcmp(holder->error, "format") == 0) {
        return ctl__shown(holder->ctl, ERR_UNSUPPORTED);
    }
    return ctl__fail(holder->ctl, CTL_ERROR, "%s", holder->error);
}

static int campaign(struct holder *holder, const char *name, const char *proposal)
{
    int code = holder_contend(holder, name, proposal, true);
    if (code == CTL_OK) {
        code = show_own_key(holder, NULL);
    }
    if (code == CTL_OK) {
        code = hold(holder, "elect: session expired");
    }
    return code;
}

static int elect_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    size_t count = pflag_narg(call->flags);
    bool listens = pflag_bool(call->flags, "listen");
    struct holder holder = {0};
    if (count != 1 && count != 2) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS,
            "elect takes one election name argument and an optional proposal argument");
    }
    if (count == 1 && !listens) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "no proposal argument but -l not set");
    }
    if (count == 2 && listens) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "proposal given but -l is set");
    }
    int code = holder_open(&holder, call, CLIENT_SESSION_TTL_S);
    if (code == CTL_OK) {
        const char *name = pflag_arg(call->flags, 0);
        code =
            listens ? observe(&holder, name) : campaign(&holder, name, pflag_arg(call->flags, 1));
    }
    return holder_close(&holder, code);
}

const struct command ctl__lock_command = {
    .name = "lock",
    .group = GROUP_CONCURRENCY,
    .use = "lock <lockname> [exec-command arg1 arg2 ...]",
    .summary = "Acquires a named lock",
    .example = "etcdctl lock nightly -- ./backup.sh --all",
    .long_text = lock_long,
    FLAGS(lock_flags),
    .run = lock_run,
};

const struct command ctl__elect_command = {
    .name = "elect",
    .group = GROUP_CONCURRENCY,
    .use = "elect <election-name> [proposal]",
    .summary = "Campaigns in a leader election, or observes it",
    .example = "etcdctl elect scheduler host1\n"
               "etcdctl elect scheduler --listen",
    .long_text = elect_long,
    FLAGS(elect_flags),
    .run = elect_run,
};
