/* What clients are owed and have not read: how much that may be, for one connection and for all of them.
 *
 * Invariants: D7 a connection that is owed OUTPUT_BYTES (bounds.h) or more has no further command begun, and none whose
 * answer may be large (CMD_BIG_REPLY) while such answers are being made that might together be more. How large they are
 * is learned from the last ones, and so is how many begin in one turn. What waits for others (BLOCK) holds nobody up.
 * D8 a large value that a client has no room for yet is not copied: its answer is deferred, and made when its turn
 * comes (deferred_turn). So all that clients hold of a node's memory is what they are owed, whatever they asked for. D9
 * is in client_memory.c. D14 who has sent a part of its pipeline, and reads nothing before the rest is sent, is owed
 * OWED_TIMES as much, and so on until it reads: most libraries work like that.
 *
 * A deferred read sees what is there when it is done, which is still between question and answer. What the same client
 * wrote to the key after it in its pipeline must not be among that: such a read is not deferred. */
#include "nodes/doors/service_api.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/overload.h"

#include "utils/hash.h"
#include "utils/limits.h"

enum {
    BIG_REPLY_BYTES_MIN = 1024, /* expected of any such answer: LIMIT_PIPELINE of them are OUTPUT_BYTES */
    OWED_TIMES = 8,
    KEEP_BYTES = 128 * 1024, /* a buffer that was larger is given back */
    PAUSE_MS = 10, /* between turns that copy as much as they may, while entries are on their way to a majority ... */
    ENTRY_MS = 4,  /* ... which takes them about as long */
};

void conn_output_opened(const struct node *n, struct conn *c)
{
    c->big_reply_bytes = n->doors->output_max;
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
static uint64_t owed_limit(const struct node *n, const struct conn *c)
{
    return c->output_max > n->doors->output_max ? c->output_max : n->doors->output_max;
}

bool conn_has_big_reply_room(const struct node *n, const struct conn *c)
{
    return c->n_big_replies == 0 || conn_owed(c) + (c->n_big_replies + 1) * c->big_reply_bytes <= owed_limit(n, c);
}

/* Of the work that an answer is: what this connection's were like, or anybody's while it had none. */
static uint64_t expected_bytes(const struct node *n, const struct conn *c)
{
    return c->big_reply_measured ? c->big_reply_bytes : n->doors->big_reply_bytes;
}

static bool waits_for_others(const struct call *c)
{
    bool blocks = false;
    for (uint32_t i = 1; c->cmd->flags & CMD_BLOCKING && i < c->argc && !blocks; i++) {
        blocks = slice_ieq(c->argv[i], "BLOCK");
    }
    return blocks;
}

bool call_admit_big_reply(struct call *c)
{
    struct conn *conn = c->conn;
    bool turn = c->n->doors->turn_bytes < c->n->doors->turn_max;
    if (conn->kind == DOOR_RESP && (!turn || !conn_has_big_reply_room(c->n, conn))) {
        conn->big_reply_waits = true;
        if (!turn && list_empty(&conn->ready)) {
            list_push_back(&c->n->doors->ready, &conn->ready);
        }
        c->again = true;
        return false;
    }
    c->n->doors->turn_bytes += expected_bytes(c->n, conn);
    if (!waits_for_others(c)) {
        conn_slot(conn, c->slot)->big_reply = true;
        conn->n_big_replies++;
    }
    return true;
}

void conn_big_reply_cancel(struct conn *c, uint64_t slot)
{
    struct door_slot *s = conn_slot(c, slot);
    c->n_big_replies -= s->big_reply;
    s->big_reply = false;
}

static void resume_big_reply(struct node *n, struct conn *c)
{
    if (c->big_reply_waits) {
        c->big_reply_waits = c->retry = false;
        conn_resume(n, c);
    }
}

static uint64_t update_estimate(uint64_t thought, uint64_t bytes)
{
    uint64_t now = bytes > thought / 2 ? bytes : thought / 2;
    return now > BIG_REPLY_BYTES_MIN ? now : BIG_REPLY_BYTES_MIN;
}

void conn_big_reply_done(struct node *n, struct conn *c, struct door_slot *s, uint64_t bytes)
{
    s->big_reply = false;
    c->n_big_replies--;
    resume_big_reply(n, c);
    if (bytes > 0) { /* an error does not say how much was gathered for it */
        c->big_reply_measured = true;
        c->big_reply_bytes = update_estimate(c->big_reply_bytes, bytes);
        n->doors->big_reply_bytes = update_estimate(n->doors->big_reply_bytes, bytes);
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
        s->writes_many |= s->writes && s->name_hash != hash;
        s->writes = true;
        s->name_hash = hash;
    }
}

bool conn_writes_after(struct conn *c, uint64_t slot, uint32_t hash)
{
    bool written = false;
    for (uint64_t i = slot + 1; i < c->next_slot && !written; i++) {
        const struct door_slot *s = conn_slot(c, i);
        written = s->writes && (s->writes_many || s->name_hash == hash);
    }
    return written;
}

void conn_reads(struct conn *c, uint64_t slot, uint32_t hash)
{
    if (slot >= c->first_slot && slot < c->next_slot) {
        struct door_slot *s = conn_slot(c, slot);
        s->reads_many |= s->reads && s->name_hash != hash;
        s->reads = true;
        s->name_hash = hash;
    }
}

bool conn_is_busy(struct conn *c, uint64_t slot, uint32_t hash, bool reads)
{
    bool busy = false;
    for (uint64_t i = c->first_slot; i < slot && !busy; i++) {
        const struct door_slot *s = conn_slot(c, i);
        busy = !s->done && ((s->writes && (s->writes_many || s->name_hash == hash)) ||
                            (reads && s->reads && (s->reads_many || s->name_hash == hash)));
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
    if (oldest && c->unsent_bytes + c->out.len < owed_limit(n, c) && list_empty(&c->ready)) {
        list_push_back(&n->doors->ready, &c->ready);
    }
}

bool conn_can_reply_now(const struct node *n, const struct conn *c, uint64_t slot, bool part, size_t bytes)
{
    bool room =
        part || (c->n_deferred == 0 && slot == c->first_slot && c->unsent_bytes + c->out.len < owed_limit(n, c));
    return room && doors_turn_has_room(n, bytes);
}

void conn_defer(struct node *n, struct conn *c, uint64_t slot, bool part, struct deferred_reply *take_d)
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
static void make_now(struct node *n, struct deferred_reply *d)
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
        struct deferred_reply *part = CONTAINER_OF(d->parts.next, struct deferred_reply, link);
        list_remove(&part->link);
        make_now(n, part);
    }
    uint64_t resumed = 0; /* the driver offers their commands again after this turn */
    while (!list_empty(&d->ready) && d->turn_bytes + resumed < d->turn_max) {
        struct conn *c = CONTAINER_OF(d->ready.next, struct conn, ready);
        list_remove(&c->ready);
        struct deferred_reply *oldest = c->n_deferred > 0 ? conn_slot(c, c->first_slot)->deferred : NULL;
        if (oldest != NULL) {
            conn_slot(c, c->first_slot)->deferred = NULL;
            make_now(n, oldest);
        }
        resumed += c->big_reply_waits ? expected_bytes(n, c) : 0;
        resume_big_reply(n, c);
        conn_note_ready(n, c);
    }
}

