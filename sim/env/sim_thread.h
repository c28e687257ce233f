/* Reports which thread would run the calling code in a real process. */
#ifndef ENV_SIM_THREAD_H
#define ENV_SIM_THREAD_H

#include "env/env.h"

/* Returns true inside a job's run(), unless the loop waits for that job in executor_close(). */
bool sim_env_is_off_loop(const struct env *env);

#endif
