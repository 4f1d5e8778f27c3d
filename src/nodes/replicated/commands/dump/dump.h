/* What the files of DUMP and RESTORE share. The functions that return false have put an error in the reply, or have
 * stopped the command at a limit. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_DUMP_DUMP_H
#define SYN_NODES_REPLICATED_COMMANDS_DUMP_DUMP_H

#include "nodes/replicated/engine/engine.h"
#include "rdb/reader.h"
#include "rdb/writer.h"

/* The work for each byte of a payload, which is mostly its checksum, and for converting one element. */
enum { PAYLOAD_BYTE_WORK = 4, PAYLOAD_ITEM_WORK = 200 };

/* Encodes an open key into *value, which the caller ends and frees. A hash whose fields have all expired becomes
 * KEY_ABSENT. */
bool dump_value(struct command_context *c, struct key *key, struct rdb_value *value);

/* A RESTORE command in progress. */
struct restore {
    struct command_context *c;
    struct rdb_reader *reader;
    uint64_t charged_bytes;
    bool complete; /* The whole payload has been read without an error. */
    struct key key;
    uint64_t expire_ms; /* This is 0 if the new key does not expire. */
    bool is_absent;     /* The new key has already expired, so its value is only validated. */
};

/* Returns the next part of the value, and charges for it. Returns NULL at the end, or after an error. */
const struct rdb_item *restore_next(struct restore *r);

/* Replies that the payload is invalid. Always returns false. */
bool restore_refuse(struct restore *r, const char *reason);

/* Checks the size of an element or a stream entry. */
bool restore_element_fits(struct restore *r, uint64_t bytes, uint64_t limit);

/* Reads and validates the rest of a stream's payload, and then stores it unless r->is_absent is set. */
bool restore_stream(struct restore *r);

#endif
