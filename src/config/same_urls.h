/* Compares two lists of URLs by the addresses that they resolve to.
 *
 * "http://m1:2380" equals "http://10.0.0.1:2380" if m1 resolves to that address, and "[::1]" equals "[0::1]". A host
 * with several addresses matches by any of them.
 *
 * Compatibility: upstream (netutil.URLStringsEqual) resolves names only if the texts differ, and retries for up to
 * 30 s in total, because a container may start before its name resolves. Unlike this module, it compares only the
 * first addresses, and treats "localhost" as an address.
 *
 * Threads: any; blocks while the resolver does. */
#ifndef CONFIG_SAME_URLS_H
#define CONFIG_SAME_URLS_H

#include "base/log.h"
#include "base/text/url.h"

struct resolver;

#define SAME_URLS_RETRY_BUDGET_S 30

/* The state that several comparisons share. */
struct same_urls {
    struct arena *arena;             /* for addresses and reasons */
    const struct resolver *resolver; /* NULL: URLs are compared as texts */
    const struct log *log;           /* for warnings about unresolvable names; may be NULL */
    unsigned retry_budget_s; /* seconds left for retries; starts at SAME_URLS_RETRY_BUDGET_S */
};

/* Returns NULL if the lists are equivalent, or else the reason, worded as in upstream's netutil. */
const char *same_urls_differ(struct same_urls *same, const struct url_list *a,
                             const struct url_list *b);
/* Returns true if the lists are equal as text, without resolving names. */
bool same_urls_equal_as_text(const struct url_list *a, const struct url_list *b);

#endif
