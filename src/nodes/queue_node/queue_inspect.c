/* Lists topics for `synaxis inspect`. Each topic gets one row, summed over all groups that have a replica on this
 * node. */
#include "nodes/base_node/observability/inspection.h"

#include "communication/resp_fields.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/queue_sim_probes.h"

struct sum {
    const struct node *n;
    struct inspection *out;
    uint32_t group; /* the consensus group whose topics are being listed */
    const struct queue_sm *sm;
    uint64_t topic;
    uint64_t messages, bytes, partitions, pending, dead;
};

static void add_group(void *arg, const struct group_info *g)
{
    struct sum *s = arg;
    s->pending += g->pending;
    s->dead += g->dead;
}

static void add_partition(void *arg, uint32_t number)
{
    struct sum *s = arg;
    struct partition_info p;
    if (queue_sm_partition(s->sm, s->topic, number, &p)) {
        s->messages += p.end - p.start - p.deleted;
        s->bytes += p.bytes;
        s->partitions++;
        queue_sm_groups(s->sm, s->topic, number, add_group, s);
    }
}

/* Adds the row of a topic. This is called once for each consensus group that has partitions of the topic, and only the
 * call for the lowest-numbered group writes the row. */
static void put_topic(void *arg, uint64_t topic, slice_t name, const struct topic_config *config)
{
    struct sum s = *(struct sum *)arg;
    s.topic = topic;
    for (uint32_t i = 0; i < s.n->opt.groups; i++) {
        s.sm = node_queue(s.n, i);
        if (s.sm != NULL && queue_sm_topic(s.sm, topic, NULL, NULL, NULL)) {
            if (i < s.group) {
                return;
            }
            queue_sm_partitions(s.sm, topic, add_partition, &s);
        }
    }
    if (s.partitions == 0) {
        return; /* FLUSHALL has deleted this stream. */
    }
    struct buf *row = inspection_row(s.out, "topics");
    resp_map(row, 7);
    resp_field_bulk(row, "topic", name);
    resp_field_u64(row, "messages", s.messages);
    resp_field_u64(row, "bytes", s.bytes);
    resp_field_u64(row, "in_flight", s.pending);
    resp_field_u64(row, "dead", s.dead);
    resp_field_u64(row, "partitions", config->partitions);
    resp_field_u64(row, "partitions_here", s.partitions);
}

void queue_inspect(const struct node *n, struct inspection *out)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (node_queue(n, i) != NULL) {
            queue_sm_topics(node_queue(n, i), put_topic, &(struct sum){.n = n, .out = out, .group = i});
        }
    }
}
