/* TLS sockets. The handshake runs on the pool; after it, the socket encrypts and decrypts the bytes of an inner
 * socket. Its stages are:
 *
 *   FRESH       waits for a client's first bytes, and for the reload of the TLS files
 *   HANDSHAKE   exchanges messages, with one job per step, and then checks the peer's DNS names
 *   UP          belongs to its user, until that closes it
 *
 * A running job owns the whole socket: the loop neither reads nor writes it. `inner == NULL` means closed; freeing
 * waits until neither a job (is_job_running) nor a callback of the user (is_in_callback) is running.
 *
 * Ciphertext passes through these buffers, which tls_bio.c connects to OpenSSL:
 *
 *   input    `feed` is what the current OpenSSL call may read; `in` keeps what it leaves
 *   output   `batch` is the stack buffer of the current write; `out` keeps what the inner socket has not accepted
 *
 * Writes: while ciphertext remains in `out`, the plaintext of its batch (`unreported_len`) counts as unwritten. So
 * once everything is reported as written, the kernel has it, and the socket may be closed. The caller passes the
 * same plaintext to the next write, which skips it.
 *
 * net_read() and net_writev() may run on an I/O thread, so their buffers are on the stack. */
#include "base/mem.h"
#include "base/uninitialized.h"
#include "env/posix/posix_names.h"
#include "net/tls/tls_sock_priv.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>

/* The handshake timeout, as in Go's http.Transport. */
#define HANDSHAKE_NS (10 * NS_PER_SEC)
#define UNFINISHED_MAX 4096 /* concurrent handshakes; beyond that the oldest is closed */
/* A handshake that has begun takes about this much memory, plus twice its input. */
#define HANDSHAKE_BYTES ((uint64_t)32 * 1024)
/* Handshakes may always take this much, so that lease renewals and operators can still connect. */
#define UNFINISHED_ALWAYS_BYTES ((uint64_t)8 << 20)
/* The most handshake input that OpenSSL has not read yet. OpenSSL itself rejects longer certificates. */
#define HANDSHAKE_IN_MAX ((size_t)256 * 1024)
#define RECORD_LEN ((size_t)16384)
#define READ_LEN ((size_t)64 * 1024)

/* The error of a connection that closes during the handshake, such as a port check. As upstream, it is not logged. */
#define EOF_TEXT "EOF"

struct tls_listener {
    struct listener listener;
    struct listener *inner;
    struct tls *tls;
    accept_fn *accept;
    void *ctx;
};

struct tls_dial {
    struct dial dial;
    struct dial *inner; /* until it is connected */
    struct tls_sock *sock;
    struct tls *tls;
    char *name;
    connect_fn *fn;
    void *ctx;
};

static struct net tls_net;

static struct tls_sock *sock_of(struct sock *sock)
{
    return CONTAINER_OF(sock, struct tls_sock, sock);
}

/* ---- life of a socket ------------------------------------------------------------------------ */

static void sock_free_unless_busy(struct tls_sock *sock)
{
    if (sock->is_job_running || sock->is_in_callback) {
        return; /* called again when the job or the callback returns */
    }
    if (tls_host_enter()) {
        SSL_free(sock->ssl);
        tls_host_leave();
    }
    mem_free(sock->peer.name);
    buf_fini(&sock->peer.unverified_names);
    buf_fini(&sock->in);
    buf_fini(&sock->out);
    tls__unref(sock->tls);
    mem_free(sock);
}

/* Removes the socket from the unfinished handshakes, and cancels its timeout, its DNS check and its wait for a
 * reload. */
static void leave_handshake(struct tls_sock *sock)
{
    if (!list_empty(&sock->link)) {
        list_del(&sock->link);
        sock->tls->unfinished_count--;
        sock->tls->unfinished_bytes -= sock->handshake_bytes;
    }
    list_del(&sock->wait);
    posix_name_check_cancel(&sock->name_check);
    timer_stop(sock->tls->loop, &sock->timer);
}

