#include "net/stream.h"

#include "base/mem.h"
#include "base/uninitialized.h"
#include "env/posix/posix_offload.h"
#include "net/usage.h"

#define IOV_MAX_COUNT 64
/* Reads of one socket in one turn, so that a fast sender does not keep others waiting. */
#define READS_MAX 4
/* Writes of one socket in one turn: the pause budget again. */
#define WRITES_MAX 4
/* Reading stops while the socket is blocked with so much output queued, and resumes below. */
#define THROTTLE_LEN (STREAM_OUT_MAX / 2)
/* A blocked stream checks this often whether its peer still reads. */
#define STALL_CHECK_NS (10 * NS_PER_SEC)
/* A stream is offloaded after HEAVY_COUNT heavy transfers that are less than HEAVY_GAP_NS apart, and
 * recalled after LIGHT_NS without one. Each change costs the loop a few system calls. */
#define HEAVY_COUNT 4
#define HEAVY_GAP_NS (100 * NS_PER_MS)
#define LIGHT_NS (250 * NS_PER_MS)

struct stream_offload {
    struct stream *stream;
    struct offload *io;
    struct timer timer; /* It fires every LIGHT_NS. */
    struct outq
        sending; /* These bytes precede stream->out. Unless it is empty, a write is in flight. */
    struct iov *iov; /* The write in flight, which covers the start of `sending`. */
    size_t iov_bytes;
    size_t iov_cap;
    bool wants_flush; /* Output or a shutdown waits for the write in flight. */
};

static void note_transfer(struct stream *stream, size_t len);
static void offload_if_heavy(struct stream *stream);
static void recall(struct stream *stream);

static void charge_client(const struct stream *stream)
{
    usage_charge(stream->group->loop, usage_meter_latest(stream->meter));
}

/* ---- the group ------------------------------------------------------------------------- */

static void flush_all(struct task *task);

void stream_group_bury(struct stream_group *group)
{
    for (struct list *node = list_pop(&group->dead); node != NULL; node = list_pop(&group->dead)) {
        struct stream *stream = CONTAINER_OF(node, struct stream, dirty_link);
        ASSERT(stream->is_dead);
        ASSERT(group->count > 0);
        group->count--;
        charge_client(stream);
        stream->handler->dispose(stream);
    }
}

static void bury_all(struct task *task)
{
    stream_group_bury(CONTAINER_OF(task, struct stream_group, bury));
}

void stream_group_init(struct stream_group *group, struct loop *loop)
{
    *group = (struct stream_group){.loop = loop, .read_buf = mem_alloc(STREAM_READ_LEN)};
    slab_init(&group->slabs);
    list_init(&group->dirty);
    list_init(&group->dead);
    task_init(&group->flush, flush_all);
    task_init(&group->bury, bury_all);
}

void stream_group_fini(struct stream_group *group)
{
    ASSERT(group->count == 0);
    loop_task_remove(&group->flush);
    loop_task_remove(&group->bury);
    outq_pool_fini(&group->pool);
    slab_fini(&group->slabs);
    mem_free(group->read_buf);
}

/* ---- reading --------------------------------------------------------------------------- */

uint64_t stream_queued(const struct stream *stream)
{
    return stream->out.len + (stream->offload == NULL ? 0 : stream->offload->sending.len);
}

static void update_reading(struct stream *stream)
{
    uint64_t queued = stream_queued(stream);
    bool is_exempt = stream->reads_always || (stream->is_multiplexed && stream->has_written);
    bool is_throttled =
        stream->is_blocked && (stream->has_backlog || (!is_exempt && queued >= THROTTLE_LEN));
    bool wanted = !stream->at_eof && (stream->is_shut || (!stream->is_paused && !is_throttled));
    if (wanted == stream->is_reading) {
        return;
    }
    stream->is_reading = wanted;
    if (stream->offload != NULL) {
        offload_want_read(stream->offload->io, wanted);
    } else {
        sock_want_read(stream->sock, wanted);
    }
}

