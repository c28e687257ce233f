#include "programs/etcdctl/diagnose/command_line.h"

#include "unit.h"

static void expect(const char *arguments, const char *lines)
{
    struct arena arena;
    struct json *json = NULL;
    struct buf out = {0};
    arena_init(&arena);
    assert_int_equal(json_parse(&arena, slice_str(arguments), &json, NULL), ERR_OK);
    command_line_redact(json, &out);
    assert_string_equal(buf_cstr(&out), lines);
    buf_fini(&out);
    arena_fini(&arena);
}

TEST(command_line, harmless_values_are_kept)
{
    expect("[\"etcd\",\"--name\",\"m1\",\"-data-dir=/"
           "d\",\"--pre-vote=false\",\"--debug\",\"--max-wals=3\"]",
           "etcd\n--name\nm1\n-data-dir=/d\n--pre-vote=false\n--debug\n--max-wals=3\n");
}

TEST(command_line, secrets_and_unknown_values_are_hidden)
{
    expect("[\"etcd\",\"--new-flag=s\",\"--new-flag\",\"s\",\"s\",\"--password-file=s\"]",
           "etcd\n--new-flag=(hidden)\n--new-flag\n(hidden)\n(hidden)\n--password-file=(hidden)\n");
    expect(
        "[\"etcd\",\"--join-password\",\"--name=s\",\"--join-user=true\",\"--join=http://u:s@h\"]",
        "etcd\n--join-password\n(hidden)\n--join-user=(hidden)\n--join=http://(hidden)@h\n");
    expect("[\"etcd\",\"--discovery-insecure-transport\",\"--discovery-password\",\"-s\"]",
           "etcd\n--discovery-insecure-transport\n(hidden)\n(hidden)\n");
    expect("[\"etcd\",\"--join-password\",\"--user\",\"--join-user\",\"-s\"]",
           "etcd\n--join-password\n(hidden)\n(hidden)\n(hidden)\n");
    expect("{\"a\":\"s\"}", "");
}
