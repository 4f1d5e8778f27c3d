/* Declares a client connection, RESP or HTTP, and the functions that send replies on it.
 *
 * Each command reserves a reply slot when it begins. Slots may be filled in any order, but replies are written in slot
 * order. Reply bytes that the client has not read yet are said to be "owed". A "turn" is one iteration of the event
 * loop. At its end, output is handed to the "driver", the I/O layer that owns the sockets. */
#ifndef SYN_NODES_DOORS_CONN_H
#define SYN_NODES_DOORS_CONN_H

#include "communication/resp.h"
#include "nodes/node_state.h"
#include "nodes/replicated/channels.h"

struct access_account;
struct command;
struct command_stats;
struct conn;
struct http_parser;
struct long_arg_ops;
struct http_view;
struct multi_state;
struct output_chain;
struct shared_output;
struct subscriber;
struct watcher;

/* A large reply that is built only once its client has read enough of its earlier output (conn_output.c). A service
 * makes this the first member of a struct that holds what it needs to build the reply. Exactly one of the two callbacks
 * is called, and it takes ownership of that struct. */
struct deferred_reply {
    struct list link; /* in doors.parts, if this is one part of a combined reply */
    conn_id_t conn;
    /* Builds and delivers the reply. */
    void (*make)(struct node *n, struct deferred_reply *take_d);
    /* Frees the struct without replying, because the client has gone or the node is stopping. */
    void (*discard)(struct node *n, struct deferred_reply *take_d);
};

/* Why a wait is interrupted. A later reason is stronger, and may follow an earlier one. */
enum unblock {
    UNBLOCK_NONE,
    UNBLOCK_HALF_CLOSED, /* A RESP client has closed its sending side, which is how ioredis disconnects. */
    UNBLOCK_TIMEOUT,     /* CLIENT UNBLOCK asks for the reply of a timeout. */
    UNBLOCK_UNNEEDED,    /* The command that this subcommand is part of is about to reply. */
    UNBLOCK_ERROR,       /* CLIENT UNBLOCK asks for an error. */
    UNBLOCK_SEALED,      /* The cluster refuses clients, because a standby takes over. */
    UNBLOCK_DRAINED,     /* The node is going out of service. */
    UNBLOCK_CLOSED,      /* The connection is about to be freed, and the slot needs no reply. */
};

/* Ends a wait. The reply may follow later. An owner that keeps waiting resets blocked_command.reason. */
typedef void (*unblock_fn)(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why);

/* A command is placing until it has its place among the waiters for its keys or its lock. */
enum blocked_state { BLOCKED_NEVER, BLOCKED_PLACING, BLOCKED_WAITING };

/* The record of a command that may wait for other clients (connections/blocked_command.h). */
struct blocked_command {
    unblock_fn end; /* NULL while the command has no owner */
    void *owner;
    uint8_t state;  /* an enum blocked_state */
    uint8_t reason; /* an enum unblock; the command is ending unless this is UNBLOCK_NONE */
    bool notified;  /* `end` has been called with that reason */
    uint32_t bytes; /* what the command counts towards CLIENT_MEMORY until it is answered */
};

