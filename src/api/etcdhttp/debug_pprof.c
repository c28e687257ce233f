/* /debug/pprof/: the paths of Go's net/http/pprof, for `go tool pprof`. They are enabled by --enable-pprof or, as in
 * upstream etcd, by --log-level=debug.
 *
 *   profile      CPU profile over `seconds` (default 30)
 *   goroutine    the current stack of each thread; threadcreate is an alias
 *   heap         memory that malloc() has allocated or retains; allocs is an alias
 *   cmdline, symbol
 *
 * Function names are read from files, so responses are built on the thread pool (submit_build_job()). A CPU profile
 * first samples, from cpu_begin() until its time is up, the client disconnects or the server stops. */
#include "api/v3rpc/rpc_priv.h"
#include "codec/proto/pprof.h"
#include "env/profiler.h"

#define RATE_HZ 100
#define SECONDS_DEFAULT 30
#define SECONDS_MAX 3600
#define SYMBOLS_MAX 10000 /* per request */

enum pprof_kind {
    PPROF_CPU,
    PPROF_THREADS,
    PPROF_HEAP,
    PPROF_SYMBOLS,
};

/* One request for a profile. It is freed after the response. */
struct pprof_run {
    struct job job;
    struct timer timer; /* PPROF_CPU: ends the sampling */
    /* PPROF_CPU: the shutdown hook; its `api` is NULL once sampling has ended. */
    struct rpc_lasting lasting;
    const struct web *web;
    const struct profiler *profiler;
    struct http_request *request;
    enum pprof_kind kind;
    bool is_text; /* debug=1: text instead of protobuf */
    wall_ns began;
    uint64_t duration_ns;
    struct profile profile;
    struct slice addresses; /* PPROF_SYMBOLS: "0x12+0x34"; points into the request */
    struct buf out;
    struct errbuf why;
    enum err err;
};

/* ---- on the pool ----------------------------------------------------------------------------- */

/* Returns an address inside the function of a frame. All frames but the first hold return addresses, which may
 * already belong to the next function. */
static uint64_t frame_address(const uint64_t *frames, size_t index)
{
    return frames[index] - (index > 0);
}

/* Encodes the sampled stacks of a CPU or thread profile in pprof's protobuf format. */
static void write_stacks(struct pprof_run *run, struct profile_names *names)
{
    static const struct pprof_type cpu[] = {{"samples", "count"}, {"cpu", "nanoseconds"}};
    static const struct pprof_type threads[] = {{"thread", "count"}};
    const struct profiler *profiler = run->profiler;
    const int64_t values[] = {1, (int64_t)(NS_PER_SEC / RATE_HZ)};
    bool is_cpu = run->kind == PPROF_CPU;
    struct pprof *pprof = is_cpu ? pprof_new(cpu, 2) : pprof_new(threads, 1);
    const struct profile_mapping *mapping = NULL;
    for (size_t i = 0; (mapping = profiler->mapping(names, i)) != NULL; i++) {
        pprof_mapping(pprof, mapping->start, mapping->end, mapping->offset, mapping->path);
    }
    pprof_set_period(pprof, is_cpu ? values[1] : 1, run->began, (int64_t)run->duration_ns);
    const uint64_t *frames = NULL;
    uint64_t thread = 0;
    size_t depth = 0;
    for (size_t at = 0; profile_next(&run->profile, &at, &thread, &frames, &depth);) {
        uint64_t locations[PROFILE_DEPTH_MAX];
        for (size_t i = 0; i < depth; i++) {
            uint64_t address = frame_address(frames, i);
            locations[i] = pprof_location(pprof, address, profiler->function(names, address));
        }
        pprof_sample(pprof, locations, depth, values, profiler->thread(names, thread));
    }
    pprof_finish(&pprof, &run->out);
}

static void write_stacks_text(struct pprof_run *run, struct profile_names *names)
{
    const uint64_t *frames = NULL;
    uint64_t thread = 0;
    size_t depth = 0;
    for (size_t at = 0; profile_next(&run->profile, &at, &thread, &frames, &depth);) {
        buf_printf(&run->out, "thread %llu [%s]:\n", (unsigned long long)thread,
                   run->profiler->thread(names, thread));
        for (size_t i = 0; i < depth; i++) {
            const char *function = run->profiler->function(names, frame_address(frames, i));
            buf_printf(&run->out, "\t0x%llx %s\n", (unsigned long long)frames[i],
                       function == NULL ? "?" : function);
        }
        buf_append_byte(&run->out, '\n');
    }
}

