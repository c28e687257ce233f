/* A change is one entry of the spool, whose number is the guard. The entry's value has a byte each for action, part,
 * stage and loses_lease, a varint each for lease, growth, origin and create_revision, and then the key's value. */
#include "programs/apply/plan.h"

#include "codec/proto/pb.h"
#include "state/mvcc/keyindex.h"

void plan_init(struct plan *plan, const struct spool_options *options)
{
    *plan = (struct plan){};
    spool_init(&plan->spool, options);
}

void plan_fini(struct plan *plan)
{
    spool_fini(&plan->spool);
    buf_fini(&plan->scratch);
}

/* Returns the bytes that a quota counts for a key: its encoded size, with value and metadata. */
static int64_t quota_bytes(const struct kv_row *row)
{
    return row == nullptr ? 0 : (int64_t)keyindex_wire_len((uint32_t)kv_row_size(row));
}

struct plan_change plan_put(struct slice key, struct slice value, int64_t lease,
                            const struct kv_row *current, int64_t revision)
{
    struct kv_row written = {.key = key, .create_revision = revision};
    struct plan_change change = {.key = key, .value = value, .lease = lease};
    if (current != nullptr) {
        written = *current;
        change.action = PLAN_UPDATE;
        change.guard = current->mod_revision;
    }
    written.value = value;
    written.lease = lease != 0 ? lease : written.lease;
    /* A member admits a put by its size with the old revision and version (api/limits/quotas.c). */
    change.part = quota_bytes(&written) > quota_bytes(current) ? PLAN_PART_GROW : PLAN_PART_SHRINK;
    written.mod_revision = revision;
    written.version += written.version < INT64_MAX;
    change.growth = quota_bytes(&written) - quota_bytes(current);
    return change;
}

struct plan_change plan_delete(const struct kv_row *current)
{
    return (struct plan_change){.key = current->key,
                                .guard = current->mod_revision,
                                .growth = -quota_bytes(current),
                                .action = PLAN_DELETE,
                                .part = PLAN_PART_DELETE,
                                .create_revision = current->create_revision};
}

FALLIBLE plan_add(struct plan *plan, const struct plan_change *change, struct errbuf *why)
{
    uint8_t header[4 + 4 * PBWIRE_VARINT_MAX] = {change->action, change->part, change->stage,
                                                 change->loses_lease};
    uint8_t *end = pbwire_put_varint(header + 4, (uint64_t)change->lease);
    end = pbwire_put_varint(end, (uint64_t)change->growth);
    end = pbwire_put_varint(end, (uint64_t)change->origin);
    end = pbwire_put_varint(end, (uint64_t)change->create_revision);
    buf_reset(&plan->scratch);
    buf_append(&plan->scratch, header, (size_t)(end - header));
    buf_append_slice(&plan->scratch, change->value);

    size_t bytes = 2 * change->key.len + change->value.len; /* The guard repeats the key. */
    if (change->action <= PLAN_UPDATE && bytes > plan->largest_bytes) {
        plan->largest_bytes = bytes;
        plan->largest_offset = spool_end(&plan->spool);
    }
    plan_count(&plan->counts, change->action);
    plan->part_counts[change->part]++;
    const struct spool_entry entry = {
        .key = change->key, .value = buf_slice(&plan->scratch), .number = change->guard};
    return spool_append(&plan->spool, &entry, why);
}

FALLIBLE plan_read(struct spool_reader *reader, struct plan_change *out, struct errbuf *why)
{
    struct spool_entry entry;
    TRY(spool_read(reader, &entry, why));
    const uint8_t *header = entry.value.data;
    const uint8_t *end = header + entry.value.len;
    const uint8_t *at = entry.value.len >= 4 && header[1] < PLAN_PART_COUNT ? header + 4 : nullptr;
    uint64_t numbers[4] = {};
    enum err err = ERR_OK;
    for (size_t i = 0; i < ARRAY_LEN(numbers) && at != nullptr; i++) {
        at = pbwire_get_varint(at, end, &numbers[i], &err);
    }
    if (at == nullptr) {
        return errf(why, ERR_CORRUPT, "the temporary file of the planned changes is corrupt");
    }
    *out = (struct plan_change){.key = entry.key,
                                .value = slice_of(at, (size_t)(end - at)),
                                .guard = entry.number,
                                .action = header[0],
                                .part = header[1],
                                .stage = header[2],
                                .loses_lease = header[3] != 0,
                                .lease = (int64_t)numbers[0],
                                .growth = (int64_t)numbers[1],
                                .origin = (int64_t)numbers[2],
                                .create_revision = (int64_t)numbers[3]};
    return ERR_OK;
}

FALLIBLE plan_visit(const struct plan *plan,
                    bool (*visit)(void *ctx, const struct plan_change *change), void *ctx,
                    struct errbuf *why)
{
    struct spool_reader reader;
    struct plan_change change;
    enum err err;
    spool_reader_init(&reader, &plan->spool, 0, spool_end(&plan->spool));
    do {
        err = plan_read(&reader, &change, why);
    } while (err == ERR_OK && (change.action == PLAN_KEEP || visit(ctx, &change)));
    spool_reader_fini(&reader);
    return err == ERR_EOF ? ERR_OK : err;
}

struct kv_row plan_row_of(const Mvccpb__KeyValue *kv)
{
    return (struct kv_row){.key = pb_bytes(kv->key),
                           .value = pb_bytes(kv->value),
                           .create_revision = kv->create_revision,
                           .mod_revision = kv->mod_revision,
                           .version = kv->version,
                           .lease = kv->lease};
}

void plan_count(struct plan_counts *counts, enum plan_action action)
{
    counts->created += action == PLAN_CREATE;
    counts->updated += action == PLAN_UPDATE;
    counts->deleted += action == PLAN_DELETE;
}
