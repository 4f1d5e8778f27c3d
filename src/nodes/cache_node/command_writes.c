/* Tells the home of a group's keys about the entries of the command engine (command_writes.h). Each declared key is
 * reported when its entry is proposed. One that is written through a line, or with write-back, is reported again when
 * the reply leaves. */
#include "nodes/cache_node/command_writes.h"

#include "nodes/cache_node/change_log.h"
#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/cache_node/machine/cache_sm_collections.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/mutant.h"

bool cache_commands_admit(struct node *n, struct node_group *g, slice_t declared)
{
    struct home *home = group_cache(g)->home;
    bool admitted = cache_here(n)->is_bft || (home != NULL && home_is_active(home));
    if (!admitted) {
        return false;
    }
    cache_propose_scan_order(n, g);
    for (struct reader r = reader_of(declared); home != NULL && reader_left(&r) > 0;) {
        reader_u8(&r);
        home_clock(home, n->now_ms);
        admitted &= home_settle(home, reader_bytes(&r));
    }
    return admitted;
}

void cache_commands_proposed(struct node *n, struct node_group *g, node_id_t from, slice_t keys, bool through_line,
                             bool again, uint64_t cause)
{
    struct home *home = group_cache(g)->home;
    if (home == NULL) {
        return;
    }
    home_clock(home, n->now_ms);
    group_cache(g)->cause = cause | CAUSE_DECLARED;
    for (struct reader r = reader_of(keys); reader_left(&r) > 0;) {
        slice_t key = reader_bytes(&r);
        if (through_line || n->opt.cache_back) {
            home_proposed(home, !through_line ? 0 : from != 0 ? from : n->opt.self, key, again);
        }
        if (!n->opt.cache_back) {
            (through_line ? home_delay_reads : home_declared)(home, key, g->ticket_proposed);
        }
    }
    group_cache(g)->cause = 0;
}

void cache_commands_begin(struct node_group *g, const struct applied_op *e)
{
    group_cache(g)->applying = e;
    cache_sm_begin(cache_machine(g), e->index, e->time_ms);
}

void cache_discard_released(struct node *n, struct node_group *g)
{
    replaced_values_collect(n, g);
    node_discard(n, cache_cleared_free, cache_sm_take_cleared(cache_machine(g)));
    node_discard(n, cache_large_free, cache_sm_take_released_larges(cache_machine(g)));
    node_discard(n, cache_collections_free, cache_sm_take_released_collections(cache_machine(g)));
}

void cache_commands_end(struct node *n, struct node_group *g)
{
    cache_sm_end(cache_machine(g));
    group_cache(g)->applying = NULL;
    cache_discard_released(n, g);
}

struct line_grant line_grant_read(struct reader *r)
{
    struct line_grant grant = {.owned = reader_u8(r) == 1};
    grant.epoch = reader_u64(r);
    grant.seq = reader_u64(r);
    return grant;
}

void cache_commands_release(struct group_cache *q, struct cache_held *take_h)
{
    struct cache_held *h = take_h;
    struct node_group *g = cache_group_of(q);
    bool replies = h->reply.len > 0;
    for (struct reader r = reader_of(buf_slice(&h->keys)); reader_left(&r) > 0;) {
        bool through_line = reader_u8(&r) != 0;
        uint64_t seq = 0;
        bool owned = home_owned(q->home, through_line && replies ? h->writer : 0, reader_bytes(&r), h->ticket, &seq);
        if (through_line) {
            buf_put_u8(&h->reply, owned && !h->repeated);
            buf_put_u64(&h->reply, g->term);
            buf_put_u64(&h->reply, seq);
        }
    }
    if (replies) {
        settled_reply(q->n, g, h->ticket, h->req, reply_result(buf_slice(&h->reply)));
    }
    cache_held_free(h);
}

static uint32_t count_keys(slice_t keys)
{
    uint32_t n = 0;
    for (struct reader r = reader_of(keys); reader_left(&r) > 0; n++) {
        reader_bytes(&r);
    }
    return n;
}

