/* What the simulator's files share. Nothing outside sim/ includes this.
 *
 * Rooms: sim_run.c (one seed from start to end), sim_node.c (a process: start, events, effects, death), sim_disk.c (its log and
 * snapshots), network.c (links), faults.c (what goes wrong and when), client.c, client_reply.c and workload.c (clients),
 * check_agreement.c, check_locks.c, check_history.c (what must hold). */
#ifndef SYN_SIM_SIM_INTERNAL_H
#define SYN_SIM_SIM_INTERNAL_H

#include "event_heap.h"
#include "faults/long_apply.h"
#include "sim.h"
#include "wgl.h"

#include "fakes/sim_storage.h"

#include "communication/messages.h"
#include "communication/frame_mac.h"
#include "nodes/node.h"
#include "storage/store.h"
#include "utils/assert.h"
#include "utils/prng.h"

enum {
    SIM_REPLICAS_MAX = 5,
    SIM_RESOURCES = 12,
    SIM_HELD_MAX = 16,    /* deliveries that a client of the queue holds */
    SIM_EXPECT_MAX = 128, /* replies a client may wait for on one connection */
    WALL_BASE_S = 1700000000,
    TTL_MARGIN_PERCENT = 3,
};

/* What a replica that may not vote writes for its vote (nodes/base_node/groups.h). */
#define AMNESIAC_VOTE UINT32_MAX

enum event_kind {
    SIM_TIMER = 1,     /* a = the time it was armed for */
    SIM_TURN,          /* the node's turn ends */
    SIM_RESUME,        /* a busy node goes on with its inbox */
    SIM_FRAME,         /* data = struct packet */
    SIM_LINK_UP,       /* a = link, b = end */
    SIM_LINK_DOWN,     /* a = link, b = end */
    SIM_DIAL,          /* a = peer index */
    SIM_LOG_DONE,
    SIM_LOG_RETRY,
    SIM_SPACE,         /* a = as EV_LOG_SPACE says it */
    SIM_JOB_DONE,      /* data = struct disk_job */
    SIM_CONN_OPEN,     /* a = connection */
    SIM_CONN_DATA,     /* a = connection, data = struct buf * */
    SIM_CONN_CLOSE,    /* a = connection: the client closed it */
    SIM_REPLY,         /* a = connection, data = struct buf *: towards the client */
    SIM_HANGUP,        /* a = connection: the node closed it, or died */
    SIM_DRAINED,       /* a = connection */
    SIM_START,         /* a node starts; life 0 */
    SIM_SHUTDOWN,
    SIM_CLIENT,        /* a client's next step; a = client, b = its generation */
    SIM_FAULT,         /* a = fault */
    SIM_FAULT_END,     /* a = fault, b = argument */
    SIM_BUSY,          /* a node is still in a long step (long_apply.h) */
};

struct packet {
    uint64_t link;
    uint32_t to_end;
    struct buf bytes;
};

/* A connection between two nodes. End 0 dialled. */
struct sim_link {
    uint64_t number;
    uint32_t node[2];
    uint64_t life[2];
    link_id_t id[2];
    bool up[2];            /* that end's node believes it is open */
    bool told[2];          /* EV_LINK_UP was delivered */
    bool broken[2];        /* towards that end: nothing passes any more */
    struct frame_mac busy_mac[2]; /* The state with which that end authenticates its BUSY frames. */
    uint64_t last_at[2];   /* towards that end: order of delivery */
};

struct sim_conn {
    conn_id_t id;
    uint32_t client, node;
    uint64_t life;
    bool node_open, client_open, opened, paused;
    struct buf in;         /* what the node has not consumed */
    uint64_t last_to_node, last_to_client;
    bool subscribes;       /* SUBSCRIBE was sent, so no other command may follow */
    uint64_t blocking_op;  /* a blocking pop whose reply is the node's next output, or 0 */
};

/* One append that waits for its flush; the records are kept for the durable model. */
struct log_batch {
    uint64_t seq;
    struct buf records;
};

