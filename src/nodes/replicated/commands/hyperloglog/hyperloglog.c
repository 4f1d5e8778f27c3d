/* Implements PFADD, PFCOUNT and PFMERGE, which keep a HyperLogLog counter (hll.h) in a string.
 *
 * Unlike in Redis, PFCOUNT does not cache its result in the string, because that would turn a read into a log entry.
 * Each node remembers recent counts instead.
 */
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/engine_caches.h"
#include "rdb/hll.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/string_value.h"
#include "utils/alloc.h"
#include "utils/hash.h"

enum {
    OPEN_WORK = 500,
    DENSE_CHECK_WORK = 1000,
    SPARSE_BYTE_WORK = 4,
    ELEMENT_WORK = 15,
    /* The work of counting, merging or encoding all registers. */
    PASS_WORK = HLL_REGISTERS / 2,
    RECENT_COUNTS = 128,
};

/* A valid counter and its count. Comparing the bytes is much cheaper than checking and counting them, and cannot make
 * replicas differ. */
struct recent_count {
    enum hll_format format;
    int64_t count;
    size_t len;
    uint8_t bytes[HLL_DENSE_BYTES];
};

/* An opened key. An absent key is an empty counter. */
struct counter {
    struct key key;
    slice_t bytes;
    struct buf joined; /* holds the bytes of a string that is stored in parts */
    enum hll_format format;
    const struct recent_count *recent; /* NULL unless it has the same bytes */
};

/* Returns the key's place among the node's recent counts, which other keys share. */
static struct recent_count *recent_count_of(const struct command_context *c, slice_t name)
{
    struct engine_caches *e = c->run->env.caches;
    e->hll_counts = e->hll_counts != NULL ? e->hll_counts : xcalloc(RECENT_COUNTS, sizeof *e->hll_counts);
    return &e->hll_counts[hash_bytes(0, name) % RECENT_COUNTS];
}

/* Opens a key and validates its string. Returns false with an error in the reply. The caller frees counter->joined. */
static bool open_counter(struct command_context *c, slice_t name, bool for_writing, struct counter *counter)
{
    struct key *key = &counter->key;
    if (!(for_writing ? key_open_write : key_open_read)(c, name, KEY_STRING, key) || !string_open_bytes(c, key)) {
        return false;
    }
    counter->bytes = key->type == KEY_ABSENT ? hll_empty() : key->value;
    /* One byte more than the longest counter is enough to show that a string is invalid. */
    uint64_t len = string_length(key) <= HLL_BYTES_MAX ? string_length(key) : HLL_BYTES_MAX + 1;
    if (key->large) {
        string_read(c, key, 0, len, buf_reserve(&counter->joined, len));
        counter->bytes = slice_of(counter->joined.ptr, len);
    }
    const struct recent_count *recent = recent_count_of(c, name);
    counter->recent = recent->len > 0 && slice_eq(counter->bytes, slice_of(recent->bytes, recent->len)) ? recent : NULL;
    enum hll_format format = counter->format = counter->recent != NULL ? recent->format : hll_check(counter->bytes);
    if (!command_charge(c, OPEN_WORK + (format == HLL_DENSE ? DENSE_CHECK_WORK : len * SPARSE_BYTE_WORK))) {
        return false;
    }
    if (format == HLL_FOREIGN) {
        return command_error(c, "WRONGTYPE", "Key is not a valid HyperLogLog string value.");
    }
    return format != HLL_CORRUPT || command_error(c, "INVALIDOBJ", "Corrupted HLL object detected");
}

/* Stores a counter and keeps the key's expiry. If that fails, an error replaces the reply. */
static void store_counter(struct command_context *c, struct key *key, slice_t bytes)
{
    key->type = KEY_STRING;
    key->value = bytes;
    key->large = false;
    if (key_modified(c, key)) {
        key_event(c, key->name, KEY_STRING, "pfadd");
    }
}

