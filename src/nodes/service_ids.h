/* The service IDs. The first byte of an entry's operation, of a forwarded request and of a snapshot piece is one of
 * them, and identifies the service that owns the bytes after it (service.h).
 *
 * The numbers are stored in logs, snapshots and backups, and are sent to peers. Never change or reuse one. */
#ifndef SYN_NODES_SERVICE_IDS_H
#define SYN_NODES_SERVICE_IDS_H

enum {
    SERVICE_LOCKS = 1,

    /* These two belong to the node itself: its own entries, and administrative requests. */
    SERVICE_META = 2,
    SERVICE_ADMIN = 3,

    /* The queue has operations on partitions, and operations on the topic directory. */
    SERVICE_QUEUE = 4,
    SERVICE_TOPICS = 5,

    /* These two requests of the queue never enter the log. A claim asks for messages and may wait at the leader
     * (queue_node/claims.c). A cancellation withdraws the claim whose u64 sequence number follows. */
    SERVICE_CLAIM = 6,
    SERVICE_CLAIM_CANCEL = 7,

    SERVICE_CACHE = 8,

    /* The example service in tests/toy uses 9. */

    SERVICE_ACCESS = 10,

    /* The command engine's batches begin with SERVICE_ENGINE. The engine also owns the transactions that were written
     * before FEATURE_ENGINE, and its snapshot pieces have the same number as those. */
    SERVICE_OLD_TRANSACTION = 11,
    SERVICE_ENGINE_SNAPSHOT = 11,
    SERVICE_ENGINE = 12,

    SERVICE_LEVELS = 13,

    SERVICE_IDS = 16 /* Every ID is below this. */
};

#endif
