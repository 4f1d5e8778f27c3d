/* The interface between the node and its services: locks, the queue, the cache, access control and the engine.
 *
 * A service consists of a replicated state machine in each group (struct machine_ops), private memory for each node and
 * each group, and the hooks of struct service, through which the node drives it. services.h lists the services. A
 * service may call any function of the node.
 *
 * A hook belongs here only if several services implement the same concept. The node reaches the needs of one particular
 * service through the plain functions of service_calls.h.
 *
 * "Log time" is a group's own clock. It is recorded in the entries, so all replicas agree on it, and it stops while the
 * group has no leader (docs/internals/time.md). Other times are on this node's clock unless stated otherwise. */
#ifndef SYN_NODES_SERVICE_H
#define SYN_NODES_SERVICE_H

#include "communication/messages.h"
#include "consensus/consensus.h"
#include "nodes/base_node/routing/reply.h"
#include "nodes/replicated/space_class.h"
#include "nodes/service_ids.h"
#include "nodes/state_machine/applied_op.h"
#include "utils/buf.h"
#include "utils/hash_ring.h"
#include "utils/slice.h"

struct conn;
struct service_api;
struct event;
struct group_split;
struct inspection;
struct node;
struct node_group;
struct node_peer;
struct pending_read;
struct reseed;
struct request;
struct tenant_levels;
struct view;

/* Receives the result of machine_chunks.read. `chunk` is empty if it cannot be read now. */
typedef void (*chunk_read_fn)(struct node *n, struct node_group *g, uint64_t arg, slice_t chunk);
/* The length of a chunk's location: u64 file, u32 offset and u32 bytes. */
enum { CHUNK_LOCATION_BYTES = 16 };
/* Transfers the state of a machine that keeps part of it in files of its own (the queue's messages).
 *
 * That data is divided into chunks, whose locations on disk differ between nodes. Under PBFT the chunks are identical
 * on all replicas. A snapshot lists them by their SHA-256 digests, and a chunk's number is its index in that list.
 * Under Raft each replica has chunks of its own, and only the functions from `merge` to `get_locations` are used. */
struct machine_chunks {
    /* Appends the 32-byte digests of the snapshot's chunks to `digests`, and their locations, which are valid only on
     * this node, to `locations`. Called once after snapshot_begin. */
    void (*get_manifest)(void *m, struct buf *digests, struct buf *locations);
    /* Restores the chunks of a snapshot that this node wrote, from the locations that get_manifest returned. Called
     * between restore_head and restore_end. Returns false if the locations are invalid. */
    bool (*restore)(void *m, slice_t locations);
    /* Moves the chunks that the `old` machine already has into the new machine `m`, and sets present[i] to 1 for each
     * of them. Called first when a snapshot is fetched from other replicas. The missing chunks then arrive through
     * `receive`, in any order, before restore_end. */
    void (*reuse)(void *m, void *old, slice_t digests, uint8_t *present);
    /* The Raft counterpart of `reuse`. `table` is head part number `table_part` of the leader's snapshot. Gives the new
     * machine `m` those of its messages that the machines `own` and `earlier` have; `earlier` may be NULL. Appends the
     * locations of the leader's chunks that are still missing. Returns false if the table is malformed. */
    bool (*merge)(void *m, slice_t table, void *own, void *earlier, struct buf *missing);
    uint32_t table_part;
    /* Moves all chunks from `old`, which is about to be freed, to the empty machine `m`. */
    void (*take_over)(void *m, void *old);
    /* Adds a fetched chunk. Under PBFT its digest has been verified. Returns false if it is malformed. */
    bool (*receive)(void *m, slice_t chunk);
    /* Returns how many bytes of chunks have not been written to disk yet. */
    uint64_t (*unwritten_bytes)(const void *m);
    /* Appends the chunks' locations and their files, once all chunks have arrived. The locations have the format of
     * get_manifest, or of the table under Raft, and the files that of snapshot_begin. */
    void (*get_locations)(void *m, struct buf *locations, struct buf *files);
    /* Reads chunk `number` for another replica. Calls `done` with `arg` later, unless this replica is removed first. */
    void (*read)(struct node *n, struct node_group *g, slice_t locations, uint32_t number, chunk_read_fn done,
                 uint64_t arg);
};

