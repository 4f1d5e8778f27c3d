/* Watches how long this node's log writes take, and reacts to a disk that is slow or hangs (docs/internals/disk.md,
 * "A disk that hangs"). "Disk" includes the Redis server of STATE_STORE=redis. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_DISK_HEALTH_H
#define SYN_NODES_BASE_NODE_REPLICA_DISK_HEALTH_H

#include <stdbool.h>
#include <stdint.h>

struct node;

enum {
    /* A disk has stalled when it has had work and has completed no log write for this long. */
    DISK_STALL_MS = 2000,
    /* While this many bytes wait for the disk, a leader takes no writes and a follower no entries. */
    DISK_UNWRITTEN_BYTES_MAX = 32 * 1024 * 1024,
};

/* A leader whose disk has stalled measures the other replicas' disks with a probe: an entry that has no effect, and
 * that only they can commit. */
struct disk_probe {
    uint64_t index; /* 0 if no probe is in flight */
    uint64_t term;
    uint64_t sent_ms;
};

struct disk_health {
    /* The bytes ever given to the disk, and a lower bound of those that are durable. The bound rises to mark_bytes when
     * the write mark_seq completes. */
    uint64_t given_bytes, durable_bytes, mark_bytes, mark_seq;
    /* How long the disk has had work without completing a write, and how long the last completed write took. */
    uint64_t wait_ms, last_wait_ms;
    uint64_t next_wait_ms;     /* how long the completed writes predict that the next one will take */
    uint64_t written_ms;       /* when the last write completed */
    uint64_t checked_ms;       /* when wait_ms was last updated */
    uint64_t suspect_until_ms; /* until when a past stall keeps peers from handing leaderships to this node */
    /* How long the last write took in the store, and the sum for the slow writes since the last quick one. */
    uint64_t flush_ms, slow_ms;
};

/* Records a log write of `bytes` that is given to the disk now, with the sequence number node.log_seq. */
void disk_health_on_write(struct node *n, uint64_t bytes);

/* Records that the log writes up to node.log_done are durable, and that the last one took `flush_ms`. */
void disk_health_on_written(struct node *n, uint64_t flush_ms);

/* Call several times a second. Notices a disk that has stalled, stays slow or is full, and then hands over the
 * leaderships of those groups whose other replicas have better disks. */
void disk_health_duty(struct node *n);

/* Returns the bytes that wait for the disk. The count may include those of the last completed write. */
uint64_t disk_unwritten_bytes(const struct node *n);

/* Returns true if the node must not add entries to its log until the disk has caught up. */
bool disk_is_overloaded(const struct node *n);

/* Returns true if the disk has completed no log write for DISK_STALL_MS, although it has work and room. */
bool disk_is_stalled(const struct node *n);

/* Returns true if all recent writes were slow, for DISK_STALL_MS in total. */
bool disk_is_slow(const struct node *n);

/* Returns true if the node should not be given a leadership: its disk has stalled recently or stays very slow, or a
 * write takes longer than an election may. */
bool disk_is_suspect(const struct node *n);

#endif
