/* Tests the authentication of peer links and of the frames on them. The test plays the peer: it connects, authenticates
 * as a node does, and then sends what no correct node would. */
#include "one_node.h"

#include "communication/peer_auth.h"
#include "communication/peer_codec.h"
#include "nodes/node_state.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

/* NEW and OLD are nonces: a peer with keys or a secret sends an even one, except in release 0.3.0. SELF and
 * PEER are node IDs. */
enum { NEW = 4, OLD = 5, SELF = 1, PEER = 2 };
static const char SECRET[] = "a secret of all nodes";

static struct one_node o;
static struct peer_keys ours, theirs, foreign;
static struct frame_mac in, out;     /* The peer's MAC state for each direction. */
static struct peer_hello node_hello; /* The HELLO that the node sent. */
static uint8_t node_proof[PEER_MAC_BYTES + PEER_SIGNED_BYTES];

static void make_keys(struct peer_keys *k, uint8_t of, uint8_t public_key[PEER_KEY_BYTES])
{
    uint8_t seed[PEER_KEY_BYTES] = {of};
    peer_key_pair(seed, public_key, k->secret);
}

static int begin(void **state)
{
    (void)state;
    uint8_t unknown[PEER_KEY_BYTES];
    one_start(&o, 3);
    ours = theirs = foreign =
        (struct peer_keys){.n = 2, .of = {{.node = SELF, .key.n = 1}, {.node = PEER, .key.n = 1}}};
    make_keys(&ours, SELF, theirs.of[0].key.keys[0]);
    make_keys(&theirs, PEER, ours.of[1].key.keys[0]);
    make_keys(&foreign, 9, unknown);
    in = out = (struct frame_mac){0};
    return 0;
}

