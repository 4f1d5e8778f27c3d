/* The doors of the cache: commands on keys wait here for the lines of this node (cacher.h), several keys of one command are joined. */
#ifndef SYN_NODES_DOORS_CACHE_DOOR_H
#define SYN_NODES_DOORS_CACHE_DOOR_H

#include "nodes/cache_node/group_cache.h"
#include "nodes/replicated/string_ops/cache_lcs.h"
#include "nodes/replicated/string_ops/cache_ops.h"
#include "nodes/cache_node/machine/write_cause.h"
#include "nodes/cache_node/doors/known_scripts.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/gather.h"
#include "nodes/doors/parked_call.h"
#include "nodes/replicated/machine/script_table.h"
#include "utils/hash_ring.h"
#include "utils/name_index.h"

/* One command's answers, from several keys, groups or nodes. */
enum cache_join_kind { JOIN_SUM, JOIN_ARRAY, JOIN_OK, JOIN_ENTRY /* one value, with what this node knows of it */, JOIN_LCS };

struct right_wait;

struct cache_join {
    struct gather g;
    enum cache_join_kind kind;
    conn_id_t conn;             /* as in g, also of a portion, whose g answers nobody */
    uint32_t n;
    int64_t sum;
    bool failed;
    struct buf key;             /* ENTRY */
    struct lcs_options lcs;
    struct cache_many *many;    /* whose portion it is; NULL: a command by itself */
    struct buf *replies;        /* of each part, but for SUM and OK */
    bool large;                 /* ARRAY: some of them are values in parts */
    uint64_t bytes;             /* in them */
};

/* A command on one key that waits. Its number in cache_doors.asks is the cacher's cookie. */
struct cache_ask {
    struct list link;           /* in the order in which they came */
    bool used;
    uint32_t life;              /* so that the answer to a former one is not taken for this one's */
    conn_id_t conn;
    uint64_t slot, began_ms;
    bool write;
    uint8_t operation;         /* its label in metrics; 0: a read or write of the cache */
    bool large;                 /* a read whose answer is the value, or a part of it */
    bool deferred;              /* it was, once (deferred_reads.c) */
    struct audit *audit;        /* of a CMD_AUDITED command, else NULL */
    struct cache_join *join;
    struct right_wait *right;   /* who is told instead (fill_right.c); NULL: nobody */
    uint32_t part;
    uint64_t since;             /* it has no reply place: its key was read before, when the group had applied this entry (track_txn.c); 0: it has */
    uint8_t *key;               /* of a read that is tracked, else NULL; owned */
    uint32_t key_len;
    uint32_t key_hash;          /* Set for a client's command of the engine that runs on a cached copy. */
    uint32_t work;              /* its share of node.pending_work */
};

/* A question to all nodes about their lines: CACHE.STATE, CACHE.INVALIDATE. */
enum poll_answer { POLL_WAITS, POLL_SEEN, POLL_UNREACHABLE /* no link with it: it can not answer */ };
struct cache_poll {
    struct gather g;
    struct list link;
    uint64_t txn, until_ms;
    bool drop;
    uint32_t group;
    struct buf key;
    struct { node_id_t node; enum poll_answer answer; uint8_t state; uint64_t version; } nodes[NODE_MEMBERS_MAX];
    uint32_t n_nodes;
    node_id_t home_asked;       /* whose view of the key is waited for; 0: nobody's */
    uint64_t epoch;
    struct buf home;            /* what it answered to CACHE_QUERY_STATE; empty: nothing */
};

extern const struct service_api cache_api;
extern const struct route_table http_cache_routes;
extern const struct command_table cmd_cache_rows, cmd_cache_lease_rows, cmd_cache_watch_rows, cmd_cache_flush_rows;

/* cache_metrics.c */
void cache_info(struct node *n, struct buf *b);
void cache_info_stats(struct node *n, struct buf *b);
void cache_info_counters(struct node *n);
void cache_info_memory(struct node *n, struct buf *b);
void cache_info_keyspace(struct node *n, uint32_t databases, struct buf *b); /* the keys of the groups that are replicated here */
void cache_metrics(struct node *n, struct buf *out);

