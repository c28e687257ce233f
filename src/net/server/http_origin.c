#include "net/server/http_origin.h"

#include "base/digest.h"
#include "base/err.h"
#include "base/mem.h"

/* Hash seeds, which keep a name distinct from a host with the same text. */
enum { SEED_NAME = 1, SEED_HOST };

/* Strips the port and brackets from an address. The path of a Unix socket is returned whole. */
static struct slice host_of(const char *address)
{
    const char *colon = strrchr(address, ':');
    if (colon == NULL || strchr(address, '/') != NULL) {
        return slice_str(address);
    }
    size_t len = (size_t)(colon - address);
    bool has_brackets = len >= 2 && address[0] == '[' && address[len - 1] == ']';
    return has_brackets ? slice_of(address + 1, len - 2) : slice_of(address, len);
}

struct http_origin *http_origin_new(const char *address, struct slice common_name, uint64_t serial)
{
    size_t address_size = strlen(address) + 1;
    struct http_origin *origin = mem_alloc(sizeof(*origin) + address_size + common_name.len);
    char *text = (char *)(origin + 1);
    memcpy(text, address, address_size);
    if (common_name.len > 0) {
        memcpy(text + address_size, common_name.data, common_name.len);
    }
    *origin = (struct http_origin){
        .refs = 1,
        .connection = hash64(serial, slice_str(address)),
        .address = text,
        .host = host_of(text),
        .common_name = slice_of(text + address_size, common_name.len),
    };
    origin->client =
        common_name.len > 0 ? http_origin_client_of(common_name) : hash64(SEED_HOST, origin->host);
    list_init(&origin->close_hooks);
    return origin;
}

uint64_t http_origin_client_of(struct slice name)
{
    return hash64(SEED_NAME, name);
}

struct http_origin *http_origin_ref(struct http_origin *origin)
{
    ASSERT(origin->refs > 0);
    origin->refs++;
    return origin;
}

void http_origin_on_close(struct http_origin *origin, struct http_close_hook *hook,
                          void (*closed)(struct http_close_hook *hook))
{
    ASSERT(!origin->is_closed);
    hook->closed = closed;
    list_add_tail(&origin->close_hooks, &hook->link);
}

void http_origin_close(struct http_origin *origin)
{
    origin->is_closed = true;
    usage_meter_close(&origin->meter);
    while (!list_empty(&origin->close_hooks)) {
        struct http_close_hook *hook =
            CONTAINER_OF(list_pop(&origin->close_hooks), struct http_close_hook, link);
        hook->closed(hook);
    }
}

void http_origin_unref(struct http_origin **origin)
{
    if (*origin != NULL && --(*origin)->refs == 0) {
        http_origin_close(*origin);
        usage_meter_fini(&(*origin)->meter);
        mem_free(*origin);
    }
    *origin = NULL;
}
