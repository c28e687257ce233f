/* May this member found the cluster? One that lost its data directory must not: it would vote again
 * in terms in which it has voted, and count for entries that it no longer has. So before a member
 * without a log takes part in anything it asks the others who their members are (GET /members).
 * A member that has published itself was one before.
 *
 * Compatibility: etcd asks the same with the same timeout, one member after the other, and believes
 * the first that answers. Here all are asked at once, and each may object. Nobody who answers in
 * time means that the cluster is new, as there. */
#include "bootstrap/bootstrapped.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/planted.h"
#include "codec/json/json.h"
#include "config/config.h"
#include "peer/peers.h"
#include "raft/types.h"
#include "state/membership/member.h"

#define ANSWER_NS NS_PER_SEC
#define ANSWER_MAX ((size_t)1 << 20)

struct founder_question {
    struct bootstrap_check *check;
    struct peer_call *call;
};

struct bootstrap_check {
    struct bootstrap_check_options options;
    struct member_set *initial_members;
    struct task task;
    size_t waiting;
    bool has_objection;
    struct founder_question questions[RAFT_MEMBERS_MAX];
    size_t count;
};

/* The WAL holds only the initial entries, and is removed so that this member can join under a new ID. Other
 * files in the directory, such as an operator's copies, stay. */
static void remove_segment(const char *name, void *ctx)
{
    const struct bootstrap_check_options *options = ctx;
    char *path = mem_printf("%s/%s", config_wal_dir(options->config), name);
    const char *suffix = strrchr(name, '.');
    struct errbuf why;
    if (suffix != NULL && (strcmp(suffix, ".wal") == 0 || strcmp(suffix, ".tmp") == 0) &&
        disk_unlink(options->disk, path, &why) != ERR_OK) {
        LOG_WARN(options->log, "cannot remove an unused WAL segment", log_error(why.text));
    }
    mem_free(path);
}

static void refuse(struct bootstrap_check_options *options)
{
    (void)!disk_list(options->disk, config_wal_dir(options->config), remove_segment, options, NULL);
    fatal("member %llx has already been bootstrapped; if its data is lost, remove it from the "
          "cluster and add it as a new member",
          (unsigned long long)options->member_id);
}

/* Returns true if `body`, a response to GET /members, shows that this member has run. */
static bool lists_as_published(struct slice body, raft_id member)
{
    struct arena arena;
    struct json *json = NULL;
    bool is_published = false;
    arena_init(&arena);
    bool is_list = json_parse(&arena, body, &json, NULL) == ERR_OK && json->kind == JSON_ARRAY;
    for (const struct json *one = is_list ? json->children.first : NULL; one != NULL;
         one = one->next) {
        const struct json *urls = json_get(one, "clientURLs");
        uint64_t id = 0;
        is_published |= json_to_u64(json_get(one, "id"), &id) == ERR_OK && id == member &&
                        urls != NULL && urls->kind == JSON_ARRAY && urls->children.count > 0;
    }
    arena_fini(&arena);
    return is_published;
}

static void on_members(void *ctx, const struct peer_response *answer)
{
    struct founder_question *question = ctx;
    struct bootstrap_check *check = question->check;
    struct bootstrap_check_options *options = &check->options;
    question->call = NULL;
    LOG_DEBUG(options->log, "requested the member list from another initial member",
              log_u64("status", answer->status), log_slice("members", answer->body),
              log_error(answer->why));
    if (answer->status == 200 && lists_as_published(answer->body, options->member_id) &&
        !PLANTED(bootstrap_again)) {
        check->has_objection = true;
    }
    if (check->has_objection && options->objected == NULL) {
        refuse(options);
    }
    if (--check->waiting == 0) {
        (check->has_objection ? options->objected : options->allowed)(options->ctx);
    }
}

static void ask(struct bootstrap_check *check, const struct member *member)
{
    const struct peer_request question = {
        .method = "GET", .path = "/members", .timeout_ns = ANSWER_NS, .response_max = ANSWER_MAX};
    for (size_t i = 0; i < member->peer_urls.count; i++) {
        if (check->count < ARRAY_LEN(check->questions)) {
            struct founder_question *one = &check->questions[check->count++];
            one->check = check;
            check->waiting++;
            one->call = peers_call_url(check->options.peers, member->peer_urls.urls[i], &question,
                                       on_members, one);
        }
    }
}

static void on_first_turn(struct task *task)
{
    struct bootstrap_check *check = CONTAINER_OF(task, struct bootstrap_check, task);
    for (size_t i = 0; i < member_set_count(check->initial_members); i++) {
        const struct member *member = member_set_at(check->initial_members, i);
        if (member->id != check->options.member_id) {
            ask(check, member);
        }
    }
    ASSERT(check->waiting > 0);
}

struct bootstrap_check *bootstrap_check_begin(const struct bootstrap_check_options *options,
                                              struct member_set *initial_members)
{
    ASSERT(member_set_count(initial_members) > 1);
    struct bootstrap_check *check = NEW(struct bootstrap_check);
    check->options = *options;
    check->initial_members = initial_members;
    /* Not at once: opening a directory takes time, in which the loop's clock stands still. */
    task_init(&check->task, on_first_turn);
    loop_task_add(options->loop, LOOP_INPUT, &check->task);
    return check;
}

void bootstrap_check_free(struct bootstrap_check **check)
{
    if (*check != NULL) {
        for (size_t i = 0; i < (*check)->count; i++) {
            peer_call_cancel(&(*check)->questions[i].call);
        }
        loop_task_remove(&(*check)->task);
        member_set_free(&(*check)->initial_members);
        mem_free(*check);
        *check = NULL;
    }
}
