/* Keys that are kept from new owners while a command over several keys waits for them (docs/internals/cache.md, "Commands over several keys").
 * With write-through, a key is kept from readers while a write that has invalidated their copies is replicated ("Writing `through`").
 *
 * Not responsible for the command, which its node keeps and asks again, nor for what is granted: home.c looks whether a key is reserved. */
#include "nodes/cache_node/coherence/home_internal.h"

#include "utils/alloc.h"
#include "utils/mutant.h"

#include <stdlib.h>

static void reservation_begin(struct home *h, struct home_key *k, uint64_t index)
{
    k->reserved = xmalloc(sizeof *k->reserved);
    *k->reserved = (struct reservation){.key = k, .until_ms = h->now_ms + HOME_RESERVE_MS, .index = index};
    list_push_back(&h->reserved, &k->reserved->link);
}

void reservation_end(struct home_key *k)
{
    if (k->reserved != NULL) {
        list_remove(&k->reserved->link);
        free(k->reserved);
        k->reserved = NULL;
    }
}

/* It is not made longer while it lasts, and when it is over those who wait for the key come before further commands: neither starves the other. */
bool home_settle(struct home *h, slice_t key)
{
    struct home_key *k = home_key_make(h, key);
    if (k->reserved == NULL && k->writes > 0 && !list_empty(&k->asking)) {
        return false;
    }
    if (k->reserved == NULL) {
        reservation_begin(h, k, UINT64_MAX);
    }
    if (home_key_settled(k)) {
        return true;
    }
    home_key_take_back(h, k);
    return false;
}

static void unreserve(struct home *h, struct home_key *k)
{
    reservation_end(k);
    home_key_go_on(h, k);
}

void home_unreserve(struct home *h, slice_t key)
{
    struct home_key *k = home_key_find(h, key);
    if (k != NULL) {
        unreserve(h, k);
    }
}

/* A read that already waits is not held up by a further write, so that a stream of writes cannot starve it. */
void reservation_for_entry(struct home *h, struct home_key *k, uint64_t index)
{
    syn_assert(!h->o.back);
    if ((k->waiting != 0 || k->reserved != NULL || loan_is_recalled(k->loan)) && list_empty(&k->asking)) {
        reservation_end(k);
        reservation_begin(h, k, index);
    }
}

bool reservation_for_expiry(struct home *h, struct home_key *k)
{
    uint64_t index = h->io.expiry_awaits != NULL ? h->io.expiry_awaits(h->io.arg, slice_of(k->key, k->key_len)) : 0;
    if (index <= h->entry_applied) {
        return false;
    }
    reservation_begin(h, k, index);
    return true;
}

void home_delay_reads(struct home *h, slice_t key, uint64_t index)
{
    reservation_for_entry(h, home_key_find(h, key), index);
}

void home_entry_applied(struct home *h, uint64_t index)
{
    h->entry_applied = index;
    while (!list_empty(&h->reserved) && CONTAINER_OF(h->reserved.next, struct reservation, link)->index <= index - MUTANT("DELAYED_READ")) {
        unreserve(h, CONTAINER_OF(h->reserved.next, struct reservation, link)->key);
    }
}

void reservations_timers(struct home *h)
{
    while (reservations_deadline(h) <= h->now_ms) {
        unreserve(h, CONTAINER_OF(h->reserved.next, struct reservation, link)->key);
    }
}

uint64_t reservations_deadline(const struct home *h)
{
    return list_empty(&h->reserved) ? UINT64_MAX : CONTAINER_OF(h->reserved.next, struct reservation, link)->until_ms;
}
