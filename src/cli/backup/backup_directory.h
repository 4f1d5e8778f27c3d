/* Names the files of `synaxis backup --dir`, and deletes the old ones.
 *
 * A name has the form synaxis-20261226T033000Z-0123456789abcdef.backup: the start of the backup in UTC, then the
 * cluster's ID. Retention considers only the files of one ID. A cluster that shares the directory, or one that was
 * started empty after a disaster, therefore cannot push out another cluster's backups. */
#ifndef SYN_CLI_BACKUP_BACKUP_DIRECTORY_H
#define SYN_CLI_BACKUP_BACKUP_DIRECTORY_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

/* A directory of dated backups, and the backup that is being added to it. */
struct backup_directory {
    const char *path; /* borrowed */
    char ending[32];  /* the part of this cluster's file names that follows the date */
    char name[64];    /* the name of the new backup */
    char file[4200];  /* the path of the new backup */
    uint32_t deleted; /* the number of backups that backup_directory_prune deleted */
    char why[4400];   /* error message after a failure */
};

/* Creates the directory if it is missing (but not its parents), and chooses an unused name for a new backup.
 * `cluster_id` is 16 hexadecimal digits. Any other value gives a name without an ID. Returns false and sets d->why on
 * failure. */
bool backup_directory_open(struct backup_directory *d, const char *path, slice_t cluster_id);

/* Deletes this cluster's backups except the new one and the newest `keep` - 1 others, and also the partial files of
 * backups that were killed. The new backup must be complete, and `keep` at least 1. Only regular files that have a
 * backup's name and header are counted or deleted. Returns false and sets d->why if a file could not be deleted, or if
 * the cluster has no ID, in which case nothing is deleted. */
bool backup_directory_prune(struct backup_directory *d, uint64_t keep);

#endif
