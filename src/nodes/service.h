/* What a service owes the node: locks, the queue and the cache are known here by these tables alone (services.c lists
 * them).
 *
 * A service has a part in each group's replica, and one beside the groups:
 *   - its machine is the replicated state of one group: entries in, results out, the same on every replica;
 *   - group_bytes of memory per group and node_bytes per node hold what it keeps beside that: zeroed at the start, its
 * own to fill. A service calls the node's functions as it likes; the node calls what is in the table. NULL means:
 * nothing to do, or the answer that its line names.
 *
 * Log time is that of the group's entries (groups.h); everything else is on this node's clock. */
#ifndef SYN_NODES_SERVICE_H
#define SYN_NODES_SERVICE_H

#include "communication/messages.h"
#include "consensus/consensus.h"
#include "nodes/base_node/answers.h"
#include "utils/buf.h"
#include "utils/slice.h"

struct conn;
struct counter;
struct event;
struct gather;
struct inspection;
struct node;
struct node_group;
struct node_peer;
struct pending_read;
struct renewal;
struct request;
struct view;

/* The first byte of an entry's operation, of a forwarded payload and of a snapshot's piece says whose it is. 2 and 3
 * are the node's own. */
enum { SERVICE_META = 2, SERVICE_ADMIN = 3, SERVICE_IDS = 16 };

struct transaction_entry;
struct applied { /* an operation of a service, in a committed entry */
    uint64_t index, term;
    uint64_t time_ms; /* log time */
    uint8_t id;       /* its first byte */
    slice_t op;       /* what follows that; borrowed for the call */
    node_id_t asker;  /* whose node proposed it, where replicas may lie; 0: somebody who is believed */
    uint64_t wall_ms; /* likewise: Unix time as the replicas agreed on it; 0: whatever the operation says */
    uint64_t ticket;  /* what that node's group_propose answered */
    uint64_t origin;  /* of that node's present life: its requests bear it (base_node/asker.h) */
    const struct transaction_entry *together; /* what it is a part of; NULL: it stands alone */
};

/* What a machine's state has in files of its own, where replicas may lie: chunks that are equal on all of them (the
 * queue's messages). Its snapshot names them by their digests (SHA-256), in the order in which they are numbered, from
 * 0. Each node has them somewhere else. */
typedef void (*chunk_read_fn)(struct node *n, struct node_group *g, uint64_t arg,
                              slice_t chunk /* empty: it cannot be read now */);
struct machine_chunks {
    /* Once after cut_begin: the digests of the cut's chunks, 32 bytes each, and their places here, which mean something
     * to this node alone. */
    void (*take_named)(void *m, struct buf *digests, struct buf *places);
    /* Instead of cut_begin, when this replica makes no snapshot behind the entry where others do (it only applies again
     * what it had): what ends there ends on all. */
    void (*cut_passed)(void *m);
    /* A snapshot of this node's own: what take_named said, between restore_head and restore_end. */
    bool (*restore)(void *m, slice_t places);
    /* One that was fetched: its chunks come into the new machine, in any order, before restore_end. First those that
     * the old one has; here[i] becomes 1 for them. */
    void (*adopt)(void *m, void *old, slice_t digests, uint8_t *here);
    bool (*take)(void *m, slice_t chunk);    /* its digest is right. False: it is none all the same */
    uint64_t (*taking_bytes)(const void *m); /* that the disk has not taken yet */
    void (*place)(void *m, struct buf *places,
                  struct buf *files); /* after restore_end: as take_named, and what cut_begin says of files */
    /* For another replica; done is called later, unless this one ends before. */
    void (*read)(struct node *n, struct node_group *g, slice_t places, uint32_t number, chunk_read_fn done,
                 uint64_t arg);
};

/* The replicated state of a service in one group. Deterministic: it sees no clock, no setting that may differ, and
 * nothing of the node. */