/* Closes the socket without a close_notify, and frees it as soon as that is safe. */
static void sock_kill(struct tls_sock *sock)
{
    if (sock->inner != NULL) {
        leave_handshake(sock);
        loop_task_remove(&sock->read_task);
        sock_close(&sock->inner);
        sock_free_unless_busy(sock);
    }
}

/* Writes `first` and then `out`, and keeps the rest in `out`. Returns false if anything is unsent; *err_out is set
 * if the write has failed. */
static bool write_ciphertext(struct tls_sock *sock, struct slice first, enum err *err_out)
{
    struct slice second = buf_slice(&sock->out);
    *err_out = ERR_OK;
    while (first.len + second.len > 0 && *err_out == ERR_OK) {
        struct slice *next = first.len > 0 ? &first : &second;
        size_t len = 0;
        *err_out = sock_writev(sock->inner, &(struct iov){next->data, next->len}, 1, &len);
        *next = slice_skip(*next, len);
    }
    struct buf rest = {0};
    buf_append_slice(&rest, first);
    buf_append_slice(&rest, second);
    buf_fini(&sock->out);
    sock->out = rest;
    *err_out = *err_out == ERR_AGAIN ? ERR_OK : *err_out;
    if (rest.len > 0 && *err_out == ERR_OK) {
        sock_want_write(sock->inner, true);
    }
    return rest.len == 0;
}

/* Writes what remains in `out`, with the results of write_ciphertext(). */
static bool flush_out(struct tls_sock *sock, enum err *err_out)
{
    *err_out = ERR_OK;
    return sock->out.len == 0 || write_ciphertext(sock, SLICE_EMPTY, err_out);
}

/* ---- handshakes ------------------------------------------------------------------------------ */

/* Frees the dial. Returns a copy, of which only the callback and its context remain valid. */
static struct tls_dial dial_free(struct tls_dial *dial)
{
    struct tls_dial ended = *dial;
    tls__unref(dial->tls);
    mem_free(dial->name);
    mem_free(dial);
    return ended;
}

/* Passes the socket to the dial's caller, or closes it and reports `failure` if that is not NULL. */
static void finish_dial(struct tls_sock *sock, const char *failure)
{
    struct tls_dial ended = dial_free(sock->dial);
    struct errbuf why = {{0}};
    sock->dial = NULL;
    if (failure != NULL) {
        errf(&why, ERR_INVALID, TLS_HANDSHAKE_FAILED "%s", failure);
        sock_kill(sock);
        ended.fn(NULL, &why, ended.ctx);
    } else {
        ended.fn(&sock->sock, NULL, ended.ctx);
    }
}

static void handshake_failed(struct tls_sock *sock, const char *why)
{
    struct tls *tls = sock->tls;
    bool may_use_ssl = sock->ssl != NULL && !sock->is_job_running;
    const char *name =
        may_use_ssl ? SSL_get_servername(sock->ssl, TLSEXT_NAMETYPE_host_name) : NULL;
    if (tls->options.rejected != NULL && strcmp(why, EOF_TEXT) != 0) {
        LOG_WARN(tls->options.log, tls->options.rejected,
                 log_str("remote-addr", sock->peer.address),
                 log_str("server-name", name == NULL ? "" : name), log_str("error", why));
    }
    if (sock->dial != NULL) {
        finish_dial(sock, why);
    } else {
        sock_kill(sock);
    }
}

static void handshake_done(struct tls_sock *sock)
{
    struct sock_addr address;
    snprintf(address.text, sizeof(address.text), "%s", sock->peer.address);
    leave_handshake(sock);
    sock->stage = STAGE_UP;
    sock_want_read(sock->inner, true);
    if (sock->dial != NULL) {
        finish_dial(sock, NULL);
    } else {
        sock->listener->accept(&sock->sock, &address, sock->listener->ctx);
    }
}

