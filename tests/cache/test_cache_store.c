/* Compares the key store with a naive model at the newest cluster version. Keys are read and written through
 * cache_sm_store.h, as the command engine does it. test_cache_sm.c covers the entries of older cluster versions.
 *
 * A second replica with other hash keys applies the same entries. From time to time it is replaced by one that was
 * restored from a snapshot, which the first replica has written in slices while it applied further entries. */
#include "../utils/test.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/state_machine/tenant_rule.h"
#include "utils/array.h"
#include "utils/database.h"
#include "utils/prng.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    KEYS = 128,
    USED_DATABASES = 3,
    GUARDED_KEYS = 32, /* The guards of so few keys are never folded. */
    SHORT_BYTES_MAX = 40,
    VALUE_BYTES_MAX = 2 * STORE_ATTACHED_BYTES_MAX,
    MEMORY_BYTES = 24 * 1024,
    COMMANDS_MAX = 6,
    SEEDS = 3,
    STEPS = 20000,
    CHECK_EVERY = 64,
};

enum command_kind { SET, SET_FENCED, DELETE, EXPIRE, EDIT, RENAME, CLEAR, CLEAR_DATABASE, COMMAND_KINDS };

struct command {
    enum command_kind kind;
    uint32_t key, target; /* The target is the new name in a RENAME. */
    uint32_t offset;      /* This is where an EDIT begins. */
    slice_t bytes;
    uint64_t expire_ms, token;
};

/* An entry holds either commands, or the encoding of one of the store's own operations. */
struct entry {
    uint64_t index, now_ms, downtime_ms;
    struct command commands[COMMANDS_MAX];
    uint32_t n_commands;
    struct buf encoded;
};

struct model_key {
    char name[16];
    bool stored; /* The key has a value, which may have expired. */
    uint8_t value[VALUE_BYTES_MAX];
    size_t len;
    uint64_t expire_key_ms; /* Key time is log time plus downtime. */
    uint64_t token;         /* This is 0 if the key has no guard. */
    uint64_t version;
    /* A client has been watching the key since watch_index. */
    uint64_t watch_index;
    bool existed_at_watch, written_since_watch;
};

static struct {
    struct prng prng;
    uint8_t random_bytes[2 * VALUE_BYTES_MAX]; /* All values are slices of these bytes. */
    struct model_key keys[KEYS];
    struct cache_sm *first, *second;
    struct cache_out out;
    uint64_t index, now_ms, downtime_ms;
    /* The snapshot in progress, and the entries that were applied since it began. */
    bool saving;
    struct buf snapshot;
    uint64_t snapshot_digest;
    struct entry *log;
    uint32_t n_log, cap_log;
    /* These counts show that the random steps have reached every case. */
    uint32_t executed[COMMAND_KINDS], refusals, restores;
} w;

static uint32_t below(uint64_t n)
{
    return (uint32_t)prng_below(&w.prng, n);
}

static slice_t name_of(uint32_t key)
{
    return slice_str(w.keys[key].name);
}

static slice_t guard_of(uint64_t token)
{
    return token != 0 ? SLICE_LIT("lock") : SLICE_NONE;
}

static struct cache_sm *store_new(void)
{
    struct cache_sm *store = cache_sm_new(&(struct cache_sm_options){.hash_key = prng_u64(&w.prng),
                                                                     .own_key = prng_u64(&w.prng),
                                                                     .memory_bytes = MEMORY_BYTES,
                                                                     .dedup_ms = 1000,
                                                                     .dedup_count = 100});
    cache_sm_set_version(store, CLUSTER_VERSION_NEWEST);
    return store;
}

/* --- The model */

static bool model_lives(const struct model_key *x)
{
    return x->stored && (x->expire_key_ms == 0 || x->expire_key_ms > w.now_ms + w.downtime_ms);
}

static void model_touch(struct model_key *x)
{
    x->version = w.index;
    x->written_since_watch = true;
}