void deferred_parts_free(struct node *n)
{
    while (!list_empty(&n->doors->parts)) {
        struct deferred_reply *part = CONTAINER_OF(n->doors->parts.next, struct deferred_reply, link);
        list_remove(&part->link);
        part->discard(n, part);
    }
}

void conn_output_closed(struct node *n, struct conn *c)
{
    for (uint64_t i = c->first_slot; c->n_deferred > 0 && i < c->next_slot; i++) {
        struct deferred_reply *d = conn_slot(c, i)->deferred;
        if (d != NULL) {
            d->discard(n, d);
            conn_slot(c, i)->deferred = NULL;
            c->n_deferred--;
        }
    }
}

void conn_set_partial_reply(struct conn *c, bool yes)
{
    c->partial_reply = yes;
    if (!yes) {
        buf_append_slice(&c->out, buf_slice(&c->held_pushes));
        buf_fini(&c->held_pushes);
    }
}

void doors_client_stalled(struct node *n, conn_id_t id)
{
    struct conn *c = conn_find(n, id);
    if (c == NULL || !c->authenticated || conn_owed(c) < c->output_max) {
        return; /* it waits for something else */
    }
    c->output_max = conn_owed(c) * OWED_TIMES;
    resume_big_reply(n, c);
    conn_note_ready(n, c);
    conn_resume(n, c);
}

/* --- all connections */

uint64_t conn_held(const struct conn *c)
{
    return c->unsent_bytes + c->held_bytes + c->seen_bytes + c->argv_bytes + c->multi_bytes + c->long_bytes;
}

void doors_check(const struct node *n)
{
    uint64_t held = 0;
    list_each (it, &n->doors->all) {
        held += conn_held(CONTAINER_OF(it, struct conn, all));
    }
    syn_assert(held == n->doors->owed_bytes); /* else clients are refused for what nobody holds */
}

void conn_update_argv_bytes(struct node *n, struct conn *c)
{
    size_t bytes = resp_parser_bytes(&c->resp);
    n->doors->owed_bytes += bytes - c->argv_bytes;
    c->argv_bytes = bytes;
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
    if ((c->notified_bytes > LIMIT_OUTPUT_BYTES || c->held_pushes.len > LIMIT_OUTPUT_BYTES) && c->close_ms == 0) {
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
void doors_turn_begins(struct node *n, uint64_t poll_no)
{
    struct doors *d = n->doors;
    if (poll_no == 0 || poll_no != d->poll_no) {
        if (d->pause_until_ms == 0 && d->turn_bytes >= d->turn_max) {
            d->copied_ms = n->now_ms;
        }
        bool pause = n->now_ms < d->copied_ms + PAUSE_MS && entries_wait(n);
        d->pause_until_ms = pause ? d->copied_ms + PAUSE_MS : 0;
        d->turn_bytes = pause ? d->turn_max : 0;
        d->throttle.turn_work = d->throttle.turn_credit = 0;
    }
    d->poll_no = poll_no;
}

void doors_flush(struct node *n)
{
    struct doors *d = n->doors;
    apis_call(flush, n);
    while (!list_empty(&d->dirty)) {
        struct conn *c = CONTAINER_OF(d->dirty.next, struct conn, dirty);
        list_remove(&c->dirty);
        conn_flush(n, c);
    }
    client_memory_enforce(n);
}
