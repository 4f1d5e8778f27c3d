/* Implements a leader's log of changed keys (change_log.h). */
#include "nodes/cache_node/change_log.h"

#include "nodes/base_node/reads.h"
#include "utils/array.h"
#include "utils/limits.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum { HEARTBEAT_MS = 500, LINGER_MS = 10 * 1000, REPLY_BYTES_MAX = 1024 * 1024, WAITING_POLLS_MAX = 1024 };

struct logged_change {
    uint64_t index, cause;
    uint32_t flushed, filter_bit;
    uint32_t key_at, key_len; /* The key's place in change_log.keys. */
};

struct change_poll {
    node_id_t from;
    uint64_t req, after, due_ms;
    uint64_t scanned; /* No change after `after` and up to this entry passes the filter. */
    struct buf filter;
};

struct change_log {
    uint64_t floor; /* The log has all changes of the entries after this one. */
    size_t bytes_max;
    struct logged_change *changes;
    uint32_t n_changes, cap_changes;
    struct buf keys;
    struct change_poll *polls;
    uint32_t n_polls, cap_polls;
    uint64_t polled_ms;
    uint64_t due_ms, served; /* No poll is due before this time, unless a later entry than this is settled. */
};

/* Returns the memory that the changes take from this position on. */
static size_t bytes_from(const struct change_log *log, uint32_t at)
{
    return at < log->n_changes ? (log->n_changes - at) * sizeof *log->changes + log->keys.len - log->changes[at].key_at
                               : 0;
}

static void drop_older_half(struct change_log *log)
{
    uint32_t dropped = 0, key_bytes = 0;
    for (; bytes_from(log, dropped) > log->bytes_max / 2; dropped++) {
        key_bytes += log->changes[dropped].key_len;
        log->floor = log->changes[dropped].index;
    }
    buf_consume(&log->keys, key_bytes);
    log->n_changes -= dropped;
    for (uint32_t i = 0; i < log->n_changes; i++) {
        log->changes[i] = log->changes[i + dropped];
        log->changes[i].key_at -= key_bytes;
    }
}

void change_log_add(struct group_cache *q, struct key_change c)
{
    struct change_log *log = q->changes;
    if (log == NULL) {
        return;
    }
    *array_push(log->changes, log->n_changes, log->cap_changes) = (struct logged_change){
        c.index, c.cause, c.flushed, change_filter_bit(c.key), (uint32_t)log->keys.len, (uint32_t)c.key.len};
    buf_append_slice(&log->keys, c.key);
    if (bytes_from(log, 0) > log->bytes_max) {
        drop_older_half(log);
    }
}

static void remove_poll(struct change_log *log, uint32_t i)
{
    buf_fini(&log->polls[i].filter);
    log->polls[i] = log->polls[--log->n_polls];
}

void change_log_close(struct group_cache *q)
{
    struct change_log *log = q->changes;
    if (log == NULL) {
        return;
    }
    while (log->n_polls > 0) {
        remove_poll(log, 0);
    }
    free(log->polls);
    free(log->changes);
    buf_fini(&log->keys);
    free(log);
    q->changes = NULL;
    cache_here(q->n)->n_change_logs--;
}

void change_log_open(struct node *n, struct node_group *g)
{
    struct group_cache *q = group_cache(g);
    if (q->changes == NULL && q->home != NULL) {
        q->changes = xcalloc(1, sizeof *q->changes);
        q->changes->floor = g->applied;
        q->changes->polled_ms = n->now_ms;
        q->changes->bytes_max = LIMIT_CHANGE_LOG_BYTES / n->opt.groups;
        buf_reserve(&q->changes->keys, 1);
        cache_here(n)->n_change_logs++;
    }
}

