/* Applies DEL, FLUSHALL and EXPIRE of streams to the topic directory (docs/internals/queue.md, "Streams without the
 * engine"). Whether a stream exists as a key is decided by the group that has its partition (queue_keys.c). */
#include "nodes/queue_node/machine/topics_internal.h"

#include "nodes/legacy/replay/topics_keys.h"
#include "utils/hash.h"

#include <stdlib.h>

static const uint64_t LONGEST_MS = 1ull << 60;

static struct topic *stream_get(const struct topics *t, uint64_t id)
{
    struct topic *x = topic_get(t, id);
    return x != NULL && x->config.stream && !t->streams_frozen ? x : NULL;
}

bool topics_first_stream(const struct topics *t, uint32_t *group)
{
    for (const struct list *it = t->all.next; t->n_streams > 0; it = it->next) {
        const struct topic *x = CONTAINER_OF(it, struct topic, all);
        if (x->config.stream) {
            *group = x->groups[0];
            return true;
        }
    }
    return false;
}

void topics_forget_streams(struct topics *t, uint32_t group, uint32_t max)
{
    list_each_safe (it, &t->all) {
        struct topic *x = CONTAINER_OF(it, struct topic, all);
        if (max > 0 && x->config.stream && x->groups[0] == group) {
            t->digest = hash_u64(t->digest ^ x->id);
            topic_delete(t, x);
            topic_drop(t, x);
            max--;
        }
    }
}

void topic_op_end(struct topics *t, struct reader *r, struct buf *reply)
{
    uint32_t n = 0;
    size_t at = reply->len;
    if (reader_left(r) % sizeof(uint64_t) != 0) {
        r->ok = false;
    }
    buf_put_u32(reply, 0);
    while (r->ok && reader_left(r) > 0) {
        uint64_t id = reader_u64(r);
        struct topic *x = stream_get(t, id);
        if (x != NULL) {
            topic_end(t, x);
            buf_put_u64(reply, id);
            n++;
        }
    }
    le32_put(reply->ptr + at, n);
}

/* Without an end it lives for ever: longer than any. */
static bool allowed(const struct topic *x, const struct topic_expire *e, uint64_t end_ms)
{
    bool has = x->end_ms != 0, later = has && end_ms > x->end_ms, sooner = !has || end_ms < x->end_ms;
    return !((e->flags & EXPIRE_NX && has) || (e->flags & (EXPIRE_XX | EXPIRE_NEVER) && !has) ||
             (e->flags & EXPIRE_GT && !later) || (e->flags & EXPIRE_LT && !sooner));
}

void topic_op_expire(struct topics *t, struct reader *r, struct buf *reply)
{
    struct topic_expire e = {.topic = reader_u64(r)};
    e.flags = reader_u8(r);
    e.left_ms = reader_u64(r);
    e.unix_ms = reader_u64(r);
    struct topic *x = reader_done(r) ? stream_get(t, e.topic) : NULL;
    uint64_t end_ms = t->time_ms + t->downtime_ms + (e.left_ms < LONGEST_MS ? e.left_ms : LONGEST_MS);
    if (x == NULL) {
        buf_put_u8(reply, EXPIRE_NONE);
    } else if (!allowed(x, &e, end_ms)) {
        buf_put_u8(reply, EXPIRE_REFUSED);
    } else if (e.left_ms == 0 && !(e.flags & EXPIRE_NEVER)) {
        topic_end(t, x);
        buf_put_u8(reply, EXPIRE_GONE);
    } else {
        topic_changes(t, x);
        stream_ends_at(t, x, e.flags & EXPIRE_NEVER ? 0 : end_ms, e.unix_ms);
        buf_put_u8(reply, EXPIRE_SET);
    }
}

