#include "programs/common/pager.h"

#include "client/client_rpc.h"
#include "client/paging.h"
#include "codec/proto/pb.h"
#include "programs/common/read_source.h"

/* Larger pages are asked for again with fewer keys. */
#define ANSWER_BYTES_MAX ((size_t)32 * 1024 * 1024)

int pager_open(struct ctl *ctl, const struct command_call *call)
{
    int code = ctl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    if (ctl->options.reply_max == 0) {
        ctl->options.reply_max = ANSWER_BYTES_MAX;
    }
    ctl->options.log = NULL; /* it would tell of each page that is asked for again */
    return ctl__connect(ctl);
}

void pager_init(struct pager *pager, struct ctl *ctl, struct slice prefix, int64_t revision)
{
    *pager = (struct pager){.ctl = ctl, .revision = revision, .limit = PAGING_KEYS_FIRST};
    arena_init(&pager->arena);
    buf_append_slice(&pager->from, prefix.len == 0 ? SLICE("\0") : prefix);
    buf_append_slice(&pager->end, client_prefix_end(&pager->arena, prefix));
}

void pager_fini(struct pager *pager)
{
    arena_fini(&pager->arena);
    buf_fini(&pager->from);
    buf_fini(&pager->end);
}

/* Asks for a page, and for a smaller one if it is too large. */
static int ask(struct pager *pager, const Etcdserverpb__RangeResponse **out)
{
    struct ctl *ctl = pager->ctl;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_RANGE, .request = &request, .arena = &pager->arena};
    request.key = pb_binary(buf_slice(&pager->from));
    request.range_end = pb_binary(pager->is_single ? SLICE_EMPTY : buf_slice(&pager->end));
    request.revision = pager->revision;
    request.keys_only = pager->keys_only;
    for (;;) {
        arena_reset(&pager->arena);
        request.limit = pager->limit;
        rpc.deadline = ctl__deadline(ctl);
        if (ctl__call(ctl, ctl->client, &rpc)) {
            *out = rpc.reply;
            return CTL_OK;
        }
        if (rpc.status != GRPC_RESOURCE_EXHAUSTED || pager->limit == 1) {
            pager->error = rpc.error;
            return pager->is_silent ? CTL_ERROR : read_source_fail(ctl, rpc.error);
        }
        pager->limit = paging_smaller_limit(pager->limit);
    }
}

int pager_next(struct pager *pager, const Etcdserverpb__RangeResponse **out)
{
    const Etcdserverpb__RangeResponse *page = NULL;
    *out = NULL;
    if (pager->is_over) {
        return CTL_OK;
    }
    int code = ask(pager, &page);
    if (code != CTL_OK) {
        return code;
    }
    if (pager->revision == 0 && page->header != NULL) {
        pager->revision = page->header->revision;
    }
    pager->is_over = !page->more || page->n_kvs == 0;
    pager->left = page->count > (int64_t)page->n_kvs ? (uint64_t)page->count - page->n_kvs : 0;
    if (!pager->is_over) {
        buf_reset(&pager->from);
        buf_append_slice(&pager->from, pb_bytes(page->kvs[page->n_kvs - 1]->key));
        buf_append_byte(&pager->from, 0); /* the key that follows directly */
        pager->limit = paging_next_limit(page);
    }
    *out = page;
    return CTL_OK;
}
