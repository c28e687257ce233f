/* The learner limit: a log gives the same members whatever limit the member that applies it has. */
#include "machine/machine.h"

#include "codec/proto/pb.h"
#include "sim/env/manual_env.h"
#include "unit.h"

#include <stdio.h>

#define UNSTATED (-1) /* an entry of upstream etcd or an older release */

struct fixture {
    struct manual_env manual;
    struct machine *machine;
    char *path;
    struct raft_entry log[16];
    size_t count;
    struct member_set *joined;
};

/* Does what Raft would do with a change of one member. */
static enum err on_conf_change(void *ctx, const struct raft_conf_change *change,
                               struct raft_conf_state *out)
{
    const struct fixture *f = ctx;
    const struct raft_conf_change_single *single = &change->changes[0];
    *out = f->machine->conf_state;
    if (single->node_id == RAFT_NONE) {
        return ERR_OK;
    }
    raft_id_set_remove(&out->voters, single->node_id);
    raft_id_set_remove(&out->learners, single->node_id);
    if (single->type != RAFT_CONF_REMOVE_NODE) {
        (void)raft_id_set_add(single->type == RAFT_CONF_ADD_NODE ? &out->voters : &out->learners,
                              single->node_id);
    }
    return ERR_OK;
}

static void on_published(void *, member_id)
{
}

static void on_done(void *, const struct machine_done *)
{
}

static void apply_log(struct fixture *f)
{
    uint64_t budget = UINT64_MAX;
    while (f->machine->applied < f->count) {
        assert_true(machine_apply(f->machine, &f->log[f->machine->applied], NULL, &budget));
    }
}

/* Starts with this --max-learners, and replays the log. */
static void start(struct fixture *f, int64_t max_learners)
{
    struct errbuf why = {""};
    manual_env_init(&f->manual, NULL);
    const struct machine_options options = {
        .env = &f->manual.env,
        .member_dir = test_dir(),
        .unstated_learner_limit = max_learners,
        .joined_members = f->joined,
        .hooks = {.ctx = f,
                  .conf_change = on_conf_change,
                  .published = on_published,
                  .done = on_done},
    };
    const struct backend_options database = {
        .env = &f->manual.env, .path = f->path, .no_sync = true};
    f->machine = machine_new(&options);
    machine_identify(f->machine, 1, 2);
    assert_int_equal(machine_open(f->machine, &database, &why), ERR_OK);
    assert_int_equal(machine_load_document(f->machine, SLICE_EMPTY, &why), ERR_OK);
    assert_int_equal(machine_load(f->machine, &why), ERR_OK);
    apply_log(f);
}

static void stop(struct fixture *f)
{
    manual_settle(&f->manual);
    machine_free(&f->machine);
}

/* ---- entries --------------------------------------------------------------------------------- */

static void append(struct fixture *f, enum raft_entry_type type, struct buf *bytes)
{
    assert_true(f->count < ARRAY_LEN(f->log));
    f->log[f->count] = (struct raft_entry){.index = f->count + 1,
                                           .term = 1,
                                           .type = type,
                                           .payload = raft_payload_copy(buf_slice(bytes))};
    f->count++;
    buf_fini(bytes);
    apply_log(f);
}

static void append_change(struct fixture *f, enum raft_conf_change_type type, member_id id,
                          struct buf *context)
{
    struct buf bytes = {0};
    const struct raft_conf_change change = {.is_v1 = true,
                                            .change_count = 1,
                                            .changes = {{.type = type, .node_id = id}},
                                            .context = buf_slice(context)};
    append(f, raft_conf_change_encode(&change, &bytes), &bytes);
    buf_fini(context);
}

static void add_voter(struct fixture *f, unsigned id, const char *host)
{
    struct buf context = {0};
    buf_printf(&context, "{\"id\":%u,\"peerURLs\":[\"http://%s:1\"]}", id, host);
    append_change(f, RAFT_CONF_ADD_NODE, id, &context);
}

static void add_learner(struct fixture *f, unsigned id, const char *host, int64_t limit)
{
    struct buf context = {0};
    buf_printf(&context, "{\"id\":%u,\"peerURLs\":[\"http://%s:1\"],\"isLearner\":true}", id, host);
    if (limit != UNSTATED) {
        member_append_learner_limit(limit, &context);
    }
    append_change(f, RAFT_CONF_ADD_LEARNER_NODE, id, &context);
}

static void promote(struct fixture *f, member_id id)
{
    struct buf context = {0};
    member_encode_promotion(id, &context);
    append_change(f, RAFT_CONF_ADD_NODE, id, &context);
}

static void remove_member(struct fixture *f, member_id id)
{
    append_change(f, RAFT_CONF_REMOVE_NODE, id, &(struct buf){0});
}

static void publish(struct fixture *f, member_id id)
{
    char name[] = "started";
    struct buf bytes = {0};
    Membershippb__Attributes attributes;
    Membershippb__ClusterMemberAttrSetRequest set =
        MEMBERSHIPPB__CLUSTER_MEMBER_ATTR_SET_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    membershippb__attributes__init(&attributes);
    attributes.name = name;
    set.member_id = id;
    set.member_attributes = &attributes;
    request.cluster_member_attr_set = &set;
    pb_encode(&request, &bytes);
    append(f, RAFT_ENTRY_NORMAL, &bytes);
}

