/* Draws the hardware, the limits and the load of a slow but healthy seed, and applies them. */
#include "slow_priv.h"

#include "base/budget.h"
#include "base/mem.h"

#include <stdio.h>

#define MB ((uint64_t)1000 * 1000)
#define SLOWER 10
/* A value is written to the WAL and, with partly filled pages, to the database. */
#define WRITE_AMPLIFICATION 3
/* Where an uplink is shared, it leaves each follower this part of the bandwidth of its link. */
#define UPLINK_PERCENT 60
/* A seed's CPU time grows with the bytes written and with the number of requests. */
#define LOAD_BYTES_PER_SECOND_MAX (500 * KIB)
#define PUTS_PER_SECOND_MAX 40

struct profile {
    const char *name;
    uint64_t rtt_ns;
    uint64_t link_bytes_per_second;
    struct sim_device disk;
    uint64_t divisor; /* of both throughputs */
};

static const struct profile profiles[] = {
    {"cloud-zones", 2 * NS_PER_MS, 125 * MB, {125 * MB, 2 * NS_PER_MS, NS_PER_MS}, 32},
    {"cross-region", 100 * NS_PER_MS, 25 * MB / 2, {125 * MB, 2 * NS_PER_MS, NS_PER_MS}, 8},
    {"edge", 10 * NS_PER_MS, 5 * MB / 2, {20 * MB, 25 * NS_PER_MS, 5 * NS_PER_MS}, 4},
};

static const char *const part_names[PART_COUNT] = {"none", "member", "database"};
static const char *const reader_names[READER_COUNT] = {"none", "list", "snapshot", "watch"};
static const char *const event_names[EVENT_COUNT] = {"none",       "restart",  "snapshot",
                                                     "busy-disks", "refusals", "defragment"};

/* TCP's window follows the bandwidth: it fills the link, and queues for some 20 ms. */
static struct sim_link link_of(uint64_t delay_ns, uint64_t bytes_per_second)
{
    return (struct sim_link){
        .delay_ns = delay_ns,
        .bytes_per_second = bytes_per_second,
        .window_bytes = bytes_per_second * (delay_ns + 20 * NS_PER_MS) / NS_PER_SEC + 20 * KIB,
    };
}

static uint64_t between(const struct slow *slow, uint64_t low, uint64_t high)
{
    return low + slow_below(slow, high - low + 1);
}

static void draw_hardware(struct slow *slow, const struct profile *profile)
{
    struct slow_plan *plan = &slow->plan;
    uint64_t rate = profile->link_bytes_per_second / profile->divisor;
    plan->link = link_of(profile->rtt_ns / 2, rate * between(slow, 70, 130) / 100);
    plan->hardware = (struct sim_hardware){
        .data = profile->disk,
        .job_ns = between(slow, 20, 500) * NS_PER_US,
        .pool_threads = (unsigned)between(slow, 1, SIM_THREADS_MAX),
    };
    plan->hardware.data.bytes_per_second /= profile->divisor;
    if (plan->part == PART_DATABASE || slow_below(slow, 3) == 0) {
        plan->hardware.wal = plan->hardware.data;
    }
    plan->reader_bytes_per_second = between(slow, 60, 200) * KIB;
    if (slow_below(slow, 3) == 0) {
        uint64_t followers = slow->world->options.members - 1;
        plan->uplink_bytes_per_second =
            followers * plan->link.bytes_per_second * UPLINK_PERCENT / 100 +
            (plan->reader == READER_NONE ? 0 : plan->reader_bytes_per_second);
    }
}

/* The byte limits keep the proportions that they have in the product. */
static void draw_limits(struct slow *slow, const struct profile *profile)
{
    uint64_t mib = 4 * KIB << slow_below(slow, 3);
    slow->plan.pending_bytes = 32 * mib;
    slow->world->options.knobs = (struct knobs){
        .message_bytes = mib,
        .inflight_bytes = 16 * mib,
        .peer_queue_bytes = 64 * mib,
        .proposal_batch_bytes = mib,
        .wal_ns_per_byte = 250 * profile->divisor,
        .read_retry_ns = between(slow, 50, 500) * NS_PER_MS,
        .lease_forwards = between(slow, 1, 4),
        .expiry_window = between(slow, 1, 4),
        .log_compaction_step = between(slow, 2, 30),
        .compaction_debt = between(slow, 4, 200),
    };
}

