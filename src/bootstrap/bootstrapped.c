/* A member that has lost its data directory must not bootstrap the cluster again: it would vote a second time in
 * the same terms, and count toward a quorum for entries that it no longer has. So a member without a WAL first
 * requests the member list from the other initial members (GET /members). If a list shows its client URLs, it
 * has run before, and that list counts as an objection.
 *
 * Compatibility: upstream sends the same request with the same timeout, to one member at a time, and trusts the
 * first response. Here the requests are concurrent, and any member may object. As upstream, if no member
 * responds in time, the cluster is considered new. */
#include "bootstrap/bootstrapped.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/planted.h"
#include "codec/json/json.h"
#include "config/config.h"
#include "peer/peers.h"
#include "raft/types.h"
#include "state/membership/member.h"

#define RESPONSE_TIMEOUT_NS NS_PER_SEC
#define RESPONSE_LEN_MAX ((size_t)1 << 20)

struct member_query {
    struct bootstrap_check *check;
    struct peer_call *call;
};

struct bootstrap_check {
    struct bootstrap_check_options options;
    struct member_set *initial_members;
    struct task task;
    size_t waiting; /* queries without a response or timeout yet */
    bool has_objection;
    struct member_query queries[RAFT_MEMBERS_MAX];
    size_t count;
};

/* Removes one WAL segment or preallocated file. The WAL holds only the initial entries, and must go so that this
 * member can join under a new ID. Other files in the directory, such as an operator's copies, stay. */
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

static void remove_wal_and_exit(struct bootstrap_check_options *options)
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
    for (const struct json *entry = is_list ? json->children.first : NULL; entry != NULL;
         entry = entry->next) {
        const struct json *urls = json_get(entry, "clientURLs");
        uint64_t id = 0;
        is_published |= json_to_u64(json_get(entry, "id"), &id) == ERR_OK && id == member &&
                        urls != NULL && urls->kind == JSON_ARRAY && urls->children.count > 0;
    }
    arena_fini(&arena);
    return is_published;
}

static void on_members(void *ctx, const struct peer_response *response)
{
    struct member_query *query = ctx;
    struct bootstrap_check *check = query->check;
    struct bootstrap_check_options *options = &check->options;
    query->call = NULL;
    LOG_DEBUG(options->log, "requested the member list from another initial member",
              log_u64("status", response->status), log_slice("members", response->body),
              log_error(response->why));
    if (response->status == 200 && lists_as_published(response->body, options->member_id) &&
        !PLANTED(bootstrap_again)) {
        check->has_objection = true;
    }
    if (check->has_objection && options->objected == NULL) {
        remove_wal_and_exit(options);
    }
    if (--check->waiting == 0) {
        (check->has_objection ? options->objected : options->allowed)(options->ctx);
    }
}

static void query_member(struct bootstrap_check *check, const struct member *member)
{
    const struct peer_request request = {.method = "GET",
                                         .path = "/members",
                                         .timeout_ns = RESPONSE_TIMEOUT_NS,
                                         .response_max = RESPONSE_LEN_MAX};
    for (size_t i = 0; i < member->peer_urls.count; i++) {
        if (check->count < ARRAY_LEN(check->queries)) {
            struct member_query *query = &check->queries[check->count++];
            query->check = check;
            check->waiting++;
            query->call = peers_call_url(check->options.peers, member->peer_urls.urls[i], &request,
                                         on_members, query);
        }
    }
}

static void query_all_members(struct task *task)
{
    struct bootstrap_check *check = CONTAINER_OF(task, struct bootstrap_check, task);
    for (size_t i = 0; i < member_set_count(check->initial_members); i++) {
        const struct member *member = member_set_at(check->initial_members, i);
        if (member->id != check->options.member_id) {
            query_member(check, member);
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
    /* The requests are deferred: the loop's clock stands still while the data directory is opened, so their
     * timeouts would begin in the past. */
    task_init(&check->task, query_all_members);
    loop_task_add(options->loop, LOOP_INPUT, &check->task);
    return check;
}

void bootstrap_check_free(struct bootstrap_check **check)
{
    if (*check != NULL) {
        for (size_t i = 0; i < (*check)->count; i++) {
            peer_call_cancel(&(*check)->queries[i].call);
        }
        loop_task_remove(&(*check)->task);
        member_set_free(&(*check)->initial_members);
        mem_free(*check);
        *check = NULL;
    }
}
