/* Counts blocked clients and the keys on which they wait (blocked_status.h). */
#include "nodes/doors/stats/blocked_status.h"

#include "nodes/doors/connections/pipeline_order.h"
#include "utils/hash.h"

#include <stdlib.h>

/* conn.blocking_keys holds the command's reply slot and a hash of each key, all as u64. The lowest bit of a hash is
 * replaced by this flag. */
enum { MUST_EXIST = 1 };

void blocked_status_begin(const struct call *c, const slice_t *keys, uint32_t n_keys, bool must_exist)
{
    struct buf *out = &c->conn->blocking_keys;
    conn_slot(c->conn, c->slot)->lacks_place = true;
    buf_fini(out);
    buf_put_u64(out, c->slot);
    for (uint32_t i = 0; i < n_keys; i++) {
        buf_put_u64(out, hash_bytes(c->n->hash_key, keys[i]) << 1 | (must_exist ? MUST_EXIST : 0));
    }
}

void blocked_status_extend(const struct call *c)
{
    le64_put(c->conn->blocking_keys.ptr, c->slot);
}

void blocked_status_confirm(struct node *n, conn_id_t conn, uint64_t slot)
{
    struct conn *c = conn_find(n, conn);
    if (c != NULL && slot >= c->first_slot) {
        conn_slot(c, slot)->lacks_place = false;
    }
}

bool blocked_status_is_pending(const struct conn *c)
{
    for (uint64_t slot = c->first_slot; slot < c->next_slot; slot++) {
        const struct door_slot *s = &c->slots[slot & (c->slots_cap - 1)];
        if (s->lacks_place && !s->done) {
            return true;
        }
    }
    return false;
}

static int compare_descending(const void *a, const void *b)
{
    uint64_t x = le64_get(a), y = le64_get(b);
    return (x < y) - (x > y);
}

static void put_key_counts(struct buf *hashes, struct buf *out)
{
    unsigned long long keys = 0, must_exist = 0;
    uint64_t previous = UINT64_MAX;
    if (hashes->len > 0) {
        qsort(hashes->ptr, hashes->len / sizeof(uint64_t), sizeof(uint64_t), compare_descending);
    }
    for (struct reader r = reader_of(buf_slice(hashes)); reader_left(&r) > 0;) {
        uint64_t hash = reader_u64(&r);
        if (hash >> 1 != previous) {
            keys++;
            must_exist += hash & MUST_EXIST;
        }
        previous = hash >> 1;
    }
    buf_printf(out, "total_blocking_keys:%llu\r\ntotal_blocking_keys_on_nokey:%llu\r\n", keys, must_exist);
}

void blocked_status_info(struct node *n, struct buf *out)
{
    unsigned long long blocked = 0;
    struct buf hashes = {0};
    list_each (it, &n->doors->all) {
        const struct conn *c = CONTAINER_OF(it, struct conn, all);
        bool may_wait = c->kind == DOOR_RESP ? pipeline_is_blocked(c) : client_unblock(n, c, UNBLOCK_PROBE);
        if (!c->held_by_pause && (!may_wait || blocked_status_is_pending(c))) {
            continue;
        }
        blocked++;
        struct reader keys = reader_of(buf_slice(&c->blocking_keys));
        if (reader_left(&keys) > 0 && reader_u64(&keys) >= c->first_slot) {
            buf_append(&hashes, keys.p, reader_left(&keys));
        }
    }
    buf_printf(out, "blocked_clients:%llu\r\n", blocked);
    put_key_counts(&hashes, out);
    buf_fini(&hashes);
}
