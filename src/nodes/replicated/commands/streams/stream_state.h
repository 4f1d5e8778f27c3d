/* What the stream commands share. They read the records of the queue machine directly, and change them only with its
 * operations. In that machine a stream is a partition, an entry has an offset, a consumer group is a `struct position`,
 * and a pending entry is a `struct pend`. The functions that return false, NULL or -1 have put an error in the reply,
 * unless they say otherwise. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_STREAMS_STREAM_STATE_H
#define SYN_NODES_REPLICATED_COMMANDS_STREAMS_STREAM_STATE_H

#include "nodes/replicated/commands/streams/stream_arguments.h"
#include "nodes/replicated/engine/stream_records.h"
#include "nodes/queue_node/machine/queue_stored.h"
#include "utils/array.h"

/* The usual flags and names of a stream command's row. */
#define STREAM_READ (CMD_READ | CMD_TXN_OK | CMD_METRIC(QUEUE_READ))
#define STREAM_WRITE(metric) (CMD_WRITE | CMD_TXN_OK | CMD_METRIC(metric))
#define ONE_STREAM PLAIN_NAMES(NAME_STREAM, 1, 1, 1)

/* --- Streams and consumer groups (stream_state.c) */

/* Returns true if the command runs under a cluster version with FEATURE_REDIS_7_4. */
bool stream_follows_7_4(const struct command_context *c);

/* Opens a stream, for writing if the command is a write. */
bool stream_open(struct command_context *c, slice_t name, struct stream *s);

/* Returns true if the stream, which exists, is a topic of QUEUE.CREATE. */
static inline bool stream_is_queue(const struct stream *s)
{
    return !stream_partition(s)->topic->config.stream;
}

/* Returns the number of entries, which is 0 if the stream does not exist. */
uint64_t stream_length(const struct stream *s);

/* Returns a consumer group. If it or the stream does not exist, this returns NULL and leaves the reply alone. */
const struct position *stream_find_group(const struct stream *s, slice_t name);

/* Redis has two errors for a missing group. The first names both possible causes, and ends with `suffix`. */
const struct position *stream_need_key_and_group(struct command_context *c, const struct stream *s, slice_t name,
                                                 const char *suffix);
const struct position *stream_need_group(struct command_context *c, const struct stream *s, slice_t name);

/* Applies the operation in `op`, and replaces it by its result. *result reads what follows the result's code. */
bool stream_change(struct command_context *c, const struct stream *s, enum queue_op_kind kind, struct buf *op,
                   struct reader *result);

/* Applies an operation whose result is a number, and frees it. Returns the number, or -1 after an error. */
int64_t stream_change_count(struct command_context *c, const struct stream *s, enum queue_op_kind kind,
                            struct buf *take_op);

/* Checks that there is memory for so many bytes of pending entries, and for the consumer if the group lacks it. */
bool stream_group_has_room(struct command_context *c, const struct stream *s, const struct position *group,
                           slice_t consumer, uint64_t pend_bytes);

/* Sets the last delivered ID of a consumer group that exists, and its position.entries_read. */
bool stream_set_group_id(struct command_context *c, const struct stream *s, slice_t group, struct stream_id id,
                         uint64_t entries_read);

/* Records the keyspace notification for a new consumer if the group has more of them than `before`. */
void stream_report_new_consumer(struct command_context *c, const struct stream *s, const struct position *group,
                                uint32_t before);

/* Replies that a subcommand of XGROUP or XINFO has invalid options. Always returns false. */
bool stream_subcommand_syntax_error(struct command_context *c);

/* --- Finding entries (stream_state.c) */

/* Returns the offset of the last entry before `end`, plus one. Returns p->floor if there is none. */
uint64_t stream_entries_end(const struct partition *p, uint64_t end);

/* Returns the ID at an offset from p->floor on. */
static inline struct stream_id stream_id_at(const struct partition *p, uint64_t offset)
{
    return ids_get(&p->ids, &(struct id_cursor){0}, offset);
}

#define NO_OFFSET UINT64_MAX

/* Returns the offset of an entry that has not been trimmed, even if it is deleted, or NO_OFFSET. */
uint64_t stream_find_offset(const struct stream *s, struct stream_id id);

/* Returns the group's pending entry with this ID, or NULL. `offset` is the result of stream_find_offset(). */
const struct pend *stream_find_pending(const struct position *group, struct stream_id id, uint64_t offset);

/* A list of entries. Only their offsets and IDs are set, unless they come from stream_list_pending(). */
struct entry_list {
    struct pending_info *items; /* the caller frees it */
    uint32_t n, cap;
};

/* Parses the n IDs from argv[first] on, and lists those whose offsets are known, in the same order. These include some
 * deleted entries, and all that are pending in `group` unless that is NULL. It charges for processing each of them. */
