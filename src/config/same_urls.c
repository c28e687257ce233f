/* Compares two lists of URLs: first as text, and only if that differs, by the addresses that their hosts resolve
 * to. */
#include "config/same_urls.h"

#include "env/resolver.h"

/* A URL, and the addresses of its host. */
struct resolved_url {
    const struct url *url;
    struct resolved addresses; /* empty for a Unix socket */
    bool is_matched;           /* already matched with a URL of the other list */
};

bool same_urls_equal_as_text(const struct url_list *a, const struct url_list *b)
{
    bool are_same = a->count == b->count;
    for (size_t i = 0; i < a->count && are_same; i++) {
        are_same = strcmp(a->items[i].text, b->items[i].text) == 0;
    }
    return are_same;
}

/* Formats a list as Go's %q does: ["a" "b"]. */
static const char *quote_list(struct arena *arena, const struct url_list *list)
{
    struct buf text = {0};
    buf_append_byte(&text, '[');
    for (size_t i = 0; i < list->count; i++) {
        buf_printf(&text, "%s\"%s\"", i == 0 ? "" : " ", list->items[i].text);
    }
    buf_append_byte(&text, ']');
    const char *copy = arena_strndup(arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

/* Resolves the URL's host. The first attempt has no retries. If it fails, logs a warning and retries for the time
 * that remains. */
static FALLIBLE find_addresses(struct same_urls *same, struct resolved_url *resolved_url,
                               struct errbuf *why)
{
    unsigned no_retry_s = 0;
    const char *host = resolved_url->url->hostname;
    if (strncmp(resolved_url->url->scheme, "unix", 4) == 0 ||
        same->resolver->addresses(same->arena, host, &no_retry_s, &resolved_url->addresses, why) ==
            ERR_OK) {
        return ERR_OK;
    }
    if (same->log != NULL) {
        LOG_WARN(same->log, "failed to resolve URL Host", log_str("url", resolved_url->url->text),
                 log_i64("seconds-to-try-again", same->retry_budget_s), log_error(why->text));
    }
    return same->resolver->addresses(same->arena, host, &same->retry_budget_s,
                                     &resolved_url->addresses, why);
}

/* Resolves every URL of the list. Returns NULL and sets *reason if one cannot be resolved. */
static struct resolved_url *resolve(struct same_urls *same, const struct url_list *list,
                                    const char **reason)
{
    struct resolved_url *resolved_urls =
        arena_alloc(same->arena, (list->count + 1) * sizeof(*resolved_urls));
    for (size_t i = 0; i < list->count; i++) {
        struct errbuf why = {""};
        resolved_urls[i] = (struct resolved_url){.url = &list->items[i]};
        if (find_addresses(same, &resolved_urls[i], &why) != ERR_OK) {
            *reason = arena_printf(same->arena, "failed to resolve \"%s\" (%s)",
                                   list->items[i].text, why.text);
            return NULL;
        }
    }
    return resolved_urls;
}

static bool share_address(const struct resolved_url *a, const struct resolved_url *b)
{
    for (size_t i = 0; i < a->addresses.count; i++) {
        for (size_t k = 0; k < b->addresses.count; k++) {
            if (strcmp(a->addresses.items[i], b->addresses.items[k]) == 0) {
                return true;
            }
        }
    }
    return false;
}

static bool is_same(const struct resolved_url *a, const struct resolved_url *b)
{
    return strcmp(a->url->text, b->url->text) == 0 ||
           (strcmp(a->url->scheme, b->url->scheme) == 0 &&
            strcmp(a->url->port, b->url->port) == 0 && share_address(a, b));
}

const char *same_urls_differ(struct same_urls *same, const struct url_list *a,
                             const struct url_list *b)
{
    const char *reason = NULL;
    if (a->count != b->count) {
        return arena_printf(same->arena, "len(%s) != len(%s)", quote_list(same->arena, a),
                            quote_list(same->arena, b));
    }
    if (same_urls_equal_as_text(a, b)) {
        return NULL;
    }
    if (same->resolver == NULL) {
        size_t at = 0;
        while (strcmp(a->items[at].text, b->items[at].text) == 0) {
            at++;
        }
        return arena_printf(same->arena, "resolved urls: \"%s\" != \"%s\"", a->items[at].text,
                            b->items[at].text);
    }
    struct resolved_url *ours = resolve(same, a, &reason);
    struct resolved_url *theirs = ours == NULL ? NULL : resolve(same, b, &reason);
    /* Match each URL of `a` with a different URL of `b`, in any order. */
    for (size_t i = 0; i < a->count && reason == NULL; i++) {
        size_t k = 0;
        while (k < b->count && (theirs[k].is_matched || !is_same(&ours[i], &theirs[k]))) {
            k++;
        }
        if (k == b->count) {
            reason = arena_printf(same->arena, "resolved urls: \"%s\" matches none of %s",
                                  a->items[i].text, quote_list(same->arena, b));
        } else {
            theirs[k].is_matched = true;
        }
    }
    return reason;
}
