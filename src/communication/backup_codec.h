/* The file that `synaxis backup` writes and `synaxis restore` reads (docs/internals/backup.md): records one after the
 * other, so that it can be written to a pipe, and a digest of all of it at its end. What is in a group's data is the
 * stores' business. */
#ifndef SYN_COMMUNICATION_BACKUP_CODEC_H
#define SYN_COMMUNICATION_BACKUP_CODEC_H

#include "utils/buf.h"

#include <sodium.h>

enum {
    BACKUP_FORMAT = 1,
    BACKUP_DATA_MAX = 4 * 1024 * 1024,
    BACKUP_HEAD_BYTES = 5 /* of a record */,
    BACKUP_TAIL_BYTES = 4
};

enum backup_type {
    BACKUP_HEAD = 'H',  /* the first record, and only it */
    BACKUP_GROUP = 'G', /* a group's data begins. Once more for the same group: what came of it before does not count */
    BACKUP_DATA = 'D',
    BACKUP_END = 'E', /* the last one */
};

struct backup_record {
    enum backup_type type;
    /* HEAD */
    uint16_t format;
    uint32_t groups, cluster_version; /* of the cluster: how many, and its version */
    uint64_t wall_ms;                 /* when it began; END: when it ended */
    slice_t fixed_settings;           /* settings that are fixed for ever, as lines NAME=value */
    slice_t cluster;                  /* names of its members, for people */
    /* GROUP */
    uint32_t group;
    uint64_t index, term; /* of its snapshot */
    /* DATA */
    slice_t data;
};

struct backup_digest {
    crypto_hash_sha256_state state;
};
void backup_digest_begin(struct backup_digest *d);

/* Appends a record and adds it to the digest, which END has in it. */
void backup_put(struct buf *out, const struct backup_record *r, struct backup_digest *d);
/* The bytes of the whole record that begins with these BACKUP_HEAD_BYTES; 0: no record begins so. */
size_t backup_record_size(const uint8_t head[BACKUP_HEAD_BYTES]);
/* Reads one whole record; slices point into it. NULL, or what is wrong with it. */
const char *backup_get(slice_t bytes, struct backup_record *r, struct backup_digest *d);

#endif
