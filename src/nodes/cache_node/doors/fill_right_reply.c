/* What the callers of CACHE.LEASE are answered: hit, fill, wait or stale, each a map whose first field is `result`.
 *
 * Not here: when they are (fill_right.c). */
#include "communication/resp_fields.h"
#include "nodes/cache_node/doors/fill_right.h"
#include "nodes/doors/doors.h"

static void put_result(struct buf *b, const char *result, uint32_t fields)
{
    resp_map(b, 1 + fields);
    resp_field_str(b, "result", result);
}

void right_put_hit(struct node *n, struct buf *b, uint32_t group, slice_t key, slice_t value_resp)
{
    uint64_t version;
    cache_seen(n, group, key, &version);
    put_result(b, "hit", 2);
    resp_bulk_str(b, "value");
    buf_append_slice(b, value_resp);
    resp_field_u64(b, "version", version);
}

void right_answer_round(struct node *n, struct right_wait *w, slice_t reply)
{
    list_each_safe(it, &w->callers) {
        struct right_caller *l = CONTAINER_OF(it, struct right_caller, call.link);
        if (!l->fresh) {
            parked_call_reply(n, &l->call, reply);
        }
    }
}

void right_answer_hit(struct node *n, struct right_wait *w, slice_t reply)
{
    list_each_safe(it, &w->callers) {
        struct right_caller *l = CONTAINER_OF(it, struct right_caller, call.link);
        struct conn *reader = l->tracks ? conn_find(n, l->call.conn) : NULL;
        if (l->fresh || !doors_take_room(n, reply.len, &w->awaited_bytes)) {
            continue;
        }
        const uint64_t slot = l->call.slot;
        parked_call_reply(n, &l->call, reply);
        if (reader != NULL && cache_conn(reader)->tracking) {
            const slice_t key = right_key(w);
            track_unsent_read(n, reader, slot, &key);
            track_read(n, reader, key);
        }
    }
}

void right_answer_wait(struct node *n, struct right_caller *l, uint64_t left_ms)
{
    struct buf b = {0};
    put_result(&b, "wait", 1);
    resp_field_u64(&b, "wait_ms", left_ms);
    parked_call_reply(n, &l->call, buf_slice(&b));
    buf_fini(&b);
}

void right_answer_fill(struct node *n, struct right_caller *l, uint64_t token, uint64_t fill_ms)
{
    struct buf b = {0};
    put_result(&b, "fill", 2);
    resp_field_u64(&b, "token", token);
    resp_field_u64(&b, "fill_ms", fill_ms);
    parked_call_reply(n, &l->call, buf_slice(&b));
    buf_fini(&b);
}

void right_answer_stale(struct node *n, struct right_caller *l, const struct right_held *h)
{
    struct buf b = {0};
    put_result(&b, "stale", 3);
    resp_field_bulk(&b, "value", h->value);
    resp_field_u64(&b, "version", h->version);
    resp_field_u64(&b, "age_ms", h->age_ms);
    parked_call_reply(n, &l->call, buf_slice(&b));
    buf_fini(&b);
}
