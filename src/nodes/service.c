/* See service.h. */
#include "nodes/service.h"

#include <string.h>

const struct service *service_by_id(uint8_t id)
{
    services_each (s) {
        if ((*s)->id == id || (id != 0 && memchr((*s)->more_ids, id, sizeof(*s)->more_ids) != NULL)) {
            return *s;
        }
    }
    return NULL;
}

bool services_fenced(const struct node_group *g, slice_t resource, uint64_t token, uint64_t *newest)
{
    bool fenced = false;
    services_each (s) {
        fenced = fenced || ((*s)->fenced != NULL && (*s)->fenced(g, resource, token, newest));
    }
    return fenced;
}

bool services_have_string(const struct node_group *g, slice_t name)
{
    bool has = false;
    services_each (s) {
        has = has || ((*s)->has_string != NULL && (*s)->has_string(g, name));
    }
    return has;
}