static void on_names_checked(bool is_match, const char *why, void *ctx)
{
    struct tls_sock *sock = ctx;
    sock->name_check = NULL;
    if (is_match) {
        handshake_done(sock);
        return;
    }
    errf(&sock->why, ERR_PERM, TLS_WRONG_ORIGIN " (DNS: %.200s)", sock->peer.address,
         why[0] != 0 ? why : "the certificate's DNS names do not resolve to the peer's address");
    handshake_failed(sock, sock->why.text);
}

/* Starts the DNS check of the certificate's names against the peer's address. The socket is not read meanwhile, and
 * the handshake's timer keeps running. */
static void start_name_check(struct tls_sock *sock)
{
    char host[sizeof(sock->peer.address)];
    tls__host_of(sock->peer.address, host, sizeof(host));
    sock->name_check = posix_name_check_start(
        sock->tls->env, host, buf_slice(&sock->peer.unverified_names), on_names_checked, sock);
}

/* Runs on the pool: feeds the buffered input to OpenSSL, and sets sock->outcome. */
static void handshake_step(struct tls_sock *sock)
{
    sock->feed = buf_slice(&sock->in);
    ERR_clear_error();
    int done = SSL_do_handshake(sock->ssl);
    bool has_more = done != 1 && SSL_get_error(sock->ssl, done) == SSL_ERROR_WANT_READ;
    sock->outcome = done == 1 ? OUTCOME_DONE : has_more ? OUTCOME_MORE : OUTCOME_FAILED;
    if (sock->outcome == OUTCOME_FAILED) {
        tls__reason(sock->ssl, &sock->peer, &sock->why);
    }
    ERR_clear_error();
    buf_consume(&sock->in, sock->in.len - sock->feed.len);
}

static void on_job_run(struct job *job)
{
    struct tls_sock *sock = CONTAINER_OF(job, struct tls_sock, job);
    if (tls_host_enter()) {
        handshake_step(sock);
        tls_host_leave();
    } else {
        sock->outcome = OUTCOME_FAILED;
        errf(&sock->why, ERR_CLOSED, TLS_HOST_EXITING);
    }
}

static void after_handshake_step(struct tls_sock *sock)
{
    enum err err;
    sock->is_job_running = false;
    if (sock->inner == NULL) {
        sock_free_unless_busy(sock);
        return;
    }
    flush_out(sock, &err); /* also sends the alert of a failure */
    if (sock->outcome == OUTCOME_FAILED) {
        handshake_failed(sock, sock->why.text);
    } else if (err != ERR_OK) {
        handshake_failed(sock, "connection reset by peer");
    } else if (sock->outcome == OUTCOME_DONE && sock->peer.unverified_names.len > 0) {
        start_name_check(sock);
    } else if (sock->outcome == OUTCOME_DONE) {
        handshake_done(sock);
    } else {
        sock_want_read(sock->inner, true);
    }
}

static void on_job_done(struct job *job)
{
    after_handshake_step(CONTAINER_OF(job, struct tls_sock, job));
}

/* Starts the job for the next step of the handshake. tls->context must be current. */
static void start_handshake_step(struct tls_sock *sock)
{
    const struct tls *tls = sock->tls;
    if (sock->ssl == NULL && tls__ssl_new(sock, tls->context, tls->generation,
                                          sock->dial == NULL ? "" : sock->dial->name) != ERR_OK) {
        handshake_failed(sock, "tls: OpenSSL cannot create a connection");
        return;
    }
    sock->stage = STAGE_HANDSHAKE;
    sock->is_job_running = true;
    sock->job = (struct job){.run = on_job_run, .done = on_job_done};
    executor_submit(env_pool(tls->env, POOL_TLS), &sock->job);
}

void tls__resume_waiting(struct tls *tls)
{
    struct list waiting;
    list_init(&waiting);
    list_splice(&waiting, &tls->waiting);
    for (struct list *node = list_pop(&waiting); node != NULL; node = list_pop(&waiting)) {
        start_handshake_step(CONTAINER_OF(node, struct tls_sock, wait));
    }
}

