/* Limits the memory that replies take until their client reads them, and flushes the connections' output.
 * client_memory.c enforces the bound on all connections together.
 *
 * A connection with OUTPUT_BYTES (bounds.h) or more of unread ("owed") replies begins no further command. It begins no
 * CMD_BIG_REPLY command if the big replies in flight could together exceed that limit. Their size is estimated from
 * recent replies, and that estimate also limits how many begin in one turn. Commands with BLOCK do not count as in
 * flight, and their replies change only the estimate of their own connection. Until a connection has had some big
 * replies, they are assumed to be large, unless the engine bounds them.
 *
 * A large value is not copied while its client is at that limit. The reply is deferred, and deferred_turn() builds it
 * later. A client that requests many large values and reads none therefore costs little memory.
 *
 * Most client libraries send a whole pipeline before they read, so the limit could deadlock them. If such a client
 * stalls, its limit is raised to OWED_TIMES its unread bytes, repeatedly, until it reads.
 *
 * A deferred read returns the value at the time when the reply is built, which is still between request and reply. It
 * must not see a later write to its key from the same pipeline, so a read that such a write follows is not deferred.
 * Later reads of its key are deferred with it (keyspace/routing/deferred_reads.c). */
#include "nodes/doors/service_api.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/stats/info_stats.h"
#include "nodes/doors/connections/output_chain.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/subscriptions/subscriptions.h"

#include "utils/hash.h"
#include "utils/limits.h"

enum {
    /* The lowest estimate for a big reply. LIMIT_PIPELINE replies of this size add up to OUTPUT_BYTES. */
    BIG_REPLY_BYTES_MIN = 1024,
    /* A new connection has one big reply in flight, and then this many. If they are all small too, it has no limit but
     * their size, so a long pipeline takes three round trips. */
    SECOND_WINDOW_REPLIES = 8,
    OWED_TIMES = 8,
    FEW_PUSHES_BYTES = 4096,
    KEEP_BYTES = 128 * 1024, /* A buffer that has grown larger is freed after use. */
    /* After a turn has used up its budget for copying large values, no more are copied for up to this long while log
     * entries are being replicated. Copying would delay their commit. */
    PAUSE_MS = 10,
    /* The approximate time that an entry needs to reach a majority. */
    ENTRY_MS = 4,
};

