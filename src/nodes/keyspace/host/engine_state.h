/* The engine's private memory for the node and for each group. None of it is replicated. Routing, blocking pops and
 * pub/sub keep their state here too, because they belong to the same service. */
#ifndef SYN_NODES_KEYSPACE_HOST_ENGINE_STATE_H
#define SYN_NODES_KEYSPACE_HOST_ENGINE_STATE_H

#include "nodes/base_node/routing/write_pacer.h"
#include "nodes/replicated/machine/ceiling_state.h"
#include "nodes/node_state.h"

struct call;
struct client_queue;
struct open_batch;

/* The reads of a batch need no log entry. Scripts that wait for their group's budget must not delay other clients.
 * CLASS_FREES is for the units that free space, after the leader has refused them together with other writes. */
enum batch_class { CLASS_READS, CLASS_WRITES, CLASS_FREES, CLASS_AWAITS_BUDGET, BATCH_CLASSES };

/* The large units that this node is sending to a group (unit_upload.c). A zeroed struct has none. */
struct unit_upload {
    struct open_batch *first, *last; /* The first is being sent, and the others wait. */
    uint64_t number;                 /* see struct upload_part */
    uint64_t sent;                   /* the offset of the next part */
    uint64_t rewind_to;              /* where to continue because the group ignored a part, or UINT64_MAX */
    uint32_t in_flight;              /* the unanswered requests */
    bool advancing;
    struct buf error; /* why a part has failed */
};

/* How far this node has brought a group's subscriber counts (subscriber_updates.h). */
struct subscriber_updates {
    uint64_t term;       /* the term for which the other members hold, plus 1 */
    uint64_t began_ms;   /* when `counts` was filled */
    bool clears;         /* The next update must remove the earlier counts. */
    struct buf counts;   /* the counts of the whole cluster, until they have all been proposed */
    size_t counts_at;    /* the offset of the first that has not been proposed */
    uint64_t journal_at; /* the offset of the first later change that has not been proposed (subscriptions.journal) */
    uint8_t gaps;        /* the result of peer_subscriptions_gaps() when `counts` was filled */
};

/* The engine's private memory for each group. */
struct engine_group {
    struct open_batch *filling[BATCH_CLASSES]; /* the batches that client_queues_flush() is filling */
    bool is_voting;                            /* a vote on the ceiling is in flight (ceiling_votes.h) */
    uint64_t ceiling_log_ms;                   /* when a command that reaches the ceiling may next be logged */
    /* The version of the script rules that the group has confirmed to this node, and when they may next be sent. */
    uint64_t rules_version, rules_retry_ms;
    struct unit_upload upload;
    struct subscriber_updates subscriber_updates;
    struct client_queue *shared_queue; /* see client_queue_add_shared() */
    /* With write-back, the u64 index, u64 term and declared keys (as `bytes`) of each BATCH_UPLOADED that this leader
     * has proposed and not applied. It must release those keys even if the upload is gone by then. */
    struct buf proposed_uploads;
};

static inline struct engine_group *engine_group(const struct node *n, uint32_t group)
{
    return n->groups[group].priv[SERVICE_ENGINE];
}

/* Hashes of the pairs of a group and a script whose text the node has recently sent there. */
struct sent_scripts {
    uint64_t hashes[1024];
};

/* The engine's private memory for the node. */
struct engine_node {
    struct list queues;       /* all client queues */
    struct list ready;        /* those that have units to send and nothing in flight */
    struct list ready_reads;  /* the ready queues that begin with a read, and do not wait for the pacer */
    struct list batches;      /* the requests in flight */
    struct write_pacer pacer; /* decides when the ready queues are sent */
    bool offered;             /* client_queues_flush() has run since the last queue became ready */
    struct list spare_units;  /* allocations that pending_unit_new() reuses */
    uint32_t n_spare_units;
    struct script_rules script_rules; /* the newest that group 0 has replied with */
    struct sent_scripts sent_scripts;
    uint64_t skipped_stream_lookups; /* for scripts, because the group was down; the simulator reads this */
    struct poll_record *polls;       /* owned; NULL until a gateway needs them (poll_history.c) */
    /* The state of blocking pops and of pub/sub. The pointers are NULL until the service is opened. */
    struct blocked_clients *blocked;
    struct waiters *waiters;
    struct receipts *receipts;
    struct message_backlogs *backlogs;
    struct pubsub *pubsub;
    /* The state of the console's views of keys (keyspace/survey/). The pointers are NULL while nobody watches. */
    struct key_survey *survey;
    struct job_counts *job_counts;
    struct buf keys, steps, line_op, scratch, prediction; /* reused while a command is encoded */
};

static inline struct engine_node *engine_node(const struct node *n)
{
    return n->priv[SERVICE_ENGINE];
}

/* --- Scripts on the client's node (routing/route_script.c) */

/* Appends the head of a unit's script_info, unless the call's transaction has it already. */
void scripts_put_caller(const struct call *c, bool text_needs_counts, struct buf *out);

/* Asks the groups other than `group` for the texts of concatenated SHAs, and then calls client_queue_supply_scripts().
 */
void scripts_search(struct node *n, uint32_t group, slice_t shas, struct client_queue *q);

/* A node keeps a table of script texts of its own, for EVALSHA. It holds well-known scripts (known_scripts.h), and
 * those that a transaction may have stored in an optional group. Both functions mark the script as recently used.
 * The result, which is NULL for an unknown SHA, is valid until the table is next added to or cleared. */
const struct stored_script *local_script_find(struct node *n, slice_t sha);
const struct stored_script *local_script_add(struct node *n, slice_t text);

/* Clears what this node itself remembers about scripts. */
void scripts_forget(struct node *n);

#endif