struct machine {
    void *(*create)(struct node *n, uint32_t group);
    void (*free)(void *m); /* may take long, and runs on any thread */
    void (*set_rules)(void *m, uint32_t rules,
                      uint64_t log_ms); /* goes on by these; also of an empty one that is to be restored */
    /* Sets how far key time is ahead of log time (base_node/group_clock.h). The node stores that value, and calls this
     * after a snapshot is restored and whenever it changes. NULL: the machine has no keys. */
    void (*set_downtime)(void *m, uint64_t downtime_ms);
    uint64_t (*digest)(const void *m);     /* of all that was applied; O(1) */
    void (*reset_digest)(void *m);         /* makes it independent of earlier entries; NULL: it always is */
    uint64_t (*state_hash)(const void *m); /* of the state itself, for checkers; O(n) */
    uint64_t (*weight)(const void *m);     /* bytes that a snapshot has to write, roughly */

    /* Snapshots: a view of the state as it is at cut_begin, taken in bounded pieces while entries are applied. Parts of
     * the head are written whole, each with its length in front; files names what must be durable on this disk with the
     * snapshot (EF_SNAP_ATTACH). files NULL: nothing is kept of this cut, and head gets only what all replicas have
     * alike. */
    void (*cut_begin)(void *m, uint32_t rules, struct buf *head, struct buf *files);
    bool (*cut_step)(void *m, size_t bytes, struct buf *out,
                     uint8_t *id); /* true: that was its last piece; id: its first byte */
    void (*cut_abort)(void *m);
    uint32_t head_parts; /* how many */
    bool (*restore_head)(void *m, uint32_t part, slice_t bytes);
    bool (*restore_piece)(void *m, uint8_t id, slice_t bytes); /* cut anywhere. False: damaged */
    bool (*restore_end)(void *m);                              /* false: something is missing */
    const struct machine_chunks *chunks;                       /* NULL: it has none */
};

/* A write that the leader was asked for. */
struct asked {
    node_id_t from;  /* 0: by this node */
    uint64_t seq;    /* that node's number of the request */
    slice_t payload; /* first byte and operation */
};

/* A command of it that scripts may call. It is run when the script's entry is applied: what it does follows from that
 * and the replicated state alone. */
struct called;
struct callable {
    const char *name; /* upper case; NULL: the last one */
    uint32_t argc_min;
    bool reads; /* it changes nothing */
    void (*run)(struct node *n, struct node_group *g, const struct applied *e, const struct called *c,
                struct buf *reply);
};

/* What a service does in a transaction (transactions/): its commands of one are one operation here, in an entry with
 * those of other services. */
enum standing {
    STANDS,
    STANDS_NOT /* what a WATCH saw is not there any more */,
    STANDS_REFUSED /* why: a RESP error */,
    STANDS_UNKNOWN /* introduce */,
    STANDS_LATER /* it is skipped now, and its node sends it again */
};
struct transacts {
    /* One more command joins them; all is empty at first. op: as its request has it behind the first byte. False: it
     * cannot. */
    bool (*join)(const struct node *n, struct buf *all, bool query, slice_t op);
    /* Where replicas may lie, before stands: as may_ask of struct service, of its part alone. */
    bool (*may_ask)(const struct node_group *g, const struct applied *e);
    /* May all be done? Looks at e and the replicated state alone. */
    enum standing (*stands)(const struct node_group *g, const struct applied *e, struct buf *why);
    /* Does it. answers gets one for each that has any, in their order, with its length before it. */
    void (*apply)(struct node *n, struct node_group *g, const struct applied *e, struct buf *answers);
    bool (*makes_key)(const struct node_group *g, slice_t all,
                      slice_t name); /* doing all may make a key of this name; NULL: never */
    void (*dropped)(
        struct node *n, struct node_group *g,
        const struct applied *e); /* instead of apply: nothing is done; NULL: nobody has prepared anything */
    bool (*introduce)(struct node *n, struct request *r,
                      slice_t all); /* as that of struct service; NULL: it never says STANDS_UNKNOWN */
    void (*heard)(struct node *n, struct conn *c, slice_t all,
                  uint64_t index); /* at the node that asked: its client has the answers, of that entry; NULL: it does
                                      not matter */
    void (*asked)(struct node *n, struct conn *c); /* at the node that asks: every command has said what it asks for,
                                                      none has to come again; NULL: nothing is kept until then */
    void (*refused)(
        struct node *n,
        slice_t all); /* at the node that asked: what it takes for known may be old; NULL: it keeps nothing */
    struct answer_form (*form)(bool query, slice_t asked); /* of each answer, as that of struct service; NULL: one RESP
                                                              value, whatever its requests alone get */
    const struct callable *callables;                      /* NULL: none */
};

