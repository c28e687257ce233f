/* A life of the simulated world: everything follows from its seed.
 *
 * Single things happen to single members (`events`), each as often as this world likes it. Now and
 * then trouble comes that lasts: links that lose or hold back what is sent, slow disks, members that
 * crash several times in a row (`troubles`). In the end the world heals, and must make progress. */
#include "sim/raft/raft_sim.h"

#include <stdio.h>
#include <stdlib.h>

/* --- events ----------------------------------------------------------------------------------- */

static void propose(struct world *w, struct node *node)
{
    struct raft_payload *payloads[3];
    struct raft_status status;
    raft_status(node->raft, &status);
    size_t count = 1 + below(&w->rng, 3);
    if (status.last_index > INDEX_MAX / 2) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        payloads[i] = raft_payload_new(8);
        put_le64(payloads[i]->bytes, ++w->next_value);
    }
    (void)!raft_propose(node->raft, payloads, count);
    for (size_t i = 0; i < count; i++) {
        raft_payload_unref(&payloads[i]);
    }
}

static void change_members_anyhow(struct world *w, struct node *node)
{
    struct raft_conf_change change = {.change_count = (uint32_t)below(&w->rng, 4)};
    change.transition = (enum raft_conf_transition)below(&w->rng, 3);
    for (uint32_t i = 0; i < change.change_count; i++) {
        static const enum raft_conf_change_type types[] = {RAFT_CONF_ADD_NODE, RAFT_CONF_ADD_NODE,
                                                           RAFT_CONF_ADD_LEARNER_NODE,
                                                           RAFT_CONF_REMOVE_NODE};
        change.changes[i].type = types[below(&w->rng, ARRAY_LEN(types))];
        change.changes[i].node_id = 1 + below(&w->rng, w->node_count);
    }
    (void)!raft_propose_conf_change(node->raft, &change);
}

/* Mostly the cluster grows for a while, a member at a time, and then it shrinks: a member that is two
 * changes late takes a minority for a majority. */
static void change_members(struct world *w, struct node *node)
{
    const struct raft_id_set *voters = &node->conf_state.voters;
    struct raft_conf_change change = {.is_v1 = true, .change_count = 1};
    if (node->conf_state.voters_outgoing.count > 0) {
        change = (struct raft_conf_change){0}; /* leave the joint configuration */
    } else if (chance(&w->rng, 10)) {
        change_members_anyhow(w, node);
        return;
    }
    if (voters->count >= w->node_count) {
        w->is_growing = false;
    } else if (voters->count <= w->node_count / 2 + 1) {
        w->is_growing = chance(&w->rng, 90);
    }
    raft_id id = 1 + below(&w->rng, w->node_count);
    while (w->is_growing == raft_id_set_has(voters, id)) {
        id = id % w->node_count + 1;
    }
    enum raft_conf_change_type leave =
        chance(&w->rng, 50) ? RAFT_CONF_REMOVE_NODE : RAFT_CONF_ADD_LEARNER_NODE;
    change.changes[0].type = w->is_growing ? RAFT_CONF_ADD_NODE : leave;
    change.changes[0].node_id = id;
    (void)!raft_propose_conf_change(node->raft, &change);
}

static void request_read(struct world *w, struct node *node)
{
    uint8_t context[8];
    uint64_t number = ++w->next_read;
    node->reads[number % READS_MAX] = (struct read){
        .is_open = true,
        .number = number,
        .floor = w->applied_last,
    };
    put_le64(context, number);
    raft_read_index(node->raft, slice_of(context, 8));
}

static void snapshot_keeping(struct world *w, struct node *node, raft_index keep)
{
    struct raft_status status;
    struct disk *disk = &node->disk;
    raft_status(node->raft, &status);
    if (node->applied <= status.snapshot_index || status.applied < node->applied ||
        raft_stored_index(node->raft) < node->applied) {
        return;
    }
    MUST(raft_create_snapshot(node->raft, node->applied, &node->conf_state, NULL) == ERR_OK);
    struct raft_snapshot *snapshot = raft_snapshot_ref(raft_latest_snapshot(node->raft));
    MUST(disk->last >= node->applied);
    for (raft_index i = disk->snapshot->index + 1; i <= node->applied; i++) {
        raft_payload_unref(&disk->entries[i].payload);
    }
    raft_snapshot_unref(&disk->snapshot);
    disk->snapshot = snapshot;
    (void)!raft_compact(node->raft, node->applied - keep);
    /* Like the server, it frees the payloads of some entries that it keeps. */
    if (keep > 1 && keep < node->applied) {
        (void)raft_release(node->raft, node->applied - keep / 2);
    }
}

