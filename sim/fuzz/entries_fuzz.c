/* Any committed entries. A leader of upstream etcd, or of another release, proposes what this one would reject.
 *
 * The input is a script (script.h) with one entry on each line:
 *
 *   v3 NAME FIELDS          an InternalRaftRequest with the request in its field NAME
 *   as USER REVISION        who proposes the later ones
 *   v2 FIELDS               a request of the v2 API
 *   change TYPE ID CONTEXT  a membership change
 *   restart
 *
 * Properties: an entry is applied, or ends the member with a message; the invariants of all stores hold; a member that
 * restarts and applies in the smallest steps has the same state after each entry as one that does neither. */
#include "replayer.h"
#include "script.h"
#include "testbed.h"

#include "codec/proto/pbwire.h"
#include "codec/proto/raftpb.h"

#include "raft_internal.pb-c.h"
#include "state/lease/lease_check_fixture.h"
#include "state/mvcc/mvcc_check_fixture.h"
#include "state/v2store/v2store_check_fixture.h"

#include <inttypes.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t size_max, unsigned seed);

#define ENTRIES_MAX 64
#define RESTARTS_MAX 3

struct run {
    struct slice text;
    struct script script;
    struct check_state *state;
    struct verdict verdict;
    struct disk *disks[2];
    struct replayer steady;
    struct replayer restarting;
    struct raft_entry entries[ENTRIES_MAX];
    size_t count;
    struct slice proposer; /* the words of the last `as` */
};

/* Returns the field of InternalRaftRequest that holds a request of this name, or NULL. */
static const ProtobufCFieldDescriptor *request_field(struct slice name)
{
    const ProtobufCMessageDescriptor *type = &etcdserverpb__internal_raft_request__descriptor;
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        if (slice_eq_str(name, field->name) && field->type == PROTOBUF_C_TYPE_MESSAGE) {
            return field;
        }
    }
    return NULL;
}

static void append_message(struct run *run, const ProtobufCFieldDescriptor *field,
                           struct slice fields, struct buf *out)
{
    struct buf bytes = {0};
    script_encode(&run->script, field->descriptor, fields, &bytes);
    pbwire_put_head(buf_extend(out, pbwire_head_size(field->id, bytes.len)), field->id, bytes.len);
    buf_append_slice(out, buf_slice(&bytes));
    buf_fini(&bytes);
}

static void encode_v3(struct run *run, struct slice line, struct buf *out)
{
    const ProtobufCFieldDescriptor *field = request_field(script_word(&line));
    struct slice words = run->proposer;
    struct buf header = {0};
    if (field == NULL) {
        return;
    }
    append_message(run, field, line, out);
    buf_printf(&header, "ID=%zu username=", run->count + 1);
    buf_append_slice(&header, script_word(&words));
    buf_append_str(&header, " auth_revision=");
    buf_append_slice(&header, script_word(&words));
    append_message(run, request_field(SLICE("header")), buf_slice(&header), out);
    buf_fini(&header);
}

static void encode_change(struct run *run, struct slice line, struct buf *out)
{
    struct buf context = {0};
    struct raftpb_conf_change change = {.id = run->count + 1};
    change.type = (int32_t)(script_number(&run->script, script_word(&line)) % 4);
    change.node_id = script_number(&run->script, script_word(&line));
    script_value(&run->script, line, &context);
    change.context = buf_slice(&context);
    raftpb_conf_change_put(buf_extend(out, raftpb_conf_change_size(&change)), &change);
    buf_fini(&context);
}

static void look(struct run *run, const char *name, struct machine *machine)
{
    member_set_check(machine->members);
    lessor_check(machine->lessor);
    v2store_check(machine->v2);
    mvcc_check(machine->mvcc);
    check_state_look(run->state, name, machine, CHECK_STATE_DATABASE);
    if (run->verdict.is_bad) {
        testbed_fail("%s", run->verdict.text);
    }
}

static void restart(struct run *run)
{
    replayer_close(&run->restarting);
    replayer_open(&run->restarting, run->disks[1], 1, 193);
    for (size_t i = 0; i < run->count; i++) {
        replayer_apply(&run->restarting, &run->entries[i], 1);
    }
}

