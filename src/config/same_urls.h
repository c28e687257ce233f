/* Do two lists of URLs lead to the same places?
 *
 * "http://m1:2380" and "http://10.0.0.1:2380" do when the resolver says that m1 has that address, and
 * so do "[::1]" and "[0::1]". A host with several addresses fits by any of them.
 *
 * Compatibility: etcd asks the resolver only when the texts differ, and for up to 30 s in all, because a
 * container may start before its name is known (netutil.URLStringsEqual). It compares first addresses alone,
 * and takes "localhost" for an address.
 *
 * Threads: any; may take as long as the resolver waits. */
#ifndef CONFIG_SAME_URLS_H
#define CONFIG_SAME_URLS_H

#include "base/log.h"
#include "base/text/url.h"

struct resolver;

#define SAME_URLS_PATIENCE_S 30

/* What several comparisons share. */
struct same_urls {
    struct arena *arena;             /* for addresses and reasons */
    const struct resolver *resolver; /* NULL: URLs are compared as texts */
    const struct log *log;           /* is told of names that cannot be resolved; may be NULL */
    unsigned patience_s;             /* SAME_URLS_PATIENCE_S; counted down */
};

/* NULL: they do; else why not, in netutil's words. */
const char *same_urls_differ(struct same_urls *same, const struct url_list *a,
                             const struct url_list *b);
/* As texts, without the resolver. */
bool same_urls_texts(const struct url_list *a, const struct url_list *b);

#endif