static void snapshot_and_compact(struct world *w, struct node *node)
{
    snapshot_keeping(w, node, below(&w->rng, 6));
}

/* While no message is on its way time flies. */
static void tick(struct world *w, struct node *node)
{
    uint64_t times = w->net_count == 0 ? 1 + below(&w->rng, ELECTION_TICKS) : 1;
    for (; times > 0 && chance(&w->rng, node->clock_speed); times--) {
        raft_tick(node->raft);
        drain(w, node);
        if (w->net_count > 0) {
            return;
        }
    }
}

static void write_disk(struct world *w, struct node *node)
{
    for (uint64_t i = below(&w->rng, 4); i > 0 && chance(&w->rng, node->disk_speed); i--) {
        persist_one(w, node);
    }
}

static void apply(struct world *w, struct node *node)
{
    for (uint64_t i = below(&w->rng, 4); i > 0 && chance(&w->rng, node->apply_speed); i--) {
        apply_one(w, node);
    }
}

static void deliver(struct world *w, struct node *)
{
    for (uint64_t i = below(&w->rng, 4); i > 0; i--) {
        net_deliver(w);
    }
}

static void work_off(struct world *w, struct node *node)
{
    for (size_t jobs = 2 * node->job_count; jobs > 0 && node->raft != NULL; jobs--) {
        write_disk(w, node);
        apply(w, node);
        drain(w, node);
    }
}

/* Some members talk to each other for a while, and work off what they have to do. What others sent or
 * should get has to wait. */
static void settle_group(struct world *w, uint64_t group, uint64_t rounds)
{
    enum link links[NODES_MAX][NODES_MAX];
    memcpy(links, w->links, sizeof(links));
    for (size_t i = 0; i < w->node_count; i++) {
        for (size_t j = 0; j < w->node_count; j++) {
            if ((group >> i & group >> j & 1) == 0 && links[i][j] == LINK_OPEN) {
                w->links[i][j] = LINK_HELD;
            }
        }
    }
    for (; rounds > 0; rounds--) {
        for (size_t i = w->net_count; i > 0; i--) {
            net_deliver(w);
        }
        for (size_t i = 0; i < w->node_count; i++) {
            if (group >> i & 1) {
                work_off(w, &w->nodes[i]);
            }
        }
    }
    memcpy(w->links, links, sizeof(links));
}

static uint64_t group_with(struct world *w, const struct node *node)
{
    return UINT64_C(1) << (node->id - 1) | below(&w->rng, UINT64_C(1) << NODES_MAX);
}

static void settle(struct world *w, struct node *node)
{
    /* Compilers evaluate arguments in different orders, and a seed must not depend on that. */
    uint64_t rounds = 1 + below(&w->rng, 6);
    uint64_t group = group_with(w, node);
    settle_group(w, group | group_with(w, node), rounds);
}

static void transfer(struct world *w, struct node *node)
{
    raft_transfer_leader(node->raft, 1 + below(&w->rng, w->node_count));
}

static void forget(struct world *, struct node *node)
{
    raft_forget_leader(node->raft);
}

static void campaign(struct world *, struct node *node)
{
    raft_campaign(node->raft);
}

/* What may happen to a member that is up, how often, and up to how many times as often in a world
 * that is odd in this way. */
