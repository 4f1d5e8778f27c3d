/* Matching and encoding of the ids that clients give their requests (idem.h). */
#include "nodes/state_machine/idem.h"

#include "utils/hash.h"

enum { USER_HASH_KEY = 0x75736572 }; /* The hash is stored in logs, so this key must never change. */

uint64_t idem_user(slice_t name)
{
    return hash_bytes(USER_HASH_KEY, name) | 1;
}

bool idem_is_reused(struct idem_scope stored, struct idem_scope wanted)
{
    return stored.user != 0 && stored.request != wanted.request;
}

struct match {
    const struct map_node *node;
    uint64_t user;
};

struct search {
    struct idem_key wanted;
    struct idem_key (*key_of)(const struct map_node *n);
    struct match *best;
};

/* Always returns false, so that map_find visits every node that has the id. */
static bool visit(const struct map_node *n, const void *arg)
{
    const struct search *s = arg;
    struct idem_key key = s->key_of(n);
    uint64_t user = key.scope.user, wanted = s->wanted.scope.user;
    bool matches = (user == wanted || user == 0 || wanted == 0) && slice_eq(key.id, s->wanted.id);
    if (matches && (s->best->node == NULL || user < s->best->user)) {
        *s->best = (struct match){n, user};
    }
    return false;
}

struct map_node *idem_find(struct map *m, uint64_t hash_key, struct idem_key wanted,
                           struct idem_key (*key_of)(const struct map_node *n))
{
    struct match best = {0};
    map_find(m, hash_bytes(hash_key, wanted.id), &(struct search){wanted, key_of, &best}, visit);
    return (struct map_node *)best.node;
}

void idem_scope_put(struct buf *out, struct idem_scope scope)
{
    if (scope.user != 0) {
        buf_put_u64(out, scope.user);
        buf_put_u64(out, scope.request);
    }
}

struct idem_scope idem_scope_get(struct reader *r)
{
    struct idem_scope scope = {.user = reader_u64(r)};
    scope.request = reader_u64(r);
    r->ok = r->ok && scope.user != 0;
    return scope;
}

uint64_t idem_scope_hash(uint64_t h, struct idem_scope scope)
{
    return scope.user != 0 ? hash_u64(h ^ scope.user ^ hash_u64(scope.request)) : h;
}
