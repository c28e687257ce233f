/* The members behind a v2 proxy: their client URLs, refreshed periodically, and which of them are excluded after
 * a failure.
 *
 * The member list comes from GET /members at the peer URLs. Those are saved in <dir>/cluster as
 * {"PeerURLs":["http://..."]}, so that a restarted proxy finds the cluster even after membership changes.
 *
 * Threads: loop thread only.
 *
 * Source: etcd 3.4, etcdmain/etcd.go (startProxy) and proxy/httpproxy/director.go. */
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
    const char *dir;              /* "<data-dir>/proxy"; created if it is missing */
    const char *const *peer_urls; /* initial URLs, used if `dir` has no cluster file; copied */
    size_t peer_url_count;
    uint64_t failure_wait_ns; /* how long a failed member is excluded */
    uint64_t refresh_ns;      /* member list refresh interval */
    /* Called once after the first refresh, even if no member has responded. */
    void (*found)(void *ctx);
    void *ctx;
};

struct v2_members;
/* Returns true if `dir` has a cluster file, so that neither --initial-cluster nor discovery is needed. */
bool v2_members_is_known(struct disk *disk, const char *dir);
/* Fails if the directory cannot be created, or its cluster file cannot be read. */
FALLIBLE v2_members_open(const struct v2_members_options *options, struct v2_members **out,
                         struct errbuf *why);
/* Sets the pointer to NULL, and accepts NULL. */
void v2_members_close(struct v2_members **members);

/* Returns the number of available client URLs, and in *out a copy in the arena, in the order to try them. */
size_t v2_members_urls(const struct v2_members *members, struct arena *arena,
                       const char *const **out);
void v2_members_failed(struct v2_members *members, const char *url);

#endif