enum query_result change_log_poll(struct node *n, struct node_group *g, const struct pending_read *rd)
{
    struct reader r = reader_of(slice_of(rd->query.ptr + 2, rd->query.len - 2));
    uint64_t after = reader_u64(&r);
    bool may_wait = reader_u8(&r) != 0;
    slice_t filter = reader_bytes(&r);
    if (!reader_done(&r) || filter.len == 0 || filter.len > CHANGE_FILTER_BYTES || !id_is_gateway(rd->from)) {
        return QUERY_UNKNOWN;
    }
    change_log_open(n, g);
    struct change_log *log = group_cache(g)->changes;
    if (log == NULL) {
        reads_retry_later(n, rd);
        return QUERY_LATER;
    }
    for (uint32_t i = log->n_polls; i-- > 0;) {
        if (log->polls[i].from == rd->from && log->polls[i].req > rd->req) {
            return QUERY_LATER; /* The lease has confirmed its successor while this poll waited for a round. */
        }
        if (log->polls[i].from == rd->from) {
            remove_poll(log, i);
        }
    }
    struct change_poll poll = {.from = rd->from, .req = rd->req, .after = after, .scanned = after};
    poll.due_ms = may_wait && log->n_polls < WAITING_POLLS_MAX ? n->now_ms + HEARTBEAT_MS : 0;
    buf_append_slice(&poll.filter, filter);
    *array_push(log->polls, log->n_polls, log->cap_polls) = poll;
    log->polled_ms = log->due_ms = n->now_ms;
    return QUERY_LATER;
}

/* Returns the position of the first change by an entry after `index`. */
static uint32_t first_after(const struct change_log *log, uint64_t index)
{
    uint32_t low = 0;
    for (uint32_t high = log->n_changes; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        if (log->changes[middle].index <= index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Appends the poll's new changes until they exceed REPLY_BYTES_MAX, and returns their number. */
static uint32_t collect(const struct change_log *log, const struct change_poll *poll, struct buf *out)
{
    uint32_t count = 0, end = first_after(log, log->served);
    for (uint32_t i = first_after(log, poll->scanned); i < end && out->len <= REPLY_BYTES_MAX; i++) {
        const struct logged_change *c = &log->changes[i];
        if (c->flushed != 0 || poll->filter.ptr[c->filter_bit / 8 % poll->filter.len] >> c->filter_bit % 8 & 1) {
            buf_put_u64(out, c->index);
            buf_put_u64(out, c->cause);
            buf_put_u32(out, c->flushed);
            buf_put_bytes(out, slice_of(log->keys.ptr + c->key_at, c->key_len));
            count++;
        }
    }
    return count;
}

/* Returns false if the poll goes on waiting. */
static bool answer(struct node *n, const struct change_log *log, struct change_poll *poll)
{
    struct buf changes = {0}, reply = {0};
    uint32_t count = collect(log, poll, &changes);
    bool has_gap = poll->scanned < log->floor && !MUTANT("TRACKING_GAP"), fits = changes.len <= REPLY_BYTES_MAX;
    /* The gateway may replace this poll, so the position that it knows must stay well within the log. */
    bool lags = bytes_from(log, first_after(log, poll->after)) > log->bytes_max / 8;
    if (count == 0 && !has_gap && !lags && n->now_ms < poll->due_ms) {
        poll->scanned = log->served;
        return false;
    }
    buf_put_u64(&reply, !fits ? log->served : has_gap ? log->floor : poll->after);
    buf_put_u64(&reply, log->served);
    buf_put_u32(&reply, fits ? count : 0);
    buf_append_slice(&reply, fits ? buf_slice(&changes) : SLICE_NONE);
    reads_answer(n, poll->req, poll->from, reply_result(buf_slice(&reply)));
    buf_fini(&changes);
    buf_fini(&reply);
    return true;
}

/* Only settled changes are reported, so that a notified client cannot read the old value from a member's cache. */
static void serve(struct node *n, const struct node_group *g, struct change_log *log)
{
    uint64_t settled = g->settled.index < g->applied ? g->settled.index : g->applied;
    if (n->now_ms < log->due_ms && settled <= log->served) {
        return;
    }
    log->served = settled > log->floor ? settled : log->floor;
    log->due_ms = UINT64_MAX;
    for (uint32_t i = log->n_polls; i-- > 0;) {
        if (answer(n, log, &log->polls[i])) {
            remove_poll(log, i);
        } else if (log->polls[i].due_ms < log->due_ms) {
            log->due_ms = log->polls[i].due_ms;
        }
    }
}

void change_logs_serve(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups && cache_here(n)->n_change_logs > 0; i++) {
        struct group_cache *q = group_cache(&n->groups[i]);
        if (q->changes != NULL && q->changes->n_polls > 0) {
            serve(n, &n->groups[i], q->changes);
        } else if (q->changes != NULL && n->now_ms - q->changes->polled_ms > LINGER_MS) {
            change_log_close(q);
        }
    }
}
