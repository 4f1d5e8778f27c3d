/* Hashes and verifies passwords (password.h). The Argon2id parameters are the first choice of the OWASP Password
 * Storage Cheat Sheet. */
#include "nodes/replicated/access/password.h"

#include "utils/assert.h"

#include <sodium.h>
#include <stdio.h>

enum { SHA_DIGITS = 64, MEMORY_KIB = 19456, PASSES = 2, KEY_BYTES = 32 };
static const char SLOW[] = "$argon2id$v=19$m=19456,t=2,p=1$";

bool password_hash_is_slow(slice_t hash)
{
    return hash.len > sizeof SLOW - 1 && memcmp(hash.ptr, SLOW, sizeof SLOW - 1) == 0;
}

static bool is_base64(uint8_t ch)
{
    return (ch >= '0' && ch <= '9') || ((ch | 32) >= 'a' && (ch | 32) <= 'z') || ch == '+' || ch == '/';
}

/* Returns true if the parameters are followed by a salt of 22 and a key of 43 base64 characters. Only Synaxis' own
 * parameters are accepted, because other values could demand any amount of time and memory. */
static bool slow_is_valid(slice_t hash)
{
    uint32_t dollars = 0;
    for (size_t i = sizeof SLOW - 1; i < hash.len; i++) {
        dollars += hash.ptr[i] == '$';
        if (hash.ptr[i] != '$' && !is_base64(hash.ptr[i])) {
            return false;
        }
    }
    return hash.len == sizeof SLOW - 1 + 22 + 1 + 43 && dollars == 1 && hash.ptr[sizeof SLOW - 1 + 22] == '$';
}

bool password_hash_is_valid(slice_t hash)
{
    if (password_hash_is_slow(hash)) {
        return slow_is_valid(hash);
    }
    for (size_t i = 0; i < hash.len; i++) {
        if (!(hash.ptr[i] >= '0' && hash.ptr[i] <= '9') && !(hash.ptr[i] >= 'a' && hash.ptr[i] <= 'f')) {
            return false;
        }
    }
    return hash.len == SHA_DIGITS;
}

static void put_base64(struct buf *out, const uint8_t *bytes, size_t n)
{
    char text[64];
    sodium_bin2base64(text, sizeof text, bytes, n, sodium_base64_VARIANT_ORIGINAL_NO_PADDING);
    buf_append_str(out, text);
}

/* An empty slice may have a null pointer, which libsodium's password functions do not accept. */
static const char *characters_of(slice_t password)
{
    return password.len > 0 ? (const char *)password.ptr : "";
}

void password_hash(slice_t password, const uint8_t salt[PASSWORD_SALT_BYTES], struct buf *out)
{
    uint8_t key[KEY_BYTES];
    int rc = crypto_pwhash(key, sizeof key, characters_of(password), password.len, salt, PASSES,
                           (size_t)MEMORY_KIB * 1024, crypto_pwhash_ALG_ARGON2ID13);
    syn_assert(rc == 0); /* It fails only if memory runs out. */
    buf_append_str(out, SLOW);
    put_base64(out, salt, PASSWORD_SALT_BYTES);
    buf_put_u8(out, '$');
    put_base64(out, key, sizeof key);
}

static bool sha_matches(slice_t password, slice_t hash)
{
    uint8_t digest[crypto_hash_sha256_BYTES];
    char text[SHA_DIGITS + 1];
    crypto_hash_sha256(digest, password.ptr, password.len);
    sodium_bin2hex(text, sizeof text, digest, sizeof digest);
    return hash.len == SHA_DIGITS && sodium_memcmp(text, hash.ptr, SHA_DIGITS) == 0;
}

bool password_matches(slice_t password, slice_t hash)
{
    if (!password_hash_is_slow(hash)) {
        return sha_matches(password, hash);
    }
    char text[PASSWORD_HASH_BYTES_MAX];
    snprintf(text, sizeof text, "%.*s", (int)hash.len, (const char *)hash.ptr);
    return crypto_pwhash_str_verify(text, characters_of(password), password.len) == 0;
}

void password_dummy_check(slice_t password)
{
    static const uint8_t salt[PASSWORD_SALT_BYTES];
    struct buf out = {0};
    password_hash(password, salt, &out);
    buf_fini(&out);
}
