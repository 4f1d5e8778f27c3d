/* A client's connection: the places of its replies, and what it is owed (conn.c, conn_output.c). */
#ifndef SYN_NODES_DOORS_CONN_H
#define SYN_NODES_DOORS_CONN_H

#include "communication/resp.h"
#include "nodes/node_state.h"

struct access_account;
struct command;
struct command_stats;
struct http_parser;
struct long_arg_ops;
struct http_answer;
struct multi_state;
struct watcher;
/* Makes an HTTP answer of a reply that is no error. */
typedef void (*http_view_fn)(struct http_answer *a, slice_t resp3);

/* A large answer that is made when its client has room (conn_output.c). Its service has it at the head of what it needs
 * for that. */
struct deferred_reply {
    struct list link; /* doors.parts, of a command that is answered with several */
    conn_id_t conn;
    void (*make)(struct node *n, struct deferred_reply *take_d);
    void (*discard)(struct node *n, struct deferred_reply *take_d); /* nobody waits for it any more */
};

/* One is emptied for every command, so it has no gaps. */
struct door_slot {
    struct buf reply;                /* RESP3, kept while earlier replies are missing */
    struct command_stats *stats;     /* of the command that it is for; NULL: it has not begun, or is none */
    uint64_t began_ms;               /* then */
    uint64_t req;                    /* the request that will fill it, 0: none */
    http_view_fn view;               /* HTTP: what to make of it; NULL: the reply is the response itself */
    const char *reply_names;         /* where the answer has names (struct command), if db is not 0 */
    struct deferred_reply *deferred; /* the client had no room for its answer; NULL: nothing is deferred */
    struct gather *part_of; /* its answer is a part of this one's, not the client's (conn_alloc_part_slot); NULL: it is
                               the client's */
    uint32_t part;          /* then: which */
    uint32_t name_hash;     /* the hash of a name, if it `writes` one; ... */
    bool writes, writes_many; /* ... several */
    bool reads, reads_many;   /* the same of names that it looks at, as far as later commands wait for it */
    uint8_t db;               /* the connection's when it was taken */
    bool done;
    bool silent; /* its answer is a part of another one's (exec.c), was taken back, or is not wanted (CLIENT REPLY) */
    bool blocks; /* its command has WAIT or BLOCK (pipeline_order.c) */
    bool may_retry;  /* its request may be sent twice even while all is well, so CMD_SELF_ORDERED does not apply */
    bool big_reply;  /* its answer is made later and may be large */
    bool http_close; /* HTTP: the response says "Connection: close" */
    bool http_head;  /* HTTP: the method was HEAD, the body stays here */
};

/* The commands of a connection that have begun and are not all answered yet (pipeline_order.c). */
struct conn_pipeline {
    uint64_t end;                       /* the slot after the newest of them */
    uint64_t blocking_end;              /* the slot after the newest one with WAIT or BLOCK */
    uint64_t turn;                      /* in which the first of them began */
    const struct command *same_command; /* NULL unless all of them are the same command */
    uint8_t lane;
    bool recheck; /* the paused command is checked again after each reply */
};

/* A password that is being looked at, or was (login.c). */
struct conn_login {
    bool pending;        /* the connection is not read until it is known */
    bool leader_queried; /* the leader of group 0, too */
    bool refused;        /* it is wrong */
    uint64_t version;    /* of the users among whom it is looked for */
    uint64_t user;       /* hash of the name */
    uint8_t mac[32];     /* of the password (account_mac) */
};

/* What admission.c keeps of a connection. */
struct conn_admission {
    uint8_t unmet;        /* state that the client asked for and did not get */
    bool held;            /* its next request waits, and the connection is not read */
    bool provisional;     /* it logged in while the access rules were unconfirmed */
    uint64_t wake_ms;     /* when a held request is looked at again */
    uint64_t deadline_ms; /* when it is refused; 0: none has waited since the last confirmation */
};

