/* Tests the message authentication codes (MACs) of peer frames. They must match the construction of RFC 8439, and must
 * not be valid for another frame, position, direction, link or secret. */
#include "../utils/test.h"

#include "communication/frame_mac.h"
#include "utils/buf.h"

static const char SECRET[] = "a secret of all nodes";

static void init_both_ends(struct frame_mac *out, struct frame_mac *in)
{
    frame_mac_init(out, slice_str(SECRET), 1, 2, 10, 20);
    frame_mac_init(in, slice_str(SECRET), 1, 2, 10, 20);
}

static struct buf frame(struct frame_mac *c, const char *text)
{
    struct buf b = {0};
    uint8_t mac[FRAME_MAC_BYTES];
    buf_append_str(&b, text);
    frame_mac_compute(c, buf_slice(&b), mac);
    buf_append(&b, mac, sizeof mac);
    return b;
}

static bool verifies(struct frame_mac *c, const struct buf *f, const char *text)
{
    slice_t body = buf_slice(f);
    return frame_mac_verify(c, &body) && slice_eq(body, slice_str(text));
}

/* The expected MACs were computed as docs/internals/wire.md describes, with Python's hmac and an independent ChaCha20
 * and Poly1305 (pyca/cryptography). */
static void the_mac_is_the_documented_one(void **state)
{
    (void)state;
    static const uint8_t want[2][FRAME_MAC_BYTES] = {
        {0xae, 0x06, 0x98, 0x74, 0x2c, 0x3a, 0x5b, 0xf0, 0x39, 0x9f, 0x0c, 0x1f, 0x19, 0x57, 0x43, 0x1a},
        {0x6b, 0xae, 0x66, 0xda, 0xbb, 0x73, 0x14, 0x2e, 0x77, 0x17, 0x69, 0xa1, 0x5d, 0xd9, 0xff, 0xc6}};
    struct frame_mac out, in;
    init_both_ends(&out, &in);
    for (int i = 0; i < 2; i++) {
        uint8_t mac[FRAME_MAC_BYTES];
        frame_mac_compute(&out, SLICE_LIT("a frame"), mac);
        assert_memory_equal(mac, want[i], sizeof mac);
    }
}

static void frames_come_once_and_in_their_order(void **state)
{
    (void)state;
    struct frame_mac out, in;
    init_both_ends(&out, &in);
    struct buf a = frame(&out, "one"), b = frame(&out, "two"), c = frame(&out, "");
    struct frame_mac early = in;
    assert_false(verifies(&early, &b, "two"));
    assert_true(verifies(&in, &a, "one"));
    struct frame_mac again = in;
    assert_false(verifies(&again, &a, "one"));
    assert_true(verifies(&in, &b, "two"));
    assert_true(verifies(&in, &c, ""));
    buf_fini(&a);
    buf_fini(&b);
    buf_fini(&c);
}

static void every_bit_counts(void **state)
{
    (void)state;
    struct frame_mac out, in;
    init_both_ends(&out, &in);
    struct buf f = frame(&out, "a frame of some length, more than a block of the cipher and less than two of them");
    for (size_t bit = 0; bit < 8 * f.len; bit++) {
        struct frame_mac c = in;
        slice_t body = buf_slice(&f);
        f.ptr[bit / 8] ^= (uint8_t)(1 << bit % 8);
        assert_false(frame_mac_verify(&c, &body));
        f.ptr[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
    for (size_t n = 0; n < f.len; n++) {
        struct frame_mac c = in;
        slice_t body = slice_of(f.ptr, n);
        assert_false(frame_mac_verify(&c, &body));
    }
    buf_fini(&f);
}

static void another_link_has_other_macs(void **state)
{
    (void)state;
    struct frame_mac out, in;
    init_both_ends(&out, &in);
    struct buf f = frame(&out, "one");
    static const struct {
        const char *secret;
        uint32_t from, to;
        uint64_t nonce_from, nonce_to;
    } others[] = {{"another secret of all", 1, 2, 10, 20},
                  {SECRET, 2, 1, 20, 10},
                  {SECRET, 1, 3, 10, 20},
                  {SECRET, 3, 2, 10, 20},
                  {SECRET, 1, 2, 11, 20},
                  {SECRET, 1, 2, 10, 21}};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        frame_mac_init(&in, slice_str(others[i].secret), others[i].from, others[i].to, others[i].nonce_from,
                       others[i].nonce_to);
        assert_false(verifies(&in, &f, "one"));
    }
    buf_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_mac_is_the_documented_one),
        cmocka_unit_test(frames_come_once_and_in_their_order),
        cmocka_unit_test(every_bit_counts),
        cmocka_unit_test(another_link_has_other_macs),
    };
    return cmocka_run_group_tests_name("frame_mac", tests, NULL, NULL);
}