/* Capacity of the members that every write needs; a slow follower is not among them. */
static uint64_t capacity_of(const struct slow *slow)
{
    const struct slow_plan *plan = &slow->plan;
    uint64_t link = plan->link.bytes_per_second *
                    (plan->uplink_bytes_per_second > 0 ? UPLINK_PERCENT : 100) / 100;
    uint64_t disk = plan->hardware.data.bytes_per_second / WRITE_AMPLIFICATION;
    uint64_t commit_ns = 2 * plan->link.delay_ns + 4 * plan->hardware.data.sync_ns;
    uint64_t window = slow->world->options.knobs.inflight_bytes * NS_PER_SEC / commit_ns;
    uint64_t capacity = MIN(MIN(link, disk), window);
    return plan->is_leader_slow ? capacity / SLOWER : capacity;
}

/* Steady writes and bursts together stay below two thirds of the capacity. */
static void draw_load(struct slow *slow)
{
    struct slow_plan *plan = &slow->plan;
    uint64_t value_max = slow->world->options.knobs.message_bytes;
    plan->capacity = capacity_of(slow);
    plan->load_ns = between(slow, 10, 14) * NS_PER_SEC;
    plan->bytes_per_second =
        MIN(plan->capacity * between(slow, 20, 45) / 100, LOAD_BYTES_PER_SECOND_MAX);
    plan->burst_bytes = plan->capacity * between(slow, 0, 70) / 100;
    plan->value_bytes = value_max * between(slow, 50, 200) / 100;
    if (plan->value_bytes < plan->bytes_per_second / PUTS_PER_SECOND_MAX) {
        plan->value_bytes = plan->bytes_per_second / PUTS_PER_SECOND_MAX;
    }
    plan->keys = (unsigned)(MIN(2 * plan->capacity, 1000 * KIB) / plan->value_bytes) + 1;
    plan->leases = (unsigned)between(slow, 1, slow_below(slow, 4) == 0 ? 10 : SLOW_LEASES_MAX);
    uint64_t step_ns = 2 * plan->link.delay_ns + 2 * plan->hardware.data.sync_ns;
    plan->latency_ns = NS_PER_SEC + 5 * step_ns * (plan->is_leader_slow ? SLOWER : 1) +
                       2 * plan->burst_bytes * NS_PER_SEC / plan->capacity;
    if (plan->event == EVENT_BUSY_DISKS) {
        /* They have hardly any throughput left. */
        plan->bytes_per_second = 4 * KIB;
        plan->value_bytes = 200;
        plan->burst_bytes = 0;
        plan->keys = 20;
        plan->latency_ns += 4 * NS_PER_SEC;
    } else if (plan->event == EVENT_REFUSALS || plan->event == EVENT_DEFRAGMENT) {
        plan->latency_ns += NS_PER_SEC;
    }
}

static void describe(const struct slow *slow, const struct profile *profile)
{
    const struct slow_plan *plan = &slow->plan;
    const struct options *options = &slow->world->options;
    snprintf(slow->world->result->options, sizeof(slow->world->result->options),
             "healthy %s members=%u slow=%s%s event=%s reader=%s link=%lluKiB/s uplink=%lluKiB/s "
             "wal-disk=%d pool=%u window=%lluKiB capacity=%lluKiB/s load=%lluKiB/s burst=%lluKiB "
             "value=%llu keys=%u "
             "leases=%u snapshot-count=%u short-log=%d scrub=%d",
             profile->name, options->members, plan->is_leader_slow ? "leading-" : "",
             part_names[plan->part], event_names[plan->event], reader_names[plan->reader],
             (unsigned long long)(plan->link.bytes_per_second / KIB),
             (unsigned long long)(plan->uplink_bytes_per_second / KIB),
             plan->hardware.wal.bytes_per_second > 0, plan->hardware.pool_threads,
             (unsigned long long)(options->knobs.inflight_bytes / KIB),
             (unsigned long long)(plan->capacity / KIB),
             (unsigned long long)(plan->bytes_per_second / KIB),
             (unsigned long long)(plan->burst_bytes / KIB), (unsigned long long)plan->value_bytes,
             plan->keys, plan->leases, options->snapshot_count, plan->has_short_log, plan->scrubs);
}