struct conn {
    struct map_node by_id;
    struct list all;             /* doors.conns */
    struct list monitors;        /* doors.monitors: it hears of all commands */
    struct list dirty;           /* doors.dirty */
    struct list unauthenticated; /* doors.strangers */
    conn_id_t id;
    enum door_kind kind;
    struct buf out;          /* leaves at the end of the turn */
    bool closing;            /* nothing more is read; closed after what is owed has left */
    bool paused;             /* the driver was told not to read */
    bool reads_while_paused; /* paused, but the driver still reads, to notice that the client hangs up */
    bool input_ended;        /* The client has closed its side, and commands of it are still paused. */
    bool retry;              /* the last command was not consumed: it waits for the connection's session, or for room */
    bool alone;              /* no further command begins before all replies that are owed have left (D4), ... */
    bool batching; /* ... but for those that leave with the last one, at the end of this turn (CMD_BATCHABLE) */
    bool authenticated;
    struct access_account *account; /* whose it is; NULL while it is not authenticated */
    bool implicit_login;            /* without a word, as user default */
    struct conn_login login;
    struct conn_admission admission;
    bool sent_unread; /* replies left and EV_CONN_DRAINED has not come yet */
    int proto;        /* 2 or 3 */
    struct resp_parser resp;
    struct http_parser *http;
    struct watcher *watcher; /* it reads GET /events; NULL: it does not */
    uint64_t close_ms; /* when the client's time to take the rest and close first is over; 0: not asked to close yet */
    uint64_t first_slot, next_slot;
    struct door_slot *slots; /* ring of slots_cap, a power of two */
    uint32_t slots_cap;
    uint64_t opened_ms, last_ms;
    uint64_t unauthenticated_since_ms; /* if it is */
    uint64_t login_answer_ms;          /* a wrong password is answered then, nothing is read before; 0: none */
    uint64_t login_slot;
    uint64_t commands;
    uint64_t output_max;     /* no further command begins while it is owed more */
    uint64_t unsent_bytes;   /* given to the driver and not drained yet */
    uint64_t notified_bytes; /* of these, what the client did not ask for one by one */
    uint64_t held_bytes;     /* answers, or parts of one, that wait for what is missing before them */
    uint64_t n_big_replies,
        big_reply_bytes;     /* answers that may be large and are being made; how large one of them is thought to be */
    bool big_reply_measured; /* bulk_bytes comes from answers */
    bool big_reply_waits;    /* its next command waits until fewer large answers are being made */
    uint32_t n_deferred;
    struct conn_pipeline order;
    struct list ready;     /* doors.ready: its oldest answer is a deferred read, and there is room */
    struct list throttled; /* in throttle.waiting while its next command waits for capacity (throttle.c) */
    uint64_t wanted_work;  /* the cost of that command */
    uint64_t credit;       /* units of work that it may begin although the node is at capacity */
    struct list at_gate;   /* in input_gate.waiting or .admitted, as gate_state says (input_gate.c) */
    enum { GATE_NONE, GATE_WAITING, GATE_ADMITTED, GATE_STALLED } gate_state;
    uint64_t admitted_ms;
    bool evicted;                    /* it is being closed for CLIENT_MEMORY (client_memory.c) */
    uint64_t evicted_bytes;          /* what it held at that time */
    size_t seen_bytes;               /* of the driver's buffer, counted already */
    size_t argv_bytes;               /* the parser's, for a command of many words */
    void *priv[SERVICE_IDS];         /* what each service keeps of it (service_api.h), by its id */
    bool subscribed;                 /* it hears a channel */
    bool by_sentinel;                /* its client probably found this node through SENTINEL (sentinel_failover.c) */
    uint32_t n_events;               /* of Redis Sentinel that it hears ... */
    struct buf events;               /* ... with their names (sentinel_events.c) */
    uint8_t db;                      /* its database (databases.c) */
    bool selected;                   /* it has had another than 0 */
    bool multi;                      /* between MULTI and its EXEC; ... */
    bool multi_refused;              /* ... something there was refused (multi.c) */
    size_t multi_bytes;              /* that this takes: no answer, and not in the way of any */
    struct multi_state *multi_state; /* what came since, and what it watches; NULL: nothing */
    bool no_evict;                   /* CLIENT NO-EVICT: among those who hold too much it is closed last */
    bool mute;                       /* CLIENT REPLY OFF: nothing that it asks for is answered */
    uint64_t skipped_slot;           /* CLIENT REPLY SKIP: nor is this one; 0: it did not say so */
    uint64_t non_client_commands;    /* its commands but for CLIENT: what that says of the next command is over with the
                                        next of these */
    const struct command *last_command; /* NULL: none yet */
    uint32_t last_table_index;          /* in doors.table, of what it asked for last */
    const struct long_arg_ops
        *long_arg_ops;      /* of a long argument that is coming (long_args.c); NULL: none is, or it is thrown away */
    struct buf long_error;  /* why: that is its command's answer */
    struct buf long_tail;   /* HTTP: the words behind it (http_long_body.c) */
    uint64_t long_bytes;    /* that its long arguments and answers take: in the way of no other */
    bool long_waits;        /* nothing is read until its taker goes on */
    bool partial_reply;     /* its oldest answer has been written in part: what comes out of band waits, ... */
    struct buf held_pushes; /* ... here */
    char name[64], lib_name[64], lib_ver[32], remote[64], local[64];
};

