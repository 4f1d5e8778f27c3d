/* Builds the views of the cluster that the console shows, once a second while a client watches them
 * (docs/internals/console.md).
 *
 * A view is one JSON object. The node with the watching client requests a part from every node, and merges the parts.
 * Parts are bounded, so that building and merging them never stalls the event loop: a list stops after views_rows rows
 * and reports how many were omitted. */
#ifndef SYN_NODES_BASE_NODE_OBSERVABILITY_CONSOLE_VIEWS_H
#define SYN_NODES_BASE_NODE_OBSERVABILITY_CONSOLE_VIEWS_H

#include "communication/messages.h"
#include "utils/buf.h"

struct conn;
struct json_merge;
struct node;
struct node_group;
struct node_peer;

/* How the nodes' parts are combined into a view. */
enum view_kind {
    /* Each node reports on the groups that it leads, and the parts are merged. Under PBFT a node shows only its own
     * replica. */
    VIEW_JOINED,
    VIEW_EACH, /* Each node reports on itself, and the parts are listed: {"nodes":[{"node":..,..},..]} */
};

/* The definition of one view. */
struct view {
    const char *name;
    const char *command; /* A command that reveals the same data. Only users who may run it see the view. */
    enum view_kind kind;
    void (*put)(struct node *n, struct buf *json); /* Appends this node's part, a JSON object. */
    /* Appends a JSON object that is merged in only on the node to which the watching client is connected. May be
     * NULL. */
    void (*put_local)(struct node *n, struct buf *json);
    /* A view whose parts `after_join` reads with views_part_of. It is requested along with this one, and must precede
     * it in view_at. May be NULL. */
    const struct view *needs;
    /* Makes final changes to the merged view. May be NULL. */
    void (*after_join)(struct node *n, struct json_merge *all);
    /* Appends what one client may see of the merged view, whose `version` is that of struct views. If this is NULL,
     * every client that may see the view receives it unchanged. */
    void (*put_for)(struct node *n, const struct conn *c, slice_t merged, uint64_t version, struct buf *json);
    /* The lists whose rows belong to a database. A user receives only the rows of the databases in which it may run
     * `command`. A row's `member` is a stored name, or, if it is called "db", the database's number. */
    struct {
        const char *list, *member;
    } by_database[2];
};

/* The maximum number of views, the maximum rows of a list in one part, and the byte budget of one part. */
enum { VIEWS_MAX = 10, VIEW_ROWS = 100, VIEW_BYTES = 64 * 1024 };

/* The live stream of protocol events (protocol_trace.h) is not a view, but peers request and send it with the same
 * messages. These are its name in those messages and its bit in a set of views. */
#define VIEW_PROTOCOL "protocol"
#define VIEW_PROTOCOL_BIT (1u << VIEWS_MAX)

/* One node's part of a view, and when it was built or received (0 if never). */
struct view_part {
    struct buf text;
    uint64_t at_ms;
};

/* A node's state for all views. A set of views is a bit mask, indexed as in view_at. */
struct views {
    uint32_t watched; /* The views that this node's clients watch. */
    uint32_t pending; /* The views requested at requested_ms whose parts have not all arrived. */
    uint64_t requested_ms, next_ms;
    struct view_part own[VIEWS_MAX];
    /* The peers' parts, VIEWS_MAX for each slot of node.peers. NULL while no client watches. */
    struct view_part *parts;
    struct buf shown[VIEWS_MAX]; /* The latest merged JSON of each view. */
    uint64_t version[VIEWS_MAX]; /* Incremented whenever `shown` changes; 0 before the first merge. */
    uint32_t *peer_watched;      /* For each slot of node.peers, the views that the peer watches. */
    uint64_t *until_ms;          /* For each slot of node.peers, when the peer's subscription expires. */
};

/* The views that belong to no service, terminated by NULL (doors/views/cluster_views.c). */
extern const struct view *const CLUSTER_VIEWS[];

/* Each node's report on itself (doors/views/node_view.c). */
extern const struct view NODES_VIEW;

/* Returns view number `i`, or NULL after the last one. The services' views come first, then CLUSTER_VIEWS. */
const struct view *view_at(uint32_t i);

/* Sets the views that this node's clients watch, as a mask that may include VIEW_PROTOCOL_BIT. Newly watched views are
 * requested at once. */
void views_watch(struct node *n, uint32_t views);

/* Requests and merges the parts that are due, and sends pending trace events. Called several times a second. */
void views_duty(struct node *n);

/* Handles PEER_WATCH: sends the requested parts to the peer, and renews its subscription. */
void views_on_watch(struct node *n, struct node_peer *p, const struct peer_watch *m);

/* Handles PEER_VIEW, which carries a peer's part of a view or a batch of its trace events. */
void views_on_part(struct node *n, struct node_peer *p, const struct peer_view *m);

/* Sends a batch of trace events to the peers that watch the protocol trace. */
void views_send_events(struct node *n, slice_t batch);

/* Frees the memory of all views and of the protocol trace. */
void views_fini(struct node *n);

/* Moves the first name of the comma-separated list *names into *name. Returns false if that name is empty, as it is at
 * the end of the list. */
bool views_next_name(slice_t *names, slice_t *name);

/* --- Helpers for the functions that build parts */

/* Returns the maximum number of rows that a list in one part may have. It shrinks as the cluster grows. */
uint32_t views_rows(const struct node *n);

/* Returns true if this node includes group `g` in its part of a view: under Raft if it leads the group and is serving,
 * and under PBFT if it has a replica and reaches a quorum. */
bool views_reports_group(const struct node *n, const struct node_group *g);

/* Returns a member's part of a watched view, or an empty slice if the member has not sent one recently. */
slice_t views_part_of(struct node *n, const struct view *v, node_id_t member);

/* Adds the field "unseen" to the merged view `v`. It counts the service's groups that no part covers, because they have
 * no leader or their leader did not answer. */
void views_put_unreported(struct node *n, struct json_merge *all, uint8_t service);

#endif
