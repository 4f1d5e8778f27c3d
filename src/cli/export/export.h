/* The steps of `synaxis export` (docs/export.md). An export is an import in the other direction: the `source` of its
 * struct import is the cluster, and the `target` is a Redis server or unused. */
#ifndef SYN_CLI_EXPORT_EXPORT_H
#define SYN_CLI_EXPORT_EXPORT_H

#include "cli/import/import.h"

/* Writes the selected keys to an RDB file, and then checks that they have not changed (export_file.c). */
void export_file(struct import *im, const char *path);

#endif