static const struct event {
    void (*run)(struct world *w, struct node *node);
    unsigned weight;
    unsigned more;
} events[] = {
    {settle, 120, 2},
    {deliver, 200, 3},
    {tick, 120, 2},
    {write_disk, 120, 3},
    {apply, 80, 3},
    {propose, 30, 4},
    {request_read, 20, 4},
    {node_crash, 4, 4},
    {transfer, 5, 4},
    {forget, 1, 8},
    {campaign, 5, 8},
    {change_members, 100, 4},
    {snapshot_and_compact, 20, 4},
};
static_assert(ARRAY_LEN(events) == EVENTS, "one weight each");

static void weights_draw(struct world *w)
{
    w->weight_sum = 0;
    for (size_t i = 0; i < EVENTS; i++) {
        w->weights[i] = events[i].weight;
        if (chance(&w->rng, 40)) {
            w->weights[i] *= 1 + (unsigned)below(&w->rng, events[i].more);
        }
        if (events[i].run == change_members && !w->changes_members) {
            w->weights[i] = 0;
        }
        w->weight_sum += w->weights[i];
    }
}

/* --- troubles --------------------------------------------------------------------------------- */

/* Leaders are struck more often than others. */
static struct node *any_node(struct world *w)
{
    struct node *node = &w->nodes[below(&w->rng, w->node_count)];
    for (size_t i = 0; i < w->node_count && chance(&w->rng, 50); i++) {
        if (node->led_term == 0) {
            node = &w->nodes[i];
        }
    }
    return node;
}

/* Everything works again, but for members that are down. */
static void troubles_end(struct world *w)
{
    memset(w->links, 0, sizeof(w->links));
    for (size_t i = 0; i < w->node_count; i++) {
        w->nodes[i].disk_speed = 100;
        w->nodes[i].apply_speed = 100;
        w->nodes[i].clock_speed = 100;
    }
}

static void links_between(struct world *w, uint64_t group, enum link there, enum link back)
{
    for (size_t i = 0; i < w->node_count; i++) {
        for (size_t j = 0; j < w->node_count; j++) {
            bool is_in = group >> i & 1;
            if (is_in != (group >> j & 1)) {
                w->links[i][j] = is_in ? there : back;
            }
        }
    }
}

/* Perhaps one way only. */
static void links_part(struct world *w)
{
    enum link there = (enum link)below(&w->rng, 3);
    enum link back = chance(&w->rng, 60) ? there : (enum link)below(&w->rng, 3);
    links_between(w, below(&w->rng, 32), there, back);
}

static void link_change(struct world *w)
{
    enum link link = (enum link)below(&w->rng, 3);
    uint64_t from = below(&w->rng, w->node_count);
    w->links[from][below(&w->rng, w->node_count)] = link;
}

static void speeds_draw(struct world *w)
{
    static const unsigned speeds[] = {0, 3, 20, 100, 100};
    struct node *node = any_node(w);
    node->disk_speed = speeds[below(&w->rng, ARRAY_LEN(speeds))];
    node->apply_speed = speeds[below(&w->rng, ARRAY_LEN(speeds))];
    node->clock_speed = speeds[1 + below(&w->rng, ARRAY_LEN(speeds) - 1)];
}

/* Each time it comes back with what its disk has, and may campaign at once. */
static void restarts_in_a_row(struct world *w)
{
    struct node *node = any_node(w);
    for (uint64_t times = 1 + below(&w->rng, 3); times > 0; times--) {
        node_crash(w, node);
        node_start(w, node);
        drain(w, node);
        if (chance(&w->rng, 50)) {
            raft_campaign(node->raft);
            drain(w, node);
        }
    }
    node->disk_speed = chance(&w->rng, 50) ? 100 : node->disk_speed;
}

static bool is_leader(const struct node *node)
{
    return node->raft != NULL && raft_get_state(node->raft) == RAFT_LEADER;
}

/* Is left with just as many others as it believes to need for a majority; the leader goes on with the
 * rest. */