/* What one replica's disk holds for certain (R6, W1): hashes of its log up to the last flush. */
struct durable_group {
    uint64_t term;
    node_id_t vote;
    uint64_t first;        /* index of hashes[0]; entries before are under a snapshot */
    uint64_t count, cap;
    uint64_t *hashes;      /* chain H(i) */
    uint64_t *terms;
    uint64_t snapshot_index;
    uint64_t cuts;         /* records that wrote entries anew */
};

/* Settings that a rolling restart may change. */
struct operator_settings {
    uint32_t factor;           /* REPLICATION_FACTOR */
    uint32_t election_ms, request_timeout_ms;
};

struct sim_node {
    struct sim *sim;
    uint32_t index;
    bool new_entry;        /* the entry being applied is the first of its index anywhere */
    bool up, starting, dead_for_good, stopping;
    uint64_t life;
    struct node_options opt;
    struct operator_settings settings;
    bool member;               /* the operator counts it */
    bool off;                  /* its machine is switched off: not started yet, or retired */
    struct node *node;
    struct store *store;
    struct sim_storage *disk;
    struct store_recovery recovered;
    struct buf description;    /* What a gateway has discovered. */
    struct effects fx;
    uint64_t boot_us, mono_base_ms;
    int64_t rate_ppm, wall_offset_ms;
    uint64_t last_now_ms, last_turn_ms;
    uint64_t busy_until_us, turn_at_us, timer_at_us, slow_cpu_us;
    uint64_t read_us;          /* while it is behind: what came later waits for it */
    uint64_t reported_read_ms; /* The latest time on its clock up to which an event declared its links read. */
    bool turn_pending, resume_pending, removed;
    struct sim_event *inbox;
    uint32_t inbox_count, inbox_cap, inbox_at;
    /* log */
    struct log_batch *queue;
    uint32_t queue_count, queue_cap, in_flight;
    bool syncing, retrying, preparing;
    uint8_t space_low; /* as EV_LOG_SPACE says it */
    uint64_t slow_sync_us;
    uint64_t sync_began_us;
    uint64_t disk_hangs_until_us; /* No flush that begins before this time ends before it. */
    struct disk_job *jobs; /* that wait for the one that runs */
    struct disk_job *reads; /* Waiting reads of backlog files have their own list (store_job_picks_read). */
    uint32_t reads_in_a_row;
    bool job_runs;
    struct durable_group durable[SIM_GROUPS_MAX]; /* what is on the disk for certain */
    struct durable_group tail[SIM_GROUPS_MAX];    /* with what is still on its way there */
    bool unsynced_at_death;
    bool partial_at_death;     /* some replica of it had not rejoined its group */
    uint64_t commit_seen[SIM_GROUPS_MAX];
    int64_t crash_after_effects; /* -1: no */
    uint32_t crash_loop;
    uint64_t flips, wipes;
    bool has_read_fault;  /* disk_read_fail has armed an I/O error for one read of this life. */
    bool has_failed_read; /* The store has reported that error to the restore or to a blocking read. */
    bool has_misread; /* A read of this life may have returned wrong bytes, although the disk has the right ones. */
    uint64_t turns;
    struct long_step long_step;
    struct {
        uint64_t life, epoch, end_ms;
    } longest_lease[SIM_GROUPS_MAX]; /* The latest end of its cache lease in each group (check_lent_leases.c). */
};

enum op_kind {
    OP_ACQUIRE, OP_RELEASE, OP_RENEW, OP_CONVERT, OP_CHECK, OP_INFO, OP_ACQUIREALL, OP_SESSION_CREATE, OP_SESSION_KEEPALIVE,
    OP_SESSION_END, OP_PING, OP_HELLO, OP_ADMIN, OP_QUEUE, OP_CACHE, OP_BANK, OP_STREAM, OP_KEYSPACE, OP_LOAD, OP_FILL,
};
enum op_status { OP_PENDING, OP_OK, OP_REFUSED, OP_STALE, OP_NOT_DONE, OP_UNKNOWN };