/* A reply slot. It is zeroed for each command, so the fields are ordered to avoid padding. */
struct door_slot {
    /* The RESP3 reply, which is stored here only while an earlier slot is unfilled. */
    struct buf reply;
    /* The statistics of the slot's command. NULL if the command has not begun, or the slot belongs to no command. */
    struct command_stats *stats;
    uint64_t began_ms; /* when the command began; valid if `stats` is set */
    uint64_t req;      /* sequence number of the request that will fill the slot, or 0 */
    /* The size of a write's arguments, which shows whether a refusal for lack of room is permanent, or 0. */
    uint64_t write_bytes;
    /* Where the slow log keeps the arguments of the command (slowlog.c), or 0. */
    uint64_t slowlog_position;
    /* HTTP only: converts the reply to a response. If NULL, the reply already is the complete response. */
    const struct http_view *view;
    const char *reply_names; /* the command's name_spec.reply_names; set only if db is not 0 */
    /* The reply that will be built once the client has read enough earlier output, or NULL. */
    struct deferred_reply *deferred;
    struct blocked_command blocked;
    /* If not NULL, the reply is one part of a combined reply. It is passed to this scatter-gather operation (gather.h)
     * instead of the client. */
    struct gather *part_of;
    uint32_t part;          /* the number under which part_of receives the reply */
    uint32_t exec_commands; /* if not 0, an error is sent as so many results (strict_redis.c) */
    /* These fields record the keys, topics or lock resources that the command reads and writes, so that later commands
     * of the pipeline can be ordered after it. name_hash is the hash of the one name, unless writes_many or reads_many
     * says that there are several. */
    uint32_t name_hash;
    bool writes, writes_many;
    bool reads, reads_many;
    uint8_t db;          /* the connection's database when the slot was reserved */
    uint8_t subcommand;  /* the part of `stats` that counts the command (command_stats_subcommand) */
    bool is_transaction; /* `write_bytes` are those of a refused transaction */
    bool audited;        /* its reply completes an audit line (audit_watch) */
    /* If true, the reply is not written until conn_release_reply() is called (conn.holds_replies). */
    bool held;
    /* True once the slot has been filled. */
    bool done;
    /* If true, nothing is sent for this slot: its reply is part of another reply, was discarded (exec.c), or was
     * suppressed by CLIENT REPLY. */
    bool silent;
    /* If true, the request may have to be resent even without a failure, because its session may not be registered with
     * the group yet. A later call could then overtake it, so CMD_SELF_ORDERED does not apply. */
    bool may_retry;
    bool own_errors; /* the command is not one of Redis' (strict_redis.h) */
    bool big_reply;  /* the reply may be large, and counts in conn.n_big_replies */
    bool http_close; /* HTTP: the response says "Connection: close" */
    bool http_head;  /* HTTP: the method was HEAD, so the body is not sent */
    bool http_cors;  /* HTTP: the request came from another member's console, which may read the response */
};

/* The commands of a connection that have begun and are not all answered yet (pipeline_order.c). */
struct conn_pipeline {
    uint64_t end;                       /* the slot after the newest of these commands */
    uint64_t blocking_end;              /* the slot after the newest one with WAIT or BLOCK */
    uint64_t turn;                      /* the turn in which the first of these commands began */
    const struct command *same_command; /* the command that all of them run; NULL if they differ */
    /* If not NULL, this is called once the command in `held_slot` has been answered (pipeline_hold). */
    void (*release)(struct conn *c);
    uint64_t held_slot;
    /* The kind of these commands, such as key commands or lock commands (enum lane in pipeline_order.c). */
    uint8_t lane;
    /* If true, the next command is checked again after each reply. Normally a paused command waits for all replies. */
    bool recheck;
    bool has_write;  /* One of these commands may write. */
    bool has_paused; /* The next command has had to wait. */
    /* While this is not 0, lock and queue commands join the engine's. It counts down with each one, and is set again
     * whenever the connection mixes kinds of commands. */
    uint16_t joins_left;
    uint8_t last_kind; /* the enum name_kind of the newest joined command, or 0 if one of the engine's has followed */
};

/* The state of a slow password check for one connection (login.c). */
struct conn_login {
    bool pending;        /* the check is running, and the connection is not read */
    bool leader_queried; /* the leader of group 0 was asked for a newer user table */
    bool refused;        /* the password turned out to be wrong */
    uint64_t version;    /* version of the user table that the check uses */
    uint64_t user;       /* hash of the user name */
    uint8_t mac[32];     /* MAC of the password (account_mac) */
};

/* The per-connection state of admission.c, which holds requests back until the node has confirmed with group 0 that its
 * copy of the access rules is up to date. */
