/* Looks up the client SRV records of a domain, and converts them to endpoint URLs. */
#include "cli/srv_endpoints.h"

/* The URLs collected from both SRV services. */
struct lookup {
    struct arena *arena;
    const struct srv_endpoints_options *options;
    const char **urls;
    size_t count;
    bool has_records; /* At least one of the two lookups has succeeded. */
};

static void add_urls(struct lookup *lookup, const char *scheme, const struct srv_records *records,
                     struct buf *ignored)
{
    const char **all =
        arena_alloc(lookup->arena, (lookup->count + records->count + 1) * sizeof(*all));
    for (size_t i = 0; i < lookup->count; i++) {
        all[i] = lookup->urls[i];
    }
    lookup->urls = all;
    for (size_t i = 0; i < records->count; i++) {
        const struct srv_record *record = &records->items[i];
        const char *url =
            arena_printf(lookup->arena, "%s://%s:%u", scheme, record->host, record->port);
        if (lookup->options->takes_insecure || strcmp(scheme, "https") == 0) {
            all[lookup->count++] = url;
        } else {
            buf_printf(ignored, "ignoring discovered insecure endpoint \"%s\"\n", url);
        }
    }
}

static void lookup_service(struct lookup *lookup, const char *scheme, const char *service_name,
                           struct buf *ignored, struct buf *errors)
{
    const struct srv_endpoints_options *options = lookup->options;
    struct srv_records records;
    struct errbuf why = {""};
    const char *service = arena_printf(lookup->arena, "%s%s%s", service_name,
                                       options->suffix[0] == 0 ? "" : "-", options->suffix);
    if (options->resolver->srv(lookup->arena, service, options->domain, &records, &why) == ERR_OK) {
        lookup->has_records = true;
        add_urls(lookup, scheme, &records, ignored);
    } else {
        buf_printf(errors, "%s%s", errors->len == 0 ? "" : " and ", why.text);
    }
}

FALLIBLE srv_endpoints(struct arena *arena, const struct srv_endpoints_options *options,
                       const char *const **out, size_t *count_out, struct buf *ignored,
                       struct errbuf *why)
{
    struct lookup lookup = {.arena = arena, .options = options};
    struct buf errors = {0};
    enum err err = ERR_OK;
    if (options->resolver == NULL) {
        return errf(why, ERR_UNSUPPORTED,
                    "--discovery-srv: this program was built without DNS lookups");
    }
    lookup_service(&lookup, "https", "etcd-client-ssl", ignored, &errors);
    lookup_service(&lookup, "http", "etcd-client", ignored, &errors);
    if (lookup.has_records) {
        *out = lookup.urls;
        *count_out = lookup.count;
    } else {
        err = errf(why, ERR_NOT_FOUND, "dns lookup errors: %s", buf_cstr(&errors));
    }
    buf_fini(&errors);
    return err;
}
