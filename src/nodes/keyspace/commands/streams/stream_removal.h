/* What the commands that remove entries from a stream share. The functions that return false or -1 have put an error in
 * the reply, unless they say otherwise. */
#ifndef SYN_NODES_KEYSPACE_COMMANDS_STREAMS_STREAM_REMOVAL_H
#define SYN_NODES_KEYSPACE_COMMANDS_STREAMS_STREAM_REMOVAL_H

#include "nodes/keyspace/commands/streams/stream_state.h"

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

/* --- Trimming (stream_trim.c) */

/* The options of XADD and XTRIM. "~" trims exactly, up to LIMIT. */
struct trim_options {
    enum { TRIM_NOTHING, TRIM_MAXLEN, TRIM_MINID } strategy;
    enum reference_policy policy;
    bool approximate, limited, no_create;
    int64_t maxlen;
    int64_t limit; /* 0 for none */
    struct stream_id minid;
};

/* Parses the options from argv[*i] on, and leaves *i at the first argument that is not an option. */
bool trim_options_parse(struct command_context *c, uint32_t *i, bool is_xadd, struct trim_options *o);

/* Checks that the parsed options may be combined. */
bool trim_options_agree(struct command_context *c, const struct trim_options *o);

/* Trims a stream that exists, and returns the number of removed entries. The caller charges stream_trim_work() first.
 * ACKED charges for its search too, before it changes anything. */
int64_t stream_trim(struct command_context *c, const struct stream *s, const struct trim_options *o);
uint64_t stream_trim_work(const struct command_context *c, const struct stream *s, const struct trim_options *o);

#endif
