/* What a node consists of. Its groups, links, requests and snapshots have their own headers in base_node/; what clients
 * see is behind doors/, and what each service keeps behind service.h. Nothing outside src/nodes includes this. */
#ifndef SYN_NODES_NODE_STATE_H
#define SYN_NODES_NODE_STATE_H

#include "nodes/base_node/replica/costly_entries.h"
#include "nodes/base_node/membership/creation_settings.h"
#include "nodes/base_node/replica/divergence.h"
#include "nodes/base_node/membership/replication_factor.h"
#include "nodes/base_node/membership/bootstrap.h"
#include "nodes/base_node/groups.h"
#include "nodes/base_node/membership/cluster_meta.h"
#include "nodes/base_node/links.h"
#include "nodes/base_node/membership/service_layout.h"
#include "nodes/base_node/observability/protocol_trace.h"
#include "nodes/base_node/observability/console_views.h"
#include "nodes/node.h"
#include "nodes/service.h"
#include "utils/assert.h"
#include "utils/bounds.h"
#include "utils/log.h"
#include "utils/map.h"
#include "utils/metrics.h"
#include "utils/prng.h"
#include "utils/timer_wheel.h"

struct doors;
struct request;

struct persist_wait {
    uint64_t seq;
    uint32_t group;
    uint64_t persist_no;
};

struct node {
    struct node_options opt;
    char name[64]; /* as it was at the start; the members may not have it any more */
    uint64_t now_ms, wall_ms, started_ms, started_wall_ms;
    struct wall_clock wall; /* Unix time as a majority of the nodes has it */
    uint64_t read_ms;       /* what had come over links by then was handed in */
    uint64_t turn_no;       /* of the loop turn */
    struct prng prng;
    uint64_t entropy_calls; /* how often node_entropy was asked */
    uint64_t hash_key;
    uint64_t boot_id; /* tells this process from another one with the same incarnation */
    uint64_t origin;  /* of our immediate requests; | 1 for waiting ones */
    bool fresh;
    bool begun;
    uint32_t n_rejoin_writes; /* groups with a rejoin_log_seq */
    bool stopping;
    bool stop_sent;
    uint64_t stop_at_ms;
    bool space_low, space_full; /* no next segment; not even this one takes more */
    enum store_reach store_reach;
    uint64_t low_bytes;  /* taken while low */
    uint64_t held_bytes; /* entries and young messages in memory */
    struct snapshot_disk disk;
    uint64_t log_blocks;        /* of the log that are durable, of all that were ever written */
    uint64_t blocks_persist_ms; /* when KNOWN is to have the peers' next */
    uint64_t log_offset;        /* where the next batch of records lies in the log */
    bool failed;
    bool version_too_old; /* for an entry that is committed: nothing is applied any more, the process ends */

    struct node_group *groups; /* opt.groups of them */
    void *priv[SERVICE_IDS];   /* what each service keeps beside the groups, by its id */
    uint32_t *dirty, *dirty_next;
    uint32_t n_dirty;

    struct node_peer peers[NODE_PEERS_MAX]; /* members and others that a group still needs; id 0: free
                                               (base_node/peers/peer_table.c) */
    uint32_t n_peers;                       /* places that were ever taken */
    uint32_t cluster_version;               /* the cluster's version as this node knows it */
    uint64_t acl_version;  /* newest version of the cluster's users that this node has or has heard of (nodes/access/);
                        0:  nobody has made any */
    uint64_t upgrade_term; /* in which this leader of group 0 proposed a newer one */
    struct cluster_meta meta;
    struct bootstrap bootstrap;
    struct replication_factor replication;
    struct divergence divergence;
    struct costly_entries costly;
    struct service_layout layout; /* which groups have which services */
    uint64_t
        types_announce_ms; /* when peers are told again what this node was started to serve, if it does not count yet */
    uint64_t types_warn_ms; /* when what is odd about NODE_TYPE may be said again */
    uint64_t cluster_id;    /* made by the first leader of group 0; 0: not known yet */
    struct log_limit link_log;
    uint64_t members_version;  /* index of the meta entry that set the member list last; 0: CLUSTER_NODES */
    uint64_t members_meta_seq; /* the state of KNOWN that has them */
    struct map links;          /* by link id */

    uint64_t next_seq;
    struct map requests; /* by seq */
    struct request *free_requests;
    uint64_t n_requests, n_parked;
    uint64_t pending_work; /* units of work that wait for the cluster and time out (doors/throttle.c) */
    uint64_t parked_retry_ms;
    uint64_t rerouted_ms; /* when a write was last parked or sent again (doors/pipeline_order.c); 0: never */
    uint64_t peers_check_ms;
    struct timer_wheel wheel;

    uint64_t log_seq, log_done, log_began_ms;
    uint64_t awake_until_ms; /* somebody waits for this node who waits for no log: the loop does not sleep during its
                                writes */
    uint32_t batch_entries;  /* proposed here and not yet on their way */
    uint32_t batch_expected;
    uint64_t batch_began_ms;
    struct buf log_buf;         /* this turn's records */
    struct persist_wait *waits; /* ring */
    uint32_t waits_head, waits_count, waits_cap;

    uint64_t read_ctx_next;
    uint64_t housekeeping_ms, keepalive_ms;
    uint32_t gossip_at;
    struct buf scratch;

    struct trace trace;
    struct views views;
    struct doors *doors;
    struct metrics metrics;
    struct effects *fx;             /* during a step */
    struct effects startup_effects; /* of the start, for the first step */
    struct node_observer observer;
    uint64_t deadline_ms;
};

/* Frees what may hold millions of objects, if it is not NULL: beside the loop (EF_DISCARD), or at once outside of a
 * step. */
void node_discard(struct node *n, void (*discard)(void *what), void *take_what);
/* Has something done on another thread that takes long (EF_WORK), during a step; worked gets it back. */
struct node_work {
    void (*work)(void *what);
    void (*worked)(struct node *n, void *what);
    void (*discard)(void *what);
};
void node_work(struct node *n, const struct node_work *w, void *take_what);
void node_entropy(struct node *n, void *out, size_t bytes); /* at most 64; as good as node_options.dice */
/* The groups that have the names of a service. */
static inline struct group_span node_groups_of(const struct node *n, uint8_t service)
{
    return n->layout.groups_of[service];
}
void node_log(struct node *n, enum log_level level, struct log_about about, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));
void node_log_text(struct node *n, enum log_level level, struct log_about about,
                   slice_t text);     /* of any length and bytes */
void node_stay_awake(struct node *n); /* for a few milliseconds */
void node_shutdown(struct node *n);
/* Who a node instance is in request ids: never 0, lowest bit 0 (waiting requests set it). */
uint64_t node_origin(uint64_t uuid, uint64_t incarnation);

#endif