struct sim_op {
    uint32_t client;
    uint8_t kind, mode, status;
    uint8_t permits;           /* The PERMITS of a shared acquire, or 0. */
    uint8_t node;              /* The index of the node to which it was last sent. */
    bool retried, untracked;   /* untracked: not part of a linearizability check */
    uint16_t resource;         /* in sim.resources */
    uint16_t accounts;         /* OP_BANK */
    uint64_t owner;            /* number of the acquire it belongs to; 0: none */
    uint64_t call_us, return_us;
    uint64_t sent_us;          /* When it was last sent, which is after call_us if it was retried. */
    uint64_t token;            /* got, or asked about (CHECK) */
    uint64_t newest;           /* CHECK's answer */
    uint64_t lock_id;
    uint32_t ttl_ms, wait_ms;
    uint64_t session;
    uint32_t ask;              /* QUEUE: number of its struct queue_ask; CACHE: of its struct csim_ask */
    /* Acquires, as the canonical log has them. */
    uint32_t enqueued;         /* times seen in the log */
    uint64_t enqueue_index, grant_index, grant_us, grant_token, end_us;
    uint64_t safe_until_us;    /* K5: not expired before */
    bool granted, ended, expired, converted;
    bool refused;              /* ADMIN: -ERR */
    bool let_go;               /* its client has asked to release it */
    uint32_t lead;             /* BANK: replies that come before its own */
};

/* A write to two keys and a lock (check_visibility.c). */
enum { SIM_MARKERS_MAX = 1024 };
struct sim_marker {
    uint64_t seen_us; /* when a client first saw it; 0: none has */
    bool atomic;      /* it is one entry, not a pipeline */
    bool written;     /* both writes of its pipeline were acknowledged */
    bool missed;      /* after seen_us, a GET or a readable line did not have it */
};

/* A delivery that a client of the queue works on. */
struct sim_held {
    uint32_t topic, group, partition, consumer;
    uint64_t generation, offset, delivery;
};

/* A session, as the table of group 0 had it after each entry. */
struct sim_session {
    uint64_t id, ttl_ms;
    uint64_t safe_until_us;    /* by what its client was told */
    bool alive, ended, end_requested;   /* asked: to end */
    bool seen;
};

enum client_state { CLIENT_IDLE, CLIENT_WAITS, CLIENT_HOLDS, CLIENT_STOPPED, CLIENT_PROBES, CLIENT_IN_EPISODE };

struct sim_client {
    uint32_t index;
    struct prng prng;
    enum client_state state;
    uint64_t generation;       /* of its next step */
    int32_t conn;              /* -1: none */
    bool resp3, told_proto;
    uint32_t node;
    struct buf in;
    uint64_t expect[SIM_EXPECT_MAX];  /* op numbers, oldest first */
    uint32_t expect_at, expect_count;
    uint64_t op;               /* the operation it waits for (state WAITS) */
    uint64_t deadline_us;
    uint32_t tries;
    uint64_t hold;             /* acquire op that is held; 0: none */
    uint64_t value;            /* what it read from the protected resource */
    uint64_t use_until_us;
    uint32_t renews;
    bool will_write, admin_removed;
    uint64_t session;
    uint64_t session_op;
    bool queue, cache;         /* of the queue workload, of the cache's */
    struct sim_held held[SIM_HELD_MAX];
    uint32_t n_held, drain_at;
    uint32_t rounds_left;      /* in the current stage of cost_scenario.c */
    bool brought;              /* its last CONSUME had something */
};

struct sim_resource {
    char name[32];
    uint32_t group;
    bool checked;              /* linearizability is checked */
    /* canonical (check_locks.c) */
    uint64_t holders[64];      /* op numbers */
    uint32_t n_holders;
    uint64_t token;
    uint64_t token_index;
    uint64_t last_grant_enqueue;
    uint64_t told[64];         /* acquires whose clients were told that they hold it, whoever told them */
    uint32_t n_told;
    /* the protected thing (K3) */
    uint64_t fence, value;
};

