/* Runs slow jobs on a worker thread (EF_WORK), and supplies random bytes. */
#include "nodes/node_state.h"

#include <sodium.h>

void node_work(struct node *n, const struct node_work *w, void *take_what)
{
    struct effect *e = effects_add(n->fx, EF_WORK);
    e->work = w->work;
    e->worked = w->worked;
    e->discard = w->discard;
    e->what = take_what;
}

/* If the driver supplies no entropy source, the bytes are derived from boot_id and a counter. They are not drawn from
 * n->prng, so that calling this function does not change the node's other random choices. */
void node_entropy(struct node *n, void *out, size_t bytes)
{
    syn_assert(bytes >= crypto_generichash_BYTES_MIN && bytes <= crypto_generichash_BYTES_MAX);
    if (n->opt.entropy != NULL) {
        n->opt.entropy(out, bytes);
        return;
    }
    uint64_t from[] = {n->boot_id, n->entropy_calls++};
    crypto_generichash(out, bytes, (const uint8_t *)from, sizeof from, NULL, 0);
}
