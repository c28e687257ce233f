/* An operator who changes the members of the running cluster, with the requests that etcdctl sends. A
 * member whose disk is lost is removed before anything else; when faults are over, only that.
 * A missing read replica is added at any time, because some clients have no other endpoint. */
#include "clients_priv.h"

#include "codec/proto/methods.h"

#include <stdio.h>

#define CALL_NS (4 * NS_PER_SEC)
#define VOTERS_MIN 2

struct changer {
    struct clients *clients;
    struct client *client;
    struct sim_rng rng;
    struct timer timer;
    struct client_call call;
    struct buf request;
    const char *what;
};

static void change_later(struct changer *self)
{
    struct loop *loop = self->clients->loop;
    uint64_t pause = sim_rng_below(&self->rng, 1500 * NS_PER_MS);
    timer_start(loop, &self->timer, loop_now(loop) + 50 * NS_PER_MS + pause);
}

static void on_done(struct client_call *call, const struct client_result *result, struct slice)
{
    struct changer *self = call->ctx;
    world_note(self->clients->world, result->status);
    SAY(self->clients->world, "oper", "%s: %s", self->what,
        result->status == GRPC_OK ? "done" : result->error);
    change_later(self);
}

static void send(struct changer *self, const char *path, const char *what, const void *message)
{
    self->what = what;
    buf_reset(&self->request);
    pb_encode(message, &self->request);
    self->call = (struct client_call){
        .path = path,
        .request = buf_slice(&self->request),
        .deadline = loop_now(self->clients->loop) + CALL_NS,
        .done = on_done,
        .ctx = self,
    };
    client_call_start(self->client, &self->call);
}

static void add(struct changer *self, unsigned host, bool is_learner)
{
    char text[40];
    char *urls[] = {text};
    Etcdserverpb__MemberAddRequest request = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    snprintf(text, sizeof(text), "http://10.0.0.%u:2380", host + 1);
    request.peerurls = urls;
    request.n_peerurls = 1;
    request.islearner = is_learner;
    if (world_is_replica_host(self->clients->world, host)) {
        SAY(self->clients->world, "oper", "add m%u as a read replica", host + 1);
        send(self, method_path(METHOD_REPLICA_ADD), "add", &request);
        return;
    }
    SAY(self->clients->world, "oper", "add m%u%s", host + 1, is_learner ? " as a learner" : "");
    send(self, method_path(METHOD_MEMBER_ADD), "add", &request);
}

static void remove_member(struct changer *self, unsigned host)
{
    Etcdserverpb__MemberRemoveRequest request = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    request.id = self->clients->world->places[host].id;
    self->clients->world->members[host].unwanted = request.id;
    SAY(self->clients->world, "oper", "remove m%u", host + 1);
    send(self, method_path(METHOD_MEMBER_REMOVE), "remove", &request);
}

static void promote(struct changer *self, unsigned host)
{
    Etcdserverpb__MemberPromoteRequest request = ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    request.id = self->clients->world->places[host].id;
    SAY(self->clients->world, "oper", "promote m%u", host + 1);
    send(self, method_path(METHOD_MEMBER_PROMOTE), "promote", &request);
}

static void change(struct timer *timer)
{
    struct changer *self = CONTAINER_OF(timer, struct changer, timer);
    struct world *world = self->clients->world;
    unsigned hosts = world->options.hosts;
    unsigned voters = 0;
    bool is_joining = false; /* a voter has been added, and not started yet */
    for (unsigned i = 0; i < hosts; i++) {
        if (world_is_lost(world, i)) {
            remove_member(self, i);
            return;
        }
        bool is_voter = world->places[i].id != 0 && !world->places[i].is_learner;
        voters += is_voter;
        is_joining = is_joining || (is_voter && !world->places[i].is_started);
    }
    unsigned host = (unsigned)sim_rng_below(&self->rng, hosts);
    const struct place *place = &world->places[host];
    bool is_even = sim_rng_chance(&self->rng, 50);
    if (world->options.has_replica && world->places[hosts - 1].id == 0) {
        add(self, hosts - 1, true);
    } else if (world->phase != PHASE_FAULTS) {
        change_later(self);
    } else if (place->id == 0) {
        add(self, host, is_even);
    } else if (place->is_learner && sim_rng_chance(&self->rng, 80)) {
        promote(self, host);
    } else if (place->is_learner || (voters > VOTERS_MIN && (!is_joining || !place->is_started))) {
        /* Else the quorum could need one that never joins, as --strict-reconfig-check knows. */
        remove_member(self, host);
    } else {
        change_later(self);
    }
}

void members_operator_start(struct clients *clients, struct client *client)
{
    struct changer *self = NEW(struct changer);
    self->clients = clients;
    self->client = client;
    self->rng = clients_derive_rng(clients, "members");
    timer_init(&self->timer, change);
    change_later(self);
}