struct conn_admission {
    uint8_t unmet;         /* UNMET_* bits: which of AUTH, HELLO, SELECT and MULTI were refused */
    bool held;             /* the next request is held, and the connection is paused */
    bool provisional;      /* the client logged in while the access rules were unconfirmed */
    uint32_t password_tag; /* on a gateway: identifies the REQUIREPASS that the client logged in with, or is 0 */
    uint64_t wake_ms;      /* when the held request is checked again */
    /* When the held request and those pipelined behind it are refused. 0 if the next one gets a deadline of its own. */
    uint64_t deadline_ms;
    uint32_t refused; /* how many requests were refused at that deadline */
};

/* A client connection. It is freed when the driver reports that it has closed, so code that outlives the current event
 * keeps its id and calls conn_find(). */
struct conn {
    struct map_node by_id;
    struct list all;             /* in doors.all */
    struct list monitors;        /* in doors.monitors, if the client has sent MONITOR */
    struct list dirty;           /* in doors.dirty, if it is to be flushed in this turn */
    struct list unauthenticated; /* in doors.unauthenticated */
    conn_id_t id;
    enum door_kind kind;
    bool sentinel_only;         /* the client connected to SENTINEL_PORT (sentinel_port.h) */
    bool unix_socket;           /* the client connected to UNIX_SOCKET */
    bool is_spare;              /* the connection is beyond MAXCLIENTS (spare_connections.h) */
    bool spare_is_in_use;       /* it has made a request for which spare connections exist */
    struct list spares;         /* in doors.spares if is_spare is set */
    bool direct;                /* the client is given the nodes' real addresses instead of the announced ones */
    struct buf out;             /* output that is handed to the driver at the end of the turn */
    bool closing;               /* no more input is read; the connection closes once its replies are sent */
    bool paused;                /* no further commands are taken from the input */
    bool reads_while_paused;    /* paused, but the driver still reads, to notice that the client hangs up */
    bool hung_up;               /* the client has closed its side, so it may not receive further output */
    bool opened_while_draining; /* the node was shutting down, so at most probes are served (drain.c) */
    bool input_unparsed;        /* resumed, but the driver has not offered the waiting input again yet */
    bool input_ended;           /* the client has closed its side, but paused commands remain */
    /* True while a command stays in the input because it waits for something, such as the connection's session or
     * output space for its reply. The code that ends the wait clears this and calls conn_resume(). */
    bool retry;
    bool held_by_pause; /* the next command waits for the end of a CLIENT PAUSE */
    /* If true, no further command begins until all reply slots have been filled and written (call_alone). */
    bool alone;
    /* If true, the replies that order the client after other clients are held for service_api.reply_held: those to
     * writes, scripts, transactions, WATCH and lock commands. Blocking pops arrange their own wait. */
    bool holds_replies;
    bool authenticated;
    struct access_account *account; /* the client's user; NULL while it is not authenticated */
    bool implicit_login;            /* logged in as user default without sending AUTH */
    struct conn_login login;
    struct conn_admission admission;
    int proto; /* RESP version: 2 or 3 */
    struct resp_parser resp;
    struct http_parser *http;
    struct watcher *watcher; /* the state of its GET /events stream, or NULL */
    /* The time by which the client must read the remaining output and close its side. 0 until conn_close_now() is
     * called. */
    uint64_t close_ms;
    /* The oldest slot whose reply has not been written to `out`, and the number of the next slot to be reserved. */
    uint64_t first_slot, next_slot;
    uint64_t after_replaceable; /* 1 plus the slot of its newest command with TRAIT_REPLACES_EARLIER, or 0 */
    struct door_slot *slots;    /* ring buffer of slots_cap slots; slots_cap is a power of two */
    uint32_t slots_cap;
    /* When the connection was opened, and when its input was last processed. */
    uint64_t opened_ms, last_ms;
    uint64_t unauthenticated_since_ms; /* valid while the client is not authenticated */
    /* If not 0, a login is delayed and the connection is not read. At this time a failed login is answered in the reply
     * slot login_slot; the delay slows down guessing. It is UINT64_MAX while a password check is running. */
    uint64_t login_answer_ms;
    uint64_t login_slot;
    uint64_t commands;
    uint64_t output_max;    /* no command begins while this many bytes are unread */
    uint64_t unsent_bytes;  /* in output_chain or handed to the driver, and not yet reported as sent */
    uint64_t written_bytes; /* the output that the driver has sent, until the client hung up */
    /* The output that precedes `out` and waits for the driver (output_chain.h). It is usually NULL. */
    struct output_chain *output_chain;
    /* The bytes of push messages since all output was last sent. Each counts with at most LIMIT_VALUE_BYTES, so that a
     * long one does not make its reader look slow. */
    uint64_t notified_bytes;
    uint64_t unflushed_push_bytes; /* the push messages in `out` and `held_pushes`; part of long_bytes */
    bool was_notified;             /* conn_notify() has been called, so more push messages may be unread */
    uint64_t held_bytes;           /* replies, or parts of a reply, that wait for an earlier one */
    /* The number of CMD_BIG_REPLY commands in flight, and the estimated size of one of their replies. */
    uint64_t n_big_replies, big_reply_bytes;
    /* An upper guess at the size of a big reply, which starts at the output limit and is halved by each of them. */
    uint64_t big_reply_guess;
    bool big_reply_measured; /* big_reply_bytes is based on actual replies */
    bool big_reply_waits;    /* the next command waits until fewer big replies are in flight */
    /* The number of deferred replies (struct deferred_reply) that have not been built yet. */
    uint32_t n_deferred;
    struct conn_pipeline order;
    struct buf blocking_keys; /* those of its newest blocking command (blocked_command.c) */
    bool unblock_due;         /* The new owner of a command has yet to be notified that it is ending. */
    /* Each turn may copy only a limited amount of large values. This links the connection into doors.ready if its
     * deferred reply or CMD_BIG_REPLY command waits for nothing but that budget. */
    struct list ready;
    struct list throttled; /* in throttle.waiting while the node is too busy for its next command (throttle.c) */
    uint64_t wanted_work;  /* the cost of that command (command_work) */
    uint64_t credit;       /* units of work that it may begin although the node is at capacity */
    struct list at_gate;   /* in input_gate.waiting or .admitted, as gate_state says (input_gate.c) */
    /* The connection's state at the input gate, which pauses long commands while client memory is scarce. */
    enum { GATE_NONE, GATE_WAITING, GATE_ADMITTED, GATE_STALLED } gate_state;
    bool large_input; /* its unfinished command or transaction exceeds LIMIT_COMMAND_BYTES */
    /* When gate_state became GATE_ADMITTED. */
    uint64_t admitted_ms;
    bool evicted;            /* being closed to enforce CLIENT_MEMORY (client_memory.c) */
    uint64_t evicted_bytes;  /* the memory that it held when it was evicted */
    size_t seen_bytes;       /* unconsumed input in the driver's buffer; part of conn_held() */
    size_t argv_bytes;       /* memory that the parser holds for a command with many arguments */
    void *priv[SERVICE_IDS]; /* per-connection state of each service (service_api.h), by service id */
    bool by_sentinel;        /* the client probably found this node through SENTINEL (sentinel_failover.c) */
    bool uses_sentinel;      /* it has sent SENTINEL, or has subscribed to Sentinel events */
    bool listed_masters;     /* it has sent SENTINEL MASTERS */
    bool got_master;         /* its last request for the master's address was answered with one */
    bool missed_events;      /* it was subscribed to Sentinel events while the node was down */
    uint8_t db;              /* the selected database (databases.c) */
    bool selected;           /* a database other than 0 has been selected at some time */
    bool multi;              /* the client has sent MULTI, and no EXEC or DISCARD yet */
    bool multi_refused;      /* a command was refused since MULTI, so EXEC will abort (multi.c) */
    bool chose_proto;        /* the client has sent HELLO with a protocol version */
    bool safe_multi;         /* the client has sent HELLO with SAFEMULTI (multi.h) */
    /* The connection's subscriptions (doors/subscriptions/subscriptions.c), or NULL. They are counted by kind, and
     * those that match a channel of Redis Sentinel are counted once more. */
    struct subscriber *subscriber;
    uint32_t n_subscriptions[SUBSCRIPTION_KINDS], n_sentinel_subscriptions;
    /* The size of the data in multi_state. It counts towards CLIENT_MEMORY, but not towards output_max. */
    size_t multi_bytes;
    struct multi_state *multi_state; /* the queued commands and the watched keys, or NULL */
    bool no_evict;                   /* CLIENT NO-EVICT: closed last when CLIENT_MEMORY is exceeded */
    bool mute;                       /* CLIENT REPLY OFF: commands get no reply */
    uint64_t skipped_slot;           /* CLIENT REPLY SKIP: the slot that gets no reply, or 0 */
    /* The number of commands that have run, not counting the CLIENT command or commands inside MULTI. CLIENT CACHING
     * stays in effect until this number changes. */
    uint64_t non_client_commands;
    const struct command *last_command; /* NULL until the first command begins */
    uint8_t last_subcommand;            /* as door_slot.subcommand */
    bool has_written;                   /* it has sent a write or a script since its last INFO */
    uint32_t last_table_index;          /* index in doors.table of the command that was looked up last */
    /* The service that receives the argument above LIMIT_VALUE_BYTES that is arriving (long_args.c). NULL if there is
     * no such argument, or if it is being discarded. */
    const struct long_arg_ops *long_arg_ops;
    uint64_t long_arg_bytes; /* the length of that argument */
    struct buf long_error;   /* if not empty, the error reply to the command with the long argument */
    struct buf long_tail;    /* HTTP: the arguments after the long one, as RESP (http_long_body.c) */
    /* The memory that large values hold while they are uploaded or downloaded, and that of subscriptions, watches,
     * blocked commands and long names. It counts towards CLIENT_MEMORY, but not towards output_max. */
    uint64_t long_bytes;
    bool long_waits;                    /* input is paused until the service calls long_arg_resume() */
    bool partial_reply;                 /* the oldest reply has been written only in part */
    struct buf held_pushes;             /* push messages that wait until the partial reply is complete */
    struct buf name, lib_name, lib_ver; /* the values of CLIENT SETNAME and CLIENT SETINFO (client_store_name) */
    char remote[112], local[112];       /* the client's and the server's address */
};

