/* What a node keeps for the cache: of each group, at the leader, the home of its keys; and once, what this node itself has of all groups. */
#ifndef SYN_NODES_CACHE_NODE_GROUP_CACHE_H
#define SYN_NODES_CACHE_NODE_GROUP_CACHE_H

#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/cache_node/coherence/cacher.h"
#include "nodes/cache_node/coherence/home.h"
#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/cache_node/gateway_copies.h"
#include "nodes/cache_node/memory_sharing.h"
#include "nodes/cache_node/replaced_values.h"
#include "nodes/base_node/replica/leader_entry.h"
#include "nodes/keyspace/eviction/eviction.h"
#include "nodes/node_state.h"
#include "utils/list.h"

/* A write that is applied: its reply waits until nobody can read what was before. */
struct cache_held {
    struct list link;
    uint64_t ticket;            /* index of its entry */
    struct request_id req;
    node_id_t writer;
    bool repeated;
    bool cleared;                  /* the command engine has deleted all keys */
    struct buf written;            /* The keys that have changed, each with a length prefix. */
    uint32_t n_written, n_others;  /* `written` has n_written keys. Its last n_others bypassed the cached copies. */
    struct buf causes;             /* The cause of each of those n_others (write_cause.h), if a node listens. */
    struct buf keys;            /* the declared keys (command_writes.h) */
    struct buf reply;           /* empty if there is none, as for an expiry */
};

struct group_cache {
    struct node *n;             /* for the callbacks of home */
    uint32_t group;
    struct home *home;          /* while this node leads the group and is ready */
    struct change_log *changes; /* The changed keys, while gateways ask the home for them (change_log.h), or NULL. */
    struct list held;           /* struct cache_held, ascending ticket */
    struct buf proposed;        /* flushes in our log: u64 index, u32 node each */
    struct buf written;         /* keys of the write that is told of */
    struct buf changed_streams; /* The length-prefixed keys that the queue has changed in the entry that is being applied. */
    uint64_t cause;             /* The cause of the invalidations that the home is sending (write_cause.h), or 0. */
    struct buf rights_asked;         /* keys that LEASE entries in our log are about: u64 hash each, in the order of the log */
    struct leader_entry due, bound, order; /* DUE, BOUND, ORDER */
    uint64_t expiries_served;   /* how much of cache_sm_expiries_added() has already earned extra DUE entries */
    struct memory_sharing sharing;
    struct eviction_group eviction;
    struct leader_entry refill;    /* REFILL (script_budget.c) */
    uint64_t refill_by_ms;      /* when that is proposed at the latest; 0: none is needed */
    struct cache_sm_stats seen; /* as counted when cache_count last looked */
    uint64_t absence_changed;   /* the newest entry that changed what an absent key reads as, but not its version */
    uint32_t warned_neighbours; /* The databases (a bit each) that lending_check_neighbours() has named. */
    const struct applied_op *applying; /* the entry that memory is given; NULL: none */
};

/* What homes and memories count, of all groups of a node. */
struct cache_counts {
    uint64_t homes;
    struct home_stats home;
    struct cache_sm_stats memory;
};

struct node_cache {
    struct cacher *cacher;
    bool is_bft;               /* The cluster runs PBFT, so no node holds cached copies. */
    bool lacks_copies;         /* This node is no lease holder: under PBFT, and as a gateway, which can only borrow copies. */
    uint64_t reads, writes;     /* The commands on strings that went to the leader without a cached copy. */
    uint64_t replica_hits;      /* The keys that MGET and EXISTS have read from the replica of this node as the leader. */
    uint64_t cause;             /* The cause of the invalidation that this node is handling (write_cause.h), or 0. */
    slice_t cause_key;          /* The key of that invalidation. Handling it may drop other copies too. */
    uint32_t n_change_logs;     /* The number of groups that have a change log here. */
    bool memory_reported;       /* A report has arrived that memory_sharing.c has not acted on yet. */
    struct eviction_node eviction;
    struct gateway_copies gateway_copies;
    struct replaced_values replaced;
    struct scripts *scripts;    /* NULL: nobody has asked for it (cache_scripts) */
    struct cache_sm_stats counted; /* by the groups' machines while this node led */
    struct cache_counts past;   /* of those that are no more: what a node counts never falls */
    struct cache_out out;
    struct buf self[2];         /* messages of this node to itself */
    struct buf to[NODE_PEERS_MAX]; /* this turn's messages, by number of peer */
};

