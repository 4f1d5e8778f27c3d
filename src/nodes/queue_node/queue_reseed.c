/* Prepares topics for a cluster that is restored from a backup.
 *
 * The topic directory in the queue's first consensus group decides which topics exist, and each consensus group creates
 * or drops partitions to match. If the directory was lost, it is rebuilt from the surviving partitions. Offsets and
 * receipts continue far above those that the old cluster issued, so that none is reused. All members of consumer groups
 * are removed, because they were clients of the old cluster; their deliveries stay in flight until the visibility
 * timeout. */
#include "nodes/base_node/recovery/reseed.h"

#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "storage/store.h"
#include "utils/alloc.h"

#include <stdlib.h>

struct reseeding {
    struct node *n;
    struct node_group *g;
    const struct topics *topics;
    uint64_t index; /* the log index at which the new cluster continues */
    struct buf ops; /* the operations to apply, each with a u32 length prefix */
};

static void add_op(struct reseeding *r, struct buf *take_op)
{
    buf_put_bytes(&r->ops, buf_slice(take_op));
    buf_fini(take_op);
}

/* Returns true for a stream that belongs to a key. The directory has no say about it. */
static bool belongs_to_key(const struct queue_sm *sm, uint64_t topic)
{
    uint64_t version;
    return !queue_sm_topic(sm, topic, NULL, NULL, &version) || version >= STREAM_UNATTACHED;
}

static void drop_unknown(void *arg, uint64_t topic, slice_t name, const struct topic_config *config)
{
    struct reseeding *r = arg;
    struct topic_row row;
    (void)name, (void)config;
    if (!belongs_to_key(queue_machine(r->g)->sm, topic) && !topics_find_id(r->topics, topic, &row)) {
        struct buf op = {0};
        queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_DROP});
        queue_put_drop(&op, topic);
        add_op(r, &op);
    }
}

struct resubscription {
    struct reseeding *r;
    struct queue_group op;
};

/* The directory may have been saved later than the partitions, and know consumer groups that they lack. */
static void resubscribe(void *arg, const struct topic_group_info *group)
{
    if (group->subscription != SUBSCRIPTION_COMPLETE) {
        return;
    }
    struct resubscription *s = arg;
    struct buf op = {0};
    s->op.group = group->name;
    queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_GROUP});
    queue_put_group(&op, &s->op);
    add_op(s->r, &op);
}

static bool reopen_topic(void *arg, const struct topic_row *row)
{
    struct reseeding *r = arg;
    uint32_t first = 0;
    while (first < row->config.partitions && row->groups[first] != r->g->id) {
        first++;
    }
    if (first == row->config.partitions) {
        return true;
    }
    struct buf op = {0};
    queue_put_carried(&op, &(struct queue_head){.kind = QUEUE_OP_OPEN}, row, r->g->id);
    add_op(r, &op);
    struct resubscription s = {r, {.topic = row->id, .partition = first, .action = GROUP_SUBSCRIBE, .as_of = r->index}};
    topics_groups(r->topics, row->id, resubscribe, &s);
    return true;
}

static void apply_all(struct reseeding *r, uint8_t id)
{
    struct reader in = reader_of(buf_slice(&r->ops));
    while (reader_left(&in) > 0) {
        reseed_apply(r->n, r->g, id, reader_bytes(&in));
    }
    buf_fini(&r->ops);
}

struct member_removal {
    struct reseeding *r;
    uint64_t topic;
    slice_t group;
};

static void remove_member(void *arg, const struct topic_member_info *m)
{
    const struct member_removal *l = arg;
    struct buf op = {0};
    topic_put_head(&op, &(struct topic_head){.kind = TOPIC_OP_LEAVE});
    topic_put_member(&op, &(struct topic_member){l->topic, l->group, m->consumer});
    add_op(l->r, &op);
}

static void remove_group_members(void *arg, const struct topic_group_info *g)
{
    struct member_removal *l = arg;
    l->group = g->name;
    topics_members(l->r->topics, l->topic, g->name, remove_member, l);
}

static bool remove_topic_members(void *arg, const struct topic_row *row)
{
    topics_groups(((struct reseeding *)arg)->topics, row->id, remove_group_members,
                  &(struct member_removal){.r = arg, .topic = row->id});
    return true;
}

struct generation_search {
    const struct node *n;
    struct topics *topics;
    uint64_t topic;
};

static void raise_generation(void *arg, const struct group_info *position)
{
    const struct generation_search *s = arg;
    topics_raise_generation(s->topics, s->topic, position->name, position->generation);
}

/* A rescued directory may have been rebuilt, or may lag behind the partitions. It must not issue their generations
 * again, because they would refuse the claims of the new members. */
static bool raise_topic_generations(void *arg, const struct topic_row *row)
{
    struct generation_search *s = arg;
    s->topic = row->id;
    for (uint32_t p = 0; p < row->config.partitions; p++) {
        queue_sm_groups(queue_machine(&s->n->groups[row->groups[p]])->sm, row->id, p, raise_generation, s);
    }
    return true;
}

struct found_topic {
    uint64_t topic;
    const struct queue_sm *sm;
};
struct topic_search {
    struct buf all;
    const struct queue_sm *sm;
};

