/* Property: whatever a member returns as /metrics, the rules evaluate it, rank the worst finding first, and
 * give valid JSON. A blank line separates two samples of the member. */
#include "programs/diagnosis/sample.h"

#include "codec/json/json.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    Etcdserverpb__Member listed;
    const struct health_member row = {.member = &listed, .error = ""};
    const struct health health = {.leader = 1, .is_complete = size % 2 == 0, .note = ""};
    const uint8_t *blank = size == 0 ? NULL : memmem(data, size, "\n\n", 2);
    const struct slice texts[2] = {
        slice_of(data, blank == NULL ? size : (size_t)(blank - data)),
        slice_skip(slice_of(data, size), blank == NULL ? 0 : (size_t)(blank - data))};
    struct member_sample members[2][2];
    struct sample samples[2];
    const struct sample *order[2] = {&samples[0], &samples[1]};
    struct arena arena;
    struct buf text = {0};
    struct json *json = NULL;
    arena_init(&arena);
    etcdserverpb__member__init(&listed);
    for (size_t step = 0; step < 2; step++) {
        mono_ns at = (1 + 2 * step) * NS_PER_SEC;
        for (size_t i = 0; i < 2; i++) {
            members[step][i] = (struct member_sample){
                .id = i + 1,
                .name = i == 0 ? "a" : "b",
                .health = &row,
                .metrics = exposition_parse(&arena, texts[i == 0 ? step : 0]),
                .metrics_error = "too many series",
                .scraped_at = at};
        }
        samples[step] = (struct sample){.began = at,
                                        .ended = at,
                                        .health = &health,
                                        .error = "",
                                        .members = members[step],
                                        .count = 2};
    }
    struct diagnosis diagnosis = diagnosis_evaluate(&arena, order, 2, NULL);
    for (size_t i = 1; i < diagnosis.finding_count; i++) {
        ASSERT(diagnosis.findings[i - 1].severity >= diagnosis.findings[i].severity);
    }
    diagnosis_json(&diagnosis, &text);
    ASSERT(json_parse(&arena, buf_slice(&text), &json, NULL) == ERR_OK);
    buf_fini(&text);
    arena_fini(&arena);
    return 0;
}
