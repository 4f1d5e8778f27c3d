/* Writes and reads the topic directory in one piece, as the head of a snapshot holds it at cluster version 1. */
#include "nodes/queue_node/machine/topics_internal.h"

#include "nodes/legacy/replay/snapshots/v1.h"
#include "nodes/state_machine/snapshot_records.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { SAVE_VERSION = 2, KIND_ORIGIN = 1, KIND_TOPIC = 4, KIND_GROUP = 5, KIND_END = 6 };

static void save_topic(const struct topic *x, struct buf *out)
{
    size_t at = record_begin(out, KIND_TOPIC);
    topic_put_saved(x, out);
    record_end(out, at);
}

static void save_group(const struct consumer_group *g, struct buf *out)
{
    size_t at = record_begin(out, KIND_GROUP);
    buf_put_u64(out, g->topic->id);
    buf_put_bytes(out, consumer_group_name(g));
    buf_put_u64(out, g->generation);
    buf_put_u64(out, g->rebalances);
    buf_put_u32(out, g->n_members);
    members_number(g);
    list_each (it, (struct list *)&g->members) {
        const struct member_row *m = CONTAINER_OF(it, struct member_row, of_group);
        buf_put_bytes(out, member_name(m));
        buf_put_u64(out, m->node);
        buf_put_u64(out, m->ttl_ms);
        buf_put_u64(out, m->heard_ms);
        buf_put_u64(out, m->serial);
    }
    for (uint32_t p = 0; p < g->topic->config.partitions; p++) {
        buf_put_u64(out, g->since[p]);
        buf_put_u32(out, g->owner[p] != NULL ? g->owner[p]->place : UINT32_MAX);
    }
    record_end(out, at);
}

void topics_save(const struct topics *t, struct buf *out)
{
    buf_put_u32(out, SAVE_VERSION);
    const uint64_t head[] = {
        t->index, t->term, t->time_ms, t->digest, t->next_serial, t->stats.rebalances, t->stats.expired_members};
    for (size_t i = 0; i < sizeof head / sizeof head[0]; i++) {
        buf_put_u64(out, head[i]);
    }
    dedup_save(&t->dedup, out, KIND_ORIGIN);
    const struct list *lists[] = {&t->all, &t->deleted};
    for (int i = 0; i < 2; i++) {
        list_each (it, (struct list *)lists[i]) {
            const struct topic *x = CONTAINER_OF(it, struct topic, all);
            save_topic(x, out);
            list_each (g, (struct list *)&x->consumer_groups) {
                save_group(CONTAINER_OF(g, struct consumer_group, of_topic), out);
            }
        }
    }
    record_end(out, record_begin(out, KIND_END));
}

static bool load_members(struct topics *t, struct consumer_group *g, struct reader *r, struct member_row **members,
                         uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        slice_t name = reader_bytes(r);
        if (!r->ok || name.len == 0 || name.len > LIMIT_CONSUMER_BYTES || member_row_find(t, g, name) != NULL) {
            return false;
        }
        struct member_row *m = members[i] = member_row_new(t, g, name);
        m->node = reader_u64(r);
        m->ttl_ms = reader_u64(r);
        m->heard_ms = reader_u64(r);
        m->serial = reader_u64(r);
        if (m->ttl_ms == 0 || m->ttl_ms > LIMIT_TTL_MS || m->heard_ms > t->time_ms || m->serial >= t->next_serial) {
            return false;
        }
    }
    for (uint32_t p = 0; p < g->topic->config.partitions; p++) {
        g->since[p] = reader_u64(r);
        uint32_t place = reader_u32(r);
        if (place != UINT32_MAX && place >= n) {
            return false;
        }
        g->owner[p] = place != UINT32_MAX ? members[place] : NULL;
    }
    return reader_done(r);
}

static bool load_group(struct topics *t, slice_t body)
{
    struct reader r = reader_of(body);
    struct topic *x = topic_get(t, reader_u64(&r));
    slice_t name = reader_bytes(&r);
    if (!r.ok || x == NULL || name.len == 0 || name.len > LIMIT_CONSUMER_BYTES ||
        consumer_group_find(t, x, name) != NULL) {
        return false;
    }
    struct consumer_group *g = consumer_group_new(t, x, name);
    g->generation = reader_u64(&r);
    g->rebalances = reader_u64(&r);
    uint32_t n = reader_u32(&r);
    if (!r.ok || n > LIMIT_MEMBERS_PER_GROUP) {
        return false;
    }
    struct member_row **members = xcalloc(n + 1, sizeof *members);
    bool ok = load_members(t, g, &r, members, n) && consumer_group_wrong(g) == NULL;
    free(members);
    return ok;
}

/* Starts every member's expiry timer. The order of timers that are due together has no effect (members_expire). */
static void arm_all(struct topics *t)
{
    list_each (it, &t->all) {
        struct topic *x = CONTAINER_OF(it, struct topic, all);
        list_each (gi, &x->consumer_groups) {
            list_each (mi, &CONTAINER_OF(gi, struct consumer_group, of_topic)->members) {
                struct member_row *m = CONTAINER_OF(mi, struct member_row, of_group);
                wheel_set(&t->wheel, &m->timer, m->heard_ms + m->ttl_ms);
            }
        }
    }
}

static bool load_head(struct topics *t, struct reader *r)
{
    uint32_t version = reader_u32(r);
    uint64_t *const head[] = {
        &t->index, &t->term, &t->time_ms, &t->digest, &t->next_serial, &t->stats.rebalances, &t->stats.expired_members};
    for (size_t i = 0; i < sizeof head / sizeof head[0]; i++) {
        *head[i] = reader_u64(r);
    }
    return r->ok && version == SAVE_VERSION;
}

bool topics_restore(struct topics *t, slice_t saved)
{
    struct reader r = reader_of(saved);
    syn_assert(t->index == 0 && list_empty(&t->all));
    if (!load_head(t, &r)) {
        return false;
    }
    while (reader_left(&r) > 0) {
        uint8_t kind = reader_u8(&r);
        slice_t body = reader_bytes(&r);
        bool ok = r.ok && (kind >= KIND_ORIGIN && kind < KIND_TOPIC
                               ? dedup_restore(&t->dedup, kind - KIND_ORIGIN, body, t->time_ms)
                           : kind == KIND_TOPIC ? topic_get_saved(t, body)
                           : kind == KIND_GROUP ? load_group(t, body)
                                                : kind == KIND_END);
        if (!ok) {
            return false;
        }
        if (kind == KIND_END) {
            arm_all(t);
            t->restored = reader_done(&r);
            return t->restored;
        }
    }
    return false;
}
