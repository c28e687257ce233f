#include "net/server/intake.h"

/* A message that arrives at less than 4 kbit/s has stalled. */
#define STALL_NS (30 * NS_PER_SEC)
#define STALL_BYTES ((uint64_t)16 * 1024)

static void intake_start_timer(struct intake *intake)
{
    struct loop *loop = admission_loop(intake->admission);
    timer_start(loop, &intake->timer, loop_now(loop) + STALL_NS);
}

/* Reports the stall if half of a limit is in use; otherwise checks again later. */
static void intake_on_timer(struct timer *timer)
{
    struct intake *intake = CONTAINER_OF(timer, struct intake, timer);
    if (admission_is_crowded(intake->admission)) {
        intake->stalled(intake);
    } else {
        intake_start_timer(intake);
    }
}

void intake_init(struct intake *intake, struct admission *admission,
                 void (*stalled)(struct intake *intake))
{
    *intake = (struct intake){.admission = admission, .stalled = stalled};
    timer_init(&intake->timer, intake_on_timer);
}

bool intake_hold(struct intake *intake, enum admission_class class, uint64_t bytes,
                 struct errbuf *why)
{
    if (!admission_hold(intake->admission, class, intake->held, bytes, why)) {
        return false;
    }
    intake->held = bytes;
    return true;
}

void intake_await(struct intake *intake, uint64_t len)
{
    /* The timer runs while a message is unfinished, and restarts whenever the message has grown by STALL_BYTES. */
    bool is_running = timer_running(&intake->timer);
    if (len == 0 && is_running) {
        timer_stop(admission_loop(intake->admission), &intake->timer);
    } else if (len > 0 && intake->admission != NULL &&
               (!is_running || len >= intake->timed_len + STALL_BYTES)) {
        intake->timed_len = len;
        intake_start_timer(intake);
    }
}

void intake_release(struct intake *intake)
{
    intake_await(intake, 0);
    admission_release(intake->admission, intake->held);
    intake->held = 0;
}
