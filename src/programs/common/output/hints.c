#include "programs/common/output/hints.h"

#include "client/cause.h"
#include "programs/common/output/progress.h"
#include "programs/common/output/remedies.h"

/* The state of the clients that have the same first endpoint. */
struct hint {
    struct list link;
    const char *endpoint;
    struct buf failure; /* why the last call failed, or empty */
    struct buf waiting; /* the reason for the current wait, already printed */
};

struct hints {
    struct client_observer observer;
    struct ctl *ctl;
    struct list list;
    const struct conn_settings *settings; /* of the client that has failed last */
    bool needs_login;
    const char *remedy; /* of the last error that has one */
};

static struct hint *find_or_add_hint(struct hints *hints, const char *endpoint)
{
    LIST_FOR_EACH (&hints->list, node) {
        struct hint *hint = CONTAINER_OF(node, struct hint, link);
        if (strcmp(hint->endpoint, endpoint) == 0) {
            return hint;
        }
    }
    struct hint *hint = ARENA_NEW(&hints->ctl->arena, struct hint);
    hint->endpoint = arena_printf(&hints->ctl->arena, "%s", endpoint);
    list_init(&hint->link);
    list_add_tail(&hints->list, &hint->link);
    return hint;
}

static void print_lines(struct ctl *ctl, const char *prefix, struct slice text)
{
    while (text.len > 0) {
        struct slice line;
        text = slice_split(text, '\n', &line);
        buf_append_str(&ctl->err, prefix);
        buf_append_slice(&ctl->err, line);
        buf_append_byte(&ctl->err, '\n');
    }
    ctl__flush(ctl);
}

/* Prints a client's waits and reconnections immediately, and keeps its last failure for hints_close(). */
static void hints_on_notice(struct client_observer *observer, const struct client_notice *notice)
{
    struct hints *hints = CONTAINER_OF(observer, struct hints, observer);
    struct hint *hint = find_or_add_hint(hints, notice->endpoint);
    buf_reset(&hint->failure);
    if (notice->kind == CLIENT_NOTICE_FAILED) {
        hints->settings = notice->settings;
        buf_append_str(&hint->failure, notice->text);
        return;
    }
    buf_reset(&hint->waiting);
    if (notice->kind == CLIENT_NOTICE_WAITING) {
        buf_append_str(&hint->waiting, notice->text);
        print_lines(hints->ctl, "Waiting for ", slice_str(notice->text));
    } else if (notice->kind == CLIENT_NOTICE_RESUMED) {
        print_lines(hints->ctl, "Connected to ", slice_str(notice->text));
    }
}

void hints_open(struct ctl *ctl)
{
    if (progress_is_watched(ctl)) {
        ctl->hints = ARENA_NEW(&ctl->arena, struct hints);
        ctl->hints->observer.notify = hints_on_notice;
        ctl->hints->ctl = ctl;
        list_init(&ctl->hints->list);
        ctl->options.observer = &ctl->hints->observer;
    }
}

void hints_close(struct ctl *ctl, int code)
{
    struct hints *hints = ctl->hints;
    if (hints == NULL) {
        return;
    }
    LIST_FOR_EACH (&hints->list, node) {
        struct hint *hint = CONTAINER_OF(node, struct hint, link);
        /* Skip a failure that was already printed as the reason for a wait. */
        if (code != CTL_OK && !slice_eq(buf_slice(&hint->failure), buf_slice(&hint->waiting))) {
            print_lines(ctl, "Hint: ", buf_slice(&hint->failure));
        }
        buf_fini(&hint->failure);
        buf_fini(&hint->waiting);
    }
    if (code != CTL_OK && hints->needs_login) {
        struct buf advice = {0};
        conn_error_advise(CONN_ERROR_NEEDS_LOGIN, "", hints->settings, &advice);
        print_lines(ctl, "Hint: ", buf_slice(&advice));
        buf_fini(&advice);
    }
    if (code != CTL_OK && hints->remedy != NULL) {
        print_lines(ctl, "Hint: ", slice_str(hints->remedy));
    }
    ctl->hints = NULL;
}

void hints_note_errors(struct ctl *ctl, const char *text)
{
    if (ctl->hints != NULL) {
        const char *remedy = remedy_of(text);
        ctl->hints->remedy = remedy != NULL ? remedy : ctl->hints->remedy;
        ctl->hints->needs_login |= conn_error_of_response(text) == CONN_ERROR_NEEDS_LOGIN;
    }
}

void hints_note_client(struct ctl *ctl, const struct client *client)
{
    if (ctl->hints != NULL) {
        struct hint *hint = find_or_add_hint(ctl->hints, client_endpoint_text(client, 0));
        buf_reset(&hint->failure);
        client_explain(client, "\n", &hint->failure);
    }
}
