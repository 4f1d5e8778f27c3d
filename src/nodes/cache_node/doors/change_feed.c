/* Polls the leaders' change logs for a gateway's tracking clients (gateway_tracking.h). Each poll carries its position
 * and its filter, so it can be resent to any leader over any link. */
#include "nodes/cache_node/doors/gateway_tracking.h"

#include "nodes/access/freshness.h"
#include "utils/alloc.h"
#include "utils/errors.h"
#include "utils/mutant.h"

enum {
    SILENCE_MS = 2500, /* Together with the delay in track_delay.c, this must stay below the 4 s of promises.md. */
    POLL_INTERVAL_MS = 5,
    RETRY_MS = 100,
    LINGER_MS = 10 * 1000,
    FILTER_BYTES_PER_KEY = 16,
};

struct polled_group {
    bool is_running;
    int64_t keys;             /* The number of its keys that are tracked. */
    uint32_t databases;       /* A bit for each database from which a client may have copies. */
    uint64_t wanted_until_ms; /* It is polled until then even without any. */
    uint64_t checked;         /* The reads from before the last poll began have been checked up to this entry. */
    uint64_t unchecked;       /* The lowest index of the later reads. Both are UINT64_MAX if there are no reads. */
    uint64_t broadcast;       /* BCAST clients have been notified up to this entry. It is 0 after a gap. */
    uint64_t confirmed_ms;    /* All writes that were acknowledged before this time have been handled. */
    uint64_t poll;            /* The request in flight, or 0. */
    bool poll_waits, poll_is_unfiltered;
    uint64_t next_poll_ms, retry_ms;
    /* The newest round that a client waits for, that the poll in flight covers, and that has finished. */
    uint64_t wanted_round, poll_round, finished_round;
};

struct change_feed {
    bool listens;
    uint64_t round; /* The number of calls of change_feed_request_round(). */
    uint8_t filter[CHANGE_FILTER_BYTES];
    int32_t keys_of_bit[CHANGE_FILTER_BITS];
    struct polled_group groups[];
};

static struct change_feed *feed_of(const struct node *n)
{
    struct cache_doors *d = cache_doors(n);
    if (d->feed == NULL) {
        d->feed = xcalloc(1, sizeof *d->feed + n->opt.groups * sizeof d->feed->groups[0]);
    }
    return d->feed;
}

/* Forgets the group's position and its poll. */
static void reset(struct node *n, struct polled_group *p, bool is_running)
{
    request_drop(n, p->poll);
    p->is_running = is_running;
    p->poll = p->broadcast = 0;
    p->checked = p->unchecked = UINT64_MAX;
    p->confirmed_ms = n->now_ms;
    p->finished_round = p->wanted_round;
    p->databases = 0;
}

static struct polled_group *start(struct node *n, uint32_t group)
{
    struct polled_group *p = &feed_of(n)->groups[group];
    if (!p->is_running) {
        reset(n, p, true);
    }
    return p;
}

static void give_up(struct node *n, uint32_t group)
{
    reset(n, &feed_of(n)->groups[group], true);
    track_drop_older(n, group, UINT32_MAX, UINT64_MAX);
    doors_cache_told(n, SLICE_NONE, true, 0);
}

static void apply_changes(struct node *n, uint32_t group, struct reader *r)
{
    struct polled_group *p = &feed_of(n)->groups[group];
    uint64_t from = reader_u64(r), to = reader_u64(r), flushed_at = 0;
    uint32_t flushed = 0, count = reader_u32(r);
    /* Without current access rules, it is unknown which names a client may see. */
    bool names_keys = p->broadcast != 0 && from <= p->broadcast && (count == 0 || freshness_use(n));
    if (from > p->checked) {
        track_drop_older(n, group, UINT32_MAX, from);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct key_change c = {.index = reader_u64(r)};
        c.cause = reader_u64(r);
        c.flushed = reader_u32(r);
        c.key = reader_bytes(r);
        if (c.flushed != 0) {
            flushed |= c.flushed;
            flushed_at = c.index;
            continue;
        }
        track_key_changed(n, &c, NULL);
        if (names_keys && c.index > p->broadcast) {
            cache_here(n)->cause = c.cause;
            doors_cache_told(n, c.key, false, 0);
            cache_here(n)->cause = 0;
        }
    }
    if (flushed != 0) {
        track_drop_older(n, group, flushed, flushed_at);
    }
    bool needs_null = !names_keys || flushed_at > p->broadcast;
    p->checked = to;
    p->broadcast = feed_of(n)->listens && p->poll_is_unfiltered ? to : 0;
    if (needs_null) {
        doors_cache_told(n, SLICE_NONE, true, 0);
    }
}

static void on_reply(struct node *n, struct request *r, struct reply a)
{
    struct polled_group *p = &feed_of(n)->groups[r->group];
    struct reader in = reader_of(a.bytes);
    p->poll = 0;
    if (a.kind == REPLY_RESULT) {
        p->confirmed_ms = r->began_ms;
        p->finished_round = p->poll_round;
        apply_changes(n, r->group, &in);
        track_release_replies(n);
        return;
    }
    p->next_poll_ms = p->retry_ms = n->now_ms + RETRY_MS;
}

