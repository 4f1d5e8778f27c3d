/* Inside the doors: what all connections of a node share, and how a command finds its way (docs/internals/architecture.md, "One HSET"). */
#ifndef SYN_NODES_DOORS_DOOR_H
#define SYN_NODES_DOORS_DOOR_H

#include "nodes/doors/command.h"
#include "nodes/doors/conn.h"
#include "utils/version_limits.h"

#include "utils/errors.h"

/* Wrong passwords by address; addresses may share a place. Connections by number likewise. */
enum { LOGIN_BUCKETS = 256, RECENT_CONNS = 256 };

struct failed_logins {
    uint32_t count; /* one is forgiven each second */
    uint64_t at_ms;
};

/* State of the back-pressure on all connections together (throttle.c). */
struct throttle {
    struct list waiting;    /* throttled connections, the longest waiting first */
    uint64_t queued;        /* their number */
    uint64_t turn_work;     /* begun without credit in this loop iteration */
    uint64_t turn_credit;   /* granted to throttled connections in this loop iteration */
    uint64_t progress_ms;   /* when the head of the queue is resumed even if the node is still at capacity */
};

/* State of the admission of long commands while clients hold much memory (input_gate.c). */
struct input_gate {
    struct list waiting;    /* paused connections, the longest waiting first */
    struct list admitted;   /* connections for which room is reserved to finish their command */
    uint64_t n_admitted;
    uint64_t admitted_ms;   /* when the last one was admitted */
    uint64_t check_ms;      /* when they are next checked for having stalled */
};

struct doors {
    struct map conns;
    struct conn *recent[RECENT_CONNS]; /* that were looked for, by their numbers; NULL: none */
    struct list all;
    struct list dirty;
    struct list ready, parts;  /* conn_output.c */
    uint64_t output_max, large_min, turn_max; /* OUTPUT_BYTES, LARGE_BYTES and TURN_BYTES of bounds.h */
    uint64_t poll_no;             /* at the sockets, for which turn_bytes counts */
    uint64_t copied_ms;        /* when a turn copied as much as it may */
    uint64_t pause_until_ms;   /* 0: large values may be copied; else not in this turn, and perhaps not before then */
    uint64_t turn_bytes;       /* of large values that this turn has copied */
    uint64_t big_reply_bytes;       /* as a connection's, of all */
    uint64_t owed_bytes;       /* what all connections hold: unsent, held and seen bytes */
    uint64_t evicted_bytes;    /* the part of owed_bytes that connections being evicted are about to free */
    uint32_t n_output_chains; /* the connections that have one (output_chain.h) */
    struct throttle throttle;
    struct input_gate gates[2];  /* indexed by conn.large_input */
    uint64_t large_unit_bytes;   /* large commands and transactions that wait for their replies */
    conn_id_t long_reply_conn;   /* the last client that was sent a long reply, and when */
    uint64_t long_reply_ms;
    uint64_t unflushed_bytes;    /* the replies of this turn, which are not part of owed_bytes yet */
    uint64_t fetched_bytes;      /* what this turn has built for clients that could have waited */
    uint64_t refused_turn;       /* the last turn in which client_memory_admit_reply() closed a client */
    /* While replies keep the clients above half of CLIENT_MEMORY, these say when that began or their memory last fell to
     * a new low, and how much they held then. Otherwise crowded_ms is 0. */
    uint64_t crowded_ms, crowded_bytes;
    uint64_t n_conns;
    size_t conn_bytes;         /* of a connection, with what services keep of it */
    void *priv[SERVICE_IDS];   /* what each service keeps of clients (service_api.h), by its id */
    const struct command **table; /* open addressing by hash of the lower-case name */
    uint32_t table_mask;
    struct command_stats *stats; /* command_stats.h */
    struct { char word[32]; uint64_t count; } errors[256]; /* answered, by their first word, which scripts may invent */
    struct buf scratch;
    struct buf stored_names, stored_argv, stripped_reply; /* databases.c */
    struct list gathers;       /* commands that ask several groups (gather.h) */
    struct list audits;        /* what is logged once it is answered (audit.c) */
    struct log_limit audit_refused, unauthenticated_log;
    struct list unauthenticated;     /* who has not authenticated, the oldest first (unauthenticated.c) */
    struct list spares;        /* the connections beyond MAXCLIENTS, the oldest first (spare_connections.h) */
    struct list transactions;  /* that are under way (exec.c) */
    struct list put_off;       /* parked calls that run again with the next timers */
    struct list disk_waits;    /* WAITAOF calls that have no reply yet (cmd_waitaof.c) */
    struct list monitors;      /* who has sent MONITOR (monitor.c) */
    struct list watchers;      /* who reads GET /events (http_events.c) */
    uint32_t n_watchers;
    uint64_t next_timer_ms;
    uint64_t next_scan_ms;     /* doors_timers does not visit the connections again before this time. */
    struct failed_logins failed_logins[LOGIN_BUCKETS];
    uint64_t total_conns, total_commands;
    size_t input_bytes;        /* the input of the connection whose commands are being run */
    struct latency_options *latency; /* command_stats.h */
    struct sentinel *sentinel; /* sentinel_failover.c */
    struct subscriptions *subscriptions; /* subscriptions.h */
    struct client_pause *pause; /* client_pause.h */
    struct slowlog *slowlog;   /* slowlog.h */
    struct latency_events *latency_events; /* latency.h; NULL if there are none */
    struct acl_log *acl_log;   /* NULL: nobody was refused */
    struct list logins;        /* passwords that wait for a slow hash (login.c) */
    bool hashing;              /* there is one under way */
};

