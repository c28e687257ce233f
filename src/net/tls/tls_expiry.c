/* A source is one watched `struct tls`. Its `use` names the kind of connection that it is for, and one use can have
 * two sources, a server and a client. Each source has two files to check: its own certificate with the chain, and
 * its CAs. */
#include "net/tls/tls_expiry.h"

#include "base/metrics.h"
#include "net/tls/tls_priv.h"

#include <openssl/x509v3.h>
#include <stdio.h>
#include <time.h>

#define METRIC_NAME "etcdc_tls_certificate_expiry_timestamp_seconds"
#define START_METRIC_NAME "etcdc_tls_certificate_start_timestamp_seconds"
#define GENERATED_METRIC_NAME "etcdc_tls_generated_certificate_expiry_timestamp_seconds"
#define USAGE_METRIC_NAME "etcdc_tls_certificate_usage_missing"
#define DAY_SECONDS ((int64_t)86400)
#define SOURCES_MAX 4

struct source {
    struct tls *tls;
    const char *use;
    bool is_generated;
};

struct tls_expiry {
    struct env *env;
    struct loop *loop;
    const struct log *log;
    struct metrics *metrics;
    struct timer daily;
    struct source sources[SOURCES_MAX];
    size_t count;
};

struct certificate {
    const char *use;
    const char *kind; /* "certificate" for our own and its chain, "ca" for a trusted one */
    const char *path;
    char subject[256];
    char serial[64];
    int64_t expires; /* seconds since 1970 */
    int64_t starts;
    bool is_generated;
};

/* ---- the certificates in use ----------------------------------------------------------------- */

static void describe(const X509 *cert, struct certificate *out)
{
    const ASN1_INTEGER *serial = X509_get0_serialNumber(cert);
    const uint8_t *digits = ASN1_STRING_get0_data(serial);
    size_t count = (size_t)ASN1_STRING_length(serial);
    X509_NAME_oneline(X509_get_subject_name(cert), out->subject, sizeof(out->subject));
    out->serial[0] = 0;
    for (size_t i = 0; i < count && 2 * i + 2 < sizeof(out->serial); i++) {
        snprintf(out->serial + 2 * i, 3, "%02X", digits[i]);
    }
    out->expires = tls__seconds_of(X509_get0_notAfter(cert), 0);
    out->starts = tls__seconds_of(X509_get0_notBefore(cert), 0);
}

/* Appends a struct certificate for each one in the file. Our own precedes its chain. */
static void list_file(const struct source *source, enum tls_file file, struct buf *out)
{
    const struct tls *tls = source->tls;
    struct certificate entry = {
        .use = source->use,
        .kind = file == TLS_FILE_CA ? "ca" : "certificate",
        .path = file == TLS_FILE_CA ? tls->options.ca_file : tls->options.cert_file,
        .is_generated = source->is_generated && file == TLS_FILE_CERT,
    };
    if (entry.path[0] == 0) {
        return;
    }
    if (file == TLS_FILE_CERT) {
        STACK_OF(X509) *chain = NULL;
        SSL_CTX_get0_chain_certs(tls->context, &chain);
        /* Index -1 stands for our own certificate, which OpenSSL stores apart from the chain. */
        for (int i = -1; i < 0 || i < sk_X509_num(chain); i++) {
            describe(i < 0 ? SSL_CTX_get0_certificate(tls->context) : sk_X509_value(chain, i),
                     &entry);
            buf_append(out, &entry, sizeof(entry));
        }
        return;
    }
    STACK_OF(X509) *certs = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(tls->context));
    ASSERT(certs != nullptr); /* Only an allocation can fail. */
    for (int i = 0; i < sk_X509_num(certs); i++) {
        describe(sk_X509_value(certs, i), &entry);
        buf_append(out, &entry, sizeof(entry));
    }
    sk_X509_pop_free(certs, X509_free);
}

static const struct certificate *certificates_of(const struct buf *list, size_t *count_out)
{
    *count_out = list->len / sizeof(struct certificate);
    return (const struct certificate *)(const void *)list->data;
}

