/* What happens in the simulated world. A member is driven as server/node.c does it: a commit index
 * that moved alone waits for the next write, everything else is written in the order of raft.h. */
#include "sim/raft/raft_sim.h"

#include <stdio.h>

uint64_t rng_next(struct rng *rng)
{
    uint64_t x = rng->state;
    x ^= x << 13;
    x ^= x >> 7;
    x ^= x << 17;
    return rng->state = x;
}

uint64_t below(struct rng *rng, uint64_t limit)
{
    return rng_next(rng) % limit;
}

bool chance(struct rng *rng, unsigned percent)
{
    return below(rng, 100) < percent;
}

/* --- the network ------------------------------------------------------------------------------ */

void message_free(struct raft_message *m)
{
    for (size_t i = 0; i < m->entry_count; i++) {
        raft_payload_unref(&m->entries[i].payload);
    }
    mem_free(m->entries);
    raft_snapshot_unref(&m->snapshot);
    mem_free((void *)(uintptr_t)m->context.data);
}

static struct raft_message message_copy(const struct raft_message *m)
{
    struct raft_message copy = *m;
    copy.entries = mem_dup(m->entries, m->entry_count * sizeof(*m->entries));
    for (size_t i = 0; i < m->entry_count; i++) {
        raft_payload_ref(copy.entries[i].payload);
    }
    raft_snapshot_ref(copy.snapshot);
    copy.context = slice_of(mem_dup(m->context.data, m->context.len), m->context.len);
    return copy;
}

struct node *node_of(struct world *w, raft_id id)
{
    MUST(id >= 1 && id <= w->node_count);
    return &w->nodes[id - 1];
}

/* A transport knows, and must say, how sending a snapshot went. */
static void net_lost(struct world *w, const struct raft_message *m)
{
    struct node *from = node_of(w, m->from);
    if (m->type == RAFT_MSG_SNAP && from->raft != NULL) {
        raft_report_snapshot(from->raft, m->to, false);
    }
}

static struct raft_message net_take(struct world *w, size_t i)
{
    struct raft_message m = w->net[i];
    w->net_count--;
    memmove(&w->net[i], &w->net[i + 1], (w->net_count - i) * sizeof(w->net[0]));
    return m;
}

void net_send(struct world *w, const struct raft_message *m)
{
    if (w->links[m->from - 1][m->to - 1] == LINK_CUT ||
        (w->victim == NULL && chance(&w->rng, w->drop_percent))) {
        net_lost(w, m);
        return;
    }
    if (w->net_count == NET_MAX) {
        struct raft_message lost = net_take(w, below(&w->rng, NET_MAX));
        net_lost(w, &lost);
        message_free(&lost);
    }
    w->net[w->net_count++] = message_copy(m);
}

/* Mostly the oldest one. */
static bool net_pick(struct world *w, size_t *out)
{
    if (w->net_count == 0) {
        return false;
    }
    size_t i = chance(&w->rng, 70) ? 0 : below(&w->rng, w->net_count);
    while (i < w->net_count && w->links[w->net[i].from - 1][w->net[i].to - 1] != LINK_OPEN) {
        i++;
    }
    *out = i;
    return i < w->net_count;
}

static void trace_message(const struct world *w, const struct raft_message *m)
{
    if (w->is_traced) {
        printf("%d -> %d %s term %d index %d/%d entries %zu commit %d%s\n", (int)m->from,
               (int)m->to, raft_message_type_name(m->type), (int)m->term, (int)m->index,
               (int)m->log_term, m->entry_count, (int)m->commit, m->reject ? " rejected" : "");
    }
}

void net_deliver(struct world *w)
{
    size_t i;
    if (!net_pick(w, &i)) {
        return;
    }
    bool is_repeated = w->victim == NULL && chance(&w->rng, w->repeat_percent);
    struct raft_message m = is_repeated ? message_copy(&w->net[i]) : net_take(w, i);
    struct node *to = node_of(w, m.to);
    struct node *from = node_of(w, m.from);
    if (to->raft != NULL) {
        trace_message(w, &m);
        enum err err = raft_step(to->raft, &m);
        MUST(err == ERR_OK || err == ERR_NOT_FOUND || err == ERR_AGAIN);
        if (m.type == RAFT_MSG_SNAP && from->raft != NULL) {
            raft_report_snapshot(from->raft, m.to, true);
        }
    } else if (from->raft != NULL) {
        raft_report_unreachable(from->raft, m.to);
        net_lost(w, &m);
    }
    drain(w, to);
    drain(w, from);
    message_free(&m);
}

