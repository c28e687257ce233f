/* A temporary etcd member inside the etcdctl process, so that etcdctl commands can read a backup.
 *
 * Threads: loop thread only. */
#ifndef CMD_ETCDCTL_MEMBER_H
#define CMD_ETCDCTL_MEMBER_H

#include "config/config.h"
#include "embed/embed.h"

struct own_member {
    struct loop *loop;
    struct config *config;
    struct embed *embed;
    bool is_serving;
    bool has_stopped;
};

/* The `serve` and `end_serving` callbacks of a struct terminal. `ctx` is a zero-initialized struct own_member. */
enum err own_member_serve(void *ctx, struct env *env, struct loop *loop, const char *data_dir,
                          const char *socket, struct errbuf *why);
void own_member_end(void *ctx);

#endif
