/* A group's replicated table of script texts, by SHA-1 (docs/internals/scripts.md, "The script table"). */
#ifndef SYN_NODES_REPLICATED_MACHINE_SCRIPT_TABLE_H
#define SYN_NODES_REPLICATED_MACHINE_SCRIPT_TABLE_H

#include "lua/scripts.h"
#include "nodes/state_machine/snapshot_writer.h"
#include "utils/map.h"
#include "utils/version_limits.h"

/* Each class has its own limits, so that a stream of different EVALs cannot evict a script of SCRIPT LOAD. A script
 * that does not compile is kept only until its unit ends. */
enum script_class { SCRIPTS_LOADED, SCRIPTS_EVALUATED, SCRIPTS_INVALID, SCRIPT_CLASSES };

/* The kinds of the table's snapshot records start here. */
enum { SCRIPT_RECORD_KINDS_FROM = 32 };

/* Whether a run of a script could have taken place outside the log. */
enum last_run { LAST_RUN_UNKNOWN, LAST_RUN_READ, LAST_RUN_NEEDED_LOG };

struct stored_script {
    struct map_node by_sha;
    struct snap_item item;
    enum script_class class;
    uint64_t warm_until; /* see script_table_pays_compiling() */
    char sha[SCRIPT_SHA_BYTES + 1];
    bool needs_counts;      /* The text mentions PUBLISH or NUMSUB (receiver_counts.h). */
    enum last_run last_run; /* on this replica; a hint that is not replicated */
    /* By how much its runs have enlarged the data since this group_space.rationed_from. Neither is replicated. */
    uint64_t grown_bytes, grown_from;
    /* These two are not replicated either. See note_run() in keyspace/host/script_calls.c. */
    uint64_t stopped_attempt;
    bool is_unrepeatable;
    slice_t text;
    uint8_t bytes[];
};

struct script_table {
    struct map by_sha;
    struct {
        struct list scripts; /* the least recently used first */
        uint64_t count, bytes;
    } classes[SCRIPT_CLASSES];
    uint64_t compiled; /* the total weight of the scripts that have paid for compiling */
    uint64_t digest;   /* of the set of scripts; 0 if it is empty */
    struct snap_writer *writer;
    uint8_t first_rank;
};

/* Initializes an empty table, whose classes have the ranks from `first_rank` on in the writer's snapshots. */
void script_table_init(struct script_table *t, struct snap_writer *writer, uint8_t first_rank);

/* Removes all scripts. */
void script_table_clear(struct script_table *t);
void script_table_fini(struct script_table *t);

/* Returns the script with this SHA-1, in upper or lower case, or NULL. It stays valid until the table is trimmed or
 * cleared. */
struct stored_script *script_table_find(const struct script_table *t, slice_t sha);

/* Returns the script with this text. A new one is added as SCRIPTS_EVALUATED. */
struct stored_script *script_table_add(struct script_table *t, slice_t text);

/* Makes the script the most recently used one of a class. */
void script_table_use(struct script_table *t, struct stored_script *s, enum script_class class);

/* Returns true if the script has paid for compiling recently, and is therefore far from being evicted. */
static inline bool script_table_is_warm(const struct script_table *t, const struct stored_script *s)
{
    return t->compiled < s->warm_until;
}

/* Returns true if this run of the script is charged for compiling it. The scripts that paid most recently need not pay
 * again, because nodes normally have their images. The rule depends on the replicated state alone. */
bool script_table_pays_compiling(struct script_table *t, struct stored_script *s);

/* Evicts the least recently used scripts of each class that is beyond its limits. */
void script_table_trim(struct script_table *t, const struct version_limits *limits);

/* Appends the record that precedes the scripts in a snapshot, unless the table has never been used. */
void script_table_write_head(const struct script_table *t);

/* Writes the next scripts of a class to the snapshot, as snap_write() does. */
bool script_table_write(struct script_table *t, enum script_class class, size_t max);

/* Restores one record. Returns false if it is damaged. */
bool script_table_restore(struct script_table *t, uint8_t kind, slice_t body);

/* Returns a hash of the whole state, including the order of eviction. */
uint64_t script_table_hash(const struct script_table *t);

#endif
