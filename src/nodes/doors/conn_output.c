/* What clients are owed and have not read: how much that may be, for one connection and for all of them.
 *
 * Invariants: D7 a connection that is owed OUTPUT_BYTES (bounds.h) or more has no further command begun, and none whose
 * answer may be large (CMD_BULKY) while such answers are being made that might together be more. How large they are is
 * learned from the last ones, and so is how many begin in one turn. What waits for others (BLOCK) holds nobody up. D8 a
 * large value that a client has no room for yet is not copied: its answer is deferred, and made when its turn comes
 * (deferred_turn). So all that clients hold of a node's memory is what they are owed, whatever they asked for. D9 is in
 * client_memory.c. D14 who has sent a part of its pipeline, and reads nothing before the rest is sent, is owed
 * OWED_TIMES as much, and so on until it reads: most libraries work like that.
 *
 * A deferred read sees what is there when it is done, which is still between question and answer. What the same client
 * wrote to the key after it in its pipeline must not be among that: such a read is not deferred. */
#include "nodes/doors/counter.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/overload.h"

#include "utils/hash.h"
#include "utils/limits.h"

enum {
    BULK_BYTES_LEAST = 1024, /* expected of any such answer: LIMIT_PIPELINE of them are OUTPUT_BYTES */
    OWED_TIMES = 8,
    KEEP_BYTES = 128 * 1024, /* a buffer that was larger is given back */
    PAUSE_MS = 10, /* between turns that copy as much as they may, while entries are on their way to a majority ... */
    ENTRY_MS = 4,  /* ... which takes them about as long */
};

void conn_output_opened(const struct node *n, struct conn *c)
{
    c->bulk_bytes = n->doors->output_max;
    list_init(&c->ready);
}

void conn_holds(struct node *n, struct conn *c, int64_t more)
{
    c->held_bytes += (uint64_t)more;
    n->doors->owed_bytes += (uint64_t)more;
}

void conn_holds_long(struct node *n, struct conn *c, int64_t more)
{
    c->long_bytes += (uint64_t)more;
    n->doors->owed_bytes += (uint64_t)more;
}

/* In unread answers, before a large one waits. */
static uint64_t owed_most(const struct node *n, const struct conn *c)
{
    return c->output_max > n->doors->output_max ? c->output_max : n->doors->output_max;
}

bool conn_has_bulk_room(const struct node *n, const struct conn *c)
{
    return c->n_bulky == 0 || conn_owed(c) + (c->n_bulky + 1) * c->bulk_bytes <= owed_most(n, c);
}

/* Of the work that an answer is: what this connection's were like, or anybody's while it had none. */
static uint64_t expected_bytes(const struct node *n, const struct conn *c)
{
    return c->bulk_known ? c->bulk_bytes : n->doors->bulk_bytes;
}

static bool waits_for_others(const struct call *c)
{
    bool blocks = false;
    for (uint32_t i = 1; c->cmd->flags & CMD_BLOCKING && i < c->argc && !blocks; i++) {
        blocks = slice_ieq(c->argv[i], "BLOCK");
    }
    return blocks;
}

bool call_bulk(struct call *c)
{
    struct conn *conn = c->conn;
    bool turn = c->n->doors->turn_bytes < c->n->doors->turn_max;
    if (conn->kind == DOOR_RESP && (!turn || !conn_has_bulk_room(c->n, conn))) {
        conn->bulk_waits = true;
        if (!turn && list_empty(&conn->ready)) {
            list_push_back(&c->n->doors->ready, &conn->ready);
        }
        c->again = true;
        return false;
    }
    c->n->doors->turn_bytes += expected_bytes(c->n, conn);
    if (!waits_for_others(c)) {
        conn_slot(conn, c->slot)->bulky = true;
        conn->n_bulky++;
    }
    return true;
}

void conn_bulk_not_begun(struct conn *c, uint64_t slot)
{
    struct door_slot *s = conn_slot(c, slot);
    c->n_bulky -= s->bulky;
    s->bulky = false;
}

static void bulk_goes_on(struct node *n, struct conn *c)
{
    if (c->bulk_waits) {
        c->bulk_waits = c->retry = false;
        conn_resume(n, c);
    }
}

static uint64_t learned(uint64_t thought, uint64_t bytes)
{
    uint64_t now = bytes > thought / 2 ? bytes : thought / 2;
    return now > BULK_BYTES_LEAST ? now : BULK_BYTES_LEAST;
}

