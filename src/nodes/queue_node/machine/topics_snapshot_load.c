/* Restores the topic directory from the records that topics_snapshot_write.c writes. Malformed input makes the whole
 * restore fail, and never triggers an assertion. */
#include "nodes/queue_node/machine/topics_internal.h"
#include "nodes/queue_node/machine/topics_snapshot_records.h"
#include "nodes/state_machine/snapshot_records.h"
#include "utils/alloc.h"

#include <stdlib.h>

struct topics_load {
    struct record_reader in;
    struct consumer_group *group;     /* the consumer group to which the following members belong */
    uint64_t owner[LIMIT_PARTITIONS]; /* for each partition, the serial number of the member assigned to it, or 0 */
    uint64_t serial;                  /* the serial number of the last member that was read */
    bool head, done;                  /* whether the HEAD record and the END record have been read */
};

static bool load_head(struct topics *t, struct reader *r)
{
    uint64_t *const head[] = {
        &t->index, &t->term, &t->time_ms, &t->digest, &t->next_serial, &t->stats.rebalances, &t->stats.expired_members};
    for (size_t i = 0; i < sizeof head / sizeof head[0]; i++) {
        *head[i] = reader_u64(r);
    }
    if (t->cluster_version >= FEATURE_PLACEMENT && reader_left(r) > 0) {
        t->predates_placement = reader_u8(r) != 0;
    }
    wheel_init(&t->wheel, t->time_ms);
    wheel_init(&t->ends, t->time_ms);
    t->load->head = true;
    return reader_done(r);
}

static bool load_former(struct topics *t, struct reader *r)
{
    t->former.end = reader_u64(r);
    slice_t names = reader_take(r, sizeof t->former.names);
    for (uint32_t db = 0; db < DATABASES; db++) {
        buf_append_slice(&t->former_options[db], reader_bytes(r));
    }
    t->former.has_names = reader_done(r);
    if (t->former.has_names) {
        memcpy(t->former.names, names.ptr, names.len);
    }
    return t->former.has_names;
}

/* Finishes the consumer group whose members were being read, if any. Returns false if it is inconsistent. */
static bool group_complete(struct topics_load *l)
{
    const struct consumer_group *g = l->group;
    l->group = NULL;
    return g == NULL || consumer_group_wrong(g) == NULL;
}

static bool load_group(struct topics *t, struct reader *r)
{
    struct topics_load *l = t->load;
    struct topic *x = group_complete(l) ? topic_get(t, reader_u64(r)) : NULL;
    slice_t name = reader_bytes(r);
    if (!r->ok || x == NULL || name.len == 0 || name.len > LIMIT_CONSUMER_BYTES ||
        consumer_group_find(t, x, name) != NULL) {
        return false;
    }
    struct consumer_group *g = consumer_group_new(t, x, name);
    g->generation = reader_u64(r);
    g->rebalances = reader_u64(r);
    for (uint32_t p = 0; p < x->config.partitions; p++) {
        g->since[p] = reader_u64(r);
        l->owner[p] = reader_u64(r);
    }
    if (reader_left(r) > 0) {
        g->subscription = reader_u8(r);
        g->shared = reader_u8(r) != 0;
        g->created = reader_u64(r);
        r->ok = r->ok && (g->subscription == SUBSCRIPTION_PENDING || g->subscription == SUBSCRIPTION_COMPLETE) &&
                g->created <= t->index;
    }
    l->group = g;
    l->serial = 0;
    return reader_done(r);
}

static bool load_member(struct topics *t, struct reader *r)
{
    struct topics_load *l = t->load;
    struct consumer_group *g = l->group;
    slice_t name = reader_bytes(r);
    uint64_t node = reader_u64(r), ttl = reader_u64(r), heard = reader_u64(r), serial = reader_u64(r);
    if (!reader_done(r) || g == NULL || name.len == 0 || name.len > LIMIT_CONSUMER_BYTES || ttl == 0 ||
        ttl > LIMIT_TTL_MS || heard > t->time_ms || serial <= l->serial || serial >= t->next_serial ||
        member_row_find(t, g, name) != NULL) {
        return false;
    }
    struct member_row *m = member_row_new(t, g, name);
    m->node = node;
    m->ttl_ms = ttl;
    m->heard_ms = heard;
    m->serial = l->serial = serial;
    for (uint32_t p = 0; p < g->topic->config.partitions; p++) {
        g->owner[p] = l->owner[p] == serial ? m : g->owner[p];
    }
    wheel_set(&t->wheel, &m->timer, heard + ttl);
    return true;
}

static bool load_end(struct topics *t, struct reader *r)
{
    uint64_t count = reader_u64(r);
    t->load->done =
        group_complete(t->load) && reader_done(r) && count == t->n_topics + t->stats.groups + t->stats.members;
    return t->load->done;
}

/* Loads one record. There must be exactly one HEAD record, which comes first, and nothing may follow the END record. */
static bool load_any(void *arg, uint8_t kind, slice_t body)
{
    struct topics *t = arg;
    struct reader r = reader_of(body);
    if (t->load->done || (kind == TREC_HEAD) == t->load->head) {
        return false;
    }
    switch (kind) {
    case TREC_HEAD:
        return load_head(t, &r);
    case TREC_FORMER:
        return load_former(t, &r);
    case TREC_TOPIC:
        return t->stats.groups == 0 && topic_get_saved(t, body);
    case TREC_GROUP:
        return load_group(t, &r);
    case TREC_MEMBER:
        return load_member(t, &r);
    case TREC_END:
        return load_end(t, &r);
    default:
        return dedup_restore(&t->dedup, (uint8_t)(kind - TREC_ORIGIN), body, t->time_ms);
    }
}

bool topics_restore_piece(struct topics *t, slice_t piece)
{
    if (t->restored) {
        return false;
    }
    if (t->load == NULL) {
        syn_assert(t->index == 0 && list_empty(&t->all));
        t->load = xcalloc(1, sizeof *t->load);
    }
    return record_reader_feed(&t->load->in, piece, load_any, t);
}

void topics_load_drop(struct topics *t)
{
    if (t->load != NULL) {
        record_reader_fini(&t->load->in);
        free(t->load);
        t->load = NULL;
    }
}

bool topics_restore_end(struct topics *t)
{
    bool ok = t->restored || (t->load != NULL && t->load->done && record_reader_done(&t->load->in));
    topics_load_drop(t);
    return ok;
}

bool topics_is_ahead(const struct topics *t, uint64_t index, uint64_t log_ms)
{
    return t->index > index || t->time_ms > log_ms;
}
