/* Parsing of endpoint addresses. */
#include "client/endpoint.h"

#include "base/mem.h"

#include "unit.h"

TEST(endpoint, endpoints_are_taken_apart)
{
    static const struct {
        const char *text;
        const char *host;
        const char *port;
        const char *authority;
        enum endpoint_security security;
    } cases[] = {
        {"127.0.0.1:2379", "127.0.0.1", "2379", "127.0.0.1:2379", ENDPOINT_EITHER},
        {"http://node1:2379", "node1", "2379", "node1:2379", ENDPOINT_CLEARTEXT},
        {"http://u:p@node1:2379/x?y", "node1", "2379", "node1:2379", ENDPOINT_CLEARTEXT},
        {"https://node1:2379", "node1", "2379", "node1:2379", ENDPOINT_TLS},
        {"[::1]:2379", "::1", "2379", "[::1]:2379", ENDPOINT_EITHER},
        {"http://[fe80::1]:2379", "fe80::1", "2379", "[fe80::1]:2379", ENDPOINT_CLEARTEXT},
        {":2379", "localhost", "2379", ":2379", ENDPOINT_EITHER},
        {"unix:///run/etcd.sock", "/run/etcd.sock", "unix", "etcd.sock", ENDPOINT_EITHER},
        {"unix://etcd.sock", "etcd.sock", "unix", "etcd.sock", ENDPOINT_EITHER},
        {"unix:dir/etcd.sock", "dir/etcd.sock", "unix", "etcd.sock", ENDPOINT_EITHER},
        {"unixs://etcd.sock", "etcd.sock", "unix", "etcd.sock", ENDPOINT_TLS},
    };
    struct arena arena;
    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct endpoint endpoint;
        assert_int_equal(endpoint_parse(&arena, cases[i].text, &endpoint, NULL), ERR_OK);
        assert_string_equal(endpoint.host, cases[i].host);
        assert_string_equal(endpoint.port, cases[i].port);
        assert_string_equal(endpoint.authority, cases[i].authority);
        assert_int_equal(endpoint.security, cases[i].security);
        assert_string_equal(endpoint.text, cases[i].text);
    }
    arena_fini(&arena);
}

TEST(endpoint, endpoints_that_are_none_are_refused_by_name)
{
    static const char *const cases[][2] = {
        {"", "endpoint \"\": missing port in address"},
        {"localhost", "endpoint \"localhost\": missing port in address"},
        {"localhost:", "endpoint \"localhost:\": missing port in address"},
        {"http://", "endpoint \"http://\": missing port in address"},
        {"http://node/path:1", "endpoint \"http://node/path:1\": missing port in address"},
        {"::1:2379", "endpoint \"::1:2379\": too many colons in address"},
        {"[::1]", "endpoint \"[::1]\": missing port in address"},
        {"[::1:2379", "endpoint \"[::1:2379\": missing port in address"},
        {"[:1", "endpoint \"[:1\": missing port in address"},
        {"ftp://node:1", "endpoint \"ftp://node:1\": unknown scheme: use http, https or unix"},
        {"unix://", "endpoint \"unix://\": the socket path is missing"},
    };
    struct arena arena;
    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct endpoint endpoint;
        struct errbuf why = {{0}};
        assert_int_equal(endpoint_parse(&arena, cases[i][0], &endpoint, &why), ERR_INVALID);
        assert_string_equal(why.text, cases[i][1]);
    }
    arena_fini(&arena);
}

TEST(endpoint, endpoints_are_taken_as_etcdctl_takes_them)
{
    static const struct {
        const char *text;
        const char *host;
        const char *port;
        const char *error;
    } cases[] = {
        {"h:1", "h", "1", ""},
        {" h:1\n", "h", "1", ""},
        {"HTTP://h:1", "h", "1", ""},
        {"Http://u:p@h:1//x/y?z", "h", "1", ""},
        {"[::1]:1", "::1", "1", ""},
        {"http://[::1]:1/", "::1", "1", ""},
        {":1", "localhost", "1", ""},
        {"unix:///a/b:0", "/a/b:0", "unix", ""},
        {"UNIX://a", "a", "unix", ""},
        {"unix:a", "a", "unix", ""},
        {"h", "", "", "endpoint \"h\": missing port in address"},
        {"http://h", "", "", "endpoint \"http://h\": missing port in address"},
        {"h:", "", "", "endpoint \"h:\": missing port in address"},
        {"h:abc", "", "", "endpoint \"h:abc\": invalid port \"abc\""},
        {"h:1/", "", "", "endpoint \"h:1/\": invalid port \"1/\""},
        {"h:65536", "", "", "endpoint \"h:65536\": invalid port \"65536\""},
        {"::1:1", "", "", "endpoint \"::1:1\": too many colons in address"},
        {"ftp://h:1", "", "", "endpoint \"ftp://h:1\": unknown scheme: use http, https or unix"},
    };
    struct arena arena;
    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct endpoint endpoint = {.host = "", .port = ""};
        struct errbuf why = {{0}};
        enum err err = endpoint_parse(&arena, cases[i].text, &endpoint, &why);
        assert_string_equal(why.text, cases[i].error);
        assert_int_equal(err, cases[i].error[0] == 0 ? ERR_OK : ERR_INVALID);
        assert_string_equal(endpoint.host, cases[i].host);
        assert_string_equal(endpoint.port, cases[i].port);
    }
    arena_fini(&arena);
}
