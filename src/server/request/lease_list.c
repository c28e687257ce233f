/* Long responses about leases, gathered in steps (server/request/read_queue.c): the list of all, by
 * deadline, which is sorted and encoded on the pool when it is long; and the keys of one.
 *
 * A lease that is there all the while is listed once; one that comes or goes meanwhile may be. So
 * with keys.
 *
 * An operator needs both to end a leak of leases. So one such request at a time, the assured one, continues while memory
 * is short. It takes at most 32 bytes per lease, a quarter of what the lease takes, or a share of the limit for keys. */
#include "server/request/requests_priv.h"

#include "codec/proto/pbwire.h"
#include "net/server/admission.h"

#include <stdlib.h>

/* A shorter list is sorted on the loop. */
#define SORT_ON_LOOP_MAX 1024
/* Units of a lease or a key. */
#define ITEM_UNITS ((uint64_t)2)

/* Returns false if the request has to wait for the assured one. One that has gathered something already cannot wait,
 * because it holds memory; it is refused if memory is short. */
static bool may_gather(struct server *server, struct server_request *request, bool has_gathered)
{
    struct requests *requests = server->requests;
    if (requests->assured_list == NULL) {
        requests->assured_list = request;
    }
    bool is_assured = requests->assured_list == request;
    bool must_wait = !is_assured && !has_gathered && admission_is_short(server->options.admission);
    request->assured_len = is_assured || must_wait ? UINT32_MAX : 0;
    return !must_wait;
}

static void end_gathering(struct server *server, const struct server_request *request)
{
    if (server->requests->assured_list == request) {
        server->requests->assured_list = NULL;
    }
}

struct item {
    uint64_t deadline;
    lease_id id;
};

struct lease_list {
    struct server_read read;
    struct server *server;
    struct server_request *request;
    struct reply_header header;
    const struct lessor *lessor; /* only to notice that a snapshot has replaced it */
    struct identity who;
    bool is_stale;      /* the token was too old from the start */
    bool needs_permit;  /* in this step */
    enum status status; /* the first refusal */
    struct item *items;
    size_t count;
    size_t cap;
    size_t part; /* the next to be gathered */
    struct job job;
};

static void add(void *ctx, lease_id id, uint64_t deadline)
{
    struct lease_list *list = ctx;
    if (list->needs_permit && list->status == STATUS_OK) {
        list->status = permit_lease_keys(list->server->machine, &list->who, id);
    }
    *ARRAY_PUSH(list->items, list->count, list->cap) =
        (struct item){.deadline = deadline, .id = id};
}

static int by_deadline(const void *a, const void *b)
{
    const struct item *left = a;
    const struct item *right = b;
    work_count(1);
    if (left->deadline != right->deadline) {
        return left->deadline < right->deadline ? -1 : 1;
    }
    return THREE_WAY(left->id, right->id);
}

/* An id is never 0, so its field is never omitted. */
static size_t item_len(const struct item *item)
{
    return pbwire_uint_size(1, (uint64_t)item->id);
}

/* Runs on the loop or on the pool: it touches nothing but the list and the request's arena. */
static void make_reply(struct lease_list *list)
{
    if (list->count > 0) {
        qsort(list->items, list->count, sizeof(list->items[0]), by_deadline);
    }
    size_t header_len = reply_header_len(&list->header);
    size_t len = pbwire_bytes_size(1, header_len);
    for (size_t i = 0; i < list->count; i++) {
        len += pbwire_bytes_size(2, item_len(&list->items[i]));
    }
    uint8_t *reply = arena_alloc(list->request->arena, len);
    uint8_t *at = reply_write_header(reply, 1, &list->header, header_len);
    for (size_t i = 0; i < list->count; i++) {
        at = pbwire_put_head(at, 2, item_len(&list->items[i]));
        at = pbwire_put_uint(at, 1, (uint64_t)list->items[i].id);
    }
    ASSERT(at == reply + len);
    list->request->reply = slice_of(reply, len);
}

static void drop_list(struct server_read *read)
{
    struct lease_list *list = CONTAINER_OF(read, struct lease_list, read);
    end_gathering(list->server, list->request);
    mem_free(list->items);
}

static void run(struct job *job)
{
    make_reply(CONTAINER_OF(job, struct lease_list, job));
}

static void done(struct job *job)
{
    struct lease_list *list = CONTAINER_OF(job, struct lease_list, job);
    ASSERT(list->server->working > 0);
    list->server->working--;
    drop_list(&list->read);
    server__finish(list->server, list->request, STATUS_OK);
}

static bool step_list(struct server *server, struct server_request *request, uint64_t *budget)
{
    struct lease_list *list = CONTAINER_OF(request->read, struct lease_list, read);
    struct machine *machine = server->machine;
    if (list->lessor != machine->lessor) { /* its parts hold other leases */
        list->lessor = machine->lessor;
        list->part = 0;
        list->count = 0;
    }
    if (!may_gather(server, request, list->count > 0)) {
        *budget = 0;
        return false;
    }
    if (!list->is_stale) { /* A token does not become too old in the middle of a request. */
        list->who.auth_revision = auth_revision(machine->auth);
    }
    list->needs_permit = !list->who.is_member && permit_admin(machine, &list->who) != STATUS_OK;
    if (list->needs_permit && machine->entry.is_in_progress) {
        *budget = 0; /* The permission depends on the leases' keys, which are half changed. */
        return false;
    }
    if (list->part == 0) {
        list->header = apply_header(machine->apply);
    }
    for (; list->part < LEASE_PARTS && list->status == STATUS_OK; list->part++) {
        if (*budget == 0) {
            return false;
        }
        size_t before = list->count;
        struct server_meter meter = server__meter_begin(budget);
        lessor_each(machine->lessor, list->part, add, list);
        budget_spend(budget, (list->count - before) * ITEM_UNITS);
        server__meter_end(&meter);
    }
    return true;
}

