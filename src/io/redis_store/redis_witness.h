/* The witness is a small local file that records which of this node's writes Redis has acknowledged
 * (docs/internals/redis-store.md, "The witness"). At the next start it is compared with the node's data in Redis, to
 * detect writes that Redis lost while the node was down. */
#ifndef SYN_IO_REDIS_STORE_REDIS_WITNESS_H
#define SYN_IO_REDIS_STORE_REDIS_WITNESS_H

#include "storage/redis/redis_files.h"

/* Opens or creates this node's witness file in `dir`, and reads it into out->found. Never creates the directory.
 * Returns 0 on success; on failure it returns a negative errno and leaves `out` zeroed. */
int redis_witness_open(const char *dir, const char *node_name, struct redis_witness *out);

/* Closes the file. Does nothing if the witness is zeroed. */
void redis_witness_close(struct redis_witness *w);

#endif
