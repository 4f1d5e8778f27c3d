/* Administrative requests between nodes (FORWARD_ADMIN), which are neither log entries nor reads. */
#ifndef SYN_NODES_BASE_NODE_PEERS_ADMIN_REQUESTS_H
#define SYN_NODES_BASE_NODE_PEERS_ADMIN_REQUESTS_H

#include "utils/buf.h"
#include "utils/slice.h"

#include <stdint.h>

struct node;
struct node_group;
struct node_peer;

/* An admin request consists of the byte SERVICE_ADMIN, one of these codes, and the code's arguments. The codes 4 and
 * 21 are retired. */
enum {
    ADMIN_REJOIN = 1,
    ADMIN_TRANSFER = 2,
    ADMIN_MEMBERS = 3,
    ADMIN_DAMAGED = 5,
    ADMIN_VERSION = 6,
    ADMIN_UPGRADE = 7,
    ADMIN_IS_MEMBER = 8,
    ADMIN_CLOCK_REQUEST = 12,
    ADMIN_CLOCK_REPLY = 13, /* u64 the requester's monotonic time, u64 the sender's Unix time */
    ADMIN_BOOTSTRAP = 9,
    ADMIN_OLD_COPY = 10,
    ADMIN_CREATION_SETTINGS = 11
};
enum { ADMIN_DIGESTS = 20 /* divergence.h */ };
enum { ADMIN_BACKUP_DONE = 30 /* backup_notice.h */, ADMIN_CONDITION = 35 /* peer_condition.h */ };
enum { ADMIN_ARCHIVE_HOLD = 31 /* archive_source.h */, ADMIN_ARCHIVES = 32 /* archive_registry.h */ };
enum { ADMIN_LEVELS = 36 /* recorded_levels.h */ };
enum { ADMIN_MASTER = 40, ADMIN_REFERRAL = 41 }; /* master_choice.h */
enum { ADMIN_CLIENT_PAUSE = 47 /* doors/connections/client_pause.c */ };
enum { ADMIN_SWITCH = 48 /* switch.h */ };
enum { ADMIN_LINKS = 52 /* link_health.h */, ADMIN_REPLACED_DISK = 53 /* replaced_disk.h */ };
enum { ADMIN_FLOW = 56 /* link_flow.h */, ADMIN_RELAY = 57 /* relay.h */, ADMIN_ROOM = 58 /* backoff.h */ };
enum { ADMIN_DESCRIPTION = 60 /* cluster_description.h */, ADMIN_GATEWAY_REFUSED = 61 /* gateway_hello.h */ };
enum { ADMIN_GATEWAY_REPORT = 62 /* gateway_report.h */, ADMIN_GATEWAY_METRICS = 63 /* gateway_metrics.h */ };
enum { ADMIN_USAGE = 70 /* cluster_usage.h */, ADMIN_KILLED_USERS = 71 /* doors/connections/killed_users.h */ };

/* Sends a request whose reply nobody awaits. Returns false, having sent nothing, if `to` is NULL, is not linked, or
 * runs a release that must not receive the request, or if this node is a gateway and the request is one of members. */
bool admin_notify(struct node *n, struct node_peer *to, uint32_t group, slice_t op);

/* Sends such a request on the peer's link, even if the peer is not admitted yet (version_exchange.h). */
void admin_send(struct node *n, struct node_peer *to, uint32_t group, slice_t op);

/* Returns true if any node may execute this request, and false if only the group's leader may. */
bool admin_for_any_node(slice_t op);

/* Executes the admin request `op` of node `from`. Returns true when `reply` holds the RESP reply, or false if the
 * request has not finished and must be retried. */
bool admin_execute(struct node *n, struct node_group *g, uint32_t from, slice_t op, struct buf *reply);

#endif
