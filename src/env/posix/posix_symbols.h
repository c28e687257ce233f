/* Names of the functions of this process, from the symbol tables of the files it is made of (elf(5)).
 * For env/profiler.h, which says what each does. */
#ifndef ENV_POSIX_SYMBOLS_H
#define ENV_POSIX_SYMBOLS_H

#include "env/profiler.h"

struct profile_names *posix_symbols_open(void);
void posix_symbols_close(struct profile_names **names);
const char *posix_symbols_function(struct profile_names *names, uint64_t address);
const char *posix_symbols_thread(struct profile_names *names, uint64_t thread);
const struct profile_mapping *posix_symbols_mapping(const struct profile_names *names,
                                                    size_t index);

#endif