static void is_parted(struct world *w, struct node *node)
{
    struct raft_conf_state believed;
    raft_conf_state(node->raft, &believed);
    uint64_t group = UINT64_C(1) << (node->id - 1);
    uint32_t missing = believed.voters.count / 2;
    uint32_t first = (uint32_t)below(&w->rng, NODES_MAX);
    for (uint32_t i = 0; i < 2 * believed.voters.count && missing > 0; i++) {
        raft_id other = believed.voters.ids[(first + i) % believed.voters.count];
        bool is_last_choice = i >= believed.voters.count;
        if ((group >> (other - 1) & 1) == 0 && (is_last_choice || !is_leader(node_of(w, other)))) {
            group |= UINT64_C(1) << (other - 1);
            missing--;
        }
    }
    links_between(w, group, LINK_CUT, LINK_CUT);
}

static void restart(struct world *w, struct node *node)
{
    node_crash(w, node);
    node_start(w, node);
    node->disk_speed = 100;
}

/* It applies what it knows to be committed before it may campaign. */
static void restart_and_apply(struct world *w, struct node *node)
{
    restart(w, node);
    node->apply_speed = 100;
    drain(w, node);
    while (node->job_count > 0) {
        work_off(w, node);
    }
}

static void restart_and_campaign(struct world *w, struct node *node)
{
    restart(w, node);
    raft_campaign(node->raft);
}

static bool has_change_in_flight(const struct node *node)
{
    for (size_t i = 0; i < node->job_count; i++) {
        const struct raft_ready *rd = &node->jobs[i]->rd;
        for (size_t j = 0; j < rd->entry_count && !node->jobs[i]->is_persisted; j++) {
            if (rd->entries[j].type != RAFT_ENTRY_NORMAL) {
                return true;
            }
        }
    }
    return false;
}

/* A power cut is worst while a change of membership is being written. */
static void cut_a_change(struct world *w)
{
    for (size_t i = 0; i < w->node_count; i++) {
        if (has_change_in_flight(&w->nodes[i])) {
            restart_and_apply(w, &w->nodes[i]);
            is_parted(w, &w->nodes[i]);
            campaign(w, &w->nodes[i]);
            drain(w, &w->nodes[i]);
            return;
        }
    }
}

/* --- mishaps: troubles in several acts -------------------------------------------------------- */

/* There is a leader, and a majority knows all that is committed. */
static bool is_in_step(const struct world *w)
{
    size_t leaders = 0;
    size_t late = 0;
    for (size_t i = 0; i < w->node_count; i++) {
        const struct node *node = &w->nodes[i];
        leaders += is_leader(node);
        late += node->committed < w->committed_last || node->last > w->committed_last;
    }
    return leaders == 1 && late <= 1;
}

/* Everybody's clock goes on, and all that follows from it happens. */
static void time_passes(struct world *w)
{
    for (size_t i = 0; i < w->node_count; i++) {
        if (w->nodes[i].raft != NULL) {
            tick(w, &w->nodes[i]);
            drain(w, &w->nodes[i]);
        }
    }
    settle_group(w, UINT64_MAX, 8);
}

/* What goes wrong in a cluster that works shows most, and with a follower. */
static void all_is_well(struct world *w, struct node *node)
{
    troubles_end(w);
    for (size_t i = 0; i < w->node_count; i++) {
        if (w->nodes[i].raft == NULL) {
            node_start(w, &w->nodes[i]);
        }
    }
    for (size_t ticks = 0; ticks < 4 * ELECTION_TICKS && !is_in_step(w); ticks++) {
        time_passes(w);
    }
    if (is_leader(node)) {
        w->victim = &w->nodes[node->id % w->node_count];
    }
}

static void disk_hangs(struct world *, struct node *node)
{
    node->disk_speed = 0;
}

static void applying_hangs(struct world *, struct node *node)
{
    node->apply_speed = 0;
}

/* Everybody hears of it who can. */
static void a_member_changes(struct world *w, struct node *)
{
    for (size_t i = 0; i < w->node_count && w->changes_members; i++) {
        if (is_leader(&w->nodes[i])) {
            change_members(w, &w->nodes[i]);
            drain(w, &w->nodes[i]);
        }
    }
    time_passes(w);
}

static void members_change(struct world *w, struct node *node)
{
    for (uint64_t tries = below(&w->rng, 16); tries > 0; tries--) {
        a_member_changes(w, node);
    }
}