static void model_set_expiry(struct model_key *x, uint64_t expire_ms)
{
    x->expire_key_ms = expire_ms != 0 ? expire_ms + w.downtime_ms : 0;
    model_touch(x);
}

static void model_set(struct model_key *x, slice_t value, uint64_t expire_ms)
{
    x->stored = true;
    x->len = value.len;
    memcpy(x->value, value.ptr, value.len);
    model_set_expiry(x, expire_ms);
}

static void model_delete(struct model_key *x)
{
    x->stored = false;
    model_touch(x);
}

static void model_edit(struct model_key *x, size_t offset, slice_t bytes)
{
    while (x->len < offset + bytes.len) {
        x->value[x->len++] = 0;
    }
    memcpy(x->value + offset, bytes.ptr, bytes.len);
    model_touch(x);
}

static void model_clear(uint32_t database)
{
    for (struct model_key *x = w.keys; x < w.keys + KEYS; x++) {
        if (database != DATABASES && database != database_of(slice_str(x->name))) {
            continue;
        }
        x->written_since_watch |= model_lives(x);
        x->stored = false;
        x->token = database == DATABASES ? 0 : x->token;
        x->version = w.index;
    }
}

/* Returns false if the command has nothing to do. */
static bool model_accepts(const struct command *c)
{
    const struct model_key *x = &w.keys[c->key];
    switch (c->kind) {
    case SET_FENCED:
        return c->token >= x->token;
    case DELETE:
    case EXPIRE:
        return model_lives(x);
    case EDIT:
        return model_lives(x) && x->len > STORE_ATTACHED_BYTES_MAX;
    case RENAME:
        return model_lives(x) && c->key != c->target;
    default:
        return true;
    }
}

static void model_execute(const struct command *c)
{
    struct model_key *x = &w.keys[c->key], *target = &w.keys[c->target];
    switch (c->kind) {
    case SET:
        model_set(x, c->bytes, c->expire_ms);
        break;
    case SET_FENCED:
        model_set(x, c->bytes, c->expire_ms);
        x->token = c->token;
        break;
    case DELETE:
        model_delete(x);
        break;
    case EXPIRE:
        model_set_expiry(x, c->expire_ms);
        break;
    case EDIT:
        model_edit(x, c->offset, c->bytes);
        break;
    case RENAME:
        model_set(target, slice_of(x->value, x->len), 0);
        target->expire_key_ms = x->expire_key_ms;
        model_delete(x);
        break;
    default:
        model_clear(c->kind == CLEAR ? DATABASES : database_of(name_of(c->key)));
    }
}

/* --- Comparing a store with the model */

static void assert_item(const struct model_key *x, const struct cache_item *item)
{
    bool lives = model_lives(x);
    assert_int_equal(item->exists, lives);
    assert_true(slice_eq(item->value, slice_of(x->value, lives ? x->len : 0)));
    assert_int_equal(item->expire_ms, lives && x->expire_key_ms != 0 ? x->expire_key_ms - w.downtime_ms : 0);
    assert_true(slice_eq(item->guard, guard_of(x->token)));
    assert_int_equal(item->token, x->token);
}

/* After a CLEAR, an absent key may count as changed because another key has the same hash bucket. */
static void assert_watch(struct cache_sm *store, uint32_t key)
{
    const struct model_key *x = &w.keys[key];
    uint8_t was = x->existed_at_watch ? CACHE_WAS_THERE : 0;
    bool changed = cache_sm_changed_since(store, name_of(key), w.now_ms, x->watch_index, was);
    if (x->written_since_watch || x->existed_at_watch != model_lives(x)) {
        assert_true(changed);
    } else if (x->version <= x->watch_index) {
        assert_false(changed);
    }
}

static void assert_key(struct cache_sm *store, uint32_t key)
{
    const struct model_key *x = &w.keys[key];
    struct cache_item item;
    struct store_position position;
    cache_sm_read(store, name_of(key), w.now_ms, &item, &position);
    assert_item(x, &item);
    assert_int_equal(cache_sm_version(store, name_of(key), &position), x->version);
    assert_watch(store, key);
}

