/* Writes the topic directory to a snapshot in steps. The snapshot shows it as it was when the snapshot began, although
 * it keeps changing (docs/internals/snapshots.md, state_machine/snapshot_writer.h).
 *
 * An object that is not written yet is copied just before it changes. A consumer group and each of its members are
 * separate objects, so a member's heartbeat copies only that member. The partition assignment refers to members by
 * serial number, which does not change when another member leaves. */
#include "nodes/queue_node/machine/topics_internal.h"
#include "nodes/queue_node/machine/topics_snapshot_records.h"
#include "nodes/state_machine/snapshot_records.h"

enum { VISITS_PER_STEP = 4096 };
/* The snapshot's tables, in the order in which they are written. */
enum { TAT_TOPICS = 1, TAT_DELETED, TAT_ORIGINS, TAT_RECORDS, TAT_IDEMS, TAT_GROUPS, TAT_END };

static void save_topic(const struct snap_item *x, struct buf *out)
{
    topic_put_saved(CONTAINER_OF(x, struct topic, all), out);
}

static void save_group(const struct snap_item *x, struct buf *out)
{
    const struct consumer_group *g = CONTAINER_OF(x, struct consumer_group, of_topic);
    buf_put_u64(out, g->topic->id);
    buf_put_bytes(out, consumer_group_name(g));
    buf_put_u64(out, g->generation);
    buf_put_u64(out, g->rebalances);
    for (uint32_t p = 0; p < g->topic->config.partitions; p++) {
        buf_put_u64(out, g->since[p]);
        buf_put_u64(out, g->owner[p] != NULL ? g->owner[p]->serial : 0);
    }
    if (g->subscription != SUBSCRIPTION_UNRECORDED) {
        buf_put_u8(out, g->subscription);
        buf_put_u8(out, g->shared);
        buf_put_u64(out, g->created);
    }
}

static void save_member(const struct snap_item *x, struct buf *out)
{
    const struct member_row *m = CONTAINER_OF(x, struct member_row, of_group);
    buf_put_bytes(out, member_name(m));
    buf_put_u64(out, m->node);
    buf_put_u64(out, m->ttl_ms);
    buf_put_u64(out, m->heard_ms);
    buf_put_u64(out, m->serial);
}

static const struct snap_table live = {TAT_TOPICS, TREC_TOPIC, save_topic},
                               deleted = {TAT_DELETED, TREC_TOPIC, save_topic},
                               groups = {TAT_GROUPS, TREC_GROUP, save_group},
                               members = {TAT_GROUPS, TREC_MEMBER, save_member};

/* Returns the sort key of a consumer group's record (`member` is 0) or of one of its members. Records are ordered by
 * topic and then by consumer group, and a group precedes its members. */
static struct snap_position sort_key(const struct consumer_group *g, uint64_t member)
{
    return (struct snap_position){{snap_position_of(&groups, &g->topic->all).at[0], g->of_topic.order, member}};
}

void topics_snapshot_init(struct topics *t)
{
    dedup_join(&t->dedup, &t->snap_writer, TAT_ORIGINS, TREC_ORIGIN);
}

void topic_changes(struct topics *t, struct topic *x)
{
    snap_touch(&t->snap_writer, x->deleted ? &deleted : &live, &x->all);
}

void topic_leaves(struct topics *t, struct topic *x)
{
    struct topics_snap *s = &t->snap;
    if (s->topic == &x->all.link) {
        s->topic = s->topic->next;
        s->group = s->member = NULL;
    }
    snap_remove(&t->snap_writer, x->deleted ? &deleted : &live, &x->all);
}

void consumer_group_changes(struct topics *t, struct consumer_group *g)
{
    if (snap_needs_copy(&t->snap_writer, g->of_topic.generation)) {
        snap_copy_at(&t->snap_writer, &groups, &g->of_topic, sort_key(g, 0));
    }
}

void consumer_group_leaves(struct topics *t, struct consumer_group *g)
{
    struct topics_snap *s = &t->snap;
    consumer_group_changes(t, g);
    if (s->group == &g->of_topic.link) {
        s->group = s->group->next;
        s->member = NULL;
    }
    list_remove(&g->of_topic.link);
}

void member_row_changes(struct topics *t, struct member_row *m)
{
    if (snap_needs_copy(&t->snap_writer, m->of_group.generation)) {
        snap_copy_at(&t->snap_writer, &members, &m->of_group, sort_key(m->group, m->of_group.order));
    }
}

