/* The interface between the node and its services: locks, the queue, the cache, access control and transactions.
 *
 * A service consists of a replicated state machine in each group (struct machine_ops), private memory for each node and
 * each group, and the hooks of struct service, through which the node drives it. services.h lists the services. A
 * service may call any function of the node.
 *
 * A hook belongs here only if several services implement the same concept. The node reaches the needs of one particular
 * service through the plain functions of service_calls.h.
 *
 * "Log time" is the time recorded in a group's entries (base_node/groups.h). All other times are on this node's clock.
 */
#ifndef SYN_NODES_SERVICE_H
#define SYN_NODES_SERVICE_H

#include "communication/messages.h"
#include "consensus/consensus.h"
#include "nodes/base_node/routing/reply.h"
#include "utils/buf.h"
#include "utils/slice.h"

struct conn;
struct service_api;
struct event;
struct gather;
struct inspection;
struct node;
struct node_group;
struct node_peer;
struct pending_read;
struct reseed;
struct request;
struct view;

/* The first byte of an entry's operation, of a forwarded payload and of a snapshot's piece says whose it is. 2 and 3
 * are the node's own. */
enum { SERVICE_META = 2, SERVICE_ADMIN = 3, SERVICE_IDS = 16 };

struct transaction_entry;
struct applied_op { /* an operation of a service, in a committed entry */
    uint64_t index, term;
    uint64_t time_ms;    /* log time */
    uint8_t id;          /* its first byte */
    slice_t op;          /* what follows that; borrowed for the call */
    node_id_t requester; /* whose node proposed it, where replicas may lie; 0: somebody who is believed */
    uint64_t wall_ms;    /* likewise: Unix time as the replicas agreed on it; 0: whatever the operation says */
    uint64_t ticket;     /* what that node's group_propose answered */
    uint64_t origin;     /* of that node's present life: its requests bear it (base_node/routing/request_origin.h) */
    const struct transaction_entry *txn; /* what it is a part of; NULL: it stands alone */
};

/* What a machine's state has in files of its own, where replicas may lie: chunks that are equal on all of them (the
 * queue's messages). Its snapshot names them by their digests (SHA-256), in the order in which they are numbered, from
 * 0. Each node has them somewhere else. */
typedef void (*chunk_read_fn)(struct node *n, struct node_group *g, uint64_t arg,
                              slice_t chunk /* empty: it cannot be read now */);
struct machine_chunks {
    /* Once after snapshot_begin: the digests of the cut's chunks, 32 bytes each, and their places here, which mean
     * something to this node alone. */
    void (*get_manifest)(void *m, struct buf *digests, struct buf *locations);
    /* Instead of snapshot_begin, when this replica makes no snapshot behind the entry where others do (it only applies
     * again what it had): what ends there ends on all. */
    void (*snapshot_skipped)(void *m);
    /* A snapshot of this node's own: what take_named said, between restore_head and restore_end. */
    bool (*restore)(void *m, slice_t locations);
    /* One that was fetched: its chunks come into the new machine, in any order, before restore_end. First those that
     * the old one has; here[i] becomes 1 for them. */
    void (*reuse)(void *m, void *old, slice_t digests, uint8_t *present);
    bool (*receive)(void *m, slice_t chunk);    /* its digest is right. False: it is none all the same */
    uint64_t (*unwritten_bytes)(const void *m); /* that the disk has not taken yet */
    void (*get_locations)(
        void *m, struct buf *locations,
        struct buf *files); /* after restore_end: as take_named, and what snapshot_begin says of files */
    /* For another replica; done is called later, unless this one ends before. */
    void (*read)(struct node *n, struct node_group *g, slice_t locations, uint32_t number, chunk_read_fn done,
                 uint64_t arg);
};

/* The replicated state of a service in one group. Deterministic: it sees no clock, no setting that may differ, and
 * nothing of the node. */
