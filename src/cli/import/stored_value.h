/* The value of one key in memory, decoded from RDB data. It yields the same records as a key on a server, and can be
 * read any number of times, so the code that copies and compares keys works on both. */
#ifndef SYN_CLI_IMPORT_STORED_VALUE_H
#define SYN_CLI_IMPORT_STORED_VALUE_H

#include "cli/import/key_reader.h"
#include "rdb/rdb.h"

struct import;

/* A zeroed struct is a key that does not exist. */
struct stored_value {
    enum value_type type;
    uint64_t length;
    uint64_t deadline_ms; /* on the clock of now_ms(), or 0 if there is no TTL */
    struct stream_header stream;
    /* The encoded records. RDB has a stream's consumer groups after its entries, but readers get them first. */
    struct buf groups, elements;
};

void stored_value_fini(struct stored_value *v);
/* Adds the next item of a key, beginning with its RDB_KEY. */
void stored_value_add(const struct import *im, struct stored_value *v, const struct rdb_item *item);
/* Runs one reader over a value, as import_read_keys() does over a server. */
void stored_value_read(const struct import *im, const struct stored_value *v, struct key_reader *r, uint32_t index,
                       record_consumer consume, void *arg);

#endif