static void assert_scan(struct cache_sm *store)
{
    struct buf names = {0};
    struct store_scan scan = {.count = 10, .types = 1, .keys = &names};
    uint32_t listed[KEYS] = {0};
    do {
        cache_sm_scan(store, w.now_ms, &scan);
    } while (scan.cursor != 0 || ++scan.database < USED_DATABASES);
    for (struct reader r = reader_of(buf_slice(&names)); reader_left(&r) > 0;) {
        slice_t name = reader_bytes(&r);
        bool is_known = false;
        for (uint32_t key = 0; key < KEYS && !is_known; key++) {
            is_known = slice_eq(name, name_of(key));
            listed[key] += is_known;
        }
        assert_true(is_known);
    }
    for (uint32_t key = 0; key < KEYS; key++) {
        assert_int_equal(listed[key], model_lives(&w.keys[key]));
    }
    buf_fini(&names);
}

static void assert_store(struct cache_sm *store)
{
    uint64_t stored[USED_DATABASES] = {0}, next_due_ms = UINT64_MAX;
    for (uint32_t key = 0; key < KEYS; key++) {
        const struct model_key *x = &w.keys[key];
        assert_key(store, key);
        stored[database_of(name_of(key))] += x->stored;
        if (x->stored && x->expire_key_ms != 0) {
            uint64_t due_ms = x->expire_key_ms > w.downtime_ms ? x->expire_key_ms - w.downtime_ms : 0;
            next_due_ms = due_ms < next_due_ms ? due_ms : next_due_ms;
        }
    }
    for (uint32_t i = 0; i < USED_DATABASES; i++) {
        assert_int_equal(cache_sm_database(store, i).keys, stored[i]);
    }
    assert_int_equal(cache_sm_next_due_ms(store), next_due_ms);
    assert_scan(store);
    cache_sm_check(store);
}

/* --- Applying entries to a store */

/* Returns true if the database is small enough to grow beyond the limit. */
static bool fits_reserve(const struct cache_sm *store, uint32_t database, uint64_t growth)
{
    uint64_t used[DATABASES];
    for (uint32_t i = 0; i < DATABASES; i++) {
        used[i] = cache_sm_database_bytes(store, i) + (i == database ? growth : 0);
    }
    struct tenant_budget budget = tenant_memory_budget(MEMORY_BYTES, used);
    assert_int_equal(budget.total, cache_sm_usage(store).bytes + growth);
    return used[database] < tenant_limit(budget, used[database], 0);
}

/* Writes a key within the memory limit, and returns false if the store refuses that. */
static bool write_bounded(struct cache_sm *store, slice_t name, const struct cache_item *item, bool existed,
                          const struct store_position *position)
{
    uint64_t used = cache_sm_usage(store).bytes, growth = cache_sm_growth(store, name, item, position);
    bool fits = growth == 0 || used + growth <= MEMORY_BYTES || fits_reserve(store, database_of(name), growth);
    assert_int_equal(cache_sm_write(store, name, item, position, 0), !fits     ? STORE_NO_MEMORY
                                                                     : existed ? STORE_CHANGED
                                                                               : STORE_CREATED);
    assert_true(cache_sm_usage(store).bytes <= used + (fits ? growth : 0));
    return fits;
}

static void write_unbounded(struct cache_sm *store, uint32_t key, const struct cache_item *item,
                            const struct store_position *position, unsigned flags)
{
    enum store_result result = cache_sm_write(store, name_of(key), item, position, flags | STORE_UNBOUNDED);
    assert_true(result == STORE_CHANGED || result == STORE_CREATED);
}

