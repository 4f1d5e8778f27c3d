/* Creates and frees a home, the directory of cached copies at a group's leader, and reports its state and
 * statistics. */
#include "nodes/cache_node/coherence/home_internal.h"

#include "utils/alloc.h"
#include "utils/mutant.h"

#include <stdlib.h>

struct home *home_new(const struct home_options *o, const struct home_io *io, uint64_t now_ms, const node_id_t *holders,
                      uint32_t n)
{
    struct home *h = xcalloc(1, sizeof *h);
    syn_assert(n <= HOME_HOLDERS_MAX && o->gateway_slots <= GATEWAY_SLOTS);
    h->o = *o;
    h->io = *io;
    h->now_ms = h->began_ms = now_ms;
    for (uint32_t i = 0; i < n; i++) {
        h->holders[h->n_holders++] =
            (struct holder){.node = holders[i], .held = true, .limit_ms = o->lease_ms, .tell_ms = now_ms};
    }
    h->active = n == 0 || MUTANT("S65");
    map_init(&h->keys);
    tickets_init(h);
    list_init(&h->snooping);
    list_init(&h->reserved);
    list_init(&h->lending.recalls);
    h->lending.due_ms = UINT64_MAX;
    for (uint32_t i = 0; i < DATABASES; i++) {
        list_init(&h->databases[i].order);
    }
    return h;
}

static void asking_free(struct home_key *k)
{
    list_each_safe (it, &k->asking) {
        list_remove(it);
        free(CONTAINER_OF(it, struct asking, link));
    }
}

static void keys_free(struct home_database *db)
{
    list_each_safe (it, &db->order) {
        struct home_key *k = CONTAINER_OF(it, struct home_key, order);
        asking_free(k);
        list_each_safe (ref, &k->tickets) {
            free(CONTAINER_OF(ref, struct ticket_ref, in_key));
        }
        free(k->reserved);
        free(k->loan);
        free(k);
    }
}

void home_free(struct home *h)
{
    for (uint32_t i = 0; i < DATABASES; i++) {
        keys_free(&h->databases[i]);
    }
    for (uint32_t i = 0; i < h->n_holders; i++) {
        buf_fini(&h->holders[i].missed);
    }
    free(h->lending.borrowers);
    tickets_free(h);
    map_fini(&h->keys);
    free(h);
}

void home_info(struct home *h, slice_t key, struct home_key_info *out)
{
    struct home_key *k = home_key_find(h, key);
    *out = (struct home_key_info){.state = k != NULL ? (enum home_state)k->state : HOME_I};
    for (uint64_t left = k != NULL ? k->sharers : 0; left != 0; left &= left - 1) {
        out->sharers[out->n_sharers++] = h->holders[__builtin_ctzll(left)].node;
    }
    out->owner = k != NULL && k->owner != NO_SLOT ? h->holders[k->owner].node : 0;
}

void home_stats(const struct home *h, struct home_stats *s)
{
    *s = h->stats;
    s->keys = h->keys.count;
    s->bytes = h->bytes;
}

bool home_quiet(const struct home *h)
{
    return list_empty(&h->snooping) && list_empty(&h->notices) && h->lending.n_owed == 0;
}

void home_suspend_leases(struct home *h, bool suspended)
{
    h->suspended = suspended;
}

bool home_leases_have_expired(const struct home *h, uint64_t now_ms)
{
    bool expired = h->active;
    for (uint32_t i = 0; i < h->n_holders; i++) {
        expired = expired && h->holders[i].until_ms <= now_ms;
    }
    return expired;
}
