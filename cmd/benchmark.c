/* benchmark: joins bench_main() to the process. */
#include "base/digest.h"
#include "cli/secret_args.h"
#include "env/posix/posix.h"
#include "env/posix/posix_process.h"
#include "env/posix/posix_tty.h"
#include "programs/benchmark/bench.h"

#include <stdio.h>

static void write_stream(void *ctx, enum terminal_stream stream, struct slice data)
{
    (void)ctx;
    FILE *file = stream == TERMINAL_STDOUT ? stdout : stderr;
    fwrite(data.data, 1, data.len, file);
    fflush(file);
}

static enum err read_password(void *ctx, struct buf *out, struct errbuf *why)
{
    (void)ctx;
    return posix_tty_read_password(out, why);
}

int main(int argc, char **argv, char **environment)
{
    struct arena arena;
    arena_init(&arena);
    const char *const *args = secret_args_take(&arena, argc, argv);
    posix_open_standard_descriptors();
    crypto_skip_exit_cleanup();
    static const struct terminal terminal = {.write = write_stream, .read_password = read_password};
    posix_raise_fd_limit();
    struct env *env = posix_env_new();
    int code = bench_main(argc, args, env, &terminal, (const char *const *)environment,
                          posix_tty_is_watched());
    posix_env_free(&env);
    arena_fini(&arena);
    /* A full disk or a closed pipe must not look like success. */
    if (ferror(stdout) != 0 && code == 0) {
        code = 1;
    }
    return code;
}