/* The level of compatibility that drivers look for: some keep their client-side caches off below it. */
#define REDIS_VERSION "7.4.0"

/* conn_output.c */
static inline uint64_t conn_owed(const struct conn *c) { return c->unsent_bytes + c->out.len + c->held_bytes; }
/* For the answer of a further command. */
static inline bool conn_has_room(const struct conn *c) { return conn_owed(c) < c->output_max && c->n_deferred == 0; }
/* False: this turn has copied enough large values; the cache is asked, and defers it. */
static inline bool doors_turn_has_room(const struct node *n, size_t bytes) { return bytes < n->doors->large_min || n->doors->turn_bytes < n->doors->turn_max; }
/* May an answer of so many bytes be made now? part: of several, to a command that was begun as there was room. */
bool conn_can_reply_now(const struct node *n, const struct conn *c, uint64_t slot, bool part, size_t bytes);
void conn_defer(struct node *n, struct conn *c, uint64_t slot, bool part, struct deferred_reply *take_d);
void deferred_turn(struct node *n);                                   /* makes those that have room now */
void deferred_parts_free(struct node *n);
void conn_output_opened(const struct node *n, struct conn *c);
void conn_output_closed(struct node *n, struct conn *c);
uint64_t conn_held(const struct conn *c);                             /* its part of doors.owed_bytes */
void conn_update_argv_bytes(struct node *n, struct conn *c);                /* changes argv_bytes */
void conn_holds(struct node *n, struct conn *c, int64_t more);        /* changes held_bytes */
void conn_holds_long(struct node *n, struct conn *c, int64_t more);   /* changes long_bytes */
void conn_note_ready(struct node *n, struct conn *c);                 /* if its oldest answer is a deferred read, and there is room now */
void conn_writes(struct conn *c, uint64_t slot, uint32_t hash);         /* that command, the name with this hash */
bool conn_writes_after(struct conn *c, uint64_t slot, uint32_t hash); /* a later one of the same client does, perhaps */
/* Names that commands of several services may mean. A service may have another hash for commands that only its own ones wait for. */
uint32_t name_hash(const struct node *n, slice_t name);
bool conn_has_big_reply_room(const struct node *n, const struct conn *c);  /* the same if that may be large */
bool call_admit_big_reply(struct call *c);                                       /* of CMD_BIG_REPLY. False: it is put off until there is room */
void conn_big_reply_cancel(struct conn *c, uint64_t slot);              /* the handler put its command off */
void conn_big_reply_done(struct node *n, struct conn *c, struct door_slot *s, uint64_t bytes);
void door_buf_used(struct buf *b);                                    /* empties it, and keeps its memory only if that is little */

