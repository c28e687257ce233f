/* Lists of URLs against a resolver with few names. */
#include "config/same_urls.h"

#include "env/resolver.h"
#include "unit.h"

static enum err find_addresses(struct arena *arena, const char *host, unsigned *patience_s,
                               struct resolved *out, struct errbuf *why)
{
    static const struct {
        const char *host;
        const char *addresses[2];
    } hosts[] = {
        {"a", {"10.0.0.1", NULL}}, {"a.example.org", {"fd00::1", "10.0.0.1"}},
        {"b", {"10.0.0.2", NULL}}, {"10.0.0.1", {"10.0.0.1", NULL}},
        {"::1", {"::1", NULL}},    {"0::1", {"::1", NULL}},
    };
    for (size_t i = 0; i < ARRAY_LEN(hosts); i++) {
        if (strcmp(hosts[i].host, host) == 0) {
            out->items = arena_alloc(arena, sizeof(hosts[i].addresses));
            memcpy(out->items, hosts[i].addresses, sizeof(hosts[i].addresses));
            out->count = hosts[i].addresses[1] == NULL ? 1 : 2;
            return ERR_OK;
        }
    }
    *patience_s = 0;
    return errf(why, ERR_NOT_FOUND, "lookup %s: no such host", host);
}

static const struct resolver few_names = {.addresses = find_addresses};

TEST(same_urls, a_place_has_several_spellings)
{
    static const struct {
        const char *a;
        const char *b;
        const char *reason; /* NULL: the same */
    } cases[] = {
        {"http://unknown:1", "http://unknown:1", NULL},
        {"http://a:1", "http://10.0.0.1:1", NULL},
        {"http://a:1", "http://a.example.org:1", NULL},
        {"http://[::1]:1", "http://[0::1]:1", NULL},
        {"http://a:1,http://b:1", "http://10.0.0.1:1,http://b:1", NULL},
        {"http://b:1,http://a:2", "http://a.example.org:2,http://b:1", NULL},
        {"http://a:1", "http://a:1,http://b:1",
         "len([\"http://a:1\"]) != len([\"http://a:1\" \"http://b:1\"])"},
        {"http://a:1", "http://b:1",
         "resolved urls: \"http://a:1\" matches none of [\"http://b:1\"]"},
        {"http://a:1", "http://10.0.0.1:2",
         "resolved urls: \"http://a:1\" matches none of [\"http://10.0.0.1:2\"]"},
        {"http://a:1", "https://10.0.0.1:1",
         "resolved urls: \"http://a:1\" matches none of [\"https://10.0.0.1:1\"]"},
        {"http://a:1,http://10.0.0.1:1", "http://a:1,http://b:1",
         "resolved urls: \"http://a:1\" matches none of [\"http://a:1\" \"http://b:1\"]"},
        {"http://a:1", "http://unknown:1",
         "failed to resolve \"http://unknown:1\" (lookup unknown: no such host)"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct arena arena;
        struct url_list a;
        struct url_list b;
        arena_init(&arena);
        struct same_urls same = {.arena = &arena, .resolver = &few_names, .retry_budget_s = 3};
        assert_int_equal(url_list_parse(&arena, slice_str(cases[i].a), &a, NULL), ERR_OK);
        assert_int_equal(url_list_parse(&arena, slice_str(cases[i].b), &b, NULL), ERR_OK);
        const char *reason = same_urls_differ(&same, &a, &b);
        print_message("# %s %s\n", cases[i].a, cases[i].b);
        if (cases[i].reason == NULL) {
            assert_null(reason);
        } else {
            assert_non_null(reason);
            assert_string_equal(reason, cases[i].reason);
        }
        arena_fini(&arena);
    }
}