void member_row_leaves(struct topics *t, struct member_row *m)
{
    struct topics_snap *s = &t->snap;
    member_row_changes(t, m);
    s->member = s->member == &m->of_group.link ? s->member->next : s->member;
    list_remove(&m->of_group.link);
}

void topics_snapshot_begin(struct topics *t)
{
    snap_begin(&t->snap_writer);
    t->snap = (struct topics_snap){.table = TAT_TOPICS, .count = t->n_topics + t->stats.groups + t->stats.members};
    size_t at = record_begin(&t->snap_writer.out, TREC_HEAD);
    const uint64_t head[] = {
        t->index, t->term, t->time_ms, t->digest, t->next_serial, t->stats.rebalances, t->stats.expired_members};
    for (size_t i = 0; i < sizeof head / sizeof head[0]; i++) {
        buf_put_u64(&t->snap_writer.out, head[i]);
    }
    if (topics_keep_old_default(t)) {
        buf_put_u8(&t->snap_writer.out, 1);
    }
    record_end(&t->snap_writer.out, at);
    if (t->former.has_names) {
        at = record_begin(&t->snap_writer.out, TREC_FORMER);
        buf_put_u64(&t->snap_writer.out, t->former.end);
        buf_append(&t->snap_writer.out, t->former.names, sizeof t->former.names);
        for (uint32_t db = 0; db < DATABASES; db++) {
            buf_put_bytes(&t->snap_writer.out, buf_slice(&t->former_options[db]));
        }
        record_end(&t->snap_writer.out, at);
    }
}

/* Writes the current consumer group and its members, resuming where the previous step stopped. Returns false if the
 * step must end first, because the output has reached `max` bytes or *budget, the number of objects that it may still
 * visit, is used up. */
static bool write_group(struct topics *t, size_t max, int *budget)
{
    struct topics_snap *s = &t->snap;
    struct consumer_group *g = CONTAINER_OF(s->group, struct consumer_group, of_topic);
    if (s->member == NULL) {
        if (snap_output_full(&t->snap_writer, max) ||
            !snap_write_at(&t->snap_writer, &groups, &g->of_topic, sort_key(g, 0), max)) {
            return false;
        }
        s->member = g->members.next;
    }
    for (; s->member != &g->members; s->member = s->member->next) {
        struct member_row *m = CONTAINER_OF(s->member, struct member_row, of_group);
        if (--*budget < 0 || snap_output_full(&t->snap_writer, max) ||
            !snap_write_at(&t->snap_writer, &members, &m->of_group, sort_key(g, m->of_group.order), max)) {
            return false;
        }
    }
    s->member = NULL;
    return true;
}

static bool write_groups(struct topics *t, size_t max)
{
    struct topics_snap *s = &t->snap;
    int budget = VISITS_PER_STEP;
    for (s->topic = s->topic != NULL ? s->topic : t->all.next; s->topic != &t->all;
         s->topic = s->topic->next, s->group = NULL) {
        const struct topic *x = CONTAINER_OF(s->topic, struct topic, all);
        for (s->group = s->group != NULL ? s->group : x->consumer_groups.next; s->group != &x->consumer_groups;
             s->group = s->group->next) {
            if (--budget < 0 || !write_group(t, max, &budget)) {
                return false;
            }
        }
        if (--budget < 0) {
            return false;
        }
    }
    return snap_advance_to(&t->snap_writer, (struct snap_position){{(uint64_t)TAT_END << 56, 0, 0}}, max);
}

/* Writes as much of the current table as fits into this step. Returns true when the table is complete. */
static bool write_table(struct topics *t, size_t max)
{
    switch (t->snap.table) {
    case TAT_TOPICS:
        return snap_write(&t->snap_writer, &live, &t->all, max);
    case TAT_DELETED:
        return snap_write(&t->snap_writer, &deleted, &t->deleted, max);
    case TAT_GROUPS:
        return write_groups(t, max);
    default:
        return dedup_write(&t->dedup, t->snap.table - TAT_ORIGINS, max);
    }
}

bool topics_snapshot_step(struct topics *t, size_t max_bytes, struct buf *out)
{
    struct snap_writer *c = &t->snap_writer;
    while (c->active && write_table(t, max_bytes)) {
        if (++t->snap.table == TAT_END) {
            size_t at = record_begin(&c->out, TREC_END);
            buf_put_u64(&c->out, t->snap.count);
            record_end(&c->out, at);
            snap_end(c);
            t->snap = (struct topics_snap){0};
        }
    }
    return snap_drain(c, max_bytes, out);
}

void topics_snapshot_abort(struct topics *t)
{
    snap_abort(&t->snap_writer);
    t->snap = (struct topics_snap){0};
}
