/* The record types in a snapshot of the lock state machine, shared by the writer and the reader
 * (docs/internals/snapshots.md). */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SNAPSHOT_RECORDS_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SNAPSHOT_RECORDS_H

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

#endif
