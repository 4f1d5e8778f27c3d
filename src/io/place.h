/* Where this node keeps its state, as STATE_STORE says: files in DATA_DIR, or the same files in a Redis server. */
#ifndef SYN_IO_PLACE_H
#define SYN_IO_PLACE_H

#include "storage/files.h"
#include "storage/redis/redis_files.h"
#include "storage/store.h"
#include "utils/config.h"

/* Who uses the place. This decides how long a call waits for Redis. It makes no difference for a directory. */
enum place_phase {
    PLACE_TOOL,     /* A command such as restore: it waits for 10 s. */
    PLACE_STARTING, /* A node that starts: it waits while Redis answers at all, and may exceed its memory limit. */
    PLACE_RUNNING,  /* It waits without limit. */
    PLACE_STOPPING, /* It does not wait. */
};

struct place {
    struct files files;
    struct redis_link link;       /* ctx NULL: the files are in a directory */
    struct redis_witness witness; /* Its ctx is NULL if there is none. */
    struct store_place store;     /* in these files */
    char text[300];               /* for people */
    enum place_phase phase;
};

bool place_is_directory(const struct config *c);
/* Appends a line to error for a REDIS_URL that cannot be used. Touches nothing. */
void place_check(const struct config *c, struct buf *error);
/* token: randomness. What a server's settings do not promise goes into c->warnings. */
enum store_status place_open(struct config *c, uint64_t token, enum place_phase phase, struct place *out,
                             struct buf *error);
/* While the store's threads run, only the change from PLACE_RUNNING to PLACE_STOPPING or PLACE_TOOL is allowed. */
void place_set_phase(struct place *p, enum place_phase phase);
/* For a place in Redis: see redis_files_current_call and redis_link_trouble. */
uint64_t place_current_call(const struct place *p, unsigned lane);
void place_trouble(struct place *p, unsigned lane, char *out, size_t size);
void place_close(struct place *p);

#endif
