/* What is asked of a group's memory and of its home, once it is certain that this node leads: pages of keys, counts, a key's state. The reply is the cache's own bytes
 * (cache_node/group_cache.h). */
#include "nodes/cache_node/group_cache.h"

#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/cache_node/scan_values.h"

#include "communication/resp.h"
#include "nodes/service_calls.h"
#include "utils/database.h"

static void answer_scan(struct node *n, struct node_group *g, uint64_t now, struct reader *r, struct buf *reply)
{
    struct store_scan s = {.cursor = reader_u64(r), .keys = reply};
    size_t at = reply->len;
    s.count = reader_u32(r);
    s.database = reader_u8(r) % DATABASES;
    s.types = reader_left(r) > 0 ? reader_u8(r) : UINT8_MAX;
    buf_put_u64(reply, 0);
    buf_put_u32(reply, 0);
    cache_sm_scan(cache_machine(g), now, &s);
    /* A further byte asks for the values. With write-back another node may have newer ones, and under PBFT the replies must be equal, which TTLs are not. */
    if (reader_left(r) > 0 && !n->opt.cache_back && !cache_here(n)->is_bft) {
        scan_values_put(cache_machine(g), now, reply, at + 12);
    }
    le64_put(reply->ptr + at, s.cursor);
    le32_put(reply->ptr + at + 8, s.found);
}

static void answer_count(struct node_group *g, struct reader *r, struct buf *reply)
{
    struct cache_sm_stats st;
    cache_sm_stats(cache_machine(g), &st);
    buf_put_u64(reply, cache_sm_database(cache_machine(g), reader_u8(r) % DATABASES).keys);
    buf_put_u64(reply, st.bytes);
}

static void answer_state(struct node_group *g, uint64_t now, struct reader *r, struct buf *reply)
{
    slice_t key = reader_bytes(r);
    struct cache_item item;
    struct home_key_info info = {0};
    uint64_t version;
    cache_sm_get(cache_machine(g), key, now, &item, &version);
    if (group_cache(g)->home != NULL) {
        home_info(group_cache(g)->home, key, &info);
    }
    buf_put_u64(reply, g->term);
    buf_put_u64(reply, version);
    buf_put_u8(reply, item.exists);
    buf_put_u8(reply, (uint8_t)info.state);
    buf_put_u32(reply, info.owner);
    buf_put_u32(reply, info.n_sharers);
    for (uint32_t i = 0; i < info.n_sharers; i++) {
        buf_put_u32(reply, info.sharers[i]);
    }
}

static void answer_watch(struct node_group *g, uint64_t now, struct reader *r, struct buf *reply)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(cache_machine(g), reader_bytes(r), now, &item, &position);
    buf_put_u64(reply, g->applied);
    buf_put_u8(reply, item.exists);
}

/* It may just have been replaced: then there is nothing. */
static void answer_part(struct node *n, struct node_group *g, struct reader *r, struct buf *reply)
{
    struct cache_large_ref s;
    bool ok = cache_get_large_ref(reader_take(r, CACHE_LARGE_REF_BYTES), &s);
    uint64_t from = reader_u64(r);
    struct cache_large *l = ok && r->ok && cache_large_ref_group(&s) == g->id ? replaced_values_hold(n, &s) : NULL;
    buf_put_bytes(reply, l != NULL && from < s.bytes ? cache_large_bytes(l, from) : SLICE_NONE);
    if (l != NULL) {
        replaced_values_renew(n, &s);
    }
    if (l != NULL && from == s.bytes) {
        replaced_values_propose_keep(n, g, &s);
    }
    if (l != NULL && cache_large_release(l)) {
        node_discard(n, cache_large_free, l);
    }
}

bool cache_query_execute(struct node *n, struct node_group *g, uint64_t now, slice_t query, struct buf *reply, enum reply_kind *kind)
{
    struct reader r = reader_of(query);
    uint8_t asked = reader_u8(&r);
    buf_put_u8(reply, CACHE_REPLY_DONE);
    switch (asked) {
    case CACHE_QUERY_VOUCH: cache_vouched(n, g, query); return false;
    case CACHE_QUERY_SCAN: answer_scan(n, g, now, &r, reply); return true;
    case CACHE_QUERY_STATE: answer_state(g, now, &r, reply); return true;
    case CACHE_QUERY_WATCH: answer_watch(g, now, &r, reply); return true;
    case CACHE_QUERY_PART: answer_part(n, g, &r, reply); return true;
    case CACHE_QUERY_RECALL: return true;
    case CACHE_QUERY_COUNT: answer_count(g, &r, reply); return true;
    default:
        buf_clear(reply);
        *kind = REPLY_REFUSED;
        resp_error(reply, "ERR", "the leader does not know this query: it may run an older version (CLUSTER.NODES)");
        return true;
    }
}

bool cache_has_string(const struct node_group *g, slice_t name)
{
    if (cache_machine(g) == NULL) {
        return false;
    }
    struct cache_item item;
    uint64_t version;
    cache_sm_get(cache_machine(g), name, g->applied_time, &item, &version);
    settled_raise_barrier(cache_group_of(group_cache(g)), version); /* the caller's result reveals this write */
    return cache_sm_has(cache_machine(g), name, g->applied_time);
}