struct slow *slow_new(struct world *world)
{
    static const enum slow_event events[] = {
        EVENT_NONE,     EVENT_RESTART,    EVENT_RESTART,  EVENT_RESTART,    EVENT_SNAPSHOT,
        EVENT_SNAPSHOT, EVENT_BUSY_DISKS, EVENT_REFUSALS, EVENT_DEFRAGMENT,
    };
    struct slow *slow = NEW(struct slow);
    struct slow_plan *plan = &slow->plan;
    *slow = (struct slow){.world = world, .slow_member = SLOW_NOBODY, .restarted = SLOW_NOBODY};
    const struct profile *profile = &profiles[0];
    if (slow_below(slow, 3) == 0) { /* the "uneven" profile */
        plan->part = slow_below(slow, 2) == 0 ? PART_MEMBER : PART_DATABASE;
        plan->is_leader_slow = slow_below(slow, 4) == 0;
    } else {
        profile = &profiles[slow_below(slow, ARRAY_LEN(profiles))];
        plan->event = events[slow_below(slow, ARRAY_LEN(events))];
    }
    plan->reader = (enum slow_reader)slow_below(slow, READER_COUNT);
    plan->has_short_log =
        plan->event == EVENT_SNAPSHOT || (plan->part != PART_NONE && slow_below(slow, 2) == 0);
    plan->scrubs = slow_below(slow, 3) == 0;
    unsigned members = slow_below(slow, 6) == 0 ? SLOW_MEMBERS_MAX : 3;
    world->options = (struct options){
        .members = members,
        .hosts = members,
        .heartbeat_ms = 100,
        .election_ms = 1000,
        .snapshot_count = (unsigned)between(slow, 20, 60),
        .pre_vote = true,
    };
    draw_hardware(slow, profile);
    draw_limits(slow, profile);
    draw_load(slow);
    describe(slow, profile);
    return slow;
}

void slow_free(struct slow **slow)
{
    if (*slow != NULL) {
        buf_fini(&(*slow)->log_bytes);
        mem_free(*slow);
        *slow = NULL;
    }
}

void slow_configure(struct slow *slow, struct sim_member *member)
{
    const struct slow_plan *plan = &slow->plan;
    member->wal_segment_bytes = 1024 * KIB;
    member->pending_bytes_max = plan->pending_bytes;
    member->log_kept_bytes = plan->has_short_log ? 1 : 0;
    if (plan->scrubs) {
        sim_member_flag(member, "--scrub-interval=2s");
    }
    sim_host_hardware(member->host, &plan->hardware);
}

void slow_degrade(struct slow *slow, unsigned member)
{
    struct sim_hardware hardware = slow->plan.hardware;
    hardware.data.bytes_per_second /= SLOWER;
    hardware.data.sync_ns *= SLOWER;
    hardware.data.read_ns *= SLOWER;
    if (slow->plan.part == PART_MEMBER && hardware.wal.bytes_per_second > 0) {
        hardware.wal = hardware.data;
    }
    slow->slow_member = member;
    sim_host_hardware(slow->world->members[member].member.host, &hardware);
    slow_shape_links(slow);
}

void slow_shape_links(struct slow *slow)
{
    const struct slow_plan *plan = &slow->plan;
    const struct world *world = slow->world;
    struct sim_net *net = sim_network(world->sim);
    unsigned reader = sim_host_number(world->client_hosts[HOST_SLOW]);
    struct sim_link slower =
        link_of(plan->link.delay_ns * SLOWER, plan->link.bytes_per_second / SLOWER);
    for (unsigned from = 0; from < world->options.members; from++) {
        for (unsigned to = 0; to < world->options.members; to++) {
            bool is_slow =
                plan->part == PART_MEMBER && (from == slow->slow_member || to == slow->slow_member);
            *sim_net_link(net, from, to) = is_slow ? slower : plan->link;
        }
        *sim_net_link(net, from, reader) = link_of(5 * NS_PER_MS, plan->reader_bytes_per_second);
        sim_net_uplink(net, from, plan->uplink_bytes_per_second);
    }
}
