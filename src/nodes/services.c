/* Defines SERVICES and nothing else, so that a test program can link its own list instead (tests/toy, tests/liar). */
#include "nodes/services.h"

const struct service *const SERVICES[] = {BUILTIN_SERVICES(SERVICE_ADDRESS) NULL};
