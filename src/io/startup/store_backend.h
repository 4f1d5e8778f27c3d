/* Opens the backend that STATE_STORE selects for this node's files: the directory DATA_DIR, or a namespace in a Redis
 * server. */
#ifndef SYN_IO_STARTUP_STORE_BACKEND_H
#define SYN_IO_STARTUP_STORE_BACKEND_H

#include "storage/files.h"
#include "storage/redis/redis_files.h"
#include "storage/store.h"
#include "utils/config.h"

/* The phase of the process that uses the backend. It decides how long a call is retried while Redis is unavailable, and
 * makes no difference for a directory. */
enum store_backend_phase {
    BACKEND_TOOL, /* A command such as `synaxis restore` retries for 10 s. */
    /* A starting node retries as long as Redis sends replies, such as LOADING. Its writes may exceed Redis' memory
     * limit. */
    BACKEND_STARTING,
    BACKEND_RUNNING,  /* A running node retries without limit. */
    BACKEND_STOPPING, /* A stopping node does not retry. */
};

/* An open backend. It contains pointers to its own fields, so it must not be moved. */
struct store_backend {
    struct files files;
    struct redis_link link; /* Its ctx is NULL if the files are in a directory. */
    /* A local record of the writes that Redis has acknowledged. Its ctx is NULL if there is none. */
    struct redis_witness witness;
    struct store_location location; /* The embedded store on `files`. */
    char description[300];          /* The directory or Redis address, for messages. */
    enum store_backend_phase phase;
};

/* Returns true unless STATE_STORE is redis. */
bool store_backend_is_directory(const struct config *c);
/* Appends a line to `error` if the backend is Redis and REDIS_URL is malformed. It does no I/O. */
void store_backend_check(const struct config *c, struct buf *error);
/* Prepares a backend whose `files` the caller opens and closes itself. */
void store_backend_init(struct store_backend *out, enum store_backend_phase phase);
/* Opens the backend. `token` is a random number that distinguishes this process from others in Redis. Warnings about
 * Redis' durability settings are appended to c->warnings. On failure it appends a message to `error`, and nothing needs
 * to be closed. */
enum store_status store_backend_open(struct config *c, uint64_t token, enum store_backend_phase phase,
                                     struct store_backend *out, struct buf *error);
/* Changes the phase. While the store's threads run, only the change from BACKEND_RUNNING to BACKEND_STOPPING or
 * BACKEND_TOOL is allowed. */
void store_backend_set_phase(struct store_backend *p, enum store_backend_phase phase);
/* Returns a number that identifies the call in progress on a lane (one of the connections to Redis), or 0 if the lane
 * is idle. The backend must be Redis. Any thread may call this. */
uint64_t store_backend_current_call(const struct store_backend *p, unsigned lane);
/* Writes to `out` why the lane's last attempt failed. The backend must be Redis. Any thread may call this. */
void store_backend_last_error(struct store_backend *p, unsigned lane, char *out, size_t size);
/* Closes the backend. The store on it must be closed first. */
void store_backend_close(struct store_backend *p);

#endif