static int end(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static uint64_t refused(enum refused_reason why)
{
    return metrics_get_at(&o.node->metrics, METRIC_REFUSED_TOTAL, why);
}

static struct peer_msg hello(uint64_t nonce)
{
    return (struct peer_msg){.kind = PEER_HELLO,
                             .u.hello = {.version = 1,
                                         .node = PEER,
                                         .to = SELF,
                                         .uuid = 77,
                                         .incarnation = 1,
                                         .name = SLICE_LIT("n2"),
                                         .client_host = SLICE_LIT("n2"),
                                         .resp_port = 1,
                                         .http_port = 2,
                                         .nonce = nonce}};
}

/* Returns the body of the frame at offset *at of the node's output, and advances *at. Returns an empty slice at the
 * end. */
static slice_t sent(size_t *at)
{
    slice_t body = SLICE_NONE;
    size_t used = 0;
    const char *why;
    if (frame_split(slice_of(o.to_peer.ptr + *at, o.to_peer.len - *at), LIMIT_FRAME_BYTES, &body, &used, &why) !=
        FRAME_OK) {
        return SLICE_NONE;
    }
    *at += used;
    return body;
}

/* Opens a link, sends the peer's first HELLO, and saves the node's HELLO. */
static void greet(uint64_t nonce)
{
    struct peer_msg m = hello(nonce);
    struct frame_reader r;
    size_t at = 0;
    buf_clear(&o.to_peer);
    one_peer_opens(&o);
    one_peer_says(&o, &m);
    frame_read(&r, sent(&at));
    assert_true(frame_next(&r, &m) && m.kind == PEER_HELLO && at == o.to_peer.len);
    node_hello = m.u.hello;
    memcpy(node_proof, node_hello.mac.ptr, node_hello.mac.len);
    node_hello.mac.ptr = node_proof;
    buf_clear(&o.to_peer);
}

/* Sends the peer's second HELLO, authenticated with `secret` and `keys`, either of which may be NULL. If `more` is not
 * NULL, that message follows in the same frame. The peer's version report follows in a frame of its own. */
static void prove(uint64_t nonce, const char *secret, const struct peer_keys *keys, const struct peer_msg *more)
{
    uint8_t proof[PEER_MAC_BYTES + PEER_SIGNED_BYTES], exchange[PEER_EXCHANGE_BYTES] = {1, 2, 3},
                                                       shared[PEER_EXCHANGE_BYTES];
    struct peer_msg m = hello(nonce);
    slice_t with = secret != NULL ? slice_str(secret) : SLICE_NONE;
    size_t len = 0;
    if (secret != NULL) {
        peer_mac(with, &m.u.hello, node_hello.nonce, proof);
        len = PEER_MAC_BYTES;
    }
    if (keys != NULL) {
        peer_sign(keys, &m.u.hello, node_hello.nonce, exchange, proof + len);
        len += PEER_SIGNED_BYTES;
        if (peer_signed_by(&theirs.of[0].key, &node_hello, nonce, exchange, shared) != NULL) {
            with = slice_of(shared, sizeof shared);
        }
    }
    m.u.hello.mac = slice_of(proof, len);
    frame_mac_init(&out, with, PEER, SELF, nonce, node_hello.nonce);
    frame_mac_init(&in, with, SELF, PEER, node_hello.nonce, nonce);
    struct buf frame = {0};
    struct frame_builder f;
    frame_begin(&f, &frame);
    frame_add(&f, &m);
    if (more != NULL) {
        frame_add(&f, more);
    }
    frame_end(&f);
    one_peer_frame(&o, slice_of(frame.ptr + PEER_FRAME_HEADER_BYTES, frame.len - PEER_FRAME_HEADER_BYTES));
    buf_clear(&frame);
    m = one_peer_report(&o, CLUSTER_VERSION_NEWEST, CLUSTER_VERSION_NEWEST);
    frame_begin(&f, &frame);
    f.codes = &out;
    frame_add(&f, &m);
    frame_end(&f);
    one_peer_frame(&o, slice_of(frame.ptr + PEER_FRAME_HEADER_BYTES, frame.len - PEER_FRAME_HEADER_BYTES));
    buf_fini(&frame);
    one_run(&o, 1);
}

static bool linked(void)
{
    return peer_linked(node_peer_of(o.node, PEER));
}

static const struct peer_msg SAMPLE_MESSAGE = {.kind = PEER_BLOCKS, .u.blocks.durable = 5};

/* Returns a frame body that contains SAMPLE_MESSAGE and the peer's next MAC. The caller frees it. */
static struct buf frame_with_mac(void)
{
    struct buf frame = {0};
    struct frame_builder f;
    frame_begin(&f, &frame);
    f.codes = &out;
    frame_add(&f, &SAMPLE_MESSAGE);
    frame_end(&f);
    buf_consume(&frame, PEER_FRAME_HEADER_BYTES);
    return frame;
}

/* Checks that the node has sent frames since its HELLO, and that each has a valid MAC. */
static void assert_sent_frames_have_macs(void)
{
    size_t at = 0;
    for (slice_t body; (body = sent(&at)).len > 0;) {
        assert_true(frame_mac_verify(&in, &body));
        assert_null(frame_check(body, NULL));
    }
    assert_true(at > 0 && at == o.to_peer.len);
}

static void use_secret(void)
{
    snprintf(o.node->opt.peer_secret, sizeof o.node->opt.peer_secret, "%s", SECRET);
}

static void frames_have_macs_once_a_secret_is_proven(void **state)
{
    (void)state;
    use_secret();
    greet(NEW);
    assert_true(node_hello.nonce % 2 == 0 && peer_mac_valid(slice_str(SECRET), &node_hello, NEW));
    prove(NEW, SECRET, NULL, NULL);
    assert_true(linked());
    assert_sent_frames_have_macs();
    struct buf a = frame_with_mac(), b = frame_with_mac();
    one_peer_frame(&o, buf_slice(&a));
    one_peer_frame(&o, buf_slice(&b));
    assert_true(linked() && refused(REFUSED_PEER_MAC) == 0);
    one_peer_frame(&o, buf_slice(&b));
    assert_true(!linked() && refused(REFUSED_PEER_MAC) == 1);
    buf_fini(&a);
    buf_fini(&b);
}

static void a_frame_without_a_mac_closes_the_link(void **state)
{
    (void)state;
    use_secret();
    greet(NEW);
    prove(NEW, SECRET, NULL, NULL);
    assert_true(linked());
    one_peer_says(&o, &SAMPLE_MESSAGE);
    assert_true(!linked() && refused(REFUSED_PEER_MAC) == 1);
}

/* The frame that carries the HELLO has no MAC, so any further message in it could have been added by an attacker. */
static void no_message_may_follow_the_proof_in_its_frame(void **state)
{
    (void)state;
    use_secret();
    greet(NEW);
    prove(NEW, SECRET, NULL, &SAMPLE_MESSAGE);
    assert_true(!linked() && refused(REFUSED_PEER_MAC) == 1);
}

static void a_release_without_frame_macs_is_refused(void **state)
{
    (void)state;
    use_secret();
    greet(OLD);
    prove(OLD, SECRET, NULL, NULL);
    assert_true(!linked() && node_peer_of(o.node, PEER)->runs_older_release);
    assert_int_equal(o.to_peer.len, 0);
}

/* An attacker changes the peer's nonce so that the peer appears to run an older release. The node's proof then does not
 * match the nonce that the peer really sent. */
static void nobody_can_make_a_node_look_older(void **state)
{
    (void)state;
    use_secret();
    greet(OLD);
    assert_false(peer_mac_valid(slice_str(SECRET), &node_hello, NEW));
    prove(NEW, SECRET, NULL, NULL);
    assert_true(linked() && node_peer_of(o.node, PEER)->macs->on);
}

static void keys_authenticate_the_peer(void **state)
{
    (void)state;
    o.node->opt.keys = &ours;
    greet(NEW);
    prove(NEW, NULL, &theirs, NULL);
    assert_true(linked());
    assert_sent_frames_have_macs();
    struct buf a = frame_with_mac();
    one_peer_frame(&o, buf_slice(&a));
    assert_true(linked());
    buf_fini(&a);
}

static void another_key_or_none_is_refused(void **state)
{
    (void)state;
    o.node->opt.keys = &ours;
    const struct peer_keys *const wrong[] = {&foreign, &ours, NULL};
    for (size_t i = 0; i < 3; i++) {
        greet(NEW);
        prove(NEW, i == 2 ? SECRET : NULL, wrong[i], NULL);
        assert_true(!linked() && refused(REFUSED_PEER_KEY) == i + 1);
    }
    ours.n = 1;
    greet(NEW);
    prove(NEW, NULL, &theirs, NULL);
    assert_true(!linked() && refused(REFUSED_PEER_KEY) == 4);
}

static void an_earlier_key_is_good_until_the_new_one_is_used(void **state)
{
    (void)state;
    struct peer_public_keys *p = &ours.of[1].key;
    memcpy(p->keys[1], p->keys[0], PEER_KEY_BYTES);
    p->keys[0][3] ^= 1;
    p->n = 2;
    o.node->opt.keys = &ours;
    greet(NEW);
    prove(NEW, NULL, &theirs, NULL);
    assert_true(linked());
    assert_sent_frames_have_macs();
    make_keys(&foreign, 7, p->keys[0]);
    greet(NEW);
    prove(NEW, NULL, &foreign, NULL);
    assert_int_equal(refused(REFUSED_PEER_KEY), 0);
    greet(NEW);
    prove(NEW, NULL, &theirs, NULL);
    assert_int_equal(refused(REFUSED_PEER_KEY), 1);
    memcpy(p->keys[1], p->keys[0], PEER_KEY_BYTES); /* The key is rotated again. */
    p->keys[0][3] ^= 1;
    greet(NEW);
    prove(NEW, NULL, &foreign, NULL);
    assert_int_equal(refused(REFUSED_PEER_KEY), 1);
}

/* During a migration from PEER_SECRET to PEER_KEYS, some nodes have both settings and others have only the secret. */
static void with_both_settings_either_suffices(void **state)
{
    (void)state;
    use_secret();
    o.node->opt.keys = &ours;
    greet(NEW);
    assert_int_equal(node_hello.mac.len, PEER_MAC_BYTES + PEER_SIGNED_BYTES);
    prove(NEW, SECRET, NULL, NULL);
    assert_true(linked());
    assert_sent_frames_have_macs();
    greet(NEW);
    prove(NEW, SECRET, &theirs, NULL);
    assert_true(linked());
    assert_sent_frames_have_macs();
    greet(NEW);
    prove(NEW, SECRET, &foreign, NULL);
    assert_int_equal(refused(REFUSED_PEER_KEY), 1);
}

/* PEER_SECRET is rotated node by node. A node with both the old and the new secret uses whichever its peer has. */
static void both_secrets_work_during_rotation(void **state)
{
    (void)state;
    static const char NEXT[] = "another secret of all the nodes";
    snprintf(o.node->opt.peer_secret, sizeof o.node->opt.peer_secret, "%s", NEXT);
    snprintf(o.node->opt.peer_secret_old, sizeof o.node->opt.peer_secret_old, "%s", SECRET);
    static const char *const both[] = {SECRET, NEXT, SECRET};
    for (size_t i = 0; i < 3; i++) {
        uint64_t nonce = peer_nonce_hint(slice_str(both[i]), NEW);
        greet(nonce);
        assert_true(peer_mac_valid(slice_str(both[i]), &node_hello, nonce));
        prove(nonce, both[i], NULL, NULL);
        assert_true(linked());
        assert_sent_frames_have_macs();
    }
    assert_int_equal(refused(REFUSED_PEER), 0);
    greet(peer_nonce_hint(slice_str(SECRET), NEW));
    prove(peer_nonce_hint(slice_str(SECRET), NEW), "a secret of somebody else", NULL, NULL);
    assert_int_equal(refused(REFUSED_PEER), 1);
    o.node->opt.peer_secret_old[0] = '\0';
    greet(peer_nonce_hint(slice_str(SECRET), NEW));
    prove(peer_nonce_hint(slice_str(SECRET), NEW), SECRET, NULL, NULL);
    assert_int_equal(refused(REFUSED_PEER), 2);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)
    const struct CMUnitTest tests[] = {
        TEST(frames_have_macs_once_a_secret_is_proven),
        TEST(a_frame_without_a_mac_closes_the_link),
        TEST(no_message_may_follow_the_proof_in_its_frame),
        TEST(a_release_without_frame_macs_is_refused),
        TEST(nobody_can_make_a_node_look_older),
        TEST(keys_authenticate_the_peer),
        TEST(another_key_or_none_is_refused),
        TEST(an_earlier_key_is_good_until_the_new_one_is_used),
        TEST(with_both_settings_either_suffices),
        TEST(both_secrets_work_during_rotation),
    };
    return cmocka_run_group_tests_name("hello", tests, NULL, NULL);
}
