/* Keeps the time for which long commands block this node or its peers out of all timeouts
 * (docs/internals/long-commands.md).
 *
 * A node is "busy" while its driver sees it working without returning to its sockets. The time in which this node or
 * a peer is busy for at least BUSY_PAUSE_MS is a "pause". Leases never use this module, because they must lapse. */
#ifndef SYN_NODES_BASE_NODE_CLOCKS_BUSY_H
#define SYN_NODES_BASE_NODE_CLOCKS_BUSY_H

#include "communication/busy_frame.h"

#include <stdatomic.h>

struct node;
struct node_peer;
struct request;

enum { BUSY_PAUSE_MS = 200, BUSY_PAUSES_KEPT = 64 };

/* An entry is long if its metered work reaches this amount, which takes about 0.1 s. */
enum { BUSY_LONG_WORK = 100 * 1000 * 1000 };

struct busy_period {
    uint64_t from_ms, until_ms;
};

/* The only part of a node that another thread reads. It is a sequence lock: `changes` is odd during an update. */
struct busy_progress {
    _Atomic uint64_t changes, index, term;
    _Atomic uint32_t group;
};

struct busy {
    bool active;                                 /* busy_advance has something to do. */
    struct busy_period pauses[BUSY_PAUSES_KEPT]; /* A ring of the latest pauses, which do not overlap. */
    uint64_t n_pauses;
    uint64_t paused_ms;       /* The total length of all pauses. */
    uint64_t owed_ms;         /* The part of paused_ms for which log time has yet to stand still. */
    uint64_t own_until_ms;    /* When this node was last busy. */
    uint64_t credit_until_ms; /* PBFT: until this time, the node's own pauses explain why a peer is still busy. */
    struct busy_progress progress;
};

/* --- For timeouts */

/* Returns the time that has passed since `since_ms`, not counting pauses. */
uint64_t busy_waited_ms(const struct node *n, uint64_t since_ms);

/* Returns when a timeout that began at `since_ms` ends, given the pauses so far. */
uint64_t busy_deadline_ms(const struct node *n, uint64_t since_ms, uint64_t timeout_ms);

/* Like busy_deadline_ms, for a timeout that would end at `until_ms` without pauses. */
uint64_t busy_extended_ms(const struct node *n, uint64_t until_ms, uint64_t timeout_ms);

/* Returns a clock that stands still during pauses and never goes back. */
uint64_t busy_clock_ms(const struct node *n);

/* Returns how much longer a request whose timer has fired must wait because of pauses. */
uint64_t busy_request_extension_ms(const struct node *n, const struct request *r);

/* --- For the rest of the node */

/* Accounts for the pauses between the previous step and this one. It need only be called if busy.active is set. */
void busy_advance(struct node *n, uint64_t previous_ms);

/* Handles a BUSY frame from a linked peer. */
void busy_on_frame(struct node *n, struct node_peer *p, const struct busy_frame *f);

/* Publishes the committed entry that is about to be applied. */
static inline void busy_publish(struct busy_progress *p, uint32_t group, uint64_t index, uint64_t term)
{
    uint64_t changes = atomic_load_explicit(&p->changes, memory_order_relaxed);
    atomic_store_explicit(&p->changes, changes + 1, memory_order_relaxed);
    atomic_store_explicit(&p->group, group, memory_order_release);
    atomic_store_explicit(&p->index, index, memory_order_release);
    atomic_store_explicit(&p->term, term, memory_order_release);
    atomic_store_explicit(&p->changes, changes + 2, memory_order_release);
}

/* --- For drivers */

/* Returns the time between two BUSY frames. */
uint64_t node_busy_interval_ms(const struct node *n);

/* Returns the processor time after which a node that is still busy with one entry must be treated as hung. */
uint64_t node_busy_limit_ms(const struct node *n);

/* Returns true, with the initial MAC state in *mac, once BUSY frames may be sent on a link. */
bool node_busy_link(const struct node *n, uint64_t link, struct frame_mac *mac);

/* Returns the frame to send for a node that has been busy for `elapsed_ms`. Any thread may call it during a step. */
struct busy_frame node_busy_frame(const struct node *n, uint64_t elapsed_ms);

/* Reports, before the next step, a period in which the node was busy. The period must not end after that step's time.
 * A period that continues may be reported again, with a later end. */
void node_was_busy(struct node *n, struct busy_period period);

#endif