static void is_forgotten(struct world *w, struct node *node)
{
    links_between(w, UINT64_C(1) << (node->id - 1), LINK_CUT, LINK_CUT);
    node->clock_speed = 0;
}

/* The others have compacted the entries that it lacks: it gets a snapshot, and cannot write it. */
static void is_remembered(struct world *w, struct node *node)
{
    links_between(w, UINT64_C(1) << (node->id - 1), LINK_OPEN, LINK_OPEN);
    for (size_t i = 0; i < w->node_count; i++) {
        if (w->nodes[i].raft != NULL && &w->nodes[i] != node) {
            snapshot_keeping(w, &w->nodes[i], 0);
            drain(w, &w->nodes[i]);
        }
    }
    node->clock_speed = 100;
    node->disk_speed = 0;
    time_passes(w);
    time_passes(w);
}

static void applies_again(struct world *w, struct node *node)
{
    node->apply_speed = 100;
    work_off(w, node);
}

static void writes_again(struct world *w, struct node *node)
{
    node->disk_speed = 100;
    work_off(w, node);
}

static void leaders_propose(struct world *w, struct node *)
{
    for (size_t i = 0; i < w->node_count; i++) {
        if (is_leader(&w->nodes[i])) {
            propose(w, &w->nodes[i]);
            drain(w, &w->nodes[i]);
        }
    }
    settle_group(w, UINT64_MAX, 4);
}

static void all_go_on(struct world *w, struct node *node)
{
    for (size_t times = 0; times < 2 * ELECTION_TICKS; times++) {
        time_passes(w);
        leaders_propose(w, node);
    }
}

/* Delivers the messages in flight. The responses to them stay in flight. */
static void others_respond(struct world *w, struct node *)
{
    settle_group(w, UINT64_MAX, 1);
}

/* The other members receive nothing meanwhile. */
static void receives_responses(struct world *w, struct node *node)
{
    enum link links[NODES_MAX][NODES_MAX];
    memcpy(links, w->links, sizeof(links));
    for (size_t i = 0; i < w->node_count; i++) {
        for (size_t j = 0; j < w->node_count; j++) {
            w->links[i][j] = j == node->id - 1 ? LINK_OPEN : LINK_HELD;
        }
    }
    for (size_t i = w->net_count; i > 0; i--) {
        net_deliver(w);
    }
    memcpy(w->links, links, sizeof(links));
    work_off(w, node);
}

#define ACTS_MAX 12
static const struct mishap {
    void (*acts[ACTS_MAX])(struct world *w, struct node *node);
} mishaps[] = {
    {{all_is_well, disk_hangs, campaign, others_respond, receives_responses, restart_and_campaign,
      others_respond, receives_responses}},
    {{all_is_well, disk_hangs, leaders_propose, campaign, others_respond, restart_and_campaign,
      receives_responses, all_go_on}},
    {{all_is_well, members_change, disk_hangs, a_member_changes, a_member_changes, is_parted,
      members_change, restart_and_apply, campaign, all_go_on}},
    {{all_is_well, applying_hangs, members_change, is_forgotten, members_change, is_remembered,
      applies_again, writes_again, is_parted, campaign, all_go_on}},
};

static void mishap_begin(struct world *w)
{
    w->victim = &w->nodes[below(&w->rng, w->node_count)];
    w->mishap = &mishaps[below(&w->rng, w->changes_members ? ARRAY_LEN(mishaps) : 2)];
    w->act = 0;
}

static void mishap_go_on(struct world *w)
{
    if (w->victim == NULL || chance(&w->rng, 20)) {
        return;
    }
    if (w->victim->raft != NULL && w->act < ACTS_MAX && w->mishap->acts[w->act] != NULL) {
        w->mishap->acts[w->act++](w, w->victim);
        drain(w, w->victim);
    } else {
        w->victim = NULL;
    }
}

static void power_cut(struct world *w)
{
    for (size_t i = 0; i < w->node_count; i++) {
        node_crash(w, &w->nodes[i]);
    }
}