/* Returns a reply slot, which must be reserved and not yet written. Reserving another slot invalidates the pointer. */
static inline struct door_slot *conn_slot(struct conn *c, uint64_t slot)
{
    syn_assert(slot >= c->first_slot && slot < c->next_slot);
    return &c->slots[slot & (c->slots_cap - 1)];
}

/* Returns true if the handler has declared that the slot's command may wait for other clients (call_may_block). */
static inline bool slot_may_block(const struct door_slot *s)
{
    return s->blocked.state != BLOCKED_NEVER;
}

/* Returns true if the connection is subscribed to a channel. In RESP2 it may then send only CMD_SUBSCRIBED_OK commands,
 * because its client could not tell a reply from a message. */
static inline bool conn_is_subscriber(const struct conn *c)
{
    return (c->n_subscriptions[SUBSCRIPTION_CHANNEL] | c->n_subscriptions[SUBSCRIPTION_PATTERN] |
            c->n_subscriptions[SUBSCRIPTION_SHARD]) != 0;
}

/* --- Authentication (unauthenticated.c, login.c) */

/* Sets c->authenticated and applies the input and output limits for that state. Except when a connection is opened,
 * call conn_log_in() instead. */
void conn_set_authenticated(struct node *n, struct conn *c, bool authenticated);