struct machine_ops {
    void *(*create)(struct node *n, uint32_t group);
    void (*free)(void *m); /* may take long, and runs on any thread */
    void (*set_version)(void *m, uint32_t cluster_version,
                        uint64_t log_ms); /* goes on by these; also of an empty one that is to be restored */
    /* Sets how far key time is ahead of log time (base_node/clocks/group_clock.h). The node stores that value, and
     * calls this after a snapshot is restored and whenever it changes. NULL: the machine has no keys. */
    void (*set_downtime)(void *m, uint64_t downtime_ms);
    uint64_t (*digest)(const void *m);         /* of all that was applied; O(1) */
    void (*reset_digest)(void *m);             /* makes it independent of earlier entries; NULL: it always is */
    uint64_t (*state_hash)(const void *m);     /* of the state itself, for checkers; O(n) */
    uint64_t (*snapshot_bytes)(const void *m); /* bytes that a snapshot has to write, roughly */

    /* Snapshots: a view of the state as it is at snapshot_begin, taken in bounded pieces while entries are applied.
     * Parts of the head are written whole, each with its length in front; files names what must be durable on this disk
     * with the snapshot (EF_SNAP_ATTACH). files NULL: nothing is kept of this cut, and head gets only what all replicas
     * have alike. */
    void (*snapshot_begin)(void *m, uint32_t cluster_version, struct buf *head, struct buf *files);
    bool (*snapshot_step)(void *m, size_t bytes, struct buf *out,
                          uint8_t *id); /* true: that was its last piece; id: its first byte */
    void (*snapshot_abort)(void *m);
    uint32_t n_head_parts; /* how many */
    bool (*restore_head)(void *m, uint32_t part, slice_t bytes);
    bool (*restore_piece)(void *m, uint8_t id, slice_t bytes); /* cut anywhere. False: damaged */
    bool (*restore_end)(void *m);                              /* false: something is missing */
    const struct machine_chunks *chunks;                       /* NULL: it has none */
};

/* A write that the leader was asked for. */
struct leader_request {
    node_id_t from;  /* 0: by this node */
    uint64_t seq;    /* that node's number of the request */
    slice_t payload; /* first byte and operation */
};

/* A command of it that scripts may call. It is run when the script's entry is applied: what it does follows from that
 * and the replicated state alone. */
struct script_host_call;
struct script_command {
    const char *name; /* upper case; NULL: the last one */
    uint32_t argc_min;
    bool read_only; /* it changes nothing */
    void (*run)(struct node *n, struct node_group *g, const struct applied_op *e, const struct script_host_call *c,
                struct buf *reply);
};

/* What a service does in a transaction (transactions/): its commands of one are one operation here, in an entry with
 * those of other services. */
enum txn_verdict {
    TXN_OK,
    TXN_WATCH_FAILED /* what a WATCH saw is not there any more */,
    TXN_REFUSED /* why: a RESP error */,
    TXN_UNREGISTERED /* introduce */,
    TXN_DEFERRED /* it is skipped now, and its node sends it again */
};
struct txn_ops {
    /* One more command joins them; all is empty at first. op: as its request has it behind the first byte. False: it
     * cannot. */
    bool (*add_op)(const struct node *n, struct buf *all, bool query, slice_t op);
    /* Where replicas may lie, before stands: as authorize of struct service, of its part alone. */
    bool (*authorize)(const struct node_group *g, const struct applied_op *e);
    /* May all be done? Looks at e and the replicated state alone. */
    enum txn_verdict (*validate)(const struct node_group *g, const struct applied_op *e, struct buf *why);
    /* Does it. answers gets one for each that has any, in their order, with its length before it. */
    void (*apply)(struct node *n, struct node_group *g, const struct applied_op *e, struct buf *replies);
    bool (*creates_key)(const struct node_group *g, slice_t all,
                        slice_t name); /* doing all may make a key of this name; NULL: never */
    void (*on_abort)(
        struct node *n, struct node_group *g,
        const struct applied_op *e); /* instead of apply: nothing is done; NULL: nobody has prepared anything */
    bool (*register_missing)(struct node *n, struct request *r,
                             slice_t all); /* as services_register_session; NULL: it never says TXN_UNREGISTERED */
    void (*on_reply)(struct node *n, struct conn *c, slice_t all,
                     uint64_t index); /* at the node that asked: its client has the answers, of that entry; NULL: it
                                         does not matter */
    void (*on_submit)(struct node *n, struct conn *c); /* at the node that asks: every command has said what it asks
                                                      for, none has to come again; NULL: nothing is kept until then */
    void (*on_refused)(
        struct node *n,
        slice_t all); /* at the node that asked: what it takes for known may be old; NULL: it keeps nothing */
    struct reply_format (*reply_format)(bool query, slice_t request); /* of each answer, as service.reply_form; NULL:
                                                              one RESP value, whatever its requests alone get */
    const struct script_command *script_commands;                     /* NULL: none */
};