void conn_output_opened(const struct node *n, struct conn *c)
{
    c->big_reply_bytes = BIG_REPLY_BYTES_MIN;
    c->big_reply_guess = n->doors->output_max;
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

/* Returns how many bytes of unread replies the connection may have before a large reply has to wait. */
static uint64_t owed_limit(const struct node *n, const struct conn *c)
{
    return c->output_max > n->doors->output_max ? c->output_max : n->doors->output_max;
}

static bool has_room_for(const struct node *n, const struct conn *c, uint64_t reply_bytes)
{
    return c->n_big_replies == 0 || conn_owed(c) + (c->n_big_replies + 1) * reply_bytes <= owed_limit(n, c);
}

static uint64_t cautious_bytes(const struct conn *c)
{
    return c->big_reply_guess > c->big_reply_bytes ? c->big_reply_guess : c->big_reply_bytes;
}

bool conn_has_big_reply_room(const struct node *n, const struct conn *c)
{
    return has_room_for(n, c, cautious_bytes(c));
}

/* Returns true if the command runs in a batch, which bounds the replies of each client (docs/internals/engine.md,
 * "Budgets"). Commands on strings may run on cached copies instead. */
static bool is_bounded_by_engine(const struct call *c)
{
    return (command_uses_engine(c->cmd) || c->joins_engine) && strcmp(c->cmd->group, "string") != 0 &&
           !(c->cmd->traits & TRAIT_CACHED) && c->conn->kind == DOOR_RESP;
}

/* Estimates the size of the connection's next big reply from its earlier ones, or from those of all connections if it
 * has had none. */
static uint64_t expected_bytes(const struct node *n, const struct conn *c)
{
    return c->big_reply_measured ? cautious_bytes(c) : n->doors->big_reply_bytes;
}

bool call_admit_big_reply(struct call *c)
{
    struct conn *conn = c->conn;
    bool turn = c->n->doors->turn_bytes < c->n->doors->turn_max;
    bool bounded = is_bounded_by_engine(c);
    bool room = has_room_for(c->n, conn, bounded ? conn->big_reply_bytes : cautious_bytes(conn));
    if (conn->kind == DOOR_RESP && (!turn || !room)) {
        conn->big_reply_waits = true;
        if (!turn && list_empty(&conn->ready)) {
            list_push_back(&c->n->doors->ready, &conn->ready);
        }
        c->again = true;
        return false;
    }
    bool blocks = slot_may_block(conn_slot(conn, c->slot));
    bool is_known = bounded || (blocks && conn->big_reply_measured);
    c->n->doors->turn_bytes += is_known ? conn->big_reply_bytes : expected_bytes(c->n, conn);
    if (!blocks) {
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

/* Returns the new estimate of a big reply's size. It rises at once, but falls by at most half per reply. */
static uint64_t update_estimate(uint64_t estimate, uint64_t bytes)
{
    uint64_t now = bytes > estimate / 2 ? bytes : estimate / 2;
    return now > BIG_REPLY_BYTES_MIN ? now : BIG_REPLY_BYTES_MIN;
}

void conn_big_reply_done(struct node *n, struct conn *c, struct door_slot *s, uint64_t bytes)
{
    if (s->big_reply) {
        s->big_reply = false;
        c->n_big_replies--;
        resume_big_reply(n, c);
        if (bytes > 0) {
            n->doors->big_reply_bytes = update_estimate(n->doors->big_reply_bytes, bytes);
        }
    }
    /* An error reply counts as 0 bytes, because it does not show how much data was collected for it. */
    if (bytes > 0) {
        c->big_reply_guess /= c->big_reply_measured ? 2 : SECOND_WINDOW_REPLIES;
        c->big_reply_measured = true;
        c->big_reply_bytes = update_estimate(c->big_reply_bytes, bytes);
    }
}

void door_buf_used(struct buf *b)
{
    if (b->cap > KEEP_BYTES) {
        buf_fini(b);
    }
    buf_clear(b);
}

/* --- Deferred replies, and the keys and other names that pipelined commands read and write */

void conn_writes(struct conn *c, uint64_t slot, uint32_t hash)
{
    /* A slot outside this range belongs to a part of a command whose client has gone. */
    if (slot >= c->first_slot && slot < c->next_slot) {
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
    /* The slot of a gather's part cannot wait to become the oldest, because an older one waits for it. */
    if (!part && c->slots[slot & (c->slots_cap - 1)].part_of != NULL) {
        return true;
    }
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

/* Builds a deferred reply without checking the output limit again, so that no reply waits forever. */
static void build_deferred_reply(struct node *n, struct deferred_reply *d)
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
        build_deferred_reply(n, part);
    }
    /* The expected reply bytes of the CMD_BIG_REPLY commands that are resumed here. They run only after this turn, so
     * turn_bytes does not include them yet. */
    uint64_t resumed = 0;
    while (!list_empty(&d->ready) && d->turn_bytes + resumed < d->turn_max) {
        struct conn *c = CONTAINER_OF(d->ready.next, struct conn, ready);
        list_remove(&c->ready);
        struct deferred_reply *oldest = c->n_deferred > 0 ? conn_slot(c, c->first_slot)->deferred : NULL;
        if (oldest != NULL) {
            conn_slot(c, c->first_slot)->deferred = NULL;
            build_deferred_reply(n, oldest);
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

void conn_set_partial_reply(struct conn *c, bool partial)
{
    c->partial_reply = partial;
    if (!partial) {
        buf_append_slice(&c->out, buf_slice(&c->held_pushes));
        buf_fini(&c->held_pushes);
    }
}

void doors_client_stalled(struct node *n, conn_id_t id)
{
    struct conn *c = conn_find(n, id);
    if (c == NULL || !c->authenticated || conn_owed(c) < c->output_max) {
        return; /* The output limit is not what holds this connection up. */
    }
    c->output_max = conn_owed(c) * OWED_TIMES;
    resume_big_reply(n, c);
    conn_note_ready(n, c);
    conn_resume(n, c);
}

/* --- Push messages */

/* Returns the buffer for a push message, or NULL if the connection is closing. CLIENT_MEMORY is enforced at the end of
 * a turn, but one command can push to every client. Those that would take the sum far beyond it are closed here. */
static struct buf *push_output(struct node *n, struct conn *c, size_t bytes)
{
    uint64_t bound = n->opt.client_memory_bytes;
    if (!c->closing && bound != 0 && n->doors->owed_bytes + bytes > 2 * bound &&
        c->unflushed_push_bytes + bytes > FEW_PUSHES_BYTES) {
        metrics_refused(&n->metrics, REFUSED_OUTPUT);
        conn_end(n, c);
    }
    if (c->closing) {
        return NULL;
    }
    c->notified_bytes += bytes < LIMIT_VALUE_BYTES ? bytes : LIMIT_VALUE_BYTES;
    c->unflushed_push_bytes += bytes;
    conn_holds_long(n, c, (int64_t)bytes);
    conn_touch(n, c);
    return c->partial_reply ? &c->held_pushes : &c->out;
}

void conn_notify(struct node *n, struct conn *c, slice_t resp3)
{
    struct buf *out = push_output(n, c, resp3.len);
    if (out != NULL) {
        c->was_notified = true;
        resp_convert(out, resp3, c->proto);
    }
}

void conn_notify_shared(struct node *n, struct conn *c, slice_t message, size_t common_bytes,
                        struct shared_output **shared)
{
    if (c->partial_reply) {
        conn_notify(n, c, message);
        return;
    }
    size_t own_bytes = message.len - common_bytes;
    if (push_output(n, c, own_bytes) != NULL) {
        c->was_notified = true;
        c->notified_bytes += (message.len < LIMIT_VALUE_BYTES ? message.len : LIMIT_VALUE_BYTES) - own_bytes;
        buf_append(&c->out, message.ptr, own_bytes);
        output_chain_share(n, c, slice_of(message.ptr + own_bytes, common_bytes), shared);
    }
}

void conn_push(struct node *n, struct conn *c, slice_t resp3)
{
    struct buf *out = c->proto == 3 ? push_output(n, c, resp3.len) : NULL;
    if (out != NULL) {
        buf_append_slice(out, resp3);
    }
}

/* --- Accounting and flushing */

uint64_t conn_held(const struct conn *c)
{
    uint64_t at_driver = c->unsent_bytes - output_chain_bytes(c);
    return at_driver + c->held_bytes + c->seen_bytes + c->argv_bytes + c->multi_bytes + c->long_bytes;
}

void doors_check(const struct node *n)
{
    uint64_t held = 0;
    list_each (it, &n->doors->all) {
        held += conn_held(CONTAINER_OF(it, struct conn, all));
    }
    /* An accounting leak would get clients refused for memory that nobody holds. */
    syn_assert(held == n->doors->owed_bytes);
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
    if (c->output_chain != NULL) {
        output_chain_advance(n, c);
    }
    if (c->out.len > 0) {
        metrics_add(&n->metrics, METRIC_BYTES_OUT_TOTAL, c->out.len);
        if (c->out.len > LIMIT_FRAME_BYTES) {
            n->doors->long_reply_conn = c->id;
            n->doors->long_reply_ms = n->now_ms;
        }
        c->unsent_bytes += c->out.len;
        n->doors->owed_bytes += c->out.len;
        struct effect *e = effects_add(n->fx, EF_REPLY);
        e->conn = c->id;
        buf_swap(&e->data, &c->out);
        door_buf_used(&c->out);
        if (!client_memory_may_keep(n, c->out.cap)) {
            buf_fini(&c->out);
        }
    }
    if (c->first_slot == c->next_slot &&
        (c->slots_cap > 2 * LIMIT_PIPELINE || !client_memory_may_keep(n, c->slots_cap * sizeof *c->slots))) {
        conn_free_slots(c); /* A transaction needs a slot for each of its commands. */
    }
    if (c->unflushed_push_bytes > 0) {
        conn_holds_long(n, c, (int64_t)c->held_pushes.len - (int64_t)c->unflushed_push_bytes);
        c->unflushed_push_bytes = c->held_pushes.len;
    }
    uint64_t pushed = c->notified_bytes;
    if (pushed > LIMIT_OUTPUT_BYTES && pushed > subscriptions_output_limit(c) && c->close_ms == 0) {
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

void conn_flush_and_end(struct node *n, struct conn *c)
{
    conn_flush(n, c);
    conn_end(n, c);
}

/* Returns true if log entries are probably being replicated. That takes several turns, and copying large values in each
 * of them would delay the commit. */
static bool entries_in_flight(const struct node *n)
{
    return n->log_done < n->log_seq || n->now_ms <= n->log_began_ms + ENTRY_MS;
}

/* Several turns may follow one poll of the sockets. They share one budget for beginning commands and copying large
 * values, because no other client is served between them. */
void doors_turn_begins(struct node *n, uint64_t poll_no)
{
    struct doors *d = n->doors;
    info_stats_sample(n);
    if (poll_no == 0 || poll_no != d->poll_no) {
        if (d->pause_until_ms == 0 && d->turn_bytes >= d->turn_max) {
            d->copied_ms = n->now_ms;
        }
        bool pause = n->now_ms < d->copied_ms + PAUSE_MS && entries_in_flight(n);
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
    subscriptions_release_held(n);
    while (!list_empty(&d->dirty)) {
        struct conn *c = CONTAINER_OF(d->dirty.next, struct conn, dirty);
        list_remove(&c->dirty);
        conn_flush(n, c);
    }
    client_memory_end_turn(n);
}
