/* Implements CLIENT TRACKING for keys that a client read in a transaction or a script. Tracking relies on the
 * invalidation of this node's cached copy, but such reads go to the replicated store and leave no copy. So the node
 * fetches one afterwards, and pushes an invalidation at once if it is newer than what the client saw. */
#include "nodes/cache_node/doors/cache_door.h"

/* Returns true if a cached copy in this state has no local changes, so that it equals the replicated value of the same
 * version. */
static bool is_clean(enum mesi_state s)
{
    return s == MESI_S || s == MESI_E;
}

void track_since(struct node *n, struct conn *c, slice_t key, uint64_t index)
{
    uint64_t version;
    enum mesi_state s = cacher_state(cache_here(n)->cacher, cache_group(n, key), key, &version);
    if (is_clean(s) && version <= index) {
        track_read(n, c, key);
    } else {
        track_push(n, c, &key);
    }
}

void track_logged_read(struct node *n, struct conn *c, slice_t key, uint64_t index)
{
    uint64_t version;
    enum mesi_state s = cacher_state(cache_here(n)->cacher, cache_group(n, key), key, &version);
    if (is_clean(s) || s == MESI_M) {
        track_since(n, c, key, index);
    } else {
        cache_read_tracked(n, c, key, index);
    }
}

void track_keys_read(struct node *n, struct conn *c, slice_t keys, uint64_t index)
{
    for (struct reader r = reader_of(keys); r.ok && reader_left(&r) > 0 && cache_conn(c)->tracking;) {
        slice_t key = reader_bytes(&r);
        if (r.ok && key.len <= LIMIT_KEY_BYTES) {
            track_logged_read(n, c, key, index);
        } else {
            track_push(n, c, NULL);
        }
    }
}
