/* A libFuzzer target for the lock state machine under PBFT. It applies operations that a Byzantine node could get
 * committed, and takes a snapshot. The first input byte selects the check: either the snapshot must restore to an equal
 * state, or it is corrupted first and must then restore safely or be rejected. */
#include "nodes/state_machine/request_origin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/lock_manager/machine/lock_authorize.h"
#include "utils/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { OP_MAX = 2048, INCARNATION = 3, PIECE = 61 };

static struct lock_sm *machine_new(void)
{
    struct lock_sm_options o = {
        .hash_key = 5, .default_ttl_ms = 1000, .dedup_ms = 1000, .dedup_count = 8, .retained_count = 4, .is_bft = true};
    struct lock_sm *sm = lock_sm_new(&o);
    lock_sm_set_version(sm, CLUSTER_VERSION_NEWEST, 0);
    return sm;
}

enum { KEY = 2 }; /* The bit for a lock key, in the third byte of an operation's field mask. */

/* Applies each operation in the input that passes authorisation. A record consists of a u16 length, a u8 time step, a
 * u8 that selects the proposing node, and the operation. The request's origin (bytes 5 to 12) is overwritten with that
 * node's, because authorisation would reject any other. */
static void apply(struct lock_sm *sm, struct reader *r)
{
    struct lock_out out = {0};
    uint64_t index = 0, now_ms = 1;
    while (reader_left(r) >= 4) {
        uint8_t op[OP_MAX];
        size_t len = reader_u16(r) % OP_MAX;
        now_ms += reader_u8(r) * 10u;
        uint8_t proposer = reader_u8(r);
        uint64_t origin = origin_make(proposer % 4, INCARNATION);
        len = len < reader_left(r) ? len : reader_left(r);
        memcpy(op, r->p, len);
        r->p += len;
        if (len >= 13 && (op[1] & 1)) {
            le64_put(op + 5, origin | (proposer >> 7));
            /* A node can also sign with a secret that one of its clients gave it. */
            if ((op[3] & KEY) && len > 13 + LOCK_KEY_BYTES + LOCK_SIGNATURE_BYTES) {
                lock_op_sign(op, len, SLICE_LIT("secret"));
            }
        }
        if (locks_authorize(slice_of(op, len), origin, CLUSTER_VERSION_NEWEST)) {
            lock_out_clear(&out);
            lock_sm_apply(sm, ++index, 1, now_ms, slice_of(op, len), &out);
            lock_sm_check(sm);
        }
    }
    lock_out_fini(&out);
}

static bool restore(struct lock_sm *sm, slice_t from)
{
    bool ok = true;
    for (size_t at = 0; ok && at < from.len; at += PIECE) {
        ok = lock_sm_restore_piece(sm, slice_of(from.ptr + at, from.len - at < PIECE ? from.len - at : PIECE));
    }
    return ok && lock_sm_restore_end(sm);
}

/* Corrupts up to four bytes of `b`. The input gives a count, and then a u16 offset and a u8 XOR mask for each. */
static void change(struct buf *b, struct reader *r)
{
    for (uint32_t n = reader_u8(r) % 4 + 1; n > 0 && reader_left(r) >= 3; n--) {
        size_t at = reader_u16(r) % b->len;
        b->ptr[at] ^= reader_u8(r);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(slice_of(data, size));
    bool changed = reader_u8(&r) % 2 != 0;
    struct reader changes = r;
    if (changed) {
        reader_take(&r, reader_left(&r) < 13 ? reader_left(&r) : 13);
    }
    struct lock_sm *sm = machine_new(), *again = machine_new();
    struct buf snapshot = {0};
    apply(sm, &r);
    lock_sm_snapshot_begin(sm);
    while (!lock_sm_snapshot_step(sm, 64, &snapshot)) {
    }
    if (changed) {
        change(&snapshot, &changes);
    }
    bool ok = restore(again, buf_slice(&snapshot));
    syn_assert(changed || (ok && lock_sm_state_hash(again) == lock_sm_state_hash(sm)));
    lock_sm_free(sm);
    lock_sm_free(again);
    buf_fini(&snapshot);
    return 0;
}
