/* Decodes the batches that requests and entries carry, for the leader that admits them and the replicas that apply
 * them. */
#ifndef SYN_NODES_REPLICATED_ENGINE_RECEIVED_BATCH_H
#define SYN_NODES_REPLICATED_ENGINE_RECEIVED_BATCH_H

#include "nodes/replicated/machine/engine_machine.h"
#include "nodes/replicated/engine/unit.h"

/* A batch in a request or an entry. */
struct received_batch {
    struct batch b;          /* It has no units if it is a BATCH_PART, or if its upload is missing. */
    struct upload_part part; /* of a BATCH_PART or BATCH_UPLOADED */
    struct upload *upload;   /* the owner of the units of a BATCH_UPLOADED, or NULL */
    slice_t pops;            /* of a batch with BATCH_POPS */
};

/* Returns a payload without its first byte, which is the ID of its service. */
static inline slice_t batch_operation(slice_t payload)
{
    return slice_of(payload.ptr + 1, payload.len - 1);
}

/* Finds the units of a batch under a cluster version, without checking them. Returns false if its head is malformed. */
bool batch_locate_units(const struct engine_machine *m, uint32_t version, slice_t op, struct received_batch *in);

/* Decodes a batch under a cluster version. Returns false if it is malformed. */
bool batch_receive(const struct engine_machine *m, uint32_t version, slice_t op, struct received_batch *in);

/* Appends the declared keys of the units that have all of `flags`, in the format of command_writes.h. */
void batch_put_declared_keys(const struct batch *b, uint8_t flags, struct buf *out);

/* Puts the batch's operations for a service into `payload`, as if they were a request of their own. Returns false if it
 * has none, or if they are malformed, in which case the batch is refused when it is applied. */
bool batch_service_request(const struct batch *b, uint8_t service, struct buf *payload);

#endif
