/* The arguments of stream commands: entry IDs, and the options of XREAD and XREADGROUP. The
 * command functions share these with the handlers that block (queue_node/doors/cmd_stream_read.c). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_STREAMS_STREAM_ARGUMENTS_H
#define SYN_NODES_REPLICATED_COMMANDS_STREAMS_STREAM_ARGUMENTS_H

#include "nodes/replicated/reply_helpers.h"
#include "nodes/replicated/engine/stream_entry_format.h"

struct command_context;
struct version_limits;

#define INVALID_ID "Invalid stream ID specified as stream command argument"
#define STREAM_ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})

/* Parses an unsigned decimal number, which may have leading zeros. */
bool stream_number(slice_t s, uint64_t *out);

/* Parses "ms-seq", or "ms" with `no_seq` as its sequence number. */
bool get_stream_id(slice_t s, uint64_t no_seq, struct stream_id *id);

/* --- Arguments. The functions that return false have put an error in the reply. */

/* Parses "ms-seq" or "ms". */
bool stream_arg_id(struct command_context *c, slice_t arg, struct stream_id *id);

/* Parses the start or the end of an interval: "-", "+", an ID, or "(" and an ID that is excluded. */
bool stream_arg_bound(struct command_context *c, slice_t arg, bool start, struct stream_id *id);

/* Parses a signed number. `error` is the text of the error if it is none. */
bool stream_arg_int(struct command_context *c, slice_t arg, const char *error, int64_t *out);

/* Checks the length of the name of a consumer group or a consumer. `what` describes it in the error. */
bool stream_arg_name(struct command_context *c, slice_t name, const char *what);

/* The options of XREAD and XREADGROUP. The keys are argv[keys_at] and following, and their IDs come after them. */
struct read_options {
    uint32_t count;
    bool block, no_ack;
    bool knows_last; /* The cluster version has the ID "+". The caller of stream_read_options() sets this. */
    uint64_t block_ms;
    uint32_t keys_at, n_keys;
    slice_t group, consumer; /* empty for XREAD */
};

/* Parses the options of XREADGROUP if `grouped` is true, and otherwise those of XREAD. It does not check the IDs. */
bool stream_read_options(struct command_context *c, const struct version_limits *limits, bool grouped,
                         struct read_options *o);

/* Returns true if the ID of stream number `i` is "+", which selects the last of the entries after 0-0. */
bool stream_reads_last(const struct command_context *c, const struct read_options *o, uint32_t i);

/* Parses the ID after which stream number `i` is read. *only_new is set for "$" in XREAD and ">" in XREADGROUP. */
bool stream_read_id(struct command_context *c, const struct read_options *o, uint32_t i, struct stream_id *after,
                    bool *only_new);

/* The names in the rows of XREAD and XREADGROUP. `skipped` becomes name_spec.options. */
#define STREAMS_AFTER(skipped)                                                                                         \
    NAMES(0, 0, 0,                                                                                                     \
          {.kind = NAME_STREAM,                                                                                        \
           .first = 1,                                                                                                 \
           .keyword = "STREAMS",                                                                                       \
           .options = skipped,                                                                                         \
           .first_half = true,                                                                                         \
           .reply_names = REPLY_NAMES_STREAMS})

#endif