/* The guard belongs to a key's name, so it stays when the value is deleted or renamed. */
static void delete_key(struct cache_sm *store, uint32_t key, uint64_t token, const struct store_position *position)
{
    write_unbounded(store, key, &(struct cache_item){.guard = guard_of(token), .token = token}, position, 0);
}

static void rename_key(struct cache_sm *store, const struct command *c, struct cache_item item,
                       const struct store_position *opened, unsigned flags)
{
    struct cache_item replaced;
    struct store_position position;
    uint64_t token = item.token;
    cache_sm_read(store, name_of(c->target), 0, &replaced, &position);
    item.guard = guard_of(replaced.token);
    item.token = replaced.token;
    write_unbounded(store, c->target, &item, &position, flags);
    delete_key(store, c->key, token, opened);
}

enum outcome { SKIPPED, REFUSED, EXECUTED };

/* `opened` is the position that the key had before the entry's first command, which may be outdated by now. */
static enum outcome execute(struct cache_sm *store, const struct command *c, uint64_t now_ms,
                            const struct store_position *opened)
{
    slice_t name = name_of(c->key);
    struct cache_item item;
    struct store_position position;
    cache_sm_read(store, name, now_ms, &item, &position);
    unsigned shared = item.exists && cache_sm_is_detached(&position) ? STORE_SHARED : 0;
    if (c->kind == CLEAR) {
        cache_sm_clear(store);
    } else if (c->kind == CLEAR_DATABASE) {
        cache_sm_clear_database(store, database_of(name));
    } else if (c->kind == SET || (c->kind == SET_FENCED && !cache_sm_is_fenced(store, name, guard_of(1), c->token))) {
        uint64_t token = c->kind == SET ? item.token : c->token;
        struct cache_item written = {
            .exists = true, .value = c->bytes, .expire_ms = c->expire_ms, .guard = guard_of(token), .token = token};
        return write_bounded(store, name, &written, item.exists, opened) ? EXECUTED : REFUSED;
    } else if (c->kind == DELETE && item.exists) {
        delete_key(store, c->key, item.token, opened);
    } else if (c->kind == EXPIRE && item.exists) {
        item.expire_ms = c->expire_ms;
        write_unbounded(store, c->key, &item, opened, shared);
    } else if (c->kind == EDIT && shared != 0) {
        write_unbounded(store, c->key, &item, opened, shared);
        cache_sm_read(store, name, now_ms, &item, &position);
        cache_sm_edit(store, &position, c->offset, c->bytes);
    } else if (c->kind == RENAME && item.exists && c->key != c->target) {
        rename_key(store, c, item, opened, shared);
    } else {
        return SKIPPED;
    }
    return EXECUTED;
}

static void execute_with_model(const struct command *c, const struct store_position *opened)
{
    struct cache_item item;
    cache_sm_read_again(w.first, name_of(c->key), w.now_ms, &item, opened);
    assert_item(&w.keys[c->key], &item);
    enum outcome outcome = execute(w.first, c, w.now_ms, opened);
    assert_int_equal(outcome != SKIPPED, model_accepts(c));
    if (outcome == EXECUTED) {
        model_execute(c);
        w.executed[c->kind]++;
    }
    w.refusals += outcome == REFUSED;
    assert_key(w.first, c->key);
    assert_key(w.first, c->target);
}

/* The model follows the commands of the first replica. */
static void apply_commands(struct cache_sm *store, const struct entry *e)
{
    struct store_position opened[COMMANDS_MAX];
    struct cache_item item;
    cache_sm_begin(store, e->index, e->now_ms);
    for (uint32_t i = 0; i < e->n_commands; i++) {
        cache_sm_read(store, name_of(e->commands[i].key), e->now_ms, &item, &opened[i]);
    }
    for (uint32_t i = 0; i < e->n_commands; i++) {
        if (store == w.first) {
            execute_with_model(&e->commands[i], &opened[i]);
        } else {
            execute(store, &e->commands[i], e->now_ms, &opened[i]);
        }
    }
    cache_sm_end(store);
}

