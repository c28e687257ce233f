#include "check_raft.h"

#include "base/digest.h"
#include "base/mem.h"

struct entry_record {
    raft_term term; /* 0: it is not committed yet */
    uint64_t digest;
};

struct check_raft {
    struct verdict *verdict;
    struct buf leaders; /* raft_id, by term */
    struct buf entries; /* struct entry_record, by index */
    size_t leader_count;
};

struct check_raft *check_raft_new(struct verdict *verdict)
{
    struct check_raft *check = NEW(struct check_raft);
    check->verdict = verdict;
    return check;
}

void check_raft_free(struct check_raft **check)
{
    if (*check != NULL) {
        buf_fini(&(*check)->leaders);
        buf_fini(&(*check)->entries);
        mem_free(*check);
        *check = NULL;
    }
}

size_t check_raft_leaders(const struct check_raft *check)
{
    return check->leader_count;
}

/* Element number `at` of an array that grows, at first all zero. */
static void *element(struct buf *array, uint64_t at, size_t size)
{
    static const uint8_t zeros[64 * 16];
    while (array->len < (at + 1) * size) {
        buf_append(array, zeros, 64 * size);
    }
    return array->data + at * size;
}

void check_raft_leader(struct check_raft *check, const char *name, raft_id id, raft_term term)
{
    raft_id *leader = element(&check->leaders, term, sizeof(raft_id));
    if (*leader == 0) {
        *leader = id;
        check->leader_count++;
    } else if (*leader != id) {
        verdict_fail(check->verdict, "term %llu has two leaders, %llx and %s",
                     (unsigned long long)term, (unsigned long long)*leader, name);
    }
}

void check_raft_entry(struct check_raft *check, const char *name, const struct raft_entry *entry)
{
    struct entry_record *record =
        element(&check->entries, entry->index, sizeof(struct entry_record));
    uint64_t digest = hash64(entry->type, raft_payload_slice(entry->payload));
    if (record->term == 0) {
        *record = (struct entry_record){.term = entry->term, .digest = digest};
    } else if (record->term != entry->term || record->digest != digest) {
        verdict_fail(check->verdict,
                     "%s has committed entry %llu of term %llu, another member one of term %llu%s",
                     name, (unsigned long long)entry->index, (unsigned long long)entry->term,
                     (unsigned long long)record->term,
                     record->term == entry->term ? " with other bytes" : "");
    }
}

void check_raft_boot(struct check_raft *check, const char *name, struct check_raft_member *member,
                     const struct raft *raft)
{
    struct raft_status status;
    raft_status(raft, &status);
    if (status.last_index < member->stable) {
        verdict_fail(check->verdict, "%s had entries up to %llu on disk, and now up to %llu", name,
                     (unsigned long long)member->stable, (unsigned long long)status.last_index);
    }
    *member = (struct check_raft_member){.stable = member->stable};
}

void check_raft_look(struct check_raft *check, const char *name, struct check_raft_member *member,
                     const struct raft *raft)
{
    struct raft_status status;
    raft_status(raft, &status);
    if (status.state == RAFT_LEADER) {
        check_raft_leader(check, name, status.id, status.hard_state.term);
    }
    if (status.hard_state.term < member->term || status.hard_state.commit < member->committed) {
        verdict_fail(check->verdict, "%s has gone back from term %llu, commit %llu", name,
                     (unsigned long long)member->term, (unsigned long long)member->committed);
        return;
    }
    member->term = status.hard_state.term;
    member->stable = status.stable;
    for (raft_index index = member->committed + 1; index <= status.hard_state.commit; index++) {
        const struct raft_entry *entry = NULL;
        if (raft_entry_at(raft, index, &entry) == ERR_OK) {
            check_raft_entry(check, name, entry);
        }
    }
    member->committed = status.hard_state.commit;
}