struct scripts *cache_scripts(struct node *n); /* shared by the doors and the machines of all groups, which are there before the service is opened, or not at all */
extern const struct view CACHE_VIEW; /* doors/cache_console.c, as the next */
struct cache_step { enum mesi_state from, to; const char *bus, *why; }; /* as cacher_io.moved says it */
void cache_trace_line(struct node *n, uint32_t group, slice_t key, const struct cache_step *s);

/* Returns the group that stores a key. */
static inline uint32_t cache_group(const struct node *n, slice_t key)
{
    return node_name_group(n, SERVICE_CACHE, key);
}

static inline struct cache_sm *cache_machine(const struct node_group *g) { return g->machine[SERVICE_CACHE]; }
static inline struct group_cache *group_cache(const struct node_group *g) { return g->priv[SERVICE_CACHE]; }
static inline struct node_cache *cache_here(const struct node *n) { return n->priv[SERVICE_CACHE]; }
static inline struct node_group *cache_group_of(const struct group_cache *q) { return &q->n->groups[q->group]; }

/* cache_node/group_cache.c: the group's replica */
void cache_apply(struct node *n, struct node_group *g, const struct applied_op *e);
void cache_held_free(struct cache_held *take_h);
node_id_t cache_node_of_origin(const struct node *n, uint64_t origin); /* 0: no node has it */
void cache_drop_held(struct group_cache *q);                /* who waits for these replies asks the next leader */
void cache_propose_scan_order(struct node *n, struct node_group *g); /* before its first key */
void cache_lead(struct node *n, struct node_group *g);      /* ready: the home begins */
void cache_leader_changed(struct node *n, struct node_group *g);
enum forward_status cache_take(struct node *n, struct node_group *g, slice_t payload); /* before it is proposed */
void cache_proposed(struct node *n, struct node_group *g, slice_t payload);
void cache_unfill(struct node_group *g, slice_t key); /* at its home: whoever has the right to fill the key comes too late */
bool cache_propose_number(struct group_cache *q, struct leader_entry *o, enum cache_entry_kind kind, uint64_t v); /* an entry whose body is v; false: not now */
void cache_propose_due(struct node *n, struct node_group *g);
uint64_t cache_next_due_ms(const struct node_group *g);     /* log time */
uint64_t cache_wake_ms(const struct node *n, const struct node_group *g);
void cache_home_timers(struct node *n, struct node_group *g);
void cache_housekeeping(struct node *n, struct node_group *g);
void cache_vouched(struct node *n, struct node_group *g, slice_t query);
/* False: nobody waits for it. *kind is left alone but for an error. */
bool cache_query_execute(struct node *n, struct node_group *g, uint64_t now, slice_t query, struct buf *reply, enum reply_kind *kind);

/* cache_node/counts.c */
void cache_counts(const struct node *n, struct cache_counts *out);
void cache_count(struct node *n, struct node_group *g, bool ours); /* service.collect_stats */
/* Of the groups that this node leads, and what it has counted for them: a sum over all nodes has each key once. */
void cache_led_counts(struct node *n, struct cache_sm_stats *out);
void cache_line_counts(const struct node *n, struct cacher_stats *out);
void cache_end_home(struct group_cache *q);                 /* if there is one */
void cache_end_memory(struct node *n, struct node_group *g); /* its machine is about to go */

