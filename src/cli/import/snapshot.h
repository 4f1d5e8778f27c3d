/* RDB files as the source of an import: the user's own, or the one with which replication begins. */
#ifndef SYN_CLI_IMPORT_SNAPSHOT_H
#define SYN_CLI_IMPORT_SNAPSHOT_H

#include "cli/import/files.h"
#include "cli/import/import.h"

struct snapshot {
    struct import *im;
    struct input_files files;
    bool has_commands;          /* append-only files have commands to replay after the snapshot */
    bool is_written[DATABASES]; /* Those commands use this database of the target. */
    /* How many keys go to each database of the target before --match is applied, and how many of them are unexpired. */
    uint64_t keys[DATABASES], live_keys[DATABASES];
    /* The database in which the replication stream continues. A source that is itself a replica sends no SELECT. */
    uint64_t stream_database;
    /* The sorted hashes of the selected keys. They are not collected for a replay. */
    uint64_t *hashes;
    uint32_t n_hashes, cap_hashes;
};

/* Sets file->is_append_only if the file's snapshot says so, and for any such file sets where its commands begin.
 * Returns true if the file is the base of an append-only directory. */
bool snapshot_find_commands(struct snapshot *s, struct input_file *file);
/* Reads the snapshots of all files, and reports what cannot be copied. If one is damaged, or if two have the same key,
 * it stops the import and returns false. */
bool snapshot_check(struct snapshot *s);
/* Closes the files, and frees what snapshot_check() has allocated. */
void snapshot_fini(struct snapshot *s);

/* Passes the selected keys that go to a database of the target to `handler`, with their values. */
void snapshot_scan(struct snapshot *s, uint32_t database, import_page_handler handler, void *arg);
/* Returns true if a file has a selected key of this name for a database of the target. */
bool snapshot_has(const struct snapshot *s, uint32_t database, slice_t name);

#endif
