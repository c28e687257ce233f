#include "proxy/logins.h"

#include "unit.h"

#include <stdio.h>

static void log_in(struct logins *logins, const char *user, const char *token)
{
    struct buf request = {0};
    struct buf response = {0};
    buf_printf(&request, "\x0a%c%s\x12\x02pw", (char)strlen(user), user);
    buf_printf(&response, "\x12%c%s", (char)strlen(token), token);
    logins_record(logins, buf_slice(&request), buf_slice(&response));
    buf_fini(&request);
    buf_fini(&response);
}

static bool share(const struct logins *logins, const char *token, const char *other_token)
{
    struct buf one = {0};
    struct buf other = {0};
    logins_principal(logins, slice_str(token), &one);
    logins_principal(logins, slice_str(other_token), &other);
    bool is_same = slice_eq(buf_slice(&one), buf_slice(&other));
    buf_fini(&one);
    buf_fini(&other);
    return is_same;
}

TEST(proxy_logins, only_tokens_of_one_user_have_the_same_principal)
{
    struct logins *logins = logins_new(1);
    log_in(logins, "ann", "a.1");
    log_in(logins, "ann", "a.2");
    log_in(logins, "bob", "b.3");
    assert_true(share(logins, "a.1", "a.2"));
    assert_true(share(logins, "unknown", "unknown"));
    assert_true(share(logins, "", ""));
    assert_false(share(logins, "a.1", "b.3"));
    assert_false(share(logins, "a.1", "ann"));
    assert_false(share(logins, "a.1", ""));
    assert_false(share(logins, "unknown", "other"));
    logins_free(&logins);
}

TEST(proxy_logins, a_user_with_another_password_is_another_principal)
{
    struct logins *logins = logins_new(1);
    log_in(logins, "ann", "a.1");
    logins_record(logins, SLICE("\x0a\003ann\x12\003new"), SLICE("\x12\003a.2"));
    assert_false(share(logins, "a.1", "a.2"));
    logins_free(&logins);
}

TEST(proxy_logins, a_repeated_name_is_read_as_the_cluster_reads_it)
{
    struct logins *logins = logins_new(1);
    log_in(logins, "ann", "a.1");
    log_in(logins, "bob", "b.2");
    logins_record(logins, SLICE("\x0a\003ann\x0a\003bob\x12\002pw"), SLICE("\x12\003b.3"));
    assert_true(share(logins, "b.2", "b.3"));
    assert_false(share(logins, "a.1", "b.3"));
    logins_free(&logins);
}

TEST(proxy_logins, the_oldest_login_is_forgotten_at_the_limit)
{
    struct logins *logins = logins_new(1);
    for (unsigned i = 0; i <= LOGINS_MAX; i++) {
        char token[16];
        snprintf(token, sizeof(token), "a.%u", i);
        log_in(logins, "ann", token);
    }
    assert_false(share(logins, "a.0", "a.2"));
    assert_true(share(logins, "a.1", "a.2"));
    logins_free(&logins);
}
