#include "net/server/http_use.h"

#include "net/server/http_priv.h"

void http_use_next(struct http_use *use)
{
    const struct http_counts *all = &use->all;
    const struct http_counts *before = &use->before;
    use->recent = (struct http_counts){
        .requests = all->requests - before->requests,
        .reads = all->reads - before->reads,
        .writes = all->writes - before->writes,
        .bytes_in = all->bytes_in - before->bytes_in,
        .bytes_out = all->bytes_out - before->bytes_out,
    };
    use->before = use->all;
}

void http_server_each_use(const struct http_server *server, http_use_fn *fn, void *ctx)
{
    LIST_FOR_EACH (&server->conns, link) {
        struct http_conn *conn = CONTAINER_OF(link, struct http_conn, link);
        conn->use.all.bytes_in = conn->stream.bytes_in;
        conn->use.all.bytes_out = conn->stream.bytes_out;
        fn(ctx, &conn->use);
    }
}

bool http_use_common_name(const struct http_use *use, struct buf *out)
{
    const struct http_conn *conn = CONTAINER_OF_CONST(use, struct http_conn, use);
    buf_append_slice(out, conn->origin->common_name);
    return conn->origin->common_name.len > 0;
}
