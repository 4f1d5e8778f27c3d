/* Tracks each member's NODE_ZONE, the failure domain that it shares with other nodes.
 *
 * As with NODE_TYPE, a node's setting is only a request. The placement uses the zone in the member list, which entries
 * of group 0 change, so that all leaders compute the same placement. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_ZONES_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_ZONES_H

#include "nodes/node.h"
#include "utils/buf.h"

struct node_peer;

/* These functions write and read the optional NODE_ZONE field at the end of ADMIN_VERSION. */
void zones_encode_setting(const struct node *n, struct buf *op);
void zones_decode_setting(struct node_peer *p, struct reader *r);

/* Returns the zone of a member or peer: the recorded one, or else the one that it has reported, or else "". */
const char *zone_of(struct node *n, node_id_t id);

/* Returns true if zone_of knows the zone of some member. */
bool zones_in_use(struct node *n);

/* Returns true if the member list records a zone for some member. */
bool zones_are_recorded(const struct node *n);

/* Returns a number that is the same for exactly the members with the same recorded zone as `m`, or 0 if it has none. */
uint32_t zones_number(const struct node *n, const struct node_member *m);

/* Runs periodically. The leader of group 0 proposes an entry for each member whose setting is not recorded. */
void zones_duty(struct node *n);

/* Applies a META_NODE_ZONE operation to the member list. The caller then stores and announces the list. */
void zones_apply(struct node *n, struct reader *r);

/* Appends the zones of the member list. */
void zones_save(const struct node *n, struct buf *out);

/* Reads what zones_save wrote into the `count` members of `list`. Returns false if the bytes are malformed. */
bool zones_load(struct reader *r, struct node_member *list, uint32_t count);

#endif
