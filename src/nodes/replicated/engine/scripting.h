/* Scripts in the command engine (docs/internals/scripts.md). scripting.c executes them on the replicas, and
 * route_script.c has the handlers that run on the client's node.
 *
 * The `script_info` of a unit with UNIT_SCRIPTS holds u8 flags, u64 user (access_id_user) and `bytes` rules, which are
 * empty for an unrestricted user. SCRIPT_INFO_LOCK_TTL adds a u64. Any number of texts follow, each as `bytes`. The
 * group stores them before it runs the unit. */
#ifndef SYN_NODES_REPLICATED_ENGINE_SCRIPTING_H
#define SYN_NODES_REPLICATED_ENGINE_SCRIPTING_H

#include "nodes/replicated/engine/execution.h"

enum script_info_flags {
    /* The node has looked for the unit's missing scripts in the other groups, so EVALSHA may answer NOSCRIPT. */
    SCRIPT_INFO_SEARCHED = 1,
    SCRIPT_INFO_FLUSHES = 2, /* The unit has a SCRIPT FLUSH, so the EVALs after it carry their texts. */
    /* The unit comes from the key group. The flags are followed by `bytes` that list names which that group lacked. */
    SCRIPT_INFO_REDIRECTED = 4,
    SCRIPT_INFO_SEED = 32,      /* A u64 (script_caller.seed) follows the rules and any LOCK_TTL. */
    SCRIPT_INFO_RECEIVERS = 64, /* `bytes` with subscriber counts (receiver_counts.h) precede the texts. */
    /* The LOCK_TTL of the client's node follows the rules. It is left out if it is LOCK_TTL_MS_DEFAULT. */
    SCRIPT_INFO_LOCK_TTL = 128,
};

/* Prepares the current unit, which has UNIT_SCRIPTS. Returns UNIT_DONE if it may run, and otherwise appends the body of
 * the returned status. scripts_end_unit() must follow in either case. */
enum unit_status scripts_begin_unit(struct execution *x, struct buf *out);
void scripts_end_unit(struct execution *x);

/* Runs the script with the keys and arguments of `c`, which is an EVAL or one of its variants.
 * Returns false if the script did not start, or was stopped at a limit. */
struct stored_script;
bool eval_run_script(struct command_context *c, struct stored_script *s);

/* The `exec` functions of EVAL and EVAL_RO, of EVALSHA and EVALSHA_RO, and of SCRIPT. The last acts on one group. It
 * replies to EXISTS and FLUSH with an array that begins with the group's number, and has the internal subcommand
 * "SHOW sha", which returns a text or null. */
void eval_command(struct command_context *c);
void evalsha_command(struct command_context *c);
void script_command(struct command_context *c);

#endif
