/* Serves POST /ui/decode and /ui/diff. Each request is a job on the codec thread pool, which parses the JSON body,
 * decodes or compares the values and builds the response; the loop then sends it. */
#include "programs/ui/decode.h"

#include "base/digest.h"
#include "base/text/json_writer.h"
#include "codec/json/json_reader.h"
#include "programs/decode/compare.h"
#include "programs/ui/ui_priv.h"

struct decode_job {
    struct job job;
    struct ui *ui;
    struct http_request *request;
    /* a copy, because the loop moves the request's buffer if the client disconnects */
    struct buf body;
    bool is_diff;
    enum err err;
    struct errbuf why;
    struct buf response;
};

struct decode_request {
    struct buf key;
    struct buf value;
    struct buf old;
    struct buf new;
    struct compare_options options;
};

/* Reads one field of the request's JSON object, and rejects unknown ones. */
static FALLIBLE read_field(struct json_reader *reader, struct slice name, bool is_diff,
                           struct decode_request *request, struct errbuf *why)
{
    struct buf *bytes = slice_eq_str(name, "key")                 ? &request->key
                        : !is_diff && slice_eq_str(name, "value") ? &request->value
                        : is_diff && slice_eq_str(name, "old")    ? &request->old
                        : is_diff && slice_eq_str(name, "new")    ? &request->new
                                                                  : NULL;
    int name_len = name.len < 64 ? (int)name.len : 64;
    if (bytes != NULL) {
        buf_reset(bytes);
        if (base64_decode(json_reader_string(reader), bytes) != ERR_OK) {
            return errf(why, ERR_INVALID, "invalid base64 in \"%.*s\"", name_len,
                        (const char *)name.data);
        }
    } else if (slice_eq_str(name, "show_secrets")) {
        request->options.show_secrets = json_reader_bool(reader);
    } else if (is_diff && slice_eq_str(name, "decode")) {
        /* Null means the default, as it does for the other fields. */
        bool is_null = json_reader_peek(reader) == 'n';
        request->options.is_raw = !json_reader_bool(reader) && !is_null;
    } else {
        return errf(why, ERR_INVALID, "unknown member \"%.*s\"", name_len,
                    name_len == 0 ? "" : (const char *)name.data);
    }
    return ERR_OK;
}

static FALLIBLE read_request(struct decode_job *job, struct decode_request *request)
{
    struct json_reader reader;
    struct slice name;
    enum err err = ERR_OK;
    json_reader_init(&reader, buf_slice(&job->body));
    json_reader_open(&reader, '{');
    while (err == ERR_OK && json_reader_member(&reader, &name)) {
        err = read_field(&reader, name, job->is_diff, request, &job->why);
    }
    if (err == ERR_OK) {
        err = json_reader_finish(&reader, &job->why);
    }
    json_reader_fini(&reader);
    return err;
}

static struct json_writer begin_response(struct decode_result result, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_PROTO);
    json_put_str(&json, "kind", decode_kind_name(result.kind));
    json_put_bool(&json, "masked", result.is_masked);
    json_put_bool(&json, "truncated", result.is_truncated);
    return json;
}

static void write_decoded(const struct decode_request *request, struct buf *out)
{
    const struct decode_options options = {.show_secrets = request->options.show_secrets};
    struct buf text = {0};
    struct json_writer json = begin_response(
        decode_value(buf_slice(&request->key), buf_slice(&request->value), options, &text), out);
    json_put_text(&json, "text", buf_slice(&text));
    json_end(&json);
    buf_fini(&text);
}

static void write_diff(const struct decode_request *request, struct buf *out)
{
    static const char *const ops[] = {
        [LINE_EQUAL] = "equal", [LINE_REMOVED] = "removed", [LINE_ADDED] = "added"};
    struct comparison comparison;
    comparison_init(&comparison, buf_slice(&request->key), buf_slice(&request->old),
                    buf_slice(&request->new), request->options);
    struct json_writer json = begin_response(comparison.result, out);
    json_put_str(&json, "note", comparison.note);
    json_open_array(&json, "runs");
    for (size_t i = 0; i < comparison.lines.run_count; i++) {
        struct line_run run = comparison.lines.runs[i];
        json_open_object(&json, nullptr);
        json_put_str(&json, "op", ops[run.op]);
        json_open_array(&json, "lines");
        for (size_t j = 0; j < run.count; j++) {
            struct slice line;
            run.text = slice_split(run.text, '\n', &line);
            json_put_text(&json, nullptr, line);
        }
        json_close(&json);
        json_close(&json);
    }
    json_close(&json);
    json_end(&json);
    comparison_fini(&comparison);
}

static void decode_job_run(struct job *base)
{
    struct decode_job *job = CONTAINER_OF(base, struct decode_job, job);
    struct decode_request request = {0};
    job->err = read_request(job, &request);
    if (job->err == ERR_OK) {
        (job->is_diff ? write_diff : write_decoded)(&request, &job->response);
    }
    buf_fini(&request.key);
    buf_fini(&request.value);
    buf_fini(&request.old);
    buf_fini(&request.new);
}

static void decode_job_done(struct job *base)
{
    struct decode_job *job = CONTAINER_OF(base, struct decode_job, job);
    if (job->err == ERR_OK) {
        ui__reply_json(job->ui, job->request, buf_slice(&job->response));
    } else {
        gateway_refuse(&job->ui->gateway, job->request, GRPC_INVALID_ARGUMENT, job->why.text);
    }
    buf_fini(&job->body);
    buf_fini(&job->response);
    mem_free(job);
}

static void submit(struct ui *ui, struct http_request *request, bool is_diff)
{
    struct decode_job *job = NEW(struct decode_job);
    job->job = (struct job){.run = decode_job_run, .done = decode_job_done};
    job->ui = ui;
    job->request = request;
    buf_append_slice(&job->body, http_body(request));
    job->is_diff = is_diff;
    executor_submit(ui->gateway.pool, &job->job);
}

void ui_decode_serve(struct ui *ui, struct http_request *request)
{
    submit(ui, request, false);
}

void ui_diff_serve(struct ui *ui, struct http_request *request)
{
    submit(ui, request, true);
}