/* Into the group that it is in, where its partition stays. What is in the way goes. */
static enum topic_code rename_to(struct topics *t, struct topic *x, slice_t name, bool only_new, uint64_t *instead)
{
    struct topic *other = topic_named_in(t, name);
    uint32_t group;
    topic_place(t->opt.spread, name, 1, t->opt.count, &group);
    if (other != NULL && (!other->config.stream || (only_new && other->id != *instead))) {
        return TOPIC_EXISTS;
    }
    if (group + t->opt.first != x->groups[0]) {
        return TOPIC_BAD_CHANGE;
    }
    *instead = 0;
    if (other == x) {
        return TOPIC_DONE; /* as in Redis */
    }
    if (other != NULL) {
        *instead = other->id;
        topic_end(t, other);
    }
    while (!list_empty(&x->consumer_groups)) { /* they know it by its id */
        consumer_group_free(t, CONTAINER_OF(x->consumer_groups.next, struct consumer_group, of_topic));
    }
    topic_changes(t, x);
    map_remove(&t->by_id, &x->by_id);
    map_remove(&t->by_name, &x->by_name);
    x->id = topic_renamed(x->id);
    x->version = t->index;
    map_insert(&t->by_id, &x->by_id, hash_u64(x->id));
    topic_set_name(t, x, name);
    topic_notify_groups(t, x);
    return TOPIC_DONE;
}

void topic_op_rename(struct topics *t, struct reader *r, struct buf *reply, size_t at)
{
    struct topic *x = stream_get(t, reader_u64(r));
    bool only_new = reader_u8(r) != 0;
    uint64_t instead = reader_u64(r);
    slice_t name = reader_bytes(r);
    bool sane = reader_done(r) && name.len > 0 && name.len <= LIMIT_KEY_BYTES;
    enum topic_code code = x == NULL || !sane ? TOPIC_UNKNOWN : rename_to(t, x, name, only_new, &instead);
    if (code != TOPIC_DONE) {
        topic_refuse(reply, at, code);
        return;
    }
    struct topic_row row = topic_row_of(x);
    buf_put_u64(reply, instead);
    topic_put_row(reply, &row);
}

static int by_end(const void *a, const void *b)
{
    const struct topic *x = *(struct topic *const *)a, *y = *(struct topic *const *)b;
    return x->end_ms != y->end_ms ? (x->end_ms < y->end_ms ? -1 : 1) : topic_root(x->id) < topic_root(y->id) ? -1 : 1;
}

/* The order of timers of one instant is nothing that a restored table knows. */
void streams_expire(struct topics *t, uint32_t max)
{
    struct list due;
    struct buf all = {0}; /* struct topic * */
    list_init(&due);
    for (uint64_t at;
         all.len / sizeof(struct topic *) < max && (at = wheel_next_ms(&t->ends)) <= t->time_ms + t->downtime_ms;) {
        wheel_advance(&t->ends, at, &due);
        while (!list_empty(&due)) {
            struct topic *x = CONTAINER_OF(due.next, struct topic, end.link);
            list_remove(due.next);
            buf_append(&all, &x, sizeof x);
        }
    }
    size_t n = all.len / sizeof(struct topic *);
    struct topic **gone = (struct topic **)(void *)all.ptr;
    if (n > 1) {
        qsort(gone, n, sizeof *gone, by_end);
    }
    for (size_t i = 0; i < n; i++) {
        if (i < max) {
            topic_end(t, gone[i]);
        } else {
            wheel_set(&t->ends, &gone[i]->end, gone[i]->end_ms);
        }
    }
    buf_fini(&all);
}

bool topics_expiry(const struct topics *t, uint64_t topic, uint64_t now_ms, uint64_t *left_ms, uint64_t *unix_ms)
{
    const struct topic *x = topic_get(t, topic);
    if (x == NULL || x->end_ms == 0) {
        return false;
    }
    now_ms += t->downtime_ms;
    *left_ms = x->end_ms > now_ms ? x->end_ms - now_ms : 0;
    *unix_ms = x->end_unix_ms;
    return true;
}
