#include "base/knob.h"

#ifdef PLANTED_BUGS
struct knobs knob_values;

bool knobs_set(const struct knobs *knobs)
{
    knob_values = *knobs;
    return true;
}
#else
bool knobs_set(const struct knobs *knobs)
{
    (void)knobs;
    return false;
}
#endif
