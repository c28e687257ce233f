#include "codec/http/http1_reader.h"

#include "unit.h"

struct seen {
    struct http1_reader *reader;
    unsigned status;
    struct buf body;
    char type[64];
    size_t body_max; /* then the callback has had enough */
};

static bool on_head(void *ctx)
{
    struct seen *seen = ctx;
    struct slice value = SLICE_EMPTY;
    seen->status = http1_reader_status(seen->reader);
    if (http1_reader_field(seen->reader, "CONTENT-TYPE", &value)) {
        snprintf(seen->type, sizeof(seen->type), "%.*s", (int)value.len, (const char *)value.data);
    }
    return true;
}

static bool on_body(void *ctx, struct slice bytes)
{
    struct seen *seen = ctx;
    buf_append_slice(&seen->body, bytes);
    return seen->body.len <= seen->body_max;
}

/* Feeds the text in pieces of `step` bytes, then the end, if it is not over before. */
static enum err read_it(struct seen *seen, const char *text, size_t step, bool is_head,
                        struct errbuf *why)
{
    struct http1_reader_options options = {.head_max = 300,
                                           .field_max = 3,
                                           .is_head = is_head,
                                           .on_head = on_head,
                                           .on_body = on_body,
                                           .ctx = seen};
    struct slice in = slice_str(text);
    enum err err = ERR_AGAIN;
    *seen = (struct seen){.reader = http1_reader_new(&options), .body_max = 100};
    while (in.len > 0 && err == ERR_AGAIN) {
        struct slice piece = slice_of(in.data, in.len < step ? in.len : step);
        err = http1_reader_feed(seen->reader, piece, why);
        in = slice_skip(in, piece.len);
    }
    if (err == ERR_AGAIN) {
        err = http1_reader_end(seen->reader, why);
    }
    http1_reader_free(&seen->reader);
    return err;
}

TEST(http1_reader, a_response_is_read_however_it_is_cut_and_framed)
{
    static const struct {
        const char *text;
        bool is_head;
        unsigned status;
        const char *body;
    } rows[] = {
        {"HTTP/1.1 200 OK\r\nContent-Type:  text/x \r\nContent-Length: 5\r\n\r\nhello", false, 200,
         "hello"},
        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nhel\r\n2;x=y\r\nlo\r\n0\r\n"
         "Trailer: dropped\r\n\r\n",
         false, 200, "hello"},
        {"HTTP/1.0 200 OK\r\n\r\nuntil the end", false, 200, "until the end"},
        {"HTTP/1.1 204 No Content\r\n\r\n", false, 204, ""},
        {"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", true, 200, ""},
        {"HTTP/1.1 100 Continue\r\nA: 1\r\nB: 2\r\n\r\nHTTP/1.1 410 Gone\r\nC: 1\r\nD: 2\r\n"
         "Content-Length: 4\r\n\r\ngone",
         false, 410, "gone"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        for (size_t step = 1; step < 100; step += 7) {
            struct seen seen;
            struct errbuf why = {""};
            enum err err = read_it(&seen, rows[i].text, step, rows[i].is_head, &why);
            assert_string_equal(why.text, "");
            assert_int_equal(err, ERR_OK);
            assert_int_equal(seen.status, rows[i].status);
            assert_string_equal(buf_cstr(&seen.body), rows[i].body);
            assert_string_equal(seen.type, i == 0 ? "text/x" : "");
            buf_fini(&seen.body);
        }
    }
}

TEST(http1_reader, what_is_cut_off_wrong_or_too_large_is_refused_with_a_sentence)
{
    static const struct {
        const char *text;
        enum err err;
        const char *why;
    } rows[] = {
        {"", ERR_EOF, "EOF"},
        {"HTTP/1.1 20", ERR_EOF, "unexpected EOF"},
        {"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhell", ERR_EOF, "unexpected EOF"},
        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n", ERR_EOF,
         "unexpected EOF"},
        {"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n12", ERR_INVALID, "malformed HTTP response"},
        {"HTTP/1.1 200 OK\r\n: nameless\r\n\r\n", ERR_INVALID, "malformed HTTP response"},
        {"SSH-2.0-OpenSSH_9.2\r\n", ERR_INVALID, "malformed HTTP response"},
        {"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n",
         ERR_INVALID, "malformed HTTP response"},
        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n", ERR_INVALID,
         "malformed HTTP response"},
        {"HTTP/1.1 200 OK\r\nA: 1\r\nB: 2\r\nC: 3\r\nD: 4\r\n\r\n", ERR_TOO_LARGE,
         "the HTTP response header is longer than 300 bytes or 3 fields"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct seen seen;
        struct errbuf why = {""};
        assert_int_equal(read_it(&seen, rows[i].text, 10, false, &why), rows[i].err);
        assert_string_equal(why.text, rows[i].why);
        buf_fini(&seen.body);
    }
}

TEST(http1_reader, a_head_without_end_meets_its_limit)
{
    struct seen seen;
    struct buf text = {0};
    buf_append_str(&text, "HTTP/1.1 200 OK\r\nA: ");
    for (unsigned i = 0; i < 400; i++) {
        buf_append_byte(&text, 'a');
    }
    assert_int_equal(read_it(&seen, buf_cstr(&text), 10, false, NULL), ERR_TOO_LARGE);
    assert_int_equal(seen.status, 0);
    buf_fini(&seen.body);
    buf_fini(&text);
}

TEST(http1_reader, who_has_enough_of_a_body_gets_no_more)
{
    struct seen seen;
    struct buf text = {0};
    buf_append_str(&text, "HTTP/1.0 200 OK\r\n\r\n");
    for (unsigned i = 0; i < 400; i++) {
        buf_append_byte(&text, 'a');
    }
    assert_int_equal(read_it(&seen, buf_cstr(&text), 10, false, NULL), ERR_CANCELED);
    assert_true(seen.body.len <= 110);
    buf_fini(&seen.body);
    buf_fini(&text);
}

TEST(http1_reader, a_request_is_written_with_its_fields_on_one_line_each)
{
    struct buf out = {0};
    const struct http1_field fields[] = {{SLICE("X-Raft-To"), SLICE("a\r\nInjected: yes")}};
    http1_request_head(&out, "POST", "/raft", "10.0.0.1:2380", fields, 1, 12);
    assert_string_equal(buf_cstr(&out), "POST /raft HTTP/1.1\r\nHost: 10.0.0.1:2380\r\n"
                                        "X-Raft-To: a  Injected: yes\r\nContent-Length: 12\r\n"
                                        "\r\n");
    buf_reset(&out);
    http1_request_head(&out, "GET", "/version", "[::1]:2380", NULL, 0, UINT64_MAX);
    assert_string_equal(buf_cstr(&out), "GET /version HTTP/1.1\r\nHost: [::1]:2380\r\n\r\n");
    buf_fini(&out);
}
