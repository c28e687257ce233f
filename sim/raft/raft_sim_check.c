/* What must hold after each step.
 *
 * Raft's five properties (figure 3) are checked by what becomes known for good:
 *
 *   election safety       `leaders`: a term is led once: not again by the same one after a crash
 *   leader append-only    a leader's last entry of the step before is still in its log
 *   log matching          `facts`: an index and a term determine the entry and the term before it.
 *                         By induction that makes logs equal up to there
 *   leader completeness   a new leader has what was `committed` in earlier terms
 *   state machine safety  no member commits or applies another entry than `committed` has
 *
 * Everything else is checked only in a world without a planted mistake, which the five must find. */
#include "sim/raft/raft_sim.h"

static uint64_t value_of(const struct raft_entry *entry)
{
    struct slice bytes = raft_payload_slice(entry->payload);
    uint64_t hash = 14695981039346656037u + (uint64_t)entry->type;
    for (size_t i = 0; i < bytes.len; i++) {
        hash = (hash ^ bytes.data[i]) * 1099511628211u;
    }
    return hash;
}

/* 0: not known any more. */
static raft_term term_at(const struct node *node, raft_index index)
{
    raft_term term;
    return raft_entry_term(node->raft, index, &term) == ERR_OK ? term : 0;
}

static struct fact *fact_find(struct world *w, raft_index index, raft_term term)
{
    uint64_t slot = (index * 0x9e3779b97f4a7c15u ^ term * 0xbf58476d1ce4e5b9u) >> 32;
    for (;; slot++) {
        struct fact *fact = &w->facts[slot % FACTS_MAX];
        if (fact->index == 0 || (fact->index == index && fact->term == term)) {
            return fact;
        }
    }
}

void check_entry(struct world *w, const struct node *node, const struct raft_entry *entry)
{
    struct fact *fact = fact_find(w, entry->index, entry->term);
    raft_term previous = term_at(node, entry->index - 1);
    if (fact->index == 0) {
        MUST(++w->fact_count < FACTS_MAX);
        *fact = (struct fact){entry->index, entry->term, previous, value_of(entry)};
        return;
    }
    MUST(fact->value == value_of(entry));
    MUST(fact->previous_term == previous || fact->previous_term == 0 || previous == 0);
}

/* Raft §5.4.3: of the leaders of later terms only; a late vote may still make one of an earlier. */
static void check_complete(struct world *w, const struct node *node, raft_term term)
{
    struct raft_status status;
    raft_status(node->raft, &status);
    for (raft_index i = status.first_index; i <= w->committed_last; i++) {
        MUST(w->committed[i].by_term >= term || term_at(node, i) == w->committed[i].term);
    }
}

static void check_leader(struct world *w, struct node *node, const struct raft_status *status)
{
    raft_term term = status->hard_state.term;
    MUST(term < TERM_MAX);
    if (status->state != RAFT_LEADER) {
        node->led_term = 0;
        return;
    }
    if (node->led_term == term) {
        MUST(node->last <= status->last_index);
        MUST(node->last < status->first_index || term_at(node, node->last) == node->last_term);
        return;
    }
    node->led_term = term;
    MUST(w->leaders[term] == RAFT_NONE);
    w->leaders[term] = node->id;
    check_complete(w, node, term);
}

static void check_committed(struct world *w, struct node *node, const struct raft_status *status)
{
    for (raft_index i = node->committed + 1; i <= status->hard_state.commit; i++) {
        raft_term term = term_at(node, i);
        if (i > w->committed_last) {
            MUST(i == w->committed_last + 1);
            MUST(term != 0);
            w->committed[i].term = term;
            w->committed[i].by_term = status->hard_state.term;
            w->committed_last = i;
        }
        MUST(term == 0 || w->committed[i].term == term);
        if (w->committed[i].by_term > status->hard_state.term) {
            w->committed[i].by_term = status->hard_state.term;
        }
    }
    node->committed = status->hard_state.commit;
}

