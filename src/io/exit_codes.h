/* The exit codes of the server and of the commands that open a data directory (docs/man/synaxis.1). */
#ifndef SYN_IO_EXIT_CODES_H
#define SYN_IO_EXIT_CODES_H

#include "storage/store.h"

enum { EXIT_FAILED = 1, EXIT_USAGE = 2, EXIT_DATA = 65, EXIT_UNAVAILABLE = 69, EXIT_IO = 74 };

/* Returns the exit code for a store status, which is 0 for STORE_OK. */
static inline int store_exit(enum store_status st)
{
    switch (st) {
    case STORE_OK:
        return 0;
    case STORE_CORRUPT:
    case STORE_MISMATCH:
        return EXIT_DATA;
    case STORE_LOCKED:
        return EXIT_UNAVAILABLE;
    default:
        return EXIT_IO;
    }
}

#endif
