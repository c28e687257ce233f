/* GET /ui/metrics?endpoint=URL: what a member serves as /metrics, passed on as it comes.
 *
 * Only endpoints that were given or that members advertise are asked, and no redirect is followed:
 * a page must not make this program ask other servers.
 *
 * Threads: loop thread only. */
#ifndef UI_SCRAPE_H
#define UI_SCRAPE_H

#include "programs/ui/ui_priv.h"

/* ERR_INVALID, or what reading the certificates failed with. */
FALLIBLE ui_scraper_new(struct ui *ui, struct ui_scraper **out, struct errbuf *why);
void ui_scraper_free(struct ui_scraper **scraper); /* no request is left; safe on NULL */

void ui_scraper_serve(struct ui_scraper *scraper, struct http_request *request);

#endif