static void read_failed(struct stream *stream, enum err err)
{
    if (stream->is_shut) {
        stream_kill(stream);
        return;
    }
    if (err == ERR_EOF) {
        stream->at_eof = true;
        update_reading(stream);
        if (stream->is_finishing) {
            return; /* A peer that has only stopped sending still gets the queued output. */
        }
    }
    stream->handler->lost(stream, err);
    ASSERT(err == ERR_EOF || stream->is_dead);
}

/* Clears what was dropped, and what may have had a password in it: the next read may overwrite less. */
static void hand_over(struct stream *stream, uint8_t *bytes, size_t len)
{
    stream->group->bytes_in += len;
    stream->bytes_in += len;
    usage_meter_received(stream->meter, len);
    note_transfer(stream, len);
    size_t secrets = mem_secrets_ever();
    bool is_heard = !stream->is_finishing;
    if (is_heard) {
        stream->handler->input(stream, slice_of(bytes, len));
    }
    if (!is_heard || mem_has_secrets() || mem_secrets_ever() != secrets) {
        mem_clear(bytes, len);
    }
}

static void read_some(struct stream *stream)
{
    struct stream_group *group = stream->group;
    for (unsigned i = 0; i < READS_MAX && !stream->is_dead && stream->is_reading; i++) {
        size_t len = 0;
        enum err err = sock_read(stream->sock, group->read_buf, STREAM_READ_LEN, &len);
        if (err == ERR_AGAIN) {
            return;
        }
        if (err != ERR_OK) {
            read_failed(stream, err);
            return;
        }
        hand_over(stream, group->read_buf, len);
        /* A short read has emptied the socket: asking again would only cost a call. */
        if (len < STREAM_READ_LEN) {
            return;
        }
    }
}

static void on_readable(struct sock *, void *ctx)
{
    struct stream *stream = ctx;
    charge_client(stream);
    read_some(stream);
    if (!stream->is_dead) {
        stream->has_written = false;
        update_reading(stream);
        offload_if_heavy(stream);
    }
    usage_charge(stream->group->loop, NULL);
}

static void read_offloaded(struct stream *stream)
{
    size_t total = 0;
    while (!stream->is_dead && stream->is_reading && total < READS_MAX * STREAM_READ_LEN) {
        uint8_t *bytes = NULL;
        size_t len = 0;
        enum err err = offload_read(stream->offload->io, &bytes, &len);
        if (err != ERR_OK) {
            if (err != ERR_AGAIN) {
                read_failed(stream, err);
            }
            break;
        }
        hand_over(stream, bytes, len);
        mem_free(bytes);
        total += len;
    }
    if (!stream->is_dead && total > 0) {
        stream->has_written = false;
        update_reading(stream);
    }
}

/* ---- writing --------------------------------------------------------------------------- */

static void start_timer(struct stream *stream, uint64_t ns)
{
    stream->moved_at = loop_now(stream->group->loop);
    timer_start(stream->group->loop, &stream->timer, stream->moved_at + ns);
}

static void set_blocked(struct stream *stream, bool blocked)
{
    if (blocked != stream->is_blocked && stream->offload == NULL) {
        sock_want_write(stream->sock, blocked);
    }
    stream->is_blocked = blocked;
    if (blocked && !timer_running(&stream->timer)) {
        start_timer(stream, STALL_CHECK_NS);
    }
    update_reading(stream);
}

static void shut(struct stream *stream)
{
    stream->is_shut = true;
    if (stream->at_eof) {
        stream_kill(stream);
        return;
    }
    recall(stream);
    sock_shutdown(stream->sock);
    stream->unsent = sock_unsent(stream->sock);
    start_timer(stream, STREAM_LINGER_NS);
    update_reading(stream);
}

