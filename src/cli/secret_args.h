/* Keeps a tool's passwords out of the process list, which every local user can read.
 *
 * Threads: call it first in main(). */
#ifndef CLI_SECRET_ARGS_H
#define CLI_SECRET_ARGS_H

#include "base/mem.h"

/* Returns a copy of the arguments in the arena, and overwrites the secrets in the originals with asterisks. It runs
 * before the flags are parsed, so in doubt it hides too much. */
const char *const *secret_args_take(struct arena *arena, int argc, char **argv);

#endif