static bool conf_state_eq(const struct raft_conf_state *a, const struct raft_conf_state *b)
{
    return raft_id_set_eq(&a->voters, &b->voters) &&
           raft_id_set_eq(&a->voters_outgoing, &b->voters_outgoing) &&
           raft_id_set_eq(&a->learners, &b->learners) &&
           raft_id_set_eq(&a->learners_next, &b->learners_next) && a->auto_leave == b->auto_leave;
}

/* The configuration in force is that of the state machine, or of the snapshot that is coming. */
static void check_configuration(const struct node *node)
{
    struct raft_conf_state conf_state;
    const struct raft_snapshot *coming = node->raft->log.pending;
    raft_conf_state(node->raft, &conf_state);
    MUST(conf_state_eq(&conf_state, coming == NULL ? &node->conf_state : &coming->conf_state));
}

void check_node(struct world *w, struct node *node)
{
    struct raft_status status;
    raft_status(node->raft, &status);
    check_leader(w, node, &status);
    check_committed(w, node, &status);
    node->last = status.last_index;
    node->last_term = term_at(node, status.last_index);
    if (w->bug == RAFT_BUG_NONE) {
        raft_check(node->raft);
        check_configuration(node);
    }
}

void check_start(struct world *w, struct node *node)
{
    struct raft_status status;
    raft_status(node->raft, &status);
    node->led_term = 0;
    node->committed = status.snapshot_index;
    for (raft_index i = status.first_index; i <= status.last_index; i++) {
        const struct raft_entry *entry;
        MUST(raft_entry_at(node->raft, i, &entry) == ERR_OK);
        check_entry(w, node, entry);
    }
    check_node(w, node);
}

/* Without membership changes, the majority is easy to determine. */
static void check_durable(const struct world *w, const struct node *node,
                          const struct raft_entry *entry)
{
    size_t count = 0;
    MUST(disk_has(&node->disk, entry->index, entry->term) ||
         (node->applies_ahead && entry->type == RAFT_ENTRY_NORMAL));
    for (size_t i = 0; i < w->node_count; i++) {
        count += disk_has(&w->nodes[i].disk, entry->index, entry->term);
    }
    MUST(w->changes_members || count > w->node_count / 2);
}

void check_applied(struct world *w, const struct node *node, const struct raft_entry *entry)
{
    MUST(entry->index == node->applied + 1);
    MUST(entry->index <= w->committed_last);
    MUST(entry->term == w->committed[entry->index].term);
    if (w->bug == RAFT_BUG_NONE) {
        check_durable(w, node, entry);
    }
    if (entry->index > w->applied_last) {
        w->applied_last = entry->index;
    }
}

void check_read(struct world *w, struct node *node, const struct raft_read_state *state)
{
    MUST(state->context.len == 8);
    uint64_t number = get_le64(state->context.data);
    struct read *read = &node->reads[number % READS_MAX];
    if (read->is_open && read->number == number) {
        MUST(state->index >= read->floor);
        read->is_open = false;
        w->read_count++;
    }
}

/* Has this member voted for `id` in `term`, and will know it after a crash? A later term on the
 * disk serves as well: it will never vote in `term` again. */
static bool has_voted(const struct disk *disk, raft_term term, raft_id id)
{
    return disk->hard.term > term || (disk->hard.term == term && disk->hard.vote == id);
}

void check_promise(struct world *w, const struct node *node, const struct raft_message *m)
{
    const struct disk *disk = &node->disk;
    if (w->bug != RAFT_BUG_NONE || m->reject) {
        return;
    }
    if (m->type == RAFT_MSG_VOTE) {
        MUST(has_voted(disk, m->term, node->id));
        MUST(disk->hard.term > m->term || disk_has(disk, m->index, m->log_term));
    } else if (m->type == RAFT_MSG_VOTE_RESP) {
        MUST(has_voted(disk, m->term, m->to));
    } else if (m->type == RAFT_MSG_APP_RESP) {
        MUST(disk->hard.term > m->term || (disk->hard.term == m->term && disk->last >= m->index));
    } else if (m->type == RAFT_MSG_APP || m->type == RAFT_MSG_HEARTBEAT ||
               m->type == RAFT_MSG_SNAP) {
        MUST(has_voted(disk, m->term, node->id)); /* no other member may lead this term */
    }
}
