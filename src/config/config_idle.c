/* Settings that are taken and have no effect, one row each: a warning says so. */
#include "config/config_priv.h"

struct idle {
    const char *flag;
    const char *sentence;
};

static const struct idle idle[] = {
    {"log-package-levels", "per-package log levels are not supported: use --log-level"},
};

void config__warn_of_idle(const struct config *config)
{
    struct log log = config_log(config);
    for (size_t i = 0; i < ARRAY_LEN(idle); i++) {
        const struct config_row *row = config__row(idle[i].flag);
        if (config__differs(config, row)) {
            LOG_WARN(&log, "ignoring an unsupported configuration setting",
                     log_str("setting", config__typed(config, row)),
                     log_str("reason", idle[i].sentence));
        }
    }
}
