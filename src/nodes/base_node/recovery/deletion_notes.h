/* Notes on the entries that flushed a database or deleted a topic, which `synaxis inspect` lists from an archive.
 *
 * An entry does not show what its script did, so each replica takes notes while it applies entries. They are not
 * replicated state. The archive stores them with the entries. */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_DELETION_NOTES_H
#define SYN_NODES_BASE_NODE_RECOVERY_DELETION_NOTES_H

#include "utils/buf.h"

struct node_group;
struct reader;

/* The numbers are stored in archives. */
enum deletion_kind {
    DELETION_UNKNOWN = 0, /* The replica had no notes for some of the entries. */
    DELETION_FLUSHALL = 1,
    DELETION_FLUSHDB = 2,
    DELETION_TOPIC = 3,
    DELETION_KINDS
};

struct deletion_note {
    uint64_t index;
    enum deletion_kind kind;
    uint32_t database;
    slice_t topic; /* the name without the database's prefix */
};

/* A replica keeps at most so many bytes of notes, and forgets the oldest. */
enum { DELETION_NOTES_BYTES = 64 * 1024 };

struct deletion_notes {
    struct buf encoded;     /* in log order */
    uint64_t unknown_until; /* The notes for the entries up to this index may be missing. */
};

/* Takes a note on the entry that the group is applying. */
void deletion_notes_add(struct node_group *g, enum deletion_kind kind, uint32_t database, slice_t topic);
/* Appends the notes on the applied entries from `first` to `last`, which is usually nothing. */
void deletion_notes_put(const struct node_group *g, uint64_t first, uint64_t last, struct buf *out);
/* Decodes the next of those notes. Returns false at the end, or if the note is malformed. */
bool deletion_notes_get(struct reader *r, struct deletion_note *note);

#endif
