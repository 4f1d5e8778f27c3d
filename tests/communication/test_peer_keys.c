/* Tests the files that hold node keys. Keys are read back as written. A file is rejected, with the reason, if it is
 * damaged, belongs to another node, has the wrong kind of key or has too many keys. */
#include "communication/peer_keys.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

static struct buf file, error;

static const char *refusal(bool ok)
{
    assert_false(ok);
    buf_put_u8(&error, 0);
    error.len = 0;
    return (const char *)error.ptr;
}

static int clean(void **state)
{
    (void)state;
    buf_clear(&file);
    buf_clear(&error);
    return 0;
}

static const uint8_t SEED[PEER_KEY_BYTES] = {1, 2, 3};

static void keys_round_trip(void **state)
{
    (void)state;
    struct peer_public_keys p = {.n = 2}, read;
    uint8_t secret[PEER_SECRET_KEY_BYTES], seed[PEER_KEY_BYTES];
    peer_key_pair(SEED, p.keys[0], secret);
    p.keys[1][5] = 7;
    peer_keys_write_public(&file, "n2", &p);
    assert_true(peer_keys_read_public(buf_slice(&file), "n2", &read, &error));
    assert_memory_equal(&p, &read, sizeof p);
    buf_clear(&file);
    peer_keys_write_private(&file, "n2", SEED);
    assert_true(peer_keys_read_private(buf_slice(&file), "n2", seed, &error));
    assert_memory_equal(seed, SEED, sizeof seed);
}

static void a_wrong_file_is_rejected_with_the_reason(void **state)
{
    (void)state;
    struct peer_public_keys p = {.n = 1}, read;
    uint8_t seed[PEER_KEY_BYTES];
    peer_keys_write_public(&file, "n2", &p);
    assert_string_equal(refusal(peer_keys_read_public(buf_slice(&file), "n3", &read, &error)),
                        "has the key of n2: copy the right file");
    assert_non_null(
        strstr(refusal(peer_keys_read_private(buf_slice(&file), "n2", seed, &error)), "has a key of the other kind"));
    peer_keys_write_public(&file, "n2", &p);
    peer_keys_write_public(&file, "n2", &p);
    assert_non_null(strstr(refusal(peer_keys_read_public(buf_slice(&file), "n2", &read, &error)), "more than 2 keys"));
    buf_clear(&file);
    peer_keys_write_private(&file, "n2", SEED);
    peer_keys_write_private(&file, "n2", SEED);
    assert_non_null(strstr(refusal(peer_keys_read_private(buf_slice(&file), "n2", seed, &error)), "more than one key"));
}

/* A key file is rejected if it is truncated at any point or is not in the expected format. */
static void a_damaged_file_is_rejected(void **state)
{
    (void)state;
    struct peer_public_keys read;
    peer_keys_write_private(&file, "n2", SEED);
    uint8_t seed[PEER_KEY_BYTES];
    for (size_t n = 0; n + 1 < file.len; n++) {
        assert_false(peer_keys_read_private(slice_of(file.ptr, n), "n2", seed, &error));
    }
    static const char *const none[] = {"",
                                       "\n",
                                       "synaxis-public-key",
                                       "synaxis-public-key AAAA n2\n",
                                       "synaxis-public-key =!? n2",
                                       "ssh-ed25519 AAAA n2",
                                       "\xff\0\1"};
    for (size_t i = 0; i < sizeof none / sizeof *none; i++) {
        assert_false(peer_keys_read_public(slice_str(none[i]), "n2", &read, &error));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(keys_round_trip, clean),
        cmocka_unit_test_setup(a_wrong_file_is_rejected_with_the_reason, clean),
        cmocka_unit_test_setup(a_damaged_file_is_rejected, clean),
    };
    return cmocka_run_group_tests_name("peer keys", tests, NULL, NULL);
}