/* --- disks ------------------------------------------------------------------------------------ */

void disk_cut(struct disk *disk, raft_index last)
{
    for (raft_index i = disk->last; i > last; i--) {
        raft_payload_unref(&disk->entries[i].payload);
    }
    disk->last = last;
}

bool disk_has(const struct disk *disk, raft_index index, raft_term term)
{
    if (index <= disk->snapshot->index) {
        return true;
    }
    return index <= disk->last && disk->entries[index].term == term;
}

static void disk_install(struct disk *disk, struct raft_snapshot *snapshot)
{
    disk_cut(disk, disk->snapshot->index);
    raft_snapshot_unref(&disk->snapshot);
    disk->snapshot = raft_snapshot_ref(snapshot);
    disk->last = snapshot->index;
    disk->saved.applied = snapshot->index;
    disk->saved.conf_state = snapshot->conf_state;
}

static void disk_append(struct disk *disk, const struct raft_entry *entry)
{
    MUST(entry->index < INDEX_MAX);
    MUST(entry->index <= disk->last + 1);
    if (entry->index <= disk->snapshot->index) {
        return; /* compacted while it was on its way */
    }
    disk_cut(disk, entry->index - 1);
    disk->entries[entry->index] = (struct stable_entry){
        .term = entry->term,
        .payload = raft_payload_ref(entry->payload),
        .type = entry->type,
    };
    disk->last = entry->index;
}

/* The parts of a write, in the order in which they reach the disk: snapshot, entries, hard state. */
static size_t job_parts(const struct job *job)
{
    return (job->rd.snapshot != NULL) + job->rd.entry_count + job->has_hard;
}

static void disk_write(struct disk *disk, const struct job *job, size_t parts)
{
    if (job->rd.snapshot != NULL && parts > 0) {
        disk_install(disk, job->rd.snapshot);
        parts--;
    }
    for (size_t i = 0; i < job->rd.entry_count && parts > 0; i++, parts--) {
        disk_append(disk, &job->rd.entries[i]);
    }
    if (parts > 0 && job->has_hard) {
        disk->hard = job->hard;
    }
}

/* --- members: life and death ------------------------------------------------------------------ */

static void job_free(struct job *job)
{
    raft_ready_fini(&job->rd);
    mem_free(job);
}

static void trace_line(void *, enum raft_trace_level, const char *line)
{
    printf("    %s\n", line);
}

static struct raft_config config_draw(struct world *w, const struct node *node)
{
    struct raft_config config = raft_config_default(node->id, rng_next(&w->rng));
    config.election_ticks = ELECTION_TICKS;
    config.pre_vote = w->pre_vote;
    config.check_quorum = w->check_quorum;
    config.step_down_on_removal = w->steps_down;
    config.inflight_max = 1 + (uint32_t)below(&w->rng, 4);
    config.repeats_probes_empty = config.inflight_max % 2 == 0;
    config.saves_messages = config.inflight_max > 1;
    /* The extra syncs would make a planted bug too rare to find. */
    config.syncs_conf_commits = config.saves_messages && w->bug == RAFT_BUG_NONE;
    config.persists_max = config.inflight_max / 2;
    config.message_bytes_max = chance(&w->rng, 50) ? 1 : 1 + below(&w->rng, 100);
    config.committed_bytes_max = chance(&w->rng, 70) ? 1 << 20 : 0;
    config.trace = w->is_traced ? trace_line : NULL;
#ifdef RAFT_PLANTED_BUGS
    config.bug = (int)w->bug;
#endif
    return config;
}