struct key_command;
/* Keys of other types than strings. A command for keys of any type (CMD_ANY_TYPE) is about one of these when no string
 * has the name. */
struct key_call {        /* such a command, about one key */
    const slice_t *argv; /* its words, with names as they are stored. Of several keys each has a call: EXISTS or DEL and
                            its name */
    uint32_t argc;
    slice_t key;
    const struct key_command *command;
    bool new_is_string; /* RENAMENX, MOVE: a string has the new name */
    uint64_t priv[5];   /* the service's own, 0 at first */
    void (*done)(struct node *n, struct key_call *k,
                 slice_t reply); /* once, and k is the caller's again. reply: RESP; empty: there is no such key */
    /* Instead: somebody else has just ended or renamed it, and nothing was done. It is looked for anew in a moment:
     * what is answered must hold for whoever asks next. */
    void (*retry)(struct node *n, struct key_call *k);
};
struct key_command {
    const char *name; /* upper case; NULL: the last one */
    bool writes;      /* it waits for its client's earlier questions about the key, too */
    void (*run)(struct node *n, struct key_call *k); /* there is such a key */
};
enum key_presence { KEY_NONE, KEY_RESERVED /* something has the name, and is no key yet */, KEY_EXISTS };
struct key_type_ops {
    const char *type;     /* as TYPE says it */
    uint32_t min_version; /* the cluster has none before this version (base_node/membership/cluster_version.h) */
    const struct key_command *commands;
    void (*find)(struct node *n, struct key_call *k); /* runs its command, or says that there is no such key */
    /* Questions for a group's leader. Behind the first byte of the answers: how many keys the database has there, u64;
     * or a page of them: u64 cursor of the next one, 0 behind the last, u32 n, and n keys that `take` reads. */
    void (*encode_count_query)(struct buf *out, uint32_t database);
    void (*encode_page_query)(struct buf *out, uint32_t database, uint64_t cursor, uint32_t count);
    slice_t (*decode_key)(struct reader *r);
    /* Deletes those of a database, DATABASES: of all, and answers question `number` of g: +OK or an error. */
    void (*clear)(struct node *n, uint32_t database, struct gather *g, uint32_t number);
    /* In the replicated state: */
    uint64_t (*count)(const struct node_group *g, uint32_t database);
    enum key_presence (*lookup)(const struct node_group *g, slice_t key);
};

enum query_result { QUERY_DONE, QUERY_LATER /* the service answers it (reads_answer) */, QUERY_UNKNOWN };
enum space_need { SPACE_CONSUMES, SPACE_FREES, SPACE_NONE /* goes into no log */ };

/* Unless its comment says otherwise, a hook may be NULL, which means that the service has nothing to do. Hooks that
 * concern the node or a group are called for every service, in the order of SERVICES. Hooks that concern an entry or a
 * request are called for the service that its first byte names. Under PBFT every replica takes proposals, so "the
 * leader" below means every replica. */
struct service {
    const char *name;
    const char *node_type; /* The NODE_TYPE of the nodes that serve it; NULL: all nodes do. */
    uint8_t id;            /* Its first byte, and its index in machine[] and kept[]. */
    uint8_t extra_ids[4];  /* Further first bytes that it owns, padded with 0. */
    const struct machine_ops *machine;
    const struct service_api *api;   /* Its commands and routes; NULL: it has none. */
    const struct txn_ops *txn_ops;   /* NULL: its commands cannot be part of a transaction. */
    const struct key_type_ops *keys; /* NULL: it has no keys of a type of its own. */
    const struct view *view;         /* What the console shows of it (base_node/observability/console_views.h). */

