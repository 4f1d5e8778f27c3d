/* Defines struct node, and the helpers that all parts of a node share. Groups, links, requests and snapshots have their
 * own headers in base_node/, client connections are in doors/, and services plug in through service.h. Only code in
 * src/nodes includes this file.
 *
 * A node does no I/O itself. Its "driver", the server or the simulator, feeds it events (EV_*) and carries out the
 * effects (EF_*) that it emits. A "turn" is one iteration of the event loop, and a "step" is one call of node_step.
 * Times are milliseconds on the node's monotonic clock, unless they are called wall times. */
#ifndef SYN_NODES_NODE_STATE_H
#define SYN_NODES_NODE_STATE_H

#include "nodes/base_node/clocks/busy.h"
#include "nodes/base_node/replica/costly_entries.h"
#include "nodes/base_node/membership/creation_settings.h"
#include "nodes/base_node/replica/divergence.h"
#include "nodes/base_node/replica/group_schedule.h"
#include "nodes/base_node/membership/placement_record.h"
#include "nodes/base_node/membership/redundancy.h"
#include "nodes/base_node/membership/replication_factor.h"
#include "nodes/base_node/membership/bootstrap.h"
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/base_node/fault_model.h"
#include "nodes/base_node/gateways/gateway_role.h"
#include "nodes/base_node/gateways/gateway_table.h"
#include "nodes/base_node/groups.h"
#include "nodes/base_node/membership/cluster_meta.h"
#include "nodes/base_node/recovery/archive_holds.h"
#include "nodes/base_node/recovery/archive_registry.h"
#include "nodes/base_node/links.h"
#include "nodes/base_node/membership/service_layout.h"
#include "nodes/base_node/observability/protocol_trace.h"
#include "nodes/base_node/observability/console_views.h"
#include "nodes/base_node/observability/server_counters.h"
#include "nodes/base_node/recovery/switch.h"
#include "nodes/base_node/routing/reply_transfer.h"
#include "nodes/node.h"
#include "nodes/replicated/engine/engine_caches.h"
#include "nodes/service.h"
#include "nodes/shutdown.h"
#include "nodes/tenants/tenant_table.h"
#include "utils/assert.h"
#include "utils/bounds.h"
#include "utils/log.h"
#include "utils/map.h"
#include "utils/metrics.h"
#include "utils/prng.h"
#include "utils/timer_wheel.h"

struct doors;
struct request;

/* A group that waits for a log write to become durable. */
struct persist_wait {
    /* The sequence number of the EF_LOG effect that contains the group's records. */
    uint64_t seq;
    uint32_t group;
    /* The number to pass to consensus_persisted once that write is durable. */
    uint64_t persist_no;
};

/* The whole state of one node. Only the thread that runs the event loop may access it. */
struct node {
    struct node_options opt;
    const struct fault_model *faults; /* that of opt.protocol */
    /* The node's name at start-up. It stays valid even if the node is removed from the member list. */
    char name[64];
    /* The monotonic time and the Unix time of the current event, and the same two clocks at start-up. */
    uint64_t now_ms, wall_ms, started_ms, started_wall_ms;
    struct wall_clock wall; /* Unix time according to a majority of the nodes */
    /* Everything that peers had sent by this time has been read. Timeouts for silent peers use it instead of now_ms, so
     * that a peer is not blamed when this node was too busy to read. */
    uint64_t read_ms;
    uint64_t turn_no; /* counts the turns of the event loop */
    struct prng prng;
    uint64_t entropy_calls; /* counts node_entropy calls made without opt.entropy */
    /* The random key of this process's hash tables. */
    uint64_t hash_key;
    /* A random number that identifies this process. The incarnation (the data directory's start count) is not enough,
     * because a copy of the directory repeats it. */
    uint64_t boot_id;
    /* Identifies this process in request IDs (node_origin). Requests that may wait at the leader use origin | 1. */
    uint64_t origin;
    /* True if the disk held no state at start-up and the node has not joined or created a cluster yet. */
    bool fresh;
    /* True once the first event has arrived and the consensus instances have been created. */
    bool begun;
    uint32_t n_rejoin_writes; /* the number of replicas whose right to vote again is being logged */
    /* Shutdown: whether it has begun, whether EF_STOP has been emitted, and its progress. */
    bool stopping;
    bool stop_sent;
    struct shutdown shutdown;
    /* The last notice that the peers were sent (enum peer_condition), and when. */
    uint8_t conditions_sent;
    uint64_t conditions_sent_ms;
    struct master_choice master_choice;
    struct disk_health disk_health;
    /* space_low means that the disk has no room for another log segment, so only writes that free space are accepted.
     * space_full means that the current segment is used up and cannot grow, and log_ends that it nearly is. */
    bool space_low, space_full, log_ends;
    enum store_reach store_reach;
    struct space_ration ration;
    struct disk_sharing disk_sharing;
    uint64_t held_bytes; /* memory used by log entries and by messages that are still in RAM */
    struct snapshot_disk disk;
    /* The number of log blocks that this data directory has ever made durable. Peers remember it, and so notice if the
     * node restarts from an old copy of the directory (base_node/recovery/old_copy.c). */
    uint64_t log_blocks;
    /* The earliest time at which the peers' log_blocks counts are next saved to disk. */
    uint64_t blocks_persist_ms;
    uint64_t log_offset; /* the log position at which the next batch of records is written */
    /* True if the cluster needs a newer release than this one. The node applies no further entries, and the process
     * exits. */
    bool version_too_old;
    struct processors processors;
    struct blocking_disk blocking_disk;
    /* The group, if any, that could not finish a log entry because it could not read a message. Its state then differs
     * from that of the other replicas, so no further effect may leave the node. */
    const struct node_group *unreadable;

