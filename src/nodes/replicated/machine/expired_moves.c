/* Implements expired_moves.h. Handovers expire only when a node or a client fails, so a search of the list suffices. */
#include "nodes/replicated/machine/expired_moves.h"

enum { ID_BYTES = 2 * sizeof(uint64_t), BYTES_MAX = EXPIRED_MOVES_MAX * ID_BYTES };

void expired_moves_add(struct expired_moves *moves, struct request_id id)
{
    if (moves->ids.len == BYTES_MAX) {
        buf_consume(&moves->ids, ID_BYTES);
    }
    request_id_put(&moves->ids, id);
}

bool expired_moves_contain(const struct expired_moves *moves, struct request_id id)
{
    for (size_t at = 0; at < moves->ids.len; at += ID_BYTES) {
        if (le64_get(moves->ids.ptr + at + sizeof(uint64_t)) == id.seq && le64_get(moves->ids.ptr + at) == id.origin) {
            return true;
        }
    }
    return false;
}

bool expired_moves_restore(struct expired_moves *moves, slice_t body)
{
    if (moves->ids.len > 0 || body.len == 0 || body.len > BYTES_MAX || body.len % ID_BYTES != 0) {
        return false;
    }
    buf_append_slice(&moves->ids, body);
    return true;
}

uint64_t expired_moves_hash(const struct expired_moves *moves)
{
    return moves->ids.len > 0 ? hash_bytes(0, buf_slice(&moves->ids)) : 0;
}
