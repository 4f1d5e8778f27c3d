/* Those who wait at this node for a right to fill: one caller of all nodes may fill a key that is missing (docs/internals/cache.md, "Filling a miss").
 *
 * Who asks at this node for one key stands together (struct right_wait). A round reads the key as GET does; when it is absent one LEASE entry asks memory for the
 * right, for all who stood there when the round began. Those who may wait are parked while this node's line says that the key is absent: whatever writes to
 * the key, or gives the right up, invalidates the line first, and that begins the next round, as does the end of the right's time.
 *
 * Not here: words and options (cmd_cache_lease.c), answers (fill_right_reply.c), who gets a right (cache_sm_fill.c).
 * L1: a right that was given goes to one caller who is still there, else it is given up. L2: who came during a round is served by the next. L3: nothing is asked
 * of the cacher while it is calling: rounds go on in right_timers. */
#include "nodes/cache_node/doors/fill_right.h"
#include "nodes/cache_node/doors/gateway_tracking.h"

#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/doors.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdlib.h>

enum { LOOK_MS = 1000 }; /* whether the line is still here, which goes without a word when there is no room */
enum { POLL_MS = 20 };   /* Without a line whose invalidation would wake the callers, the key is read this often. */

static bool wait_is(const struct map_node *n, const void *key)
{
    return slice_eq(right_key(CONTAINER_OF(n, struct right_wait, by_key)), *(const slice_t *)key);
}

static struct right_wait *wait_find(struct node *n, slice_t key)
{
    struct cache_doors *d = cache_doors(n);
    struct map_node *m = d->rights_by_key.count > 0 ? map_find(&d->rights_by_key, hash_bytes(n->hash_key, key), &key, wait_is) : NULL;
    return m != NULL ? CONTAINER_OF(m, struct right_wait, by_key) : NULL;
}

static struct right_wait *wait_make(struct node *n, slice_t key)
{
    struct cache_doors *d = cache_doors(n);
    struct right_wait *w = wait_find(n, key);
    if (w == NULL) {
        w = xcalloc(1, sizeof *w + key.len);
        w->group = cache_group(n, key);
        w->key_len = (uint32_t)key.len;
        memcpy(w->key, key.ptr, key.len);
        list_init(&w->callers);
        list_push_back(&d->rights, &w->all);
        map_insert(&d->rights_by_key, &w->by_key, hash_bytes(n->hash_key, key));
    }
    return w;
}

static void wait_free(struct cache_doors *d, struct right_wait *w)
{
    parked_calls_free(&w->callers);
    map_remove(&d->rights_by_key, &w->by_key);
    list_remove(&w->all);
    free(w);
}

void right_init(struct cache_doors *d)
{
    map_init(&d->rights_by_key);
    list_init(&d->rights);
    d->right_next_ms = UINT64_MAX;
}

void right_fini(struct cache_doors *d)
{
    list_each_safe(it, &d->rights) {
        wait_free(d, CONTAINER_OF(it, struct right_wait, all));
    }
    map_fini(&d->rights_by_key);
}

static void wake_at(struct node *n, uint64_t at_ms)
{
    struct cache_doors *d = cache_doors(n);
    d->right_next_ms = at_ms < d->right_next_ms ? at_ms : d->right_next_ms;
    doors_wake(n, at_ms);
}

static void set_due(struct node *n, struct right_wait *w, enum right_state s)
{
    w->state = s;
    wake_at(n, n->now_ms); /* L3 */
}

static void round_begin(struct node *n, struct right_wait *w)
{
    list_each(it, &w->callers) {
        CONTAINER_OF(it, struct right_caller, call.link)->fresh = false;
    }
    if (list_empty(&w->callers)) {
        wait_free(cache_doors(n), w);
        return;
    }
    w->skips_line = n->link_health.avoids_copies && !w->needs_line && !n->opt.cache_back &&
                    !cache_here(n)->lacks_copies;
    w->gone = w->only_polls = w->needs_line = false;
    w->state = RIGHT_READING;
    cache_read(n, right_key(w), w);
}

