/* Chooses the keys to evict (docs/internals/eviction.md, "Choosing keys"). A cursor goes round the group's keys, and
 * the coldest eighth of each sample is chosen. This runs on the leader only, and need not be deterministic. */
#include "nodes/keyspace/eviction/eviction_internal.h"

#include "nodes/cache_node/machine/cache_sm_eviction.h"
#include "nodes/keyspace/eviction/key_usage.h"
#include "utils/array.h"
#include "utils/hash.h"

#include <stdlib.h>

enum {
    SAMPLES_MIN = 64,
    VICTIMS_MAX = 1024,
    /* An urgent choice takes more keys, from a sample that is smaller in proportion. */
    URGENT_SAMPLES_PER_VICTIM = 2,
    URGENT_VICTIMS_MAX = 8192,
    VICTIM_NAMES_BYTES = 256 * 1024,
    /* This bounds the time of one choice if the group has many keys that may not be evicted. */
    STEPS_MAX = 32 * 1024,
    IDLE_BITS = 48,
    RANK_SCALE = 1 << 20,
};

struct candidate {
    slice_t name;
    uint64_t version, bytes;
    uint64_t coldness; /* Among candidates with the same policy, the highest is evicted first. */
    enum eviction_policy policy;
};

struct sample {
    const struct node *n;
    const struct node_group *g;
    struct candidate *candidates;
    uint32_t count, cap;
    uint32_t with_policy[POLICY_COUNT];
    uint64_t bytes;   /* the total size of the candidates */
    uint64_t visited; /* all keys, including those that may not be evicted */
};

static uint64_t coldness(const struct node *n, enum eviction_policy policy, const struct sampled_key *key)
{
    const struct key_usage *usage = eviction_here(n)->usage;
    struct key_use use;
    if (policy == POLICY_VOLATILE_TTL) {
        return UINT64_MAX - key->expire_ms;
    }
    if (!policy_is_lru(policy) && !policy_is_lfu(policy)) {
        return hash_bytes(n->now_ms, key->name);
    }
    if (usage == NULL || !key_usage_find(usage, usage_hash(n, key->name), n->now_ms, &use)) {
        return UINT64_MAX;
    }
    if (policy_is_lfu(policy)) {
        return (uint64_t)(UINT8_MAX - use.frequency) << IDLE_BITS | use.idle_ms;
    }
    /* Many keys of a cache are never read, so one that has been used again may stay idle for twice as long. */
    return (use.idle_ms + 1) * (use.reused ? 1 : 2);
}

static void visit(void *arg, const struct sampled_key *key)
{
    struct sample *s = arg;
    enum eviction_policy policy = key_policy(engine_machine(s->g), key->name);
    s->visited++;
    if (policy_evicts(policy, key->expire_ms != 0)) {
        *array_push(s->candidates, s->count, s->cap) =
            (struct candidate){key->name, key->version, key->bytes, coldness(s->n, policy, key), policy};
        s->with_policy[policy]++;
        s->bytes += key->bytes;
    }
}

/* Keys whose uses are unknown, as after a restart, are equally cold, and go in the order in which they were written. */
static int coldest_first(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;
    if (x->coldness != y->coldness) {
        return x->coldness > y->coldness ? -1 : 1;
    }
    return (x->version > y->version) - (x->version < y->version);
}

/* The coldness of different policies cannot be compared. A candidate's relative rank within its policy can, and makes
 * each policy give up the same fraction of its keys. */
static void sort_candidates(struct sample *s)
{
    uint64_t rank[POLICY_COUNT] = {0};
    qsort(s->candidates, s->count, sizeof *s->candidates, coldest_first);
    if (s->with_policy[s->candidates[0].policy] == s->count) {
        return;
    }
    for (struct candidate *c = s->candidates; c < s->candidates + s->count; c++) {
        c->coldness = RANK_SCALE - ++rank[c->policy] * RANK_SCALE / (s->with_policy[c->policy] + 1);
    }
    qsort(s->candidates, s->count, sizeof *s->candidates, coldest_first);
}

static bool is_large_enough(const struct sample *s, uint64_t bytes, bool urgent)
{
    return s->count >= (urgent ? URGENT_SAMPLES_PER_VICTIM * URGENT_VICTIMS_MAX : EVICTION_SAMPLES * VICTIMS_MAX) ||
           (s->count >= SAMPLES_MIN && s->bytes / EVICTION_SAMPLES >= bytes);
}

void choose_victims(struct node *n, struct node_group *g, uint32_t database, uint64_t bytes, bool urgent,
                    struct buf *versions, struct buf *names)
{
    struct eviction_group *state = &group_cache(g)->eviction;
    uint64_t *cursor = database < DATABASES ? &state->quota_cursors[database] : &state->cursor, chosen_bytes = 0;
    struct sample s = {.n = n, .g = g};
    struct cache_sm_stats all;
    cache_sm_stats(cache_machine(g), &all);
    all.keys = database < DATABASES ? cache_sm_database(cache_machine(g), database).keys : all.keys;
    for (uint32_t steps = 0;
         steps + s.visited < STEPS_MAX && s.visited < all.keys && !is_large_enough(&s, bytes, urgent); steps++) {
        *cursor = cache_sm_sample(cache_machine(g), database, *cursor, visit, &s);
    }
    if (s.count == 0) {
        return;
    }
    sort_candidates(&s);
    uint32_t victims_max = urgent ? URGENT_VICTIMS_MAX : VICTIMS_MAX;
    bool takes_more = urgent || s.visited >= all.keys;
    for (uint32_t i = 0; i < s.count && i < victims_max && names->len < VICTIM_NAMES_BYTES; i++) {
        if (i * EVICTION_SAMPLES >= s.count && (!takes_more || chosen_bytes >= bytes)) {
            break;
        }
        buf_put_u64(versions, s.candidates[i].version);
        buf_put_bytes(versions, s.candidates[i].name);
        buf_put_bytes(names, s.candidates[i].name);
        chosen_bytes += s.candidates[i].bytes;
    }
    free(s.candidates);
}
