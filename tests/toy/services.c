/* The service list of the toy service's test, which replaces src/nodes/services.c. It adds the toy to the built-in
 * services. */
#include "nodes/services.h"

extern const struct service TOY_SERVICE;

const struct service *const SERVICES[] = {&TOY_SERVICE, BUILTIN_SERVICES(SERVICE_ADDRESS) NULL};
