/* The command tables of the keyspace, one for each source file. The cache lists those for keys in its struct
 * service_api, and the queue lists those for streams, so that NODE_TYPE decides which commands a cluster has. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_COMMAND_TABLES_H
#define SYN_NODES_REPLICATED_COMMANDS_COMMAND_TABLES_H

#include "nodes/replicated/commands/handlers.h"

extern const struct command_table string_replace_rows, strings_rows, bitmaps_rows, keys_rows, expire_rows, object_rows;
extern const struct command_table publish_rows, blocking_rows, script_rows;
extern const struct command_table list_pops_rows, lists_rows, sets_rows, set_algebra_rows, sort_rows, bitfield_rows;
extern const struct command_table hashes_rows, hash_expiry_rows, dump_rows, restore_rows;
extern const struct command_table zsets_rows, zset_ranges_rows, zset_pops_rows, zset_combine_rows;
extern const struct command_table hyperloglog_rows, geo_rows, geo_search_rows;
extern const struct command_table scan_rows, flush_rows, reset_fence_rows;

#define KEY_COMMAND_TABLES                                                                                             \
    &string_replace_rows, &strings_rows, &keys_rows, &expire_rows, &bitmaps_rows, &object_rows, &scan_rows,            \
        &flush_rows, &reset_fence_rows, &list_pops_rows, &lists_rows, &sets_rows, &set_algebra_rows, &sort_rows,       \
        &bitfield_rows, &hashes_rows, &hash_expiry_rows, &zsets_rows, &zset_ranges_rows, &zset_pops_rows,              \
        &zset_combine_rows, &hyperloglog_rows, &geo_rows, &geo_search_rows, &dump_rows, &restore_rows

extern const struct command_table stream_write_rows, stream_read_rows, stream_groups_rows, stream_claim_rows,
    stream_info_rows, stream_delete_rows;

#define STREAM_COMMAND_TABLES                                                                                          \
    &stream_write_rows, &stream_read_rows, &stream_groups_rows, &stream_claim_rows, &stream_info_rows,                 \
        &stream_delete_rows

/* These append the replies of OBJECT HELP and MEMORY HELP. */
void object_help(struct buf *reply);
void memory_help(struct buf *reply);

#endif
