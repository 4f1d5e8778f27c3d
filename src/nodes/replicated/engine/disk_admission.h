/* Refuses the writes of a database that has used its share of the disk (docs/internals/disk.md, "Sharing among
 * databases"). The decisions depend only on the group's recorded levels and keys, so all replicas agree. */
#ifndef SYN_NODES_REPLICATED_ENGINE_DISK_ADMISSION_H
#define SYN_NODES_REPLICATED_ENGINE_DISK_ADMISSION_H

#include "nodes/replicated/engine/execution.h"

/* Returns true if the group refuses any database. Only then must the admission rule be asked about the disk. */
static inline bool disk_is_short(const struct execution *x)
{
    const uint8_t *levels = x->env.levels->disk;
    _Static_assert(DATABASES == 2 * sizeof(uint64_t), "two words hold all levels");
    return (le64_get(levels) | le64_get(levels + sizeof(uint64_t))) != 0 && !x->is_prediction;
}

/* Returns a bit for each database whose level on the disk is below this one. */
uint32_t disk_databases_below(const struct execution *x, enum tenant_level level);

/* Returns a database that the command would enlarge although it is refused, or DATABASES. `exempt` has a bit for each
 * database that may grow nevertheless. */
uint32_t disk_find_refused(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc,
                           uint32_t exempt);

/* Appends the error for a database that the group refuses, and returns false. */
bool disk_refuse(const struct execution *x, uint32_t db, struct buf *out);

/* Returns true if the entry's writes that may grow must wait until the group has recorded a new growth limit. */
bool disk_pauses_growth(const struct execution *x);

/* These surround a unit of `unit_bytes`, and meter what it adds to the keys beyond that size. The second takes the
 * result of the first. */
uint64_t disk_begin_unit(const struct execution *x);
void disk_end_unit(struct execution *x, uint64_t key_bytes, size_t unit_bytes);

/* Implements disk_has_room() for an entry of a group that has a growth limit. */
bool disk_check_growth(struct command_context *c, slice_t name, uint64_t bytes);

/* Returns true if the growth limit lets the command add `bytes` under this name. Otherwise the command has an error,
 * and its unit, which has not written yet, is resent or refused. */
static inline bool disk_has_room(struct command_context *c, slice_t name, uint64_t bytes)
{
    return !in_entry(c->run) || writer_of(c->run)->growth.unit_bytes == 0 || disk_check_growth(c, name, bytes);
}

/* Works like disk_has_room() for messages or stream entries that a script or COPY builds, and meters them. */
bool disk_add_messages(struct command_context *c, uint64_t bytes);

/* These return true if the command adds a message or stream entry, and if it can need disk space at all. */
bool command_publishes(const struct command *cmd);
bool command_may_grow_disk(const struct command *cmd);

/* Returns true if the command needs disk space. If `x` is NULL, one that may be a renewal counts as one. */
bool command_grows_disk(const struct execution *x, const struct command *cmd, const slice_t *argv, uint32_t argc);

#endif
