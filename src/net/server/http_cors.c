#include "net/server/http_cors.h"

/* Returns true if `origin` is in the list, as it is or with its default port: a listed HTTP origin always has a
 * port, but a browser omits the default one. */
static bool is_listed(struct http_cors cors, struct slice origin)
{
    const char *default_port = slice_starts(origin, SLICE("https:")) ? ":443" : ":80";
    for (size_t i = 0; i < cors.count; i++) {
        struct slice listed = slice_str(cors.origins[i]);
        if (slice_eq(origin, listed) ||
            (slice_starts(listed, origin) &&
             slice_eq_str(slice_skip(listed, origin.len), default_port))) {
            return true;
        }
    }
    return false;
}

/* Returns "*", the request's origin if it is listed, or an empty slice. */
static struct slice allowed_origin(struct http_cors cors, const struct http_request *request)
{
    struct slice origin = SLICE("*");
    return is_listed(cors, origin) ||
                   (http_header(request, "Origin", &origin) && is_listed(cors, origin))
               ? origin
               : SLICE_EMPTY;
}

/* Returns true for a WebSocket handshake that does not come from a browser. It is exempt, because many libraries
 * send an arbitrary Origin. A web page cannot pose as one: every browser's User-Agent begins with "Mozilla/" in a
 * handshake, and a page can neither change that nor add Upgrade to another request. */
static bool is_websocket_library(const struct http_request *request)
{
    struct slice value;
    return http_header(request, "Upgrade", &value) &&
           !(http_header(request, "User-Agent", &value) && slice_starts(value, SLICE("Mozilla/")));
}

bool http_cors_refuse(struct http_cors cors, struct http_request *request)
{
    struct slice origin;
    if (!http_header(request, "Origin", &origin) || allowed_origin(cors, request).len > 0 ||
        is_websocket_library(request)) {
        return false;
    }
    http_reply_error(request, 403,
                     "Requests from web pages are refused. To allow this page, add its origin to "
                     "--cors.");
    return true;
}

size_t http_cors_fields(struct http_cors cors, const struct http_request *request,
                        struct http_field *out)
{
    struct slice origin = allowed_origin(cors, request);
    if (origin.len == 0) {
        return 0;
    }
    out[0] = (struct http_field){SLICE("Access-Control-Allow-Headers"),
                                 SLICE("accept, content-type, authorization")};
    out[1] = (struct http_field){SLICE("Access-Control-Allow-Methods"),
                                 SLICE("POST, GET, OPTIONS, PUT, DELETE")};
    out[2] = (struct http_field){SLICE("Access-Control-Allow-Origin"), origin};
    return HTTP_CORS_FIELDS_MAX;
}
