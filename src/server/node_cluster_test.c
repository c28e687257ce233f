/* Three nodes, each over its own simulated disk, exchange their messages in memory. Every promise
 * that leaves a member is checked against what a power cut at that moment would leave of its log. */
#include "server/node.h"

#include "base/mem.h"
#include "sim/env/sim.h"
#include "unit.h"

#include <stdio.h>

#define MEMBERS 3
#define TICK_MS 100
#define STEP_NS NS_PER_MS
#define APPLIED_MAX 64
#define MAIL_MAX 4096

struct cluster;

struct member {
    struct cluster *cluster;
    raft_id id;
    struct disk *disk;
    struct env *env;
    struct loop *loop;
    struct node *node;
    struct raft_payload *applied[APPLIED_MAX];
    size_t applied_count;
    size_t change_count; /* of the membership, applied */
    raft_id leader;
    bool is_cut_off;
    unsigned acks;     /* of entries, sent to others */
    raft_index saving; /* of a snapshot whose file has been requested */
    raft_index installing;
    raft_index installed;
    raft_index acked; /* the highest */
};

/* A message on its way; what it holds is its own, as behind a wire. */
struct mail {
    struct raft_message message;
    struct arena arena;
};

struct cluster {
    struct member members[MEMBERS];
    struct mail *mail[MAIL_MAX];
    size_t mail_count;
};

/* ---- the wire -------------------------------------------------------------------------------- */

static struct mail *mail_new(const struct raft_message *message)
{
    struct mail *mail = NEW(struct mail);
    arena_init(&mail->arena);
    mail->message = *message;
    mail->message.entries =
        arena_alloc(&mail->arena, (message->entry_count + 1) * sizeof(struct raft_entry));
    for (size_t i = 0; i < message->entry_count; i++) {
        mail->message.entries[i] = message->entries[i];
        mail->message.entries[i].payload =
            message->entries[i].payload == NULL
                ? NULL
                : raft_payload_copy(raft_payload_slice(message->entries[i].payload));
    }
    if (message->context.len > 0) {
        mail->message.context =
            slice_of(arena_dup(&mail->arena, message->context.data, message->context.len),
                     message->context.len);
    }
    return mail;
}

static void mail_free(struct mail *mail)
{
    for (size_t i = 0; i < mail->message.entry_count; i++) {
        raft_payload_unref(&mail->message.entries[i].payload);
    }
    arena_fini(&mail->arena);
    mem_free(mail);
}

static void deliver(struct cluster *cluster)
{
    size_t count = cluster->mail_count;
    struct mail *mail[MAIL_MAX];
    memcpy(mail, cluster->mail, count * sizeof(mail[0]));
    cluster->mail_count = 0;
    for (size_t i = 0; i < count; i++) {
        const struct raft_message *message = &mail[i]->message;
        struct member *from = &cluster->members[message->from - 1];
        struct member *to = &cluster->members[message->to - 1];
        if (!from->is_cut_off && !to->is_cut_off) {
            enum err err = node_step(to->node, message);
            assert_true(err == ERR_OK || err == ERR_AGAIN || err == ERR_CLOSED);
        }
        mail_free(mail[i]);
    }
}

/* ---- promises -------------------------------------------------------------------------------- */

