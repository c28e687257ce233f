/* etcdutl: joins utl_main() to the process. */
#include "env/posix/posix.h"
#include "env/posix/posix_process.h"
#include "env/posix/posix_steps.h"
#include "env/posix/posix_tty.h"
#include "programs/etcdutl/utl.h"

#include <stdio.h>

static void write_stream(void *ctx, enum terminal_stream stream, struct slice data)
{
    (void)ctx;
    FILE *file = stream == TERMINAL_STDOUT ? stdout : stderr;
    fwrite(data.data, 1, data.len, file);
    fflush(file);
}

static size_t read_stdin(void *ctx, void *data, size_t len)
{
    (void)ctx;
    return posix_tty_read(data, len);
}

static enum err read_password(void *ctx, struct buf *out, struct errbuf *why)
{
    (void)ctx;
    return posix_tty_read_password(out, why);
}

static bool is_watched(void *ctx)
{
    (void)ctx;
    return posix_tty_is_watched();
}

static size_t rows(void *ctx)
{
    (void)ctx;
    return posix_tty_rows();
}

int main(int argc, char **argv, char **environment)
{
    posix_open_standard_descriptors();
    static const struct terminal terminal = {.write = write_stream,
                                             .read = read_stdin,
                                             .prompt = posix_tty_ask,
                                             .read_password = read_password,
                                             .remove_after_exit = posix_remove_after_exit,
                                             .is_watched = is_watched,
                                             .rows = rows};
    posix_steps_start();
    struct env *env = posix_env_new();
    int code =
        utl_main(argc, (const char *const *)argv, (const char *const *)environment, env, &terminal);
    posix_env_free(&env);
    posix_steps_finish();
    /* A full disk or a closed pipe must not look like success. */
    if (ferror(stdout) != 0 && code == 0) {
        code = 1;
    }
    return code;
}
