#include "programs/ui/guard.h"

#include "unit.h"

static void bytes_fill(uint8_t secrets[2 * GUARD_SECRET_LEN])
{
    for (size_t i = 0; i < 2 * GUARD_SECRET_LEN; i++) {
        secrets[i] = (uint8_t)(i * 7 + 1);
    }
}

static struct guard guard_at(const char *host, const char *port, bool is_secure)
{
    uint8_t secrets[2 * GUARD_SECRET_LEN];
    struct guard guard;
    bytes_fill(secrets);
    guard_init(&guard, host, port, is_secure, secrets);
    return guard;
}

/* A request of the page itself: what the tests change one field of. */
static struct guard_request good_request(const struct guard *guard)
{
    return (struct guard_request){
        .host = SLICE("127.0.0.1:8080"),
        .origin = SLICE("http://127.0.0.1:8080"),
        .site = SLICE("same-origin"),
        .session = slice_str(guard->session),
    };
}

TEST(guard, a_token_begins_one_session)
{
    struct guard guard = guard_at("127.0.0.1", "8080", false);
    struct guard_request request = {
        .host = SLICE("127.0.0.1:8080"), .token = slice_str(guard.token), .is_entry_page = true};
    assert_int_equal(strlen(guard.token), 64);
    assert_string_not_equal(guard.token, guard.session);
    assert_int_equal(guard_judge(&guard, &request), GUARD_BEGIN_SESSION);
    assert_int_equal(guard_judge(&guard, &request), GUARD_SERVE);
    request.is_entry_page = false;
    assert_int_equal(guard_judge(&guard, &request), GUARD_NO_SESSION);
}

TEST(guard, a_wrong_token_does_not_use_up_the_right_one)
{
    struct guard guard = guard_at("127.0.0.1", "8080", false);
    struct guard_request request = {
        .host = SLICE("127.0.0.1:8080"), .token = slice_str(guard.session), .is_entry_page = true};
    assert_int_equal(guard_judge(&guard, &request), GUARD_WRONG_TOKEN);
    request.token = SLICE("7");
    assert_int_equal(guard_judge(&guard, &request), GUARD_WRONG_TOKEN);
    request.token = slice_str(guard.token);
    assert_int_equal(guard_judge(&guard, &request), GUARD_BEGIN_SESSION);
}

TEST(guard, a_token_is_good_at_the_entry_alone)
{
    struct guard guard = guard_at("127.0.0.1", "8080", false);
    struct guard_request request = {.host = SLICE("127.0.0.1:8080"),
                                    .token = slice_str(guard.token)};
    assert_int_equal(guard_judge(&guard, &request), GUARD_NO_SESSION);
}

TEST(guard, a_session_needs_its_secret)
{
    struct guard guard = guard_at("127.0.0.1", "8080", false);
    struct guard other = guard;
    struct guard_request request = good_request(&other);
    assert_int_equal(guard_judge(&guard, &request), GUARD_SERVE);
    other.session[strlen(other.session) - 1] ^= 1;
    assert_int_equal(guard_judge(&guard, &request), GUARD_NO_SESSION);
    request.session = slice_str(guard.token);
    assert_int_equal(guard_judge(&guard, &request), GUARD_NO_SESSION);
    request.session = SLICE_EMPTY;
    assert_int_equal(guard_judge(&guard, &request), GUARD_NO_SESSION);
}

TEST(guard, static_files_need_no_secret_but_the_own_origin)
{
    struct guard guard = guard_at("127.0.0.1", "8080", false);
    struct guard_request request = {.host = SLICE("127.0.0.1:8080"), .is_static = true};
    assert_int_equal(guard_judge(&guard, &request), GUARD_SERVE);
    request.site = SLICE("same-site");
    assert_int_equal(guard_judge(&guard, &request), GUARD_OTHER_SITE);
    request.host = SLICE("evil.example:8080");
    assert_int_equal(guard_judge(&guard, &request), GUARD_WRONG_HOST);
}

struct row {
    const char *text;
    enum guard_verdict verdict;
};

