/* The members behind a v2 proxy: their client URLs, asked for again and again, and which of them are left out
 * because they did not answer.
 *
 * The members are asked for at their peer URLs, /members. What they say is kept in <dir>/cluster, as
 * {"PeerURLs":["http://..."]}, so that a proxy that starts again finds a cluster whose members have changed since.
 *
 * Threads: loop thread only.
 * Source:  etcd 3.4, etcdmain/etcd.go (startProxy) and proxy/httpproxy/director.go. */
#ifndef PROXY_V2_MEMBERS_H
#define PROXY_V2_MEMBERS_H

#include "base/log.h"
#include "base/mem.h"
#include "env/loop.h"
#include "net/tls/tls.h"

struct v2_members_options {
    struct env *env;
    struct loop *loop;
    struct log log;
    struct tls *tls;              /* to peer URLs; borrowed; may be NULL */
    const char *dir;              /* "<data-dir>/proxy": is made */
    const char *const *peer_urls; /* to begin with, when `dir` knows none; copied */
    size_t peer_url_count;
    uint64_t failure_wait_ns; /* how long a member is left out */
    uint64_t refresh_ns;      /* from one question to the next */
    void (*found)(
        void *ctx); /* once, when the first question is over: perhaps nobody has answered */
    void *ctx;
};

struct v2_members;
/* Whether `dir` knows a cluster already, and neither flags nor discovery are needed. */
bool v2_members_is_known(struct disk *disk, const char *dir);
/* ERR_*: the directory cannot be made, or its file cannot be read. */
FALLIBLE v2_members_open(const struct v2_members_options *options, struct v2_members **out,
                         struct errbuf *why);
void v2_members_close(struct v2_members **members); /* NULLs; safe on NULL */

/* The client URLs to try, in this order; in the arena. */
size_t v2_members_urls(const struct v2_members *members, struct arena *arena,
                       const char *const **out);
void v2_members_failed(struct v2_members *members, const char *url);

#endif