/* Returns true if the other end is expected to verify this source's certificate. Other members are assumed to have
 * our settings, so the source with the same use and the opposite role decides. Without one, only a server is
 * verified. */
static bool is_verified(const struct tls_expiry *expiry, const struct source *source)
{
    bool is_server = source->tls->options.is_server;
    for (size_t i = 0; i < expiry->count; i++) {
        const struct tls_options *other = &expiry->sources[i].tls->options;
        if (strcmp(expiry->sources[i].use, source->use) == 0 && other->is_server != is_server) {
            return is_server ? !other->trusts_any : other->wants_cert;
        }
    }
    return is_server;
}

/* Returns false only if `cert` has an issuer in our CA file, and that issuer's extended key usage forbids the role.
 * Other members are assumed to trust the CAs that we trust. */
static bool trusted_issuer_allows(SSL_CTX *context, X509 *cert, bool is_client)
{
    X509_STORE_CTX *lookup = X509_STORE_CTX_new();
    X509 *issuer = NULL;
    bool allows = lookup == NULL ||
                  X509_STORE_CTX_init(lookup, SSL_CTX_get_cert_store(context), cert, NULL) != 1 ||
                  X509_STORE_CTX_get1_issuer(&issuer, lookup, cert) != 1 ||
                  tls__allows_purpose(issuer, is_client);
    X509_free(issuer);
    X509_STORE_CTX_free(lookup);
    tls_host_clear_errors();
    return allows;
}

/* Returns the extended key usage that our certificate or an issuer needs and lacks, or NULL. */
static const char *missing_usage(const struct tls_expiry *expiry, const struct source *source)
{
    bool is_client = !source->tls->options.is_server;
    X509 *cert = SSL_CTX_get0_certificate(source->tls->context);
    STACK_OF(X509) *chain = NULL;
    if (cert == NULL || !is_verified(expiry, source)) {
        return NULL;
    }
    SSL_CTX_get0_chain_certs(source->tls->context, &chain);
    /* Walk from our certificate up its chain to the trusted CA, and leave the loop at the first that forbids the
     * role. */
    for (int i = 0; tls__allows_purpose(cert, is_client); i++) {
        if (i >= sk_X509_num(chain)) {
            if (trusted_issuer_allows(source->tls->context, cert, is_client)) {
                return NULL;
            }
            break;
        }
        if (X509_check_issued(sk_X509_value(chain, i), cert) == X509_V_OK) {
            cert = sk_X509_value(chain, i);
        }
    }
    return is_client ? "clientAuth" : "serverAuth";
}

/* ---- the log --------------------------------------------------------------------------------- */

static void warn(const struct tls_expiry *expiry, const struct certificate *cert, int64_t now)
{
    char date[32] = "";
    struct tm parts;
    time_t expires = (time_t)cert->expires;
    if (gmtime_r(&expires, &parts) != NULL) {
        strftime(date, sizeof(date), "%Y-%m-%dT%H:%M:%SZ", &parts);
    }
    LOG_WARN(expiry->log,
             cert->is_generated    ? "a generated certificate has expired or expires soon; that "
                                     "affects only clients that verify it"
             : cert->expires < now ? "a configured certificate has expired; replace it"
                                   : "a configured certificate expires soon; renew it",
             log_str("use", cert->use), log_str("kind", cert->kind), log_str("path", cert->path),
             log_str("subject", cert->subject), log_str("not-after", date));
}

/* Returns true if an earlier source with the same use has the same file. */
static bool is_reported_earlier(const struct tls_expiry *expiry, const struct source *source,
                                enum tls_file file)
{
    const struct tls_options *ours = &source->tls->options;
    for (const struct source *other = expiry->sources; other < source; other++) {
        const struct tls_options *theirs = &other->tls->options;
        if (strcmp(other->use, source->use) == 0 &&
            (file == TLS_FILE_CA ? strcmp(theirs->ca_file, ours->ca_file)
                                 : strcmp(theirs->cert_file, ours->cert_file)) == 0) {
            return true;
        }
    }
    return false;
}