/* Reloads the TLS files, and starts the handshake once that has finished or has timed out. */
static void reload_and_start(struct tls_sock *sock)
{
    struct tls *tls = sock->tls;
    tls_refresh(tls);
    if (tls->is_refreshing && !tls->is_overdue) {
        list_add_tail(&tls->waiting, &sock->wait);
    } else {
        start_handshake_step(sock);
    }
}

void tls_limit_handshakes(struct tls *tls, tls_memory_fn *has_memory, void *ctx)
{
    if (tls != NULL) {
        ASSERT(tls->options.is_server);
        tls->has_memory = has_memory;
        tls->has_memory_ctx = ctx;
    }
}

/* Adds `len` bytes of input to the memory estimate of the handshakes, and closes the oldest ones while it does not
 * fit. The whole estimate is checked, because the pool allocates later. Returns false if this socket was closed. */
static bool admit_input(struct tls_sock *sock, size_t len)
{
    struct tls *tls = sock->tls;
    uint64_t bytes = 2 * len + (sock->handshake_bytes == 0 ? HANDSHAKE_BYTES : 0);
    sock->handshake_bytes += bytes;
    tls->unfinished_bytes += bytes;
    bool is_open = true;
    while (is_open && tls->has_memory != NULL && tls->unfinished_bytes > UNFINISHED_ALWAYS_BYTES &&
           !tls->has_memory(tls->has_memory_ctx, tls->unfinished_bytes)) {
        struct tls_sock *oldest = CONTAINER_OF(tls->unfinished.next, struct tls_sock, link);
        is_open = oldest != sock;
        handshake_failed(oldest, "memory is short; closing the oldest unfinished TLS handshake");
    }
    return is_open;
}

static void on_handshake_readable(struct tls_sock *sock)
{
    UNINITIALIZED uint8_t bytes[READ_LEN];
    size_t len = 0;
    enum err err = sock_read(sock->inner, bytes, sizeof(bytes), &len);
    if (err == ERR_AGAIN) {
        return;
    }
    if (err != ERR_OK || sock->in.len + len > HANDSHAKE_IN_MAX) {
        handshake_failed(sock, err == ERR_EOF  ? EOF_TEXT
                               : err == ERR_OK ? "tls: handshake message is too long"
                                               : "connection reset by peer");
        return;
    }
    if (!admit_input(sock, len)) {
        return;
    }
    buf_append(&sock->in, bytes, len);
    sock_want_read(sock->inner, false);
    if (sock->stage == STAGE_FRESH) {
        reload_and_start(sock);
    } else {
        start_handshake_step(sock);
    }
}

static void on_timer(struct timer *timer)
{
    struct tls_sock *sock = CONTAINER_OF(timer, struct tls_sock, timer);
    handshake_failed(
        sock, sock->name_check == NULL
                  ? "TLS handshake timeout"
                  : "TLS handshake timeout: no response from DNS for the names in the certificate");
}

/* ---- the inner socket ------------------------------------------------------------------------ */

/* Calls the user's readable handler, and schedules another call if input remains buffered here, for which the inner
 * socket will raise no event. */
static void call_readable(struct tls_sock *sock)
{
    if (sock->handler == NULL || !sock->wants_read) {
        return;
    }
    sock->is_in_callback = true;
    sock->handler->readable(&sock->sock, sock->ctx);
    sock->is_in_callback = false;
    if (sock->inner == NULL) {
        sock_free_unless_busy(sock);
    } else if (sock->wants_read && (sock->in.len > 0 || SSL_pending(sock->ssl) > 0)) {
        loop_task_add(sock->tls->loop, LOOP_INPUT, &sock->read_task);
    }
}

static void on_read_task(struct task *task)
{
    call_readable(CONTAINER_OF(task, struct tls_sock, read_task));
}

static void on_readable(struct sock *, void *ctx)
{
    struct tls_sock *sock = ctx;
    if (sock->stage == STAGE_UP) {
        call_readable(sock);
    } else if (!sock->is_job_running && sock->name_check == NULL) {
        on_handshake_readable(sock);
    }
}