/* The replicated state of one service in one group. It must be deterministic, so it may not read a clock, a setting
 * that can differ between nodes, or the state of the node. `m` is the pointer that `create` returned. */
struct machine_ops {
    /* Returns a new, empty machine for a group. */
    void *(*create)(struct node *n, uint32_t group);
    /* Frees a machine. It may take long, and may run on any thread. */
    void (*free)(void *m);
    /* Switches the machine to the behaviour of `cluster_version` from log time `log_ms` on. Also called on an empty
     * machine before a snapshot is restored into it. NULL if the machine does not depend on the version. */
    void (*set_version)(void *m, uint32_t cluster_version, uint64_t log_ms);
    /* Sets the total time for which the group has had no leader. Key TTLs must count that time, so they run on log time
     * plus this value (base_node/clocks/group_clock.h). The node stores the value, and calls this after a snapshot is
     * restored and whenever it changes. NULL if the machine has no keys. */
    void (*set_downtime)(void *m, uint64_t downtime_ms);
    /* Returns a digest of all operations that have been applied, in O(1). Replicas compare it to detect divergence. */
    uint64_t (*digest)(const void *m);
    /* Makes the digest independent of earlier entries. Called at the upgrade to FEATURE_DIGESTS, because earlier
     * releases may have hashed differently worded replies. NULL if the digest depends only on the current state. */
    void (*reset_digest)(void *m);
    /* Returns a hash of the state itself, for tests and the simulator. It takes O(n). */
    uint64_t (*state_hash)(const void *m);
    /* Returns the approximate size of a snapshot of the machine. */
    uint64_t (*snapshot_bytes)(const void *m);

    /* Starts a snapshot of the current state. The snapshot is written in bounded pieces while later entries are
     * applied.
     *
     * Appends n_head_parts length-prefixed parts to `head`, and to `files` the files that must be durable on this disk
     * together with the snapshot (EF_SNAP_ATTACH). If `files` is NULL, the snapshot will not be stored, and `head` must
     * receive only data that is identical on all replicas. */
    void (*snapshot_begin)(void *m, struct buf *head, struct buf *files);
    /* Appends the snapshot's next piece, of about `bytes` bytes, to `out`. Sets *id to one of the service's IDs, which
     * is stored with the piece and passed to restore_piece. Returns true if this was the last piece. */
    bool (*snapshot_step)(void *m, size_t bytes, struct buf *out, uint8_t *id);
    /* Abandons the snapshot in progress. */
    void (*snapshot_abort)(void *m);
    uint32_t n_head_parts; /* the number of parts that snapshot_begin appends to `head` */
    /* Restores head part number `part` into an empty machine. Returns false if it is damaged. */
    bool (*restore_head)(void *m, uint32_t part, slice_t bytes);
    /* Restores the next piece, which may begin and end in the middle of a record. Returns false if it is damaged. */
    bool (*restore_piece)(void *m, uint8_t id, slice_t bytes);
    /* Finishes a restore. Returns false if the snapshot was incomplete. */
    bool (*restore_end)(void *m);
    /* Returns true if the machine records an entry with an index above `index` or a log time after `log_ms`. The
     * group's next entry could not be applied to it. `downtime_ms` is as in set_downtime, which may not have been
     * called yet. NULL if the machine records neither. */
    bool (*is_ahead)(const void *m, uint64_t index, uint64_t log_ms, uint64_t downtime_ms);
    const struct machine_chunks *chunks; /* NULL if the machine keeps no files of its own */
};

/* A write request that has reached the leader. */
struct leader_request {
    node_id_t from;  /* the requesting node, or 0 for this node */
    uint64_t seq;    /* the request's sequence number on that node */
    slice_t payload; /* the service's one-byte ID, followed by the operation */
};

/* The result of validating a service's part of a transaction. */
enum txn_verdict {
    TXN_OK,
    TXN_WATCH_FAILED, /* A watched key has changed. */
    TXN_REFUSED,      /* The transaction fails with the RESP error in `why`. */
    TXN_UNREGISTERED, /* The group does not know the client's session yet (txn_ops.register_missing). */
    TXN_DEFERRED      /* The budget for Lua scripts is used up, so the requesting node must resend the entry. */
};
/* How a service takes part in transactions (doors/transactions/exec.c). All commands that a transaction has for the
 * service are combined into one operation, its "part", which is passed as `all` or as e->op. The parts of all services
 * share one log entry. */