static void expect_durable(const struct member *member, const struct raft_message *message)
{
    struct disk *left = sim_disk_clone(member->disk);
    struct wal_contents contents;
    struct errbuf why = {""};
    sim_disk_crash(left, SIM_CRASH_LOSE, 1);
    if (wal_read(left, "/wal", (struct wal_position){0}, &contents, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
    if (message->type == RAFT_MSG_APP_RESP && !message->reject) {
        assert_true(contents.entry_count >= message->index || message->index == member->installed);
    }
    if (message->type == RAFT_MSG_VOTE_RESP && !message->reject) {
        assert_int_equal(contents.hard_state.vote, message->to);
    }
    if (message->type == RAFT_MSG_VOTE) {
        assert_int_equal(contents.hard_state.vote, member->id);
    }
    if (message->type != RAFT_MSG_PRE_VOTE_RESP && message->type != RAFT_MSG_APP_RESP) {
        assert_true(contents.hard_state.term >= message->term);
    }
    wal_contents_fini(&contents);
    sim_disk_free(&left);
}

static void on_send(void *ctx, const struct raft_message *messages, size_t count)
{
    struct member *member = ctx;
    for (size_t i = 0; i < count; i++) {
        enum raft_message_type type = messages[i].type;
        assert_int_not_equal(messages[i].to, member->id);
        if (type == RAFT_MSG_APP_RESP || type == RAFT_MSG_VOTE || type == RAFT_MSG_VOTE_RESP) {
            expect_durable(member, &messages[i]);
            member->acks += type == RAFT_MSG_APP_RESP;
            member->acked = messages[i].index > member->acked ? messages[i].index : member->acked;
        }
        assert_true(member->cluster->mail_count < MAIL_MAX);
        member->cluster->mail[member->cluster->mail_count++] = mail_new(&messages[i]);
    }
}

/* ---- members --------------------------------------------------------------------------------- */

static raft_index on_apply(void *ctx, const struct raft_entry *entries, size_t count)
{
    struct member *member = ctx;
    for (size_t i = 0; i < count; i++) {
        if (entries[i].type != RAFT_ENTRY_NORMAL) {
            struct raft_conf_change change;
            struct raft_conf_state state;
            assert_int_equal(raft_conf_change_decode(
                                 entries[i].type, raft_payload_slice(entries[i].payload), &change),
                             ERR_OK);
            assert_int_equal(raft_apply_conf_change(node_raft(member->node), &change, &state),
                             ERR_OK);
            member->change_count++;
        } else if (entries[i].payload != NULL) {
            assert_true(member->applied_count < APPLIED_MAX);
            member->applied[member->applied_count++] = raft_payload_ref(entries[i].payload);
        }
    }
    return entries[count - 1].index;
}

static void on_read_index(void *, raft_index, struct slice)
{
}

static void on_changed(void *ctx, const struct raft_soft_state *state)
{
    ((struct member *)ctx)->leader = state->lead;
}

static void on_save_snapshot(void *ctx, const struct raft_snapshot *snapshot)
{
    ((struct member *)ctx)->saving = snapshot->index;
}

static void on_install_snapshot(void *ctx, const struct raft_snapshot *snapshot)
{
    ((struct member *)ctx)->installing = snapshot->index;
}

static struct raft_payload *change_payload(enum raft_conf_change_type type, raft_id id)
{
    struct raft_conf_change change = {
        .is_v1 = true, .change_count = 1, .changes = {{.type = type, .node_id = id}}};
    struct buf bytes = {0};
    assert_int_equal(raft_conf_change_encode(&change, &bytes), RAFT_ENTRY_CONF_CHANGE);
    struct raft_payload *payload = raft_payload_copy(buf_slice(&bytes));
    buf_fini(&bytes);
    return payload;
}

static void found(struct raft *raft)
{
    struct raft_payload *payloads[MEMBERS];
    for (raft_id id = 1; id <= MEMBERS; id++) {
        payloads[id - 1] = change_payload(RAFT_CONF_ADD_NODE, id);
    }
    assert_int_equal(raft_bootstrap(raft, payloads, MEMBERS), ERR_OK);
    for (size_t i = 0; i < MEMBERS; i++) {
        raft_payload_unref(&payloads[i]);
    }
}

static void member_open(struct member *member, struct cluster *cluster, raft_id id)
{
    struct errbuf why = {""};
    struct raft *raft = NULL;
    struct wal *wal = NULL;
    struct wal_contents contents;
    *member = (struct member){.cluster = cluster, .id = id, .disk = sim_disk_new()};
    member->env = sim_env_new(id, member->disk);
    member->loop = loop_new(member->env);
    struct wal_config wal_config = {.env = member->env, .dir = "/wal", .segment_bytes = 65536};
    assert_int_equal(wal_create(member->disk, "/wal", SLICE("m"), 65536, &why), ERR_OK);
    assert_int_equal(wal_open(&wal_config, (struct wal_position){0}, &wal, &contents, &why),
                     ERR_OK);
    wal_contents_fini(&contents);
    struct raft_config config = raft_config_default(id, id);
    assert_int_equal(raft_new(&config, &why, &raft), ERR_OK);
    found(raft);
    struct node_options options = {
        .loop = member->loop,
        .raft = raft,
        .wal = wal,
        .tick_ms = TICK_MS,
        .hooks = {.ctx = member,
                  .apply = on_apply,
                  .read_index = on_read_index,
                  .changed = on_changed,
                  .send = on_send,
                  .save_snapshot = on_save_snapshot,
                  .install_snapshot = on_install_snapshot},
    };
    member->node = node_new(&options);
}

static void cluster_open(struct cluster *cluster)
{
    *cluster = (struct cluster){0};
    for (raft_id id = 1; id <= MEMBERS; id++) {
        member_open(&cluster->members[id - 1], cluster, id);
    }
}

/* Everybody's clock goes on by `ns`. */
static void run_for(struct cluster *cluster, uint64_t ns)
{
    for (uint64_t past = 0; past < ns; past += STEP_NS) {
        deliver(cluster);
        for (size_t i = 0; i < MEMBERS; i++) {
            sim_env_advance(cluster->members[i].env, STEP_NS);
            loop_turn(cluster->members[i].loop, false);
        }
    }
}

static struct member *leader_of(struct cluster *cluster)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        struct member *member = &cluster->members[i];
        if (!member->is_cut_off && raft_get_state(node_raft(member->node)) == RAFT_LEADER) {
            return member;
        }
    }
    return NULL;
}