    struct node_group *groups; /* an array of opt.groups items */
    void *priv[SERVICE_IDS];   /* each service's private memory, indexed by service ID */
    /* The IDs of the groups to process at the end of this turn, and a spare array that is swapped in while they are
     * processed. */
    uint32_t *dirty, *dirty_next;
    uint32_t n_dirty;
    struct group_schedule schedule;

    /* The members, and other nodes that some group still needs. A slot with ID 0 is free
     * (base_node/peers/peer_table.c). */
    struct node_peer peers[NODE_PEERS_MAX];
    uint32_t n_peers;         /* the number of slots that have ever been used */
    uint32_t cluster_version; /* the newest cluster version that this node knows to be in effect */
    /* The newest version of the user table that this node has, or knows to exist (nodes/access/). It is 0 if no user
     * has ever been created or changed. */
    uint64_t acl_version;
    /* The term in which this node, as leader of group 0, last proposed a newer cluster version. */
    uint64_t upgrade_term;
    struct cluster_meta meta;
    struct archive_holds archives;
    struct archive_registry archive_registry;
    struct bootstrap bootstrap;
    struct version_floor floor;
    struct replication_factor replication;
    struct divergence divergence;
    struct switch_progress switching;
    struct costly_entries costly;
    struct busy busy;
    struct service_layout layout; /* which groups run which services */
    struct keyspace_layout keyspace_layout;
    /* The earliest time at which this node announces its NODE_TYPE to its peers again, if the cluster has not recorded
     * it yet. */
    uint64_t types_announce_ms;
    uint64_t zone_announce_ms; /* the same for its NODE_ZONE */
    uint64_t types_warn_ms;    /* the earliest time of the next warning about NODE_TYPE */
    uint64_t cluster_id;       /* chosen by the first leader of group 0; 0 if not known yet */
    /* Limits the rate of log lines about links. */
    struct log_limit link_log;
    /* The index of the entry in group 0 that last changed the member list, or 0 if the list comes from
     * CLUSTER_NODES. */
    uint64_t members_version;
    /* The sequence number of the EF_CLUSTER_META write that saves the current member list to disk. */
    uint64_t members_meta_seq;
    struct placement_record placement;
    struct redundancy_record redundancy;
    struct link_health link_health;
    /* A ring with the names of the latest nodes that this process saw leave the member list, and how many it has seen.
     * They let `synaxis status` tell a removed node from a mistyped name. */
    char removed_members[16][64];
    uint32_t n_removed_members;
    struct map links;                /* connections to peers, by link ID */
    struct relay *relay;             /* owned; the relayed links that begin, end or pass through here */
    struct gateway_table gateways;   /* the gateways that this member serves */
    struct gateway_role *as_gateway; /* owned; NULL unless this node is a gateway itself */

    /* The sequence number of this node's next request. */
    uint64_t next_seq;
    struct map requests; /* outstanding requests, by sequence number */
    /* Finished requests that are kept for reuse. */
    struct request *free_requests;
    /* The number of outstanding requests, and how many of them are parked: kept unsent because their group has no known
     * leader. */
    uint64_t n_requests, n_parked;
    /* The estimated cost of the requests that wait for the cluster and can time out. While it is too high, clients are
     * throttled (doors/connections/throttle.c). */
    uint64_t pending_work;
    bool clients_are_crowded; /* This is doors_are_crowded() at the end of the last turn. */
    /* The time at which parked requests are next retried. */
    uint64_t parked_retry_ms;
    struct reply_transfers transfers;
    uint64_t n_resent; /* The number of outstanding requests that have been resent and do not block. */
    uint64_t peers_check_ms;
    struct timer_wheel wheel;

    /* The sequence numbers of the last EF_LOG emitted and of the last one known to be durable, and the time at which
     * the last one was emitted. */
    uint64_t log_seq, log_done, log_began_ms;
    uint64_t usual_flush_us; /* a moving average of the duration of log writes */
    /* Until this time, the driver must keep reading its sockets during log writes (node_stay_awake). */
    uint64_t awake_until_ms;
    uint32_t batch_entries; /* entries proposed here that have not been sent out yet */
    /* The expected size of a batch, estimated from recent ones. A much smaller batch is held back briefly. */
    uint32_t batch_expected;
    /* The time at which the first entry of the current batch was proposed. */
    uint64_t batch_began_ms;
    struct buf log_buf;         /* the log records of this turn */
    struct persist_wait *waits; /* a ring buffer, oldest first */
    uint32_t waits_head, waits_count, waits_cap;

