/* The state of the engine while it executes a batch on a replica, or one command on a cached copy. Functions for plain
 * keys do not need this header. */
#ifndef SYN_NODES_REPLICATED_ENGINE_EXECUTION_H
#define SYN_NODES_REPLICATED_ENGINE_EXECUTION_H

#include "nodes/queue_node/machine/offset_set.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/engine.h"
#include "nodes/replicated/engine/exec_env.h"
#include "nodes/replicated/engine/exec_report.h"
#include "nodes/replicated/engine/local_hints.h"
#include "nodes/replicated/engine/unit.h"
#include "utils/assert.h"
#include "utils/list.h"
#include "utils/map.h"

enum {
    /* A reply above this size is long. In cluster version 8 it is the limit of a unit, whose batch must fit a frame. */
    UNIT_REPLY_BYTES = LIMIT_FRAME_BYTES / 4 * 3,
    KEYS_READ_BYTES = 256 * 1024, /* the longest list of keys that a tracked unit reports */
};

/* The code of a batch's deduplication record, unless execution.is_unfinished is set or the version lacks guards. */
enum { BATCH_FINISHED = 1 };

/* The limit that a command has run into. */
enum exhausted { EXHAUSTED_NOTHING, EXHAUSTED_MEMORY, EXHAUSTED_WORK, EXHAUSTED_REPLY };

/* The client whose scripts a unit runs. */
struct script_caller {
    uint64_t user;
    struct access_rights *rights; /* NULL if the user may do everything */
    size_t rule_bytes;
    slice_t receiver_counts; /* see receiver_counts.h */
    uint64_t lock_ttl_ms;    /* the LOCK_TTL of the client's node, or 0 for LOCK_TTL_MS_DEFAULT */
    uint64_t seed;           /* of the unit's random numbers, or 0 if it carries none */
    uint64_t draws;          /* how many numbers have been derived from the seed */
    slice_t texts;           /* the scripts that the unit carries, each with a length prefix */
};

/* What the engine knows about the unit that it is executing. It is reset for each unit. */
struct unit_state {
    const struct unit *unit; /* NULL on a cached copy */
    int64_t work_left;
    uint64_t refunded_work;       /* what was left when it stopped to get an entry; its batch does not pay for this */
    uint64_t granted_work;        /* what its transaction's commands were given beyond the ceiling */
    uint64_t script_command_work; /* what its scripts' commands have used of SCRIPT_COMMAND_WORK */
    enum exhausted exhausted;
    size_t reply_limit; /* the size beyond which the reply of the running command is of no use */
    bool changed;       /* the unit has had an effect */
    /* True while the undo log can take back all of the unit's effects, which then are changes to small strings. */
    bool reversible;
    bool memory_granted;     /* its script may exceed the memory limit, even if it has changed nothing yet */
    bool has_published;      /* its script has sent a message since memory_granted was set */
    bool is_worker;          /* its user has the access rule `worker` */
    bool must_not_store;     /* in version 11, its script was admitted to full memory only to renew or delete */
    bool disk_granted;       /* its script may write to a database that lacks disk space */
    uint8_t disk_refused;    /* 1 plus the database for which its script was refused disk space, or 0 */
    bool expects_memory;     /* it found no room under a provisional bound (memory_admission.h) or growth limit */
    bool created_larges;     /* it has created large values, and must call cache_sm_publish_larges() */
    bool reads_cached_state; /* the unit has looked at something that nodes cache: a string, or which keys exist */
    bool overwrites;         /* see key_overwritten() */
    bool needs_store;        /* the command used something that a cached copy does not have */
    bool is_retried;         /* It has found no topic, and its node will retry it before the client continues. */
    bool needs_log;          /* see command_lacks_entry(); it is also set in an entry */
    bool is_tentative;       /* it runs a write or script outside the log, and gives up instead of reaching a limit */
    bool needs_entries;      /* see UNIT_NEEDS_ENTRIES */
    bool handed_back;        /* see UNIT_HANDED_BACK */
    bool is_pipelined;       /* the batch has other units of the same client */
    bool large_stored;       /* the command's large argument became the value of a key */
    bool placed;             /* its script has used the data of this group (script_placement.h) */
    bool called_write;       /* its script has called a write other than a generic one, such as PUBLISH */
    bool redirected;         /* its script must run in `other_group` instead */
    uint16_t other_group;
    uint16_t admitted_databases; /* a bit for each database whose memory limit it may exceed */
    uint8_t full_database;       /* the one that was last refused memory */
    bool is_oversized;           /* That write is larger than the database's whole limit. */
    uint64_t range_bytes;        /* the estimated size of the ranges for which its reply has placeholders */
    uint64_t cause;              /* what its invalidations name as their cause (write_cause.h) */
    uint64_t version;            /* the version that the key of a UNIT_LINE had */
    uint64_t held_bytes;         /* its temporary data that outlives a command (request_memory.h) */
    bool lacks_memory;           /* it is ending because its temporary data has reached the limit */
    bool replies_overflowed;     /* its transaction goes on although a reply did not fit */
    size_t replied_bytes;        /* the size of the replies to the transaction's earlier steps */
    uint32_t services; /* a bit for the ID of each service whose state the unit has used (execution_use_service) */
    uint32_t cleaning; /* in version 11, a bit for the database whose allowance for clean-ups its script uses */
    uint32_t calls;    /* the number of commands that the unit's scripts have called */
    struct script_caller caller;
};

