/* Executes the query of LOCK.OBSERVE. Its reply stays small however many candidates wait for the lock. */
#include "nodes/lock_manager/machine/lock_internal.h"

#include "communication/resp_fields.h"

void lock_query_exclusive_holder(const struct lock_sm *sm, slice_t name, struct buf *reply)
{
    struct lock_view view;
    const struct resource *r = resource_peek_by_name(sm, name, &view);
    bool held = r != NULL && r->n_holders > 0 && r->mode == LOCK_EXCLUSIVE;
    const struct holder *h = held ? CONTAINER_OF(r->holders.next, struct holder, in_resource) : NULL;
    resp_map(reply, 4);
    resp_field_bulk(reply, "resource", name);
    resp_field_u64(reply, "token", held ? h->token : 0);
    resp_field_bulk(reply, "owner", held ? owner_name(h->owner) : SLICE_LIT(""));
    resp_field_bulk(reply, "meta", held && h->meta != NULL ? slice_of(h->meta->bytes, h->meta->len) : SLICE_LIT(""));
}
