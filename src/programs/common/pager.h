/* Reads the keys of a prefix at one revision, page by page, so that a store of any size takes
 * little memory here and no server has to answer with all of it at once.
 *
 *   struct pager pager;
 *   pager_init(&pager, ctl, prefix, 0);
 *   while ((code = pager_next(&pager, &page)) == CTL_OK && page != NULL) { ... }
 *   pager_fini(&pager);
 *
 * Ownership: a page is valid until the next one is asked for.
 * Threads:   the loop's.
 * Failure:   an exit code, after the error has been printed. */
#ifndef CTL_PAGER_H
#define CTL_PAGER_H

#include "programs/common/ctl_priv.h"

struct pager {
    int64_t revision;  /* of all pages; 0: the newest one, known after the first page */
    uint64_t left;     /* keys behind the page */
    const char *error; /* This is the cause after pager_next() has failed. */
    /* To be set before the first page. */
    bool keys_only;
    bool is_silent; /* The caller prints the error. */
    bool is_single; /* the key alone, not those that begin with it */
    int64_t limit;  /* keys of the first page */
    /* Private. */
    struct ctl *ctl;
    struct arena arena; /* of the page */
    struct buf from;
    struct buf end;
    bool is_over;
};

/* ctl__open() for commands that read with a pager: an answer has a bound unless --max-recv-bytes
 * says otherwise. */
int pager_open(struct ctl *ctl, const struct command_call *call);

void pager_init(struct pager *pager, struct ctl *ctl, struct slice prefix, int64_t revision);
/* *out: keys, at least one but for the first page; NULL behind the last one. */
int pager_next(struct pager *pager, const Etcdserverpb__RangeResponse **out);
void pager_fini(struct pager *pager);

#endif
