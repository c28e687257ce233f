#include "programs/common/output/progress.h"

#include "cli/humanize.h"

#define REDRAW_NS (100 * NS_PER_MS)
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

void progress_show(struct progress *progress, uint64_t done, uint64_t total)
{
    struct ctl *ctl = progress->ctl;
    mono_ns now = env_now_mono(ctl->env);
    if ((progress->drawn != 0 && now - progress->drawn < REDRAW_NS) || !progress_is_watched(ctl)) {
        return;
    }
    progress->drawn = now;
    buf_append_str(&ctl->err, ERASE_LINE);
    append_amount(progress, done, &ctl->err);
    if (total > 0) {
        buf_append_str(&ctl->err, " of ");
        append_amount(progress, total, &ctl->err);
    }
    if (progress->unit != NULL) {
        buf_printf(&ctl->err, " %s", progress->unit);
    }
    if (total > 0) {
        buf_printf(&ctl->err, ", %.0f%%", 100 * (double)done / (double)total);
    }
    ctl__flush(ctl);
}

void progress_end(struct progress *progress)
{
    if (progress->drawn != 0) {
        buf_append_str(&progress->ctl->err, ERASE_LINE);
        ctl__flush(progress->ctl);
        progress->drawn = 0;
    }
}
