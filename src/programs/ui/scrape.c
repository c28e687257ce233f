#include "programs/ui/scrape.h"

#include "net/client/http_client.h"
#include "programs/ui/members.h"

#define CONNECT_NS (2 * NS_PER_SEC)
#define SILENCE_NS (5 * NS_PER_SEC)
#define TOTAL_NS (30 * NS_PER_SEC)

struct ui_scraper {
    struct ui *ui;
    struct http_client *client;
    struct tls *tls;
};

/* Lives in its request's arena. */
struct scrape {
    struct ui *ui;
    struct http_request *request;
    struct http_call *call; /* NULL: it has ended */
    bool has_begun;         /* the answer to the browser */
};

static void on_browser(struct http_request *request, bool gone, void *ctx)
{
    struct scrape *scrape = ctx;
    if (!gone) {
        http_call_pause(scrape->call, false);
        return;
    }
    http_call_cancel(&scrape->call);
    if (scrape->has_begun) {
        http_reply_end(request);
    } else {
        http_reply_error(request, 499, "");
    }
}

static void on_head(struct http_call *call, unsigned status, void *ctx)
{
    struct scrape *scrape = ctx;
    const struct http_field type = {SLICE("Content-Type"), SLICE("text/plain; charset=utf-8")};
    if (status == 200) {
        scrape->has_begun = true;
        ui__reply_begin(scrape->ui, scrape->request, 200, &type, 1, on_browser, scrape);
        return;
    }
    http_call_cancel(&scrape->call);
    gateway_refuse(&scrape->ui->gateway, scrape->request, GRPC_UNAVAILABLE,
                   arena_printf(http_arena(scrape->request),
                                "the member returned HTTP status %u for /metrics", status));
    UNUSED(call);
}

static void on_body(struct http_call *call, struct slice bytes, void *ctx)
{
    const struct scrape *scrape = ctx;
    http_reply_write(scrape->request, bytes);
    if (!http_reply_writable(scrape->request)) {
        http_call_pause(call, true);
    }
}

static void on_end(struct http_call *call, enum err err, const char *why, void *ctx)
{
    struct scrape *scrape = ctx;
    UNUSED(call);
    scrape->call = NULL;
    if (!scrape->has_begun) {
        gateway_refuse(&scrape->ui->gateway, scrape->request, GRPC_UNAVAILABLE, why);
    } else if (err == ERR_OK) {
        http_reply_end(scrape->request);
    } else {
        http_reply_abort(scrape->request);
    }
}

static const struct http_call_handler handler = {.head = on_head, .body = on_body, .end = on_end};

void ui_scraper_serve(struct ui_scraper *scraper, struct http_request *request)
{
    struct ui *ui = scraper->ui;
    struct slice endpoint;
    if (!http_query_get(http_query(request), "endpoint", 0, http_arena(request), &endpoint) ||
        !ui_members_know(ui->members, endpoint)) {
        gateway_refuse(
            &ui->gateway, request, GRPC_PERMISSION_DENIED,
            "the endpoint does not belong to a member of this cluster; /ui/members lists them");
        return;
    }
    struct scrape *scrape = ARENA_NEW(http_arena(request), struct scrape);
    const struct http_call_options options = {
        .url = endpoint_url(http_arena(request), endpoint, ui->options.cluster.wants_tls),
        .method = "GET",
        .path = "/metrics",
        .connect_ns = CONNECT_NS,
        .silence_ns = SILENCE_NS,
        .total_ns = TOTAL_NS,
        .handler = &handler,
        .ctx = scrape,
    };
    scrape->ui = ui;
    scrape->request = request;
    http_on_gone(request, on_browser, scrape);
    scrape->call = http_call_start(scraper->client, &options);
}

FALLIBLE ui_scraper_new(struct ui *ui, struct ui_scraper **out, struct errbuf *why)
{
    struct tls *tls = NULL;
    TRY(tls_new(ui->options.env, ui->options.loop, &ui->options.cluster.tls, &tls, why));
    struct ui_scraper *scraper = NEW(struct ui_scraper);
    scraper->ui = ui;
    scraper->tls = tls;
    scraper->client = http_client_new(ui->options.env, ui->options.loop);
    http_client_use_tls(scraper->client, tls);
    *out = scraper;
    return ERR_OK;
}

void ui_scraper_free(struct ui_scraper **scraper)
{
    if (*scraper != NULL) {
        http_client_free(&(*scraper)->client);
        tls_destroy(&(*scraper)->tls);
        mem_free(*scraper);
        *scraper = NULL;
    }
}
