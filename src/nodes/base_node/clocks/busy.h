/* Keeps the time for which long commands block this node or its peers out of timeouts
 * (docs/internals/long-commands.md).
 *
 * A node is "busy" while its driver sees it working without returning to its sockets. The time in which this node or
 * a peer is busy for at least BUSY_PAUSE_MS is a "pause". Leases never use this module, because they must lapse. */
#ifndef SYN_NODES_BASE_NODE_CLOCKS_BUSY_H
#define SYN_NODES_BASE_NODE_CLOCKS_BUSY_H

#include "communication/busy_frame.h"
#include "nodes/base_node/clocks/grace.h"

#include <stdatomic.h>

struct node;
struct node_peer;
struct request;

enum { BUSY_PAUSE_MS = 200, BUSY_PAUSES_KEPT = 64 };

/* A node lacks processor time if it has a processor for less than 1 / BUSY_STARVED_SHARE of the time that it works. */
enum { BUSY_STARVED_SHARE = 6 };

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

/* Pauses that follow each other without a gap. */
struct busy_stretch {
    uint64_t from_ms, until_ms;
    uint64_t longest_ms; /* The length of the longest of them. */
};

/* What a peer's BUSY frames have said about its latest pause. */
struct busy_peer {
    uint64_t from_ms, heard_ms; /* When the pause began, and when its last frame arrived. */
    uint64_t elapsed_ms;        /* Its length according to that frame, or 0 once it has ended. */
    uint64_t lateness_ms;       /* How long the peer has lately paused while this node was free. */
    bool is_slow;               /* The lateness was already high when the pause began, or the peer is starved. */
    bool is_shared;             /* This node paused at the same time, presumably for the same entry. */
};

struct busy {
    bool active;                                  /* busy_advance has something to do. */
    struct busy_stretch pauses[BUSY_PAUSES_KEPT]; /* A ring of the latest pauses, which do not overlap. */
    uint64_t n_pauses;
    uint64_t paused_ms;           /* The total length of all pauses. */
    uint64_t own_paused_ms;       /* The total length of this node's own pauses, between its steps. */
    uint64_t owed_ms;             /* The time for which log time has yet to stand still. */
    uint64_t own_until_ms;        /* When this node was last busy. */
    struct busy_period own_pause; /* This node's latest pause. */
    bool is_uncounted;            /* That pause may still continue, so it is not in the metrics yet. */
    uint64_t credit_until_ms;     /* Until this time, the node's own work explains why a peer is still busy. */
    uint64_t credit_length_ms;    /* How long that work took. */
    /* Until when timeouts wait for busy peers, and the length of their pause so far. */
    uint64_t peers_until_ms, peers_length_ms;
    /* The pauses that have not been logged yet, and the earliest time for the next log line. */
    uint64_t unlogged_count, unlogged_longest_ms, log_at_ms;
    /* The number of consecutive measurements in which this node lacked processor time, and until when it is starved. */
    uint64_t starved_count, starved_until_ms;
    struct grace grace;
    struct busy_progress progress;
};

/* --- For timeouts. Pauses extend one by at most four times the longest of them plus 10 s. */

/* Returns the time that has passed since `since_ms`, not counting pauses. */
uint64_t busy_waited_ms(const struct node *n, uint64_t since_ms);

/* Returns when a timeout that began at `since_ms` ends, given the pauses so far. */
uint64_t busy_deadline_ms(const struct node *n, uint64_t since_ms, uint64_t timeout_ms);

/* Like busy_deadline_ms, for a timeout that would end at `until_ms` without pauses. */
uint64_t busy_extended_ms(const struct node *n, uint64_t until_ms, uint64_t timeout_ms);

/* Returns a clock that stands still during this node's own pauses and never goes back. */
uint64_t busy_clock_ms(const struct node *n);

/* Returns how much longer a request whose timer has fired must wait because of pauses. */
uint64_t busy_request_extension_ms(const struct node *n, const struct request *r);

/* --- For the rest of the node */

/* Accounts for the pauses between the previous step and this one. It need only be called if busy.active is set. */
void busy_advance(struct node *n, uint64_t previous_ms);

/* Handles a BUSY frame from a linked peer. */
void busy_on_frame(struct node *n, struct node_peer *p, const struct busy_frame *f);

/* Stops timeouts until `until_ms` for a pause of peers, which is known to have lasted at least `length_ms`. */
void busy_wait_for_peers(struct node *n, uint64_t until_ms, uint64_t length_ms);

/* Call several times a second. Reports this node's pauses, and hands over its leaderships if it is starved. */
void busy_duty(struct node *n);

/* Returns true if this node has lately received far less processor time than its work needed. */
bool busy_is_starved(const struct node *n);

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
bool node_busy_link(struct node *n, uint64_t link, struct frame_mac *mac);

/* Returns the frame to send for a node that has been busy for `elapsed_ms`. Any thread may call it during a step. */
struct busy_frame node_busy_frame(const struct node *n, uint64_t elapsed_ms);

/* Reports, before the next step, a period in which the node was busy. The period must not end after that step's time.
 * A period that continues may be reported again, with a later end. */
void node_was_busy(struct node *n, struct busy_period period);

/* A measurement of the event loop over at least BUSY_USAGE_MS. */
struct busy_usage {
    uint64_t elapsed_ms;
    uint64_t working_ms; /* The part of elapsed_ms in which the loop waited for neither input nor the log. */
    uint64_t cpu_ms;     /* The processor time that it received. */
};
enum { BUSY_USAGE_MS = 750 };

/* Reports a measurement that has just ended. */
void node_usage_measured(struct node *n, struct busy_usage usage);

#endif
