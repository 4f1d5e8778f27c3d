/* A libFuzzer target that feeds arbitrary messages to one PBFT replica, as if more than f of its peers were Byzantine.
 * Every signature whose first byte is not 0 is accepted, and digests collide easily. The replica may halt or execute
 * nonsense, but must not fail an assertion.
 *
 * The input is a sequence of records: u8 type, u8 sender, u16 length and the message. Type 0 advances the time, and
 * has the bits of enum local_event in place of a sender. An input of odd size enables lazy verification. */
#include "consensus/pbft/pbft.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SELF = 1, N = 4, TICK_MS = 40 };
enum local_event { LOCAL_PROPOSE = 1 };

static void weak_hash(void *ctx, slice_t bytes, struct pbft_digest *out)
{
    uint8_t sum = 0;
    (void)ctx;
    for (size_t i = 0; i < bytes.len; i++) {
        sum = (uint8_t)(sum * 3 + bytes.ptr[i]);
    }
    memset(out, 0, sizeof *out);
    out->b[0] = (uint8_t)(1 + sum % 16);
}

static void weak_sign(void *ctx, slice_t bytes, struct pbft_sig *out)
{
    (void)ctx, (void)bytes;
    memset(out, 1, sizeof *out);
}

static bool weak_verify(void *ctx, uint32_t replica, slice_t bytes, const struct pbft_sig *sig)
{
    (void)ctx, (void)replica, (void)bytes;
    return sig->b[0] != 0;
}

static void install(struct pbft *r, const struct pbft_install *in)
{
    if (in->kind == PBFT_INSTALL_MANIFEST) {
        uint32_t n = (uint32_t)(in->bytes.len / PBFT_DIGEST_BYTES);
        uint8_t *want = malloc(n + 1);
        syn_assert(want != NULL);
        memset(want, 1, n + 1);
        pbft_request_parts(r, want, n);
        free(want);
    } else if (in->kind == PBFT_INSTALL_DONE) {
        pbft_installed(r, in->seq % 8 != 0);
    }
}

static void turn(struct pbft *r)
{
    struct pbft_write w;
    struct pbft_out m;
    struct pbft_applied a;
    struct pbft_install in;
    uint32_t to, part;
    uint64_t seq;
    pbft_turn(r);
    while (pbft_take_write(r, &w)) {
        pbft_written(r, w.no);
    }
    while (pbft_take_committed(r, &a)) {
        if (a.kind == PBFT_TAKE_CHECKPOINT) {
            struct pbft_digest one = {{(uint8_t)a.index}};
            pbft_checkpoint(r, a.seq, slice_of(one.b, sizeof one.b));
        }
    }
    while (pbft_take_install(r, &in)) {
        install(r, &in);
    }
    while (pbft_wants_part(r, &to, &seq, &part)) {
        pbft_part(r, to, seq, part, SLICE_LIT("part"));
    }
    while (pbft_take_msg(r, &m)) {
        syn_assert(pbft_msg_invalid(m.type, m.bytes) == NULL && m.to < N && m.to != SELF);
    }
    pbft_check(r);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct pbft_options o = {.n = N,
                             .self = SELF,
                             .epoch = 1,
                             .interval = 2,
                             .slack_ms = 1000,
                             .request_ms = 100,
                             .view_ms = 200,
                             .resend_ms = 20,
                             .batch_bytes_max = 1000,
                             .queue_bytes_max = 10000,
                             .crypto = {.hash = weak_hash, .sign = weak_sign, .verify = weak_verify}};
    struct pbft *r = pbft_new(&o, SLICE_NONE, false, 1, 1000);
    r->lazy_verification = size % 2 == 1;
    struct reader in = reader_of(slice_of(data, size));
    uint64_t now = 1, number;
    while (in.ok && reader_left(&in) > 0) {
        uint8_t type = reader_u8(&in), from = reader_u8(&in);
        slice_t bytes = reader_take(&in, reader_u16(&in));
        now += type == 0 ? TICK_MS : 0;
        pbft_clock(r, now, 999 + now);
        if (type != 0) {
            pbft_step(r, from, type, bytes);
        } else if ((from & LOCAL_PROPOSE) != 0) {
            pbft_propose(r, bytes, &number);
        }
        turn(r);
    }
    pbft_free(r);
    return 0;
}
