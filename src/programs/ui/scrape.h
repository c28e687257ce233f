/* GET /ui/metrics?endpoint=URL: returns a member's /metrics.
 *
 * Only endpoints that were given or that members advertise are contacted, and no redirect is followed, so that a web
 * page cannot make this program send requests to other servers.
 *
 * Threads: loop thread only. */
#ifndef UI_SCRAPE_H
#define UI_SCRAPE_H

#include "programs/ui/ui_priv.h"

void ui_scrape_serve(struct ui *ui, struct http_request *request);

#endif