/* The previous states of the keys that a reversible unit has changed (key_access.c). */
struct undo_log {
    struct buf records;
    struct map by_name; /* the names of all but the first few records */
    size_t bytes;
};

struct execution {
    struct exec_env env;
    /* Outside the log, the `wall_ms` that the batch would have in an entry, or 0. Tentative units use it. */
    uint64_t tentative_wall_ms;
    struct attached_pops *attached; /* those of the entry, or NULL */
    /* `checks_expiry` is set for a read outside the log while unapplied entries could prevent an expiry up to `now_ms`.
     * `saw_expiry` then records that the result may depend on such an expiry (reads_may_repeat). */
    bool checks_expiry, saw_expiry;
    bool saw_topic; /* A stream command has used a topic that belongs to no key, which the lease does not cover. */

    /* If `line` is set, the command's only key is this cached copy, and a change is described in `line_change`. */
    const struct cache_item *line;
    struct cache_change *line_change;
    bool is_prediction; /* The result is discarded, so the execution must leave no trace (predictions.h). */
    bool is_dry_run;    /* The prediction skips the calls of scripts that need an entry (hints_skip_call). */

    /* The figures for INFO: the keys that reads have found and missed, and the commands that have changed data. */
    uint32_t hits, misses, changes;
    bool change_counted; /* The current command is among `changes`. */

    /* A command increments this to get a number that no other command of the batch has, even in another unit. */
    uint32_t serial;

    /* The command that was looked up last, because the units of a batch often have the same one. */
    const struct command *last_command;
    slice_t last_command_name;

    /* Hashes of parts of streams that the batch has been charged for reading at once (stream_entries.c). */
    uint32_t marks_read[8];

    struct unit_state current;
    uint32_t scripts_run; /* by the whole batch */
    /* The requesting node has yet to take earlier long replies. Its long reads, and all its units in an entry, wait. */
    bool requester_is_full;
    /* The batch is read outside the log under PBFT, where peers would take a replica that is busy alone for faulty. A
     * unit that needs more than LIMIT_UNIT_WORK ends as UNIT_NEEDS_LOG. */
    bool must_be_short;
    /* An earlier reply to the current client has placeholders, and may yet show a later state than this batch. */
    bool client_fetches;
    /* A unit of the batch has been postponed, or has a large or incomplete reply. No guard may pass after it. */
    bool is_unfinished;
    bool shares_batch;       /* The batch has several units. */
    bool client_has_written; /* An earlier unit of this client may have changed a key, and has not been answered. */
    bool is_repeated_read;   /* The batch is read at the time of an earlier attempt (reads_may_repeat). */
    bool long_read_waits;    /* a read of the batch has been deferred for lack of room for its long reply */
    struct undo_log undo;
    struct buf stream_names; /* those that the current script has used in a stream group (script_placement.c) */
    struct buf open_names;   /* see redirection.names */
    slice_t absent_keys;     /* see SCRIPT_INFO_REDIRECTED */
    struct buf keys_read;    /* by the current unit, if it is UNIT_TRACKED or a prediction */
    struct buf notes;        /* of the current unit (unit_notes.h) */
    /* The queue operations that the current unit holds back, and hashes of the deliveries that they end (held_acks.h).
     */
    struct buf held_acks;
    struct offset_set held_deliveries;

    /* The keys that the batch has changed, each with a length prefix: by UNIT_LINE units, and by all others. */
    struct buf line_writes, other_writes;
    uint64_t clear_cause;
    uint32_t cleared; /* a bit for each database whose keys were all deleted, which those lists do not show */
    /* If both are set, a lock grant or a message could reveal the batch while old values are still cached. */
    bool uses_cached_state, changed_services;
};

