#include "programs/common/pager.h"

#include "client/client_rpc.h"
#include "programs/common/read_source.h"

/* A larger page is requested again with fewer keys. */
#define RESPONSE_BYTES_MAX ((size_t)32 * 1024 * 1024)

int pager_open(struct ctl *ctl, const struct command_call *call)
{
    int code = ctl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    if (ctl->options.reply_max == 0) {
        ctl->options.reply_max = RESPONSE_BYTES_MAX;
    }
    ctl->options.log = NULL; /* the client would log each oversized page as a failure */
    return ctl__connect(ctl);
}

void pager_init(struct pager *pager, struct ctl *ctl, struct slice prefix, int64_t revision)
{
    *pager = (struct pager){.ctl = ctl};
    arena_init(&pager->arena);
    range_pager_init(&pager->range, prefix, client_prefix_end(&pager->arena, prefix), revision);
}

void pager_fini(struct pager *pager)
{
    arena_fini(&pager->arena);
    range_pager_fini(&pager->range);
}

int pager_next(struct pager *pager, const Etcdserverpb__RangeResponse **out)
{
    struct ctl *ctl = pager->ctl;
    *out = NULL;
    while (pager->range.has_more && *out == NULL) {
        Etcdserverpb__RangeRequest request = range_pager_request(&pager->range);
        struct ctl_rpc rpc = {.method = METHOD_RANGE,
                              .request = &request,
                              .deadline = ctl__deadline(ctl),
                              .arena = &pager->arena};
        arena_reset(&pager->arena);
        if (ctl__call(ctl, ctl->client, &rpc)) {
            range_pager_advance(&pager->range, rpc.reply);
            *out = rpc.reply;
        } else if (!range_pager_shrink(&pager->range, rpc.status, rpc.error)) {
            pager->error = rpc.error;
            return pager->is_silent ? CTL_ERROR : read_source_fail(ctl, rpc.error);
        }
    }
    return CTL_OK;
}
