/* Adds a gateway to the explorer's world (docs/internals/gateway-copies.md). Without world_options.gateway, none of
 * these functions has an effect. */
#ifndef SYN_TESTS_MESI_GATEWAY_H
#define SYN_TESTS_MESI_GATEWAY_H

#include "mesi_world.h"
#include "nodes/cache_node/coherence/lending.h"

static inline bool is_gateway(const struct world *w, uint32_t node)
{
    return w->o.gateway && node == w->o.nodes - 1;
}

/* Turns a member's options into those of the gateway's cacher. */
void gateway_set_options(struct cacher_options *o);

/* Lets the gateway read, without faults, until it has a lease and a copy of the key. */
void gateway_borrow(struct world *w, uint8_t key);

/* Sends a message of the gateway's cacher. */
void gateway_send(struct world *w, const struct cache_msg *m);

/* Delivers a message of the gateway to the node of the home with this number. */
void gateway_receive(struct world *w, uint8_t home, const struct cache_msg *m);

/* Returns true if a member must not send this REPORT yet. It then asks the gateway to drop its copies. */
bool gateway_withholds_report(struct world *w, uint8_t node, const struct cache_msg *report);

/* Makes a restarted member forget what it has lent. */
void gateway_on_restart(struct world *w, uint8_t node);

/* Returns true if the message is a value that may not leave its home, because its entry is not settled. */
bool gateway_holds_value(const struct world *w, const struct world_msg *m);

/* Returns true if the home waits for this ACK of the gateway. Otherwise it never will. */
bool gateway_ack_counts(struct home *h, const struct cache_msg *ack);

/* Returns true if the directory records that the gateway may have a copy of the key. */
bool gateway_has_loan(struct home *h, slice_t key);

/* Advances the settled index, and sets w->broken if a lent lease violates GC1. Call it after every step. */
void gateway_check(struct world *w);

/* Prints each case of lending that no scenario has reached so far, and returns their number. */
uint32_t gateway_report_unreached(void);

#endif
