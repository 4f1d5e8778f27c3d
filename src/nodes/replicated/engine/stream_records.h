/* Read-only access to the records of an opened stream in the queue machine, and the work that it costs. */
#ifndef SYN_NODES_REPLICATED_ENGINE_STREAM_RECORDS_H
#define SYN_NODES_REPLICATED_ENGINE_STREAM_RECORDS_H

#include "nodes/replicated/engine/stream_key.h"
#include "nodes/queue_node/machine/queue_internal.h"

/* The work of finding, changing or returning one entry, and of passing over an element of a list. */
enum { ENTRY_WORK = 300, STEP_WORK = 4 };

/* Returns true if the command runs under cluster version 8, whose limits and charges must stay as they were. */
static inline bool stream_has_old_limits(const struct command_context *c)
{
    return !command_limits(c)->runs_to_end;
}

/* Returns the partition of a stream that exists. */
static inline const struct partition *stream_partition(const struct stream *s)
{
    return topic_part(topic_find(s->sm, s->topic), 0);
}

/* Returns the offset of the first entry at or after `offset`, or p->end. */
uint64_t stream_next_entry(const struct partition *p, uint64_t offset);

#endif
