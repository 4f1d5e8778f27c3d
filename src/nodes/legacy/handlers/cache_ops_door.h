/* How a client's node submits key commands before FEATURE_ENGINE. */
#ifndef SYN_NODES_LEGACY_HANDLERS_CACHE_OPS_DOOR_H
#define SYN_NODES_LEGACY_HANDLERS_CACHE_OPS_DOOR_H

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/legacy/handlers/cache_writes.h"
#include "nodes/legacy_handlers.h"

/* What a node keeps for these commands. */
struct legacy_doors {
    struct list key_asks;    /* other_keys.c */
    struct list script_runs; /* script_pipeline.c */
    const slice_t *argv;     /* of a command for keys of any type that is being executed, ... */
    uint32_t argc;
    uint64_t cookie; /* ... and its number */
    struct buf op;
};

/* Returns that state, and creates it if necessary. */
struct legacy_doors *legacy_doors_of(struct node *n);
/* Continues the commands that wait, and frees the state once an upgraded cluster has none left. */
void legacy_doors_turn(struct node *n);
void legacy_doors_free(struct cache_doors *d);

extern const struct legacy_row legacy_set_rows[], legacy_keys_rows[];
extern const struct legacy_row cmd_cache_expiretime_rows[], cmd_cache_look_rows[], cmd_cache_keys_rows[],
    cmd_cache_fence_rows[], cmd_cache_flushdb_rows[], cmd_script_rows[];
void handle_cache_op(struct call *c); /* cmd_keys.c: any command on one key that changes or reads its value alone */

/* atomic_entries.c. An ATOMIC entry, whose result is the command's reply; what follows the wall time is still to be
 * written. */
struct reply cache_atomic_answer(struct reply a); /* the RESP reply in the result of a CACHE_ENTRY_ATOMIC */
struct request *cache_atomic_begin(struct call *c, uint32_t group, enum cache_multi multi);
void cache_done_atomic(struct node *n, struct request *r, struct reply a);
/* other_keys.c: commands for keys of any type (CMD_ANY_TYPE), when no string has the key */
struct key_args *key_args_new(const slice_t *argv, uint32_t argc); /* a copy; the caller's, free */
/* Returns true if the reply to `a` is not for its client yet, because another service may have the key. */
bool legacy_takes_reply(struct node *n, const struct cache_ask *a, uint64_t cookie, slice_t resp);
void key_asks_turn(struct node *n);
/* RENAME, RENAMENX, MOVE and COPY of strings, which go by one entry: its answer is looked at first. */
void key_ask_after(struct call *c, struct request *r, slice_t to);
bool key_asks_wait(const struct node *n); /* one could go on in the next turn */
void key_asks_free(struct cache_doors *d);
/* cmd_cache_expiretime.c: if `j` belongs to EXPIRETIME, its answer is final and the leader is not asked. */
void cache_expiretime_is_known(struct cache_join *j);

/* script_pipeline.c: the call's script, to be sent with those of its connection that came right before it; the call is
 * put off if something else did. */
void script_pipeline(struct call *c, uint32_t group, const struct cache_script *script);
void script_runs_turn(struct node *n);
void script_runs_free(struct cache_doors *d);

/* cache_txn.c: ops: (key, op) each, as an ATOMIC entry of a transaction or of scripts has them; index: of that
 * entry */
void track_txn(struct node *n, struct conn *c, slice_t ops, uint64_t index);

/* Submits the entry that ends the lease `token` to fill the key argv[1], by writing it with `op` or by giving it up. */
void legacy_submit_fill(struct call *c, enum cache_multi multi, uint64_t token, slice_t op);

/* Gives up a lease whose client has gone. */
void legacy_abandon_fill(struct node *n, slice_t key, uint64_t token);

/* Runs a command on one key as an operation (ops/), for a client as cache_submit() does, or for the node itself. */
void legacy_submit(struct call *c, const slice_t *argv, uint32_t argc, struct cache_join *join, uint32_t part);
void legacy_run_inside(struct node *n, const char *command, slice_t key, uint64_t cookie);

/* How EXEC encodes a transaction (exec.c). */
extern const struct transaction_format LEGACY_TRANSACTIONS;

#endif
