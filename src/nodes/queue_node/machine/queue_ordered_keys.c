/* Implements queue_ordered_keys.h. */
#include "nodes/queue_node/machine/queue_ordered_keys.h"

#include "nodes/queue_node/machine/message.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include <sodium.h>

struct message_key published_key(const struct partition *p, const struct publish_item *it)
{
    struct message_key key = {.hash = p->topic->config.ordered ? it->key_hash : 0};
    struct message m;
    if (key.hash != 0 && p->is_upgraded && message_get(it->body, &m) && m.has_key) {
        uint8_t digest[crypto_generichash_BYTES_MIN];
        crypto_generichash(digest, sizeof digest, m.key.ptr, m.key.len, NULL, 0);
        key.digest = le64_get(digest);
    }
    return key;
}

struct message_key part_message_key(const struct partition *p, uint64_t offset)
{
    struct message_key key = {.hash = part_key(p, offset)};
    uint64_t from_end = key.hash != 0 ? p->keys.len - (offset - p->floor - part_gaps(p, p->floor, offset)) : UINT64_MAX;
    if (from_end <= p->digests.len) {
        key.digest = *(const uint64_t *)vec_at(&p->digests, p->digests.len - from_end, sizeof key.digest);
    }
    return key;
}

struct chain_name {
    const struct partition *part;
    struct message_key key;
};

static bool chain_has_name(const struct map_node *node, const void *wanted)
{
    const struct chain_name *name = wanted;
    return keys_are_equal(name->part, CONTAINER_OF(node, struct key_chain, by_key)->key, name->key);
}

struct key_chain *chain_find(const struct queue_sm *sm, const struct position *pos, struct message_key key)
{
    struct map_node *node =
        map_find((struct map *)&pos->keys, key_map_hash(sm, key), &(struct chain_name){pos->part, key}, chain_has_name);
    return node != NULL ? CONTAINER_OF(node, struct key_chain, by_key) : NULL;
}

/* Each chain keeps the key of its active or first pend, so only blocked ones move. */
static void split_chains(struct queue_sm *sm, struct position *pos)
{
    for (struct map_node *node = map_first(&pos->keys); node != NULL; node = map_next(&pos->keys, node)) {
        struct key_chain *chain = CONTAINER_OF(node, struct key_chain, by_key);
        chain->key =
            pend_key(chain->active != NULL ? chain->active : CONTAINER_OF(chain->pends.next, struct pend, in_chain));
    }
    list_each (it, &pos->pends) {
        struct pend *r = CONTAINER_OF(it, struct pend, all);
        if (r->chain != NULL && r->chain->key.digest != r->key_digest) {
            pend_leave(sm, r);
            pend_drop_key(sm, r);
        }
    }
    position_ready_new(sm, pos);
}

void part_use_exact_keys(struct queue_sm *sm, struct partition *p)
{
    p->has_exact_keys = true;
    lanes_clear_index(p);
    list_each (it, &p->positions_all) {
        split_chains(sm, CONTAINER_OF(it, struct position, all));
    }
}

void chain_prefer_first(struct queue_sm *sm, struct key_chain *chain)
{
    struct pend *later = chain != NULL && sm->cluster_version >= FEATURE_REDRIVE_ORDER ? chain->active : NULL;
    if (later == NULL || later->state == PEND_IN_FLIGHT || chain->pends.next == &later->in_chain) {
        return;
    }
    if (later->state == PEND_AVAILABLE) {
        queue_snap_pend(sm, later);
        later->not_before_ms = 0; /* Otherwise it would count as delayed again. */
    }
    pend_leave(sm, later);
    pend_set_blocked(later);
    chain->active = NULL;
    chain_resume(sm, chain);
}