/* Appends the filter of the tracked keys, folded to a size that suits their number. */
static void put_filter(const struct node *n, struct buf *out)
{
    uint8_t filter[CHANGE_FILTER_BYTES];
    size_t bytes = sizeof filter;
    memcpy(filter, feed_of(n)->filter, bytes);
    while (bytes / 2 > cache_doors(n)->tracked.count * FILTER_BYTES_PER_KEY) {
        bytes /= 2;
        for (size_t i = 0; i < bytes; i++) {
            filter[i] |= filter[bytes + i];
        }
    }
    buf_put_bytes(out, feed_of(n)->listens ? SLICE_LIT("\xff") : slice_of(filter, bytes));
}

/* A poll that waits at the leader is replaced when it lacks a key. Its successor does not wait and is never replaced,
 * so a stream of new keys cannot keep the replies from arriving. */
static void poll_if_due(struct node *n, uint32_t group)
{
    struct polled_group *p = start(n, group);
    bool is_awaited = p->wanted_round > p->finished_round;
    uint64_t due_ms = is_awaited ? p->retry_ms : p->next_poll_ms;
    bool is_urgent = is_awaited || p->unchecked != UINT64_MAX || (feed_of(n)->listens && p->broadcast == 0);
    if ((p->poll != 0 && !(p->poll_waits && is_urgent)) || n->stopping) {
        return;
    }
    if (n->now_ms < due_ms) {
        doors_wake(n, due_ms);
        return;
    }
    request_drop(n, p->poll);
    struct request *r = request_new(n, group, REQUEST_READ, true, on_reply);
    r->wait_ms = WAIT_FOREVER; /* SILENCE_MS takes the place of a timeout. */
    p->poll = r->seq;
    p->poll_round = p->wanted_round;
    p->poll_waits = !is_urgent;
    p->poll_is_unfiltered = feed_of(n)->listens;
    p->next_poll_ms = n->now_ms + POLL_INTERVAL_MS;
    p->checked = p->unchecked < p->checked && !MUTANT("TRACKING_REWIND") ? p->unchecked : p->checked;
    p->unchecked = UINT64_MAX;
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, CACHE_QUERY_CHANGES);
    buf_put_u64(&r->payload, p->checked);
    buf_put_u8(&r->payload, p->poll_waits);
    put_filter(n, &r->payload);
    request_submit(n, r);
}

void change_feed_want(struct node *n, uint32_t group)
{
    if (node_group_serves(n, group, SERVICE_CACHE)) {
        start(n, group)->wanted_until_ms = n->now_ms + LINGER_MS;
        poll_if_due(n, group);
    }
}

void change_feed_count_key(struct node *n, uint32_t group, slice_t key, int sign)
{
    struct change_feed *f = feed_of(n);
    uint32_t bit = change_filter_bit(key);
    f->groups[group].keys += sign;
    f->keys_of_bit[bit] += sign;
    f->filter[bit / 8] &= (uint8_t) ~(1u << bit % 8);
    f->filter[bit / 8] |= (uint8_t)((f->keys_of_bit[bit] > 0) << bit % 8);
}

void change_feed_rewind(struct node *n, uint32_t group, uint32_t database, uint64_t index)
{
    struct polled_group *p = start(n, group);
    p->databases |= 1u << database;
    p->unchecked = index < p->unchecked ? index : p->unchecked;
}

uint64_t change_feed_request_round(struct node *n, uint32_t databases, bool is_bcast)
{
    struct change_feed *f = feed_of(n);
    f->round++;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct polled_group *p = &f->groups[i];
        if (p->is_running && (is_bcast || (p->databases & databases && p->keys > 0))) {
            p->wanted_round = f->round;
        }
    }
    return f->round;
}

bool change_feed_finish_round(struct node *n, uint32_t databases, bool is_bcast, uint64_t round, bool gives_up)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct polled_group *p = &feed_of(n)->groups[i];
        if ((is_bcast || p->databases & databases) && p->finished_round < round &&
            p->finished_round < p->wanted_round) {
            if (!gives_up) {
                return false;
            }
            give_up(n, i);
        }
    }
    return true;
}

void change_feed_listen(struct node *n, bool on)
{
    feed_of(n)->listens = on;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        feed_of(n)->groups[i].broadcast = 0;
    }
}

bool change_feed_hears(const struct node *n)
{
    struct group_span groups = node_groups_of(n, SERVICE_CACHE);
    bool hears = true;
    for (uint32_t i = groups.first; hears && i < groups.first + groups.count; i++) {
        hears = feed_of(n)->groups[i].broadcast != 0;
    }
    return hears;
}

void change_feed_turn(struct node *n)
{
    struct change_feed *f = cache_doors(n)->feed;
    struct group_span groups = f != NULL ? node_groups_of(n, SERVICE_CACHE) : (struct group_span){0};
    for (uint32_t i = groups.first; f != NULL && i < groups.first + groups.count; i++) {
        struct polled_group *p = &f->groups[i];
        if (f->listens || p->keys > 0 || n->now_ms < p->wanted_until_ms) {
            if (n->now_ms >= start(n, i)->confirmed_ms + SILENCE_MS && !MUTANT("TRACKING_SILENCE")) {
                give_up(n, i);
            }
            poll_if_due(n, i);
        } else if (p->is_running) {
            reset(n, p, false);
        }
    }
}
