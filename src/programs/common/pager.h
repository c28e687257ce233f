/* Reads the keys of a prefix at one revision, page by page. It is a blocking wrapper of client/range_pager.h.
 *
 *   struct pager pager;
 *   pager_init(&pager, ctl, prefix, 0);
 *   while ((code = pager_next(&pager, &page)) == CTL_OK && page != NULL) { ... }
 *   pager_fini(&pager);
 *
 * Ownership: a page is valid until the next call of pager_next().
 * Threads:   loop thread only.
 * Failure:   an exit code, after the error has been printed. */
#ifndef CTL_PAGER_H
#define CTL_PAGER_H

#include "client/range_pager.h"
#include "programs/common/ctl.h"

struct pager {
    struct range_pager range;
    const char *error; /* the cause, after pager_next() has failed */
    bool is_silent;    /* The caller prints the error. */
    /* Private. */
    struct ctl *ctl;
    struct arena arena; /* holds the current page */
};

/* Replaces ctl__open() for commands that use a pager. It limits the size of a response, unless --max-recv-bytes is
 * set. */
int pager_open(struct ctl *ctl, const struct command_call *call);

void pager_init(struct pager *pager, struct ctl *ctl, struct slice prefix, int64_t revision);
/* Reads the next page into *out, which is NULL after the last page. Only the first page can be empty. */
int pager_next(struct pager *pager, const Etcdserverpb__RangeResponse **out);
void pager_fini(struct pager *pager);

#endif