struct cache_doors {
    struct cache_ask *asks;
    uint32_t n_asks, cap_asks, free_ask;
    struct list waiting, polls, flushes;
    struct list manys;          /* cache_many.c */
    struct list uploads;         /* large_upload.c */
    uint32_t parts_in_flight;
    uint64_t uploads_begun;
    struct list downloads;        /* large_download.c */
    uint64_t downloads_begun;
    struct map tracked;         /* track.c */
    struct list tracked_all;    /* oldest first */
    struct map unsent_keys;     /* The keys of tracked replies that have not been sent (track_order.c). */
    struct list unsent_reads;   /* One item for each connection that has such replies. */
    struct buf redirected_repeats; /* Invalidations that are repeated at the next flush. */
    struct list holding;        /* The connections that have held invalidations (track_own_writes.c). */
    uint64_t n_tracking;        /* The number of connections that have tracking on. */
    uint64_t n_trackers;        /* The number of pairs of a tracked key and a connection that has read it. */
    uint64_t tracked_key_bytes; /* The memory of the entries of `tracked`. */
    uint64_t result_index;      /* While a unit's result is delivered, the newest entry that it has seen whole. Otherwise 0. */
    struct change_feed *feed;   /* On a gateway that has had a tracking client (change_feed.c). Otherwise NULL. */
    struct list delaying;       /* On a gateway, the connections that have delayed invalidations (track_delay.c). */
    uint32_t hurried_databases; /* On a gateway, the delayed invalidations of their clients leave at the next flush. */
    struct list catching_up;    /* On a gateway, the connections whose oldest reply is held (track_before_reply.c). */
    struct buf written_keys;    /* On a gateway, the keys that the writes of this turn have named (track_before_reply.c). */
    struct list no_room;        /* back_pressure.c */
    struct list bcast;          /* struct cache_conn.of_bcast: those that hear of every write */
    struct name_index bcast_by_prefix; /* their prefixes */
    struct list bcast_waits;    /* struct bcast_wait */
    struct map rights_by_key;          /* fill_right.c: struct right_wait by key, ... */
    struct list rights;         /* ... and all of them */
    uint64_t right_next_ms;     /* when one of them has something to do */
    conn_id_t writer;           /* whose command is being executed */
    bool told;                  /* this turn has pushes for clients that keep copies */
    struct script_table scripts; /* this node's own (local_script_add) */
    struct snap_writer no_snapshots;
    uint64_t next_txn;
};
static inline struct cache_doors *cache_doors(const struct node *n) { return n->doors->priv[SERVICE_CACHE]; }

/* The keys of some commands of a connection. The filter counts as empty once these commands have been answered. */
struct key_filter {
    uint64_t end;  /* The slot after the newest of the commands. */
    uint64_t bits; /* A Bloom filter of the keys. */
};

/* A wait until a gateway has learned of all earlier changes in a connection's databases. It begins zeroed. */
struct catch_up {
    uint64_t round;  /* See change_feed_request_round(). It is 0 until the wait has begun. */
    uint32_t databases; /* a bit for each */
    uint64_t until_ms;
};