struct txn_ops {
    /* Adds one command to `all`, which is empty at first. `op` is the command's request without its first byte, and
     * `query` is true for a read. Returns false if the command cannot be part of a transaction. */
    bool (*add_op)(const struct node *n, struct buf *all, bool query, slice_t op);
    /* Under PBFT, returns true if e->requester may request this part, as service.authorize does for a single operation.
     * Called before `validate`. */
    bool (*authorize)(const struct node_group *g, const struct applied_op *e);
    /* Decides whether the whole part can be applied, using only `e` and the replicated state. Changes nothing. For
     * TXN_REFUSED, it writes a RESP error to `why`. */
    enum txn_verdict (*validate)(const struct node_group *g, const struct applied_op *e, struct buf *why);
    /* Applies the part. Appends a length-prefixed reply to `replies` for each command that has one, in command
     * order. */
    void (*apply)(struct node *n, struct node_group *g, const struct applied_op *e, struct buf *replies);
    /* Called by the command engine after the last step of a transaction or script that has used the service. `apply`
     * may have been called several times for it. May be NULL. */
    void (*finish)(struct node *n, struct node_group *g, const struct applied_op *e);
    /* Called on the requesting node after TXN_UNREGISTERED. Sessions live in group 0, and must be registered with
     * another group before they are used there. This registers the part's session and resends `r`. Returns false if the
     * part uses no session. NULL if `validate` never returns TXN_UNREGISTERED. */
    bool (*register_missing)(struct node *n, struct request *r, slice_t all);
    /* A command's handler may run several times while EXEC prepares a transaction. This hook is called on the
     * requesting node once no handler has to run again, so that the service can release what it kept between their
     * runs. May be NULL. */
    void (*on_submit)(struct node *n, struct conn *c);
    /* Called on the requesting node after a refusal, so that the service drops cached information that may be stale.
     * NULL if it caches nothing. */
    void (*on_refused)(struct node *n, slice_t all);
    /* Returns the format of one command's reply, as service.reply_format does. NULL means that every reply is one RESP
     * value, whatever format the same request has outside a transaction. */
    struct reply_format (*reply_format)(bool query, slice_t request);
};

/* The result of service.query. After QUERY_LATER, the service sends the reply itself with reads_answer. After
 * QUERY_REPEAT, the reply is discarded, and the read is executed again once the entries that are in the log have been
 * applied. That result requires reads_may_repeat. QUERY_NEEDS_ROUND discards the reply too, because the read has used
 * data that a lease does not cover. It is executed again after a ReadIndex round. */
enum query_result { QUERY_DONE, QUERY_LATER, QUERY_REPEAT, QUERY_NEEDS_ROUND, QUERY_UNKNOWN };

/* A service: its description and its hooks. Unless its comment says otherwise, a hook may be NULL, which means that the
 * service has nothing to do. Hooks that concern the node or a group are called for every service, in the order of
 * SERVICES. Hooks that concern an entry or a request are called for the service that its first byte names. Under PBFT
 * every replica can propose entries, so "the leader" below means every replica. */
struct service {
    const char *name;
    const char *node_type;   /* The NODE_TYPE of the nodes that serve it; NULL: all nodes do. */
    uint8_t id;              /* The first byte of its entries and requests, and its index in machine[] and priv[]. */
    uint8_t extra_ids[4];    /* Further first bytes that it owns, padded with 0. */
    enum name_spread spread; /* How it distributes its names over its groups with KEYSPACE=sharded. */
    const struct machine_ops *machine;
    const struct service_api *api; /* Its commands and routes; NULL: it has none. */
    const struct txn_ops *txn_ops; /* NULL: its commands cannot be part of a transaction. */
    const struct view *views[2];   /* What the console shows of it (base_node/observability/console_views.h). */

    /* The sizes of the service's private memory, priv[id] of the node and of each group. The node allocates and zeroes
     * it, also for groups that have no replica here. */
    size_t node_bytes, group_bytes;