/* Makes `a` the connection's user. If `a` is NULL, the connection becomes unauthenticated. */
void conn_log_in(struct node *n, struct conn *c, struct access_account *a);

/* Logs the connection in as user default if that needs no password. Otherwise the connection becomes
 * unauthenticated. */
void conn_log_in_default(struct node *n, struct conn *c);

/* --- Replies, output and closing (conn.c, conn_replies.c, conn_output.c) */

/* Returns the connection with this id, or NULL if it has closed. */
struct conn *conn_find(const struct node *n, conn_id_t id);

/* Fills a reply slot with a copy of a RESP3 reply. Each slot must be filled exactly once. Database prefixes are removed
 * from the reply, and an error is counted. If the slot comes from conn_alloc_part_slot(), the reply goes to its gather
 * instead of the client. */
void conn_reply(struct node *n, struct conn *c, uint64_t slot, slice_t resp3);

/* Fills a reply slot with exactly these bytes. Unlike conn_reply(), it removes no database prefixes, does not count an
 * error by its first word, and notifies no gather. */
void conn_answer(struct node *n, struct conn *c, uint64_t slot, slice_t resp3);

/* Completes the oldest slot, whose reply the caller has appended directly to c->out, starting at offset `from`. */
void conn_written(struct node *n, struct conn *c, uint64_t slot, size_t from);

