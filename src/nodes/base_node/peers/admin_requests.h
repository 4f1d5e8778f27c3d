/* What nodes ask of one another beside entries and reads (admin_requests.c). */
#ifndef SYN_NODES_BASE_NODE_PEERS_ADMIN_REQUESTS_H
#define SYN_NODES_BASE_NODE_PEERS_ADMIN_REQUESTS_H

#include "utils/buf.h"
#include "utils/slice.h"

#include <stdint.h>

struct node;
struct node_group;

enum {
    ADMIN_REJOIN = 1,
    ADMIN_TRANSFER = 2,
    ADMIN_MEMBERS = 3,
    ADMIN_FRESH = 4,
    ADMIN_DAMAGED = 5,
    ADMIN_VERSION = 6,
    ADMIN_UPGRADE = 7,
    ADMIN_IS_MEMBER = 8,
    ADMIN_CLOCK_REQUEST = 12,
    ADMIN_CLOCK_REPLY = 13, /* u64 the asker's monotonic time, u64 the sender's Unix time */
    ADMIN_BOOTSTRAP = 9,
    ADMIN_OLD_COPY = 10,
    ADMIN_CREATION_SETTINGS = 11
};
enum { ADMIN_DIGESTS = 20 /* divergence.h */, ADMIN_PAUSES = 21 /* costly_entries.h */ };

bool admin_for_any_node(slice_t op);   /* not only for the one that leads */
bool admin_allowed_in_bft(slice_t op); /* also of one who may lie */
bool admin_execute(struct node *n, struct node_group *g, uint32_t from, slice_t op, struct buf *reply);

#endif
