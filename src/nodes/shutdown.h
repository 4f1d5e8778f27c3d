/* Stops a node cleanly: every command that it has begun is answered, and its leaderships go to other nodes
 * (docs/internals/shutdown.md). */
#ifndef SYN_NODES_SHUTDOWN_H
#define SYN_NODES_SHUTDOWN_H

#include <stdbool.h>
#include <stdint.h>

struct node;

/* The progress of a shutdown. It is valid while node.stopping is set. */
struct shutdown {
    uint64_t began_ms;
    uint64_t next_step_ms;
    /* True once the node closes its client connections, which it has done since drain_began_ms. */
    bool draining;
    uint64_t drain_began_ms;
    bool owes_replies; /* Commands may still begin, or have begun and are not answered yet. */
};

/* Begins the shutdown, which ends with EF_STOP. Further calls do nothing. */
void node_shutdown(struct node *n);

/* Advances the shutdown if a step is due. */
void shutdown_timers(struct node *n);

/* Returns the time of the next step, or UINT64_MAX if the node is not shutting down. */
uint64_t shutdown_deadline_ms(const struct node *n);

#endif
