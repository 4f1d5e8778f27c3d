/* Replaces src/nodes/services.c: the built-in services, and the toy. */
#include "nodes/services.h"

extern const struct service TOY_SERVICE;

const struct service *const SERVICES[] = {&TOY_SERVICE, BUILTIN_SERVICES(SERVICE_ADDRESS) NULL};
