/* What every store hands to a node, given back. */
#include "storage/store.h"

#include <stdlib.h>

void store_recovered_free(struct store_recovery *r)
{
    for (uint32_t g = 0; r->groups != NULL && g < r->n_groups; g++) {
        buf_fini(&r->groups[g].run);
        buf_fini(&r->groups[g].notes);
    }
    free(r->groups);
    buf_fini(&r->cluster_meta);
    buf_fini(&r->damage);
    buf_fini(&r->node_name);
    *r = (struct store_recovery){0};
}