static struct member *wait_for_leader(struct cluster *cluster)
{
    for (unsigned i = 0; i < 100 && leader_of(cluster) == NULL; i++) {
        run_for(cluster, TICK_MS * NS_PER_MS);
    }
    struct member *leader = leader_of(cluster);
    assert_non_null(leader);
    run_for(cluster, 2 * TICK_MS * NS_PER_MS);
    return leader;
}

static struct member *follower_of(struct cluster *cluster, const struct member *leader)
{
    return &cluster->members[leader->id % MEMBERS];
}

static void cluster_close(struct cluster *cluster)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        node_stop(cluster->members[i].node);
    }
    run_for(cluster, 10 * NS_PER_SEC); /* what is in flight completes */
    for (size_t i = 0; i < cluster->mail_count; i++) {
        mail_free(cluster->mail[i]);
    }
    for (size_t i = 0; i < MEMBERS; i++) {
        struct member *member = &cluster->members[i];
        node_free(&member->node);
        for (size_t k = 0; k < member->applied_count; k++) {
            raft_payload_unref(&member->applied[k]);
        }
        loop_free(&member->loop);
        sim_env_free(&member->env);
        sim_disk_free(&member->disk);
    }
}

static void propose(struct member *member, const char *text)
{
    struct raft_payload *payload = raft_payload_copy(slice_str(text));
    node_propose(member->node, payload, false);
    raft_payload_unref(&payload);
}

static void expect_applied(struct cluster *cluster, size_t at, const char *text)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        const struct member *member = &cluster->members[i];
        assert_true(at < member->applied_count);
        assert_true(slice_eq_str(raft_payload_slice(member->applied[at]), text));
    }
}

/* ---- tests ----------------------------------------------------------------------------------- */

TEST(node_cluster, what_any_member_proposes_is_applied_by_all)
{
    struct cluster cluster;
    cluster_open(&cluster);
    struct member *leader = wait_for_leader(&cluster);
    propose(leader, "of the leader");
    run_for(&cluster, 20 * NS_PER_MS);
    propose(follower_of(&cluster, leader), "of a follower");
    run_for(&cluster, 200 * NS_PER_MS);
    for (size_t i = 0; i < MEMBERS; i++) {
        assert_int_equal(cluster.members[i].leader, leader->id);
        assert_int_equal(cluster.members[i].applied_count, 2);
    }
    expect_applied(&cluster, 0, "of the leader");
    expect_applied(&cluster, 1, "of a follower");
    cluster_close(&cluster);
}

