/* The format of the file that `synaxis backup` writes and `synaxis restore` reads (docs/internals/backup.md). The file
 * is a plain sequence of records, so that it can be written to a pipe, and ends with a digest of its contents. The
 * storage layer defines the format of each group's data. */
#ifndef SYN_COMMUNICATION_BACKUP_CODEC_H
#define SYN_COMMUNICATION_BACKUP_CODEC_H

#include "utils/buf.h"

#include <sodium.h>

enum {
    /* The version of the file format. */
    BACKUP_FORMAT = 1,
    /* The largest payload of one record. */
    BACKUP_DATA_MAX = 4 * 1024 * 1024,
    /* The bytes before a record's payload (type and length), and after it (checksum). */
    BACKUP_HEAD_BYTES = 5,
    BACKUP_TAIL_BYTES = 4
};

/* The payload of a file's first record starts with this text. */
#define BACKUP_MAGIC "synaxis backup\n"

/* The record types. */
enum backup_type {
    /* The file header. It is the first record and appears only once. */
    BACKUP_HEAD = 'H',
    /* Starts the data of one Raft or PBFT group. If the same group starts again, its earlier data is discarded. */
    BACKUP_GROUP = 'G',
    /* The next bytes of the current group's data. */
    BACKUP_DATA = 'D',
    /* The last record, which holds the digest. */
    BACKUP_END = 'E',
};

/* A decoded record. Only the fields for its type are used. */
struct backup_record {
    enum backup_type type;
    /* Fields of BACKUP_HEAD. */
    uint16_t format; /* 0 is written as BACKUP_FORMAT. */
    /* The number of groups, and the cluster version, which selects the formats of their data. */
    uint32_t groups, cluster_version;
    /* The wall time at which the backup started or, in BACKUP_END, finished. */
    uint64_t wall_ms;
    slice_t fixed_settings; /* The immutable settings, as NAME=value lines. */
    slice_t cluster;        /* The members' names, for display only. */
    /* Fields of BACKUP_GROUP. */
    uint32_t group;
    uint64_t index, term; /* The last entry that the group's snapshot covers. */
    /* The field of BACKUP_DATA. */
    slice_t data;
};

/* The running SHA-256 of the records written or read so far. */
struct backup_digest {
    crypto_hash_sha256_state state;
};
/* Initializes the digest. Call it before the first record. */
void backup_digest_begin(struct backup_digest *d);

/* Appends a record to `out` and adds it to the digest. A BACKUP_END record stores the digest of all records before
 * it. */
void backup_put(struct buf *out, const struct backup_record *r, struct backup_digest *d);
/* Returns the total size of the record that starts with `head`, or 0 if the type is unknown or the length is too
 * large. */
size_t backup_record_size(const uint8_t head[BACKUP_HEAD_BYTES]);
/* Decodes one complete record and adds it to the digest. The slices in *r point into `bytes`. Returns NULL on success,
 * or a static message that describes the problem. */
const char *backup_get(slice_t bytes, struct backup_record *r, struct backup_digest *d);

#endif
