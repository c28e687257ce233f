/* Looks up the client SRV records of a domain, and converts them to endpoint URLs. */
#include "cli/srv_endpoints.h"

struct found {
    struct arena *arena;
    const struct srv_endpoints_options *options;
    const char **urls;
    size_t count;
    bool has_records;
};

static void add_urls(struct found *found, const char *scheme, const struct srv_records *records,
                     struct buf *ignored)
{
    const char **all =
        arena_alloc(found->arena, (found->count + records->count + 1) * sizeof(*all));
    for (size_t i = 0; i < found->count; i++) {
        all[i] = found->urls[i];
    }
    found->urls = all;
    for (size_t i = 0; i < records->count; i++) {
        const struct srv_record *record = &records->items[i];
        const char *url =
            arena_printf(found->arena, "%s://%s:%u", scheme, record->host, record->port);
        if (found->options->takes_insecure || strcmp(scheme, "https") == 0) {
            all[found->count++] = url;
        } else {
            buf_printf(ignored, "ignoring discovered insecure endpoint \"%s\"\n", url);
        }
    }
}

static void lookup_service(struct found *found, const char *scheme, const char *base,
                           struct buf *ignored, struct buf *errors)
{
    const struct srv_endpoints_options *options = found->options;
    struct srv_records records;
    struct errbuf why = {""};
    const char *service = arena_printf(found->arena, "%s%s%s", base,
                                       options->suffix[0] == 0 ? "" : "-", options->suffix);
    if (options->resolver->srv(found->arena, service, options->domain, &records, &why) == ERR_OK) {
        found->has_records = true;
        add_urls(found, scheme, &records, ignored);
    } else {
        buf_printf(errors, "%s%s", errors->len == 0 ? "" : " and ", why.text);
    }
}

FALLIBLE srv_endpoints(struct arena *arena, const struct srv_endpoints_options *options,
                       const char *const **out, size_t *count_out, struct buf *ignored,
                       struct errbuf *why)
{
    struct found found = {.arena = arena, .options = options};
    struct buf errors = {0};
    enum err err = ERR_OK;
    if (options->resolver == NULL) {
        return errf(why, ERR_UNSUPPORTED,
                    "--discovery-srv: this program was built without DNS lookups");
    }
    lookup_service(&found, "https", "etcd-client-ssl", ignored, &errors);
    lookup_service(&found, "http", "etcd-client", ignored, &errors);
    if (found.has_records) {
        *out = found.urls;
        *count_out = found.count;
    } else {
        err = errf(why, ERR_NOT_FOUND, "dns lookup errors: %s", buf_cstr(&errors));
    }
    buf_fini(&errors);
    return err;
}
