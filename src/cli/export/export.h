/* The steps of `synaxis export` (docs/export.md). An export is an import in the other direction: the `source` of its
 * struct import is the cluster, and the `target` is a Redis server or unused. */
#ifndef SYN_CLI_EXPORT_EXPORT_H
#define SYN_CLI_EXPORT_EXPORT_H

#include "cli/import/import.h"

/* Writes the selected keys to an RDB file, and then checks that they have not changed (export_file.c). */
void export_file(struct import *im, const char *path);

/* Returns true if the command line selects a database of the cluster, and makes the next commands run in it. */
static inline bool export_select(struct import *im, uint32_t database)
{
    if (import_stopped(&im->report) || import_target_database(im, database) == NOT_IMPORTED) {
        return false;
    }
    import_select(&im->source, database);
    im->report.database = database;
    return true;
}

#endif