/* What is kept of a connection. */
struct cache_conn {
    struct conn *conn;
    struct client_queue *queue;  /* its commands for the leaders (keyspace/routing/client_queue.h); NULL: it has sent none */
    uint64_t stalled_bytes;      /* what those count against CLIENT_MEMORY while the client does not read */
    uint64_t lines_end;          /* the slot after its newest command that waits for a line */
    uint64_t streams_end;        /* The slot after its newest command that may create a stream (split_keys.h). */
    uint64_t split_end;          /* The slot after its newest command that may continue to a stream group (split_keys.h). */
    struct key_filter deferred;   /* The keys of its deferred reads (deferred_reads.c). */
    struct key_filter redirected; /* The keys of its commands that a cached copy has redirected to the leader. */
    struct large_upload *upload;    /* a value in parts; NULL: none is */
    struct list no_room;        /* cache_doors.no_room while its last command waits for room in the cache, ... */
    uint64_t no_room_since_ms;  /* ... and since when; 0: it does not */
    struct list tracked;        /* struct tracker.of_conn (track.c) */
    struct unsent_reads *unsent; /* Its tracked replies that have not been sent (track_order.c), or NULL. */
    uint64_t write_cause;       /* The cause of its write that is in flight (write_cause.h), or 0. */
    struct held_invalidations *held; /* Invalidations that have not been sent yet (track_own_writes.c), or NULL. */
    struct delayed_invalidations *delayed; /* What a gateway keeps instead of these two (track_delay.c), or NULL. */
    uint32_t tracked_databases; /* On a gateway, a bit for each database from which it may have copies. */
    struct list of_catching_up; /* in cache_doors.catching_up */
    struct catch_up catch_up;   /* The wait for its held replies before slot `catch_up_end`. */
    uint64_t catch_up_end;
    uint64_t scripts_end;       /* With BCAST, the slot after its newest script. */
    bool tracking, track_optin, track_optout, track_noloop;
    bool track_bcast, bcast_ready; /* track_bcast.c */
    bool track_broken;          /* whom it redirects to is gone */
    uint8_t caching;            /* CLIENT CACHING: 1 yes, 2 no; ... */
    uint64_t caching_at;        /* ... as long as conn.others is this */
    uint32_t awaited_copies;    /* Fetches that the next command waits for (track_await_copies). */
    uint64_t copies_fetched_at; /* One more than conn.non_client_commands when they began. */
    conn_id_t track_redirect;   /* 0: to itself */
    struct buf prefixes;        /* n_prefixes, buf_put_bytes each */
    uint32_t n_prefixes;
    struct bcast_prefix *indexed; /* owned: n_indexed entries of cache_doors.bcast_by_prefix */
    uint32_t n_indexed;
    struct list of_bcast;       /* cache_doors.bcast */
};
static inline struct cache_conn *cache_conn(const struct conn *c) { return c->priv[SERVICE_CACHE]; }

void cache_doors_open(struct node *n);
uint64_t cache_ask_new(struct node *n, conn_id_t conn, uint64_t slot, bool write, struct cache_join *join, uint32_t part); /* returns its cookie */
void cache_ask_keep_key(struct cache_ask *a, slice_t key); /* Keeps the key, to track it when the read is answered. */
void cache_ask_drop_key(struct cache_ask *a);              /* Undoes cache_ask_keep_key. */
bool cache_get_hit(struct call *c);                        /* cmd_cache.c: answers GET from a valid line; false: there is none */
void cache_each_key(struct call *c, enum cache_join_kind kind, const char *each); /* runs `each` for every key (JOIN_OK: with its value), and joins the replies */
void cache_join_lcs(struct call *c);                       /* reads the two keys of LCS each by itself */
/* Fetches this node's missing copies of the length-prefixed `keys`, which a tracking client is about to read at the
 * leader. `has_unanswered` says that the client has earlier commands at a leader.
 * Returns true if the command may begin. Otherwise it sets c->again. */