/* Adds all keys of the command to a union, and pays for one pass over the result. */
static bool merge_keys(struct command_context *c, struct hll_union *all)
{
    struct counter counter = {0};
    bool ok = command_charge(c, PASS_WORK);
    for (uint32_t i = 1; ok && i < c->argc; i++) {
        ok = open_counter(c, c->argv[i], false, &counter) && command_charge(c, counter.bytes.len);
        if (ok) {
            hll_union_add(all, counter.bytes);
        }
    }
    buf_fini(&counter.joined);
    return ok;
}

static void pfadd_command(struct command_context *c)
{
    struct counter counter = {0};
    struct buf updated = {0};
    uint64_t work = 0;
    for (uint32_t i = 2; i < c->argc; i++) {
        work += ELEMENT_WORK + c->argv[i].len / COPY_BYTES_PER_WORK;
    }
    if (open_counter(c, c->argv[1], true, &counter) && command_charge(c, work)) {
        bool grew = hll_add(counter.bytes, c->argv + 2, c->argc - 2, &updated), is_new = counter.key.type == KEY_ABSENT;
        resp_int(c->reply, grew || is_new);
        if (grew || is_new) {
            store_counter(c, &counter.key, grew ? buf_slice(&updated) : counter.bytes);
        }
    }
    buf_fini(&updated);
    buf_fini(&counter.joined);
}

static int64_t count_and_remember(const struct command_context *c, const struct counter *counter)
{
    int64_t count = hll_count(counter->bytes);
    struct recent_count *recent = recent_count_of(c, counter->key.name);
    if (counter->bytes.len <= sizeof recent->bytes) {
        recent->format = counter->format;
        recent->count = count;
        recent->len = counter->bytes.len;
        memcpy(recent->bytes, counter->bytes.ptr, recent->len);
    }
    return count;
}

static void pfcount_command(struct command_context *c)
{
    if (c->argc > 2) {
        struct hll_union all = {0};
        if (merge_keys(c, &all)) {
            resp_int(c->reply, hll_union_count(&all));
        }
        return;
    }
    struct counter counter = {0};
    if (open_counter(c, c->argv[1], false, &counter) && command_charge(c, counter.bytes.len)) {
        resp_int(c->reply, counter.recent != NULL ? counter.recent->count : count_and_remember(c, &counter));
    }
    buf_fini(&counter.joined);
}

static void pfmerge_command(struct command_context *c)
{
    struct hll_union all = {0};
    struct counter destination = {0};
    struct buf merged = {0};
    if (merge_keys(c, &all) && open_counter(c, c->argv[1], true, &destination)) {
        hll_union_encode(&all, destination.bytes, &merged);
        resp_simple(c->reply, "OK");
        store_counter(c, &destination.key, buf_slice(&merged));
    }
    buf_fini(&merged);
    buf_fini(&destination.joined);
}

static const struct command ROWS[] = {
    {"PFADD", -2, KEY_WRITE | CMD_FAST | CMD_MANY_ARGS, engine_handle, "hyperloglog",
     "Adds elements to a HyperLogLog, and returns 1 if that changed it.", "key [element [element ...]]", "0.7.0",
     FEATURE_REDIS_7_4, ONE_KEY, pfadd_command, TRAIT_CACHED | TRAIT_GROWS},
    {"PFCOUNT", -2, KEY_READ | CMD_MANY_ARGS, engine_handle, "hyperloglog",
     "Estimates the number of distinct elements in the union of HyperLogLogs.", "key [key ...]", "0.7.0",
     FEATURE_REDIS_7_4, ALL_KEYS, pfcount_command, TRAIT_CACHED},
    {"PFMERGE", -2, KEY_WRITE | CMD_MANY_ARGS, engine_handle, "hyperloglog", "Merges HyperLogLogs into the first one.",
     "destination [source [source ...]]", "0.7.0", FEATURE_REDIS_7_4, ALL_KEYS, pfmerge_command, TRAIT_GROWS},
};
const struct command_table hyperloglog_rows = COMMAND_TABLE(ROWS);
