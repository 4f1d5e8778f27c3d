/* A node as a pure object: events in, effects out (docs/internals/architecture.md, "One LOCK.ACQUIRE").
 *
 * node_step(node, event, effects) never reads a clock, socket, file, environment or random source. Time comes in the event,
 * randomness from the seed in the options. The shell (src/io) and the simulator (sim/) are two drivers of the same object:
 *
 *   - deliver events as they happen; after every burst deliver EV_TURN_END, which is when batched effects come out
 *     (one log write, one frame per peer, one reply buffer per connection);
 *   - carry effects out IN LIST ORDER. Nothing the node emits depends on bytes that are not durable: what waits for the disk
 *     stays inside until EV_LOG_DONE (R6);
 *   - call with EV_TIMER (or any event) no later than node_deadline_ms.
 *
 * All times: milliseconds of this node's own clock, which never goes back and goes on while its machine sleeps; except wall_ms (Unix time, for
 * display only). */
#ifndef SYN_NODES_NODE_H
#define SYN_NODES_NODE_H

#include "consensus/consensus.h"
#include "utils/settings/eviction_policy.h"
#include "utils/buf.h"
#include "utils/slice.h"

typedef uint64_t conn_id_t; /* client connection, chosen by the driver, never reused */
typedef uint64_t link_id_t; /* connection to a peer, chosen by the driver, never reused */

struct node;

enum event_type {
    EV_TURN_END = 1,     /* value: which look at the sockets the turn belongs to, where several turns may follow one; 0: its own */
    EV_TIMER,
    EV_CONN_OPENED,      /* conn, door, text = remote address, data = local address, value = bits of enum conn_origin */
    EV_CONN_DATA,        /* conn, data = all unconsumed bytes; the node sets `consumed` */
    EV_CONN_CLOSED,      /* conn */
    EV_CONN_ENDED,       /* conn: its client sends nothing more, and may still read; the node sets `ok` if an answer may take as long as others want.
                          * If value is 1, input remains unread, and the event comes again after it. */
    EV_CONN_DRAINED,     /* conn, or data = u64 numbers of several, little-endian: everything sent to them so far has left. The node may resume a paused reader, and sets `ok` if a
                          * turn is to follow */
    EV_CONN_CROWDED,     /* a client comes and all places are taken; the node sets `ok` if it has closed another for it */
    EV_CONN_NO_SPARE,    /* door: the spare connections are taken too, and the node closes one of them */
    EV_CONN_REFUSED,     /* value = enum refused_reason: a connection was turned away before it could say anything */
    EV_LINK_UP,          /* link, peer = the node dialled, 0 when the peer dialled us; text = whom it has proven to be, names separated by spaces; NULL: it had not to */
    EV_LINK_FRAME,       /* link, data = one whole frame body (peer_codec.h: frame_split did the framing); the node sets `ok` once longer ones may come */
    EV_LINK_DOWN,        /* link */
    EV_LINK_BAD,         /* link, text: the driver closed it because frame_split refused its bytes, for this reason */
    EV_DIAL_FAILED,      /* peer */
    EV_LOG_DONE,         /* seq: every EF_LOG up to seq is durable; value = microseconds of the flush, offset = size of the log's files, index = bytes free on the disk, blocks = as in struct store_state */
    EV_LOG_SPACE,        /* value = 1: room only for what gives room back, 2: none in the log, 0: there is room again; offset, index as above;
                          * last = store_state.log_ends */
    EV_SNAP_WRITTEN,     /* group, index, seq, last, ok: of each EF_SNAP_WRITE; with last all of it is durable; value: store_job.stored_bytes */
    EV_SNAP_RAW,         /* group, index, offset, data, last, ok: answer to EF_SNAP_READ_RAW; peer echoed */
    EV_LOG_READ,         /* group, index, data = run of entries, value = how many, ok: answer to EF_LOG_READ; peer echoed */
    EV_BACKLOG_WRITTEN,  /* group, index = file, offset, ok: answer to EF_BACKLOG_WRITE (written, not synced) */
    EV_BACKLOG_LOADED,   /* group, index = file, offset, data, ok: answer to EF_BACKLOG_READ */
    EV_SNAP_READ,        /* group, index, offset, data, ok: answer to EF_SNAP_READ; seq echoed */
    EV_DROPPED,          /* group: EF_DROP is done */
    EV_CLUSTER_META_WRITTEN,    /* index, ok: answer to EF_CLUSTER_META */
    EV_LINK_PART,        /* link: bytes came, but no whole frame */
    EV_STORE_REACH,      /* value = enum store_reach, after each change; text = the reason, unless it answers */
    EV_WORKED,           /* what, worked: EF_WORK is done */
    EV_CONN_STUCK,       /* data = u64 numbers of connections, as above: their clients wait until more is read, and read nothing before */
    EV_SHUTDOWN,         /* answer what has begun, hand over leaderships, then EF_STOP (shutdown.h) */
};

