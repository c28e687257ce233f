/* Reloading of the certificate, key, CA and CRL files before a handshake.
 *
 *   tls_refresh -> read (a blocking call) -> on_read -> parse_files (pool) -> finish_refresh
 *                                                   +-- unchanged --------------------^
 *
 * The key pair, the CAs and the CRLs are replaced independently of each other: an unusable CA file must
 * not delay a revocation or a renewal.
 *
 * The files may be on a file system that hangs, so reading holds no pool thread and no reference:
 * freeing the `struct tls` abandons it.
 *
 * The state of a reload, as a new handshake sees it:
 *
 *   is_refreshing   is_overdue
 *   false           false        no reload is in progress; the handshake starts one
 *   true            false        the files are being read or parsed; the handshake waits in tls->waiting
 *   true            true         the read has exceeded READ_TIMEOUT_NS; the handshake uses the current context
 *
 * tls->files has the last usable contents, tls->read the new ones, and tls->next the context built from them. */
#include "env/posix/posix_files.h"
#include "net/tls/tls_priv.h"

/* Handshakes wait this long for the files, and then use the last usable ones until the read returns.
 * A slow disk needs far less, and clients time out after 5 s. */
#define READ_TIMEOUT_NS (2 * NS_PER_SEC)

/* Returns the text that replaces a file; empty if the file is read. */
static struct slice pem_of(const struct tls *tls, size_t file)
{
    const struct tls_options *options = &tls->options;
    const char *const texts[TLS_FILE_COUNT] = {options->cert_pem, options->key_pem, options->ca_pem,
                                               ""};
    return slice_str(texts[file]);
}

/* Appends the paths in the order of enum tls_file, each followed by a zero byte. */
static void encode_paths(const struct tls *tls, struct buf *out)
{
    const struct tls_options *options = &tls->options;
    const char *const paths[TLS_FILE_COUNT] = {options->cert_file, options->key_file,
                                               options->ca_file, options->crl_file};
    for (size_t i = 0; i < TLS_FILE_COUNT; i++) {
        const char *path = pem_of(tls, i).len > 0 ? "" : paths[i];
        buf_append(out, path, strlen(path) + 1);
    }
}

/* Consumes the next file of a posix_files_read() result. Returns the configured PEM text if the file is not read. */
static struct slice next_content(const struct tls *tls, size_t file, struct slice *response)
{
    struct slice content = posix_files_next(response);
    return content.len > 0 ? content : pem_of(tls, file);
}

static void copy_files(const struct tls *tls, struct slice response,
                       struct buf files[TLS_FILE_COUNT])
{
    for (size_t i = 0; i < TLS_FILE_COUNT; i++) {
        buf_append_slice(&files[i], next_content(tls, i, &response));
    }
}

static bool have_files_changed(const struct tls *tls, struct slice response)
{
    for (size_t i = 0; i < TLS_FILE_COUNT; i++) {
        if (!slice_eq(next_content(tls, i, &response), buf_slice(&tls->files[i]))) {
            return true;
        }
    }
    return false;
}

FALLIBLE tls__read_files(const struct tls *tls, struct buf files[TLS_FILE_COUNT],
                         struct errbuf *why)
{
    struct buf paths = {0};
    struct buf response = {0};
    encode_paths(tls, &paths);
    enum err err = posix_files_read(tls->env->disk, buf_slice(&paths), &response, why);
    if (err == ERR_OK) {
        copy_files(tls, buf_slice(&response), files);
    }
    buf_fini(&response);
    buf_fini(&paths);
    return err;
}

/* Logs a new tls->reload_error, continues the waiting handshakes, and drops the caller's reference. */
static void report_and_resume(struct tls *tls)
{
    if (tls->reload_error.text[0] != 0 &&
        strcmp(tls->reload_error.text, tls->logged_error.text) != 0) {
        LOG_WARN(tls->options.log,
                 "cannot reload the TLS files; keeping the last usable certificates",
                 log_error(tls->reload_error.text));
    }
    tls->logged_error = tls->reload_error;
    tls__resume_waiting(tls);
    tls__unref(tls);
}