    /* The ID of the next read confirmation that is requested from the consensus protocol. */
    uint64_t read_ctx_next;
    /* The times at which periodic work and the keepalives to peers are next due. */
    uint64_t housekeeping_ms, keepalive_ms;
    /* Every second keepalive tells the peers of one group that this node leads, in round-robin order. This is the
     * current one. */
    uint32_t gossip_at;
    bool gossip_is_due;   /* The current round of keepalives reports that group. */
    uint32_t announce_at; /* The slot in `peers` that members_announce_next served last. */
    uint64_t broadcasts;  /* counts the messages that go to several peers, but only once to each */
    struct buf scratch;

    struct engine_caches caches;
    struct trace trace;
    struct views views;
    struct doors *doors;
    struct metrics metrics;
    struct server_counters counters;
    struct tenant_table tenants;
    struct effects *fx;             /* the output list of the current step; NULL between steps */
    struct effects startup_effects; /* effects produced during start-up, emitted by the first step */
    struct node_observer observer;
    /* The time by which the driver must deliver the next event. */
    uint64_t deadline_ms;
};

/* Takes ownership of `take_what`, which may be NULL, and frees it with `discard`. Use it for structures that may hold
 * millions of objects: during a step they are freed on another thread (EF_DISCARD). Outside a step they are freed at
 * once. */
void node_discard(struct node *n, void (*discard)(void *what), void *take_what);
/* The callbacks of a slow job that runs on a worker thread (EF_WORK). */
struct node_work {
    /* Does the job on the worker thread. It must access nothing except `what`. */
    void (*work)(void *what);
    /* Receives the result on the event loop. It is not called if the node stops first. */
    void (*worked)(struct node *n, void *what);
    /* Frees `what`. It is always called last, on any thread. */
    void (*discard)(void *what);
};
/* Starts a job on a worker thread, and takes ownership of `take_what`. Must be called during a step. */
void node_work(struct node *n, const struct node_work *w, void *take_what);
/* Fills `out` with 16 to 64 random bytes. They are fit for secrets only if node_options.entropy is a secure source. */
void node_entropy(struct node *n, void *out, size_t bytes);
/* Returns the range of groups that store the keys, locks or topics of a service. */
static inline struct group_span node_groups_of(const struct node *n, uint8_t service)
{
    return n->layout.groups_of[service];
}
/* Returns true if the group is among those of the service. */
static inline bool node_group_serves(const struct node *n, uint32_t group, uint8_t service)
{
    return layout_group_serves(&n->layout, group, service);
}
static inline struct cluster_shape node_shape(const struct node *n)
{
    return (struct cluster_shape){.layout = &n->layout,
                                  .bounds = n->opt.bounds,
                                  .groups = n->opt.groups,
                                  .virtual_nodes = n->opt.virtual_nodes,
                                  .bft_members = consensus_is_bft(n->opt.protocol) ? n->opt.n_members : 0,
                                  .is_single = n->keyspace_layout.single};
}
/* These work like shape_name_spread() and shape_name_group(). They fill in only the fields that those use, because
 * they run for every command. */
static inline enum name_spread node_name_spread(const struct node *n, uint8_t service)
{
    return shape_name_spread(&(struct cluster_shape){&n->layout, .is_single = n->keyspace_layout.single}, service);
}
static inline uint32_t node_name_group(const struct node *n, uint8_t service, slice_t name)
{
    return shape_name_group(&(struct cluster_shape){&n->layout, .is_single = n->keyspace_layout.single}, service, name);
}
/* Returns the group that holds the stream of this name: its key, its entries and its consumer groups. */
static inline uint32_t node_stream_group(const struct node *n, slice_t name)
{
    return node_name_group(n, n->layout.stream_service, name);
}
/* Emits a log line, truncated to 511 bytes. Outside a step the line is dropped. */
void node_log(struct node *n, enum log_level level, struct log_about about, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));
/* Like node_log, but for unformatted text of any length that may contain any bytes. */
void node_log_text(struct node *n, enum log_level level, struct log_about about, slice_t text);
/* While a log write is in progress, the driver may stop reading its sockets, and handle all input in one batch
 * afterwards. This function prevents that for the next few milliseconds. Call it when peers wait for replies that do
 * not need the log. */
void node_stay_awake(struct node *n);

/* Returns true if recent log writes were so short that delaying writes, in order to batch them, is worthwhile. */
bool node_disk_is_quick(const struct node *n);
/* Returns the origin, the number that identifies one run of a node in request IDs. It is derived from the data
 * directory's ID and its start count, and is never 0. Its lowest bit is 0, because requests that may wait at the leader
 * set that bit. */
uint64_t node_origin(uint64_t uuid, uint64_t incarnation);

#endif