/* Handles the result of writing the first `total` bytes of `queue`. Returns true if all have left. */
static bool finish_write(struct stream *stream, struct outq *queue, enum err err, size_t len,
                         size_t total)
{
    if (err == ERR_AGAIN) {
        set_blocked(stream, true);
        return false;
    }
    if (err != ERR_OK) {
        stream->handler->lost(stream, ERR_CLOSED);
        ASSERT(stream->is_dead);
        return false;
    }
    stream->group->bytes_out += len;
    stream->bytes_out += len;
    usage_meter_sent(stream->meter, len);
    stream->sent_at = loop_now(stream->group->loop);
    stream->has_written = true;
    if (timer_running(&stream->timer)) { /* The stall timer runs only after the socket was full. */
        stream->drained_at = stream->sent_at;
    }
    outq_consume(queue, len);
    timer_stop(stream->group->loop, &stream->timer);
    set_blocked(stream, len < total);
    return len == total;
}

/* Describes the first `count` pieces of the queue, and returns their total length. */
static size_t describe(const struct outq *queue, struct iov *iov, size_t count)
{
    size_t total = 0;
    for (size_t i = 0; i < count; i++) {
        struct slice piece = outq_piece(queue, i);
        iov[i] = (struct iov){.data = piece.data, .len = piece.len};
        total += piece.len;
    }
    return total;
}

/* One write of what is queued. False: no progress possible now. */
static bool write_some(struct stream *stream)
{
    UNINITIALIZED struct iov iov[IOV_MAX_COUNT];
    size_t count = stream->out.count < IOV_MAX_COUNT ? stream->out.count : IOV_MAX_COUNT;
    size_t total = describe(&stream->out, iov, count);
    size_t len = 0;
    enum err err = sock_writev(stream->sock, iov, count, &len);
    return finish_write(stream, &stream->out, err, len, total);
}

static void request_write(struct stream_offload *offload)
{
    size_t count =
        offload->sending.count < OFFLOAD_IOV_MAX ? offload->sending.count : OFFLOAD_IOV_MAX;
    if (count > offload->iov_cap) {
        mem_free(offload->iov);
        offload->iov_cap = 2 * count;
        offload->iov = mem_array(offload->iov_cap, sizeof(*offload->iov));
    }
    offload->iov_bytes = describe(&offload->sending, offload->iov, count);
    /* A blocked stream may not be read until this write is complete. */
    bool is_awaited =
        offload->stream->is_blocked || offload->wants_flush || count < offload->sending.count;
    offload_write(offload->io, offload->iov, count, is_awaited);
}

/* Takes the result of the write in flight, and requests the rest of a short one. Returns true if the
 * stream is alive and has no write in flight. */
static bool collect_write(struct stream *stream, bool is_awaited)
{
    struct stream_offload *offload = stream->offload;
    enum err err = ERR_OK;
    size_t len = 0;
    if (offload->sending.len == 0) {
        return true;
    }
    if (!offload_written(offload->io, is_awaited, &err, &len)) {
        return false;
    }
    if (finish_write(stream, &offload->sending, err, len, offload->iov_bytes) &&
        offload->sending.len == 0) {
        return true;
    }
    if (!stream->is_dead) {
        request_write(offload);
    }
    return false;
}

/* Hands the filled queue to an I/O thread. Returns true if there is more to do in the next iteration. */
static bool write_offloaded(struct stream *stream, bool has_more)
{
    struct stream_offload *offload = stream->offload;
    bool has_next = stream->out.len > 0 || has_more || stream->is_finishing;
    offload->wants_flush = has_next;
    if (!collect_write(stream, has_next)) {
        if (!stream->is_dead) {
            update_reading(stream);
        }
        return false;
    }
    offload->wants_flush = false;
    if (stream->out.len > 0) {
        struct outq empty = offload->sending;
        offload->sending = stream->out;
        stream->out = empty;
        request_write(offload);
        /* The owner refills the queue while the thread writes. */
        return has_more || stream->is_finishing;
    }
    if (stream->is_finishing) {
        shut(stream);
    }
    return false;
}