void node_start(struct world *w, struct node *node)
{
    struct disk *disk = &node->disk;
    raft_index base = disk->snapshot->index;
    size_t count = disk->last - base;
    struct raft_entry *entries = mem_array(count, sizeof(*entries));
    for (size_t i = 0; i < count; i++) {
        const struct stable_entry *stable = &disk->entries[base + 1 + i];
        entries[i] = (struct raft_entry){
            .index = base + 1 + i,
            .term = stable->term,
            .payload = stable->payload,
            .type = stable->type,
        };
    }
    struct raft_config config = config_draw(w, node);
    node->applies_ahead = config.syncs_conf_commits || w->bug == RAFT_BUG_RECEIPT_COUNTS;
    config.hard_state = disk->hard;
    config.snapshot = disk->snapshot;
    config.entries = entries;
    config.entry_count = count;
    node->applied = base;
    if (disk->saved.applied > base && chance(&w->rng, 50)) {
        /* The state machine goes on where its own storage ends, which proves a commit. */
        node->applied = disk->saved.applied;
        config.applied = disk->saved.applied;
        config.conf_state = &disk->saved.conf_state;
        if (config.hard_state.commit < config.applied) {
            config.hard_state.commit = config.applied;
        }
    }
    struct errbuf errbuf = {.text = ""};
    if (raft_new(&config, &errbuf, &node->raft) != ERR_OK) {
        sim_failed(errbuf.text);
    }
    mem_free(entries);
    raft_conf_state(node->raft, &node->conf_state);
    check_start(w, node);
}

/* What it had not sent yet dies with it. */
static void net_forget(struct world *w, const struct node *node)
{
    for (size_t i = w->net_count; i > 0; i--) {
        if (w->net[i - 1].from == node->id) {
            struct raft_message lost = net_take(w, i - 1);
            message_free(&lost);
        }
    }
}

/* What was being written gets as far as it gets; often all but the last hard state. */
static void writes_cut_short(struct world *w, struct node *node)
{
    size_t total = 0;
    for (size_t i = 0; i < node->job_count; i++) {
        total += node->jobs[i]->is_persisted ? 0 : job_parts(node->jobs[i]);
    }
    size_t left = total > 0 && chance(&w->rng, 50) ? total - 1 : below(&w->rng, total + 1);
    for (size_t i = 0; i < node->job_count; i++) {
        const struct job *job = node->jobs[i];
        if (!job->is_persisted) {
            size_t parts = job_parts(job) < left ? job_parts(job) : left;
            disk_write(&node->disk, job, parts);
            left -= parts;
        }
    }
}

void node_crash(struct world *w, struct node *node)
{
    if (node->raft == NULL) {
        return;
    }
    if (chance(&w->rng, 50)) {
        net_forget(w, node);
    }
    writes_cut_short(w, node);
    for (size_t i = 0; i < node->job_count; i++) {
        job_free(node->jobs[i]);
    }
    node->job_count = 0;
    node->has_deferred = false;
    memset(node->reads, 0, sizeof(node->reads));
    raft_free(&node->raft);
    w->crash_count++;
    if (w->is_traced) {
        printf("%d crashed: term %d vote %d commit %d last %d\n", (int)node->id,
               (int)node->disk.hard.term, (int)node->disk.hard.vote, (int)node->disk.hard.commit,
               (int)node->disk.last);
    }
}

/* --- members: writing and applying ------------------------------------------------------------ */

static void jobs_sweep(struct node *node)
{
    size_t gone = 0;
    while (gone < node->job_count && node->jobs[gone]->is_persisted &&
           node->jobs[gone]->is_applied) {
        job_free(node->jobs[gone++]);
    }
    node->job_count -= gone;
    memmove(node->jobs, node->jobs + gone, node->job_count * sizeof(node->jobs[0]));
}

static void job_finish(struct world *w, struct node *node, struct job *job)
{
    job->is_persisted = true;
    if (job->rd.snapshot != NULL) {
        node->applied = job->rd.snapshot->index;
        node->conf_state = job->rd.snapshot->conf_state;
    }
    raft_persisted(node->raft, &job->rd);
    for (size_t i = 0; i < job->rd.after_count; i++) {
        if (job->rd.after[i].to != node->id) {
            check_promise(w, node, &job->rd.after[i]);
            net_send(w, &job->rd.after[i]);
        }
    }
}

