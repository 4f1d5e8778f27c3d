/* Collects the flushes and deleted topics in an archive, for `synaxis inspect` and `synaxis restore`. */
#ifndef SYN_IO_OFFLINE_DELETION_LIST_H
#define SYN_IO_OFFLINE_DELETION_LIST_H

#include "communication/archive_codec.h"
#include "nodes/base_node/recovery/deletion_notes.h"

struct deletion {
    enum deletion_kind kind;
    uint32_t database;
    struct buf topic;
    uint64_t before_ms, after_ms; /* the marks around it; before_ms is 0 if that one cannot be restored */
    uint64_t groups[ARCHIVE_GROUPS_MAX / 64];
};

struct deletion_list {
    struct deletion *items; /* oldest first */
    uint32_t count, capacity;
    uint64_t omitted; /* the number of older deletions that were dropped to bound the list */
};

extern const char *const DELETION_COMMANDS[DELETION_KINDS];

/* Adds the deletions in the notes of a run that lies between the marks of the two times. */
void deletion_list_add(struct deletion_list *list, const struct archive_run *run, uint64_t before_ms,
                       uint64_t after_ms);
/* Appends a line for each of the newest deletions, which a restore has replayed. */
void deletion_list_report(const struct deletion_list *list, struct buf *out);
/* Frees the list, and leaves it empty. */
void deletion_list_clear(struct deletion_list *list);

#endif
