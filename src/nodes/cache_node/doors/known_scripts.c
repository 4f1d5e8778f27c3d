/* The scripts of well-known lock libraries. Each does one operation on one key, and is done as that: without a log entry of its own kind, and where the key's line is.
 *
 * A script is known by what it says: comments and white space do not count, nor which quotes it has. */
#include "nodes/cache_node/doors/cache_door.h"

#include <sodium.h>

enum script_kind { SCRIPT_RELEASE, SCRIPT_EXTEND, SCRIPT_REACQUIRE, SCRIPT_LOCK_ALL, SCRIPT_EXTEND_ALL, SCRIPT_RELEASE_ALL };
enum { SCRIPT_BYTES_MAX = 4096 };

/* digest: the SHA-256 of the text after normalise(), in hexadecimal.
 * argc: ARGV's least number. sha: of the text that the library sends, where it sends that alone. */
static const struct known_script { const char *digest, *sha; enum script_kind kind; uint32_t argc; } KNOWN[] = {
    /* redis-py's Lock */
    {"5edb30ccdf90ad625479d79c02507dd2b15240df3f89eb3bcd6667010ec8aa78", "c3f8721cbb97f72bc19e972846bd7aaf91901658", SCRIPT_RELEASE, 1},
    {"6950f6a8f73002085df9913402c7b0db5e80236c1827d53989c62ebb3c8de852", "a4e8783852e6b949f9ef3a97212805108459a890", SCRIPT_EXTEND, 3},
    {"2dd6ae375a6620d8787afaa6159944782f338d51ecb7fe77a2ba15557c8c6810", "1cac51482acf5858da00f6d685d68f886cd6b6b2", SCRIPT_REACQUIRE, 2},
    /* redlock for Node.js, 4 and 5 */
    {"68f0b039b1f173f22a97f9604e198299a2ee97d51b9919e165953147784977d7", "96da70f7716f27d278a5218544df37fd8b0a5e4c", SCRIPT_LOCK_ALL, 2},
    {"574bc8e7da0be67bf708ce86e9c98ca10722863c4b39884bc691e8a8f7415783", "aed6f382e410db8ba7926d4e5e9aab410bf2a78a", SCRIPT_EXTEND_ALL, 2},
    {"f5a749272ba16d2f384b9896a88d9be1c2304f2eb01608a7bd8b898c2459e088", "e4612211c9f8f51c257e26e056b0a654b3187242", SCRIPT_RELEASE_ALL, 1},
    /* redis.io, "Distributed locks", as most programs have it */
    {"a69307f9c0c1a000371288e9ba99b72165e02f1e112a93a57da1e15ed83e4db6", "", SCRIPT_RELEASE, 1},
    {"dda11c207e4471931df12cee10fb7b00c769a0044b792c6b9886a1802c04ac7e", "", SCRIPT_RELEASE, 1},
    {"7247fa3d2ba5ae0fe29d90d4b5ed56e4db99dc0a99cd95822152a8a1b9ff4d11", "", SCRIPT_REACQUIRE, 2},
};
enum { KNOWN_COUNT = sizeof KNOWN / sizeof KNOWN[0] };

static bool is_space(uint8_t c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

/* Nothing is left of a text with a comment of several lines: what stands in it is not to be done. */
static void normalise(slice_t text, struct buf *out)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.len - i > 2 && memcmp(text.ptr + i, "--[", 3) == 0) {
            buf_clear(out);
            return;
        }
        if (text.ptr[i] == '-' && i + 1 < text.len && text.ptr[i + 1] == '-') {
            while (i < text.len && text.ptr[i] != '\n') {
                i++;
            }
        } else if (!is_space(text.ptr[i])) {
            buf_put_u8(out, text.ptr[i] == '"' ? '\'' : text.ptr[i]);
        }
    }
    if (out->len > 0 && out->ptr[out->len - 1] == ';') {
        out->len--;
    }
}