struct key_command;
/* Keys of other types than strings. A command for keys of any type (CMD_ANY_KEY) is about one of these when no string
 * has the name. */
struct key_call {        /* such a command, about one key */
    const slice_t *argv; /* its words, with names as they are stored. Of several keys each has a call: EXISTS or DEL and
                            its name */
    uint32_t argc;
    slice_t key;
    const struct key_command *command;
    bool new_is_string; /* RENAMENX, MOVE: a string has the new name */
    uint64_t kept[5];   /* the service's own, 0 at first */
    void (*done)(struct node *n, struct key_call *k,
                 slice_t reply); /* once, and k is the caller's again. reply: RESP; empty: there is no such key */
    /* Instead: somebody else has just ended or renamed it, and nothing was done. It is looked for anew in a moment:
     * what is answered must hold for whoever asks next. */
    void (*again)(struct node *n, struct key_call *k);
};
struct key_command {
    const char *name; /* upper case; NULL: the last one */
    bool changes;     /* it waits for its client's earlier questions about the key, too */
    void (*run)(struct node *n, struct key_call *k); /* there is such a key */
};
enum key_there { KEY_NONE, KEY_NAMED /* something has the name, and is no key yet */, KEY_THERE };
struct keys {
    const char *type; /* as TYPE says it */
    uint32_t rules;   /* the cluster has none before this version (base_node/rules.h) */
    const struct key_command *commands;
    void (*find)(struct node *n, struct key_call *k); /* runs its command, or says that there is no such key */
    /* Questions for a group's leader. Behind the first byte of the answers: how many keys the database has there, u64;
     * or a page of them: u64 cursor of the next one, 0 behind the last, u32 n, and n keys that `take` reads. */
    void (*ask_count)(struct buf *out, uint32_t database);
    void (*ask_page)(struct buf *out, uint32_t database, uint64_t cursor, uint32_t count);
    slice_t (*take)(struct reader *r);
    /* Deletes those of a database, DATABASES: of all, and answers question `number` of g: +OK or an error. */
    void (*clear)(struct node *n, uint32_t database, struct gather *g, uint32_t number);
    /* In the replicated state: */
    uint64_t (*count)(const struct node_group *g, uint32_t database);
    enum key_there (*has)(const struct node_group *g, slice_t key);
};

enum query_result { QUERY_DONE, QUERY_LATER /* the service answers it (reads_answer) */, QUERY_UNKNOWN };
enum space_need { SPACE_TAKES, SPACE_GIVES, SPACE_NONE /* goes into no log */ };

struct service {
    const char *name;
    const char *node_type; /* the word of NODE_TYPE for nodes that serve it; NULL: all nodes do */
    uint8_t id;            /* of its machine, and of what it keeps */
    uint8_t more_ids[4];   /* further first bytes that are its own; 0: no more */
    const struct machine *machine;
    const struct counter *counter;
    const struct transacts *transacts; /* NULL: none of its commands may be part of a transaction */
    const struct keys *keys;           /* NULL: it has none */
    const struct view *view;           /* what a console shows of it (base_node/views.h) */
    size_t node_bytes, group_bytes;