static inline bool in_entry(const struct execution *x)
{
    return x->env.writer != NULL;
}

/* Returns the handle that every change of replicated state needs. A command that may run outside the log must call
 * command_lacks_entry() first. */
static inline struct writer *writer_of(const struct execution *x)
{
    syn_assert(in_entry(x));
    return x->env.writer;
}

static inline const struct applied_op *entry_of(const struct execution *x)
{
    return writer_of(x)->entry;
}

static inline const struct local_hints *hints_of(const struct execution *x)
{
    syn_assert(x->env.hints != NULL);
    return x->env.hints;
}

/* Returns the group in which a service stores a name. */
static inline uint32_t execution_group_of(const struct execution *x, uint8_t service, slice_t name)
{
    return shape_name_group(&x->env.cluster, service, name);
}

/* Returns true if the execution's group is among those of the service. */
static inline bool execution_serves(const struct execution *x, uint8_t service)
{
    return layout_group_serves(x->env.cluster.layout, x->env.group, service);
}

/* Returns the row of a command that has an `exec` function in the execution's cluster version, or NULL. */
const struct command *execution_find_command(const struct execution *x, slice_t name);

/* Notes that a worker has sent the current unit. Returns false if the unit is malformed for that reason. */
bool execution_accept_worker(struct execution *x);

/* Executes a command whose context is complete except for `reply_start` and the clocks (execute.c). */
void execute_command(struct command_context *c);

/* Sets *bits to the next random number of the current unit, which is the same in every run of that unit. Returns false
 * if the unit carries no seed. The caller then uses another source, and must call execution_note_unseeded_draw(). */
bool execution_draw(struct execution *x, uint64_t *bits);

/* Notes that another run of the unit would draw other numbers. Its scripts then need an entry whatever they have drawn,
 * or those that write by chance would have to be lucky twice. */
void execution_note_unseeded_draw(struct execution *x);

/* Counts the current command as a change in INFO, once however often this is called. */
static inline void execution_count_change(struct execution *x)
{
    x->changes += !x->change_counted;
    x->change_counted = true;
}

/* Executes the current unit, appends its result, and returns its status. */
enum unit_status execute_unit(struct execution *x, const struct batch *b, struct buf *out);

/* Executes a STEP_SERVICE_OP that is the only step of the current unit, and appends its result. Returns UNIT_REFUSED,
 * having done nothing, if the step is not valid there. */
enum unit_status execute_joined(struct execution *x, const struct batch *b, const struct step *s, struct buf *out);

/* Returns true if whoever sees the current unit's effect must first see a write that its client has pipelined. */
bool execution_follows_client(const struct execution *x);

/* Appends the result of a unit that is not executed now, and that its node will resend. With UNIT_REFUSED, the
 * result is instead the error that its reply would be too large, and with UNIT_DONE it is that of a guard. */
void postpone_unit(struct execution *x, enum unit_status status, struct buf *out);

/* Executes the units of a batch in order, and appends their results. Returns false, having done nothing, if the batch
 * needs a session that the group does not know. *work receives the work that the commands have done. */
bool execute_batch(struct execution *x, const struct batch *b, struct buf *results, uint64_t *work);

/* Announces that the current unit changes the state of a service directly, which cannot be undone. The engine calls
 * writer_finish_service() when the unit ends. */
void execution_use_service(struct execution *x, uint8_t service);

/* Applies a lock or queue operation for a script. `result` must be empty, and receives the operation's result. */
void execution_apply_op(struct execution *x, uint8_t service, slice_t op, struct buf *result);

/* Returns true for the services whose operations a STEP_SERVICE_OP may have. */
static inline bool service_has_steps(uint8_t service)
{
    return service == SERVICE_LOCKS || service == SERVICE_QUEUE;
}

/* Appends the unit's operations for such a service as one part. Returns false if one of them is invalid. */
bool unit_service_part(const struct unit *u, uint8_t service, struct buf *part);

/* Empties the undo log (key_access.c). If `restore` is true, it first restores the keys in it, and drops the messages
 * that the unit has published. */
void undo_log_end(struct execution *x, bool restore);

/* Declares that the command uses something that a cached copy does not have. On a cached copy it returns false. The
 * command must then return, and is sent to the leader. */
bool command_needs_store(struct command_context *c);

/* Frees the buffers of an execution. */
void execution_fini(struct execution *x);

#endif
