#include "programs/common/output/progress.h"

#include "cli/humanize.h"

#define REDRAW_NS (100 * NS_PER_MS)
#define QUIET_NS NS_PER_SEC /* Shorter steps need no line. */
#define ERASE_LINE "\r\033[K"

bool progress_is_watched(const struct ctl *ctl)
{
    const struct terminal *terminal = ctl->terminal;
    return terminal->is_watched != NULL && terminal->is_watched(terminal->ctx);
}

static void append_amount(const struct progress *progress, uint64_t amount, struct buf *out)
{
    if (progress->unit == NULL) {
        humanize_bytes(amount, out);
    } else {
        buf_printf(out, "%llu", (unsigned long long)amount);
    }
}

/* Replaces the progress line with `line`, and frees `line`. */
static void draw(struct ctl *ctl, struct buf *line)
{
    ctl->terminal->write(ctl->terminal->ctx, TERMINAL_STDERR, SLICE(ERASE_LINE));
    ctl->terminal->write(ctl->terminal->ctx, TERMINAL_STDERR, buf_slice(line));
    ctl->has_progress_line = true;
    buf_fini(line);
}

void progress_erase(struct ctl *ctl)
{
    if (ctl->has_progress_line) {
        ctl->has_progress_line = false;
        ctl->terminal->write(ctl->terminal->ctx, TERMINAL_STDERR, SLICE(ERASE_LINE));
    }
}

void progress_show(struct progress *progress, uint64_t done, uint64_t total)
{
    struct ctl *ctl = progress->ctl;
    struct buf line = {0};
    mono_ns now = env_now_mono(ctl->env);
    if ((progress->drawn != 0 && now - progress->drawn < REDRAW_NS) || !progress_is_watched(ctl)) {
        return;
    }
    progress->drawn = now;
    ctl__flush(ctl);
    ctl->printed_at = now;
    append_amount(progress, done, &line);
    if (total > 0) {
        buf_append_str(&line, " of ");
        append_amount(progress, total, &line);
    }
    if (progress->unit != NULL) {
        buf_printf(&line, " %s", progress->unit);
    }
    if (total > 0) {
        buf_printf(&line, ", %.0f%%", 100 * (double)done / (double)total);
    }
    draw(ctl, &line);
}

void progress_end(struct progress *progress)
{
    if (progress->drawn != 0) {
        progress_erase(progress->ctl);
        ctl__flush(progress->ctl);
        progress->drawn = 0;
    }
}

void progress_show_reading(void *ctx, uint64_t bytes)
{
    struct ctl *ctl = ctx;
    struct buf line = {0};
    if (env_now_mono(ctl->env) - ctl->printed_at >= QUIET_NS) {
        buf_append_str(&line, "reading the database: ");
        humanize_bytes(bytes, &line);
        draw(ctl, &line);
    }
}

static void on_second(struct timer *timer)
{
    struct progress_clock *clock = CONTAINER_OF(timer, struct progress_clock, timer);
    struct buf line = {0};
    mono_ns now = loop_now(clock->ctl->loop);
    buf_printf(&line, "waiting for the member: %llu s",
               (unsigned long long)((now - clock->began) / NS_PER_SEC));
    draw(clock->ctl, &line);
    timer_start(clock->ctl->loop, timer, now + NS_PER_SEC);
}

void progress_clock_start(struct progress_clock *clock, struct ctl *ctl)
{
    *clock = (struct progress_clock){.ctl = ctl, .began = env_now_mono(ctl->env)};
    timer_init(&clock->timer, on_second);
    if (progress_is_watched(ctl)) {
        timer_start(ctl->loop, &clock->timer, clock->began + QUIET_NS);
    }
}

void progress_clock_stop(struct progress_clock *clock)
{
    timer_stop(clock->ctl->loop, &clock->timer);
    progress_erase(clock->ctl);
}