    /* True if a follower's node consults its own machine for settings or rules, which must never appear to be empty.
     * Other machines are freed before a fetched snapshot is loaded (snapshot_release_state). */
    bool holds_settings;

    /* --- The node. These hooks run on every node and must not change replicated state. */

    /* Initializes the service's private memory. Called once, before the node's first event. The replicas that were
     * found on disk have already been opened. */
    void (*open)(struct node *n);

    /* Frees what the private memory refers to. Called once, after all connections and replicas have been closed. */
    void (*close)(struct node *n);

    /* Handles the service's timers that are due. Called at the end of a turn in which any deadline of the node has
     * passed, so possibly before next_timer_ms. */
    void (*run_timers)(struct node *n);

    /* Returns the time by which run_timers must be called, or UINT64_MAX if no timer is set. Called at the end of every
     * turn. NULL means UINT64_MAX. */
    uint64_t (*next_timer_ms)(const struct node *n);

    /* Passes what each database uses on this node to tenants_update(). Called about ten times a second, and more often
     * while many entries are applied. */
    void (*measure_tenants)(struct node *n);

    /* --- A group's replica. These hooks run on every node that has one, and must not change replicated state. */

    /* Initializes the private memory for a replica. Called right after the service's empty machine has been created,
     * which may be before `open`. */
    void (*open_replica)(struct node *n, struct node_group *g);

    /* Frees what the service holds for a replica. Called when the replica is removed or the node is freed, just before
     * the machine is freed. The private memory remains, and a later replica of the group reuses it. */
    void (*close_replica)(struct node *n, struct node_group *g);

    /* Drops whatever depended on the previous leader. Called when this node gains or loses the leadership, when it
     * learns of another leader under Raft, and before its replica is removed. */
    void (*leader_changed)(struct node *n, struct node_group *g);

    /* Does periodic work, and may propose entries. Called about ten times a second, on leaders and followers. */
    void (*cron)(struct node *n, struct node_group *g);

    /* Collects the statistics that the machine has counted since the previous call. They are added to this node's
     * metrics only if `ours` is true, which means that this node was the leader for those entries. The sum over all
     * nodes thus counts each event once. Called whenever `ours` changes, and before a machine is freed or replaced
     * while it is true. */
    void (*collect_stats)(struct node *n, struct node_group *g, bool ours);

    /* --- Committed entries. These hooks run on every replica. */

    /* Under PBFT, returns true if the node e->requester may request this operation. Called before `apply`; it must
     * depend only on `e` and the replicated state. An entry that is refused is counted and skipped. NULL refuses every
     * entry. */
    bool (*authorize)(const struct node_group *g, const struct applied_op *e);

    /* Applies an operation to the machine, in log order. The change must depend only on `e` and the replicated state.
     * The service either sends the result at once or buffers it for send_results. Must not be NULL. */
    void (*apply)(struct node *n, struct node_group *g, const struct applied_op *e);

    /* Copies the group's recorded levels into the machine, which starts with LEVEL_AMPLE and leaves them out of its
     * snapshots. Called when an entry changes them, and after a snapshot has been restored. */
    void (*set_levels)(struct node *n, struct node_group *g, const struct tenant_levels *levels);

    /* Sends the results and events that the service has buffered, and empties the buffer. Called after each run of
     * applied entries, even an empty one, and before another group applies any. */
    void (*send_results)(struct node *n, struct node_group *g);

    /* Empties the buffer without sending anything. Called instead of send_results when no client is waiting: after each
     * entry that is replayed at start-up or applied by `reseed`. */
    void (*discard_results)(struct node *n);

    /* --- Leadership and deadlines. These hooks change replicated state only by proposing entries. */

    /* Starts the service's work as leader. Called once after leader_changed, when this node has applied all committed
     * entries and may answer requests. */
    void (*leader_ready)(struct node *n, struct node_group *g);

    /* Proposes the entries that are due, such as expiries. Called on the leader after it has applied entries, in each
     * turn in which the group is active. The leader may not be ready yet. */
    void (*propose_due)(struct node *n, struct node_group *g);

    /* Returns the log time (the group's own clock) of the next deadline for propose_due, or UINT64_MAX if there is
     * none. The leader uses it to decide whether the idle group may stop its heartbeats. NULL means UINT64_MAX. */
    uint64_t (*next_due_ms)(const struct node_group *g);

