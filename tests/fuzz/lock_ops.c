/* libFuzzer: the locks' machine where replicas may lie. The first byte chooses: what a lying node has ordered, after
 * which a snapshot must bring an equal machine; or such a snapshot with bytes changed, which restores to something
 * whole or is refused. */
#include "nodes/base_node/routing/request_origin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/lock_manager/lock_authorize.h"
#include "utils/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { OP_MAX = 2048, LIFE = 3, PIECE = 61 };

static struct lock_sm *machine_new(void)
{
    struct lock_sm_options o = {
        .hash_key = 5, .default_ttl_ms = 1000, .dedup_ms = 1000, .dedup_count = 8, .retained_count = 4, .is_bft = true};
    struct lock_sm *sm = lock_sm_new(&o);
    lock_sm_set_version(sm, CLUSTER_VERSION_NEWEST, 0);
    return sm;
}

enum { KEY = 2 }; /* in the third byte of the mask */

/* u16 length, u8 time that passes, u8 who asks, the operation without its request's origin (bytes 5 to 12), which only
 * that node could write; again and again. */
static void apply(struct lock_sm *sm, struct reader *r)
{
    struct lock_out out;
    uint64_t index = 0, now_ms = 1;
    lock_out_init(&out);
    while (reader_left(r) >= 4) {
        uint8_t op[OP_MAX];
        size_t len = reader_u16(r) % OP_MAX;
        now_ms += reader_u8(r) * 10u;
        uint8_t who = reader_u8(r);
        uint64_t origin = origin_make(who % 4, LIFE);
        len = len < reader_left(r) ? len : reader_left(r);
        memcpy(op, r->p, len);
        r->p += len;
        if (len >= 13 && (op[1] & 1)) {
            le64_put(op + 5, origin | (who >> 7));
            if ((op[3] & KEY) &&
                len > 13 + LOCK_KEY_BYTES +
                          LOCK_SIGNATURE_BYTES) { /* the node can also sign with a key that a client told it */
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

/* u16 place, u8 bits; up to four times. */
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
    lock_sm_snapshot_begin(sm, CLUSTER_VERSION_NEWEST);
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