/* Whether a store on another machine answers. A local disk always counts as REACH_OK. */
enum store_reach {
    REACH_OK,
    REACH_STALLED, /* A call has been waiting for a while: the node is not ready. */
    REACH_AWAY,    /* It has been waiting for long: the node also stays disconnected from its peers. */
};

enum door_kind { DOOR_RESP = 1, DOOR_HTTP = 2 };

/* How a client has reached the node. */
enum conn_origin {
    CONN_SENTINEL_PORT = 1,
    CONN_UNIX_SOCKET = 2,
    CONN_DIRECT = 4, /* ANNOUNCE_TO is outside, and the client is inside. */
    CONN_SPARE = 8,  /* The connection is beyond MAXCLIENTS (spare_connections.h). */
};

struct event {
    enum event_type type;
    uint64_t now_ms;
    uint64_t wall_ms;
    uint64_t unread_ms; /* what came over links in this last while may not have been handed in yet */
    conn_id_t conn;
    link_id_t link;
    node_id_t peer;
    enum door_kind door;
    slice_t data;
    size_t consumed;   /* out, EV_CONN_DATA: bytes the node is done with; the driver keeps the rest and appends to it */
    const char *text;
    uint64_t seq;
    uint64_t value;
    uint32_t group;
    uint64_t index;
    uint64_t offset;
    uint64_t blocks;
    uint64_t usable_bytes, segment_bytes; /* EV_LOG_DONE and EV_LOG_SPACE: as in struct store_state */
    bool last;
    bool ok;
    void *what;        /* borrowed */
    void (*worked)(struct node *n, void *what);
};

enum effect_type {
    EF_LOG = 1,        /* seq, data = records for store_append; then store_sync; then EV_LOG_DONE(seq) */
    EF_REPLY,          /* conn, data */
    EF_CLOSE_CONN,     /* conn: after what was sent has left and the client has closed, or at once when it comes a second time */
    EF_PAUSE_CONN,     /* conn: stop reading from it (back-pressure) */
    EF_RESUME_CONN,    /* conn */
    EF_LINK_SEND,      /* link, data = one frame (or more) */
    EF_LINK_CLOSE,     /* link */
    EF_DIAL,           /* peer, text in data = "host:port" */
    EF_SNAP_WRITE,     /* group, index, term, offset, data, last, seq: the attempt, echoed */
    EF_SNAP_READ_RAW,  /* group, index, offset, value = at most so many bytes, peer: for whom (echoed) */
    EF_SNAP_HOLD,      /* group, data = u64 indexes of snapshots: store_snapshot_hold */
    EF_SNAP_ATTACH,    /* group, index, data = pairs (u64 file, u64 bytes): files that must be durable with that snapshot; before its first write */
    EF_LOG_READ,       /* group, index = first entry, offset = last one that is wanted, peer: for whom (echoed): store_log_read */
    EF_BACKLOG_WRITE,  /* group, index = file, offset = its end so far, data */
    EF_BACKLOG_READ,   /* group, index = file, offset, value = bytes */
    EF_BACKLOG_KEEP,   /* group, data = u64 numbers: all other files of the group may go but those of its newest durable snapshot */
    EF_DROP,           /* group: store_drop, then EV_DROPPED */
    EF_CLUSTER_META,          /* index, data: store_cluster_meta_write; then EV_CLUSTER_META_WRITTEN */
    EF_TRIM,           /* data = u64 snapshot index of each group, little-endian: store_trim */
    EF_DISCARD,        /* discard(what), on any thread: it may take long. Whoever takes `what` sets it to NULL; effects_clear does it for those who do not */
    EF_WORK,           /* work(what), on any thread: it takes long, and touches nothing but that; then EV_WORKED, then discard(what). Taken as by EF_DISCARD */
    EF_LOGLINE,        /* value = level (enum log_level), data = text, index, group, peer = struct log_about */
    EF_STOP,           /* value = exit code; NODE_EXIT_RESTART: data = `created` of the options to start again with, on an empty directory; without data: with what the directory has */
    EF_SNAP_READ,      /* group, index, offset, value = bytes, seq: store_snapshot_read */
};