/* Flushes `out`, and once that is done or has failed, finishes a shutdown or calls the user's writable handler. */
static void on_writable(struct sock *inner, void *ctx)
{
    struct tls_sock *sock = ctx;
    enum err err;
    if (sock->is_job_running) {
        return;
    }
    if (!flush_out(sock, &err) && err == ERR_OK) {
        return;
    }
    sock_want_write(inner, sock->wants_write);
    if (sock->is_shutting_down && err == ERR_OK) {
        sock_shutdown(inner);
    } else if (sock->wants_write) {
        sock->is_in_callback = true;
        sock->handler->writable(&sock->sock, sock->ctx); /* its next write returns any error */
        sock->is_in_callback = false;
        if (sock->inner == NULL) {
            sock_free_unless_busy(sock);
        }
    }
}

static const struct sock_handler inner_events = {.readable = on_readable, .writable = on_writable};

static struct tls_sock *sock_new(struct tls *tls, struct sock *inner, const char *address)
{
    struct tls_sock *sock = NEW(struct tls_sock);
    sock->sock.net = &tls_net;
    sock->inner = inner;
    sock->tls = tls;
    sock->peer.tls = tls;
    snprintf(sock->peer.address, sizeof(sock->peer.address), "%s", address);
    sock->wants_read = true;
    list_init(&sock->link);
    list_init(&sock->wait);
    timer_init(&sock->timer, on_timer);
    task_init(&sock->read_task, on_read_task);
    tls->refs++;
    if (tls->unfinished_count == UNFINISHED_MAX) {
        handshake_failed(
            CONTAINER_OF(tls->unfinished.next, struct tls_sock, link),
            "too many TLS handshakes are in progress; closing the oldest connection among them");
    }
    list_add_tail(&tls->unfinished, &sock->link);
    tls->unfinished_count++;
    timer_start(tls->loop, &sock->timer, loop_now(tls->loop) + HANDSHAKE_NS);
    sock_set_handler(inner, &inner_events, sock);
    return sock;
}

/* ---- the socket operations ------------------------------------------------------------------- */

static void net_set_handler(struct sock *base, const struct sock_handler *handler, void *ctx)
{
    struct tls_sock *sock = sock_of(base);
    sock->handler = handler;
    sock->ctx = ctx;
    if (sock->in.len > 0 || SSL_pending(sock->ssl) > 0) {
        loop_task_add(sock->tls->loop, LOOP_INPUT, &sock->read_task);
    }
}

/* Decrypts up to `len` bytes into `data`, and reads the inner socket whenever OpenSSL needs input. *got counts the
 * bytes, also if an error follows them. It reads no more ciphertext than there is space for plaintext, so that
 * hardly anything is left over. */
static enum err read_plain(struct tls_sock *sock, uint8_t cipher[READ_LEN], uint8_t *data,
                           size_t len, size_t *got)
{
    bool is_drained = false;
    ERR_clear_error();
    while (*got < len) {
        size_t part = 0;
        int failure = SSL_ERROR_WANT_READ;
        /* Call OpenSSL only if it has input, or an earlier error to repeat. Otherwise it would allocate, clear and
         * free a record buffer for nothing. */
        if (sock->feed.len > 0 || SSL_has_pending(sock->ssl) || sock->why.text[0] != 0) {
            int done = SSL_read_ex(sock->ssl, data + *got, len - *got, &part);
            failure = done == 1 ? SSL_ERROR_NONE : SSL_get_error(sock->ssl, 0);
        }
        *got += part;
        if (failure == SSL_ERROR_WANT_READ && is_drained && *got > 0) {
            break; /* Another read would only return EAGAIN. */
        }
        if (failure == SSL_ERROR_WANT_READ) {
            size_t wanted = MIN(len - *got, READ_LEN);
            TRY(sock_read(sock->inner, cipher, wanted, &part));
            sock->feed = slice_of(cipher, part);
            is_drained = part < wanted;
        } else if (failure == SSL_ERROR_ZERO_RETURN) {
            return ERR_EOF;
        } else if (failure != SSL_ERROR_NONE) {
            tls__reason(sock->ssl, &sock->peer, &sock->why);
            return ERR_CLOSED;
        }
    }
    return ERR_OK;
}