/* long_args.c. The parser has found a long argument: */
size_t long_arg_begin(struct call *c, size_t used);                  /* returns that */
size_t long_arg_consume(struct node *n, struct conn *c, slice_t input); /* some of it; 0: there is no room, and the connection is to be paused */
enum long_arg_status { LONG_READY, LONG_WAITS, LONG_FAILED /* the command is answered */ };
enum long_arg_status long_arg_ready(struct call *c);                       /* its command is complete: may it be executed? */
void long_arg_end(struct node *n, struct conn *c);                   /* its command was; nothing if there is none */
void long_arg_resume(struct node *n, struct conn *c, slice_t error); /* its taker has room, or is ready, or has failed: an error, else nothing */

/* conn_clock.c */
#define WRONG_PASSWORD "WRONGPASS invalid username-password pair or user is disabled."
void doors_wake(struct node *n, uint64_t at_ms);                      /* doors_timers by then */
void conn_clock_opened(struct node *n, struct conn *c);
void conn_clock_data(struct node *n, struct conn *c);
slice_t conn_host(const struct conn *c); /* the client's address without its port */
/* A wrong password. True: too many of them came from there, the reply place is filled later. */
bool conn_login_failed(struct node *n, struct conn *c, uint64_t slot);
uint32_t conn_failed_logins(struct node *n, const struct conn *c);    /* of late, from its address */

/* unauthenticated.c: a line about one, at most once a second */
void log_unauthenticated(struct node *n, const struct conn *c, const char *what);

/* cmd_client.c */
/* Returns the limits for this node's clients. They do not depend on whether the floor version has been reached. */
const struct version_limits *doors_limits(const struct node *n);
/* Replaces one of the connection's names, such as c->name. An empty value frees it. */
void client_store_name(struct node *n, struct conn *c, struct buf *name, slice_t value);
bool client_try_set_name(struct call *c, slice_t name);                 /* false: Redis would not, and the error is in the reply */
void client_enable_replies(struct call *c);                                   /* CLIENT REPLY OFF is over, and this command is answered whatever it said */

/* cmd_client_list.c */
void client_list(struct call *c);
void client_info(struct call *c);
void client_kill(struct call *c);
void client_describe(struct node *n, const struct conn *c, struct buf *out); /* one line */

extern const struct command_table cmd_acl_rows, cmd_cluster_rows, cmd_sentinel_rows, cmd_backup_rows, cmd_config_rows, cmd_conn_rows, cmd_client_rows, databases_rows, cmd_info_rows, monitor_rows, multi_rows, command_docs_rows, cmd_server_rows;

/* cmd_config.c */
uint64_t clients_limit(const struct node *n);                          /* that this node takes */

/* commands.c */
void commands_build(const struct node *n, struct doors *d);
void commands_fini(struct doors *d);
void commands_choose(const struct node *n, struct doors *d); /* adds the commands that the cluster's layout offers without their service */
const struct command *command_find(const struct doors *d, slice_t name);
struct command_stats *command_stats_of(const struct doors *d, slice_t name); /* there is such a command */

/* monitor.c: this command is being done, in that database. A call without a connection comes from a script. */
void monitors_feed(const struct call *c, uint32_t database);
/* Returns true if argv[i] may be a password or the key of a lock, which MONITOR and SLOWLOG must not show. */
bool call_arg_is_secret(const struct call *c, uint32_t i);

/* cmd_cluster.c: RESP3, for both doors */
uint32_t groups_led_by(const struct node *n, node_id_t id);
void cluster_nodes(struct node *n, struct buf *b);
void cluster_groups(struct node *n, struct buf *b);

/* door_http.c */
size_t http_door_data(struct node *n, struct conn *c, slice_t data);
void http_door_reply(struct node *n, struct conn *c, const struct door_slot *s, slice_t reply); /* writes it to c->out */
void http_door_fini(struct conn *c);
void http_door_wrong_password(struct node *n, struct conn *c, uint64_t slot);
/* Sends the last response of a connection, and closes it. */
void http_door_refuse(struct node *n, struct conn *c, int status, const char *reason);
void http_door_timers(struct node *n, struct conn *c);

/* http_events.c */
void watcher_end(struct node *n, struct conn *c);   /* its client reads no more; nothing for who does not watch */
void watcher_users_changed(struct node *n, struct conn *c); /* it watches */

#endif
