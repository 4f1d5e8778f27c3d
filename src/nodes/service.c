/* Finds the service that an entry, request or snapshot piece belongs to, by its first byte (service.h). */
#include "nodes/service.h"

#include <string.h>

const struct service *service_by_id(uint8_t id)
{
    services_each (s) {
        if ((*s)->id == id || (id != 0 && memchr((*s)->extra_ids, id, sizeof(*s)->extra_ids) != NULL)) {
            return *s;
        }
    }
    return NULL;
}

const struct service *service_with_chunks(void)
{
    services_each (s) {
        if ((*s)->machine->chunks != NULL) {
            return *s;
        }
    }
    SYN_UNREACHABLE();
}
