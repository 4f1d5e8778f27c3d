/* What a member knows about the cluster's archives, for metrics and INFO (docs/internals/archive.md, "Health"). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_ARCHIVE_REGISTRY_H
#define SYN_NODES_BASE_NODE_RECOVERY_ARCHIVE_REGISTRY_H

#include "utils/buf.h"

struct node;

enum { ARCHIVE_REGISTRY_MAX = 16 };

struct known_archive {
    uint64_t id;
    uint64_t version;               /* A record replaces any record of its archive with a lower version. */
    uint64_t restorable_ms, gap_ms; /* These Unix times are 0 if the archive has no usable base, or no gap. */
    char condition[16];             /* The archiver's last report, or "retired". */
    char location[160];
    uint64_t heard_ms; /* The monotonic time of the last hold, or 0. It is neither stored nor sent. */
};

struct archive_registry {
    struct known_archive archives[ARCHIVE_REGISTRY_MAX];
    uint32_t count;
    uint64_t next_broadcast_ms;
};

/* Notes a hold. `is_first` is false if the member that forwarded it has already recorded its times. */
void archive_registry_on_hold(struct node *n, uint64_t id, uint64_t restorable_ms, uint64_t gap_ms, bool is_first);
/* Records an archiver's report. The texts may have any bytes and length. */
void archive_registry_on_report(struct node *n, uint64_t id, slice_t condition, slice_t location);
/* Hides an archive until its archiver reports again, and ends its hold. Returns false if it is not known. */
bool archive_registry_retire(struct node *n, uint64_t id);

/* Appends all records, for KNOWN and ADMIN_ARCHIVES. */
void archive_registry_encode(const struct node *n, struct buf *out);
/* Reads such records to the end of `r`, and adopts the newer ones. */
void archive_registry_merge(struct node *n, struct reader *r);
/* Sends the records to the peers if that is due. It must be called periodically. */
void archive_registry_duty(struct node *n);

/* Sets the archives' metrics. */
void archive_registry_fill_metrics(struct node *n);
/* Appends the archives' fields of INFO. */
void archive_registry_info(const struct node *n, struct buf *out);

#endif