bool track_await_copies(struct call *c, slice_t keys, bool has_unanswered);
/* Tracks the keys of such a read, which saw entry `index`. Those without a valid copy are invalidated at once. */
void track_copied_keys(struct node *n, struct conn *c, slice_t keys, uint64_t index);
/* Invalidates at once the keys of a read in a group without cached copies, whose changes no node would notice. */
void track_uncopied_keys(struct node *n, struct conn *c, slice_t keys);
void track_keys_read(struct node *n, struct conn *c, slice_t keys, uint64_t index); /* track_txn.c: unit_result.keys_read, as of that entry */
struct cache_place cache_place(const struct node *n, slice_t key);
struct cache_place call_place(const struct call *c);        /* of argv[1] */
bool cache_key_ok(struct call *c, slice_t key);
/* Begins the payload of a write: the service's ID, the kind of entry, and the fields that identify the request. */
void cache_put_request_head(const struct node *n, struct request *r, enum cache_entry_kind kind);
/* The command argv, of one key, on its line; the reply goes to the call, or to part `part` of join. */
void cache_submit(struct call *c, const slice_t *argv, uint32_t argc, struct cache_join *join, uint32_t part);
struct cache_join *cache_join_new(struct call *c, enum cache_join_kind kind, uint32_t n);
/* The same with GET, for those who wait for a right to fill: right_read hears of the value. */
void cache_read(struct node *n, slice_t key, struct right_wait *w);
void cache_fetch(struct node *n, const char *command, slice_t key); /* runs a read on the key's line, so that it is cached, and drops the reply */
conn_id_t cache_asker(struct cache_doors *d, uint64_t cookie); /* whose command it is; 0: nobody's any more */
struct cache_ask *cache_ask_find(struct cache_doors *d, uint64_t cookie); /* NULL: it is answered */
void cache_ask_again(struct node *n, uint64_t cookie, uint32_t group, slice_t key, slice_t op); /* a deferred read */
void cache_ask_set_work(struct node *n, struct cache_ask *a, uint32_t work); /* changes its share of pending work */
void cache_ask_forget(struct node *n, uint64_t cookie);              /* nobody waits for it any more */
void cache_reply_to(struct node *n, conn_id_t id, uint64_t slot, slice_t reply); /* if it is still there */
/* cache_many.c. True: there are so many keys that they are done in portions. each: the command of one key; values: each has one. */
bool cache_many(struct call *c, enum cache_join_kind kind, const char *each, bool values);
/* Deletes the keys of a database in these groups (u32 each), a page at a time, and answers OK. */
struct cache_clear { const struct command *cmd; uint64_t slot; uint8_t database; slice_t groups; };
void cache_many_clear(struct node *n, struct conn *c, const struct cache_clear *what);
void cache_many_joined(struct node *n, struct cache_join *j, uint64_t bytes);
void cache_many_fail(struct cache_many *m, slice_t error);
void cache_many_turn(struct node *n);
/* back_pressure.c. True: the handler has no more to do, its command waits for room or was refused. */
bool cache_has_no_room(struct call *c);
void back_pressure_turn(struct node *n);
void back_pressure_timers(struct node *n);
/* cmd_cache_flush.c */
void cache_flushes_timers(struct node *n);
/* large_upload.c */
extern const struct long_arg_ops large_upload_ops;
void large_upload_sent(struct conn *c);                         /* the command that its value came for */
enum { CACHE_PART_PATIENCE = 9 }; /* a part has ten times REQUEST_TIMEOUT while its group has a leader: megabytes wait for disks that others use, and for snapshots */
void large_upload_timers(struct node *n);
void large_upload_free(struct cache_doors *d);
/* large_download.c: the answer, or a part of one, that is written as it is read */
void large_download_begin(struct node *n, struct conn *c, uint64_t slot, const struct cache_large_range *x);
void large_download_array(struct node *n, struct conn *c, uint64_t slot, uint32_t count, slice_t elements); /* RESP3, some of them such values */
void large_download_timers(struct node *n);
void large_download_closed(struct node *n, const struct conn *c);
/* http_cache.c: the head of the response, if the slot's is the value as it is. */
bool http_value_head(const struct node *n, const struct door_slot *s, uint64_t bytes, struct buf *out);
void cache_put_too_large_error(struct buf *out);                      /* where such a value cannot be a part of the answer */
/* cache_poll.c */
void cache_poll_begin(struct call *c, slice_t key, bool drop);
void cache_polls_timers(struct node *n);

/* fill_right.c */
void right_init(struct cache_doors *d);
void right_fini(struct cache_doors *d);
void right_read(struct node *n, struct right_wait *w, slice_t reply);
void right_gone(struct node *n, slice_t key);
void right_lost(struct node *n, uint32_t group);
void right_timers(struct node *n);
uint64_t right_waiters(const struct node *n);                       /* callers that are parked at this node */

/* cache_door.c */
void cache_doors_free(struct cache_doors *d);
void cache_doors_timers(struct node *n);
bool cache_many_can_resume(const struct node *n);                           /* cache_many.c: one could go on in the next turn */