static inline struct door_slot *conn_slot(struct conn *c, uint64_t slot)
{
    syn_assert(slot >= c->first_slot && slot < c->next_slot);
    return &c->slots[slot & (c->slots_cap - 1)];
}

/* In RESP2 it could not tell an answer from a message. */
static inline bool conn_is_subscriber(const struct conn *c)
{
    return c->subscribed || c->n_events > 0;
}

/* unauthenticated.c */
void conn_set_authenticated(struct node *n, struct conn *c, bool yes); /* by conn_log_in alone */

/* login.c */
void conn_log_in(struct node *n, struct conn *c,
                 struct access_account *a);               /* as this user from now on; NULL: as nobody */
void conn_log_in_default(struct node *n, struct conn *c); /* as user default, if that needs no password */

/* conn.c */
struct conn *conn_find(const struct node *n, conn_id_t id);
void conn_reply(struct node *n, struct conn *c, uint64_t slot, slice_t resp3);
void conn_answer(struct node *n, struct conn *c, uint64_t slot, slice_t resp3); /* the same, counted as nothing */
void conn_written(struct node *n, struct conn *c, uint64_t slot,
                  size_t from); /* the oldest answer stands in c->out, from there on */
void conn_discard_reply(
    struct node *n, struct conn *c,
    uint64_t slot); /* nothing leaves from that place, whatever was said; an older one is still awaited */
/* One error as the last reply of the connection. */
void conn_refuse(struct node *n, struct conn *c, enum refused_reason counted, const char *word, const char *text);
void conn_close_now(struct node *n, struct conn *c);
void conn_bytes(struct node *n, struct conn *c, slice_t bytes);  /* raw, into this turn's output */
void conn_push(struct node *n, struct conn *c, slice_t resp3);   /* out of band (RESP3 push), RESP3 connections only */
void conn_notify(struct node *n, struct conn *c, slice_t resp3); /* out of band, as its protocol has it */
void conn_close(struct node *n, struct conn *c);
void conn_end(struct node *n, struct conn *c); /* at once, whatever it is owed */
void conn_pause(struct node *n, struct conn *c);
void conn_resume(struct node *n, struct conn *c);
void conn_touch(struct node *n, struct conn *c);
void conn_set_partial_reply(struct conn *c, bool yes); /* an answer is written in several turns */
uint64_t conn_alloc_slot(struct conn *c);
uint64_t conn_alloc_part_slot(struct conn *c, struct gather *g,
                              uint32_t part); /* for a command within another one: g hears its answer (gather_answer) */

#endif
