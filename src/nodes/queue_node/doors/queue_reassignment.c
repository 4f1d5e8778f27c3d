/* Finds out which of this node's members a new assignment affects (docs/internals/queue.md, "Membership").
 *
 * A member learns its partitions from a renewal, which is a log entry. Few partitions move in a large consumer group,
 * so the node first reads the assignment, and renews only the members whose partitions differ. */
#include "nodes/queue_node/doors/queue_door.h"

#include "nodes/queue_node/machine/reply_rows.h"

enum {
    /* A member with at least one in this many of the partitions is probably affected, and is renewed without a read. */
    LARGE_SHARE = 8,
    RENEW_AFTER_FAILURE_MS = 300,
};

static void read_assignment(struct node *n, uint64_t topic, slice_t group);

static bool is_member_of(const struct local_member *m, uint64_t topic, slice_t group)
{
    return m->topic_id == topic && slice_eq(local_member_group(m), group);
}

/* `listed` has a u32 for each partition. A partition that has moved away and back goes unnoticed here, but a claim
 * with its old generation is refused if that matters, which also renews the member. */
static bool has_partitions(const struct local_member *m, slice_t listed)
{
    bool is_listed[LIMIT_PARTITIONS] = {0};
    for (struct reader r = reader_of(listed); reader_left(&r) > 0;) {
        is_listed[reader_u32(&r) % LIMIT_PARTITIONS] = true;
    }
    bool same = listed.len == m->n_parts * sizeof(uint32_t);
    for (uint32_t i = 0; same && i < m->n_parts; i++) {
        same = is_listed[m->parts[i].partition % LIMIT_PARTITIONS];
    }
    return same;
}

/* Clears `assignment_read` for the members whose partitions are those in a reply to QQ_MEMBERS. */
static void skip_unaffected(struct node *n, uint64_t seq, const struct queue_query *q, slice_t reply)
{
    struct topic_ref *t = topic_by_id(n, q->topic);
    struct reader r = reader_of(reply);
    struct topic_member_info row;
    for (uint32_t left = reply_head_get(&r).count; t != NULL && left > 0 && member_row_get(&r, &row); left--) {
        slice_t listed = reader_take(&r, reader_u32(&r) * sizeof(uint32_t));
        struct local_member *m = local_member_find(n, t, q->name, row.consumer, false);
        if (m != NULL && m->assignment_read == seq && has_partitions(m, listed)) {
            m->assignment_read = 0;
        }
    }
}

static void on_assignment(struct node *n, struct request *r, struct reply a)
{
    struct queue_query q;
    bool ok = queue_query_decode(slice_of(r->payload.ptr + 1, r->payload.len - 1), &q);
    syn_assert(ok);
    if (a.kind == REPLY_RESULT) {
        skip_unaffected(n, r->seq, &q, a.bytes);
    }
    list_each_safe (it, &queue_doors(n)->members_all) {
        struct local_member *m = CONTAINER_OF(it, struct local_member, all);
        if (m->assignment_read != r->seq) {
            continue;
        }
        m->assignment_read = 0;
        if (m->joined && a.kind == REPLY_RESULT) {
            local_member_join(n, m);
        } else if (m->joined) {
            local_member_renew_in(n, m, RENEW_AFTER_FAILURE_MS);
        }
    }
    read_assignment(n, q.topic, q.name);
}

/* Reads the assignment if a member may be outdated. While a read is in flight, the next one waits for its reply. */
static void read_assignment(struct node *n, uint64_t topic, slice_t group)
{
    list_each (it, &queue_doors(n)->members_all) {
        const struct local_member *m = CONTAINER_OF(it, struct local_member, all);
        if (m->assignment_read != 0 && is_member_of(m, topic, group)) {
            return;
        }
    }
    struct request *r = NULL;
    list_each (it, &queue_doors(n)->members_all) {
        struct local_member *m = CONTAINER_OF(it, struct local_member, all);
        if (m->may_be_outdated && is_member_of(m, topic, group)) {
            r = r != NULL ? r : request_new(n, topics_group(n), REQUEST_READ, false, on_assignment);
            m->assignment_read = r->seq;
            m->may_be_outdated = false;
        }
    }
    if (r != NULL) {
        buf_put_u8(&r->payload, SERVICE_QUEUE);
        queue_query_encode(&r->payload, &(struct queue_query){.kind = QQ_MEMBERS, .topic = topic, .name = group});
        request_submit(n, r);
    }
}

void doors_group_changed(struct node *n, uint64_t topic, slice_t group, uint64_t generation)
{
    list_each_safe (it, &queue_doors(n)->members_all) {
        struct local_member *m = CONTAINER_OF(it, struct local_member, all);
        if (!m->joined || m->generation >= generation || m->announced >= generation || !is_member_of(m, topic, group)) {
            continue;
        }
        m->announced = generation;
        if (m->n_parts * LARGE_SHARE >= m->topic->config.partitions) {
            local_member_join(n, m);
        } else {
            m->may_be_outdated = true;
        }
    }
    read_assignment(n, topic, group);
}