/* After what was asked is answered: whoever is left waits for the end of the right, or for another round. */
static void round_end(struct node *n, struct right_wait *w, uint64_t left_ms, bool again)
{
    list_each(it, &w->callers) {
        again |= CONTAINER_OF(it, struct right_caller, call.link)->fresh;
    }
    if (again || w->gone || list_empty(&w->callers)) {
        set_due(n, w, RIGHT_DUE);
        return;
    }
    w->state = RIGHT_PARKED;
    w->held_ms = n->now_ms + left_ms;
    w->look_ms = n->now_ms + LOOK_MS;
    w->poll_ms = n->opt.is_gateway || w->skips_line ? n->now_ms + POLL_MS : UINT64_MAX;
    wake_at(n, n->now_ms);
}

void right_read(struct node *n, struct right_wait *w, slice_t reply)
{
    syn_assert(w->state == RIGHT_READING);
    if (reply.len > 0 && reply.ptr[0] == '_') {
        list_each(it, &w->callers) {
            w->only_polls &= !CONTAINER_OF(it, struct right_caller, call.link)->fresh;
        }
        w->poll_ms = n->now_ms + POLL_MS;
        set_due(n, w, w->only_polls ? RIGHT_PARKED : RIGHT_ABSENT);
        return;
    }
    if (reply.len > 0 && reply.ptr[0] == '-') {
        right_answer_round(n, w, reply);
    } else if (w->skips_line) {
        w->needs_line = true;
    } else {
        struct buf b = {0};
        right_put_hit(n, &b, w->group, right_key(w), reply);
        right_answer_hit(n, w, buf_slice(&b));
        buf_fini(&b);
    }
    set_due(n, w, RIGHT_DUE);
}

static void on_held(struct node *n, struct right_wait *w, const struct right_held *h)
{
    bool again = false;
    list_each_safe(it, &w->callers) {
        struct right_caller *l = CONTAINER_OF(it, struct right_caller, call.link);
        if (l->fresh || (h->has_stale && h->age_ms <= l->stale_ms && !doors_take_room(n, 1 + h->value.len, &w->awaited_bytes))) {
            again = true;
        } else if (h->has_stale && h->age_ms <= l->stale_ms) {
            right_answer_stale(n, l, h);
        } else if (l->until_ms == 0) {
            right_answer_wait(n, l, h->left_ms);
        }
    }
    round_end(n, w, h->left_ms, again);
}

/* L1. Those who would take a stale copy are asked for anew: an answer that gives the right has none. */
static void on_given(struct node *n, struct right_wait *w, uint64_t token, uint64_t left_ms)
{
    bool given = false, again = false;
    list_each_safe(it, &w->callers) {
        struct right_caller *l = CONTAINER_OF(it, struct right_caller, call.link);
        if (!given) {
            right_answer_fill(n, l, token, left_ms);
            given = true;
        } else if (l->stale_ms > 0) {
            again = true;
        } else if (l->until_ms == 0 && !l->fresh) {
            right_answer_wait(n, l, left_ms);
        }
    }
    if (!given) {
        right_abandon(n, right_key(w), token);
    }
    round_end(n, w, left_ms, again);
}

static void right_failed(struct node *n, struct right_wait *w, struct reply a)
{
    right_answer_round(n, w, a.bytes);
    set_due(n, w, RIGHT_DUE);
}