/* Warns of each certificate in the file that has expired or expires soon, and returns the file's state. */
static enum tls_expiry_state check_file(const struct tls_expiry *expiry,
                                        const struct source *source, enum tls_file file)
{
    int64_t now = env_now_wall(expiry->env) / (int64_t)NS_PER_SEC;
    enum tls_expiry_state state = TLS_EXPIRY_FINE;
    struct buf list = {0};
    size_t count = 0;
    size_t expired = 0;
    if (!is_reported_earlier(expiry, source, file)) {
        list_file(source, file, &list);
    }
    const struct certificate *certs = certificates_of(&list, &count);
    for (size_t i = 0; i < count; i++) {
        expired += certs[i].expires < now;
        if (certs[i].expires < now + TLS_EXPIRY_WARNING_DAYS * DAY_SECONDS) {
            warn(expiry, &certs[i], now);
            state = TLS_EXPIRY_WARNING;
        }
    }
    /* A CA file has expired when all its certificates have; a certificate file when its first one has. */
    if (count > 0 && (file == TLS_FILE_CA ? expired == count : certs[0].expires < now)) {
        state = TLS_EXPIRY_EXPIRED;
    }
    buf_fini(&list);
    return state;
}

static enum tls_expiry_state check_source(const struct tls_expiry *expiry,
                                          const struct source *source)
{
    enum tls_expiry_state own = check_file(expiry, source, TLS_FILE_CERT);
    enum tls_expiry_state trusted = check_file(expiry, source, TLS_FILE_CA);
    const char *usage = missing_usage(expiry, source);
    if (usage != NULL) {
        LOG_WARN(expiry->log,
                 "a configured certificate lacks an extended key usage; reissue it, or handshakes "
                 "that verify it fail",
                 log_str("use", source->use), log_str("path", source->tls->options.cert_file),
                 log_str("usage", usage));
    }
    return MAX(own, trusted);
}

static void expiry_on_reload(void *ctx, const struct tls *tls)
{
    const struct tls_expiry *expiry = ctx;
    for (size_t i = 0; i < expiry->count; i++) {
        if (expiry->sources[i].tls == tls) {
            check_source(expiry, &expiry->sources[i]);
        }
    }
}

static void start_daily_timer(struct tls_expiry *expiry)
{
    timer_start(expiry->loop, &expiry->daily,
                loop_now(expiry->loop) + (uint64_t)DAY_SECONDS * NS_PER_SEC);
}

static void expiry_on_daily_timer(struct timer *timer)
{
    struct tls_expiry *expiry = CONTAINER_OF(timer, struct tls_expiry, daily);
    for (size_t i = 0; i < expiry->count; i++) {
        check_source(expiry, &expiry->sources[i]);
    }
    start_daily_timer(expiry);
}

/* ---- the metric ------------------------------------------------------------------------------ */

static void export_generated(struct metrics *metrics, const struct certificate *cert)
{
    char labels[32];
    snprintf(labels, sizeof(labels), "use=\"%s\"", cert->use);
    if (metrics_find(metrics, GENERATED_METRIC_NAME, labels) == NULL) {
        metric_set(
            metrics_gauge(
                metrics, GENERATED_METRIC_NAME,
                "Time at which a certificate of --auto-tls or --peer-auto-tls expires, since 1970.",
                labels),
            (double)cert->expires);
    }
}

/* Exports the certificate's validity period. If the series exists, because a file repeats a certificate or is
 * shared, the earlier expiry wins. */
static void export_certificate(struct metrics *metrics, const struct certificate *cert)
{
    struct buf labels = {0};
    buf_printf(&labels, "kind=\"%s\",path=\"", cert->kind);
    metrics_escape(slice_str(cert->path), &labels);
    buf_printf(&labels, "\",serial=\"%s\",subject=\"", cert->serial);
    metrics_escape(slice_str(cert->subject), &labels);
    buf_printf(&labels, "\",use=\"%s\"", cert->use);
    struct metric *metric = metrics_find(metrics, METRIC_NAME, buf_cstr(&labels));
    if (metric == NULL) {
        metric = metrics_gauge(metrics, METRIC_NAME,
                               "Time at which a configured certificate expires, since 1970.",
                               buf_cstr(&labels));
        metric_set(metric, (double)cert->expires);
        metric = metrics_gauge(metrics, START_METRIC_NAME,
                               "Time from which a configured certificate is valid, since 1970.",
                               buf_cstr(&labels));
        metric_set(metric, (double)cert->starts);
    } else if ((double)cert->expires < metric->value) {
        metric_set(metric, (double)cert->expires);
    }
    buf_fini(&labels);
}