static void apply(struct cache_sm *store, const struct entry *e)
{
    cache_sm_set_downtime(store, e->downtime_ms);
    if (e->n_commands > 0) {
        apply_commands(store, e);
    } else {
        cache_out_clear(&w.out);
        cache_sm_apply(store, e->index, e->now_ms, buf_slice(&e->encoded), &w.out);
        assert_int_equal(w.out.n_results, 1);
    }
    cache_cleared_free(cache_sm_take_cleared(store));
}

/* --- Random steps */

/* Advances the log and its clocks, and returns an empty entry for them. */
static struct entry next_entry(void)
{
    w.index += 1 + below(2);
    w.now_ms += below(4);
    w.downtime_ms += below(500) == 0 ? below(100) : 0;
    return (struct entry){.index = w.index, .now_ms = w.now_ms, .downtime_ms = w.downtime_ms};
}

/* Applies an entry to both replicas, and takes its encoding. */
static void commit(struct entry *e)
{
    apply(w.first, e);
    apply(w.second, e);
    assert_int_equal(cache_sm_digest(w.first), cache_sm_digest(w.second));
    if (w.saving) {
        *array_push(w.log, w.n_log, w.cap_log) = *e;
    } else {
        buf_fini(&e->encoded);
    }
}

static uint64_t random_expiry(void)
{
    return below(3) != 0 ? 0 : w.now_ms + 1 + below(below(2) != 0 ? 5 : 300);
}

/* A long value has about the length from which strings are detached. */
static slice_t random_value(bool may_be_long)
{
    size_t base = may_be_long && below(4) == 0 ? STORE_ATTACHED_BYTES_MAX - SHORT_BYTES_MAX / 4 : 0;
    return slice_of(w.random_bytes + below(VALUE_BYTES_MAX), base + below(SHORT_BYTES_MAX));
}

static struct command random_command(void)
{
    struct command c = {.kind = below(1000) == 0 ? CLEAR : below(3) == 0 ? SET : (enum command_kind)below(CLEAR)};
    c.kind = below(300) == 0 ? CLEAR_DATABASE : c.kind;
    c.key = below(c.kind == SET_FENCED ? GUARDED_KEYS : KEYS);
    c.target = below(KEYS);
    c.offset = below(VALUE_BYTES_MAX - SHORT_BYTES_MAX);
    c.bytes = random_value(c.kind != EDIT);
    c.expire_ms = random_expiry();
    c.token = 1 + below(1000);
    return c;
}

static void step_commands(void)
{
    struct entry e = next_entry();
    for (uint32_t n = 1 + below(COMMANDS_MAX); e.n_commands < n;) {
        e.commands[e.n_commands++] = random_command();
    }
    commit(&e);
}

/* A key that expires keeps its version. */
static void step_due(void)
{
    struct entry e = next_entry();
    cache_put_head(&e.encoded, CACHE_ENTRY_DUE, (struct request_id){0}, 0);
    buf_put_u64(&e.encoded, w.now_ms);
    commit(&e);
    for (struct model_key *x = w.keys; x < w.keys + KEYS; x++) {
        x->stored = model_lives(x);
    }
}

/* An owner flushes a value under write-back. The store must refuse it if the key has a newer version (MC8). */
static void step_flush(void)
{
    struct entry e = next_entry();
    uint32_t key = below(KEYS);
    struct model_key *x = &w.keys[key];
    bool is_late = x->version > 0 && below(3) == 0;
    struct cache_item item = {.exists = true, .guard = guard_of(x->token), .token = x->token};
    item.value = random_value(true);
    item.expire_ms = random_expiry();
    cache_put_head(&e.encoded, CACHE_ENTRY_FLUSH, (struct request_id){0}, 0);
    buf_put_bytes(&e.encoded, name_of(key));
    buf_put_u64(&e.encoded, x->version - is_late);
    cache_put_item(&e.encoded, &item);
    commit(&e);
    if (!is_late) {
        model_set(x, item.value, item.expire_ms);
    }
    assert_key(w.first, key);
}