    /* The node's life. */
    void (*open)(struct node *n);
    void (*close)(struct node *n);
    void (*clock)(struct node *n); /* before each event: the time is another one */
    void (*turn)(struct node *n);  /* a turn ends: twice, before and after entries are applied */
    void (*flush)(struct node *n); /* last, before frames and answers leave */
    void (*timers)(struct node *n);
    uint64_t (*deadline_ms)(const struct node *n); /* when timers is to be called next; UINT64_MAX: never */
    void (*duty)(struct node *n);                  /* several times a second */
    void (*check)(const struct node *n,
                  const struct node_group *g);       /* after each event of a checked run: asserts its invariants */
    bool (*busy)(struct node *n, uint64_t since_ms); /* a shutdown began so long ago: something is left to do before
                                                        leaderships are handed over */
    bool (*on_peer)(struct node *n, struct node_peer *p,
                    const struct peer_msg *m);          /* false: that message is another's */
    void (*peer_lost)(struct node *n, node_id_t peer);  /* its link */
    void (*peer_ended)(struct node *n, node_id_t peer); /* its process: the next one counts its requests anew */
    void (*origin_ended)(struct node *n,
                         uint64_t origin); /* the same, told by the origin of its requests, perhaps a while later */

    void (*watched)(struct node *n, bool yes); /* from now on it tells its events (base_node/trace.h), or no more */

    /* A group's replica here. */
    void (*host)(struct node *n, struct node_group *g);   /* it begins, with an empty machine */
    void (*unhost)(struct node *n, struct node_group *g); /* it ends; the machine is freed afterwards */
    void (*ended)(struct node *n,
                  struct node_group *g); /* it has ended: what clients waited for comes from elsewhere */
    void (*replace)(struct node *n,
                    struct node_group *g); /* a received snapshot takes the place of the machine that g still has */
    void (*leader_changed)(struct node *n, struct node_group *g); /* also to or from this node */
    void (*leader_told)(struct node *n,
                        struct node_group *g);             /* others say who leads a group that has no replica here */
    void (*lead)(struct node *n, struct node_group *g);    /* this node leads, and may answer */
    void (*woke)(struct node *n, struct node_group *g);    /* this process stood still for seconds */
    void (*duty_of)(struct node *n, struct node_group *g); /* several times a second */
    /* Where replicas may lie, before apply: may that node ask for this, with this content? Looks at e and the
     * replicated state alone. False: it changes nothing. NULL: never. */
    bool (*may_ask)(const struct node_group *g, const struct applied *e);
    void (*apply)(struct node *n, struct node_group *g, const struct applied *e);
    /* Returns true if applying op now may take long. The service reports the work done (base_node/costly.h). */
    bool (*is_costly)(const struct node_group *g, slice_t op);
    /* In the replicated state: this fencing token is not that of a holder any more, since a newer one was given. */
    bool (*fenced)(const struct node_group *g, slice_t resource, uint64_t token, uint64_t *newest);
    /* In the replicated state a string has this name: no other key is made of it. */
    bool (*has_string)(const struct node_group *g, slice_t name);
    /* In its replica of the group another service has a key of this name since this entry, or has none any more. */
    void (*key_changed)(struct node *n, struct node_group *g, slice_t key, uint64_t index);
    void (*applied)(struct node *n, struct node_group *g,
                    uint64_t index); /* after each entry, when somebody observes the node */
    void (*count)(struct node *n, struct node_group *g,
                  bool ours); /* what its machine counted since the last call; ours: this node led then, and counts it
                                 for the cluster */
    /* For a service whose state is cached on other nodes (base_node/settled.h). On the leader, returns the index up to
     * which every replaced copy is gone, or 0 if that is not known yet. */
    uint64_t (*settled)(const struct node_group *g);
    /* Returns the newest entry that the answer to this query may reveal. NULL: the answer waits for the barrier. */
    uint64_t (*reveals)(const struct node_group *g, slice_t query);
    void (*deliver)(struct node *n, struct node_group *g); /* answers what was applied since */
    void (*forget)(struct node *n);                        /* or nobody is to be answered: a start replays its log */
    void (*propose_due)(struct node *n, struct node_group *g); /* leader, at a turn's end */
    uint64_t (*next_due_ms)(
        const struct node_group *g); /* log time when propose_due has something to say; UINT64_MAX: never */
    /* Returns how long the group may go without an entry, judged by the replicated state alone. A new leader counts up
     * to this much of an outage as log time. 0: log time is recorded every second, and no outage counts. UINT64_MAX or
     * NULL: no deadline runs on log time. */
    uint64_t (*idle_limit_ms)(const struct node_group *g);
    /* Under PBFT: the next operation is the first of a new view. Called on every replica; may change the replicated
     * state. */
    void (*view_changed)(struct node_group *g);
    uint64_t (*wake_ms)(const struct node *n, const struct node_group *g); /* leader: when it is to be called next */
    uint64_t (*held_bytes)(const struct node_group *g);                    /* in memory, until the disk has them */
    void (*on_disk)(struct node *n, struct node_group *g, const struct event *ev); /* EV_BACKLOG_*: files of its own */
    void (*waste)(const struct node_group *g, uint64_t *gone,
                  uint64_t *pinned); /* bytes of files that can go, now or with the next snapshot */
    void (*keep_files)(struct node *n, struct node_group *g); /* says which are still needed (EF_BACKLOG_KEEP) */
    /* The group goes on as another cluster's (base_node/renew.h). Its state may be of another moment than group 0's,
     * which was renewed before. */
    void (*renew)(struct node *n, struct node_group *g, struct renewal *r);
    void (*inspect)(const struct node *n,
                    struct inspection *out); /* rows of what its machines have (base_node/inspect.h) */