/* on_send() checks each acknowledgement. */
TEST(node_cluster, nothing_is_promised_before_it_is_durable)
{
    struct cluster cluster;
    char text[16];
    cluster_open(&cluster);
    struct member *leader = wait_for_leader(&cluster);
    for (size_t i = 0; i < MEMBERS; i++) {
        sim_env_delay_jobs(cluster.members[i].env, (i + 1) * 7 * NS_PER_MS);
    }
    for (unsigned i = 0; i < 40; i++) {
        snprintf(text, sizeof(text), "%u", i);
        propose(leader, text);
        run_for(&cluster, 3 * NS_PER_MS);
    }
    run_for(&cluster, 500 * NS_PER_MS);
    expect_applied(&cluster, 39, "39");
    assert_true(follower_of(&cluster, leader)->acks > 5);
    cluster_close(&cluster);
}

TEST(node_cluster, what_rests_on_no_write_of_its_own_makes_no_trip_to_the_log)
{
    struct cluster cluster;
    struct wal_stats before;
    struct wal_stats after;
    cluster_open(&cluster);
    struct member *follower = follower_of(&cluster, wait_for_leader(&cluster));
    wal_stats(node_wal(follower->node), &before);
    run_for(&cluster, 5 * NS_PER_SEC);
    wal_stats(node_wal(follower->node), &after);
    assert_int_equal(after.appends, before.appends);
    cluster_close(&cluster);
}

/* etcd's leader would drop it, and the client of the follower would wait for its timeout. */
TEST(node_cluster, what_is_forwarded_during_a_change_of_leader_reaches_the_next)
{
    struct cluster cluster;
    cluster_open(&cluster);
    struct member *leader = wait_for_leader(&cluster);
    struct member *follower = follower_of(&cluster, leader);
    raft_transfer_leader(node_raft(leader->node), follower->id);
    propose(&cluster.members[follower->id % MEMBERS], "in between");
    propose(leader, "of the old leader");
    run_for(&cluster, 500 * NS_PER_MS);
    assert_ptr_equal(leader_of(&cluster), follower);
    for (size_t i = 0; i < MEMBERS; i++) {
        assert_int_equal(cluster.members[i].applied_count, 2);
    }
    cluster_close(&cluster);
}

TEST(node_cluster, forwarded_proposals_beyond_256_mib_are_dropped_and_counted)
{
    enum { COUNT = 260 };
    struct cluster cluster;
    cluster_open(&cluster);
    struct member *leader = wait_for_leader(&cluster);
    struct member *follower = follower_of(&cluster, leader);
    struct raft_entry entry = {.payload = raft_payload_new((size_t)1 << 20)};
    const struct raft_message forwarded = {.type = RAFT_MSG_PROP,
                                           .to = leader->id,
                                           .from = follower->id,
                                           .entries = &entry,
                                           .entry_count = 1};
    follower->is_cut_off = true; /* so the transfer, during which proposals wait, does not end */
    raft_transfer_leader(node_raft(leader->node), follower->id);
    for (unsigned i = 0; i < COUNT; i++) {
        assert_int_equal(node_step(leader->node, &forwarded), ERR_AGAIN);
    }
    assert_int_equal(node_pending(leader->node), 256);
    assert_int_equal(node_stats(leader->node).forwarded_dropped, COUNT - 256);
    propose(leader, "own"); /* the limit does not apply to the leader's clients */
    assert_int_equal(node_pending(leader->node), 257);
    node_stop(leader->node);
    assert_int_equal(entry.payload->refs, 1);
    raft_payload_unref(&entry.payload);
    cluster_close(&cluster);
}