/* track.c */
void track_push(struct node *n, struct conn *c, const slice_t *key);  /* NULL: everything may be old */
/* Writes an invalidation like track_push(), but does not make it leave before the turn's other output. Returns the
 * connection that receives it, or NULL if there is none. */
struct conn *track_send(struct node *n, struct conn *c, const slice_t *key);
/* Sends one invalidation that names `count` keys, or stands for all keys if that is 0. */
void track_push_keys(struct node *n, struct conn *c, const slice_t *keys, uint32_t count);
/* Tracks a key that the call has read from a valid line. The connection must have tracking on. */
void track_hit(struct call *c, slice_t key);
uint8_t track_caching(const struct cache_conn *k);
bool track_wants(const struct conn *c);                               /* of the command that is executed now */
void track_read(struct node *n, struct conn *c, slice_t key);         /* its value was just sent */
void track_forget(struct node *n, struct conn *c);                    /* the keys it has read; it does not track any more */

/* track_own_writes.c */
/* Enclose the time in which a write of the connection is in flight. The second must be called once the reply has been
 * delivered. Both do nothing if the connection has gone or has tracking off. */
void track_write_sent(struct node *n, conn_id_t id, uint64_t cause);
void track_write_answered(struct node *n, conn_id_t id, uint64_t cause);
/* Notifies a connection that a key was written: at once, after the reply to its own write, or with NOLOOP not at all.
 * Returns true if it has sent an invalidation of all keys. */
bool track_notify(struct node *n, struct conn *c, slice_t key);
/* Sends the held invalidations that do not wait for a reply. With `all`, it sends the others too. */
void track_release_held(struct node *n, bool all);
/* Frees the connection's held invalidations without sending them. */
void track_forget_held(struct node *n, struct conn *c);

/* track_order.c */
/* Records that the reply in `slot` depends on a key, or on any key if `name` is NULL. If the key is invalidated before
 * that reply is sent, the invalidation is repeated after it. Call this before the key is tracked, and with BCAST before
 * an invalidation that is newer than the read can arrive. */
void track_unsent_read(struct node *n, struct conn *c, uint64_t slot, const slice_t *name);
/* Does the same for each of the length-prefixed `keys`. A malformed list stands for all keys. */
void track_unsent_keys(struct node *n, struct conn *c, uint64_t slot, slice_t keys);
/* Notes that the client is being sent an invalidation of this key, or of all keys if `name` is NULL. */
void track_count_push(struct node *n, struct conn *c, const slice_t *name);
/* Repeats the invalidations that overtook replies which have since been written. Call it before output is flushed. */
void track_repeat_overtaking(struct node *n);
/* Frees the connection's records without sending anything. */
void track_forget_unsent(struct node *n, struct conn *c);

/* track_txn.c */
void track_logged_read(struct node *n, struct conn *c, slice_t key, uint64_t index); /* the client read it in that entry */
void track_since(struct node *n, struct conn *c, slice_t key, uint64_t index); /* it was read then, and this node has just asked for it */
void track_copy_arrived(struct node *n, struct conn *c); /* Ends one fetch of track_await_copies(). */
void cache_read_tracked(struct node *n, struct conn *c, slice_t key, uint64_t index); /* cache_door.c: asks for it, then track_since */

/* track_bcast.c */
void bcast_begin(struct call *c);                                     /* answers the call when every write is heard of */
/* Sends one invalidation for each prefix of the connection that some of the length-prefixed `keys` have. */
void bcast_push_by_prefix(struct node *n, struct conn *c, slice_t keys);
void bcast_end(struct node *n, struct conn *c);
void bcast_timers(struct node *n);

/* cmd_tracking.c */
extern const struct client_subcommand tracking_subcommands[];
void tracking_list_fields(const struct conn *c, struct client_list_fields *v);
void tracking_info(struct node *n, struct buf *out); /* Appends the lines of INFO about tracking. */
void tracking_off(struct node *n, struct conn *c);

#endif
