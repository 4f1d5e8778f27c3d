/* Tests PBFT's message codec, its real signatures, and how a replica handles input that no correct replica would
 * send. */
#include "../../utils/test.h"

#include "pbft_net.h"

#include <sodium.h>

enum { GARBAGE = 20000 };

struct samples {
    struct buf bytes[PBFT_TYPES];
};

/* Runs a small cluster through a partition and a view change, and keeps the longest message of each type that
 * occurs. */
static void collect(struct net *k, struct samples *h)
{
    uint64_t number;
    for (int i = 0; i < 40; i++) {
        if (i == 6) {
            k->cut[0][3] = k->cut[1][3] = k->cut[2][3] = true;
        } else if (i == 20) {
            memset(k->cut, 0, sizeof k->cut);
        } else if (i == 30) {
            pbft_resign(k->nodes[0].r);
        }
        assert_true(net_propose(k, (uint32_t)i % 3, &number));
        net_pump(k, (uint32_t)i % 3);
        for (int step = 0; step < 20; step++) {
            for (size_t p = 0; p < k->n_packets; p++) {
                struct buf *b = &h->bytes[k->packets[p].type];
                if (k->packets[p].bytes.len > b->len) {
                    buf_clear(b);
                    buf_append_slice(b, buf_slice(&k->packets[p].bytes));
                }
            }
            net_run(k, 2);
        }
    }
}

static void start(struct net *k)
{
    net_init(k, 4, 4, 5);
    k->delay_ms_max = 8;
    for (uint32_t i = 0; i < 4; i++) {
        net_start(k, i, false);
    }
}

/* A message is invalid if it is truncated or has an extra byte. STATE is exempt, because its payload can be any
 * bytes. */
static void test_truncated_messages(void **state)
{
    struct net k;
    struct samples h = {0};
    (void)state;
    start(&k);
    collect(&k, &h);
    for (uint32_t type = 1; type < PBFT_TYPES; type++) {
        slice_t all = buf_slice(&h.bytes[type]);
        if (all.len == 0) {
            assert_true(type == PBFT_STATE || type == PBFT_FETCH_STATE || type == PBFT_FETCH || type == PBFT_BATCH);
            continue;
        }
        assert_null(pbft_msg_invalid(type, all));
        for (size_t n = 0; n < all.len && type != PBFT_STATE; n++) {
            assert_non_null(pbft_msg_invalid(type, slice_of(all.ptr, n)));
        }
        buf_put_u8(&h.bytes[type], 0);
        assert_true(type == PBFT_STATE || pbft_msg_invalid(type, buf_slice(&h.bytes[type])) != NULL);
        buf_fini(&h.bytes[type]);
    }
    net_fini(&k);
}

/* Corrupted messages of every type trigger no assertion, and the cluster still makes progress (pbft.md, A11). */
static void test_garbage(void **state)
{
    struct net k;
    struct samples h = {0};
    struct prng g;
    uint64_t number;
    (void)state;
    start(&k);
    collect(&k, &h);
    prng_init(&g, 9);
    for (int i = 0; i < GARBAGE; i++) {
        struct buf b = {0};
        uint32_t type = (uint32_t)prng_range(&g, 1, PBFT_TYPES - 1);
        buf_append_slice(&b, buf_slice(&h.bytes[type]));
        for (uint64_t n = prng_below(&g, 4); n > 0 && b.len > 0; n--) {
            b.ptr[prng_below(&g, prng_chance(&g, 500000) && b.len > 40 ? 40 : b.len)] = (uint8_t)prng_u64(&g);
        }
        pbft_step(k.nodes[1].r, (uint32_t)prng_below(&g, 5),
                  prng_chance(&g, 100000) ? (uint32_t)prng_below(&g, 20) : type, buf_slice(&b));
        pbft_check(k.nodes[1].r);
        buf_fini(&b);
    }
    uint64_t before = k.n_ops;
    assert_true(net_propose(&k, 1, &number));
    net_pump(&k, 1);
    net_run(&k, 20000);
    assert_true(k.n_ops > before && k.nodes[1].r->exec.index == k.n_ops);
    for (uint32_t type = 1; type < PBFT_TYPES; type++) {
        buf_fini(&h.bytes[type]);
    }
    net_fini(&k);
}

/* A replica either rejects a damaged disk or recovers a consistent state from it. */
static void test_damaged_disk(void **state)
{
    struct net k;
    struct samples h = {0};
    struct prng g;
    int refused = 0;
    (void)state;
    start(&k);
    collect(&k, &h);
    prng_init(&g, 3);
    struct buf disk = {0}, found = {0};
    buf_append_slice(&disk, buf_slice(&k.nodes[2].disk));
    struct pbft_options o = k.nodes[2].r->o;
    for (int i = 0; i < 5000; i++) {
        buf_clear(&found);
        buf_append_slice(&found, buf_slice(&disk));
        found.ptr[prng_below(&g, found.len)] ^= (uint8_t)(1u << prng_below(&g, 8));
        found.len -= prng_chance(&g, 200000) ? prng_below(&g, found.len) : 0;
        struct pbft *r = pbft_new(&o, buf_slice(&found), false, 1, 1);
        refused += r == NULL;
        if (r != NULL) {
            pbft_turn(r);
            pbft_check(r);
            pbft_free(r);
        }
    }
    assert_in_range(refused, 1000, 4999);
    for (uint32_t type = 1; type < PBFT_TYPES; type++) {
        buf_fini(&h.bytes[type]);
    }
    buf_fini(&disk);
    buf_fini(&found);
    net_fini(&k);
}

