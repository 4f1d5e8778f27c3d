/* Where this node keeps its state, as STATE_STORE says: files in DATA_DIR, or the same files in a Redis server. */
#ifndef SYN_IO_STORE_BACKEND_H
#define SYN_IO_STORE_BACKEND_H

#include "storage/files.h"
#include "storage/redis/redis_files.h"
#include "storage/store.h"
#include "utils/config.h"

/* Who uses the place. This decides how long a call waits for Redis. It makes no difference for a directory. */
enum store_backend_phase {
    BACKEND_TOOL,     /* A command such as restore: it waits for 10 s. */
    BACKEND_STARTING, /* A node that starts: it waits while Redis answers at all, and may exceed its memory limit. */
    BACKEND_RUNNING,  /* It waits without limit. */
    BACKEND_STOPPING, /* It does not wait. */
};

struct store_backend {
    struct files files;
    struct redis_link link;         /* ctx NULL: the files are in a directory */
    struct redis_witness witness;   /* Its ctx is NULL if there is none. */
    struct store_location location; /* in these files */
    char description[300];          /* for people */
    enum store_backend_phase phase;
};

bool store_backend_is_directory(const struct config *c);
/* Appends a line to error for a REDIS_URL that cannot be used. Touches nothing. */
void store_backend_check(const struct config *c, struct buf *error);
/* token: randomness. What a server's settings do not promise goes into c->warnings. */
enum store_status store_backend_open(struct config *c, uint64_t token, enum store_backend_phase phase,
                                     struct store_backend *out, struct buf *error);
/* While the store's threads run, only the change from BACKEND_RUNNING to BACKEND_STOPPING or BACKEND_TOOL is allowed.
 */
void store_backend_set_phase(struct store_backend *p, enum store_backend_phase phase);
/* For a place in Redis: see redis_files_current_call and redis_link_last_error. */
uint64_t store_backend_current_call(const struct store_backend *p, unsigned lane);
void store_backend_last_error(struct store_backend *p, unsigned lane, char *out, size_t size);
void store_backend_close(struct store_backend *p);

#endif