/* Writes the oldest job; `is_heavy`: also if there is something to write. */
static bool job_persist(struct world *w, struct node *node, bool is_heavy)
{
    for (size_t i = 0; i < node->job_count; i++) {
        struct job *job = node->jobs[i];
        if (job->is_persisted) {
            continue;
        }
        if (!job->is_light && !is_heavy) {
            return false;
        }
        disk_write(&node->disk, job, job_parts(job));
        job_finish(w, node, job);
        return true;
    }
    return false;
}

void persist_one(struct world *w, struct node *node)
{
    if (job_persist(w, node, true)) {
        drain(w, node);
    }
}

static void apply_entry(struct world *w, struct node *node, const struct raft_entry *entry)
{
    check_applied(w, node, entry);
    node->applied = entry->index;
    w->apply_count++;
    if (entry->type != RAFT_ENTRY_NORMAL) {
        struct raft_conf_change change;
        MUST(raft_conf_change_decode(entry->type, raft_payload_slice(entry->payload), &change) ==
             ERR_OK);
        (void)!raft_apply_conf_change(node->raft, &change, &node->conf_state);
    }
    if (chance(&w->rng, 20) &&
        (!node->applies_ahead || entry->index <= raft_stored_index(node->raft))) {
        node->disk.saved.applied = entry->index;
        node->disk.saved.conf_state = node->conf_state;
    }
}

void apply_one(struct world *w, struct node *node)
{
    for (size_t i = 0; i < node->job_count; i++) {
        struct job *job = node->jobs[i];
        if (job->is_applied) {
            continue;
        }
        job->is_applied = true;
        size_t count = job->rd.committed_count;
        for (size_t j = 0; j < count; j++) {
            /* A snapshot may have overtaken it. */
            if (job->rd.committed[j].index > node->applied) {
                apply_entry(w, node, &job->rd.committed[j]);
            }
        }
        if (count > 0) {
            raft_applied(node->raft, job->rd.committed[count - 1].index);
            return;
        }
    }
}

static const struct job *job_take(struct node *node)
{
    struct job *job = NEW(struct job);
    struct raft_ready *rd = &job->rd;
    raft_ready(node->raft, rd);
    job->is_light = rd->entry_count == 0 && !rd->must_sync;
    if (job->is_light && rd->has_hard_state) {
        node->has_deferred = true;
        node->deferred = rd->hard_state;
    } else if (!job->is_light) {
        job->has_hard = rd->has_hard_state || node->has_deferred;
        job->hard = rd->has_hard_state ? rd->hard_state : node->deferred;
        node->has_deferred = false;
    }
    node->jobs[node->job_count++] = job;
    return job;
}

static void ready_take(struct world *w, struct node *node)
{
    const struct raft_ready *rd = &job_take(node)->rd;
    for (size_t i = 0; i < rd->entry_count; i++) {
        check_entry(w, node, &rd->entries[i]);
    }
    for (size_t i = 0; i < rd->message_count; i++) {
        MUST(rd->messages[i].to != node->id);
        check_promise(w, node, &rd->messages[i]);
        net_send(w, &rd->messages[i]);
    }
    for (size_t i = 0; i < rd->read_count; i++) {
        check_read(w, node, &rd->reads[i]);
    }
}

void drain(struct world *w, struct node *node)
{
    if (node->raft == NULL) {
        return;
    }
    if (node->applies_ahead && chance(&w->rng, 5)) {
        static const enum raft_disk states[] = {RAFT_DISK_PROMPT, RAFT_DISK_LATE, RAFT_DISK_LATE,
                                                RAFT_DISK_BACKLOGGED};
        raft_set_disk(node->raft, states[below(&w->rng, ARRAY_LEN(states))]);
    }
    jobs_sweep(node);
    while (job_persist(w, node, false) ||
           (raft_has_ready(node->raft) && node->job_count < JOBS_MAX)) {
        if (raft_has_ready(node->raft) && node->job_count < JOBS_MAX) {
            ready_take(w, node);
        }
    }
    jobs_sweep(node);
    check_node(w, node);
}