    /* The sizes of the service's private memory, kept[id] of the node and of each group. The node allocates and zeroes
     * it, also for groups that have no replica here. */
    size_t node_bytes, group_bytes;

    /* True if the result of a write may begin with '-' without being an error. */
    bool any_first_byte;

    /* True if other nodes cache the service's state, so that output which reveals a write must wait until the write is
     * settled (base_node/replica/settled_index.h). */
    bool cached_remotely;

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

    /* Takes what the machine has counted since the previous call, and adds it to this node's metrics if `ours` is true.
     * `ours` says that this node was the leader for those entries; the sum over all nodes thus counts each event once.
     * Called whenever that changes, and before a machine whose counts are ours is freed or replaced. */
    void (*collect_stats)(struct node *n, struct node_group *g, bool ours);

    /* --- Committed entries. These hooks run on every replica. */

    /* Under PBFT, returns true if the node e->asker may request this operation. Called before `apply`; it must depend
     * only on `e` and the replicated state. An entry that is refused is counted and skipped. NULL refuses every entry.
     */
    bool (*authorize)(const struct node_group *g, const struct applied_op *e);

    /* Applies an operation to the machine, in log order. The change must depend only on `e` and the replicated state.
     * The service either sends the result at once or buffers it for send_results. Must not be NULL. */
    void (*apply)(struct node *n, struct node_group *g, const struct applied_op *e);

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

    /* Returns the log time of the next deadline for propose_due, or UINT64_MAX if there is none. The leader uses it to
     * decide whether the group may go quiet. NULL means UINT64_MAX. */
    uint64_t (*next_due_ms)(const struct node_group *g);

    /* Returns the time on this node's clock at which the group needs its next turn, or UINT64_MAX for never. Unlike
     * next_due_ms, it includes retry delays and the timeouts of waiting requests. Called on a ready leader. NULL means
     * UINT64_MAX. */
    uint64_t (*leader_wake_ms)(const struct node *n, const struct node_group *g);

    /* Returns how long the group may go without an entry. A new leader counts up to this much of an outage as log time.
     * With 0, log time is recorded every second and no outage counts. UINT64_MAX or a NULL hook means that no deadline
     * runs on log time. Called on the leader; under PBFT it is also called while entries are applied, so it must depend
     * only on the replicated state. */
    uint64_t (*idle_limit_ms)(const struct node_group *g);

    /* --- Requests. A payload begins with the service's first byte. These hooks must not change replicated state. */

    /* Returns how a write affects disk space, which decides whether a nearly full disk accepts it. Called on the leader
     * before intercept_write. NULL means SPACE_CONSUMES. */
    enum space_need (*space_needed)(slice_t payload);

    /* Lets the service refuse or park a write. Called on the leader before the write is proposed, and for the service's
     * part of a transaction. Returns true, and sets *st to the status for the requesting node, if the write must not go
     * into the log now. NULL lets every write through. */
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
    struct reply_format (*reply_form)(bool query, slice_t payload);

    /* --- Offline tools. These hooks run on a node that has loaded a data directory and handles no events. */

    /* Prepares the group's state to seed a new cluster, by applying operations of the service's own
     * (base_node/recovery/reseed.h). Called once for each group, group 0 first. The groups may have been saved at
     * different moments, and the service must make them consistent. */
    void (*reseed)(struct node *n, struct node_group *g, struct reseed *r);

    /* Adds rows that describe the service's machines to the output of `synaxis inspect`
     * (base_node/observability/inspection.h). Called once, and changes nothing else. */
    void (*inspect)(const struct node *n, struct inspection *out);
};

/* The services of this program, terminated by NULL. */
extern const struct service *const SERVICES[];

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

#endif
