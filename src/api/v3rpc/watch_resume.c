#include "api/v3rpc/watch_resume.h"

#include "base/mem.h"

struct watch_position {
    watch_id id;
    int64_t resumes_at;
    int64_t first_new; /* An earlier event has been sent, or precedes the watch. */
};

static struct watch_position *position_of(struct watch_resume *resume, watch_id id)
{
    for (uint32_t i = 0; i < resume->count; i++) {
        if (resume->positions[i].id == id) {
            return &resume->positions[i];
        }
    }
    return NULL;
}

void watch_resume_fini(struct watch_resume *resume)
{
    mem_free(resume->positions);
    *resume = (struct watch_resume){0};
}

void watch_resume_created(struct watch_resume *resume, watch_id id, int64_t start_revision,
                          int64_t revision)
{
    if (resume->client == WATCH_RESUMER_NONE || resume->count == WATCH_RESUME_WATCHERS_MAX) {
        watch_resume_fini(resume);
        return;
    }
    int64_t first = start_revision != 0 ? start_revision : revision + 1;
    resume->positions =
        mem_realloc(resume->positions, (resume->count + 1) * sizeof(*resume->positions));
    resume->positions[resume->count++] = (struct watch_position){
        .id = id, .resumes_at = first - (start_revision == 0), .first_new = first};
}

void watch_resume_events(struct watch_resume *resume, watch_id id, int64_t revision)
{
    struct watch_position *position = position_of(resume, id);
    if (position != NULL) {
        position->resumes_at = position->first_new = revision + 1;
    }
}

void watch_resume_progress(struct watch_resume *resume, watch_id id, int64_t revision)
{
    bool is_old = resume->client == WATCH_RESUMER_OLD_CLIENTV3;
    for (uint32_t i = 0; i < resume->count; i++) {
        struct watch_position *position = &resume->positions[i];
        if (position->id == id || id == WATCH_ID_NONE) {
            position->resumes_at = revision + !is_old;
        }
    }
}

void watch_resume_canceled(struct watch_resume *resume, watch_id id)
{
    struct watch_position *position = position_of(resume, id);
    if (position != NULL) {
        *position = resume->positions[--resume->count];
    }
}

bool watch_resume_is_seamless(const struct watch_resume *resume, int64_t compacted)
{
    for (uint32_t i = 0; i < resume->count; i++) {
        const struct watch_position *position = &resume->positions[i];
        if (position->resumes_at < position->first_new || position->resumes_at <= compacted) {
            return false;
        }
    }
    return resume->client != WATCH_RESUMER_NONE;
}
