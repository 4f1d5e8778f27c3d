/* Implements blocked_command.h. */
#include "nodes/doors/connections/blocked_command.h"

#include "utils/hash.h"
#include "utils/mutant.h"

#include <stdlib.h>

/* Estimates the memory of a waiting command. Its service, its request and the leader each keep the arguments. */
static uint32_t waiting_bytes(const struct call *c)
{
    enum { RECORD_BYTES = 768, COPIES = 3 };
    uint64_t bytes = RECORD_BYTES;
    for (uint32_t i = 0; i < c->argc; i++) {
        bytes += COPIES * (sizeof(uint32_t) + c->argv[i].len);
    }
    return bytes < UINT32_MAX ? (uint32_t)bytes : UINT32_MAX;
}

void call_may_block(const struct call *c, enum blocked_state state)
{
    struct door_slot *s = conn_slot(c->conn, c->slot);
    if (!slot_may_block(s)) {
        s->blocked.state = (uint8_t)state;
        s->blocked.reason = c->conn->hung_up && c->conn->kind == DOOR_RESP ? UNBLOCK_HALF_CLOSED : UNBLOCK_NONE;
        conn_big_reply_cancel(c->conn, c->slot);
        s->blocked.bytes = waiting_bytes(c);
        conn_holds_long(c->n, c->conn, s->blocked.bytes);
    }
}

void blocked_set_owner(struct node *n, struct conn *c, uint64_t slot, unblock_fn end, void *owner)
{
    struct blocked_command *b = &conn_slot(c, slot)->blocked;
    b->end = end;
    b->owner = owner;
    b->notified = false;
    if (end != NULL && b->reason != UNBLOCK_NONE) { /* The owner is still starting, so the timers notify it. */
        c->unblock_due = true;
        doors_wake(n, n->now_ms);
    }
}

void blocked_confirm(struct node *n, conn_id_t conn, uint64_t slot)
{
    struct conn *c = conn_find(n, conn);
    if (c != NULL && slot >= c->first_slot && slot_may_block(conn_slot(c, slot))) {
        conn_slot(c, slot)->blocked.state = BLOCKED_WAITING;
    }
}

/* --- Ending a wait */

void blocked_end(struct node *n, struct conn *c, uint64_t slot, enum unblock why)
{
    struct blocked_command *b = &conn_slot(c, slot)->blocked;
    if (why > b->reason) {
        b->reason = (uint8_t)why;
        b->notified = false;
    }
    if (!conn_slot(c, slot)->done && b->reason != UNBLOCK_NONE && b->end != NULL && !b->notified) {
        b->notified = true;
        b->end(n, c, slot, b->owner, b->reason);
    }
}

/* A subcommand is left to the command that it is part of. */
static bool is_client_wait(const struct door_slot *s)
{
    return !s->done && slot_may_block(s) && s->part_of == NULL;
}

bool blocked_replace(struct node *n, struct conn *c, uint64_t slot)
{
    if (c->after_replaceable > slot) {
        return c->after_replaceable > slot + 1;
    }
    if (c->after_replaceable > c->first_slot && !MUTANT("Q24_LATER")) {
        blocked_end(n, c, c->after_replaceable - 1, UNBLOCK_HALF_CLOSED); /* This reason lets it look once. */
    }
    c->after_replaceable = slot + 1;
    return false;
}

void blocked_end_all(struct node *n, struct conn *c, enum unblock why)
{
    c->unblock_due = false;
    for (uint64_t slot = c->first_slot; slot < c->next_slot; slot++) {
        if (slot >= c->first_slot) { /* One reply can retire several slots. */
            blocked_end(n, c, slot, why == UNBLOCK_CLOSED || is_client_wait(conn_slot(c, slot)) ? why : UNBLOCK_NONE);
        }
    }
}

bool blocked_end_oldest(struct node *n, struct conn *c, enum unblock why)
{
    for (uint64_t slot = c->first_slot; slot < c->next_slot; slot++) {
        const struct door_slot *s = conn_slot(c, slot);
        if (is_client_wait(s) && s->blocked.reason < UNBLOCK_TIMEOUT &&
            (s->blocked.end != NULL || s->blocked.state == BLOCKED_WAITING)) {
            blocked_end(n, c, slot, why);
            return true;
        }
    }
    return false;
}

void blocked_on_half_close(struct node *n, conn_id_t id)
{
    struct conn *c = conn_find(n, id);
    if (c != NULL) {
        c->hung_up = true;
        blocked_end_all(n, c, c->kind == DOOR_RESP ? UNBLOCK_HALF_CLOSED : UNBLOCK_NONE);
    }
}

/* --- Statistics */

bool conn_is_blocked(const struct conn *c)
{
    bool waits = false, is_placing = false;
    for (uint64_t slot = c->first_slot; slot < c->next_slot; slot++) {
        const struct door_slot *s = &c->slots[slot & (c->slots_cap - 1)];
        bool is_held = c->order.release != NULL && slot > c->order.held_slot && s->part_of == NULL;
        waits |= is_client_wait(s) && !is_held;
        is_placing |= !s->done && !is_held && s->blocked.state == BLOCKED_PLACING;
    }
    return c->held_by_pause || (waits && !is_placing);
}

/* conn.blocking_keys holds the command's reply slot and a hash of each key, all as u64. The lowest bit of a hash is
 * replaced by this flag. */
enum { MUST_EXIST = 1 };

void blocked_set_keys(const struct call *c, const slice_t *keys, uint32_t n_keys, bool must_exist)
{
    struct buf *out = &c->conn->blocking_keys;
    buf_fini(out);
    buf_put_u64(out, c->slot);
    for (uint32_t i = 0; i < n_keys; i++) {
        buf_put_u64(out, hash_bytes(c->n->hash_key, keys[i]) << 1 | (must_exist ? MUST_EXIST : 0));
    }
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

void blocked_put_info(struct node *n, struct buf *out)
{
    unsigned long long blocked = 0;
    struct buf hashes = {0};
    list_each (it, &n->doors->all) {
        const struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (!conn_is_blocked(c)) {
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