static void invalidate_other_writes(struct group_cache *q, const struct command_writes *w, struct cache_held *h)
{
    struct reader causes = reader_of(w->causes);
    uint64_t end = 0;
    for (struct reader r = reader_of(w->other_writes); reader_left(&r) > 0 && !MUTANT("ENGINE_UNDECLARED");) {
        if (w->other_writes.len - reader_left(&r) >= end) {
            end = reader_u64(&causes);
            q->cause = reader_u64(&causes);
        }
        if (home_is_listened(q->home)) {
            buf_put_u64(&h->causes, q->cause);
        }
        slice_t key = reader_bytes(&r);
        change_log_add(q, (struct key_change){.index = w->index, .cause = q->cause, .key = key});
        home_applied(q->home, key, w->index);
    }
    q->cause = 0;
}

static void hold_reply(struct node *n, struct group_cache *q, const struct command_writes *w)
{
    struct cache_held *h = xcalloc(1, sizeof *h);
    h->ticket = w->index;
    h->req = w->req;
    h->repeated = w->repeated;
    h->cleared = w->cleared;
    h->writer = cache_node_of_origin(n, w->req.origin & ~(uint64_t)1);
    buf_swap(&h->keys, w->declared);
    buf_swap(&h->reply, w->reply);
    buf_append_slice(&h->written, w->line_writes);
    buf_append_slice(&h->written, w->other_writes);
    buf_append_slice(&h->written, buf_slice(&q->changed_streams));
    h->n_others = count_keys(w->other_writes) + count_keys(buf_slice(&q->changed_streams));
    buf_fini(&q->changed_streams);
    h->n_written = count_keys(w->line_writes) + h->n_others;
    list_push_back(&q->held, &h->link);
    home_clock(q->home, n->now_ms);
    if (w->cleared) {
        q->absence_changed = w->index;
        q->cause = w->clear_cause | CAUSE_FLUSH;
        home_applied_all(q->home, w->cleared, w->index);
        q->cause = 0;
        change_log_add(q, (struct key_change){.index = w->index, .flushed = w->cleared});
    }
    for (struct reader r = reader_of(w->line_writes); q->changes != NULL && reader_left(&r) > 0;) {
        change_log_add(q, (struct key_change){.index = w->index, .key = reader_bytes(&r)});
    }
    /* A line's write is reported even if it changed nothing, because only the newest entry may grant ownership. */
    for (struct reader r = reader_of(buf_slice(&h->keys)); reader_left(&r) > 0;) {
        bool through_line = reader_u8(&r) != 0;
        slice_t key = reader_bytes(&r);
        if (through_line) {
            home_applied(q->home, key, w->index);
        }
    }
    invalidate_other_writes(q, w, h);
    home_entry_applied(q->home, w->index);
    home_close(q->home, w->index);
}

void cache_commands_applied(struct node *n, struct node_group *g, const struct command_writes *w)
{
    if (group_cache(g)->home != NULL) {
        hold_reply(n, group_cache(g), w);
    } else if (cache_here(n)->is_bft) {
        /* No node caches keys, and each replies to its own clients. Those that wait for a lease to fill are woken. */
        for (struct reader r = reader_of(w->other_writes); doors_cache_waits(n) && reader_left(&r) > 0;) {
            doors_cache_gone(n, reader_bytes(&r));
        }
        if (w->cleared && doors_cache_waits(n)) {
            doors_cache_lost(n, g->id);
        }
        if (w->reply->len > 0 && (w->req.origin & ~(uint64_t)1) == n->origin) {
            group_send_result(n, g, w->req, buf_slice(w->reply));
        }
    }
}

void cache_key_changed(struct node *n, struct node_group *g, slice_t key, uint64_t index)
{
    struct home *h = group_cache(g)->home;
    group_cache(g)->absence_changed = index;
    settled_raise_barrier(g, index);
    if (h != NULL) {
        home_clock(h, n->now_ms);
        home_applied(h, key, index);
        change_log_add(group_cache(g), (struct key_change){.index = index, .key = key});
        buf_put_bytes(&group_cache(g)->changed_streams, key);
    }
}

void cache_entry_applied(struct node_group *g, uint64_t index)
{
    struct group_cache *q = group_cache(g);
    if (q == NULL || q->changed_streams.len == 0) {
        return;
    }
    hold_reply(q->n, q,
               &(struct command_writes){.index = index, .declared = &(struct buf){0}, .reply = &(struct buf){0}});
}
