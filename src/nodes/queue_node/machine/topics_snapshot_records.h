/* What a snapshot of the topics is made of (docs/internals/snapshots.md); shared by what writes it and what reads it.
 */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_TOPICS_SNAPSHOT_RECORDS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_TOPICS_SNAPSHOT_RECORDS_H

enum topics_record_kind {
    TREC_ORIGIN = 1, /* and the next two: nodes/state_machine/dedup.h */
    TREC_HEAD = 10,
    TREC_TOPIC,
    TREC_GROUP,
    TREC_MEMBER,
    TREC_END,
};

#endif