/* Writes malloc's three totals as pseudo-functions. Allocations have no call stacks here. */
static void write_heap(struct pprof_run *run)
{
    static const struct pprof_type space[] = {{"inuse_space", "bytes"}};
    static const char *const names[] = {"malloc: small blocks", "malloc: large blocks",
                                        "malloc: free, kept for later"};
    uint64_t used = 0;
    uint64_t kept = 0;
    uint64_t mapped = 0;
    run->profiler->heap(&used, &kept, &mapped);
    const int64_t values[] = {(int64_t)(used - mapped), (int64_t)mapped, (int64_t)kept};
    struct pprof *pprof = run->is_text ? NULL : pprof_new(space, 1);
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        if (run->is_text) {
            buf_printf(&run->out, "%12lld %s\n", (long long)values[i], names[i]);
        } else {
            uint64_t location = pprof_location(pprof, 0, names[i]);
            pprof_sample(pprof, &location, 1, &values[i], NULL);
        }
    }
    if (pprof != NULL) {
        pprof_set_period(pprof, 1, run->began, 0);
        pprof_finish(&pprof, &run->out);
    }
}

/* Writes one line for each address in "0x401000+0x402000" that belongs to a known function. */
static void write_symbols(struct pprof_run *run, struct profile_names *names)
{
    struct slice rest = run->addresses;
    buf_append_str(&run->out, "num_symbols: 1\n");
    for (size_t i = 0; rest.len > 0 && i < SYMBOLS_MAX; i++) {
        struct slice word;
        uint64_t address = 0;
        rest = slice_split(rest, '+', &word);
        if (slice_starts(word, SLICE("0x")) &&
            slice_hex_to_u64(slice_skip(word, 2), &address) == ERR_OK) {
            const char *function = run->profiler->function(names, address);
            if (function != NULL) {
                buf_printf(&run->out, "%#llx %s\n", (unsigned long long)address, function);
            }
        }
    }
}

static void build_response(struct job *job)
{
    struct pprof_run *run = CONTAINER_OF(job, struct pprof_run, job);
    if (run->kind == PPROF_HEAP) {
        write_heap(run);
        return;
    }
    if (run->kind == PPROF_THREADS) {
        run->err = run->profiler->threads(&run->profile, &run->why);
    }
    struct profile_names *names = run->profiler->names_open();
    if (run->kind == PPROF_SYMBOLS) {
        write_symbols(run, names);
    } else if (run->err == ERR_OK && run->is_text) {
        write_stacks_text(run, names);
    } else if (run->err == ERR_OK) {
        write_stacks(run, names);
    }
    run->profiler->names_close(&names);
}

/* ---- on the loop ----------------------------------------------------------------------------- */

static void reply(const struct pprof_run *run)
{
    bool is_text = run->is_text || run->kind == PPROF_SYMBOLS;
    const struct http_field fields[] = {
        {SLICE("Content-Type"),
         is_text ? SLICE("text/plain; charset=utf-8") : SLICE("application/octet-stream")},
        {SLICE("X-Content-Type-Options"), SLICE("nosniff")},
        {SLICE("Content-Disposition"), SLICE("attachment; filename=\"profile\"")},
    };
    if (run->err != ERR_OK) {
        web__reply_error(run->web, run->request, 500, run->why.text);
        return;
    }
    /* A text response omits the last field, Content-Disposition. */
    web__reply_fields(run->web, run->request, 200, fields, is_text ? 2 : 3, buf_slice(&run->out));
}

static void run_done(struct job *job)
{
    struct pprof_run *run = CONTAINER_OF(job, struct pprof_run, job);
    reply(run);
    profile_fini(&run->profile);
    buf_fini(&run->out);
    mem_free(run);
}

static void submit_build_job(struct pprof_run *run)
{
    run->job = (struct job){.run = build_response, .done = run_done};
    executor_submit(env_pool(run->web->api->options.env, POOL_CODEC), &run->job);
}

/* Stops sampling and starts building the response. Further calls do nothing. */
static void cpu_end(struct pprof_run *run)
{
    struct loop *loop = run->web->api->options.loop;
    if (run->lasting.api == NULL) {
        return;
    }
    timer_stop(loop, &run->timer);
    rpc__lasting_end(&run->lasting);
    run->lasting.api = NULL;
    run->profiler->stop(&run->profile);
    run->duration_ns = (uint64_t)(env_now_wall(run->web->api->options.env) - run->began);
    submit_build_job(run);
}

static void cpu_timeout(struct timer *timer)
{
    cpu_end(CONTAINER_OF(timer, struct pprof_run, timer));
}

static void cpu_on_shutdown(struct rpc_lasting *lasting, enum status)
{
    cpu_end(CONTAINER_OF(lasting, struct pprof_run, lasting));
}

static void cpu_on_disconnect(struct http_request *, bool gone, void *ctx)
{
    if (gone) {
        cpu_end(ctx);
    }
}

