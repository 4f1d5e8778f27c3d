/* Reads and writes key files (see peer_keys.h). Each line holds the kind of key, the key in base64, and the node's
 * name. The kind and the name expose a file that was copied under the wrong name, or a private key in place of a public
 * one. */
#include "communication/peer_keys.h"

#include <sodium.h>

_Static_assert(PEER_KEY_BYTES == crypto_sign_PUBLICKEYBYTES && PEER_KEY_BYTES == crypto_sign_SEEDBYTES, "Ed25519");
_Static_assert(PEER_SECRET_KEY_BYTES == crypto_sign_SECRETKEYBYTES, "Ed25519");

#define PUBLIC_KIND "synaxis-public-key"
#define PRIVATE_KIND "synaxis-private-key"

enum { BASE64 = sodium_base64_VARIANT_ORIGINAL, BASE64_BYTES = sodium_base64_ENCODED_LEN(PEER_KEY_BYTES, BASE64) };

void peer_key_pair(const uint8_t seed[PEER_KEY_BYTES], uint8_t public_key[PEER_KEY_BYTES],
                   uint8_t secret[PEER_SECRET_KEY_BYTES])
{
    crypto_sign_seed_keypair(public_key, secret, seed);
}

const struct peer_public_keys *peer_keys_of(const struct peer_keys *k, uint32_t node)
{
    for (uint32_t i = 0; i < k->n; i++) {
        if (k->of[i].node == node) {
            return &k->of[i].key;
        }
    }
    return NULL;
}

static void write_line(struct buf *out, const char *kind, const char *name, const uint8_t key[PEER_KEY_BYTES])
{
    char text[BASE64_BYTES];
    sodium_bin2base64(text, sizeof text, key, PEER_KEY_BYTES, BASE64);
    buf_printf(out, "%s %s %s\n", kind, text, name);
    sodium_memzero(text, sizeof text);
}

void peer_keys_write_public(struct buf *out, const char *name, const struct peer_public_keys *p)
{
    for (uint32_t i = 0; i < p->n; i++) {
        write_line(out, PUBLIC_KIND, name, p->keys[i]);
    }
}

void peer_keys_write_private(struct buf *out, const char *name, const uint8_t seed[PEER_KEY_BYTES])
{
    write_line(out, PRIVATE_KIND, name, seed);
}

static bool is_blank(uint8_t b)
{
    return b == ' ' || b == '\t' || b == '\r' || b == '\n';
}

/* Removes the next whitespace-separated token from *rest and returns it. Returns an empty slice at the end. */
static slice_t next_token(slice_t *rest)
{
    size_t from = 0, to;
    while (from < rest->len && is_blank(rest->ptr[from])) {
        from++;
    }
    for (to = from; to < rest->len && !is_blank(rest->ptr[to]);) {
        to++;
    }
    slice_t token = to > from ? slice_of(rest->ptr + from, to - from) : SLICE_NONE;
    *rest = to < rest->len ? slice_of(rest->ptr + to, rest->len - to) : SLICE_NONE;
    return token;
}

static bool read_line(slice_t *rest, const char *kind, const char *name, uint8_t key[PEER_KEY_BYTES], struct buf *error)
{
    slice_t found = next_token(rest), text = next_token(rest), owner = next_token(rest);
    size_t len = 0;
    if (!slice_eq(found, slice_str(kind))) {
        bool other = slice_eq(found, SLICE_LIT(PUBLIC_KIND)) || slice_eq(found, SLICE_LIT(PRIVATE_KIND));
        buf_printf(error,
                   other ? "has a key of the other kind: expected a line that begins with %s"
                         : "is not a key file: expected a line that begins with %s",
                   kind);
        return false;
    }
    if (text.len == 0 ||
        sodium_base642bin(key, PEER_KEY_BYTES, (const char *)text.ptr, text.len, NULL, &len, NULL, BASE64) != 0 ||
        len != PEER_KEY_BYTES) {
        buf_append_str(error, "has a damaged key: copy the file again");
        return false;
    }
    if (!slice_eq(owner, slice_str(name))) {
        buf_printf(error, "has the key of %.*s: copy the right file", owner.len > 63 ? 63 : (int)owner.len,
                   owner.len > 0 ? (const char *)owner.ptr : "");
        return false;
    }
    return true;
}

static bool at_end(slice_t rest)
{
    return next_token(&rest).len == 0;
}

bool peer_keys_read_public(slice_t text, const char *name, struct peer_public_keys *out, struct buf *error)
{
    *out = (struct peer_public_keys){0};
    do {
        if (out->n == PEER_KEYS_PER_NODE) {
            buf_printf(error, "has more than %d keys: remove the oldest ones from the end of the file",
                       PEER_KEYS_PER_NODE);
            return false;
        }
        if (!read_line(&text, PUBLIC_KIND, name, out->keys[out->n], error)) {
            return false;
        }
        out->n++;
    } while (!at_end(text));
    return true;
}

bool peer_keys_read_private(slice_t text, const char *name, uint8_t seed[PEER_KEY_BYTES], struct buf *error)
{
    if (!read_line(&text, PRIVATE_KIND, name, seed, error)) {
        return false;
    }
    if (!at_end(text)) {
        buf_append_str(error, "has more than one key: keep only the key that this node signs with");
        return false;
    }
    return true;
}
