/* What a snapshot of the lock state machine is made of; shared by what writes it and what reads it
 * (docs/internals/snapshots.md). */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SNAPSHOT_RECORDS_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SNAPSHOT_RECORDS_H

enum lock_record_kind {
    REC_HEAD = 1,
    REC_SESSION,
    REC_ORIGIN, /* this and the next two: nodes/state_machine/dedup.h */
    REC_RECORD,
    REC_IDEM,
    REC_WAITER,
    REC_RESOURCE_WHOLE, /* rules 1: with all its holders and its queue */
    REC_END,
    REC_FREE,     /* a resource that nobody has, but whose newest token is remembered */
    REC_RESOURCE, /* then follow its holders, and its queue if somebody waits */
    REC_HOLDER,
    REC_QUEUE,
};

#endif
