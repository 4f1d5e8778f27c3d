/* The record types in a snapshot of the topic directory, shared by the writer and the reader
 * (docs/internals/snapshots.md). */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_TOPICS_SNAPSHOT_RECORDS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_TOPICS_SNAPSHOT_RECORDS_H

/* The first byte of a record. These values are stored on disk and must not change. */
enum topics_record_kind {
    TREC_ORIGIN = 1, /* 1 to 3 hold deduplication state (nodes/state_machine/dedup.h) */
    TREC_HEAD = 10,
    TREC_TOPIC,
    TREC_GROUP,
    TREC_MEMBER,
    TREC_END,
};

#endif