struct effect {
    enum effect_type type;
    conn_id_t conn;
    link_id_t link;
    node_id_t peer;
    uint64_t seq;
    uint64_t value;
    uint32_t group;
    uint64_t index;
    uint64_t term;
    uint64_t offset;
    bool last;
    struct buf data; /* owned by the effects list; a driver may buf_swap it out */
    void (*discard)(void *what);
    void *what;      /* owned, as data is */
    void (*work)(void *what);
    void (*worked)(struct node *n, void *what);
};

struct effects {
    struct effect *items;
    uint32_t count;
    uint32_t cap;
};
void effects_clear(struct effects *fx); /* keeps the memory of items and of their buffers */
void effects_fini(struct effects *fx);
/* A new, zeroed effect at the end (its data buffer empty but perhaps with capacity). The pointer is valid only until the next effect is added. */
struct effect *effects_add(struct effects *fx, enum effect_type type);
void effects_move(struct effects *fx, struct effect *e); /* at the end, too; e's data becomes empty, its `what` NULL */

/* No exit code of a process: its driver begins anew. */
enum { NODE_EXIT_RESTART = 256 };

enum { NODE_MEMBERS_MAX = 64, NODE_PEERS_MAX = 128, NODE_GROUPS_MAX = 1024 };

struct bounds;
struct peer_keys;

/* ACL_FILE. read and write are called on any thread; false: why says what is wrong. */
struct node_acl_file {
    const char *path;
    struct buf text;                  /* as it was at the start: a cluster that has no users yet gets these */
    struct buf fingerprint;           /* The result of access_text_fingerprint for that text. */
    bool sole_guard;                  /* other machines can reach the node, and only the users keep them out */
    bool (*read)(const char *path, struct buf *out, struct buf *why);
    bool (*write)(const char *path, slice_t text, struct buf *why); /* whole or not at all */
};

enum { NODE_ZONE_BYTES = 64 };

struct node_member {
    node_id_t id;
    char name[64];
    char host[256];
    uint16_t peer_port;
    uint32_t services;                  /* its NODE_TYPE as the cluster has it (base_node/membership/node_types.h); 0: not known yet */
    char zone[NODE_ZONE_BYTES];         /* Its recorded NODE_ZONE, which may be empty (base_node/membership/zones.h). */
    bool awaits_zone;                   /* It was added to a cluster with zones, and has not reported its own yet. */
};

/* A node's SENTINEL_PORT and ANNOUNCE_ settings (base_node/peers/announced_address.h). Those that are not set are zero. */
struct address_settings {
    uint16_t sentinel_port;
    char announce_host[256];
    uint16_t announce_port, announce_sentinel_port;
};

/* The KEYSPACE setting. A node on which it is unset follows its cluster, and prefers single for a new one. */
enum keyspace_setting { KEYSPACE_SHARDED, KEYSPACE_SINGLE, KEYSPACE_UNSET };

/* The kinds of processor (base_node/membership/processors.h). Peers exchange these values, and KNOWN stores one. */
enum processor { PROCESSOR_UNKNOWN, PROCESSOR_X86_64, PROCESSOR_ARM64, PROCESSOR_OTHER };

