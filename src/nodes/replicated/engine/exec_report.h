/* What an execution tells its node: statistics, notifications and log lines. None of it is replicated, so these
 * functions return nothing and cannot change the result of an entry. keyspace/host/exec_report.c implements them. */
#ifndef SYN_NODES_REPLICATED_ENGINE_EXEC_REPORT_H
#define SYN_NODES_REPLICATED_ENGINE_EXEC_REPORT_H

#include "nodes/replicated/channels.h"
#include "nodes/replicated/engine/engine.h"
#include "nodes/replicated/engine/unit.h"

struct queue_claim;
struct stored_script;

/* --- Keys */

void report_key_used(const struct command_context *c, slice_t name);
/* These two enclose a write to the store. The second is left out if the write fails. */
void report_key_writing(const struct execution *x, slice_t name);
void report_key_written(const struct execution *x, const struct key *key, bool is_created);
void report_key_event(const struct execution *x, slice_t name, enum key_type type, const char *event);
void report_key_evicted(const struct execution *x, slice_t name);
void report_key_restored(const struct execution *x, slice_t name, uint64_t idle_s, uint8_t frequency);
void report_string_edited(const struct execution *x, const struct key *key);
/* A reference to the key's large value leaves this replica. */
void report_large_read(const struct execution *x, const struct key *key);
/* `database` is DATABASES for FLUSHALL. */
void report_flush(const struct execution *x, uint32_t database);
void report_memory_refused(const struct execution *x, uint32_t database, uint64_t bytes);
void report_policies_changed(const struct execution *x);

/* --- Streams and messages */

void report_empty_poll(const struct execution *x, const struct queue_claim *claim);
/* In an entry this stops the node, whose state then differs from that of the other replicas. */
void report_unreadable_message(const struct execution *x);
void report_published(const struct execution *x, enum subscription_kind kind, slice_t channel, slice_t payload);

/* --- Scripts */

enum script_call_outcome { SCRIPT_CALL_DONE, SCRIPT_CALL_FAILED, SCRIPT_CALL_REJECTED, SCRIPT_CALL_ERROR };

/* These enclose a run of a script. `argv` are the arguments of a call as the script wrote them. */
void report_script_begin(const struct command_context *c);
void report_script_call(const struct command_context *c, const slice_t *argv, enum script_call_outcome outcome);
void report_script_end(const struct command_context *c, const struct stored_script *s);
void report_script_compiled(const struct execution *x, uint64_t work);
void report_scripts_evicted(const struct execution *x, uint64_t count);
void report_scripts_flushed(const struct execution *x);

/* --- Units */

/* These report the names that a unit has used, to find the units that would fail after resharding. */
void report_name(const struct execution *x, slice_t name, bool is_lock);
void report_names(const struct command_context *c);
void report_whole_database(const struct command_context *c, uint32_t database);

/* The unit has reached this limit. `sha` names the script that has reached it, or is NULL. */
void report_ceiling(const struct execution *x, const char *setting, const char *sha);
/* The unit's changes are final, or have been undone. */
void report_changes_end(const struct execution *x, bool is_undone);
void report_unit_end(const struct execution *x, enum unit_status status);
/* The unit of an entry has changed the keys in x->other_writes from the offset `written` on. */
void report_writes(const struct execution *x, size_t written);

#endif