TEST(guard, other_names_of_the_server_are_refused)
{
    static const struct row rows[] = {
        {"127.0.0.1:8080", GUARD_SERVE},
        {"localhost:8080", GUARD_SERVE},
        {"", GUARD_WRONG_HOST},
        {":8080", GUARD_WRONG_HOST},
        {"127.0.0.1", GUARD_WRONG_HOST},
        {"127.0.0.1:80", GUARD_WRONG_HOST},
        {"127.0.0.1:80800", GUARD_WRONG_HOST},
        {"evil.example:8080", GUARD_WRONG_HOST},
        {"localhost.evil.example:8080", GUARD_WRONG_HOST},
        {"127.0.0.1.evil.example:8080", GUARD_WRONG_HOST},
        {"evil.example@127.0.0.1:8080", GUARD_WRONG_HOST},
    };
    struct guard guard = guard_at("127.0.0.1", "8080", false);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct guard_request request = good_request(&guard);
        request.host = slice_str(rows[i].text);
        request.origin = SLICE_EMPTY;
        assert_int_equal(guard_judge(&guard, &request), rows[i].verdict);
    }
}

TEST(guard, other_origins_are_refused)
{
    static const struct row rows[] = {
        {"", GUARD_SERVE},
        {"http://127.0.0.1:8080", GUARD_SERVE},
        {"null", GUARD_OTHER_SITE},
        {"https://127.0.0.1:8080", GUARD_OTHER_SITE},
        {"http://127.0.0.1:8081", GUARD_OTHER_SITE},
        {"http://localhost:8080", GUARD_OTHER_SITE},
        {"http://127.0.0.1:8080.evil.example", GUARD_OTHER_SITE},
        {"http://evil.example", GUARD_OTHER_SITE},
    };
    struct guard guard = guard_at("127.0.0.1", "8080", false);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct guard_request request = good_request(&guard);
        request.origin = slice_str(rows[i].text);
        assert_int_equal(guard_judge(&guard, &request), rows[i].verdict);
    }
}

/* "same-site" is what a page on another port of this host sends. */
TEST(guard, requests_that_other_pages_make_are_refused)
{
    static const struct row rows[] = {
        {"", GUARD_SERVE},
        {"none", GUARD_SERVE},
        {"same-origin", GUARD_SERVE},
        {"same-site", GUARD_OTHER_SITE},
        {"cross-site", GUARD_OTHER_SITE},
        {"something new", GUARD_OTHER_SITE},
    };
    struct guard guard = guard_at("127.0.0.1", "8080", false);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct guard_request request = good_request(&guard);
        request.site = slice_str(rows[i].text);
        assert_int_equal(guard_judge(&guard, &request), rows[i].verdict);
    }
}

TEST(guard, another_site_enters_only_with_the_unused_token)
{
    struct guard guard = guard_at("127.0.0.1", "8080", false);
    struct guard_request request = {.host = SLICE("127.0.0.1:8080"),
                                    .site = SLICE("cross-site"),
                                    .token = SLICE("guessed"),
                                    .is_entry_page = true};
    assert_int_equal(guard_judge(&guard, &request), GUARD_OTHER_SITE);
    request.token = slice_str(guard.token);
    assert_int_equal(guard_judge(&guard, &request), GUARD_BEGIN_SESSION);
    assert_int_equal(guard_judge(&guard, &request), GUARD_OTHER_SITE);
}

TEST(guard, a_server_at_all_addresses_takes_any_name_with_its_port)
{
    static const char *const hosts[] = {"0.0.0.0", "::", ""};
    for (size_t i = 0; i < ARRAY_LEN(hosts); i++) {
        struct guard guard = guard_at(hosts[i], "443", true);
        struct guard_request request = good_request(&guard);
        request.host = SLICE("node1.example");
        request.origin = SLICE("https://node1.example");
        assert_int_equal(guard_judge(&guard, &request), GUARD_SERVE);
        request.host = SLICE("node1.example:444");
        assert_int_equal(guard_judge(&guard, &request), GUARD_WRONG_HOST);
    }
}

TEST(guard, ipv6_hosts_have_brackets)
{
    struct guard guard = guard_at("::1", "8080", false);
    struct guard_request request = good_request(&guard);
    request.host = SLICE("[::1]:8080");
    request.origin = SLICE("http://[::1]:8080");
    assert_int_equal(guard_judge(&guard, &request), GUARD_SERVE);
}

TEST(guard, loopback_is_told_from_what_others_reach)
{
    assert_true(guard_is_loopback("127.0.0.1"));
    assert_true(guard_is_loopback("127.8.8.8"));
    assert_true(guard_is_loopback("::1"));
    assert_true(guard_is_loopback("localhost"));
    assert_false(guard_is_loopback(""));
    assert_false(guard_is_loopback("0.0.0.0"));
    assert_false(guard_is_loopback("::"));
    assert_false(guard_is_loopback("10.0.0.1"));
    assert_false(guard_is_loopback("127.0.0.1.example"));
    assert_false(guard_is_loopback("node1"));
}