static void trouble(struct world *w)
{
    static void (*const troubles[])(struct world *w) = {
        links_part,   links_part,        link_change,       link_change,  speeds_draw,
        speeds_draw,  restarts_in_a_row, restarts_in_a_row, mishap_begin, mishap_begin,
        mishap_begin, cut_a_change,      cut_a_change,      cut_a_change, power_cut,
    };
    troubles[below(&w->rng, ARRAY_LEN(troubles))](w);
}

static void step(struct world *w)
{
    if (w->victim == NULL && below(&w->rng, w->trouble_steps) == 0) {
        trouble(w);
    }
    if (w->victim == NULL && below(&w->rng, w->peace_steps) == 0) {
        troubles_end(w);
    }
    mishap_go_on(w);
    struct node *node = &w->nodes[below(&w->rng, w->node_count)];
    if (node->raft == NULL) {
        if (chance(&w->rng, w->restart_percent)) {
            node_start(w, node);
            if (chance(&w->rng, 30)) {
                raft_campaign(node->raft);
            }
            drain(w, node);
        }
        net_deliver(w);
        return;
    }
    uint64_t dice = below(&w->rng, w->weight_sum);
    size_t i = 0;
    while (dice >= w->weights[i]) {
        dice -= w->weights[i++];
    }
    events[i].run(w, node);
    drain(w, node);
}

/* --- birth and death -------------------------------------------------------------------------- */

static void node_init(struct world *w, struct node *node, const struct raft_conf_state *conf_state)
{
    node->disk.snapshot = raft_snapshot_new(BASE, 1, conf_state, NULL);
    node->disk.last = BASE;
    node->disk.hard = (struct raft_hard_state){.term = 1, .commit = BASE};
    node_start(w, node);
}

static void world_init(struct world *w, uint64_t seed)
{
    struct raft_conf_state conf_state = {0};
    w->seed = seed;
    w->rng.state = seed * 0x9e3779b97f4a7c15u + 1;
    w->node_count = chance(&w->rng, 40) ? 3 : 5;
    w->drop_percent = chance(&w->rng, 60) ? 0 : (unsigned)below(&w->rng, 25);
    w->repeat_percent = chance(&w->rng, 60) ? 0 : (unsigned)below(&w->rng, 25);
    w->restart_percent = 2 + (unsigned)below(&w->rng, 40);
    w->trouble_steps = 20 + (unsigned)below(&w->rng, 100);
    w->peace_steps = w->trouble_steps * (1 + (unsigned)below(&w->rng, 4));
    w->changes_members = chance(&w->rng, 70);
    w->pre_vote = chance(&w->rng, 25);
    w->check_quorum = chance(&w->rng, 25);
    w->steps_down = chance(&w->rng, 50);
    weights_draw(w);
    w->applied_last = BASE;
    w->committed_last = BASE;
    size_t initial_members = w->changes_members ? 1 + below(&w->rng, w->node_count) : w->node_count;
    for (size_t i = 0; i < w->node_count; i++) {
        w->nodes[i].id = i + 1;
        if (i < initial_members) {
            raft_id_set_add(&conf_state.voters, i + 1);
        }
    }
    troubles_end(w);
    for (size_t i = 0; i < w->node_count; i++) {
        node_init(w, &w->nodes[i], &conf_state);
    }
}

static void world_fini(struct world *w)
{
    for (size_t i = 0; i < w->node_count; i++) {
        struct node *node = &w->nodes[i];
        node_crash(w, node);
        disk_cut(&node->disk, node->disk.snapshot->index);
        raft_snapshot_unref(&node->disk.snapshot);
    }
    for (size_t i = 0; i < w->net_count; i++) {
        message_free(&w->net[i]);
    }
    mem_free(w);
}

/* --- healing ---------------------------------------------------------------------------------- */

/* A turn of everybody's clock, and all that follows from it. */
static void calm_tick(struct world *w)
{
    for (size_t i = 0; i < w->node_count; i++) {
        raft_tick(w->nodes[i].raft);
        drain(w, &w->nodes[i]);
    }
    for (size_t round = 0; round < 50; round++) {
        for (size_t n = w->net_count; n > 0; n--) {
            net_deliver(w);
        }
        for (size_t i = 0; i < w->node_count; i++) {
            struct node *node = &w->nodes[i];
            while (node->job_count > 0) {
                persist_one(w, node);
                apply_one(w, node);
                drain(w, node);
            }
        }
    }
}

