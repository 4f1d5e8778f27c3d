/* What a console shows of the cluster, made once a second while somebody watches (docs/internals/console.md).
 *
 * A view is one JSON object. Each node makes its part of it when the node asks where somebody watches, and there the
 * parts become one. Parts are bounded, so that neither making nor joining them holds up the loop, however much a node
 * has: lists end after views_rows rows, and say how many are missing. */
#ifndef SYN_NODES_BASE_NODE_OBSERVABILITY_CONSOLE_VIEWS_H
#define SYN_NODES_BASE_NODE_OBSERVABILITY_CONSOLE_VIEWS_H

#include "communication/messages.h"
#include "utils/buf.h"

struct json_merge;
struct node;
struct node_group;
struct node_peer;

enum view_kind {
    VIEW_JOINED, /* each node tells of the groups that it leads, and the parts are joined. Where replicas may lie, each
                    shows its own replica alone */
    VIEW_EACH,   /* each node tells of itself: {"nodes":[{"node":..,..},..]} */
};

struct view {
    const char *name;
    const char *command; /* that shows as much: who may not run it does not see this */
    enum view_kind kind;
    void (*put)(struct node *n, struct buf *json);       /* this node's part, an object */
    void (*put_local)(struct node *n, struct buf *json); /* more, at the node where somebody watches; NULL: nothing */
    void (*after_join)(struct node *n, struct json_merge *all); /* a last look at the whole; NULL: none */
};

enum { VIEWS_MAX = 8, VIEW_ROWS = 100, VIEW_BYTES = 64 * 1024 };
#define VIEW_PROTOCOL "protocol" /* no view, but told and asked for like one: protocol_trace.h */
#define VIEW_PROTOCOL_BIT (1u << VIEWS_MAX)

struct view_part {
    struct buf text;
    uint64_t at_ms;
};

struct views {
    uint32_t watched; /* wanted by watchers of this node: a bit for each view */
    uint32_t pending; /* of those asked for at asked_ms: whose parts have not all come */
    uint64_t requested_ms, next_ms;
    struct view_part own[VIEWS_MAX];
    struct view_part *parts;     /* of other nodes, while somebody watches: VIEWS_MAX for each place in node.peers */
    struct buf shown[VIEWS_MAX]; /* as it was joined last */
    uint64_t version[VIEWS_MAX]; /* of that, ascending; 0: not yet */
    uint32_t *peer_watched;      /* by other nodes, for each place in node.peers ... */
    uint64_t *until_ms;          /* ... and for how long */
};

/* Those of the services, then the node's own (doors/cluster_views.c). */
extern const struct view *const CLUSTER_VIEWS[];
const struct view *view_at(uint32_t i); /* NULL: there are no more */

/* What is watched here now: bits of views, VIEW_PROTOCOL_BIT. More than before is made at once. */
void views_watch(struct node *n, uint32_t views);
void views_duty(struct node *n); /* several times a second */
void views_on_watch(struct node *n, struct node_peer *p, const struct peer_watch *m);
void views_on_part(struct node *n, struct node_peer *p, const struct peer_view *m);
void views_send_events(struct node *n, slice_t batch); /* to the nodes that watch the protocol */
void views_fini(struct node *n);
/* True: the next of names with commas between them; it is taken off. */
bool views_next_name(slice_t *names, slice_t *name);

/* For those who make parts. */
uint32_t views_rows(const struct node *n);                                  /* of a list in a part */
bool views_reports_group(const struct node *n, const struct node_group *g); /* this node's part has that group */
/* Adds "unseen" to a joined view: how many of the service's groups nobody told of, since they have no leader or it
 * cannot be asked. */
void views_put_unreported(struct node *n, struct json_merge *all, uint8_t service);

#endif
