/* The changes of locks and queues that the engine makes. Their results also go to the message store and to waiting
 * clients, so keyspace/host/node_execution.c implements these functions. */
#ifndef SYN_NODES_REPLICATED_ENGINE_WRITER_H
#define SYN_NODES_REPLICATED_ENGINE_WRITER_H

#include "nodes/replicated/engine/exec_env.h"
#include "utils/buf.h"

/* Applies the operations of a part (unit_service_part), and appends a length-prefixed reply for each. */
void writer_apply_part(struct writer *w, uint8_t service, slice_t part, enum part_kind kind, struct buf *replies);

/* Ends a unit that has used the service, which grants the locks that it has released. */
void writer_finish_service(struct writer *w, uint8_t service);

/* These enclose direct changes of the queue machine, which the first returns. With `report_keys`, a changed stream that
 * has no key gets one. */
struct queue_sm *writer_begin_queue_change(struct writer *w, bool report_keys);
void writer_end_queue_change(struct writer *w);

#endif