static void apply_line(struct run *run, struct slice verb, struct slice line)
{
    struct buf bytes = {0};
    bool is_change = slice_eq_str(verb, "change");
    if (is_change) {
        encode_change(run, line, &bytes);
    } else if (slice_eq_str(verb, "v3")) {
        encode_v3(run, line, &bytes);
    } else if (slice_eq_str(verb, "v2")) {
        script_encode(&run->script, &etcdserverpb__request__descriptor, line, &bytes);
    }
    struct raft_entry *entry = &run->entries[run->count++];
    *entry = (struct raft_entry){.type = is_change ? RAFT_ENTRY_CONF_CHANGE : RAFT_ENTRY_NORMAL,
                                 .index = run->count,
                                 .term = 2,
                                 .payload = raft_payload_copy(buf_slice(&bytes))};
    buf_fini(&bytes);
    replayer_apply(&run->steady, entry, UINT64_MAX);
    replayer_apply(&run->restarting, entry, 1);
    (void)mvcc_compact_step(run->restarting.machine->mvcc);
}

/* It runs as the program of a simulated host, which fatal() ends and whose memory is then freed. */
static bool run_script(struct sim_host *, void *ctx)
{
    struct run *run = ctx;
    unsigned restarts = 0;
    run->disks[0] = sim_disk_new();
    run->disks[1] = sim_disk_new();
    replayer_open(&run->steady, run->disks[0], 1, 193);
    replayer_open(&run->restarting, run->disks[1], 1, 193);
    /* No cluster begins without a voter. */
    apply_line(run, SLICE("change"), SLICE("0 1 {\"id\":1,\"peerURLs\":[\"http://m1:1\"]}"));
    for (struct slice rest = run->text; rest.len > 0 && run->count < ENTRIES_MAX;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        struct slice verb = script_word(&line);
        script_set(&run->script, 'r', "%" PRId64, mvcc_revision(run->steady.machine->mvcc));
        script_set(&run->script, 'i', "%zu", run->count);
        if (slice_eq_str(verb, "as")) {
            run->proposer = line;
        } else if (!slice_eq_str(verb, "restart")) {
            apply_line(run, verb, line);
        } else if (restarts++ < RESTARTS_MAX) {
            restart(run);
        }
        look(run, "the steady member", run->steady.machine);
        look(run, "the restarting member", run->restarting.machine);
    }
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct run *run = NEW(struct run);
    struct sim *sim = sim_new(1);
    run->text = slice_of(data, size);
    run->state = check_state_new(&run->verdict);
    script_set(&run->script, '1', "1");
    script_set(&run->script, '2', "2");
    script_set(&run->script, 'n', "3");
    sim_boot(sim_host_new(sim, "m1"), run_script, run);
    sim_free(&sim);
    check_state_free(&run->state);
    mem_free(run);
    return 0;
}

/* ---- mutation -------------------------------------------------------------------------------- */

static void draw_step(struct sim_rng *rng, struct buf *line)
{
    const ProtobufCMessageDescriptor *type = &etcdserverpb__internal_raft_request__descriptor;
    uint64_t draw = sim_rng_below(rng, 20);
    unsigned id = (unsigned)sim_rng_below(rng, 4);
    if (draw == 0) {
        buf_printf(line, "as %s %u", id == 0 ? "root" : "u", (unsigned)sim_rng_below(rng, 12));
    } else if (draw == 1) {
        buf_append_str(line, "restart");
    } else if (draw < 4) {
        buf_printf(line, "change %u %u {\"id\":%u,\"peerURLs\":[\"http://m%u:1\"]",
                   (unsigned)sim_rng_below(rng, 4), id, id, (unsigned)sim_rng_below(rng, 4));
        buf_append_slice(line, script_pick(rng, "} } ,\"isLearner\":true} ,\"isPromote\":true}"));
    } else if (draw < 7) {
        buf_append_str(line, "v2");
    } else {
        buf_printf(line, "v3 %s", type->fields[sim_rng_below(rng, type->n_fields)].name);
    }
}

static const ProtobufCMessageDescriptor *message_of(struct slice *line)
{
    struct slice verb = script_word(line);
    if (!slice_eq_str(verb, "v3")) {
        return slice_eq_str(verb, "v2") ? &etcdserverpb__request__descriptor : NULL;
    }
    const ProtobufCFieldDescriptor *field = request_field(script_word(line));
    return field == NULL ? NULL : field->descriptor;
}

size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t size_max, unsigned seed)
{
    static const struct script_grammar grammar = {draw_step, message_of};
    return script_mutate(&grammar, data, size, size_max, seed);
}