TEST(node_cluster, a_forwarded_proposal_does_not_overtake_one_that_waits)
{
    struct cluster cluster;
    cluster_open(&cluster);
    struct member *leader = wait_for_leader(&cluster);
    struct raft_entry entry = {.payload = raft_payload_copy(SLICE("later"))};
    const struct raft_message forwarded = {.type = RAFT_MSG_PROP,
                                           .to = leader->id,
                                           .from = follower_of(&cluster, leader)->id,
                                           .entries = &entry,
                                           .entry_count = 1};
    propose(leader, "earlier");
    assert_int_equal(node_step(leader->node, &forwarded), ERR_AGAIN);
    assert_int_equal(node_pending(leader->node), 2);
    raft_payload_unref(&entry.payload);
    run_for(&cluster, NS_PER_SEC);
    assert_int_equal(leader->applied_count, 2);
    cluster_close(&cluster);
}

/* etcd's leader puts an empty entry in the place of each but the first. */
TEST(node_cluster, changes_of_the_members_at_the_same_time_are_all_made)
{
    struct cluster cluster;
    struct raft_payload *payloads[3 * MEMBERS];
    size_t count = 0;
    int wanted = 0;
    cluster_open(&cluster);
    struct member *leader = wait_for_leader(&cluster);
    for (unsigned round = 0; round < 3; round++) {
        for (size_t i = 0; i < MEMBERS; i++) {
            while (!node_takes_change(cluster.members[i].node)) {
                run_for(&cluster, STEP_NS);
            }
            payloads[count] = change_payload(RAFT_CONF_UPDATE_NODE, i + 1);
            payloads[count]->attached = &wanted;
            node_propose_change(cluster.members[i].node, payloads[count]);
            assert_false(node_takes_change(cluster.members[i].node));
            payloads[count++]->attached = NULL;
        }
        if (round == 1) {
            raft_transfer_leader(node_raft(leader->node), follower_of(&cluster, leader)->id);
        }
        run_for(&cluster, 2 * STEP_NS);
    }
    run_for(&cluster, 5 * NS_PER_SEC); /* a member with a change to apply does not campaign */
    for (size_t i = 0; i < MEMBERS; i++) {
        assert_int_equal(cluster.members[i].change_count, MEMBERS + count);
    }
    for (size_t i = 0; i < count; i++) {
        raft_payload_unref(&payloads[i]);
    }
    cluster_close(&cluster);
}

static size_t snapshot_records(struct member *member)
{
    struct wal_position *positions = NULL;
    size_t count = 0;
    assert_int_equal(wal_snapshots(member->disk, "/wal", &positions, &count, NULL), ERR_OK);
    mem_free(positions);
    return count;
}

/* Its file, its record, the state itself, and only then the acknowledgement. */
TEST(node_cluster, a_snapshot_is_acknowledged_when_it_is_installed)
{
    struct cluster cluster;
    const struct raft_conf_state conf = {.voters = {.count = MEMBERS, .ids = {1, 2, 3}}};
    cluster_open(&cluster);
    struct member *leader = wait_for_leader(&cluster);
    struct member *follower = follower_of(&cluster, leader);
    raft_term term = raft_current_term(node_raft(leader->node));
    struct raft_snapshot *snapshot = raft_snapshot_new(100, term, &conf, NULL);
    struct raft_message message = {.type = RAFT_MSG_SNAP,
                                   .to = follower->id,
                                   .from = leader->id,
                                   .term = term,
                                   .snapshot = snapshot};
    assert_int_equal(node_step(follower->node, &message), ERR_OK);
    run_for(&cluster, 20 * TICK_MS * NS_PER_MS);
    assert_int_equal(follower->saving, 100);
    assert_int_equal(follower->leader, leader->id); /* it still acknowledges the heartbeats */
    assert_int_equal(snapshot_records(follower), 1);
    assert_int_equal(node_step(follower->node, &message), ERR_AGAIN);
    node_snapshot_saved(follower->node);
    run_for(&cluster, TICK_MS * NS_PER_MS);
    assert_int_equal(follower->installing, 100);
    assert_int_equal(snapshot_records(follower), 2);
    assert_true(follower->acked < 100);
    follower->installed = 100;
    follower->is_cut_off = true; /* the leader does not know of such an entry */
    node_snapshot_installed(follower->node);
    run_for(&cluster, TICK_MS * NS_PER_MS);
    assert_int_equal(follower->acked, 100);
    raft_snapshot_unref(&snapshot);
    cluster_close(&cluster);
}