/* Writes the held reply in the oldest slot, and the filled slots after it up to the next held one. */
void conn_release_reply(struct node *n, struct conn *c);

/* Makes a slot send nothing, whether or not it has been filled. An older slot must still be unfilled, which guarantees
 * that this slot's reply has not been written yet. */
void conn_discard_reply(struct node *n, struct conn *c, uint64_t slot);

/* Sends the error "word text" as the connection's last reply and closes it. The refusal is counted in the metrics under
 * the reason `counted`. */
void conn_refuse(struct node *n, struct conn *c, enum refused_reason counted, const char *word, const char *text);

/* Tells the driver to close the connection, without waiting for unfilled slots. After the first call the driver sends
 * the output that it has and waits for the client to close. After a second call it closes at once. */
void conn_close_now(struct node *n, struct conn *c);

/* Appends raw bytes to the output that leaves at the end of this event-loop iteration. They do not wait for the replies
 * to earlier commands. */
void conn_bytes(struct node *n, struct conn *c, slice_t bytes);

/* Sends a RESP3 push message, bypassing the reply slots. Does nothing on a RESP2 connection or a closing one. */
void conn_push(struct node *n, struct conn *c, slice_t resp3);

/* Sends an out-of-band message, converted to the connection's RESP version. Does nothing on a closing connection. */
void conn_notify(struct node *n, struct conn *c, slice_t resp3);

/* Like conn_notify(), for a message that is already in the connection's RESP version. Its last `common_bytes` are the
 * same for all recipients, who share one copy of them. `shared` is as in output_chain_share(). */
void conn_notify_shared(struct node *n, struct conn *c, slice_t message, size_t common_bytes,
                        struct shared_output **shared);

/* Closes the connection gracefully: no more commands are read, and those that have begun are still answered. */
void conn_close(struct node *n, struct conn *c);

/* Closes the connection at once, dropping unsent replies. The struct stays valid until the driver reports the close. */
void conn_end(struct node *n, struct conn *c);

/* Like conn_end, but first hands the output so far to the driver. */
void conn_flush_and_end(struct node *n, struct conn *c);

/* Tells the driver to stop reading from the connection. */
void conn_pause(struct node *n, struct conn *c);

/* Tells the driver to resume reading and to deliver the unconsumed input again. Does nothing while any reason to pause
 * remains. */
void conn_resume(struct node *n, struct conn *c);

/* Marks the connection to be flushed at the end of this turn. */
void conn_touch(struct node *n, struct conn *c);

/* Marks the start or the end of a reply that is written over several turns. Push messages are held back in between. */
void conn_set_partial_reply(struct conn *c, bool partial);

/* Reserves the next reply slot and returns its number. */
uint64_t conn_alloc_slot(struct conn *c);

/* Frees the memory of all reply slots. None may be in use, unless the connection is being freed. */
void conn_free_slots(struct conn *c);

/* Reserves a slot for a command that runs as a part of another command. The gather `g` awaits its reply, and receives
 * it under the number `part` (gather_answer). The client does not see it. */
uint64_t conn_alloc_part_slot(struct conn *c, struct gather *g, uint32_t part);

#endif
