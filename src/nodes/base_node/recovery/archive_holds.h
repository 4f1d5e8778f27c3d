/* Keeps the log entries that an archive has not stored yet (docs/internals/archive.md, "Holds"). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_ARCHIVE_HOLDS_H
#define SYN_NODES_BASE_NODE_RECOVERY_ARCHIVE_HOLDS_H

#include "utils/buf.h"

struct snapshot_disk;

enum { ARCHIVE_HOLDS_MAX = 4, ARCHIVE_HOLD_MS = 5 * 60 * 1000, ARCHIVE_RESTART_GRACE_MS = 10 * 1000 };

struct archive_hold {
    uint64_t archive_id, until_ms;
    uint64_t *stored;  /* The last index that the archive has of each group, or NULL if the slot is free. */
    uint64_t progress; /* The sum of those indexes. */
};

/* A node's holds. A zeroed struct has none. */
struct archive_holds {
    struct archive_hold slots[ARCHIVE_HOLDS_MAX];
    /* The node had holds before its start, and keeps its whole log until it has learned them again. */
    bool restarted;
    uint64_t restarted_until_ms; /* It is 0 before the first call of archive_holds_expire. */
    uint64_t next_eviction_ms;
};

/* Starts or moves an archive's hold. Returns false if other archives have all the slots. */
bool archive_holds_renew(struct archive_holds *h, uint64_t archive_id, const uint64_t *stored, uint32_t groups,
                         uint64_t now_ms);

/* Ends the holds that were not renewed, or that the disk has no space for. Returns true if any ended. */
bool archive_holds_expire(struct archive_holds *h, const struct snapshot_disk *disk, uint64_t now_ms);

/* Returns the index after which the group's entries must be kept, or UINT64_MAX if there is no hold. */
uint64_t archive_holds_floor(const struct archive_holds *h, uint32_t group);

/* Returns true if there is a hold. */
bool archive_holds_any(const struct archive_holds *h);

/* Ends all holds, and frees their memory. */
void archive_holds_clear(struct archive_holds *h);

#endif
