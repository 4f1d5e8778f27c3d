/* The record types in a snapshot of the topic directory, shared by the writer and the reader
 * (docs/internals/snapshots.md).
 *
 * The records are these, in the order of writing:
 *
 * - HEAD: index, term, log time, digest, next serial number, counters.
 * - FORMER, once a topic has been deleted: the highest end of a dropped partition, the filter of deleted names, and
 *   each database's former options.
 * - TOPIC: the topics in the order of creation, and then deleted ones that a Raft group must still drop.
 * - deduplication records: recent replies.
 * - GROUP: the consumer groups, by topic and then in the order of creation, each followed by its MEMBERs.
 * - MEMBER: a consumer group's members, in the order of joining.
 * - END: the numbers of topics, consumer groups and members.
 *
 * A GROUP record describes one consumer group, and names the member that reads each partition by its serial number.
 * From cluster version 9 on, the record ends with the subscription's state, the mode, and the log index that created
 * the consumer group. */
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
    TREC_FORMER,
};

#endif
