/* The scripts of well-known lock libraries. Each does one operation on one key, and is done as that: without a log entry of its own kind, and where the key's line is.
 *
 * A script is known by what it says: comments and white space do not count, nor which quotes it has. */
#include "nodes/cache_node/doors/cache_door.h"

enum script_kind { SCRIPT_RELEASE, SCRIPT_EXTEND, SCRIPT_REACQUIRE, SCRIPT_LOCK_ALL, SCRIPT_EXTEND_ALL, SCRIPT_RELEASE_ALL };
enum { SCRIPT_BYTES_MAX = 4096 };

#define OWNER_ELSE_0 "localtoken=redis.call('get',KEYS[1])ifnottokenortoken~=ARGV[1]thenreturn0end"
#define SET_ALL "fori,keyinipairs(KEYS)doredis.call('set',key,ARGV[1],'PX',ARGV[2])endreturn#KEYS"

/* argc: ARGV's least number. sha: of the text that the library sends, where it sends that alone. */
static const struct known_script { const char *text, *sha; enum script_kind kind; uint32_t argc; } KNOWN[] = {
    /* redis-py's Lock */
    {OWNER_ELSE_0 "redis.call('del',KEYS[1])return1", "c3f8721cbb97f72bc19e972846bd7aaf91901658", SCRIPT_RELEASE, 1},
    {OWNER_ELSE_0 "localexpiration=redis.call('pttl',KEYS[1])ifnotexpirationthenexpiration=0endifexpiration<0thenreturn0end"
                  "localnewttl=ARGV[2]ifARGV[3]=='0'thennewttl=ARGV[2]+expirationendredis.call('pexpire',KEYS[1],newttl)return1",
     "a4e8783852e6b949f9ef3a97212805108459a890", SCRIPT_EXTEND, 3},
    {OWNER_ELSE_0 "redis.call('pexpire',KEYS[1],ARGV[2])return1", "1cac51482acf5858da00f6d685d68f886cd6b6b2", SCRIPT_REACQUIRE, 2},
    /* redlock for Node.js, 4 and 5 */
    {"fori,keyinipairs(KEYS)doifredis.call('exists',key)==1thenreturn0endend" SET_ALL, "96da70f7716f27d278a5218544df37fd8b0a5e4c", SCRIPT_LOCK_ALL, 2},
    {"fori,keyinipairs(KEYS)doifredis.call('get',key)~=ARGV[1]thenreturn0endend" SET_ALL, "aed6f382e410db8ba7926d4e5e9aab410bf2a78a", SCRIPT_EXTEND_ALL,
     2},
    {"localcount=0fori,keyinipairs(KEYS)doifredis.call('get',key)==ARGV[1]thenredis.pcall('del',key)count=count+1endendreturncount",
     "e4612211c9f8f51c257e26e056b0a654b3187242", SCRIPT_RELEASE_ALL, 1},
    /* redis.io, "Distributed locks", as most programs have it */
    {"ifredis.call('get',KEYS[1])==ARGV[1]thenreturnredis.call('del',KEYS[1])elsereturn0end", "", SCRIPT_RELEASE, 1},
    {"ifredis.call('GET',KEYS[1])==ARGV[1]thenreturnredis.call('DEL',KEYS[1])elsereturn0end", "", SCRIPT_RELEASE, 1},
    {"ifredis.call('get',KEYS[1])==ARGV[1]thenreturnredis.call('pexpire',KEYS[1],ARGV[2])elsereturn0end", "", SCRIPT_REACQUIRE, 2},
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
    for (uint32_t i = 0; i < KNOWN_COUNT && found == NULL && b.len > 0; i++) {
        found = slice_eq(buf_slice(&b), slice_str(KNOWN[i].text)) ? &KNOWN[i] : NULL;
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