/* True: there is more to do in the next turn. */
static bool flush(struct stream *stream)
{
    if (stream->is_shut) {
        return false; /* there is nothing after FIN */
    }
    if (stream->is_blocked && stream->offload == NULL) {
        /* on_writable() comes back. What queues up meanwhile, up to its limit, stops the reading:
         * a write that took nearly all would else leave the peer read from for ever. */
        stream->handler->fill(stream);
        if (!stream->is_dead) {
            update_reading(stream);
        }
        return false;
    }
    for (unsigned i = 0; i < WRITES_MAX; i++) {
        bool has_more = stream->handler->fill(stream);
        if (stream->is_dead) {
            return false;
        }
        if (stream->out.len > 0) {
            note_transfer(stream, (size_t)stream->out.len);
            offload_if_heavy(stream);
        }
        if (stream->offload != NULL) {
            return write_offloaded(stream, has_more);
        }
        if (stream->out.len == 0) {
            if (stream->is_finishing && !stream->is_shut) {
                shut(stream);
            }
            return false;
        }
        bool is_all = stream->out.count <= IOV_MAX_COUNT;
        if (!write_some(stream)) {
            return false;
        }
        if (!has_more && is_all && !stream->is_finishing) {
            return false;
        }
    }
    return true;
}

void stream_flush(struct stream *stream)
{
    if (stream->is_dead) {
        return;
    }
    list_del(&stream->dirty_link);
    charge_client(stream);
    if (flush(stream)) {
        stream_touch(stream);
    }
}

static void flush_all(struct task *task)
{
    struct stream_group *group = CONTAINER_OF(task, struct stream_group, flush);
    struct list batch;
    list_init(&batch);
    list_splice(&batch, &group->dirty);
    for (struct list *node = list_pop(&batch); node != NULL; node = list_pop(&batch)) {
        stream_flush(CONTAINER_OF(node, struct stream, dirty_link));
    }
}

static void on_writable(struct sock *, void *ctx)
{
    struct stream *stream = ctx;
    /* The stall timer runs on: only a byte that leaves is progress. */
    stream->is_blocked = false;
    sock_want_write(stream->sock, false);
    stream_touch(stream);
}

/* Progress is measured at the kernel's queue. A full socket becomes writable only when a third of its megabytes have
 * left, which takes a slow reader minutes. And after FIN the socket must stay open until the queue is empty: input
 * that reaches a closed socket causes a reset, which discards the rest. */
static void on_timer(struct timer *timer)
{
    struct stream *stream = CONTAINER_OF(timer, struct stream, timer);
    struct loop *loop = stream->group->loop;
    bool is_waiting = !stream->is_shut || stream->unsent > 0;
    size_t unsent = sock_unsent(stream->sock);
    if (unsent != stream->unsent) {
        stream->unsent = unsent;
        stream->moved_at = loop_now(loop);
    }
    if (is_waiting && loop_now(loop) - stream->moved_at < STREAM_STALL_NS) {
        timer_start(loop, timer,
                    loop_now(loop) + (stream->is_shut ? STREAM_LINGER_NS : STALL_CHECK_NS));
        return;
    }
    if (stream->is_shut || stream->is_finishing) {
        stream_kill(stream);
        return;
    }
    stream->handler->lost(stream, ERR_TIMEOUT);
    ASSERT(stream->is_dead);
}

/* ---- moving between the loop and the I/O threads ------------------------------------------- */

static void note_transfer(struct stream *stream, size_t len)
{
    enum offload_advice advice = offload_advise(stream->sock, len);
    if (advice == OFFLOAD_NO) {
        return;
    }
    mono_ns now = loop_now(stream->group->loop);
    if (advice == OFFLOAD_NOW) {
        stream->heavy_count = HEAVY_COUNT;
    } else if (now - stream->heavy_at >= HEAVY_GAP_NS) {
        stream->heavy_count = 1;
    } else if (stream->heavy_count < HEAVY_COUNT) {
        stream->heavy_count++;
    }
    stream->heavy_at = now;
}

static void on_offload_event(void *ctx)
{
    struct stream *stream = ctx;
    charge_client(stream);
    /* Input comes first: a peer's last message may explain the reset that fails the write. */
    read_offloaded(stream);
    if (!stream->is_dead && collect_write(stream, false) && stream->offload->wants_flush) {
        stream_touch(stream);
    }
    usage_charge(stream->group->loop, NULL);
}

