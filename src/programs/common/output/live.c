#include "programs/common/output/live.h"

#include "cli/environment.h"

/* VT100 escape sequences, and xterm's for the alternate screen. */
#define ALTERNATE_SCREEN "\033[?1049h"
#define NORMAL_SCREEN "\033[?1049l"
#define HIDE_CURSOR "\033[?25l"
#define SHOW_CURSOR "\033[?25h"
#define NO_WRAP "\033[?7l" /* at the right edge */
#define WRAP_LINES "\033[?7h"
#define TO_TOP "\033[H"
#define ERASE_TO_LINE_END "\033[K"
#define ERASE_BELOW "\033[J"

static void on_signal(int, void *arg)
{
    struct live *live = arg;
    live->is_over = true;
}

static void on_key(void *arg)
{
    struct live *live = arg;
    live->has_key = true;
}

/* Arranges for on_key() to be called when input is available. It does not block. */
static void watch_for_key(struct live *live)
{
    const struct terminal *terminal = live->ctl->terminal;
    live->has_key = false;
    if (!terminal->await_input(terminal->ctx, live->ctl->env, on_key, live)) {
        live->is_over = true;
    }
}

bool live_open(struct live *live, struct ctl *ctl)
{
    const struct terminal *terminal = ctl->terminal;
    const char *type = environment_get(ctl->environment, "TERM");
    *live = (struct live){.ctl = ctl};
    if (type[0] == 0 || strcmp(type, "dumb") == 0 || terminal->take_keys == NULL ||
        terminal->rows(terminal->ctx) == 0 || !terminal->take_keys(terminal->ctx, true)) {
        return false;
    }
    terminal->on_interrupt(terminal->ctx, ctl->env, on_signal, live);
    buf_append_str(&ctl->out, ALTERNATE_SCREEN HIDE_CURSOR NO_WRAP);
    watch_for_key(live);
    return true;
}

void live_close(struct live *live)
{
    const struct terminal *terminal = live->ctl->terminal;
    buf_append_str(&live->ctl->out, WRAP_LINES SHOW_CURSOR NORMAL_SCREEN);
    ctl__flush(live->ctl);
    terminal->take_keys(terminal->ctx, false);
}

size_t live_rows(const struct live *live)
{
    return live->ctl->terminal->rows(live->ctl->terminal->ctx);
}

void live_draw(struct live *live, struct slice text)
{
    struct buf *out = &live->ctl->out;
    size_t rows = live_rows(live);
    buf_append_str(out, TO_TOP);
    for (size_t row = 0; row < rows && text.len > 0; row++) {
        struct slice line;
        text = slice_split(text, '\n', &line);
        /* A newline after the last row would scroll the terminal. */
        buf_append_str(out, row == 0 ? "" : "\r\n");
        buf_append_slice(out, line);
        buf_append_str(out, ERASE_TO_LINE_END);
    }
    buf_append_str(out, ERASE_BELOW);
    ctl__flush(live->ctl);
}

void live_turn(struct live *live)
{
    const struct terminal *terminal = live->ctl->terminal;
    char keys[64];
    loop_turn(live->ctl->loop, true);
    if (!live->has_key) {
        return;
    }
    size_t count = terminal->read(terminal->ctx, keys, sizeof(keys));
    if (count == 0 || memchr(keys, 'q', count) != NULL) {
        live->is_over = true;
    } else {
        live->key = keys[count - 1];
        watch_for_key(live);
    }
}