/* Builds tls->next from the new contents of the files [first, last] and the last usable contents of the others. If
 * those are unusable, tls->next stays as it was and the error is recorded. */
static void load_file_group(struct tls *tls, enum tls_file first, enum tls_file last)
{
    struct buf files[TLS_FILE_COUNT] = {{0}};
    struct errbuf why = {""};
    SSL_CTX *previous = tls->next;
    bool has_changed = false;
    for (size_t i = first; i <= last; i++) {
        has_changed = has_changed || !slice_eq(buf_slice(&tls->read[i]), buf_slice(&tls->files[i]));
    }
    if (!has_changed) {
        return;
    }
    for (size_t i = 0; i < TLS_FILE_COUNT; i++) {
        buf_append_slice(&files[i],
                         buf_slice(i >= first && i <= last ? &tls->read[i] : &tls->files[i]));
    }
    if (tls__load(tls, files, &why) == ERR_OK) {
        SSL_CTX_free(previous);
        return;
    }
    tls->next = previous;
    if (tls->reload_error.text[0] == 0) { /* A read error names the cause better. */
        tls->reload_error = why;
    }
}

static void parse_files(struct job *job)
{
    struct tls *tls = CONTAINER_OF(job, struct tls, refresh);
    if (tls_host_enter()) {
        load_file_group(tls, TLS_FILE_CERT, TLS_FILE_KEY);
        load_file_group(tls, TLS_FILE_CA, TLS_FILE_CA);
        load_file_group(tls, TLS_FILE_CRL, TLS_FILE_CRL);
        tls_host_leave();
    }
    for (size_t i = 0; i < TLS_FILE_COUNT; i++) {
        buf_fini(&tls->read[i]);
    }
}

/* Installs the new context, if there is one, and ends the reload. */
static void finish_refresh(struct job *job)
{
    struct tls *tls = CONTAINER_OF(job, struct tls, refresh);
    tls->is_refreshing = false;
    if (tls->next != NULL) {
        tls__context_free(tls->context);
        tls->context = tls->next;
        tls->next = NULL;
        tls->generation++;
        if (tls->on_reload != NULL) {
            tls->on_reload(tls->on_reload_ctx, tls);
        }
    }
    report_and_resume(tls);
}

static void on_read(enum err err, struct slice response, const char *why, void *ctx)
{
    struct tls *tls = ctx;
    timer_stop(tls->loop, &tls->overdue);
    tls->reading = NULL;
    tls->is_overdue = false;
    tls->refs++;
    errf(&tls->reload_error, err, "%s", err == ERR_OK ? "" : why);
    /* The response is empty if no thread was available for the read. */
    if (response.len == 0 || !have_files_changed(tls, response)) {
        finish_refresh(&tls->refresh);
        return;
    }
    copy_files(tls, response, tls->read);
    tls->refresh = (struct job){.run = parse_files, .done = finish_refresh};
    executor_submit(env_pool(tls->env, POOL_TLS), &tls->refresh);
}

static void on_read_overdue(struct timer *timer)
{
    struct tls *tls = CONTAINER_OF(timer, struct tls, overdue);
    const struct tls_options *options = &tls->options;
    tls->is_overdue = true;
    tls->refs++;
    errf(&tls->reload_error, ERR_IO,
         "reading the TLS files timed out; check their file system (cert \"%s\", key \"%s\", CA "
         "\"%s\", CRL \"%s\")",
         options->cert_file, options->key_file, options->ca_file, options->crl_file);
    report_and_resume(tls);
}

void tls_refresh(struct tls *tls)
{
    struct buf paths = {0};
    if (tls == NULL || tls->is_refreshing) {
        return;
    }
    encode_paths(tls, &paths);
    tls->is_refreshing = paths.len > TLS_FILE_COUNT; /* at least one path is set */
    if (tls->is_refreshing) {
        timer_init(&tls->overdue, on_read_overdue);
        timer_start(tls->loop, &tls->overdue, env_now_mono(tls->env) + READ_TIMEOUT_NS);
        posix_files_read_start(tls->env, buf_slice(&paths), on_read, tls, &tls->reading);
    }
    buf_fini(&paths);
}
