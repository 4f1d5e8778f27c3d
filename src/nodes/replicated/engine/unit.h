/* The formats of the engine's requests and replies (docs/internals/engine.md, "Formats").
 *
 * A request is a batch of units. A unit is executed atomically: it is one command, or the steps of one transaction. */
#ifndef SYN_NODES_REPLICATED_ENGINE_UNIT_H
#define SYN_NODES_REPLICATED_ENGINE_UNIT_H

#include "nodes/service_ids.h"
#include "nodes/state_machine/dedup.h"
#include "utils/buf.h"
#include "utils/version_limits.h"

enum batch_flags {
    BATCH_SCRIPTS = 1,       /* Some unit has UNIT_SCRIPTS. */
    BATCH_SERVICE_OPS = 2,   /* Some unit has a STEP_SERVICE_OP. Below cluster version 13, it is the only unit. */
    BATCH_AWAITS_BUDGET = 4, /* The leader proposes the batch only while the group has budget for scripts. */
    BATCH_FREES = 8,         /* No unit makes the data larger, so a nearly full disk accepts the batch. */
    /* From cluster version 9 on, the head of these two is followed by a struct upload_part instead of units. */
    BATCH_PART = 16,     /* The entry stores a part of an upload. Its reply is the u64 number of bytes stored so far. */
    BATCH_UPLOADED = 32, /* The units are those of a complete upload. If that has expired, the reply has no results. */
    /* From cluster version 9 on, a Raft leader has inserted pops after the head (attached_pops.h). */
    BATCH_POPS = 64,
    /* The batch holds clients' reads, for which the leader should keep a lease. It is never part of an entry. */
    BATCH_MAY_USE_LEASE = 128,
};

/* In cluster version 8, a read may have a reply of this size. */
enum { LONG_REPLY_BYTES_MAX = 32 * 1024 * 1024 };

/* A batch's reply begins with the log index and the length of the results. */
enum { BATCH_REPLY_HEAD_BYTES = sizeof(uint64_t) + sizeof(uint32_t) };

struct batch {
    struct request_id req;
    uint64_t low; /* as in dedup_advance() */
    uint64_t wall_ms;
    uint8_t flags;
    slice_t units; /* each with a length prefix */
};

enum unit_flags {
    UNIT_NEW_CLIENT = 1,  /* The unit is its client's first in this batch. A client's units are consecutive. */
    UNIT_TRANSACTION = 2, /* The result has a length-prefixed reply for each command and operation. */
    UNIT_SCRIPTS = 4,     /* The unit may run scripts. */
    /* The unit is one write to its one declared key, and the sender's cached copy of that key awaits the result. */
    UNIT_LINE = 8,
    UNIT_TRACKED = 16,       /* The result lists the keys that were read, for CLIENT TRACKING. */
    UNIT_RESP3 = 32,         /* The client uses RESP3. */
    UNIT_DECLARED_ONLY = 64, /* Other nodes may own keys (write-back), so scripts may use only the declared ones. */
    /* The unit reads the next key of an MGET. Unless the replies are very large, it runs together with the unit before
       it. */
    UNIT_CONTINUES = 128,
};

struct unit {
    uint8_t flags;
    /* The declared keys, each with a length prefix. The leader invalidates their cached copies while the entry is
     * being replicated. With write-back, it first takes them from their owners. */
    slice_t keys;
    slice_t script_info; /* the caller of the unit's scripts, and their texts (scripting.h) */
    slice_t steps;
};

enum step_kind {
    STEP_COMMAND = 1,
    /* A lock or queue operation, which the command's handler encoded (struct txn_ops). Outside a transaction, it is
     * the only step of its unit (execute_joined.c). */
    STEP_SERVICE_OP,
    STEP_WATCH,    /* A condition of the transaction: the key has not changed since an entry. */
    STEP_HANDOVER, /* An operation for a blocking pop (handover.h). It is the only step of its unit. */
    STEP_AFTER,    /* The only step of a guard (guard_put). step_next() does not read it. */
    STEP_FAILED,   /* The error of a transaction's command that the client's node has refused. It has no result. */
};

/* This replaces the queue_code in the result of a QUEUE.ACK whose messages have become dead letters (held_acks.h). */
enum { STEP_RESULT_DEAD_LETTER = 255 };

enum { STEP_FEW_ARGUMENTS = 8 };

/* From FEATURE_OVERDRAFT on, this is added to the database of a command whose user has the access rule `worker`. */
enum { STEP_OF_WORKER = 128 };

struct step {
    enum step_kind kind;
    uint8_t db, large_arg; /* of a command; see struct command_context */
    bool of_worker;
    uint32_t argc;
    uint8_t service; /* of a service operation */
    bool query;
    uint64_t index; /* of a WATCH condition: the entry, and the CACHE_WAS_* bits */
    uint8_t was;
    slice_t bytes;                   /* the length-prefixed arguments, the operation, the watched key or the error */
    slice_t few[STEP_FEW_ARGUMENTS]; /* the first arguments of a command, of which there is at least one */
};