    /* Returns the time on this node's clock at which the group needs its next turn, or UINT64_MAX for never. Unlike
     * next_due_ms, it includes retry delays and the timeouts of waiting requests. Called on a ready leader. NULL means
     * UINT64_MAX. */
    uint64_t (*leader_wake_ms)(const struct node *n, const struct node_group *g);

    /* Works like leader_wake_ms, but is called on every replica that has its state. */
    uint64_t (*replica_wake_ms)(const struct node_group *g);

    /* Returns how long the group may go without an entry. An idle leader's log time advances only in its memory, so it
     * writes an empty entry after this long, and a new leader adds up to this much of the gap since the last entry to
     * log time (docs/internals/time.md). With 0, such an entry is written about every second, and none of the gap is
     * added. UINT64_MAX or a NULL hook means that no deadline runs on log time. Called on the leader; under PBFT it is
     * also called while entries are applied, so it must depend only on the replicated state. */
    uint64_t (*idle_limit_ms)(const struct node_group *g);

    /* --- Requests. A payload begins with the service's first byte. These hooks must not change replicated state. */

    /* Returns how a write affects disk space, which decides whether a nearly full disk accepts it. Called on the leader
     * before intercept_write. NULL means SPACE_CONSUMES. */
    enum space_need (*space_needed)(slice_t payload);

    /* Lets the service refuse or postpone a write. Called on the leader before the write is proposed, and for the
     * service's part of a transaction. Returns true, and sets *st to the status for the requesting node, if the write
     * must not go into the log now. NULL lets every write through. */
    bool (*intercept_write)(struct node *n, struct node_group *g, const struct leader_request *a,
                            enum forward_status *st);

    /* Notes that a write, or a transaction with this part, has been proposed; it may still fail to commit. Called on
     * the leader, which may propose further entries after it. */
    void (*write_proposed)(struct node *n, struct node_group *g, const struct leader_request *a);

    /* Executes the read rd->query. Called on the node that serves it, once its replica is recent enough. Returns
     * QUERY_DONE with the result in `reply`, QUERY_LATER if the service answers by itself, or QUERY_UNKNOWN if it
     * cannot decode the query. *kind is REPLY_RESULT unless the service changes it. NULL means QUERY_UNKNOWN. */
    enum query_result (*query)(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind);

    /* Returns the form that the reply to `payload`, a read if `query` is true, must have. Called on the requesting node
     * to validate a reply from another node. NULL means one RESP value. */
    struct reply_format (*reply_format)(bool query, slice_t payload);

    /* --- Offline tools. These hooks run on a node that has loaded a data directory and handles no events. */

    /* Turns the group's state, loaded from a backup or a surviving disk, into the initial state of a new cluster, by
     * applying operations of the service's own (base_node/recovery/reseed.h). Called once for each group, group 0
     * first. The groups may have been saved at different moments, and the service must make them consistent. */
    void (*reseed)(struct node *n, struct node_group *g, struct reseed *r);

    /* Divides a restored group's machine among the empty machines of its children (base_node/recovery/reshard.h). If it
     * is NULL, the child that has the parent's number gets all of it. */
    void (*split)(struct group_split *s);

    /* Adds rows that describe the service's machines to the output of `synaxis inspect`
     * (base_node/observability/inspection.h). Called once, and changes nothing else. */
    void (*inspect)(const struct node *n, struct inspection *out);
};

/* The services of this program, terminated by NULL. */
extern const struct service *const SERVICES[];

/* Iterates over all services. `s` points into SERVICES, so the current service is *s. */
#define services_each(s) for (const struct service *const *s = SERVICES; *s != NULL; s++)
/* Calls a hook of every service that implements it. */
#define services_call(hook, ...)                                                                                       \
    do {                                                                                                               \
        services_each (s_) {                                                                                           \
            if ((*s_)->hook != NULL) {                                                                                 \
                (*s_)->hook(__VA_ARGS__);                                                                              \
            }                                                                                                          \
        }                                                                                                              \
    } while (0)

/* Returns the service that owns the first byte `id`, or NULL if none does. */
const struct service *service_by_id(uint8_t id);

/* Returns the one service whose machine has chunks. */
const struct service *service_with_chunks(void);

#endif
