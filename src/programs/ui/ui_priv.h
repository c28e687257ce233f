/* Shared inside src/programs/ui. */
#ifndef UI_UI_PRIV_H
#define UI_UI_PRIV_H

#include "net/json_gateway/gateway.h"
#include "programs/ui/guard.h"
#include "programs/ui/methods.h"
#include "programs/ui/ui.h"

/* The cause and the next step follow this. page/api.js adds no advice of its own. */
#define UI_NO_MEMBER "no member is available"

/* Larger responses of the cluster are rejected with the advice to request fewer keys, unless --max-recv-bytes allows
 * them. Converting a response to JSON takes several times its size in memory. */
#define UI_REPLY_MAX ((size_t)16 * 1024 * 1024)
#define UI_CONNECTIONS_MAX 64
#define UI_CALLS_MAX 64 /* concurrent calls to the cluster */

struct ui {
    struct ui_options options;
    struct arena arena; /* freed with the ui */
    struct client *client;
    struct http_server *server;
    struct tls *tls;        /* for the browser; NULL: no TLS */
    struct buf common_name; /* of the certificate for the cluster, or empty */
    struct gateway_host gateway;
    struct guard guard;
    const char *address;
    struct ui_services *services;
    struct ui_members *members;
    struct ui_search *search;
    struct ui_undo *undo;
};

/* ui.c: http_reply() and http_reply_begin() with the headers that every response has. */
void ui__reply(void *ui, struct http_request *request, unsigned status,
               const struct http_field *fields, size_t count, struct slice body);
void ui__reply_begin(void *ui, struct http_request *request, unsigned status,
                     const struct http_field *fields, size_t count, http_event_fn *on_event,
                     void *ctx);
void ui__reply_json(struct ui *ui, struct http_request *request, struct slice json);

/* forward.c: registers the services that are forwarded to the cluster, and serves a gateway request for one. */
void ui__add_services(struct ui *ui);
void ui__call(struct ui *ui, struct http_request *request);

#endif
