/* Implements deletion_notes.h. A note is a u64 index, a u8 kind, a u8 database and a length-prefixed name. */
#include "nodes/base_node/recovery/deletion_notes.h"

#include "nodes/base_node/groups.h"

static void put_note(struct buf *out, const struct deletion_note *note)
{
    buf_put_u64(out, note->index);
    buf_put_u8(out, (uint8_t)note->kind);
    buf_put_u8(out, (uint8_t)note->database);
    buf_put_bytes(out, note->topic);
}

bool deletion_notes_get(struct reader *r, struct deletion_note *note)
{
    note->index = reader_u64(r);
    uint8_t kind = reader_u8(r);
    note->kind = kind < DELETION_KINDS ? (enum deletion_kind)kind : DELETION_UNKNOWN;
    note->database = reader_u8(r);
    note->topic = reader_bytes(r);
    return r->ok;
}

void deletion_notes_add(struct node_group *g, enum deletion_kind kind, uint32_t database, slice_t topic)
{
    struct deletion_notes *notes = &g->deletions;
    struct deletion_note note = {g->applied + 1, kind, database, topic};
    put_note(&notes->encoded, &note);
    if (notes->encoded.len > DELETION_NOTES_BYTES) {
        struct reader r = reader_of(buf_slice(&notes->encoded));
        while (reader_left(&r) > DELETION_NOTES_BYTES / 2 && deletion_notes_get(&r, &note)) {
            notes->unknown_until = note.index;
        }
        notes->encoded.len = reader_left(&r);
        memmove(notes->encoded.ptr, r.p, notes->encoded.len);
    }
}

void deletion_notes_put(const struct node_group *g, uint64_t first, uint64_t last, struct buf *out)
{
    struct deletion_note note = {.index = first, .kind = DELETION_UNKNOWN};
    if (first <= last && first <= g->deletions.unknown_until) {
        put_note(out, &note);
    }
    for (struct reader r = reader_of(buf_slice(&g->deletions.encoded)); deletion_notes_get(&r, &note);) {
        if (note.index >= first && note.index <= last) {
            put_note(out, &note);
        }
    }
}