/* The options that concern gateways (base_node/gateways/). */
struct gateway_options {
    char secret[256];     /* GATEWAY_SECRET, or empty */
    char secret_old[256]; /* GATEWAY_SECRET_OLD, or on a gateway the secret that its file held before */
    uint32_t links_max;   /* how many gateways a member's descriptors suffice for; 0 selects LIMIT_GATEWAYS */
    char name[64];        /* Only a gateway uses this and the following fields. */
    uint64_t grace_period_ms;
    slice_t description;  /* what `seed` has sent, or empty; it outlives the node */
    struct node_member seed;
    const struct node_member *seeds; /* CLUSTER_NODES, to be asked again if the cluster fails; it outlives the node */
    uint32_t n_seeds;
};

struct node_options {
    const struct protocol *protocol;  /* how replicas agree; NULL: RAFT */
    const struct pbft_crypto *crypto; /* for a protocol that needs it: this node's key and all public ones; outlives the node */
    const struct peer_keys *keys;     /* PEER_KEYS, for links; NULL: none. Outlives the node; its driver may change it between steps */
    uint32_t clock_slack_ms;          /* likewise: how far apart the clocks of correct nodes may be */
    node_id_t self;
    bool is_gateway;                  /* The node is no member, and has neither a disk nor replicas. */
    struct gateway_options gateway;
    uint64_t seed;
    uint32_t n_members;               /* CLUSTER_NODES, self included */
    struct node_member members[NODE_MEMBERS_MAX];
    uint32_t groups;
    enum keyspace_setting keyspace;
    bool streams_with_keys;                     /* STREAMS_WITH=cache, which counts only when a cluster is created */
    uint32_t replication_factor;      /* voters per group, when there are as many members */
    uint32_t version_max;               /* newest rules that this node knows (base_node/membership/cluster_version.h); 0: the program's newest */
    uint32_t virtual_nodes;
    uint32_t services;                  /* NODE_TYPE, a bit for each of its words in their order; 0: everything */
    char zone[NODE_ZONE_BYTES];         /* NODE_ZONE, or empty. */
    uint32_t election_ms_min, election_ms_max, heartbeat_ms;
    uint64_t first_term;              /* of the groups: no leader is elected in an earlier one. For the simulator; 0: from the first on */
    uint32_t request_timeout_ms;      /* how long a request without a leader is parked */
    uint64_t lock_ttl_ms;
    uint32_t loose_locks;             /* of a group, ready for changes: others take less memory (lock_sm.h) */
    uint32_t num_partitions;          /* of a topic that does not say */
    uint32_t max_deliver;             /* likewise: deliveries before a message is dead */
    uint64_t ack_timeout_ms;          /* likewise: visibility timeout */
    char client_host[256];
    uint16_t resp_port, http_port;
    struct address_settings addresses;
    char sentinel_master[64];         /* SENTINEL_MASTER; empty selects the default. */
    char unix_socket[108];            /* UNIX_SOCKET, or empty. */
    const struct node_acl_file *acl_file; /* NULL: none. Outlives the node */
    void (*entropy)(void *out, size_t bytes); /* that nobody can foresee, for salts and passwords; NULL: they follow from the seed */
    void *(*script_memory)(size_t bytes);  /* see lua/scripts.h; NULL: malloc is searched */
    uint64_t script_fingerprint;      /* scripts_fingerprint; peers with another one are refused */
    uint64_t portable_fingerprint;    /* Peers that report another scripts_portable_fingerprint are refused too. */
    enum processor processor;         /* The simulator leaves it unknown, which turns off the checks of processors.h. */
    char requirepass[256];            /* empty: no password */
    char requirepass_old[256];        /* as good as that one; empty: none */
    char metrics_password[256];       /* METRICS_PASSWORD, or empty. */
    char http_hosts[1024];            /* HTTP_HOSTS, or empty. */
    char upgrade_without[1024];       /* UPGRADE_WITHOUT, or empty. */
    char peer_secret[256];
    char peer_secret_old[256];        /* for links with nodes that have no other yet (base_node/peers/hello.c) */
    bool certificate_suffices;            /* for a peer without secret and keys: while the cluster changes to TLS or back */
    uint64_t log_bytes_least;         /* the log may be this long whatever the state is (base_node/snapshots/snapshot_policy.h); equal on all nodes where replicas may lie */
    uint64_t queue_young_bytes, queue_cache_bytes, queue_file_bytes; /* as in queue_log.h; 0: its defaults */
    uint64_t lock_memory_bytes;       /* LOCK_MEMORY, which the node's groups share; 0 means no limit */
    uint64_t queue_memory_bytes;      /* QUEUE_MEMORY, which the node's groups share; 0 means no limit */
    uint64_t earlier_lock_memory_bytes, earlier_queue_memory_bytes; /* Unless 0, these replace the two before FEATURE_FITTING_MEMORY. */
    uint32_t queue_chunk_bytes, queue_fragment_bytes;
    uint32_t key_events;              /* NOTIFY_KEYSPACE_EVENTS (utils/settings/key_event_classes.h) */
    bool cache_back, cache_s3fifo;    /* CACHE_WRITE_POLICY, CACHE_POLICY */
    bool clients_need_tls;            /* Clients cannot connect without TLS. */
    bool clients_need_certificate;    /* Nor can they connect without a certificate. */
    bool pops_aside;                  /* UNDELIVERED_POPS=aside */
    uint64_t cache_entries, cache_bytes; /* CACHE_SIZE: one of them, the other 0 */
    uint64_t cache_lease_ms, cache_flush_ms;
    uint64_t cache_short_lease_ms; /* See cacher_options.short_lease_ms. */
    struct policy_choices eviction_policies; /* MAXMEMORY_POLICY */
    uint32_t work_ceiling_ms, script_memory_bytes; /* WORK_CEILING and SCRIPT_MEMORY; 0 selects the default */
    uint64_t cache_memory_bytes;      /* CACHE_MEMORY, which the node's groups share; with 0 the node proposes no bounds */
    uint64_t tcp_keepalive_ms;        /* shown by CONFIG GET; the driver's */
    uint64_t clients_max;             /* likewise; 0: LIMIT_CONNECTIONS */
    uint64_t memory_limit_bytes;      /* The memory that the process may use; 0 if unknown. */
    uint32_t process_id;              /* This and the next field are for INFO, and are empty in a simulation. */
    char os[200];
    char bind[256];                   /* NODE_HOST, for CONFIG GET */
    uint64_t client_memory_bytes;     /* CLIENT_MEMORY; 0: no bound */
    uint64_t cache_directory_keys;    /* of all homes of a node; 0: the default */
    uint64_t held_bytes_max;          /* entries and young messages in memory, all groups together: beyond it publishes are refused (BUSY), and what
                                       * leaders send waits at them while this node's disk catches up; 0: no bound */
    const struct bounds *bounds;      /* utils/bounds.h; outlives the node; NULL: those of every day */
    bool salvages;                    /* A log entry treats unreadable messages as deleted, instead of stopping the node. */
    bool sim_checks;                  /* run *_check after every event */
    /* Identity and what recovery found (storage/store.h), filled by the driver. */
    uint64_t cluster_key;
    char creation_settings[256];                /* the settings that cluster_key is made of, as lines NAME=value; empty: nobody is told */
    uint64_t node_uuid;
    uint64_t incarnation;
    uint64_t log_blocks;              /* store_recovery.blocks */
    bool fresh;
};