/* Continues on the loop after the socket has been recalled. */
static void end_offload(struct stream *stream)
{
    struct stream_offload *offload = stream->offload;
    stream->offload = NULL;
    outq_fini(&offload->sending);
    timer_stop(stream->group->loop, &offload->timer);
    mem_free(offload->iov);
    mem_free(offload);
    stream->heavy_count = 0;
    sock_want_read(stream->sock, stream->is_reading);
    sock_want_write(stream->sock, false);
}

/* Drops pending input and output, so only a stream that is closing may call this. */
static void recall(struct stream *stream)
{
    if (stream->offload != NULL) {
        offload_recall(&stream->offload->io);
        end_offload(stream);
    }
}

/* A restless stream tries to return in every iteration of the loop. */
static void start_offload_timer(struct stream_offload *offload)
{
    struct loop *loop = offload->stream->group->loop;
    uint64_t wait_ns = offload_recalls_eagerly(offload->io) ? 1 : LIGHT_NS;
    timer_start(loop, &offload->timer, loop_now(loop) + wait_ns);
}

static void on_offload_timer(struct timer *timer)
{
    struct stream_offload *offload = CONTAINER_OF(timer, struct stream_offload, timer);
    struct stream *stream = offload->stream;
    bool is_light = loop_now(stream->group->loop) - stream->heavy_at >= LIGHT_NS;
    if ((is_light || offload_recalls_eagerly(offload->io)) && offload_try_recall(&offload->io)) {
        end_offload(stream);
    } else {
        start_offload_timer(offload);
    }
}

static void offload_if_heavy(struct stream *stream)
{
    if (stream->heavy_count < HEAVY_COUNT || stream->offload != NULL || stream->is_blocked ||
        stream->is_finishing) {
        return;
    }
    sock_want_read(stream->sock, false);
    struct offload *io = offload_start(stream->sock, on_offload_event, stream);
    if (io == NULL) {
        stream->heavy_count = 0;
        sock_want_read(stream->sock, stream->is_reading);
        sock_want_write(stream->sock, false);
        return;
    }
    struct stream_offload *offload = NEW(struct stream_offload);
    offload->stream = stream;
    offload->io = io;
    outq_init(&offload->sending, &stream->group->pool);
    timer_init(&offload->timer, on_offload_timer);
    start_offload_timer(offload);
    stream->offload = offload;
    offload_want_read(io, stream->is_reading);
}

/* ---- life ------------------------------------------------------------------------------ */

static const struct sock_handler sock_events = {.readable = on_readable, .writable = on_writable};

void stream_init(struct stream *stream, struct stream_group *group, struct sock *sock,
                 const struct stream_handler *handler)
{
    *stream = (struct stream){.group = group, .handler = handler, .sock = sock};
    outq_init(&stream->out, &group->pool);
    list_init(&stream->dirty_link);
    timer_init(&stream->timer, on_timer);
    stream->is_reading = true;
    group->count++;
    sock_set_handler(sock, &sock_events, stream);
}

void stream_touch(struct stream *stream)
{
    if (!stream->is_dead && list_empty(&stream->dirty_link)) {
        list_add_tail(&stream->group->dirty, &stream->dirty_link);
        loop_task_add(stream->group->loop, LOOP_OUTPUT, &stream->group->flush);
    }
}

void stream_pause(struct stream *stream, bool paused)
{
    if (!stream->is_dead) {
        stream->is_paused = paused;
        update_reading(stream);
    }
}

void stream_finish(struct stream *stream)
{
    if (!stream->is_dead) {
        stream->is_finishing = true;
        stream_touch(stream);
    }
}

void stream_kill(struct stream *stream)
{
    if (stream->is_dead) {
        return;
    }
    stream->is_dead = true;
    recall(stream);
    timer_stop(stream->group->loop, &stream->timer);
    list_del(&stream->dirty_link);
    outq_fini(&stream->out);
    sock_close(&stream->sock);
    list_add_tail(&stream->group->dead, &stream->dirty_link);
    loop_task_add(stream->group->loop, LOOP_CLOSE, &stream->group->bury);
}
