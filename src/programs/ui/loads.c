/* Computes the recent load per client from the members' cumulative usage counters. Two samples of the counters are
 * kept, which alternate as the newest. A response shows the difference between the current counters and the older
 * sample. */
#include "programs/ui/loads.h"

#include "base/text/json_writer.h"
#include "codec/json/pbjson.h"
#include "codec/proto/pb.h"
#include "programs/survey/usage.h"

/* A new sample is recorded at most this often, so that a difference covers at least this time. */
#define SPAN_MIN_NS (2 * NS_PER_SEC)

struct counters {
    uint64_t member_id;
    Etcdcpb__Usage *usage;
};

struct load_sample {
    struct arena arena;
    mono_ns taken_at;
    struct counters *members;
    size_t count;
};

struct loads {
    struct load_sample samples[2];
    size_t newest; /* the index in `samples` */
};

static const Etcdcpb__ReportResponse *report_of(const struct health_member *member)
{
    return member->probe == NULL ? NULL : member->probe->report;
}

struct loads *loads_new(void)
{
    struct loads *loads = NEW(struct loads);
    arena_init(&loads->samples[0].arena);
    arena_init(&loads->samples[1].arena);
    return loads;
}

void loads_free(struct loads **loads)
{
    if (*loads != NULL) {
        arena_fini(&(*loads)->samples[0].arena);
        arena_fini(&(*loads)->samples[1].arena);
        mem_free(*loads);
        *loads = NULL;
    }
}

void loads_record(struct loads *loads, const struct health *health, mono_ns now)
{
    const struct load_sample *newest = &loads->samples[loads->newest];
    if (newest->count > 0 && now - newest->taken_at < SPAN_MIN_NS) {
        return;
    }
    loads->newest = 1 - loads->newest;
    struct load_sample *sample = &loads->samples[loads->newest];
    arena_reset(&sample->arena);
    sample->taken_at = now;
    sample->members = arena_alloc(&sample->arena, (health->count + 1) * sizeof(*sample->members));
    sample->count = 0;
    for (size_t i = 0; i < health->count; i++) {
        const Etcdcpb__ReportResponse *report = report_of(&health->members[i]);
        struct counters *counters = &sample->members[sample->count];
        counters->member_id = health->members[i].member->id;
        /* Encoding and decoding makes a deep copy in the sample's arena. */
        if (report != NULL && report->usage != NULL &&
            pb_decode(&sample->arena, &etcdcpb__usage__descriptor,
                      pb_encode_arena(report->usage, &sample->arena), &counters->usage,
                      NULL) == ERR_OK) {
            sample->count++;
        }
    }
}

static void append_delta(const struct usage_delta *delta, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_fixed(&json, "seconds", (double)delta->interval_ns / (double)NS_PER_SEC, 3);
    json_put_fixed(&json, "loopSeconds", (double)delta->loop_ns / (double)NS_PER_SEC, 6);
    json_open_array(&json, "clients");
    for (size_t i = 0; i < delta->count; i++) {
        pbjson_encode(&delta->clients[i], PBJSON_PROTO, json_slot(&json, nullptr));
    }
    json_close(&json);
    pbjson_encode(&delta->others, PBJSON_PROTO, json_slot(&json, "others"));
    json_end(&json);
}

static const char *why_unavailable(const struct health_member *member)
{
    const Etcdcpb__ReportResponse *report = report_of(member);
    if (member->status == NULL) {
        return "The member has returned no status.";
    }
    if (report == NULL || report->usage == NULL) {
        return "Upstream etcd does not report its clients.";
    }
    return report->hides_clients ? "Only users with the role root may see the clients." : NULL;
}

void loads_append_json(const struct loads *loads, const struct health_member *member,
                       struct buf *out)
{
    const struct load_sample *older = &loads->samples[1 - loads->newest];
    const Etcdcpb__Usage *before = NULL;
    struct usage_delta delta;
    struct arena arena;
    if (why_unavailable(member) != NULL) {
        struct json_writer json = json_begin_object(out, JSON_ESCAPE_PROTO);
        json_put_str(&json, "error", why_unavailable(member));
        json_end(&json);
        return;
    }
    for (size_t i = 0; i < older->count; i++) {
        if (older->members[i].member_id == member->member->id) {
            before = older->members[i].usage;
        }
    }
    arena_init(&arena);
    if (usage_subtract(before, report_of(member)->usage, &arena, &delta)) {
        append_delta(&delta, out);
    } else {
        buf_append_str(out, "null");
    }
    arena_fini(&arena);
}