static struct node *leader_of(struct world *w)
{
    struct node *leader = NULL;
    for (size_t i = 0; i < w->node_count; i++) {
        struct node *node = &w->nodes[i];
        if (raft_get_state(node->raft) == RAFT_LEADER &&
            (leader == NULL || raft_current_term(node->raft) > raft_current_term(leader->raft))) {
            leader = node;
        }
    }
    return leader;
}

/* Everybody who votes has applied all there is, and something new is among it. */
static bool is_agreed(struct world *w, raft_index floor)
{
    struct node *leader = leader_of(w);
    if (leader == NULL || w->applied_last <= floor) {
        return false;
    }
    for (uint32_t i = 0; i < leader->conf_state.voters.count; i++) {
        const struct node *node = node_of(w, leader->conf_state.voters.ids[i]);
        if (node->applied != w->applied_last || raft_leader(node->raft) != leader->id) {
            return false;
        }
    }
    return true;
}

static void explain(const struct node *node)
{
    struct raft_status s;
    char text[PROGRESS_TEXT_MAX];
    struct buf config = {0};
    raft_status(node->raft, &s);
    tracker_config_text(&node->raft->tracker.config, &config);
    fprintf(stderr,
            "# %d: %s term %d lead %d commit %d applied %d/%d stable %d last %d jobs %zu %s\n",
            (int)s.id, raft_state_name(s.state), (int)s.hard_state.term, (int)s.lead,
            (int)s.hard_state.commit, (int)s.applied, (int)node->applied, (int)s.stable,
            (int)s.last_index, node->job_count, buf_cstr(&config));
    for (uint32_t i = 0; s.state == RAFT_LEADER && i < node->raft->tracker.peer_count; i++) {
        const struct progress *pr = &node->raft->tracker.peers[i];
        fprintf(stderr, "#    %d: %s\n", (int)pr->id, progress_text(pr, text));
    }
    buf_fini(&config);
}

static void world_heal(struct world *w)
{
    w->drop_percent = 0;
    w->repeat_percent = 0;
    troubles_end(w);
    for (size_t i = 0; i < w->node_count; i++) {
        if (w->nodes[i].raft == NULL) {
            node_start(w, &w->nodes[i]);
        }
    }
}

/* Gives how many ticks it took. */
static size_t heal_and_agree(struct world *w)
{
    world_heal(w);
    raft_index floor = w->applied_last;
    for (size_t ticks = 1; ticks <= HEAL_TICKS; ticks++) {
        calm_tick(w);
        if (is_agreed(w, floor)) {
            return ticks;
        }
        struct node *leader = leader_of(w);
        if (leader != NULL && ticks % ELECTION_TICKS == 0) {
            /* Clients go on writing. A member that was removed and added again refuses a snapshot
             * from in between: a new one must be taken, as a server does for each that it sends. */
            propose(w, leader);
            snapshot_and_compact(w, leader);
            drain(w, leader);
        }
    }
    for (size_t i = 0; i < w->node_count; i++) {
        explain(&w->nodes[i]);
    }
    sim_failed("after healing there is progress within HEAL_TICKS");
}

uint64_t sim_seed;

void sim_live(uint64_t seed, enum raft_bug bug, size_t steps, struct sim_totals *totals)
{
    struct world *w = NEW(struct world);
    sim_seed = seed;
    w->bug = bug;
    w->is_traced = getenv("TRACE") != NULL;
    world_init(w, seed);
    for (size_t i = 0; i < steps; i++) {
        step(w);
    }
    totals->crashes += w->crash_count;
    size_t ticks = heal_and_agree(w);
    totals->heal_ticks_max = ticks > totals->heal_ticks_max ? ticks : totals->heal_ticks_max;
    totals->applied += w->apply_count;
    totals->reads += w->read_count;
    for (size_t term = 0; term < TERM_MAX; term++) {
        totals->terms += w->leaders[term] != RAFT_NONE;
    }
    world_fini(w);
}
