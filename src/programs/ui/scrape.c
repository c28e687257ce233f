#include "programs/ui/scrape.h"

#include "programs/diagnosis/fetch.h"
#include "programs/ui/members.h"

#define TIMEOUT_NS (30 * NS_PER_SEC)

/* A scrape in progress, allocated in its request's arena. */
struct scrape {
    struct ui *ui;
    struct http_request *request;
    struct fetch fetch;
};

/* Cancels the scrape, and ends the request with nginx's status for a client that has disconnected. */
static void on_browser_gone(struct http_request *request, bool, void *ctx)
{
    struct scrape *scrape = ctx;
    fetch_fini(&scrape->fetch);
    http_reply_error(request, 499, "");
}

static void on_metrics(struct fetch *fetch)
{
    const struct scrape *scrape = fetch->ctx;
    const struct http_field type = {SLICE("Content-Type"), SLICE("text/plain; charset=utf-8")};
    /* Take the buffer first: responding frees the arena that holds `fetch`. */
    struct buf body = fetch->body;
    if (fetch->why.text[0] == 0) {
        ui__reply(scrape->ui, scrape->request, 200, &type, 1, buf_slice(&body));
    } else {
        gateway_refuse(&scrape->ui->gateway, scrape->request, GRPC_UNAVAILABLE, fetch->why.text);
    }
    buf_fini(&body);
}

void ui_scrape_serve(struct ui *ui, struct http_request *request)
{
    const struct surveyor *surveyor = ui_members_surveyor(ui->members);
    struct arena *arena = http_arena(request);
    struct slice endpoint;
    if (!http_query_get(http_query(request), "endpoint", 0, arena, &endpoint) ||
        !surveyor_knows(surveyor, endpoint)) {
        gateway_refuse(
            &ui->gateway, request, GRPC_PERMISSION_DENIED,
            "the endpoint does not belong to a member of this cluster; /ui/members lists them");
        return;
    }
    struct scrape *scrape = ARENA_NEW(arena, struct scrape);
    *scrape =
        (struct scrape){.ui = ui, .request = request, .fetch = {.done = on_metrics, .ctx = scrape}};
    http_on_gone(request, on_browser_gone, scrape);
    fetch_start(&scrape->fetch, ui->options.env, surveyor,
                arena_strndup(arena, (const char *)endpoint.data, endpoint.len), "/metrics",
                TIMEOUT_NS);
}