static void collect_topic(void *arg, uint64_t topic, slice_t name, const struct topic_config *config)
{
    struct topic_search *f = arg;
    (void)name, (void)config;
    if (!belongs_to_key(f->sm, topic)) {
        buf_append(&f->all, &(struct found_topic){topic, f->sm}, sizeof(struct found_topic));
    }
}

static int by_topic(const void *a, const void *b)
{
    const struct found_topic *x = a, *y = b;
    return topic_root(x->topic) < topic_root(y->topic) ? -1 : topic_root(x->topic) > topic_root(y->topic);
}

/* Rebuilds a lost topic directory from the topics that the other consensus groups have, in order of creation. */
static void adopt_topics(const struct node *n, struct topics *t)
{
    struct topic_search f = {0};
    for (uint32_t i = topics_group(n) + 1; i < n->opt.groups; i++) {
        f.sm = queue_machine(&n->groups[i])->sm;
        queue_sm_topics(f.sm, collect_topic, &f);
    }
    size_t count = f.all.len / sizeof(struct found_topic);
    struct found_topic *all = xmalloc((count + 1) * sizeof *all);
    if (count > 0) {
        memcpy(all, f.all.ptr, f.all.len);
        qsort(all, count, sizeof *all, by_topic);
    }
    for (size_t i = 0; i < count; i++) {
        struct topic_config config;
        slice_t name;
        uint64_t version;
        if (queue_sm_topic(all[i].sm, all[i].topic, &config, &name, &version)) {
            /* The first two partitions of a spread topic are in different Raft groups. */
            struct partition_info info;
            bool is_colocated = queue_sm_partition(all[i].sm, all[i].topic, 0, &info) &&
                                queue_sm_partition(all[i].sm, all[i].topic, 1, &info);
            topics_adopt(t, all[i].topic, name, &config, is_colocated ? TOPIC_COLOCATE : TOPIC_SPREAD);
        }
    }
    free(all);
    buf_fini(&f.all);
}

struct chunk_salvage {
    struct reseeding *r;
    struct reseed *reseed;
};

static bool read_chunk(void *arg, uint64_t file, uint32_t at, uint32_t bytes, struct buf *out)
{
    const struct chunk_salvage *l = arg;
    return store_backlog_read(l->reseed->from, l->r->g->id, file, at, bytes, out) == STORE_OK;
}

/* Erases the messages of an unreadable chunk for all consumer groups, because they could never be delivered. */
static void chunk_lost(void *arg, uint64_t topic, uint32_t partition, uint64_t first, uint64_t last)
{
    const struct chunk_salvage *l = arg;
    struct buf op = {0}, offsets = {0};
    /* A rewritten chunk may span millions of finished messages, which are skipped in growing steps. */
    for (uint64_t offset = first, step = 1; offset <= last;) {
        bool is_needed = queue_sm_stores(queue_machine(l->r->g)->sm, topic, partition, offset, offset + step - 1);
        if (is_needed && step == 1) {
            buf_put_u64(&offsets, offset);
        }
        offset += is_needed && step > 1 ? 0 : step;
        step = is_needed ? 1 : 2 * step;
    }
    struct queue_erase o = {queue_sm_topic_now(queue_machine(l->r->g)->sm, topic), partition,
                            (uint32_t)(offsets.len / sizeof first), buf_slice(&offsets), false};
    if (o.n == 0) { /* Only outcomes have kept the chunk. They report what is left of them. */
        return;
    }
    l->reseed->lost_messages += o.n;
    queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_ERASE});
    queue_put_erase(&op, &o);
    add_op(l->r, &op);
    buf_fini(&offsets);
}

void queue_reseed(struct node *n, struct node_group *g, struct reseed *reseed)
{
    struct queue_machine *m = queue_machine(g);
    struct queue_out *out = &queue_here(n)->out;
    struct reseeding r = {
        .n = n, .g = g, .index = reseed->index, .topics = queue_machine(&n->groups[topics_group(n)])->topics};
    if (m->topics != NULL && !reseed_group_survived(g)) {
        adopt_topics(n, m->topics);
    }
    if (m->topics != NULL) {
        topics_list(r.topics, 0, remove_topic_members, &r);
        apply_all(&r, SERVICE_TOPICS);
        topics_list(r.topics, 0, raise_topic_generations, &(struct generation_search){.n = n, .topics = m->topics});
    }
    topics_list(r.topics, 0, reopen_topic, &r);
    /* Apply the OPEN operations before dropping the topics that the directory lacks. RENAME changes a stream's ID, and
     * a consensus group that has not learned the new ID from an OPEN would drop the stream. */
    apply_all(&r, SERVICE_QUEUE);
    queue_sm_topics(m->sm, drop_unknown, &r);
    if (reseed->salvage) {
        struct chunk_salvage l = {&r, reseed};
        queue_log_drop_lost(m->log, read_chunk, chunk_lost, &l);
    }
    apply_all(&r, SERVICE_QUEUE);
    queue_sm_skip(m->sm, reseed->index, out);
    for (uint32_t i = 0; i < out->n_trimmed; i++) {
        queue_log_trim(m->log, out->trimmed[i].topic, out->trimmed[i].partition, out->trimmed[i].start);
    }
    queue_out_clear(out);
}
