/* Implements CLIENT TRACKING for keys that a client reads at the leader. Tracking relies on the invalidation of this
 * node's cached copy, but such reads go to the replicated store and leave no copy.
 *
 * A single read therefore fetches the copy first, so that no later write is acknowledged without this node. After a
 * transaction or a script the node fetches it afterwards, and pushes an invalidation if it is newer than what the
 * client saw. */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/doors/gateway_tracking.h"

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

static void track_each(struct node *n, struct conn *c, slice_t keys, uint64_t index,
                       void (*track)(struct node *n, struct conn *c, slice_t key, uint64_t index))
{
    for (struct reader r = reader_of(keys); r.ok && reader_left(&r) > 0 && cache_conn(c)->tracking;) {
        slice_t key = reader_bytes(&r);
        if (r.ok && key.len <= LIMIT_STORED_KEY_BYTES) {
            (n->opt.is_gateway ? track_at_gateway : track)(n, c, key, index);
        } else {
            track_push(n, c, NULL);
        }
    }
}

void track_keys_read(struct node *n, struct conn *c, slice_t keys, uint64_t index)
{
    track_each(n, c, keys, index, track_logged_read);
}

void track_copied_keys(struct node *n, struct conn *c, slice_t keys, uint64_t index)
{
    track_each(n, c, keys, index, track_since);
}

static void invalidate(struct node *n, struct conn *c, slice_t key, uint64_t index)
{
    (void)index;
    track_push(n, c, &key);
}

void track_uncopied_keys(struct node *n, struct conn *c, slice_t keys)
{
    track_each(n, c, keys, 0, invalidate);
}

/* The copies are fetched only once for each command, because a key that is written continuously may never have one. */
bool track_await_copies(struct call *c, slice_t keys, bool has_unanswered)
{
    struct cache_conn *k = cache_conn(c->conn);
    uint64_t command = c->conn->non_client_commands + 1, version;
    for (struct reader r = reader_of(keys); k->copies_fetched_at != command && reader_left(&r) > 0;) {
        slice_t key = reader_bytes(&r);
        if (is_clean(cacher_state(cache_here(c->n)->cacher, cache_group(c->n, key), key, &version))) {
            continue;
        }
        /* An earlier write of the same client would invalidate the new copy. */
        if (has_unanswered && !call_alone(c)) {
            return false;
        }
        k->awaited_copies++;
        cache_read_tracked(c->n, c->conn, key, UINT64_MAX);
    }
    k->copies_fetched_at = command;
    c->again = k->awaited_copies > 0;
    if (c->again) {
        c->conn->alone = false; /* Otherwise the connection would be resumed before the copies have arrived. */
    }
    return !c->again;
}

void track_copy_arrived(struct node *n, struct conn *c)
{
    if (--cache_conn(c)->awaited_copies == 0) {
        c->retry = false;
        conn_resume(n, c);
    }
}