struct store_recovery;
struct node;
/* `created` in the bytes that EF_CLUSTER_META wrote; empty when there is none. */
slice_t cluster_meta_creation_settings(slice_t known);
/* Like node_keyspace_setting, but from those bytes alone. Also returns nothing for a cluster version before 5. */
slice_t cluster_meta_keyspace_setting(slice_t known);

struct node *node_new(const struct node_options *o, const struct store_recovery *recovered, uint64_t now_ms, uint64_t wall_ms);
/* Returns the keyspace layout of the node's cluster as a NAME=value line, or nothing if it belongs to no cluster yet. */
slice_t node_keyspace_setting(const struct node *n);
/* Makes the options those of a gateway with this random UUID, whose `members` are seeds. Such a node stops with NODE_EXIT_RESTART and the
 * cluster's description. If that is empty, the driver must draw another UUID. */
void gateway_set_identity(struct node_options *o, uint64_t uuid);
/* Changes those options into the ones of the gateway that serves the cluster. Returns false if the description is malformed. */
bool gateway_adopt_description(struct node_options *o, slice_t description);
/* Gives a gateway a new GATEWAY_SECRET. The driver calls it between steps. */
void gateway_set_secret(struct node *n, const char *secret);
/* Returns true if a gateway has opened this link. */
bool node_link_is_gateway(struct node *n, link_id_t link);
void node_free(struct node *n);

