#include "base/work.h"

_Thread_local unsigned long long work__steps WORK__TLS;