static enum err net_read(struct sock *base, void *data, size_t len, size_t *n_out)
{
    struct tls_sock *sock = sock_of(base);
    UNINITIALIZED uint8_t cipher[READ_LEN];
    size_t got = 0;
    size_t unsent = sock->out.len;
    enum err write_err;
    if (sock->at_eof) {
        return ERR_EOF;
    }
    if (!tls_host_enter()) {
        return ERR_CLOSED;
    }
    struct buf leftover = sock->in; /* came with the end of the handshake, or was left over */
    sock->in = (struct buf){0};
    sock->feed = buf_slice(&leftover);
    enum err err = read_plain(sock, cipher, data, len, &got);
    tls_host_leave();
    buf_append_slice(&sock->in, sock->feed);
    sock->feed = SLICE_EMPTY;
    buf_fini(&leftover);
    if (unsent == 0) {
        flush_out(sock, &write_err); /* This sends an alert; the next call reports a dead socket. */
    }
    sock->at_eof = err == ERR_EOF;
    if (got > 0 && (err == ERR_EOF || err == ERR_CLOSED)) {
        /* The caller gets the data now, and the end with its next read. Shut down reading to cause that read,
         * because the peer may never send a FIN. */
        sock_stop_reading(sock->inner);
    }
    *n_out = got;
    return got > 0 ? ERR_OK : err;
}

/* The part of a vector that has not been encrypted yet. */
struct cursor {
    const struct iov *iov;
    const struct iov *end;
    size_t skip; /* Bytes from the start of `iov`; they may span several elements. */
};

/* Copies up to one record and up to `room` bytes, and advances the cursor. */
static size_t gather(struct cursor *from, uint8_t out[RECORD_LEN], size_t room)
{
    size_t max = MIN(room, RECORD_LEN);
    size_t len = 0;
    while (from->iov < from->end && len < max) {
        if (from->skip >= from->iov->len) {
            from->skip -= from->iov->len;
            from->iov++;
            continue;
        }
        size_t part = from->iov->len - from->skip;
        part = MIN(part, max - len);
        memcpy(out + len, (const uint8_t *)from->iov->data + from->skip, part);
        len += part;
        from->skip += part;
    }
    return len;
}

/* Encrypts up to BATCH_LEN bytes; *len_out is their number. Returns false if OpenSSL fails. */
static bool encrypt_batch(struct tls_sock *sock, struct cursor *from, struct batch *batch,
                          size_t *len_out)
{
    UNINITIALIZED uint8_t record[RECORD_LEN];
    size_t len = 0;
    bool is_ok = true;
    if (!tls_host_enter()) {
        return false;
    }
    batch->len = 0;
    sock->batch = batch;
    while (is_ok && (len = gather(from, record, BATCH_LEN - *len_out)) > 0) {
        size_t encrypted = 0;
        is_ok = SSL_write_ex(sock->ssl, record, len, &encrypted) == 1 && encrypted == len;
        *len_out += len;
    }
    sock->batch = NULL;
    tls_host_leave();
    return is_ok;
}

static enum err net_writev(struct sock *base, const struct iov *iov, size_t count, size_t *n_out)
{
    struct tls_sock *sock = sock_of(base);
    UNINITIALIZED struct batch batch;
    enum err err;
    if (!flush_out(sock, &err)) {
        return err == ERR_OK ? ERR_AGAIN : err;
    }
    /* `out` is empty now, so the batch that an earlier write left there counts as written, and is skipped. */
    size_t written = sock->unreported_len;
    struct cursor from = {.iov = iov, .end = iov + count, .skip = written};
    sock->unreported_len = 0;
    for (;;) {
        size_t len = 0;
        if (!encrypt_batch(sock, &from, &batch, &len)) {
            tls_host_clear_errors();
            return ERR_CLOSED;
        }
        if (len == 0) {
            break;
        }
        if (!write_ciphertext(sock, slice_of(batch.data, batch.len), &err)) {
            sock->unreported_len = len;
            break;
        }
        written += len;
    }
    *n_out = written;
    return err != ERR_OK ? err : written == 0 ? ERR_AGAIN : ERR_OK;
}