static void done_right(struct node *n, struct request *r, struct reply answer)
{
    struct right_wait *w = (struct right_wait *)(uintptr_t)r->arg;
    syn_assert(w->state == RIGHT_ASKING);
    metrics_request(&n->metrics, r->metric, r->operation, answer.kind == REPLY_RESULT ? SLICE_LIT("+OK\r\n") : answer.bytes, n->now_ms - r->began_ms);
    if (answer.kind != REPLY_RESULT) {
        right_failed(n, w, answer);
        return;
    }
    struct reader in = reader_of(answer.bytes);
    reader_u32(&in);
    slice_t said = reader_bytes(&in);
    struct reader a = reader_of(said);
    uint8_t kind = reader_u8(&a);
    uint64_t token = reader_u64(&a), left_ms = reader_u64(&a);
    struct right_held h = {.left_ms = left_ms};
    switch (a.ok ? kind : 0) {
    case CACHE_LEASE_HIT: set_due(n, w, RIGHT_DUE); return;
    case CACHE_LEASE_GIVEN: on_given(n, w, token, left_ms); return;
    case CACHE_LEASE_HELD:
        h.has_stale = reader_u8(&a) == 1;
        h.age_ms = reader_u64(&a);
        h.version = reader_u64(&a);
        h.value = reader_bytes(&a);
        on_held(n, w, &h);
        return;
    case CACHE_LEASE_ERROR: right_failed(n, w, reply_from_resp(said)); return;
    default: right_failed(n, w, reply_malformed());
    }
}

/* One of the round asks for the right; a last value is wanted as old as any of them takes it. */
static void round_ask(struct node *n, struct right_wait *w)
{
    uint64_t fill_ms = 0, stale_ms = 0;
    list_each(it, &w->callers) {
        const struct right_caller *l = CONTAINER_OF(it, struct right_caller, call.link);
        if (!l->fresh) {
            fill_ms = fill_ms == 0 ? l->fill_ms : fill_ms;
            stale_ms = l->stale_ms > stale_ms ? l->stale_ms : stale_ms;
        }
    }
    if (fill_ms == 0) {
        round_begin(n, w);
        return;
    }
    struct request *r = request_new(n, w->group, REQUEST_WRITE, false, done_right);
    r->metric = METRIC_REQUEST_WRITE;
    r->operation = METRIC_OPERATION_CACHE_READ;
    cache_put_request_head(n, r, CACHE_ENTRY_LEASE);
    r->arg = (uint64_t)(uintptr_t)w;
    cache_put_lease(&r->payload, right_key(w), fill_ms, stale_ms);
    w->state = RIGHT_ASKING;
    request_submit(n, r);
}

static bool line_says_absent(struct node *n, const struct right_wait *w)
{
    struct cache_item item;
    return !w->skips_line &&
           cacher_hit(cache_here(n)->cacher, cacher_place(cache_here(n)->cacher, w->group, right_key(w)), right_key(w), &item) && !item.exists;
}

static void parked_look(struct node *n, struct right_wait *w)
{
    bool looks = n->now_ms >= w->look_ms;
    w->look_ms = looks ? n->now_ms + LOOK_MS : w->look_ms;
    uint64_t next_ms = w->held_ms < w->look_ms ? w->held_ms : w->look_ms;
    list_each_safe(it, &w->callers) {
        struct right_caller *l = CONTAINER_OF(it, struct right_caller, call.link);
        if (n->now_ms >= l->until_ms) {
            right_answer_wait(n, l, w->held_ms > n->now_ms ? w->held_ms - n->now_ms : 0);
        } else {
            next_ms = l->until_ms < next_ms ? l->until_ms : next_ms;
        }
    }
    if (list_empty(&w->callers)) {
        wait_free(cache_doors(n), w);
    } else if (n->now_ms >= w->held_ms || (looks && !line_says_absent(n, w))) {
        round_begin(n, w);
    } else if (n->now_ms >= w->poll_ms) {
        w->only_polls = true;
        w->state = RIGHT_READING;
        cache_read(n, right_key(w), w);
    } else {
        wake_at(n, next_ms < w->poll_ms ? next_ms : w->poll_ms);
    }
}