/* cache_node/group_home.c */
struct home_io cache_home_asks(struct group_cache *q);      /* without release and written */
bool cache_propose(struct group_cache *q, const struct buf *entry, uint64_t *index); /* false: not now */
bool cache_propose_node(struct group_cache *q, enum cache_entry_kind kind, node_id_t node, uint32_t lease_ms);

/* node_cacher.c: this node's lines, and messages */
void cacher_open(struct node *n);
void cacher_close(struct node *n);
void cache_send(struct node *n, node_id_t to, const struct cache_msg *m);
void cache_on_peer(struct node *n, node_id_t from, slice_t bytes);
void cache_turn(struct node *n);                            /* handles the messages that this node has sent to itself */
void cache_flush_links(struct node *n);                     /* this turn's messages into the frames of the peers */
void cache_timers(struct node *n);
uint64_t cache_deadline(const struct node *n);
/* The state of this node's line, and the version of the value that was just read here. */
enum mesi_state cache_seen(struct node *n, uint32_t group, slice_t key, uint64_t *version);

/* The first byte of the reply to a query. */
enum { CACHE_REPLY_DONE = 1 };

/* Queries, after the service byte: u8 kind, ... Replies are RESP3, but for SCAN: u64 next cursor, u32 n, keys. */
enum cache_query_kind {
    CACHE_QUERY_VOUCH = 1,      /* the home's own: u64 when it was begun */
    CACHE_QUERY_SCAN,           /* u64 cursor, u32 count, u8 database, then perhaps u8 types as in struct store_scan, then u8 1 for scan_values.h */
    CACHE_QUERY_STATE,          /* key: u8 1, u64 epoch, u64 version, u8 exists, u8 home_state, u32 owner, u32 n, u32 sharers */
    CACHE_QUERY_COUNT,          /* u8 database: u8 1, u64 its keys, u64 bytes of all databases */
    CACHE_QUERY_RANDOM,         /* reserved: it is refused as unknown */
    CACHE_QUERY_EXPIRETIME,     /* reserved, like the previous one */
    CACHE_QUERY_WATCH,          /* key: u8 1, u64 index of the newest entry, u8 exists */
    CACHE_QUERY_PART,           /* stand-in of a value in parts, u64 place: u8 1, bytes from there on, none: it is not in memory, or place is its end, which only keeps it */
    CACHE_QUERY_RECALL,         /* u32 databases: u8 1, once home_prepare_flush() has ended */
    CACHE_QUERY_CHANGES,        /* A gateway's poll for changed keys (change_log.h). */
};

/* cache_node/cache_inspect.c */
void cache_inspect(const struct node *n, struct inspection *out);

/* cache_node/cache_reseed.c */
void cache_reseed(struct node *n, struct node_group *g, struct reseed *reseed);
void cache_split(struct group_split *s);

/* cache_node/doors/cache_door.c, cache_poll.c, track.c */
void doors_cache_reply(struct node *n, uint64_t cookie, slice_t resp);
/* Returns false if an operation on a value of `bytes` must not run now, because it has been deferred or redirected to the leader (deferred_reads.c). */
bool doors_cache_can_reply(struct node *n, uint64_t cookie, uint32_t group, slice_t key, slice_t op, size_t bytes);
void track_flush(struct node *n);                           /* answers leave at once, when a client hears of a write: before others do */
bool doors_cache_waits(const struct node *n);               /* somebody here waits for a right to fill */
void doors_cache_gone(struct node *n, slice_t key);         /* this node's copy is old, or no more */
void doors_cache_lost(struct node *n, uint32_t group);      /* all of the group */
/* To clients that hear of every write (track_bcast.c): the key was written, by the command that waits with this cookie, 0: by anybody; all: any key may have been. */
void doors_cache_told(struct node *n, slice_t key, bool all, uint64_t cookie);
void doors_cache_seen(struct node *n, node_id_t from, const struct cache_msg *m); /* LOOK and SEEN */
void doors_cache_unlinked(struct node *n, node_id_t peer);  /* what it was asked it will not answer */

#endif
