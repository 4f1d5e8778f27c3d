/* CLIENT TRACKING of keys that a client has read in a transaction or a script. The group's memory was asked there,
 * whatever lines have, so this node may have no line of them, whose end would tell the client. It gets one now. What is
 * newer than what the client has seen is pushed at once.
 *
 * Scripts read among the keys that they are given: their client is told of all of these. */
#include "nodes/cache_node/doors/cache_door.h"

/* A clean copy is what memory had at its version. */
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

static void track(struct node *n, struct conn *c, slice_t key, uint64_t index)
{
    uint64_t version;
    enum mesi_state s = cacher_state(cache_here(n)->cacher, cache_group(n, key), key, &version);
    if (is_clean(s) || s == MESI_M) {
        track_since(n, c, key, index);
    } else {
        cache_read_tracked(n, c, key, index);
    }
}

void track_txn(struct node *n, struct conn *c, slice_t ops, uint64_t index)
{
    struct reader r = reader_of(ops);
    bool script = false;
    while (r.ok && reader_left(&r) > 0 && cache_conn(c)->tracking) {
        slice_t key = reader_bytes(&r), op = reader_bytes(&r);
        uint8_t first = op.len > 0 ? op.ptr[0] : 0;
        script =
            first == CACHE_NAMED ? script : first == CACHE_SEVERAL && op.len > 1 && op.ptr[1] == CACHE_MULTI_SCRIPT;
        if (r.ok && (script || (first != CACHE_NAMED && first != CACHE_SEVERAL && first != CACHE_WATCHED &&
                                op.len > 0 && cache_op_reads(op)))) {
            track(n, c, key, index);
        }
    }
}
