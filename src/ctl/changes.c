/* A watch from the first revision on is refused with the revision of the last compaction. There the
 * keys are read, and behind it a second watch begins, which ends at the revision that was the newest
 * one at the beginning.
 *
 * How a watch shows that it has come that far: it answers a progress request. Servers before
 * 3.4.31 and 3.5.13 may answer before the changes are sent, or never (etcd's pull requests 15237 and
 * 17557). They read the whole history for each response, and put up to 1000 revisions into one. So
 * one with less was the last, and behind others the next is waited for, longer than a server should
 * need for its database. The same goes for the first response, unless a change is known to be there:
 * then that is waited for. */
#include "ctl/changes.h"

#include "client/client_rpc.h"
#include "client/watcher.h"
#include "codec/pb.h"
#include "ctl/pager.h"

#define ASK_NS (100 * NS_PER_MS)
#define QUIET_NS NS_PER_SEC
#define REVISIONS_FULL 1000 /* of a response behind which more may follow */
/* What an old server reads at least, when it has little else to do. */
#define READ_BYTES_PER_SEC 10000000
/* Times as long behind a full response: there almost always is more. */
#define FULL_PATIENCE 10

struct pass {
    struct ctl *ctl;
    const struct changes *changes;
    struct client_watcher *watcher;
    struct timer timer;
    int64_t newest;   /* the last revision that is told */
    int64_t known;    /* a change of this revision is there; 0: none is known */
    int64_t seen;     /* revision of the last change */
    mono_ns heard;    /* when the server last sent something */
    mono_ns changed;  /* when it last sent a change, or took the watch */
    bool has_order;   /* answers come behind the changes */
    bool is_full;     /* the last response with changes: more may follow */
    uint64_t read_ns; /* time that an old server may take to read its history */
    bool has_begun;   /* the server has the watch */
    bool has_told;    /* at least one change */
    bool is_over;
    int64_t compacted; /* refused: the revision of the last compaction */
    const char *error; /* NULL: none */
};

/* ---- how the server answers ---------------------------------------------------------------- */

/* "3.5.12" is older than {3, 5, 13}. */
static bool has_order(const char *version)
{
    unsigned numbers[3] = {0};
    struct slice rest = slice_str(version);
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
        struct slice part;
        uint64_t number = 0;
        rest = slice_split(rest, i < 2 ? '.' : '-', &part);
        if (slice_to_u64(part, &number) != ERR_OK || number > UINT16_MAX) {
            return false;
        }
        numbers[i] = (unsigned)number;
    }
    return numbers[0] > 3 || numbers[1] > 5 || (numbers[1] == 5 && numbers[2] >= 13) ||
           (numbers[1] == 4 && numbers[2] >= 31);
}

/* Asks one server for its version; others differ from it only during an upgrade. */
static void ask_server(struct pass *pass)
{
    struct ctl *ctl = pass->ctl;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct ctl_rpc rpc = {
        .method = METHOD_STATUS, .request = &request, .deadline = ctl__deadline(ctl)};
    pass->read_ns = QUIET_NS;
    if (ctl__call(ctl, ctl->client, &rpc)) {
        const Etcdserverpb__StatusResponse *status = rpc.reply;
        pass->has_order = has_order(status->version);
        pass->read_ns +=
            status->dbsize <= 0 ? 0 : (uint64_t)status->dbsize / READ_BYTES_PER_SEC * NS_PER_SEC;
    }
}

/* ---- one watch ------------------------------------------------------------------------------- */

static void tell(struct pass *pass, const Mvccpb__Event *event)
{
    pass->seen = event->kv->mod_revision;
    if (pass->seen > pass->newest) {
        pass->is_over = true;
        return;
    }
    pass->has_told = true;
    pass->is_over = !pass->changes->tell(pass->changes->ctx, event);
}

static bool is_full(const Etcdserverpb__WatchResponse *response)
{
    size_t revisions = 0;
    int64_t last = 0;
    for (size_t i = 0; i < response->n_events; i++) {
        revisions += response->events[i]->kv->mod_revision != last;
        last = response->events[i]->kv->mod_revision;
    }
    return revisions >= REVISIONS_FULL;
}

/* How long an old server may be silent before the watch is over. */
static uint64_t patience(const struct pass *pass)
{
    return pass->is_full     ? FULL_PATIENCE * pass->read_ns
           : pass->seen == 0 ? pass->read_ns
                             : QUIET_NS;
}

static void on_update(struct client_watch *watch, const struct client_watch_update *update,
                      void *ctx)
{
    struct pass *pass = ctx;
    const Etcdserverpb__WatchResponse *response = update->response;
    UNUSED(watch);
    if (pass->is_over) {
        return;
    }
    pass->heard = env_now_mono(pass->ctl->env);
    if (update->is_end) {
        pass->is_over = true;
        pass->compacted = response->compact_revision;
        pass->error = arena_printf(&pass->ctl->arena, "%s", update->error);
        return;
    }
    if (response->n_events > 0) {
        pass->changed = pass->heard;
        pass->is_full = is_full(response);
    }
    for (size_t i = 0; i < response->n_events && !pass->is_over; i++) {
        tell(pass, response->events[i]);
    }
    if (response->created) {
        pass->has_begun = true;
        pass->changed = pass->heard;
    } else if (response->n_events == 0 && response->header != NULL && pass->has_order &&
               response->header->revision >= pass->newest) {
        pass->is_over = true;
    }
}

