/* Cross-origin requests: which web pages may use a listener.
 *
 * A browser sends some requests of a page without a preflight, such as a POST of plain text or a WebSocket
 * handshake. Response headers would only hide the result, so the request itself is refused. A listener serves no
 * pages, so its own origin gets no exemption, which a page could obtain by DNS rebinding.
 *
 * Threads: loop thread only. */
#ifndef NET_HTTP_CORS_H
#define NET_HTTP_CORS_H

#include "net/server/http.h"

#define HTTP_CORS_FIELDS_MAX 3

struct http_cors {
    const char *const *origins; /* "*" allows all */
    size_t count;
};

/* Responds with 403 and returns true if the request comes from a page whose origin is not allowed. */
bool http_cors_refuse(struct http_cors cors, struct http_request *request);
/* Stores the headers that let an allowed page read the response, and returns their number. */
size_t http_cors_fields(struct http_cors cors, const struct http_request *request,
                        struct http_field *out);

#endif