/* The outcome of a unit. */
enum unit_status {
    UNIT_DONE,
    UNIT_REFUSED,       /* Nothing was done, and the body is a RESP error. */
    UNIT_WATCH_FAILED,  /* Nothing was done, because a watched key has changed. */
    UNIT_NEEDS_ENTRIES, /* The command was executed, and its reply has placeholders (stream_fetch.h). */
    UNIT_DEFERRED,      /* The batch had used up its budget. The unit was not run, and must be sent again. */
    UNIT_AWAITS_BUDGET, /* Nothing was done, because the group's budget for scripts or memory must be renewed. */
    UNIT_NEEDS_SCRIPTS, /* The unit was not run, because the group lacks scripts. The body holds their SHAs. */
    UNIT_AWAITS_ROOM,   /* The unit is a read whose long reply the node has no room for. It must be sent again. */
    UNIT_NEEDS_LOG,     /* The unit was sent as a read, but makes a change or is long. It needs an entry. */
    UNIT_REDIRECTED,    /* The script needs another group. The body is a struct redirection. */
    UNIT_HANDED_BACK,   /* The command has had no effect, and its handler must take over (hand_back.c). */
    UNIT_UNREGISTERED,  /* The group does not know the client's session. This status never leaves the replica. */
};

/* This bit of an encoded status says that the result ends with notes (unit_notes.h). */
enum { UNIT_HAS_NOTES = 128 };

/* What the result of a UNIT_LINE says about the sender's cached copy. */
enum line_outcome {
    LINE_OUTCOME_UNKNOWN,   /* The sender cannot compute the key's new state, and must drop its copy. */
    LINE_OUTCOME_REPEAT,    /* Running the command on a copy of the version `before` yields the new state. */
    LINE_OUTCOME_OVERWRITE, /* Running the command on an absent key yields the new state. */
};

struct unit_result {
    enum unit_status status;
    slice_t body;
    enum line_outcome line; /* this and the two versions are present only for UNIT_LINE */
    uint64_t before, version;
    slice_t keys_read; /* length-prefixed; present only for UNIT_TRACKED */
    slice_t notes;
};

/* The encoders append to `out`. A decoder returns false if its input is malformed, and its result points into it. */
void batch_put_head(struct buf *out, const struct batch *b);
/* Decodes the head, and leaves the rest unchecked in b->units. */
bool batch_decode_head(slice_t op, struct batch *b);
bool batch_units_are_valid(const struct batch *b, uint32_t version);

void unit_put(struct buf *out, const struct unit *u);
/* Works like unit_put(), but writes to `at`, which must have room for unit_size() bytes. */
void unit_write(uint8_t *at, const struct unit *u);
size_t unit_size(const struct unit *u);
bool unit_decode(slice_t bytes, struct unit *u);

/* Appends a guard, with its length prefix. A guard is a unit that begins a client's units. It is deferred, and they
 * with it, unless the sender's earlier batch with the sequence number `after` has been finished (execute_batch.c). */
void guard_put(struct buf *out, uint64_t after);

/* Returns the sequence number that the unit names if it is a guard, and otherwise 0. */
static inline uint64_t guard_after(const struct unit *u)
{
    bool is_guard =
        u->flags == UNIT_NEW_CLIENT && u->steps.len == 1 + sizeof(uint64_t) && u->steps.ptr[0] == STEP_AFTER;
    return is_guard ? le64_get(u->steps.ptr + 1) : 0;
}

/* Reads the next unit of a batch that batch_units_are_valid() has accepted. Returns false after the last one. */
bool batch_next_unit(struct reader *r, struct unit *u);

void step_put_command(struct buf *out, uint32_t db, uint32_t large_arg, const slice_t *argv, uint32_t argc);
void step_put_service_op(struct buf *out, uint8_t service, bool query, slice_t op);
void step_put_watch(struct buf *out, slice_t key, uint64_t index, uint8_t was);
void step_put_handover(struct buf *out, slice_t op);
void step_put_failed(struct buf *out, slice_t error);

/* Reads the next step. Returns false after the last one, and also clears r->ok if the step is malformed. */
bool step_next(struct reader *r, struct step *s);

/* Reads the result of a unit that has these flags. */
bool unit_result_next(struct reader *r, uint8_t unit_flags, struct unit_result *result);

/* The arguments of a STEP_COMMAND as an array. */
struct step_arguments {
    slice_t *argv;
    slice_t few[STEP_FEW_ARGUMENTS];
};
void step_arguments_init(struct step_arguments *a, const struct step *s);
void step_arguments_fini(struct step_arguments *a);

#endif
