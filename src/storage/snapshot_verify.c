/* Verifies snapshots and the files of queue messages that they refer to (snapshot_verify.h). It does not verify the
 * log, because opening the store already reads all of it. */
#include "storage/snapshot_verify.h"

#include <inttypes.h>

/* A snapshot's header has the number of its backlog files at offset COUNT_AT, and is followed by a pair of u64 for each
 * file: its number and its length (docs/internals/disk.md, "A snapshot on its way to a peer"). */
enum { PIECE_BYTES = 1024 * 1024, HEADER_BYTES = 40, COUNT_AT = 32, PAIR_BYTES = 16 };

static bool ignore_piece(void *arg, slice_t piece)
{
    (void)arg, (void)piece;
    return true;
}

static void verify_file(struct store *s, uint32_t group, uint64_t file, uint64_t bytes,
                        bool (*check)(struct backlog_check *c, slice_t bytes, bool end), struct buf *damage)
{
    struct backlog_check c = {0};
    struct buf piece = {0};
    for (uint64_t at = 0; at < bytes;) {
        uint32_t n = bytes - at < PIECE_BYTES ? (uint32_t)(bytes - at) : PIECE_BYTES;
        buf_clear(&piece);
        if (store_backlog_read(s, group, file, at, n, &piece) != STORE_OK) {
            buf_printf(damage, "%s: its messages are lost on this node; the other nodes have them\n",
                       store_error(s, STORE_UPKEEP));
            break;
        }
        at += n;
        if (check != NULL && !check(&c, buf_slice(&piece), at == bytes)) {
            buf_printf(damage,
                       "back-%08" PRIx32 "-%016" PRIx64 ", before offset %" PRIu64
                       ": a checksum is wrong: messages are lost on this node; the other nodes have them\n",
                       group, file, at);
            break;
        }
    }
    buf_fini(&piece);
}

bool store_verify_snapshot(struct store *s, uint32_t group, uint64_t index,
                           bool (*check)(struct backlog_check *c, slice_t bytes, bool end), struct buf *damage)
{
    struct buf head = {0};
    bool last = false;
    enum store_status st = store_snapshot_load(s, group, index, ignore_piece, NULL);
    if (st != STORE_OK) {
        buf_printf(damage,
                   "group %" PRIu32 ": %s: its state is lost on this node; move the data directory away and start the "
                   "node with an empty one, so that it copies the data from the other nodes\n",
                   group, store_error(s, STORE_UPKEEP));
        return false;
    }
    st = store_snapshot_read_raw(s, group, index, 0, HEADER_BYTES, &head, &last);
    uint32_t files = st == STORE_OK && head.len >= HEADER_BYTES ? le32_get(head.ptr + COUNT_AT) : 0;
    buf_clear(&head);
    if (files > 0) {
        st = store_snapshot_read_raw(s, group, index, HEADER_BYTES, files * PAIR_BYTES, &head, &last);
    }
    for (size_t at = 0; st == STORE_OK && at + PAIR_BYTES <= head.len; at += PAIR_BYTES) {
        verify_file(s, group, le64_get(head.ptr + at), le64_get(head.ptr + at + 8), check, damage);
    }
    buf_fini(&head);
    return true;
}