/* Runs a JOB_BACKLOG_READ to its end, for a transaction or script that needs stream entries which are only on disk.
 * node_restore() installs one that calls the store. A driver that then gives the store to other threads replaces it. */
struct store_job;
struct blocking_disk {
    void (*run)(void *arg, struct store_job *job);
    void *arg;
};
void node_set_blocking_disk(struct node *n, struct blocking_disk disk);
enum { NODE_EXIT_UNREADABLE = 74 }; /* the value of EF_STOP after such a read has failed in a log entry (EX_IOERR) */

void node_step(struct node *n, struct event *ev, struct effects *fx);
uint64_t node_deadline_ms(const struct node *n);
/* The number of the EF_LOG for which everything is held back; 0: nothing is. Until EV_LOG_DONE the driver may leave its sockets alone:
 * what comes meanwhile is taken in one go then. 0 also while the cache is asked for what no log has to do with (docs/internals/event-loop.md). */
uint64_t node_held_for(const struct node *n);
void node_check(const struct node *n);

/* For /metrics alone, when the driver has looked; started_wall_ms is the node's own. */
struct metrics_process;
void node_measured(struct node *n, const struct metrics_process *p);
void node_link_measured(struct node *n, link_id_t link, uint64_t round_trip_us);

/* Returns true if /readyz answers 200. */
bool node_is_ready(struct node *n);
/* How the cluster is, as this node sees it. */
void node_status_line(struct node *n, char *out, size_t size);

/* Look-ins for drivers, checkers and tests; read only. */
const struct consensus *node_consensus(const struct node *n, uint32_t group); /* NULL: not a replica of it */
bool node_is_whole(const struct node *n); /* no replica here waits to join or rejoin its group (P8) */
bool node_has_diverged(const struct node *n); /* a replica here differs from the majority (base_node/replica/divergence.h) */
uint64_t node_applied(const struct node *n, uint32_t group);
uint64_t node_peer_blocks(const struct node *n, node_id_t peer, bool on_disk); /* of its log, as this node heard last */
uint32_t node_member_services(const struct node *n, node_id_t member); /* its NODE_TYPE in the member list; 0: not known there */
uint32_t node_cluster_version(const struct node *n); /* the cluster's version as this node knows it */
uint32_t node_group_version(const struct node *n, uint32_t group); /* that its newest entry was applied by (base_node/membership/cluster_version.h) */
uint64_t node_digest(const struct node *n, uint32_t group);     /* as `applied` below tells it */
uint64_t node_state_hash(const struct node *n, uint32_t group); /* of what its machines have; O(n) */
/* Of all that a snapshot of the group would say now and that its replicas have alike, byte for byte; O(n). False: one is being made, or there is no replica here. */
enum { NODE_DIGEST_BYTES = 32 };
bool node_snapshot_digest(struct node *n, uint32_t group, uint8_t out[NODE_DIGEST_BYTES]);
struct applied_op;
/* Called for every entry as it is applied; NULL switches it off. For checkers. */
struct node_observer {
    void *arg;
    void (*applied)(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest);
    /* What a service's machine put out, in the struct that the service has for it; from `first` on it is this operation's. Comes before `applied`, but for locks. */
    void (*on_output)(void *arg, uint32_t group, const struct applied_op *e, const void *out, uint32_t first);
    void (*installed)(void *arg, uint32_t group); /* A snapshot from other replicas has replaced the group's state. */
    void (*became_leader)(void *arg, uint32_t group, uint64_t term);
};
void node_observe(struct node *n, const struct node_observer *o);

#endif
