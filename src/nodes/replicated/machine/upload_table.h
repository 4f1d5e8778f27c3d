/* The replicated table of uploads: units that are too large for one log entry, and arrive in parts before the entry
 * that executes them (docs/internals/engine.md, "Large units"). Each node has at most one upload in a group. */
#ifndef SYN_NODES_REPLICATED_MACHINE_UPLOAD_TABLE_H
#define SYN_NODES_REPLICATED_MACHINE_UPLOAD_TABLE_H

#include "nodes/state_machine/dedup.h"

enum {
    UPLOAD_RECORD_KIND = 23, /* the kind of the table's snapshot records */
    /* A unit adds a length to each argument, and with write-back it holds each key a second time. */
    UPLOAD_BYTES_MAX = 4 * LIMIT_UNIT_BYTES,
};

/* The body of a BATCH_PART. In that of a BATCH_UPLOADED, `offset` is the whole length and `bytes` is empty. */
struct upload_part {
    uint64_t number; /* identifies the upload, and rises with each upload of a node's process */
    uint64_t offset;
    slice_t bytes; /* A BATCH_PART without bytes cancels the upload. */
};
void upload_part_put(struct buf *out, const struct upload_part *part);
bool upload_part_decode(slice_t body, struct upload_part *part);

struct upload {
    struct snap_item item;
    uint64_t owner;       /* see upload_table_add() */
    struct request_id id; /* the sender's origin and the upload's number */
    uint64_t due_ms;      /* the log time at which it is dropped */
    struct buf bytes;
};

struct upload_table {
    struct list all;
    uint64_t bytes;
    struct snap_writer *writer;
    struct snap_table snap_table;
};

void upload_table_init(struct upload_table *t, struct snap_writer *writer, uint8_t rank);
void upload_table_fini(struct upload_table *t);

/* Applies a part, and returns how many bytes of its upload the table then has. A part that does not continue its upload
 * is ignored. A first part replaces the earlier upload of the same `owner`, which under PBFT must be the authenticated
 * member, because a faulty one can use any number of origins. */
uint64_t upload_table_add(struct upload_table *t, uint64_t owner, uint64_t origin, const struct upload_part *part,
                          uint64_t now_ms);

/* Returns an upload, or NULL. */
struct upload *upload_table_find(const struct upload_table *t, struct request_id id);
void upload_table_remove(struct upload_table *t, struct upload *take_u);

/* Drops the uploads that their senders have abandoned. */
void upload_table_expire(struct upload_table *t, uint64_t now_ms);

/* These write the table as snap_write() does, restore one record, and hash the contents. */
bool upload_table_write(struct upload_table *t, size_t max);
bool upload_table_restore(struct upload_table *t, slice_t body);
uint64_t upload_table_hash(const struct upload_table *t);

#endif