bool stream_list_ids(struct command_context *c, const struct stream *s, const struct position *group, uint32_t first,
                     uint32_t n, struct entry_list *list);

/* Acknowledges those of the listed entries that are pending. Returns their number, or -1 after an error. */
int64_t stream_acknowledge(struct command_context *c, const struct stream *s, const struct position *group,
                           const struct entry_list *list);

/* Appends the n deliveries that come next in the result of a CLAIM or TAKE operation. */
void stream_list_deliveries(struct reader *result, uint32_t n, struct entry_list *list);

struct pending_filter {
    const struct consumer *consumer; /* NULL for all of them */
    struct stream_id first, last;
    uint64_t min_idle_ms, count;
    bool unassigned; /* also lists the entries that no consumer holds, such as those that were given back */
};

/* Lists the pending entries of a group in the order of their IDs. The caller charges stream_pending_work() first.
 * Unless the old limits apply, that covers only the search, and the entries that are visited are charged here. */
void stream_list_pending(const struct command_context *c, const struct position *group, const struct pending_filter *f,
                         struct entry_list *list);
uint64_t stream_pending_work(const struct command_context *c, const struct position *group,
                             const struct pending_filter *f);

/* Returns the milliseconds since a log time. */
uint64_t stream_elapsed_ms(const struct command_context *c, uint64_t since_ms);

/* Returns the consumers of a group, sorted by name. The caller frees the array. */
const struct consumer **stream_sorted_consumers(const struct position *group);

/* --- Replying with entries (stream_entries.c). Where the entries are not at hand, these functions leave a placeholder,
 * which the client's node replaces (stream_fetch.h). */

/* Checks that the command can return entries of this stream. Under the old limits, a transaction or script can only if
 * the stream is small. */
bool stream_may_return_entries(struct command_context *c, const struct stream *s);

/* Returns the work of returning n entries with stream_put_list(). */
uint64_t stream_list_work(const struct stream *s, uint64_t n);

/* Returns `count`, or under the old limits the number of entries of average size that fit into a page, if that is less.
 */
uint32_t stream_capped_count(const struct command_context *c, const struct stream *s, uint32_t count);

/* Checks, before a command changes anything, that its reply has room for the listed entries. If `may_shorten` is true,
 * a command outside transactions and scripts shortens the list instead of failing. */
bool stream_list_fits(struct command_context *c, const struct stream *s, struct entry_list *list, bool may_shorten);

/* Estimates the size of up to n entries from an offset on. It stops counting at about `limit`. */
uint64_t stream_size_from(const struct partition *p, uint64_t offset, uint64_t n, uint64_t limit);

/* Appends an array of the listed entries. `are_new` is true for the entries of XREADGROUP with ">", which never get a
 * placeholder, because another client could delete them before they are fetched. */
bool stream_put_list(struct command_context *c, const struct stream *s, const struct entry_list *list, bool are_new);

struct stream_range {
    struct stream_id first, last;
    uint32_t count;
    bool reverse;
    bool single; /* replies with the first or last entry of the stream, or null, instead of an array */
};

/* Appends the entries of a range, and charges for them. */
bool stream_put_range(struct command_context *c, const struct stream *s, const struct stream_range *range);

/* Appends the array of the extended form of XPENDING. `list` has the entries that `f` selects. */
void stream_put_pending(struct command_context *c, const struct position *group, const struct pending_filter *f,
                        const struct entry_list *list);

/* --- Deleting single entries (stream_delete.c) */

/* Says what happens to an entry that consumer groups still refer to. */
enum reference_policy {
    REFERENCES_UNSET,  /* No option was given, which means KEEPREF. */
    REFERENCES_KEEP,   /* KEEPREF deletes it, but it stays pending. */
    REFERENCES_DELETE, /* DELREF also removes it from the pending entries of every group. */
    REFERENCES_ACKED,  /* ACKED deletes it only if every group has read and acknowledged it. */
};

/* Sets *policy if it is unset and `word` names one. Otherwise it returns false, and leaves the reply alone. */
bool reference_policy_parse(slice_t word, enum reference_policy *policy);

/* Returns the work of deleting the listed entries in ascending order. */
uint64_t stream_erase_work(const struct command_context *c, const struct stream *s, const struct entry_list *list);

/* Deletes the listed entries, and returns how many existed. With `trims`, the highest deleted ID does not change. */
int64_t stream_erase(struct command_context *c, const struct stream *s, const struct entry_list *list, bool trims);

/* Replies with the number of entries that XTRIM or XDEL has removed, unless that is -1, and reports the change. */
void stream_reply_removed(struct command_context *c, struct stream *s, int64_t removed, const char *event);

#endif
