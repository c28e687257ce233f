#include "base/work.h"

thread_local unsigned long long work__steps WORK__TLS;