/* commit_term: at most, as who applied it first knew it; state: 0 or node_state_hash; snapshot: 0 or the beginning of node_snapshot_digest. */
struct canon_entry { uint64_t term, hash, digest, state, snapshot, commit_term; bool planted; /* so far only a replica with a planted state has applied it */ };

struct hash_slot { uint64_t key, chain; };

/* What a term saw, over all restarts. */
struct term_facts {
    node_id_t leader;
    uint64_t leader_us;    /* since when */
    node_id_t votes[SIM_NODES_MAX];
};

struct canon_group {
    struct canon_entry *entries; /* [i - 1] is index i */
    uint64_t count, cap;
    struct term_facts *terms;    /* [0] is sim.first_term */
    uint64_t terms_cap;
    struct hash_slot *chains;    /* (index, term) -> H */
    uint64_t chains_cap, chains_count;
};

/* A group's clocks as its newest leader showed them last (check_clock.c). at_us 0: there is no sample. */
struct clock_sample {
    uint64_t term, at_us, log_ms, key_ms, idle_limit_ms;
    bool precise;
    uint64_t in_step_us; /* When key time last agreed with the wall clocks. */
};

struct sim {
    struct sim_options o;
    struct sim_result *r;
    struct prng prng;          /* of the world: network, faults */
    uint64_t now_us;
    struct event_heap heap;
    uint32_t n_nodes, n_gateways, n_groups, n_clients;
    uint32_t nodes_max;        /* Operators add no nodes beyond this number. */
    uint64_t first_term;       /* of every group; 0 as 1 */
    bool has_node_types;                /* nodes have a NODE_TYPE each (node_types_scenario.c) */
    uint32_t lacking_services;          /* the services that no initial member has */
    bool streams_with_keys;             /* STREAMS_WITH=cache */
    uint32_t serves[SIM_NODES_MAX], n_initial_members; /* that they begin with; how many were there then */
    struct sim_node nodes[SIM_NODES_MAX];
    struct sim_link *links;
    uint32_t n_links, cap_links;
    uint64_t links_base;       /* number of links[0] */
    struct sim_conn *conns;
    uint32_t n_conns, cap_conns;
    /* network */
    uint64_t cut_until[SIM_NODES_MAX][SIM_NODES_MAX];
    bool cut_clogs[SIM_NODES_MAX][SIM_NODES_MAX];
    uint64_t slow_until[SIM_NODES_MAX][SIM_NODES_MAX];
    uint32_t latency_us_min, latency_us_mean;
    /* faults */
    bool on[FAULT_COUNT];
    uint32_t ppm[FAULT_COUNT];
    uint64_t mean_us[FAULT_COUNT];
    uint32_t disk_us_min, disk_us_mean;
    bool healed;
    uint64_t healed_us;
    struct sim_planted { uint32_t node /* index + 1 */; uint64_t at_us, caught_us; bool restarted, repaired; } planted;
    uint64_t wiped_node;       /* index + 1; at most one node loses its disk */
    uint32_t byzantine_node;        /* a node that lies, by its number; 0: none */
    struct long_applies long_applies;
    struct unwell *unwell;     /* unwell.h; NULL unless one node stays unwell */
    uint64_t failover_terms;   /* The sum of the groups' terms at failover_begin. */
    uint32_t failover_node;    /* The index of the node that failover_begin made fail. */
    uint32_t removed;          /* member taken out by command, 0: none */
    bool upgraded;             /* or about to be: from then on no node goes back to an older program */
    bool upgrading, ran_old_version; /* A rolling upgrade has begun, and found an older cluster version. */
    uint32_t shrank;           /* the only member that is ever asked to go, 0: none yet; the ADD that answers it may come to nothing */
    /* clients */
    struct sim_client clients[SIM_CLIENTS_MAX + 1]; /* the last one is the operator */
    struct sim_op *ops;
    uint64_t n_ops, cap_ops;
    struct sim_resource resources[SIM_RESOURCES];
    struct sim_queue *queue;   /* sim_queue.h */
    struct sim_cache *cache;   /* sim_cache.h */
    struct sim_keys *keys;     /* check_keyspace.h */
    struct old_data *old_data; /* This is NULL without --old-data. */
    struct operators *operators; /* operators.h */
    struct {
        uint64_t asked, done, changed; /* transfers that were sent, acknowledged, stopped by a WATCH (bank_workload.c) */
        struct sim_marker marks[SIM_MARKERS_MAX];
        uint32_t n_marks;
        const struct sim_client *reader; /* was woken to read the lock while a write is in flight */
    } bank;
    struct sim_cost spent;     /* The counts since the run began. */
    struct {
        uint32_t begun;        /* The number of stages that have begun. */
        uint64_t began_us;     /* When the current stage began, and the counts at that time. */
        struct sim_cost before;
    } stage;                   /* cost_scenario.c */
    struct bounds bounds;
    uint64_t slept_us;         /* all machines together */
    /* checkers */
    struct clock_sample clock_samples[SIM_GROUPS_MAX];
    uint64_t wrong_clocks;     /* one bit for each node whose wall clock was ever wrong */
    bool led_by_one_clock;     /* some node has led without knowing another node's wall clock */
    struct sim_session *sessions;
    uint32_t n_sessions, cap_sessions, live_sessions;
    struct canon_group canon[SIM_GROUPS_MAX];
    struct sim_node *applying;
    bool failed;
    uint64_t hash;
    uint32_t trace_lines;
};

