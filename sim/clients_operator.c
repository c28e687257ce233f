/* An operator: when all disks are well again, takes back the alarms that a full one has raised.
 * Nothing else does; until then the cluster refuses writes. */
#include "clients_priv.h"

#include "codec/proto/methods.h"
#include "server/server.h"

#define LOOK_NS (500 * NS_PER_MS)

struct operator {
    struct clients *clients;
    struct timer timer;
    struct client_call call;
    struct buf request;
};

static void look_later(struct operator *self)
{
    struct loop *loop = self->clients->loop;
    timer_start(loop, &self->timer, loop_now(loop) + LOOK_NS);
}

/* The member in whose name an alarm stands; 0: there is none. */
static uint64_t find_alarm(struct world *world)
{
    for (unsigned i = 0; i < world->options.hosts; i++) {
        uint64_t member = 0;
        const struct server *server = world_server(&world->members[i]);
        if (server != NULL && server_alarm_count(server) > 0) {
            server_alarm_at(server, 0, &member);
            return member;
        }
    }
    return 0;
}

static void on_done(struct client_call *call, const struct client_result *result, struct slice)
{
    struct operator *self = call->ctx;
    SAY(self->clients->world, "oper", "disarmed%s%s", result->error[0] == '\0' ? "" : ": ",
        result->error);
    look_later(self);
}

static void on_look(struct timer *timer)
{
    struct operator *self = CONTAINER_OF(timer, struct operator, timer);
    struct world *world = self->clients->world;
    uint64_t member = world->phase == PHASE_FAULTS ? 0 : find_alarm(world);
    if (member == 0) {
        look_later(self);
        return;
    }
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    request.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    request.memberid = member;
    request.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    buf_reset(&self->request);
    pb_encode(&request, &self->request);
    self->call = (struct client_call){
        .path = method_path(METHOD_ALARM),
        .request = buf_slice(&self->request),
        .deadline = loop_now(self->clients->loop) + 2 * NS_PER_SEC,
        .done = on_done,
        .ctx = self,
    };
    client_call_start(self->clients->client, &self->call);
}

void operator_start(struct clients *clients)
{
    struct operator *self = NEW(struct operator);
    self->clients = clients;
    timer_init(&self->timer, on_look);
    look_later(self);
}
