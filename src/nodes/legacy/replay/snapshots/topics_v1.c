/* Reads the topic directory in one piece, as the head of a snapshot held it at cluster version 1. */
#include "nodes/queue_node/machine/topics_internal.h"

#include "nodes/legacy/replay/snapshots/v1.h"
#include "nodes/state_machine/snapshot_records.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { SAVE_VERSION = 2, KIND_ORIGIN = 1, KIND_TOPIC = 4, KIND_GROUP = 5, KIND_END = 6 };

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
