/* What a node has done elsewhere (EF_WORK), and its dice. */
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

/* Without a driver's dice they follow from this life's number, and n->prng draws what it drew. */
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
