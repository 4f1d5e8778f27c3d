/* Receives the keys of a backup or an archive, as the bytes of an RDB file. */
#ifndef SYN_UTILS_KEY_SINK_H
#define SYN_UTILS_KEY_SINK_H

#include "utils/buf.h"

struct key_sink {
    /* Returns true if the file should have this key. */
    bool (*selects)(void *arg, uint32_t database, slice_t name);
    /* Takes the file's next bytes. Returns false if it has reported a failure. */
    bool (*write)(void *arg, slice_t bytes);
    /* Receives the name of each topic and held lock, which the file cannot have. `reason` says which it is. */
    void (*omit)(void *arg, uint32_t database, slice_t name, const char *reason);
    void *arg;
    int64_t database; /* the only database that has selected keys, or a negative number for all */
};

#endif
