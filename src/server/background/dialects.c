/* Chooses the dialects (state/dialect.h) from the releases that the other members run.
 *
 *   other members              own entries              entries that state no dialect
 *   some run upstream etcd     the oldest of those      the same
 *   else, some run 0.1 or 0.2  native                   native
 *   else                       native                   unchanged: they are older, and this member may lag
 *
 * A member that has not connected may still run upstream etcd, so it prevents a return to the native dialect.
 *
 * The log does not name the release that proposed an entry, and an upstream snapshot would drop any record of it. The
 * choice is therefore local. member/dialect keeps it for the replay of the WAL, in two little-endian words of 4 bytes:
 * `own` and `unstated`. A member that has never met upstream etcd has no such file. */
#include "server/background/duties.h"

#include "server/state_file.h"

#include <stdio.h>

/* A database names no patch release. For 3.5 and later, assume the latest. For 3.4, assume that of Debian 12, which
 * refuses the fewest entries, as most releases of 3.4 do. */
#define PATCH_LATEST (UINT32_MAX - 1)
#define PATCH_3_4 23

/* The upstream member that proposes an entry checks its reads, and its client gets that result. */
static struct dialects beside_upstream(struct version version, uint32_t patch)
{
    dialect_flags dialect = dialect_of_upstream(version, patch);
    return (struct dialects){.own = dialect,
                             .unstated = dialect & ~(dialect_flags)DIALECT_UNCHECKED_READS};
}

/* Returns true if they have changed. */
static bool set_dialects(struct server *server, struct dialects dialects)
{
    struct dialects *current = &server->machine->dialects;
    uint8_t bytes[8];
    if (dialects.own == current->own && dialects.unstated == current->unstated) {
        return false;
    }
    *current = dialects;
    put_le32(bytes, dialects.own);
    put_le32(bytes + 4, dialects.unstated);
    state_file_store(server->duties->dialect_file, slice_of(bytes, sizeof(bytes)));
    return true;
}

static bool is_older(struct peer_release a, struct peer_release b)
{
    int order = version_cmp(a.version, b.version);
    return order != 0 ? order < 0 : a.patch < b.patch;
}

static void follow_upstream(struct server *server, struct peer_release release)
{
    if (set_dialects(server, beside_upstream(release.version, release.patch))) {
        char text[2 * VERSION_TEXT];
        snprintf(text, sizeof(text), "%u.%u.%u", release.version.major, release.version.minor,
                 release.patch);
        LOG_INFO(&server->log, "applying entries by the rules of the upstream members",
                 log_str("upstream-version", text));
    }
}

static void choose_dialects(struct server *server)
{
    struct machine *machine = server->machine;
    struct dialects chosen = machine->dialects;
    struct peer_release oldest = {.family = PEER_UNIDENTIFIED};
    bool has_unidentified = false;
    bool has_0_2 = false;
    if (server->is_stopping) {
        return;
    }
    for (size_t i = 0; i < server->connected.count; i++) {
        raft_id id = server->connected.ids[i];
        struct peer_release release = peers_release(server->peers, id);
        has_unidentified |= release.family == PEER_UNIDENTIFIED && !replica_id_matches(id);
        has_0_2 |= release.family == PEER_ETCDC_0_2;
        if (release.family == PEER_UPSTREAM &&
            (oldest.family != PEER_UPSTREAM || is_older(release, oldest))) {
            oldest = release;
        }
    }
    if (oldest.family == PEER_UPSTREAM) {
        follow_upstream(server, oldest);
        return;
    }
    /* Until its publication is applied, a member replays old entries under an old membership. */
    if (chosen.own != DIALECT_NATIVE && !has_unidentified && server->has_published) {
        LOG_INFO(&server->log,
                 "no member runs upstream etcd; proposing entries by the rules of etcd.c");
        chosen.own = DIALECT_NATIVE;
        /* A member that joins from now on cannot learn the dialect of the earlier entries. */
        machine->exempt_index = machine->applied;
        snapshotter_applied(server);
    }
    if (has_0_2 && chosen.own == DIALECT_NATIVE) {
        chosen.unstated = DIALECT_NATIVE;
    }
    (void)set_dialects(server, chosen);
}

void dialects_on_peer_identified(void *ctx)
{
    choose_dialects(ctx);
}

/* Recognizes a database from a cluster with upstream members. Only those record a cluster version above 3.4, and only
 * etcd 3.4 stores an index without its term. */
static bool infer_upstream(struct backend *backend, struct dialects *out)
{
    static const struct version v3_4 = {3, 4};
    struct version version = {0};
    struct slice row;
    if (!backend_get(backend, BUCKET_CLUSTER, SLICE("clusterVersion"), &row) ||
        version_read(row, &version) != ERR_OK) {
        return false;
    }
    if (version_cmp(version, v3_4) > 0) {
        *out = beside_upstream(version, PATCH_LATEST);
        return true;
    }
    if (!backend_get(backend, BUCKET_META, SLICE("term"), &row)) {
        *out = beside_upstream(v3_4, PATCH_3_4);
        return true;
    }
    return false;
}

static void dialects_load(struct server *server)
{
    struct buf stored = {0};
    server->duties->dialect_file = server__open_state_file(server, "dialect", &stored);
    if (stored.len >= 8) {
        server->machine->dialects =
            (struct dialects){.own = get_le32(stored.data), .unstated = get_le32(stored.data + 4)};
    }
    buf_fini(&stored);
}

static void dialects_start(struct server *server)
{
    struct dialects inferred;
    if (server->machine->dialects.own == DIALECT_NATIVE &&
        infer_upstream(server->machine->backend, &inferred)) {
        (void)set_dialects(server, inferred);
    }
}

static void dialects_stop(struct server *server)
{
    state_file_stop(server->duties->dialect_file);
}

static bool dialects_are_stopped(struct server *server)
{
    return state_file_is_idle(server->duties->dialect_file);
}

static void dialects_free(struct server *server)
{
    state_file_close(&server->duties->dialect_file);
}

const struct duty dialects_duty = {.load = dialects_load,
                                   .start = dialects_start,
                                   .tick = choose_dialects,
                                   .stop = dialects_stop,
                                   .is_stopped = dialects_are_stopped,
                                   .free = dialects_free};
