/* What the stream handlers of cluster versions before FEATURE_ENGINE share. A function that takes a call and returns
 * false or NULL has replied with an error. */
#ifndef SYN_NODES_LEGACY_HANDLERS_STREAMS_STREAMS_H
#define SYN_NODES_LEGACY_HANDLERS_STREAMS_STREAMS_H

#include "nodes/queue_node/doors/cmd_stream.h"
#include "nodes/legacy_handlers.h"

extern const struct legacy_row cmd_stream_rows[], cmd_stream_group_rows[], cmd_stream_claim_rows[],
    cmd_stream_info_rows[];

/* These parse arguments as their counterparts in replicated/commands/streams/stream_arguments.h do. `error` may be
 * NULL.
 */
bool arg_stream_id(struct call *c, slice_t s, struct stream_id *id);
bool arg_stream_int(struct call *c, slice_t s, const char *error, int64_t *out);
bool arg_stream_bound(struct call *c, slice_t s, bool start, struct stream_id *id);

/* These find the stream argv[1] as call_stream() does. If it does not exist, the first replies with 0, and the second
 * with NOGROUP for the group argv[2]. */
struct topic_ref *stream_or_zero(struct call *c);
struct topic_ref *stream_or_no_group(struct call *c);

/* These end a command with OK, and with the array of the m->rows rows in m->out. */
void stream_reply_ok(struct multi *m, struct buf *reply);
void stream_reply_rows(struct multi *m, struct buf *reply);

/* Reads the one partition's row of a QQ_INFO reply. Returns false if its group does not know the topic. */
bool info_row(slice_t reply, uint64_t *start, uint64_t *end, uint64_t *deleted, struct stream_id *last);

/* Returns true if the reply is QUEUE_LIMIT, and then fails the call with that error. */
bool multi_limit(struct multi *m, slice_t reply);

/* A pending entry, as a page of QQ_PENDING has it. */
enum { PENDING_PAGE = 10000 };
struct pending_row {
    slice_t consumer;
    uint64_t offset;
    struct stream_id id;
    uint64_t idle_ms, deliveries;
};
bool get_pending_row(struct reader *r, struct pending_row *p);

/* Requests the page that begins at an offset. Unless `consumer` is empty, it has only that consumer's entries. */
void ask_pending(struct multi *m, uint32_t step, slice_t group, slice_t consumer, uint64_t from);

/* Replies to XREADGROUP with the consumer's pending entries after an ID. */
void legacy_read_history(struct call *c, struct topic_ref *t, const struct read_options *o, struct stream_id after);

/* Implements legacy_handlers.find_cursors. */
void legacy_find_cursors(struct call *c, const struct read_options *o);

/* These reply with NOGROUP. `where` follows the names. The last one takes the group's name from m->name. */
void fail_no_group(struct multi *m, slice_t group, const char *where);
void fail_no_group_for_key(struct multi *m);

/* A subcommand. Its arity counts the whole command, as in struct command. */
struct subcommand {
    const char *word;
    int arity;
    const char *name, *help;
};

/* Returns the subcommand that is called. It also returns NULL after replying to HELP. */
const struct subcommand *call_subcommand(struct call *c, const struct subcommand *table, size_t n);
void call_bad_syntax(struct call *c);

#endif
