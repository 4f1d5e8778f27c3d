/* The record types in a snapshot of the lock state machine, shared by the writer and the reader
 * (docs/internals/snapshots.md).
 *
 * The first record, HEAD, has the index, term, log time, digest, counters, the next serial number, and the highest
 * fencing token of any resource that is no longer stored. The last, END, has the number of resources. Waiters and
 * resources are written in the order of their serial numbers, and holders in the order of their grants. */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SNAPSHOT_RECORDS_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SNAPSHOT_RECORDS_H

#include "nodes/lock_manager/machine/lock_internal.h"

/* The first byte of a record. These values are stored on disk and must not change. */
enum lock_record_kind {
    REC_HEAD = 1,
    REC_SESSION,
    REC_ORIGIN, /* this and the next two hold deduplication state (nodes/state_machine/dedup.h) */
    REC_RECORD,
    REC_IDEM,
    REC_WAITER,
    REC_RESOURCE_WHOLE, /* cluster version 1 only: a resource with all its holders and its wait queue */
    REC_END,
    REC_FREE,     /* a resource without holders, whose newest fencing token is remembered */
    REC_RESOURCE, /* followed by its REC_HOLDER records, and by REC_QUEUE if it has waiters */
    REC_HOLDER,
    REC_QUEUE,
};

/* This bit in the mode of a REC_WAITER says that the request's PERMITS follow, as 32 bits. */
enum { WAITER_HAS_PERMITS = 0x80 };

/* The tables of a snapshot, in their order. */
enum { AT_SESSIONS = 1, AT_ENDED, AT_ORIGINS, AT_RECORDS, AT_IDEMS, AT_WAITERS, AT_FREE, AT_RESOURCES, AT_END };

/* These read the parts of a resource, and return false or NULL if the record is malformed. */
struct resource *lock_load_name(struct lock_sm *sm, struct reader *r);
bool lock_load_serial(struct lock_sm *sm, struct resource *res, struct reader *r);
bool lock_load_holder(struct lock_sm *sm, struct resource *res, struct reader *r, bool whole_record);
bool lock_load_queue(struct lock_sm *sm, struct resource *res, struct reader *r);

#endif