static struct sock *net_wrapped(struct sock *base)
{
    return sock_of(base)->inner;
}

static void net_want_read(struct sock *base, bool wanted)
{
    struct tls_sock *sock = sock_of(base);
    sock->wants_read = wanted;
    sock_want_read(sock->inner, wanted);
    if (wanted && (sock->in.len > 0 || SSL_pending(sock->ssl) > 0)) {
        loop_task_add(sock->tls->loop, LOOP_INPUT, &sock->read_task);
    }
}

static void net_want_write(struct sock *base, bool wanted)
{
    struct tls_sock *sock = sock_of(base);
    sock->wants_write = wanted;
    sock_want_write(sock->inner, wanted || sock->out.len > 0);
}

/* Sends close_notify, so that the peer knows that nothing was truncated. Returns true if all output has been
 * written. */
static bool send_close_notify(struct tls_sock *sock)
{
    enum err err;
    if (tls_host_enter()) {
        ERR_clear_error();
        SSL_shutdown(sock->ssl);
        tls_host_leave();
    }
    return flush_out(sock, &err);
}

static void net_shutdown(struct sock *base)
{
    struct tls_sock *sock = sock_of(base);
    sock->is_shutting_down = true;
    if (send_close_notify(sock)) {
        sock_shutdown(sock->inner);
    }
}

static size_t net_unsent(struct sock *base)
{
    return sock_unsent(sock_of(base)->inner); /* `out` may belong to an I/O thread. */
}

static uint64_t net_unacked_ns(struct sock *base)
{
    return sock_unacked_ns(sock_of(base)->inner);
}

static void net_local_addr(const struct sock *base, struct sock_addr *out)
{
    sock_local_addr(CONTAINER_OF_CONST(base, struct tls_sock, sock)->inner, out);
}

static void net_close(struct sock *base)
{
    struct tls_sock *sock = sock_of(base);
    if (!sock->is_shutting_down) {
        send_close_notify(sock);
    }
    sock_kill(sock);
}

/* ---- listeners ------------------------------------------------------------------------------- */

static struct tls_listener *listener_of(const struct listener *listener)
{
    return CONTAINER_OF((struct listener *)(uintptr_t)listener, struct tls_listener, listener);
}

static void on_accept(struct sock *inner, const struct sock_addr *peer, void *ctx)
{
    struct tls_listener *listener = ctx;
    sock_new(listener->tls, inner, peer->text)->listener = listener;
}

static void net_listener_accept(struct listener *base, accept_fn *accept, void *ctx)
{
    struct tls_listener *listener = listener_of(base);
    listener->accept = accept;
    listener->ctx = ctx;
    listener_accept(listener->inner, on_accept, listener);
}

static void net_listener_pause(struct listener *base, bool paused)
{
    listener_pause(listener_of(base)->inner, paused);
}

static void net_listener_addr(const struct listener *base, struct sock_addr *out)
{
    listener_addr(listener_of(base)->inner, out);
}

static void net_listener_close(struct listener *base)
{
    struct tls_listener *listener = listener_of(base);
    struct tls *tls = listener->tls;
    LIST_FOR_EACH (&tls->unfinished, node) {
        struct tls_sock *sock = CONTAINER_OF(node, struct tls_sock, link);
        if (sock->listener == listener) {
            sock_kill(sock);
        }
    }
    listener_close(&listener->inner);
    mem_free(listener);
    tls__unref(tls);
}

struct listener *tls_listener(struct tls *tls, struct listener *inner)
{
    struct tls_listener *listener = NEW(struct tls_listener);
    ASSERT(tls->options.is_server);
    listener->listener.net = &tls_net;
    listener->inner = inner;
    listener->tls = tls;
    tls->refs++;
    return &listener->listener;
}