/* check_clock.c */
void clock_check_turn(struct sim *s, const struct sim_node *n);
/* Returns false if so many wall clocks were wrong that a key may have expired early. */
bool clocks_trusted(const struct sim *s);

/* sim_run.c */
void sim_fail(struct sim *s, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void sim_trace(struct sim *s, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
#define TRACE(s, ...)                                   \
    do {                                                \
        if ((s)->o.trace || (s)->o.verbose) {           \
            sim_trace((s), __VA_ARGS__);                \
        }                                               \
    } while (0)
void sim_at(struct sim *s, uint64_t at_us, enum event_kind kind, uint32_t node, uint64_t a, uint64_t b, void *data);
/* Runs until virtual time until_us, or until something fails. */
void sim_run_until(struct sim *s, uint64_t until_us);
/* Ends the faults, unless that has happened already. */
void sim_heal(struct sim *s);
void sim_sleep(struct sim *s, uint64_t us); /* time passes, and nothing happens */
void sim_mix(struct sim *s, uint64_t v); /* into the trace hash */
uint64_t draw_exp(struct prng *g, uint64_t mean); /* exponential, at most 20 means */
void fire(struct sim *s, enum sim_fault f);
static inline bool chance(struct sim *s, enum sim_fault f) { return s->on[f] && !s->healed && prng_chance(&s->prng, s->ppm[f]); }

/* sim_node.c */
const struct protocol *sim_byzantine_protocol(uint64_t seed); /* for one node of a simulation */
uint64_t sim_forged(void);                       /* operations that it made */
const struct pbft_crypto *sim_fake_crypto(uint32_t index); /* of a node, for protocols whose replicas may lie */
void sim_node_make(struct sim *s, uint32_t index);
void sim_node_settings(struct prng *g, struct node_options *o); /* those that may differ from node to node */
void sim_node_unmake(struct sim_node *n);
void start_clocks(struct sim *s, struct sim_node *n);
void sim_node_start(struct sim *s, struct sim_node *n);
const struct pbft_crypto *sim_fake_crypto(uint32_t index); /* of a node */
enum death { DEATH_PROCESS, DEATH_POWER };
void sim_node_die(struct sim *s, struct sim_node *n, enum death how);
void sim_node_event(struct sim *s, struct sim_node *n, const struct sim_event *ev); /* now, or later when it is busy */
void sim_node_give(struct sim *s, struct sim_node *n, struct event *ev);            /* one event and its effects */
bool sim_node_is_whole(const struct sim *s, const struct sim_node *n); /* it remembers what others count on */
bool sim_others_whole(const struct sim *s, const struct sim_node *but); /* none of them waits to join or rejoin a group */
bool sim_node_may_lose_disk(const struct sim *s, const struct sim_node *n); /* it is the only one, and the others are a majority */
void sim_node_pause(struct sim *s, struct sim_node *n, uint64_t us);
uint64_t sim_node_mono_ms(const struct sim *s, const struct sim_node *n);

/* sim_disk.c */
bool sim_disk_open(struct sim *s, struct sim_node *n);
void sim_disk_corrupt(struct sim *s, struct sim_node *n, const char *why); /* the operator replaces it; a bug when nothing was damaged */
void sim_disk_effect(struct sim *s, struct sim_node *n, struct effect *e);
void sim_disk_event(struct sim *s, struct sim_node *n, const struct sim_event *ev);
void sim_disk_drop(struct sim_node *n); /* the process is gone */
void job_free(void *data);

/* network.c */
void net_dial(struct sim *s, struct sim_node *n, node_id_t peer);
void net_dial_arrives(struct sim *s, struct sim_node *n, const struct sim_event *ev);
void net_send(struct sim *s, struct sim_node *n, link_id_t id, slice_t bytes);
void net_send_busy(struct sim *s, struct sim_node *n, uint64_t elapsed_ms); /* a BUSY frame on each link that takes one */
void net_close(struct sim *s, struct sim_node *n, link_id_t id);
void net_event(struct sim *s, struct sim_node *n, const struct sim_event *ev); /* FRAME, LINK_UP, LINK_DOWN at this node */
void net_node_gone(struct sim *s, struct sim_node *n, enum death how);
void net_cut_link(struct sim *s, uint32_t a, uint32_t b, bool half_open);
void net_sweep(struct sim *s);
bool net_is_cut(const struct sim *s, uint32_t from, uint32_t to);
uint64_t net_latency(struct sim *s);

/* tiny_limits.c */
void tiny_limits_draw(struct sim *s);
void tiny_limits_count_part(struct sim *s, enum bound which, size_t bytes);

/* queue_work.c. Returns a space and the option of QUEUE.CREATE for this run's placement, or "" if that is the default. */
const char *queue_placement(const struct sim *s);

/* node_types_scenario.c */
void node_types_shape(struct sim *s);
bool node_types_have(const struct sim *s, uint8_t service);              /* Returns true if the cluster offers the service. */
bool node_types_share_groups(const struct sim *s, uint8_t a, uint8_t b); /* Returns true if it offers both, in the same groups. */
bool node_types_keep_streams_apart(const struct sim *s);                 /* Returns true if no group has both streams and other keys. */
void node_types_options(const struct sim *s, struct sim_node *n);
void node_types_redraw(const struct sim *s, struct sim_node *n, struct prng *g); /* before a restart with other settings */
bool node_types_settled(const struct sim *s, char *why, size_t size);
uint32_t node_types_replicas(const struct sim *s, uint32_t group, uint32_t factor); /* how many the group should have */

/* zones_scenario.c. Sets the NODE_ZONE with which the node starts. */
void zones_options(const struct sim *s, struct sim_node *n);

/* failover_scenario.c. failover_begin makes a node fail, and returns the time at which to call failover_end. */
void failover_shape(struct sim *s);
uint64_t failover_begin(struct sim *s);
void failover_end(struct sim *s);

/* cost_scenario.c. costs_advance begins the next stage if the current one has ended, and returns false after the last. */
void costs_shape(struct sim *s);
void costs_options(const struct sim *s, struct node_options *o);
bool costs_advance(struct sim *s);
void costs_next(struct sim *s, struct sim_client *c);
void costs_ask_write(const struct sim_op *o, uint64_t number, struct buf *out);
void costs_client_answered(struct sim *s, struct sim_client *c, uint64_t op);

/* faults.c */
void faults_draw(struct sim *s);
void faults_schedule(struct sim *s);
void faults_event(struct sim *s, const struct sim_event *ev);
void faults_heal(struct sim *s);

/* client.c, client_reply.c, workload.c */
void clients_start(struct sim *s);
void clients_fini(struct sim *s);
void client_step(struct sim *s, const struct sim_event *ev);
void client_wake(struct sim *s, struct sim_client *c, uint64_t after_us);
uint64_t op_new(struct sim *s, struct sim_client *c, enum op_kind kind, uint32_t resource);
/* Returns the highest cluster version that every group has applied on some running node. */
uint32_t version_of_all_groups(const struct sim *s);
void op_send(struct sim *s, struct sim_client *c, uint64_t op);
void op_write(struct sim *s, uint64_t op, struct buf *out);
/* Returns true if the error `text` refuses an incomplete command, and the run can explain that: the machines may have
 * been suspended between the two pieces of a split request. `text` has no leading '-'. */
bool client_was_cut_short(const struct sim *s, slice_t text);
bool client_connect(struct sim *s, struct sim_client *c, uint32_t node);
void client_send(struct sim *s, struct sim_client *c, slice_t bytes);
void client_close(struct sim *s, struct sim_client *c);
void client_lost(struct sim *s, struct sim_client *c);
void client_input(struct sim *s, struct sim_client *c, slice_t bytes);
void client_answered(struct sim *s, struct sim_client *c, uint64_t op);
void client_forget(struct sim *s, struct sim_client *c); /* its operation has no known outcome */
void workload_next(struct sim *s, struct sim_client *c);
void workload_hold(struct sim *s, struct sim_client *c);
void workload_granted(struct sim *s, struct sim_client *c, uint64_t op);
void sim_conn_event(struct sim *s, struct sim_node *n, const struct sim_event *ev);
void sim_conn_to_client(struct sim *s, const struct sim_event *ev);
void sim_conn_reply(struct sim *s, struct sim_node *n, conn_id_t id, slice_t bytes);
void sim_conn_hangup(struct sim *s, struct sim_node *n, conn_id_t id);
void sim_conn_paused(struct sim *s, struct sim_node *n, conn_id_t id, bool paused);
void sim_conns_node_gone(struct sim *s, struct sim_node *n);
uint32_t clients_pending(const struct sim *s);

/* bank_workload.c */
bool bank_on(const struct sim *s);
void bank_next(struct sim *s, struct sim_client *c);
void bank_ask_write(const struct sim_op *o, struct buf *out);
uint32_t bank_leading_replies(const struct sim_op *o);
void bank_on_ok(struct sim *s, struct sim_client *c, struct sim_op *o, slice_t reply);
void bank_on_error(struct sim *s, struct sim_op *o, slice_t text);
void bank_client_answered(struct sim *s, struct sim_client *c, uint64_t op);

/* stream_workload.c */
bool streams_on(const struct sim *s);
void streams_next(struct sim *s, struct sim_client *c);
void streams_ask_write(const struct sim *s, uint64_t op, struct buf *out);
void streams_on_ok(struct sim *s, struct sim_op *o, slice_t reply);
void streams_on_error(struct sim *s, struct sim_op *o, slice_t text);
void streams_client_answered(struct sim *s, struct sim_client *c, uint64_t op);
void streams_history_check(struct sim *s);

/* keyspace_workload.c */
bool keyspace_on(const struct sim *s);
bool keyspace_evicts(const struct sim *s); /* database 1 has an eviction policy, and memory is short */
void keyspace_options(const struct sim *s, struct node_options *o);
void keyspace_open(struct sim *s);
void keyspace_close(struct sim *s);
void keyspace_next(struct sim *s, struct sim_client *c);
uint32_t keyspace_leading_replies(const struct sim *s, const struct sim_op *o);
void keyspace_on_reply(struct sim *s, struct sim_op *o, slice_t reply);
void keyspace_client_answered(struct sim *s, struct sim_client *c, uint64_t op);
bool keyspace_settled(const struct sim *s, char *why, size_t size);

/* keyspace_requests.c */
void keyspace_ask_write(const struct sim *s, const struct sim_op *o, struct buf *out);

/* check_blocking_pops.c. Notes what a node writes to a client's socket. */
void keyspace_on_output(struct sim *s, struct sim_conn *k, slice_t bytes);

/* check_messages.c */
bool keyspace_is_subscriber(const struct sim *s, const struct sim_client *c);
void keyspace_on_message(struct sim *s, struct sim_client *c, slice_t message);

/* check_keyspace.c. Counts a restored snapshot if it has a collection of several leaves. */
void keyspace_count_restore(struct sim *s, uint32_t group, uint64_t index);
/* Passes the output of an entry to the checkers if it is a batch of the command engine. */
void engine_check_applied(struct sim_node *n, uint32_t group, const struct applied_op *e, const void *output);

/* upgrade_scenario.c */
bool upgrade_begin(struct sim *s); /* Returns false if this seed has no rolling upgrade. */
void upgrade_step(struct sim *s);

/* check_agreement.c */
void agreement_check_init(struct sim *s);
void agreement_check_fini(struct sim *s);
/* Makes the history in an image (tests/sim/images/README.md) the canonical one of a group that has none yet. */
void agreement_decode_history(struct sim *s, uint32_t group, struct reader *r);
void agreement_check_frame(struct sim *s, struct sim_node *n, slice_t frame);
void agreement_check_durable(struct sim *s, struct sim_node *n, slice_t records);
void agreement_check_records(struct sim *s, struct sim_node *n, slice_t records);
void agreement_check_recovered(struct sim *s, struct sim_node *n);
void agreement_check_installed(void *arg, uint32_t group); /* node_observer.installed */
void agreement_check_restored(struct sim *s, struct sim_node *n, uint32_t group);
void agreement_check_turn(struct sim *s, struct sim_node *n);
void sim_node_replace_disk(struct sim *s, struct sim_node *n); /* of a node that is down, with an empty one */
/* check_divergence.c. The check of a turn may end the node. */
void divergence_shape(struct sim *s);
bool divergence_is_planted(const struct sim *s, const struct sim_node *n);
void divergence_check_turn(struct sim *s, struct sim_node *n);
void divergence_check_end(struct sim *s);
void agreement_check_applied(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest);
void agreement_check_leader(void *arg, uint32_t group, uint64_t term);
void agreement_check_forget(struct sim_node *n); /* its disk was wiped */
const struct sim_node *agreement_leader_of(const struct sim *s, uint32_t group, struct consensus_status *best); /* NULL: none; the newest of several */
void agreement_trace(struct sim *s); /* every replica as it is now */
bool agreement_settled(struct sim *s, char *why, size_t size);

/* check_locks.c */
/* leader_us: since when the leader that wrote the entry had led. */
void lock_check_entry(struct sim *s, const struct sim_node *n, uint32_t group, uint64_t index, slice_t payload, uint64_t leader_us);
void lock_check_event(void *arg, uint32_t group, uint64_t index, int kind, slice_t resource, uint64_t token, slice_t owner);
void lock_check_granted(struct sim *s, struct sim_op *op);
void lock_check_reply(struct sim *s, struct sim_op *op);
void resources_init(struct sim *s);

/* check_sessions.c */
struct lock_op;
void session_check_entry(struct sim *s, const struct sim_node *n, const struct lock_op *op, uint64_t leader_us); /* of group 0, applied; op NULL: not for locks */
void session_check_reply(struct sim *s, const struct sim_op *o);
bool sessions_settled(struct sim *s, char *why, size_t size);

/* check_history.c */
void history_check(struct sim *s);

#endif