/* A peer that floods a replica with FETCH messages cannot exhaust its memory (pbft.md, A10). */
static void test_flood(void **state)
{
    struct net k;
    uint64_t number;
    (void)state;
    start(&k);
    k.options.batch_bytes_max = 1 << 20;
    assert_true(net_propose(&k, 0, &number));
    net_pump(&k, 0);
    net_run(&k, 100);
    struct pbft *r = k.nodes[0].r;
    struct buf b = {0};
    pbft_vote_put(&b, PBFT_FETCH, &(struct pbft_vote_msg){.seq = 1, .digest = r->slots[1].decided_digest});
    for (int i = 0; i < 1000000; i++) {
        assert_null(pbft_step(r, 2, PBFT_FETCH, buf_slice(&b)));
    }
    size_t held = 0;
    for (uint32_t i = 0; i < r->n_pending; i++) {
        held += r->pending[i].bytes.len;
    }
    assert_in_range(held, 1, 2 * PBFT_SERVED_BYTES_MAX);
    buf_fini(&b);
    net_fini(&k);
}

/* Delivers a request from replica `from` for one part of r's stable checkpoint. */
static void request_part(struct pbft *r, uint32_t from, uint32_t part)
{
    struct buf b = {0};
    pbft_part_put(&b, &(struct pbft_part){.seq = r->low_watermark, .part = part}, false);
    assert_null(pbft_step(r, from, PBFT_FETCH_STATE, buf_slice(&b)));
    buf_fini(&b);
}

/* A peer that keeps requesting checkpoint parts does not starve the other peers. */
static void test_parts_are_served_fairly(void **state)
{
    struct net k;
    uint64_t number, seq;
    uint32_t to, part;
    (void)state;
    start(&k);
    for (int i = 0; i < 6; i++) {
        assert_true(net_propose(&k, 0, &number));
        net_pump(&k, 0);
        net_run(&k, 200);
    }
    struct pbft *r = k.nodes[0].r;
    assert_true(r->low_watermark > 0);
    request_part(r, 1, 1);
    request_part(r, 3, 2);
    assert_true(pbft_wants_part(r, &to, &seq, &part) && to == 1 && part == 1);
    request_part(r, 1, 3);
    assert_true(pbft_wants_part(r, &to, &seq, &part) && to == 3 && part == 2);
    assert_true(pbft_wants_part(r, &to, &seq, &part) && to == 1 && part == 3);
    assert_false(pbft_wants_part(r, &to, &seq, &part));
    net_fini(&k);
}

/* A replica that lost its disk must number its requests in a new epoch, even if its previous start was in the same
 * second. Otherwise its requests would not be executed. */
static void test_a_lost_disk_starts_a_new_epoch(void **state)
{
    struct net k;
    (void)state;
    start(&k);
    const struct pbft *before = k.nodes[3].r;
    struct pbft *after = pbft_new(&before->o, SLICE_NONE, true, k.now_ms, WALL_MS);
    assert_true(pbft_epoch(after->next_number) > pbft_epoch(before->next_number));
    pbft_free(after);
    net_fini(&k);
}

/* Restarts replica 3 with an empty disk, and makes it number its requests in `epoch`, as a wrong clock would. */
static struct pbft *lose_disk(struct net *k, uint32_t epoch)
{
    net_crash(k, 3, 0);
    net_start(k, 3, true);
    struct pbft *r = k->nodes[3].r;
    r->epoch = epoch;
    r->next_number = (uint64_t)epoch << 32 | 1;
    return r;
}

/* Proposes a request at replica 3, checks that it is executed, and returns its epoch. */
static uint32_t execute_request(struct net *k)
{
    uint64_t number, before = k->n_ops;
    assert_true(net_propose(k, 3, &number));
    net_pump(k, 3);
    net_run(k, 500);
    assert_int_equal(k->n_ops, before + 1);
    return (uint32_t)pbft_epoch(number);
}

/* A replica that finds requests of an earlier process in its own epoch moves to another epoch. */
static void test_an_epoch_that_was_used_is_replaced(void **state)
{
    struct net k;
    (void)state;
    start(&k);
    uint32_t used = execute_request(&k);
    lose_disk(&k, used);
    net_run(&k, 500);
    assert_true(execute_request(&k) > used);
    net_fini(&k);
}

