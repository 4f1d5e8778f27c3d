/* What the command line has done with data directories. The rooms that open them are not below this one: src/main.c
 * hands their functions over. */
#ifndef SYN_CLI_CLI_OFFLINE_H
#define SYN_CLI_CLI_OFFLINE_H

#include "utils/buf.h"

#include <stdbool.h>

/* Each returns an exit code; error gets one line when that is not 0 and reply is empty. */
struct cli_offline {
    int (*inspect)(const char *dir, struct buf *reply,
                   struct buf *error); /* reply: a RESP map, as long as anything can be read */
    /* told: what is to be shown, also when it fails. settings: n flags of the server. */
    int (*restore)(const char *file, int n, char *const *settings, struct buf *report, struct buf *error);
    int (*rescue)(const char *old, int n, char *const *settings, bool execute, struct buf *report,
                  struct buf *error); /* go: false: only tells */
};

#endif
