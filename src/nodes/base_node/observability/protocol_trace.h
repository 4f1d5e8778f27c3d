/* What the protocols of all nodes do, as it happens, for whoever watches it (docs/internals/console.md).
 *
 * Nothing is written while nobody watches: whoever has something to tell asks trace.on first. An event is a JSON
 * object. Those of this node go to the ring of joined events when somebody watches here, and in one message every 100
 * ms to the nodes where somebody does. Both are bounded: what does not fit is counted. */
#ifndef SYN_NODES_BASE_NODE_OBSERVABILITY_PROTOCOL_TRACE_H
#define SYN_NODES_BASE_NODE_OBSERVABILITY_PROTOCOL_TRACE_H

#include "utils/buf.h"
#include "utils/slice.h"

struct node;
struct node_group;

enum { TRACE_RING = 1024, TRACE_RING_BYTES = 1024 * 1024, TRACE_BATCH = 500, TRACE_BATCH_BYTES = 128 * 1024 };

struct trace {
    bool on;               /* somebody watches, here or elsewhere */
    bool local_watchers;   /* here */
    bool remote_watchers;  /* elsewhere */
    bool local_only;       /* the open event is for this node's watchers alone */
    struct buf event;      /* the open one */
    struct buf batch;      /* for other nodes: events with commas between them */
    uint32_t batch_events; /* since the last batch left */
    uint64_t batch_lost;   /* likewise: left out of it */
    struct buf *ring;      /* TRACE_RING of them; NULL: nobody watches here */
    uint64_t first, next;  /* numbers of the events in the ring */
    uint64_t ring_bytes;
    uint64_t total_lost; /* of all that should be in the ring, since the node began */
};

/* An event begins: its time and kind are written, further members follow with json_key. NULL: there is no room.
 * Requires trace.on. Of a replicated state (g): told by the leader alone; where replicas may lie, by each node to its
 * own watchers. NULL then, too, if it is not this node's to tell. */
struct buf *trace_begin(struct node *n, const char *kind, const struct node_group *g);
void trace_end(struct node *n);
/* What another node told. */
void trace_receive(struct node *n, const char *node, slice_t batch);
/* Several times a second: the batch leaves. */
void trace_duty(struct node *n);
/* Who watches has changed. */
void trace_set_watchers(struct node *n, bool local, bool remote);
void trace_fini(struct node *n);

/* Of a member list of an event: {"seq":..,..}. number: trace.first <= number < trace.next. */
static inline slice_t trace_event(const struct trace *t, uint64_t number)
{
    return buf_slice(&t->ring[number % TRACE_RING]);
}

#endif