static void answer_list(struct server *server, struct server_request *request,
                        struct server_read *read)
{
    struct lease_list *list = CONTAINER_OF(read, struct lease_list, read);
    if (list->status == STATUS_OK && list->count > SORT_ON_LOOP_MAX) {
        server__move(server, request, REQUEST_WORKING);
        server->working++;
        executor_submit(env_pool(server->options.env, POOL_CODEC), &list->job);
        return;
    }
    if (list->status == STATUS_OK) {
        make_reply(list);
    }
    drop_list(read);
    server__finish(server, request, list->status);
}

void server__lease_list(struct server *server, struct server_request *request)
{
    struct lease_list *list = ARENA_NEW(request->arena, struct lease_list);
    list->read = (struct server_read){step_list, answer_list, drop_list};
    list->server = server;
    list->request = request;
    list->who = request->who;
    list->is_stale = request->who.auth_revision < auth_revision(server->machine->auth);
    list->job = (struct job){.run = run, .done = done};
    server__queue_read(server, request, &list->read);
}

/* ---- the keys of one ------------------------------------------------------------------------- */

struct lease_keys {
    struct server_read read;
    struct server *server;
    struct server_request *request;
    struct buf body;  /* the fields of the keys */
    struct buf last;  /* the key after which to go on */
    uint64_t *budget; /* of this step */
    struct machine *machine;
    const struct identity *who; /* NULL: it may read all keys. */
    enum status status;
};

static bool add_key(void *ctx, struct slice key)
{
    struct lease_keys *keys = ctx;
    if (keys->who != NULL) { /* The key may have been attached since the request was authorized. */
        keys->status = permit_keys_recheck(keys->machine, keys->who, AUTH_READ, key, SLICE_EMPTY);
    }
    if (keys->status != STATUS_OK) {
        return false;
    }
    reply_put_bytes(&keys->body, 5, key);
    buf_reset(&keys->last);
    buf_append_slice(&keys->last, key);
    budget_spend(keys->budget, ITEM_UNITS + key.len / RANGE_UNIT_BYTES);
    return *keys->budget > 0;
}

static bool step_keys(struct server *server, struct server_request *request, uint64_t *budget)
{
    struct lease_keys *keys = CONTAINER_OF(request->read, struct lease_keys, read);
    const Etcdserverpb__LeaseTimeToLiveRequest *message = request->message;
    const struct machine *machine = server->machine;
    if (!may_gather(server, request, keys->body.len > 0)) {
        *budget = 0;
        return false;
    }
    /* Nobody is to see half of a change of its keys, or of the permissions. */
    if (machine->entry.is_in_progress && (machine->entry.deleted_role != NULL ||
                                          lessor_keys_are_changing(machine->lessor, message->id))) {
        *budget = 0;
        return false;
    }
    keys->budget = budget;
    lessor_keys(server->machine->lessor, message->id, buf_slice(&keys->last), add_key, keys);
    if (keys->body.len > server->memory.share) {
        request->assured_len = 0;
    }
    return *budget > 0;
}

static void drop_keys(struct server_read *read)
{
    struct lease_keys *keys = CONTAINER_OF(read, struct lease_keys, read);
    end_gathering(keys->server, keys->request);
    buf_fini(&keys->body);
    buf_fini(&keys->last);
}

/* The times are those of the end; a lease that is gone by then has none and no keys. */
static void answer_keys(struct server *server, struct server_request *request,
                        struct server_read *read)
{
    const struct lease_keys *keys = CONTAINER_OF(read, struct lease_keys, read);
    const Etcdserverpb__LeaseTimeToLiveRequest *message = request->message;
    struct reply_header header = apply_header(server->machine->apply);
    struct lease_info info;
    struct buf head = {0};
    if (keys->status != STATUS_OK) {
        drop_keys(read);
        server__finish(server, request, keys->status);
        return;
    }
    bool exists = lessor_get(server->machine->lessor, message->id, &info);
    reply_put_header(&head, 1, &header);
    reply_put_uint(&head, 2, (uint64_t)message->id);
    reply_put_uint(&head, 3,
                   exists ? (uint64_t)lessor_remaining_s(server->machine->lessor, &info)
                          : (uint64_t)-1);
    if (exists) {
        reply_put_uint(&head, 4, (uint64_t)info.ttl);
    }
    size_t body_len = exists ? keys->body.len : 0;
    uint8_t *reply = arena_alloc(request->arena, head.len + body_len);
    memcpy(reply, head.data, head.len);
    if (body_len > 0) {
        memcpy(reply + head.len, keys->body.data, body_len);
        work_count_bytes(body_len);
    }
    request->reply = slice_of(reply, head.len + body_len);
    buf_fini(&head);
    drop_keys(read);
    server__finish(server, request, STATUS_OK);
}

void server__lease_keys(struct server *server, struct server_request *request)
{
    struct lease_keys *keys = ARENA_NEW(request->arena, struct lease_keys);
    keys->read = (struct server_read){step_keys, answer_keys, drop_keys};
    keys->server = server;
    keys->request = request;
    keys->machine = server->machine;
    keys->who = request->is_forwarded || request->who.is_member ? NULL : &request->who;
    server__cancel_lease_forward(request);
    request->question = NULL;
    server__queue_read(server, request, &keys->read);
}
