/* Builds a new store under temporary file names, which become the real names only when the store is complete. `synaxis
 * restore` and `synaxis rescue` use it, so that a node never starts on a partial result. */
#ifndef SYN_IO_OFFLINE_STAGED_STORE_H
#define SYN_IO_OFFLINE_STAGED_STORE_H

#include "io/startup/store_backend.h"
#include "storage/store.h"

struct config;
struct node_options;

/* A store that is being built. */
struct staged_store {
    struct store_backend backend;   /* The directory or Redis namespace; backend.files.ctx is NULL if it is not open. */
    struct files files;             /* The backend's files, with a prefix added to every name. */
    struct store_location location; /* The embedded store on `files`. */
    bool is_scratch;                /* The backend is an overlay, whose files vanish when it is closed. */
    struct store *store;
    struct store_recovery recovered;
};

/* Opens the backend (a directory or Redis) that STATE_STORE selects, and removes files left by an earlier attempt. A
 * directory stays locked until staged_store_finish, so that no node starts on it. Returns STORE_MISMATCH and changes
 * nothing if the backend already holds a node's data. On any failure it appends a message to `error`. */
enum store_status staged_store_create(struct staged_store *p, struct config *c, struct buf *error);
/* Works like staged_store_create, but uses unnamed files in TMPDIR or /var/tmp, which do not outlive the process. */
enum store_status staged_store_create_scratch(struct staged_store *p, struct buf *error);
/* Opens p->store for the node that `o` describes, and fills p->recovered. It may be called again after
 * staged_store_close. On failure it appends a message to `error`. */
enum store_status staged_store_open(struct staged_store *p, const struct config *c, const struct node_options *o,
                                    struct buf *error);
/* Closes p->store and frees p->recovered. The staged files remain. */
void staged_store_close(struct staged_store *p);
/* Closes p->store if it is open, and deletes the staged files. The backend stays open and locked. */
void staged_store_clear(struct staged_store *p);
/* If `ok` is true, gives the staged files their real names, so that a node can start on them. Otherwise it deletes
 * them. In both cases it closes the store and the backend. Returns STORE_FAILED with a message in `error` if renaming
 * fails. */
enum store_status staged_store_finish(struct staged_store *p, bool ok, struct buf *error);

#endif
