/* A live trace of protocol events on all nodes, for clients that watch it in the console (docs/internals/console.md).
 *
 * Each event is a JSON object. Code that emits events checks trace.on first, so nothing is built while no client
 * watches. An event goes into this node's ring buffer if a client watches here, and into a batch that is sent every 100
 * ms to the peers with watching clients. The ring and the batch are bounded, and events that do not fit into a batch
 * are counted as lost. */
#ifndef SYN_NODES_BASE_NODE_OBSERVABILITY_PROTOCOL_TRACE_H
#define SYN_NODES_BASE_NODE_OBSERVABILITY_PROTOCOL_TRACE_H

#include "utils/buf.h"
#include "utils/slice.h"

struct node;
struct node_group;

/* The capacities of the ring and of one batch, in events and in bytes. */
enum { TRACE_RING = 1024, TRACE_RING_BYTES = 1024 * 1024, TRACE_BATCH = 500, TRACE_BATCH_BYTES = 128 * 1024 };

/* A node's state for the protocol trace. */
struct trace {
    bool on;               /* A client watches, on this node or on a peer. */
    bool local_watchers;   /* A client watches on this node. */
    bool remote_watchers;  /* A client watches on a peer. */
    bool local_only;       /* The event being built must not be sent to peers. */
    struct buf event;      /* The event being built. */
    struct buf batch;      /* Comma-separated events that wait to be sent to peers. */
    uint32_t batch_events; /* Events emitted since the last batch was sent. */
    uint64_t batch_lost;   /* Events dropped since the last batch was sent. */
    struct buf *ring;      /* TRACE_RING buffers; NULL while no client watches on this node. */
    uint64_t first, next;  /* The ring holds the events numbered from `first` to `next` - 1. */
    uint64_t ring_bytes;
    /* Events of any node that were dropped before they reached the ring, since this node started. */
    uint64_t total_lost;
};

/* Starts an event with its time and kind, and returns the buffer to which the caller adds fields with json_key.
 * Requires trace.on. Pass `g` if the event describes that group's replicated state, so that clients see it once and not
 * from every replica: under Raft only the leader reports it, and under PBFT each node reports it to its own clients
 * only. Returns NULL if the batch is full or if this node must not report the event. */
struct buf *trace_begin(struct node *n, const char *kind, const struct node_group *g);

/* Completes and publishes the event. Call it only if trace_begin returned a buffer. */
void trace_end(struct node *n);

/* Adds a batch of events from the peer named `node` to the ring. A malformed batch is counted as refused. */
void trace_receive(struct node *n, const char *node, slice_t batch);

/* Sends the current batch to the watching peers, and starts a new one. Called several times a second. */
void trace_duty(struct node *n);

/* Records whether clients watch on this node and on peers, and turns tracing on or off accordingly. */
void trace_set_watchers(struct node *n, bool local, bool remote);

/* Frees the trace's buffers. */
void trace_fini(struct node *n);

/* Returns the JSON object of the event with this number, which stays owned by the ring. Requires t->first <= number <
 * t->next. */
static inline slice_t trace_event(const struct trace *t, uint64_t number)
{
    return buf_slice(&t->ring[number % TRACE_RING]);
}

#endif