static void step_fence(void)
{
    struct entry e = next_entry();
    uint32_t key = below(KEYS);
    cache_put_head(&e.encoded, CACHE_ENTRY_FENCE, (struct request_id){0}, 0);
    buf_put_bytes(&e.encoded, name_of(key));
    commit(&e);
    model_touch(&w.keys[key]);
    assert_key(w.first, key);
}

static void step_watch(void)
{
    struct model_key *x = &w.keys[below(KEYS)];
    x->watch_index = w.index;
    x->existed_at_watch = model_lives(x);
    x->written_since_watch = false;
}

static void replace_second_replica(void)
{
    cache_sm_free(w.second);
    w.second = store_new();
    for (struct reader r = reader_of(buf_slice(&w.snapshot)); reader_left(&r) > 0;) {
        size_t bytes = 1 + below(3000);
        bytes = bytes < reader_left(&r) ? bytes : reader_left(&r);
        assert_true(cache_sm_restore_piece(w.second, reader_take(&r, bytes)));
    }
    assert_true(cache_sm_restore_end(w.second));
    assert_int_equal(cache_sm_digest(w.second), w.snapshot_digest);
    for (uint32_t i = 0; i < w.n_log; i++) {
        apply(w.second, &w.log[i]);
    }
    cache_sm_set_downtime(w.second, w.downtime_ms);
    assert_int_equal(cache_sm_digest(w.second), cache_sm_digest(w.first));
    assert_store(w.second);
    w.restores++;
}

static void forget_snapshot(void)
{
    while (w.n_log > 0) {
        buf_fini(&w.log[--w.n_log].encoded);
    }
    buf_fini(&w.snapshot);
    w.saving = false;
}

static void step_snapshot(void)
{
    if (!w.saving) {
        cache_sm_snapshot_begin(w.first);
        w.snapshot_digest = cache_sm_digest(w.first);
        w.saving = true;
    } else if (below(30) == 0) {
        cache_sm_snapshot_abort(w.first);
        forget_snapshot();
    } else if (cache_sm_snapshot_step(w.first, below(4000), &w.snapshot)) {
        replace_second_replica();
        forget_snapshot();
    }
}

static void step(void)
{
    uint32_t percent = below(100);
    if (percent < 60) {
        step_commands();
    } else if (percent < 75) {
        step_watch();
    } else if (percent < 85) {
        step_snapshot();
    } else if (percent < 91) {
        step_flush();
    } else if (percent < 95) {
        step_fence();
    } else {
        step_due();
    }
}

static void begin(uint64_t seed)
{
    memset(&w, 0, sizeof w);
    prng_init(&w.prng, seed);
    for (size_t i = 0; i < sizeof w.random_bytes; i++) {
        w.random_bytes[i] = (uint8_t)below(256);
    }
    for (uint32_t key = 0; key < KEYS; key++) {
        snprintf(w.keys[key].name, sizeof w.keys[key].name, "{db#%u}key:%u", key % USED_DATABASES, key);
    }
    w.now_ms = 1000;
    w.first = store_new();
    w.second = store_new();
    cache_out_init(&w.out);
}

static void end(void)
{
    forget_snapshot();
    free(w.log);
    cache_out_fini(&w.out);
    cache_sm_free(w.first);
    cache_sm_free(w.second);
}

static void test_the_store_agrees_with_its_model(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        begin(seed);
        for (uint32_t i = 1; i <= STEPS; i++) {
            step();
            if (i % CHECK_EVERY == 0 || i == STEPS) {
                assert_store(w.first);
                assert_store(w.second);
            }
        }
        for (uint32_t kind = 0; kind < COMMAND_KINDS; kind++) {
            assert_true(w.executed[kind] > 0);
        }
        assert_true(w.refusals > 0 && w.restores > 0);
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_the_store_agrees_with_its_model)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
