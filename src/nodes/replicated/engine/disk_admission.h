/* Refuses the writes of a database that has used its share of the disk (docs/internals/disk.md, "Sharing among
 * databases"). The decisions depend only on the group's recorded levels and keys, so all replicas agree. */
#ifndef SYN_NODES_REPLICATED_ENGINE_DISK_ADMISSION_H
#define SYN_NODES_REPLICATED_ENGINE_DISK_ADMISSION_H

#include "nodes/replicated/engine/execution.h"

/* Returns true if the group refuses any database. The disk_admits functions need to be called only then. */
static inline bool disk_is_short(const struct execution *x)
{
    const uint8_t *levels = x->env.levels->disk;
    _Static_assert(DATABASES == 2 * sizeof(uint64_t), "two words hold all levels");
    return (le64_get(levels) | le64_get(levels + sizeof(uint64_t))) != 0 && !x->is_prediction;
}

/* Returns true if a command that was sent alone may run. Otherwise the reply has an error. */
bool disk_admits_command(struct command_context *c);

/* Returns true if the script with this text may call the command. Otherwise the reply has an error. *cleaning is 0 when
 * the script begins, and gets a bit for the database whose allowance for clean-ups it uses. */
bool disk_admits_call(struct command_context *c, slice_t script, uint32_t *cleaning);

/* Ends the allowances for clean-ups that are not needed at these levels. */
void disk_end_allowances(struct cache_sm *keys, const struct tenant_levels *levels);

/* Returns true if the current unit, a valid transaction, may begin. Otherwise it appends an error to `out`. */
bool disk_admits_transaction(struct execution *x, struct buf *out);

/* Appends the error for a database that the group refuses, and returns false. */
bool disk_refuse(const struct execution *x, uint32_t db, struct buf *out);

/* Returns true if the command needs disk space. If `x` is NULL, one that may be a renewal counts as one. */
bool command_grows_disk(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc);

#endif
