/* A client "returns" when its next entry arrives after the sync of its previous one. After a sync of N entries:
 *
 * 1. group_commit_synced() expects 7/8 of N to return, and opens a waiting window if clients usually return quickly.
 * 2. group_commit_arrived() counts arrivals. When enough have arrived, the elapsed time is a sample of the return
 *    time.
 * 3. group_commit_wait() delays the next sync until the expected entries are queued or the window closes. */
#include "storage/wal/group_commit.h"

/* Below this sync time, waiting does not pay: the timer's wakeup costs as much as an extra sync. */
#define SYNC_MIN_NS (50 * NS_PER_US)
#define WINDOW_MAX_NS (2 * NS_PER_MS)
#define RETURN_INITIAL_NS (100 * NS_PER_US)
#define RETURN_MIN_NS NS_PER_US
#define RETURN_MAX_NS (4 * NS_PER_MS)

void group_commit_init(struct group_commit *group)
{
    *group = (struct group_commit){.return_ns = RETURN_INITIAL_NS};
}

/* Moves the estimate toward the sample by a step that does not depend on the sample's size. It thus tracks the median,
 * and one slow client cannot skew it. */
static void update_return_estimate(struct group_commit *group, uint64_t sample_ns)
{
    uint64_t step = group->return_ns / 8;
    if (sample_ns > group->return_ns) {
        group->return_ns += group->return_ns < RETURN_MAX_NS ? step : 0;
    } else {
        group->return_ns -= group->return_ns > RETURN_MIN_NS ? step : 0;
    }
}

/* Returns true if waiting pays. It costs return_ns, and includes in the sync the clients that would otherwise have to
 * wait for its end. */
static bool is_worth_waiting(const struct group_commit *group)
{
    return group->sync_ns >= SYNC_MIN_NS && group->return_ns <= group->sync_ns / 2 &&
           group->return_ns <= WINDOW_MAX_NS / 2;
}

/* Returns the maximum wait: twice the usual return time, but at most 3/4 of a sync. */
static uint64_t window_ns(const struct group_commit *group)
{
    uint64_t limit_ns = group->sync_ns / 4 * 3;
    return MIN(2 * group->return_ns, limit_ns);
}

void group_commit_synced(struct group_commit *group, mono_ns now, uint64_t sync_ns, size_t count,
                         size_t queued)
{
    if (group->awaited > 0) {
        /* The clients of the previous sync have still not returned: count that as a very slow return. */
        update_return_estimate(group, UINT64_MAX);
    }
    group->sync_ns = group->sync_ns == 0 ? sync_ns : (group->sync_ns * 7 + sync_ns) / 8;
    group->synced_at = now;
    group->awaited = count - count / 8;
    group->expected = queued + group->awaited;
    group->until = is_worth_waiting(group) ? now + window_ns(group) : 0;
}

void group_commit_arrived(struct group_commit *group, mono_ns now, size_t count)
{
    if (group->awaited == 0) {
        return;
    }
    if (count < group->awaited) {
        group->awaited -= count;
        return;
    }
    group->awaited = 0;
    update_return_estimate(group, now - group->synced_at);
}

mono_ns group_commit_wait(const struct group_commit *group, mono_ns now, size_t queued)
{
    return now < group->until && queued < group->expected ? group->until : 0;
}
