/* src/nodes/services.c with one line more. */
#include "nodes/service.h"

extern const struct service LOCK_SERVICE, QUEUE_SERVICE, CACHE_SERVICE, ACCESS_SERVICE, TOY_SERVICE;

const struct service *const SERVICES[] = {
    &LOCK_SERVICE, &QUEUE_SERVICE, &CACHE_SERVICE, &ACCESS_SERVICE, &TOY_SERVICE, NULL,
};