void conn_bulk_came(struct node *n, struct conn *c, struct door_slot *s, uint64_t bytes)
{
    s->bulky = false;
    c->n_bulky--;
    bulk_goes_on(n, c);
    if (bytes > 0) { /* an error does not say how much was gathered for it */
        c->bulk_known = true;
        c->bulk_bytes = learned(c->bulk_bytes, bytes);
        n->doors->bulk_bytes = learned(n->doors->bulk_bytes, bytes);
    }
}

void door_buf_used(struct buf *b)
{
    if (b->cap > KEEP_BYTES) {
        buf_fini(b);
    }
    buf_clear(b);
}

/* --- large values */

void conn_writes(struct conn *c, uint64_t slot, uint32_t hash)
{
    if (slot >= c->first_slot && slot < c->next_slot) { /* else it is a portion of somebody who is gone */
        struct door_slot *s = conn_slot(c, slot);
        s->writes_more |= s->writes && s->written != hash;
        s->writes = true;
        s->written = hash;
    }
}

bool conn_writes_behind(struct conn *c, uint64_t slot, uint32_t hash)
{
    bool written = false;
    for (uint64_t i = slot + 1; i < c->next_slot && !written; i++) {
        const struct door_slot *s = conn_slot(c, i);
        written = s->writes && (s->writes_more || s->written == hash);
    }
    return written;
}

void conn_reads(struct conn *c, uint64_t slot, uint32_t hash)
{
    if (slot >= c->first_slot && slot < c->next_slot) {
        struct door_slot *s = conn_slot(c, slot);
        s->reads_more |= s->reads && s->written != hash;
        s->reads = true;
        s->written = hash;
    }
}

bool conn_is_busy(struct conn *c, uint64_t slot, uint32_t hash, bool reads)
{
    bool busy = false;
    for (uint64_t i = c->first_slot; i < slot && !busy; i++) {
        const struct door_slot *s = conn_slot(c, i);
        busy = !s->done && ((s->writes && (s->writes_more || s->written == hash)) ||
                            (reads && s->reads && (s->reads_more || s->written == hash)));
    }
    return busy;
}

uint32_t name_hash(const struct node *n, slice_t name)
{
    return (uint32_t)hash_bytes(n->hash_key, name);
}

void conn_note_ready(struct node *n, struct conn *c)
{
    bool oldest = c->n_deferred > 0 && conn_slot(c, c->first_slot)->deferred != NULL;
    if (oldest && c->unsent_bytes + c->out.len < owed_most(n, c) && list_empty(&c->ready)) {
        list_push_back(&n->doors->ready, &c->ready);
    }
}

bool conn_takes(const struct node *n, const struct conn *c, uint64_t slot, bool part, size_t bytes)
{
    bool room = part || (c->n_deferred == 0 && slot == c->first_slot && c->unsent_bytes + c->out.len < owed_most(n, c));
    return room && doors_turn_takes(n, bytes);
}

void conn_defer(struct node *n, struct conn *c, uint64_t slot, bool part, struct deferred *take_d)
{
    take_d->conn = c->id;
    c->n_deferred++;
    list_init(&take_d->link);
    if (part) {
        list_push_back(&n->doors->parts, &take_d->link);
    } else {
        conn_slot(c, slot)->deferred = take_d;
        conn_note_ready(n, c);
    }
}

/* Once it has come to this it is answered, whatever that takes: none waits for ever. */
static void make_now(struct node *n, struct deferred *d)
{
    struct conn *c = conn_find(n, d->conn);
    if (c != NULL) {
        c->n_deferred--;
    }
    d->make(n, d);
}

void deferred_turn(struct node *n)
{
    struct doors *d = n->doors;
    while (!list_empty(&d->parts) && d->turn_bytes < d->turn_max) {
        struct deferred *part = CONTAINER_OF(d->parts.next, struct deferred, link);
        list_remove(&part->link);
        make_now(n, part);
    }
    uint64_t resumed = 0; /* the driver offers their commands again after this turn */
    while (!list_empty(&d->ready) && d->turn_bytes + resumed < d->turn_max) {
        struct conn *c = CONTAINER_OF(d->ready.next, struct conn, ready);
        list_remove(&c->ready);
        struct deferred *oldest = c->n_deferred > 0 ? conn_slot(c, c->first_slot)->deferred : NULL;
        if (oldest != NULL) {
            conn_slot(c, c->first_slot)->deferred = NULL;
            make_now(n, oldest);
        }
        resumed += c->bulk_waits ? expected_bytes(n, c) : 0;
        bulk_goes_on(n, c);
        conn_note_ready(n, c);
    }
}