static void export_usage(const struct tls_expiry *expiry, const struct source *source)
{
    const char *usage = missing_usage(expiry, source);
    struct buf labels = {0};
    if (usage == NULL) {
        return;
    }
    buf_printf(&labels, "path=\"");
    metrics_escape(slice_str(source->tls->options.cert_file), &labels);
    buf_printf(&labels, "\",usage=\"%s\",use=\"%s\"", usage, source->use);
    metric_set(metrics_gauge(
                   expiry->metrics, USAGE_METRIC_NAME,
                   "1 for each extended key usage that a configured certificate needs and lacks.",
                   buf_cstr(&labels)),
               1);
    buf_fini(&labels);
}

/* Rebuilds all series for a scrape, so that replaced certificates disappear, and starts a reload for the next
 * scrape. */
static void expiry_collect(void *ctx)
{
    struct tls_expiry *expiry = ctx;
    struct buf list = {0};
    size_t count = 0;
    metrics_remove(expiry->metrics, USAGE_METRIC_NAME);
    for (size_t i = 0; i < expiry->count; i++) {
        export_usage(expiry, &expiry->sources[i]);
        list_file(&expiry->sources[i], TLS_FILE_CERT, &list);
        list_file(&expiry->sources[i], TLS_FILE_CA, &list);
        tls_refresh(expiry->sources[i].tls);
    }
    const struct certificate *certs = certificates_of(&list, &count);
    metrics_remove(expiry->metrics, METRIC_NAME);
    metrics_remove(expiry->metrics, START_METRIC_NAME);
    metrics_remove(expiry->metrics, GENERATED_METRIC_NAME);
    for (size_t i = 0; i < count; i++) {
        (certs[i].is_generated ? export_generated : export_certificate)(expiry->metrics, &certs[i]);
    }
    buf_fini(&list);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

struct tls_expiry *tls_expiry_new(struct env *env, struct loop *loop, const struct log *log,
                                  struct metrics *metrics)
{
    struct tls_expiry *expiry = NEW(struct tls_expiry);
    expiry->env = env;
    expiry->loop = loop;
    expiry->log = log;
    expiry->metrics = metrics;
    timer_init(&expiry->daily, expiry_on_daily_timer);
    if (metrics != NULL) {
        metrics_on_collect(metrics, expiry_collect, expiry);
    }
    return expiry;
}

void tls_expiry_free(struct tls_expiry **expiry)
{
    if (*expiry == NULL) {
        return;
    }
    for (size_t i = 0; i < (*expiry)->count; i++) {
        (*expiry)->sources[i].tls->on_reload = NULL;
    }
    timer_stop((*expiry)->loop, &(*expiry)->daily);
    mem_free(*expiry);
    *expiry = NULL;
}

enum tls_expiry_state tls_expiry_add(struct tls_expiry *expiry, const char *use, struct tls *tls,
                                     bool is_generated)
{
    if (tls == NULL) {
        return TLS_EXPIRY_FINE;
    }
    ASSERT(expiry->count < SOURCES_MAX);
    ASSERT(tls->on_reload == NULL);
    struct source *source = &expiry->sources[expiry->count++];
    *source = (struct source){.tls = tls, .use = use, .is_generated = is_generated};
    tls->on_reload = expiry_on_reload;
    tls->on_reload_ctx = expiry;
    start_daily_timer(expiry);
    return check_source(expiry, source);
}

const char *tls_expiry_missing_usage(const struct tls_expiry *expiry)
{
    const char *usage = NULL;
    for (size_t i = 0; i < expiry->count && usage == NULL; i++) {
        usage = missing_usage(expiry, &expiry->sources[i]);
    }
    return usage;
}