static void on_time(struct timer *timer)
{
    struct pass *pass = CONTAINER_OF(timer, struct pass, timer);
    mono_ns now = env_now_mono(pass->ctl->env);
    if (!pass->has_order && pass->has_begun && now > pass->changed + patience(pass) &&
        pass->seen >= pass->known) {
        pass->is_over = true;
    } else if (now > pass->heard + pass->ctl->command_timeout_ns + FULL_PATIENCE * pass->read_ns) {
        pass->is_over = true;
        pass->error = "context deadline exceeded";
    }
    client_watcher_progress(pass->watcher);
    timer_start(pass->ctl->loop, timer, now + ASK_NS);
}

/* Tells the changes from `first` on. */
static void watch_from(struct pass *pass, int64_t first)
{
    const struct changes *changes = pass->changes;
    struct ctl *ctl = pass->ctl;
    struct client_watch_options options = {.key = changes->key,
                                           .start_revision = first,
                                           .prev_kv = changes->with_prev,
                                           .fragment = true,
                                           .created_notify = true};
    if (changes->is_prefix) {
        options.range_end = client_prefix_end(&ctl->arena, changes->key);
        options.key = changes->key.len == 0 ? SLICE("\0") : changes->key;
    }
    pass->is_over = first > pass->newest;
    pass->known = pass->known < first ? 0 : pass->known;
    pass->has_begun = false;
    pass->is_full = false;
    pass->seen = 0;
    pass->compacted = 0;
    pass->error = NULL;
    pass->heard = env_now_mono(ctl->env);
    pass->changed = pass->heard;
    pass->watcher = client_watcher_new(ctl->client, true);
    struct client_watch *watch = client_watch_start(pass->watcher, &options, on_update, pass);
    timer_init(&pass->timer, on_time);
    timer_start(ctl->loop, &pass->timer, pass->heard);
    while (!pass->is_over) {
        loop_turn(ctl->loop, true);
        if (ctl->out.len > 0) {
            ctl__flush(ctl);
        }
    }
    timer_stop(ctl->loop, &pass->timer);
    client_watch_free(&watch);
    client_watcher_free(&pass->watcher);
}

/* ---- the whole ------------------------------------------------------------------------------- */

/* The newest revision, and that of one of the keys. Also finds out whether a server answers, and
 * whether this user may read the keys. */
static int look(struct pass *pass)
{
    const Etcdserverpb__RangeResponse *page = NULL;
    struct pager pager;
    pager_init(&pager, pass->ctl, pass->changes->key, 0);
    pager.keys_only = true;
    pager.limit = 1;
    pager.is_single = !pass->changes->is_prefix;
    int code = pager_next(&pager, &page);
    if (code == CTL_OK) {
        pass->newest = pager.revision;
        pass->known = page->n_kvs > 0 ? page->kvs[0]->mod_revision : 0;
    }
    pager_fini(&pager);
    return code;
}

/* What was there at the last compaction. */
static int read_oldest(struct pass *pass, int64_t revision)
{
    const struct changes *changes = pass->changes;
    const Etcdserverpb__RangeResponse *page = NULL;
    struct pager pager;
    bool goes_on = true;
    pager_init(&pager, pass->ctl, changes->key, revision);
    pager.is_single = !changes->is_prefix;
    int code = CTL_OK;
    while (goes_on && (code = pager_next(&pager, &page)) == CTL_OK && page != NULL) {
        for (size_t i = 0; i < page->n_kvs && goes_on; i++) {
            Mvccpb__Event event = MVCCPB__EVENT__INIT;
            event.kv = page->kvs[i];
            if (event.kv->mod_revision >= changes->since) {
                goes_on = changes->tell(changes->ctx, &event);
            }
        }
        ctl__flush(pass->ctl);
    }
    pager_fini(&pager);
    pass->is_over = !goes_on;
    return code;
}

int changes_read(struct ctl *ctl, const struct changes *changes)
{
    struct pass pass = {.ctl = ctl, .changes = changes};
    int code = look(&pass);
    if (code != CTL_OK) {
        return code;
    }
    ask_server(&pass);
    watch_from(&pass, changes->since > 0 ? changes->since : 1);
    if (pass.compacted > 0 && !pass.has_told) {
        int64_t compacted = pass.compacted;
        code = read_oldest(&pass, compacted);
        if (code != CTL_OK || pass.is_over) {
            return code;
        }
        watch_from(&pass, compacted + 1);
    }
    if (pass.compacted > 0) {
        return ctl__fail(ctl, CTL_ERROR,
                         "the history was compacted while it was read: run the command again");
    }
    return pass.error == NULL ? CTL_OK : ctl__fail_text(ctl, CTL_ERROR, slice_str(pass.error));
}