/* Two processes that start with too low an epoch, and then see the same executed request, choose different epochs. */
static void test_a_raised_epoch_is_not_chosen_twice(void **state)
{
    struct net k;
    uint32_t chosen[2];
    (void)state;
    start(&k);
    uint32_t used = execute_request(&k);
    for (int i = 0; i < 2; i++) {
        const struct pbft *r = lose_disk(&k, used - 1);
        net_run(&k, 500);
        chosen[i] = r->epoch;
        assert_true(chosen[i] > used);
    }
    assert_int_not_equal(chosen[0], chosen[1]);
    net_fini(&k);
}

/* When the request numbers of an epoch run out, the next epoch begins only after all of them have been executed. */
static void test_request_numbers_run_out(void **state)
{
    struct net k;
    uint64_t number;
    (void)state;
    start(&k);
    for (uint32_t i = 0; i < 4; i++) {
        k.nodes[i].r->exec.last_request[1] = (UINT64_C(1) << 32) + UINT32_MAX - 2 * PBFT_RUN_REQUESTS_MAX - 1;
    }
    k.nodes[1].r->next_number = k.nodes[1].r->exec.last_request[1] + 1;
    assert_true(net_propose(&k, 1, &number));
    assert_int_equal(pbft_epoch(number), 1);
    net_pump(&k, 1);
    assert_false(net_propose(&k, 1, &number));
    net_run(&k, 1000);
    assert_int_equal(k.n_ops, 1);
    assert_true(net_propose(&k, 1, &number));
    assert_true(number == ((UINT64_C(2) << 32) | 1));
    net_pump(&k, 1);
    net_run(&k, 1000);
    assert_int_equal(k.n_ops, 2);
    /* The new epoch is on disk, so a restart does not use it again. */
    net_crash(&k, 1, 0);
    net_start(&k, 1, false);
    assert_int_equal(pbft_epoch(k.nodes[1].r->next_number), 3);
    net_fini(&k);
}

/* A real (libsodium) signature is valid only for one replica, one statement and one cluster. */
static void test_sodium(void **state)
{
    struct pbft_keys keys[2] = {{.n = 4}, {.n = 4}};
    (void)state;
    for (uint8_t i = 0; i < 4; i++) {
        uint8_t seed[PBFT_KEY_BYTES] = {i}, secret[PBFT_SECRET_BYTES];
        crypto_sign_seed_keypair(keys[0].peers[i], secret, seed);
        memcpy(keys[1].peers[i], keys[0].peers[i], PBFT_KEY_BYTES);
        if (i < 2) {
            memcpy(keys[i].secret, secret, sizeof secret);
        }
    }
    struct pbft_options o = {.n = 4,
                             .cluster = 7,
                             .interval = 4,
                             .request_ms = 1,
                             .view_ms = 1,
                             .resend_ms = 1,
                             .crypto = pbft_sodium(&keys[0])};
    struct pbft *a = pbft_new(&o, SLICE_NONE, false, 1, 1);
    o.self = 1;
    o.crypto = pbft_sodium(&keys[1]);
    struct pbft *b = pbft_new(&o, SLICE_NONE, false, 1, 1);
    o.cluster = 8;
    struct pbft *other = pbft_new(&o, SLICE_NONE, false, 1, 1);
    struct pbft_digest d;
    struct pbft_sig sig;
    pbft_hash(a, SLICE_LIT("batch"), &d);
    pbft_sign(a, PBFT_SIGN_VOTE, 3, 4, &d, &sig);
    assert_true(pbft_verify(b, 0, PBFT_SIGN_VOTE, 3, 4, &d, &sig));
    assert_false(pbft_verify(b, 1, PBFT_SIGN_VOTE, 3, 4, &d, &sig));
    assert_false(pbft_verify(b, 0, PBFT_SIGN_CHECKPOINT, 3, 4, &d, &sig));
    assert_false(pbft_verify(b, 0, PBFT_SIGN_VOTE, 4, 3, &d, &sig));
    assert_false(pbft_verify(other, 0, PBFT_SIGN_VOTE, 3, 4, &d, &sig));
    d.b[31] ^= 1;
    assert_false(pbft_verify(b, 0, PBFT_SIGN_VOTE, 3, 4, &d, &sig));
    pbft_free(a);
    pbft_free(b);
    pbft_free(other);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_truncated_messages),
        cmocka_unit_test(test_garbage),
        cmocka_unit_test(test_damaged_disk),
        cmocka_unit_test(test_flood),
        cmocka_unit_test(test_parts_are_served_fairly),
        cmocka_unit_test(test_a_lost_disk_starts_a_new_epoch),
        cmocka_unit_test(test_an_epoch_that_was_used_is_replaced),
        cmocka_unit_test(test_a_raised_epoch_is_not_chosen_twice),
        cmocka_unit_test(test_request_numbers_run_out),
        cmocka_unit_test(test_sodium),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