const struct known_script *known_script_of(slice_t text)
{
    struct buf b = {0};
    const struct known_script *found = NULL;
    if (text.len <= SCRIPT_BYTES_MAX) {
        normalise(text, &b);
    }
    uint8_t raw[crypto_hash_sha256_BYTES];
    char digest[2 * sizeof raw + 1] = "";
    if (b.len > 0) {
        crypto_hash_sha256(raw, b.ptr, b.len);
        sodium_bin2hex(digest, sizeof digest, raw, sizeof raw);
    }
    for (uint32_t i = 0; i < KNOWN_COUNT && found == NULL && b.len > 0; i++) {
        found = strcmp(digest, KNOWN[i].digest) == 0 ? &KNOWN[i] : NULL;
    }
    buf_fini(&b);
    return found;
}

const struct known_script *known_script_by_sha(slice_t sha)
{
    for (uint32_t i = 0; i < KNOWN_COUNT; i++) {
        if (KNOWN[i].sha[0] != '\0' && slice_ieq(sha, KNOWN[i].sha)) {
            return &KNOWN[i];
        }
    }
    return NULL;
}

/* argv: name, script or hash, numkeys, keys, arguments. */
bool script_args_parse(struct call *c, struct script_args *w)
{
    slice_t count = c->argv[2];
    bool negative = count.len > 1 && count.ptr[0] == '-';
    uint64_t n = 0;
    if (!digits_u64(slice_of(count.ptr + negative, count.len - negative), &n) || n > INT64_MAX) {
        call_error(c, "ERR", "value is not an integer or out of range");
    } else if (negative && n > 0) {
        call_error(c, "ERR", "Number of keys can't be negative");
    } else if (n > c->argc - 3) {
        call_error(c, "ERR", "Number of keys can't be greater than number of args");
    } else {
        *w = (struct script_args){.keys = c->argv + 3, .n_keys = (uint32_t)n, .args = c->argv + 3 + n, .n_args = c->argc - 3 - (uint32_t)n};
        for (uint32_t i = 0; i < n; i++) {
            if (!cache_key_ok(c, w->keys[i])) {
                return false;
            }
        }
        return true;
    }
    return false;
}

static void one_key(struct call *c, const struct known_script *k, const struct script_args *w)
{
    bool adds = k->kind == SCRIPT_EXTEND && slice_eq(w->args[2], slice_str("0"));
    const slice_t release[] = {SLICE_LIT("DELEX"), w->keys[0], SLICE_LIT("IFEQ"), w->args[0]};
    if (k->kind == SCRIPT_RELEASE) {
        cache_submit(c, release, 4, NULL, 0);
        return;
    }
    const slice_t extend[] = {SLICE_LIT("PEXPIRE"), w->keys[0], w->args[1], SLICE_LIT("IFEQ"), w->args[0], SLICE_LIT("ADD")};
    cache_submit(c, extend, adds ? 6 : 5, NULL, 0);
}

/* redlock's scripts may name several keys. */
static void all_keys(struct call *c, const struct known_script *k, const struct script_args *w)
{
    struct cache_join *j = cache_join_new(c, JOIN_SUM, w->n_keys);
    for (uint32_t i = 0; i < w->n_keys; i++) {
        const slice_t release[] = {SLICE_LIT("DELEX"), w->keys[i], SLICE_LIT("IFEQ"), w->args[0]};
        if (k->kind == SCRIPT_RELEASE_ALL) {
            cache_submit(c, release, 4, j, i);
            continue;
        }
        const slice_t lock[] = {SLICE_LIT("SET"), w->keys[i], w->args[0], SLICE_LIT("PX"), w->args[1], SLICE_LIT("NX")};
        const slice_t extend[] = {SLICE_LIT("SET"), w->keys[i], w->args[0], SLICE_LIT("PX"), w->args[1], SLICE_LIT("IFEQ"), w->args[0]};
        cache_submit(c, k->kind == SCRIPT_LOCK_ALL ? lock : extend, k->kind == SCRIPT_LOCK_ALL ? 6 : 7, j, i);
    }
}

/* Several keys are given back one by one: no step of it needs the others. To take them is one step or none. */
bool known_script_run(struct call *c, const struct known_script *k, const struct script_args *w)
{
    bool fits = w->n_args >= k->argc && (w->n_keys == 1 || (k->kind == SCRIPT_RELEASE_ALL && w->n_keys > 0));
    if (fits && k->kind <= SCRIPT_REACQUIRE) {
        one_key(c, k, w);
    } else if (fits) {
        all_keys(c, k, w);
    }
    return fits;
}
