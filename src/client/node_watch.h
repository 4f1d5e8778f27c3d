/* Decides when a client that is waiting for a reply should leave its node for another.
 *
 * A frozen node, or one that is cut off from its peers, looks like a healthy node at which a command blocks. No timeout
 * can tell them apart, so the client asks the node on a second connection whether it is ready. It leaves only if
 * another node gives a better answer. A long wait at a healthy node therefore continues, and so does a wait during
 * which the whole cluster is busy or has no leader. */
#ifndef SYN_CLIENT_NODE_WATCH_H
#define SYN_CLIENT_NODE_WATCH_H

#include <stdbool.h>
#include <stdint.h>

struct resp_client;

/* How long a client waits without progress before it checks its node, and between checks. */
enum { NODE_WATCH_INTERVAL_MS = 250 };

/* The state that a client keeps between checks. It starts zeroed. */
struct node_watch {
    struct resp_client *probe; /* the second connection, or NULL */
    uint32_t probed;           /* the index of the address that `probe` connects to */
    bool asks_role;            /* The user may not send SENTINEL CKQUORUM, or the node does not know it. */
    uint64_t connect_ms;       /* the shortest time that connecting and logging in has taken; 0 if not known */
};

/* Checks the node of `c`. Returns true if `c` should go to the address *better instead. It returns by deadline_ms, and
 * within a round trip if the node is healthy. */
bool node_watch_find_better(struct resp_client *c, uint64_t deadline_ms, uint32_t *better);

/* Records how long it took to connect and log in. The checks allow more time on a slow link. */
void node_watch_connected(struct node_watch *w, uint64_t took_ms);

/* Closes the second connection, if there is one. */
void node_watch_close(struct node_watch *w);

#endif
