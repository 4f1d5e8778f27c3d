/* Predicts, for --check-config, the failures that a start finds only by taking its files, ports and Redis for itself.
 * The probes change nothing, so they can run beside the node. */
#ifndef SYN_IO_STARTUP_START_PROBE_H
#define SYN_IO_STARTUP_START_PROBE_H

#include "utils/buf.h"

struct config;

/* Returns 0, or the exit code that a start would end with, and then appends the reason to `error`. `host` is the
 * numeric address to listen on. A port that is in use only adds a warning to the settings, because the node may hold
 * it. */
int start_probe(struct config *c, const char *host, struct buf *error);

#endif