    /* Requests. */
    enum space_need (*space)(slice_t payload); /* NULL: SPACE_TAKES */
    bool (*take)(struct node *n, struct node_group *g, const struct asked *a,
                 enum forward_status *st); /* true: it does not go into the log now */
    void (*proposed)(struct node *n, struct node_group *g, const struct asked *a);
    enum query_result (*query)(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum answer_kind *kind);
    struct answer_form (*form)(bool query, slice_t asked); /* of an answer from another node; NULL: one RESP value */
    bool any_first_byte;                                   /* results of its writes may begin with '-' */
    bool (*settles)(slice_t payload); /* NOT_READY means: soon, when others have given up what they hold */
    bool (*introduce)(struct node *n, struct request *r); /* the group does not know something that r names: tells it,
                                                             and sends r again. False: r names nothing */
    void (*given_up)(struct node *n,
                     const struct request *r);            /* its time is over, though it may still wait at the leader */
    void (*abandoned)(struct node *n, struct request *r); /* its client is gone */
};

/* NULL at the end. */
extern const struct service *const SERVICES[];

#define services_each(s) for (const struct service *const *s = SERVICES; *s != NULL; s++)
/* Calls it in every service that has it. */
#define services_call(hook, ...)                                                                                       \
    do {                                                                                                               \
        services_each (s_) {                                                                                           \
            if ((*s_)->hook != NULL) {                                                                                 \
                (*s_)->hook(__VA_ARGS__);                                                                              \
            }                                                                                                          \
        }                                                                                                              \
    } while (0)
/* Whose first byte is id; NULL: nobody's. */
const struct service *service_by_id(uint8_t id);
/* Any service's `fenced`, in its order in services.c. */
bool services_have_string(const struct node_group *g, slice_t name);
bool services_fenced(const struct node_group *g, slice_t resource, uint64_t token, uint64_t *newest);

#endif