void deferred_parts_free(struct node *n)
{
    while (!list_empty(&n->doors->parts)) {
        struct deferred *part = CONTAINER_OF(n->doors->parts.next, struct deferred, link);
        list_remove(&part->link);
        part->forget(n, part);
    }
}

void conn_output_closed(struct node *n, struct conn *c)
{
    for (uint64_t i = c->first_slot; c->n_deferred > 0 && i < c->next_slot; i++) {
        struct deferred *d = conn_slot(c, i)->deferred;
        if (d != NULL) {
            d->forget(n, d);
            conn_slot(c, i)->deferred = NULL;
            c->n_deferred--;
        }
    }
}

void conn_answers_long(struct conn *c, bool yes)
{
    c->answers_long = yes;
    if (!yes) {
        buf_append_slice(&c->out, buf_slice(&c->aside));
        buf_fini(&c->aside);
    }
}

void doors_stuck(struct node *n, conn_id_t id)
{
    struct conn *c = conn_find(n, id);
    if (c == NULL || !c->authenticated || conn_owed(c) < c->output_max) {
        return; /* it waits for something else */
    }
    c->output_max = conn_owed(c) * OWED_TIMES;
    bulk_goes_on(n, c);
    conn_note_ready(n, c);
    conn_resume(n, c);
}

/* --- all connections */

uint64_t conn_held(const struct conn *c)
{
    return c->unsent_bytes + c->held_bytes + c->seen_bytes + c->words_bytes + c->bundle_bytes + c->long_bytes;
}

void doors_check(const struct node *n)
{
    uint64_t held = 0;
    list_each (it, &n->doors->all) {
        held += conn_held(CONTAINER_OF(it, struct conn, all));
    }
    syn_assert(held == n->doors->owed_bytes); /* else clients are refused for what nobody holds */
}

void conn_holds_words(struct node *n, struct conn *c)
{
    size_t bytes = resp_parser_bytes(&c->resp);
    n->doors->owed_bytes += bytes - c->words_bytes;
    c->words_bytes = bytes;
}

void conn_end(struct node *n, struct conn *c)
{
    c->closing = true;
    conn_close_now(n, c);
    conn_close_now(n, c);
}

static void conn_flush(struct node *n, struct conn *c)
{
    if (c->out.len > 0) {
        metrics_add(&n->metrics, METRIC_BYTES_OUT_TOTAL, c->out.len);
        c->unsent_bytes += c->out.len;
        n->doors->owed_bytes += c->out.len;
        struct effect *e = effects_add(n->fx, EF_REPLY);
        e->conn = c->id;
        buf_swap(&e->data, &c->out);
        door_buf_used(&c->out);
        client_memory_trim(n, &c->out);
    }
    if ((c->notified_bytes > LIMIT_OUTPUT_BYTES || c->aside.len > LIMIT_OUTPUT_BYTES) && c->close_ms == 0) {
        metrics_refused(&n->metrics, REFUSED_OUTPUT);
        c->closing = true;
        conn_close_now(n, c);
    } else if (c->closing && c->close_ms == 0 && c->first_slot == c->next_slot && c->unsent_bytes == 0) {
        conn_close_now(n, c);
    } else {
        conn_note_ready(n, c);
        conn_resume(n, c);
    }
}

/* An entry on its way to a majority passes several turns, and each would wait for another value to be copied. */
static bool entries_wait(const struct node *n)
{
    return n->log_done < n->log_seq || n->now_ms <= n->log_began_ms + ENTRY_MS;
}

/* Several turns may pass before anybody else is heard: they share what one may copy. */
void doors_turn_begins(struct node *n, uint64_t look)
{
    struct doors *d = n->doors;
    if (look == 0 || look != d->look) {
        if (d->pause_until_ms == 0 && d->turn_bytes >= d->turn_max) {
            d->copied_ms = n->now_ms;
        }
        bool pause = n->now_ms < d->copied_ms + PAUSE_MS && entries_wait(n);
        d->pause_until_ms = pause ? d->copied_ms + PAUSE_MS : 0;
        d->turn_bytes = pause ? d->turn_max : 0;
        d->throttle.turn_work = d->throttle.turn_credit = 0;
    }
    d->look = look;
}

void doors_flush(struct node *n)
{
    struct doors *d = n->doors;
    counters_call(flush, n);
    while (!list_empty(&d->dirty)) {
        struct conn *c = CONTAINER_OF(d->dirty.next, struct conn, dirty);
        list_remove(&c->dirty);
        conn_flush(n, c);
    }
    client_memory_enforce(n);
}