/* ---- dials ----------------------------------------------------------------------------------- */

static void on_connected(struct sock *inner, const struct errbuf *why, void *ctx)
{
    struct tls_dial *dial = ctx;
    dial->inner = NULL;
    if (inner == NULL) {
        struct tls_dial ended = dial_free(dial);
        ended.fn(NULL, why, ended.ctx);
        return;
    }
    dial->sock = sock_new(dial->tls, inner, dial->name);
    dial->sock->dial = dial;
    sock_want_read(inner, false);
    reload_and_start(dial->sock);
}

static void tls_dial_cancel(struct dial *base)
{
    struct tls_dial *dial = CONTAINER_OF(base, struct tls_dial, dial);
    net_connect_cancel(&dial->inner);
    if (dial->sock != NULL) {
        sock_kill(dial->sock);
    }
    dial_free(dial);
}

static void tls_dial_bind(struct dial *base, const char *address)
{
    net_connect_bind(CONTAINER_OF(base, struct tls_dial, dial)->inner, address);
}

static const char *tls_dial_lookup(const struct dial *base)
{
    return net_connect_lookup(CONTAINER_OF_CONST(base, struct tls_dial, dial)->inner);
}

struct dial *tls_connect(struct tls *tls, struct net *net, const char *host, const char *port,
                         const char *name, connect_fn *fn, void *ctx)
{
    struct tls_dial *dial = NEW(struct tls_dial);
    ASSERT(!tls->options.is_server);
    *dial = (struct tls_dial){.dial.net = &tls_net, .tls = tls, .fn = fn, .ctx = ctx};
    name = tls->options.server_name[0] != 0 ? tls->options.server_name : name;
    dial->name = mem_strdup(name == NULL ? host : name);
    tls->refs++;
    dial->inner = net_connect(net, host, port, on_connected, dial);
    return &dial->dial;
}

bool tls_is_handshaking(const struct dial *dial)
{
    return dial != NULL && dial->net == &tls_net &&
           CONTAINER_OF_CONST(dial, struct tls_dial, dial)->sock != NULL;
}

static const struct net_ops tls_net_ops = {
    .listener_close = net_listener_close,
    .listener_accept = net_listener_accept,
    .listener_pause = net_listener_pause,
    .listener_addr = net_listener_addr,
    .connect_cancel = tls_dial_cancel,
    .connect_bind = tls_dial_bind,
    .connect_lookup = tls_dial_lookup,
    .set_handler = net_set_handler,
    .read = net_read,
    .writev = net_writev,
    .want_read = net_want_read,
    .want_write = net_want_write,
    .shutdown = net_shutdown,
    .unsent = net_unsent,
    .unacked_ns = net_unacked_ns,
    .local_addr = net_local_addr,
    .close = net_close,
    .wrapped = net_wrapped,
};
/* Listening and dialing are tls_listener() and tls_connect(). */
static struct net tls_net = {.ops = &tls_net_ops};

bool tls_is_sock(const struct sock *sock)
{
    return sock->net == &tls_net;
}

bool tls_speaks_h2(const struct sock *base)
{
    const unsigned char *name = NULL;
    unsigned len = 0;
    if (tls_is_sock(base)) {
        SSL_get0_alpn_selected(sock_of((struct sock *)(uintptr_t)base)->ssl, &name, &len);
    }
    return slice_eq_str(slice_of(name, len), "h2");
}

const SSL *tls__ssl_of(const struct sock *base)
{
    return tls_is_sock(base) ? CONTAINER_OF_CONST(base, struct tls_sock, sock)->ssl : NULL;
}

const char *tls_read_error(const struct sock *base)
{
    if (!tls_is_sock(base)) {
        return NULL;
    }
    const struct tls_sock *sock = CONTAINER_OF_CONST(base, struct tls_sock, sock);
    return sock->why.text[0] == 0 ? NULL : sock->why.text;
}