static void cpu_begin(struct pprof_run *run, uint64_t seconds)
{
    struct api *api = run->web->api;
    if (run->profiler->start(RATE_HZ, &run->why) != ERR_OK) {
        web__reply_error(run->web, run->request, 500,
                         arena_printf(http_arena(run->request),
                                      "Could not enable CPU profiling: %s", run->why.text));
        mem_free(run);
        return;
    }
    api__lasting_begin(api, &run->lasting, cpu_on_shutdown);
    timer_init(&run->timer, cpu_timeout);
    timer_start(api->options.loop, &run->timer, loop_now(api->options.loop) + seconds * NS_PER_SEC);
    http_on_gone(run->request, cpu_on_disconnect, run);
}

/* ---- the paths ------------------------------------------------------------------------------- */

static const struct {
    const char *name;
    enum pprof_kind kind;
    const char *summary;
} profiles[] = {
    {"profile", PPROF_CPU, "CPU profile over ?seconds=30"},
    {"goroutine", PPROF_THREADS, "current stack of each thread; ?debug=1 for text"},
    {"heap", PPROF_HEAP, "memory that malloc() has allocated or retains; ?debug=1 for text"},
    {"symbol", PPROF_SYMBOLS, "function names for the addresses ?0x...+0x..."},
    {"allocs", PPROF_HEAP, NULL},
    {"threadcreate", PPROF_THREADS, NULL},
};

static void reply_with_index(const struct web *web, struct http_request *request)
{
    struct buf page = {0};
    buf_append_str(&page, "<html>\n"
                          "<head><title>/debug/pprof/</title></head>\n"
                          "<body>\n"
                          "<p>/debug/pprof/</p>\n"
                          "<table>\n"
                          "<tr><td><a href=\"cmdline\">cmdline</a></td><td>the command line of "
                          "this process, with NUL-separated arguments</td></tr>\n");
    for (size_t i = 0; i < ARRAY_LEN(profiles); i++) {
        if (profiles[i].summary != NULL) {
            buf_printf(&page, "<tr><td><a href=\"%s\">%s</a></td><td>%s</td></tr>\n",
                       profiles[i].name, profiles[i].name, profiles[i].summary);
        }
    }
    buf_append_str(&page, "</table>\n<p>go tool pprof http://.../debug/pprof/profile</p>\n</body>\n"
                          "</html>\n");
    web__reply(web, request, 200, "text/html; charset=utf-8", buf_slice(&page));
    buf_fini(&page);
}

static void reply_with_cmdline(const struct web *web, struct http_request *request)
{
    const struct config_strings *args = &web->api->config->redacted_args;
    struct buf out = {0};
    for (size_t i = 0; i < args->count; i++) {
        if (i > 0) {
            buf_append_byte(&out, 0);
        }
        buf_append_str(&out, args->items[i]);
    }
    web__reply(web, request, 200, NULL, buf_slice(&out));
    buf_fini(&out);
}

/* Returns a query parameter that is a positive integer, or else `otherwise`. */
static uint64_t query_number(struct http_request *request, const char *name, uint64_t otherwise)
{
    struct slice text;
    uint64_t value = 0;
    return http_query_get(http_query(request), name, 0, http_arena(request), &text) &&
                   slice_to_u64(text, &value) == ERR_OK && value > 0
               ? value
               : otherwise;
}

static void start_profile(const struct web *web, struct http_request *request, enum pprof_kind kind)
{
    struct pprof_run *run = NEW(struct pprof_run);
    uint64_t seconds = query_number(request, "seconds", SECONDS_DEFAULT);
    run->web = web;
    run->profiler = web->api->options.profiler;
    run->request = request;
    run->kind = kind;
    run->is_text = kind != PPROF_CPU && query_number(request, "debug", 0) > 0;
    run->began = env_now_wall(web->api->options.env);
    run->addresses =
        slice_eq_str(http_method(request), "POST") ? http_body(request) : http_query(request);
    if (kind == PPROF_CPU) {
        cpu_begin(run, MIN(seconds, SECONDS_MAX));
    } else {
        submit_build_job(run);
    }
}

void web__pprof(const struct web *web, struct http_request *request, struct slice name)
{
    static const char *const unsupported[] = {"block", "mutex", "trace"};
    if (name.len == 0) {
        reply_with_index(web, request);
        return;
    }
    if (slice_eq_str(name, "cmdline")) {
        reply_with_cmdline(web, request);
        return;
    }
    for (size_t i = 0; i < ARRAY_LEN(profiles); i++) {
        if (slice_eq_str(name, profiles[i].name) && web->api->options.profiler != NULL) {
            start_profile(web, request, profiles[i].kind);
            return;
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(unsupported); i++) {
        if (slice_eq_str(name, unsupported[i])) {
            web__reply_error(
                web, request, 501,
                arena_printf(
                    http_arena(request),
                    "the %s profile is not available: this server does not measure lock contention",
                    unsupported[i]));
            return;
        }
    }
    web__reply_error(web, request, 404, "Unknown profile");
}