/* ---- tests ----------------------------------------------------------------------------------- */

/* Begins with voter 1 and learner 2. */
static void setup(struct fixture *f, int64_t max_learners)
{
    *f = (struct fixture){.path = mem_printf("%s/db", test_dir())};
    start(f, max_learners);
    add_voter(f, 1, "a");
    add_learner(f, 2, "b", 1);
}

/* `expected` has a "v" or an "l" and the ID for each voter and learner. */
static void assert_members(const struct fixture *f, const char *expected)
{
    const struct raft_conf_state *state = &f->machine->conf_state;
    size_t count = member_set_count(f->machine->members);
    char text[64] = "";
    for (size_t i = 0; i < count; i++) {
        const struct member *member = member_set_at(f->machine->members, i);
        size_t len = strlen(text);
        snprintf(text + len, sizeof(text) - len, "%s%c%u", i == 0 ? "" : " ",
                 member->is_learner ? 'l' : 'v', (unsigned)member->id);
        assert_true(
            raft_id_set_has(member->is_learner ? &state->learners : &state->voters, member->id));
    }
    assert_string_equal(text, expected);
    assert_int_equal(state->voters.count + state->learners.count, count);
}

/* Checks the members now and after a replay with each limit, and ends the test. */
static void finish_with_members(struct fixture *f, const char *expected)
{
    assert_members(f, expected);
    for (int64_t max_learners = 0; max_learners < 4; max_learners++) {
        stop(f);
        start(f, max_learners);
        assert_members(f, expected);
    }
    stop(f);
    for (size_t i = 0; i < f->count; i++) {
        raft_payload_unref(&f->log[i].payload);
    }
    mem_free(f->path);
}

TEST(membership, the_limit_in_the_entry_decides)
{
    struct fixture f;
    setup(&f, 2);
    add_learner(&f, 3, "c", 1);
    add_learner(&f, 4, "d", 3);
    add_learner(&f, 5, "e", 3);
    add_learner(&f, 6, "f", 3);
    finish_with_members(&f, "v1 l2 l4 l5");
}

TEST(membership, a_replay_accepts_the_learners_of_upstream_that_were_accepted)
{
    struct fixture f;
    setup(&f, 3);
    add_learner(&f, 3, "c", UNSTATED);
    add_learner(&f, 4, "d", UNSTATED);
    promote(&f, 3);
    remove_member(&f, 2);
    finish_with_members(&f, "v1 v3 l4");
}

TEST(membership, a_replay_rejects_the_learners_of_upstream_that_were_rejected)
{
    struct fixture f;
    setup(&f, 1);
    add_learner(&f, 3, "c", UNSTATED);
    add_voter(&f, 4, "c");
    add_learner(&f, 5, "e", UNSTATED);
    finish_with_members(&f, "v1 l2 v4");
}

TEST(membership, a_rejected_learner_that_is_added_as_a_voter_with_the_same_id_stays_a_voter)
{
    struct fixture f;
    setup(&f, 1);
    add_learner(&f, 3, "c", UNSTATED);
    add_voter(&f, 3, "c");
    finish_with_members(&f, "v1 l2 v3");
}

TEST(membership, a_new_member_accepts_the_learners_that_the_cluster_listed_when_it_joined)
{
    struct fixture f;
    struct member_set *joined = member_set_new(2);
    for (member_id id = 3; id <= 4; id++) {
        const struct member member = {.id = id, .name = (char[]){""}, .is_learner = id == 3};
        assert_int_equal(member_set_add(joined, &member), ERR_OK);
    }
    setup(&f, 1);
    stop(&f);
    f.joined = joined;
    start(&f, 1);
    add_learner(&f, 3, "c", UNSTATED);
    add_learner(&f, 4, "d", UNSTATED); /* The others reject it, and accept it as a voter. */
    add_voter(&f, 4, "d");
    add_learner(&f, 5, "e", UNSTATED);
    f.joined = NULL; /* The list is gone after a restart. */
    finish_with_members(&f, "v1 l2 l3 v4");
    member_set_free(&joined);
}

TEST(membership, a_limit_below_that_of_upstream_members_is_overruled_by_the_log)
{
    struct fixture f;
    setup(&f, 1);
    add_learner(&f, 3, "c", UNSTATED);
    add_learner(&f, 4, "d", UNSTATED);
    assert_members(&f, "v1 l2");
    promote(&f, 3);
    publish(&f, 4);
    finish_with_members(&f, "v1 l2 v3 l4");
}

TEST(membership, a_limit_above_that_of_upstream_members_is_overruled_by_the_log)
{
    struct fixture f;
    setup(&f, 2);
    add_learner(&f, 3, "c", UNSTATED); /* the others reject it, and accept the retry */
    promote(&f, 2);
    add_learner(&f, 4, "c", UNSTATED);
    assert_members(&f, "v1 v2 l3");
    publish(&f, 4);
    promote(&f, 4);
    finish_with_members(&f, "v1 v2 v4");
}

TEST(membership, a_learner_that_has_started_is_never_displaced)
{
    struct fixture f;
    setup(&f, 2);
    add_learner(&f, 3, "b", UNSTATED);
    publish(&f, 2);
    publish(&f, 3);
    finish_with_members(&f, "v1 l2");
}