void right_timers(struct node *n)
{
    struct cache_doors *d = cache_doors(n);
    if (n->now_ms < d->right_next_ms) {
        if (d->right_next_ms != UINT64_MAX) {
            doors_wake(n, d->right_next_ms);
        }
        return;
    }
    d->right_next_ms = UINT64_MAX;
    list_each_safe(it, &d->rights) {
        struct right_wait *w = CONTAINER_OF(it, struct right_wait, all);
        switch (w->state) {
        case RIGHT_DUE:
            if (w->awaited_bytes > 0 && !doors_have_room_for_reply(n, w->awaited_bytes >= n->doors->large_min)) {
                wake_at(n, n->now_ms + 1);
            } else {
                w->awaited_bytes = 0;
                round_begin(n, w);
            }
            break;
        case RIGHT_ABSENT: round_ask(n, w); break;
        case RIGHT_PARKED: parked_look(n, w); break;
        case RIGHT_READING:
        case RIGHT_ASKING: break;
        }
    }
}

static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why)
{
    struct right_caller *l = owner;
    (void)c, (void)slot;
    if (why == UNBLOCK_CLOSED) {
        parked_call_free(&l->call);
    } else if (why >= UNBLOCK_ERROR) {
        parked_call_reply(n, &l->call, UNBLOCKED_REPLY);
    } else {
        l->until_ms = n->now_ms;
    }
    wake_at(n, n->now_ms);
}

static void line_gone(struct node *n, struct right_wait *w)
{
    w->gone = true;
    if (w->state == RIGHT_PARKED) {
        set_due(n, w, RIGHT_DUE);
    }
}

void right_gone(struct node *n, slice_t key)
{
    struct right_wait *w = wait_find(n, key);
    if (w != NULL) {
        line_gone(n, w);
    }
}

void right_lost(struct node *n, uint32_t group)
{
    list_each(it, &cache_doors(n)->rights) {
        struct right_wait *w = CONTAINER_OF(it, struct right_wait, all);
        if (w->group == group) {
            line_gone(n, w);
        }
    }
}

bool doors_cache_waits(const struct node *n)
{
    return !list_empty(&cache_doors(n)->rights);
}

uint64_t right_waiters(const struct node *n)
{
    uint64_t count = 0;
    list_each(it, &cache_doors(n)->rights) {
        struct right_wait *w = CONTAINER_OF(it, struct right_wait, all);
        list_each(c, &w->callers) {
            count += w->state == RIGHT_PARKED;
        }
    }
    return count;
}

void right_join(struct call *c, const struct right_words *o)
{
    struct right_wait *w = wait_make(c->n, c->argv[1]);
    bool first = list_empty(&w->callers) && w->state == RIGHT_DUE;
    bool parks = w->state == RIGHT_PARKED && o->wait_ms > 0 && o->stale_ms == 0 && line_says_absent(c->n, w);
    static const struct parked_kind CALLER = {.size = sizeof(struct right_caller)};
    struct right_caller *l = call_park(c, &CALLER, &w->callers);
    if (o->wait_ms > 0) {
        call_may_block(c, BLOCKED_WAITING);
    }
    blocked_set_owner(c->n, c->conn, c->slot, end_wait, l);
    l->until_ms = o->wait_ms > 0 ? c->n->now_ms + o->wait_ms : 0;
    l->stale_ms = o->stale_ms;
    l->fill_ms = o->fill_ms;
    l->fresh = !parks;
    l->tracks = track_wants(c->conn);
    if (l->tracks && c->n->opt.is_gateway) {
        change_feed_want(c->n, w->group);
    }
    if (cache_conn(c->conn)->track_bcast) {
        track_unsent_read(c->n, c->conn, c->slot, &c->argv[1]);
    }
    if (first) {
        round_begin(c->n, w);
    } else if (parks) {
        wake_at(c->n, l->until_ms);
    } else if (w->state == RIGHT_PARKED) {
        set_due(c->n, w, RIGHT_DUE);
    }
}
