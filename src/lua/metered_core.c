/* Wraps functions of Lua's core so that their work counts towards the script's limit (meter.h).
 * tools/codegen/metered_lua.py renames the originals to core_*. Each wrapper charges for the work of the original and
 * calls it. That work includes walking hash collision chains, which a script can make long, and skipping empty table
 * slots. Wrappers that modify a table also refuse to modify the libraries' tables.
 *
 * A wrong charge can make a script stop too early or too late, but equally on all replicas. It cannot change a
 * result. */
#include "lua/metered_core.h"

#include <limits.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "lua/lua_internals.h"
#include "lua/meter.h"
#include "lua/metered_libc.h"
#include "utils/alloc.h"

/* Collision chains are charged only in tables with at least 2^CHAINS_FROM hash slots (Lua's "nodes"), and rehashing
 * only from 2^GROWS_FROM. In smaller tables both are cheap. WORK_HOP is the charge for one step along a chain. */
enum { CHAINS_FROM = 4, GROWS_FROM = 8, WORK_HOP = 2, WORK_PER_BYTE = 4, WORK_NEXT = 48, WORK_NESTED_CALL = 64 };

/* Returns the index of the node at which a key's collision chain starts, as mainposition() in Lua's ltable.c does. */
static uint32_t main_position(uint32_t log2_nodes, uint64_t key, int32_t type)
{
    uint32_t last = (1U << log2_nodes) - 1, half = (uint32_t)key;
    if (type == LUA_TSTRING) {
        return ((const struct lua_string *)(uintptr_t)key)->hash & last;
    }
    if (type == LUA_TBOOLEAN) {
        return half & last;
    }
    if (type == LUA_TNUMBER) {
        half = key << 1 == 0 ? 0 : half + (uint32_t)(key >> 32);
    }
    return half % (last | 1);
}

/* Lua sets only the lower half of a boolean. The rest is whatever the memory held, which must not affect a charge. */
__attribute__((noinline, cold)) static const struct lua_node *find_boolean(const struct lua_table *t, uint32_t key)
{
    const struct lua_node *n = &t->nodes[main_position(t->log2_nodes, key, LUA_TBOOLEAN)];
    for (; n != NULL && (n->key_type != LUA_TBOOLEAN || (uint32_t)n->key != key); n = n->next) {
        meter_charge(WORK_HOP);
    }
    return n;
}

/* Finds a key's node and charges for each node before it in the collision chain. Returns NULL if the key is absent. */
static inline const struct lua_node *walk_chain(const struct lua_table *t, uint64_t key, int32_t type)
{
    if (type == LUA_TBOOLEAN && meter->has_ceiling) {
        return find_boolean(t, (uint32_t)key);
    }
    if (type == LUA_TNUMBER && key << 1 == 0) {
        key = 0; /* -0 and +0 are the same key */
    }
    const struct lua_node *n = &t->nodes[main_position(t->log2_nodes, key, type)];
    uint64_t hops = 0;
    while (n != NULL && (n->key != key || (n->key_type != type && n->key_type != LUA_DEAD_KEY_TYPE))) {
        n = n->next;
        if ((++hops & 1023) == 0) {
            meter_charge(1024 * WORK_HOP);
        }
    }
    meter_charge((hops & 1023) * WORK_HOP);
    return n;
}

static void charge_key(const struct lua_table *t, uint64_t key, int32_t type)
{
    meter_charge(WORK_CALL);
    if (t->log2_nodes >= CHAINS_FROM && type != LUA_TNIL) {
        walk_chain(t, key, type);
    }
}

static uint64_t bits_of(double number)
{
    uint64_t bits = 0;
    memcpy(&bits, &number, sizeof bits);
    return bits;
}

static void charge_number(const struct lua_table *t, int key)
{
    if ((unsigned)key - 1U < (unsigned)t->array_size) {
        meter_charge(WORK_CALL);
    } else {
        charge_key(t, bits_of(key), LUA_TNUMBER);
    }
}

/* Returns the value of a string key that is the first in its collision chain, as most are, or else NULL. Finding such a
 * key costs no hops, and needs no second search by Lua. */
static struct lua_value *first_in_chain(const struct lua_table *t, const struct lua_string *key)
{
    struct lua_node *n = &t->nodes[key->hash & ((1U << t->log2_nodes) - 1)];
    return n->key_type == LUA_TSTRING && n->key == (uintptr_t)key ? &n->value : NULL;
}

const struct lua_value *luaH_getstr(struct lua_table *t, struct lua_string *key)
{
    meter_charge(WORK_CALL);
    const struct lua_value *value = first_in_chain(t, key);
    if (value != NULL) {
        return value;
    }
    const struct lua_node *n = t->log2_nodes >= CHAINS_FROM ? walk_chain(t, (uintptr_t)key, LUA_TSTRING) : NULL;
    return n != NULL && n->key_type == LUA_TSTRING ? &n->value : core_luaH_getstr(t, key);
}

const struct lua_value *luaH_getnum(struct lua_table *t, int key)
{
    charge_number(t, key);
    return core_luaH_getnum(t, key);
}

const struct lua_value *luaH_get(struct lua_table *t, const struct lua_value *key)
{
    if (key->type == LUA_TSTRING) {
        return luaH_getstr(t, key->as.object);
    }
    charge_key(t, key->as.bits, key->type);
    return core_luaH_get(t, key);
}

/* Charges for rehashing `t` into 2^log2_nodes nodes. Keys that are spread out at one size may all collide at the next,
 * which takes quadratic time. The charge is therefore made when Lua allocates the new nodes, before it moves any
 * key. */
static void charge_growth(const struct lua_table *t, uint32_t log2_nodes)
{
    enum { BUCKETS = 4096 };
    uint32_t used[BUCKETS] = {0}, nodes = 1U << t->log2_nodes;
    uint64_t pairs = 0, keys = 0;
    for (uint32_t i = 0; i < nodes; i++) {
        if (t->nodes[i].value.type != LUA_TNIL) {
            pairs += used[main_position(log2_nodes, t->nodes[i].key, t->nodes[i].key_type) % BUCKETS]++;
            keys++;
        }
    }
    /* `pairs` counts the pairs of keys that fall into one element of `used`. That array may be smaller than the table,
     * so subtract the collisions that would occur in it by chance. */
    uint64_t expected = keys * keys / BUCKETS;
    meter_charge(nodes + (pairs > expected ? (pairs - expected) * WORK_HOP : 0));
}

/* Works like charge_growth(), but counts exactly, because its estimate is far off for millions of keys. */
static void charge_exact_growth(const struct lua_table *t, uint32_t log2_nodes)
{
    enum { WORK_NODE = 128 };
    uint32_t *used = xcalloc((size_t)1 << log2_nodes, sizeof *used);
    uint64_t pairs = 0, nodes = UINT64_C(1) << t->log2_nodes;
    for (uint64_t i = 0; i < nodes; i++) {
        if (t->nodes[i].value.type != LUA_TNIL) {
            pairs += used[main_position(log2_nodes, t->nodes[i].key, t->nodes[i].key_type)]++;
        }
    }
    free(used);
    meter_charge(nodes * WORK_NODE + pairs * WORK_HOP);
}

/* This is not inlined, so that other allocations do not set up the large stack frame of charge_growth(). */
__attribute__((noinline)) static void *allocate_while_growing(size_t bytes)
{
    size_t nodes = bytes / sizeof(struct lua_node);
    if (bytes % sizeof(struct lua_node) == 0 && (nodes & (nodes - 1)) == 0) {
        (meter->has_ceiling ? charge_exact_growth : charge_growth)(meter->growing, (uint32_t)__builtin_ctzll(nodes));
    }
    return metered_malloc(bytes);
}

void *metered_lua_alloc(void *unused, void *block, size_t old_bytes, size_t bytes)
{
    (void)unused;
    (void)old_bytes;
    if (bytes == 0) {
        metered_free(block);
        return NULL;
    }
    if (block != NULL) {
        return metered_realloc(block, bytes);
    }
    return meter->growing != NULL ? allocate_while_growing(bytes) : metered_malloc(bytes);
}

/* Charges for the lookup before an assignment. If the key is new and the table is large, Lua may rehash the table, so
 * this sets meter->growing to make metered_lua_alloc charge for that. The caller clears the field after the assignment,
 * which is safe because rehashing raises no Lua error. */
static void begin_key(const struct lua_table *t, uint64_t key, int32_t type)
{
    if (t->log2_nodes >= CHAINS_FROM && walk_chain(t, key, type) == NULL) {
        meter->growing = t->log2_nodes >= GROWS_FROM ? t : NULL;
    }
}

static void check_writable(struct lua_State *L, const struct lua_table *t)
{
    if (meter->libraries_read_only && arena_is_fixed(meter->arena, t)) {
        luaG_runerror(L, "Attempt to modify a readonly table");
    }
}

struct lua_value *luaH_set(struct lua_State *L, struct lua_table *t, const struct lua_value *key)
{
    check_writable(L, t);
    meter_charge(WORK_CALL);
    if (key->type != LUA_TNIL && (key->type != LUA_TNUMBER || !isnan(key->as.number))) {
        begin_key(t, key->as.bits, key->type);
    }
    struct lua_value *slot = core_luaH_set(L, t, key);
    meter->growing = NULL;
    return slot;
}

struct lua_value *luaH_setnum(struct lua_State *L, struct lua_table *t, int key)
{
    check_writable(L, t);
    meter_charge(WORK_CALL);
    if ((unsigned)key - 1U >= (unsigned)t->array_size) {
        begin_key(t, bits_of(key), LUA_TNUMBER);
    }
    struct lua_value *slot = core_luaH_setnum(L, t, key);
    meter->growing = NULL;
    return slot;
}

struct lua_value *luaH_setstr(struct lua_State *L, struct lua_table *t, struct lua_string *key)
{
    check_writable(L, t);
    meter_charge(WORK_CALL);
    begin_key(t, (uintptr_t)key, LUA_TSTRING);
    struct lua_value *slot = core_luaH_setstr(L, t, key);
    meter->growing = NULL;
    return slot;
}

/* Returns the position, counted over the array part and then the hash part, at which a traversal continues after
 * `key`. */
static uint64_t index_of(const struct lua_table *t, const struct lua_value *key)
{
    if (key->type == LUA_TNIL) {
        return 0;
    }
    if (key->type == LUA_TNUMBER && key->as.number >= 1 && key->as.number <= t->array_size &&
        key->as.number == metered_floor(key->as.number)) {
        return (uint64_t)key->as.number;
    }
    const struct lua_node *n = walk_chain(t, key->as.bits, key->type);
    return (uint64_t)t->array_size + (n == NULL ? 1ULL << t->log2_nodes : (uint64_t)(n - t->nodes) + 1);
}

int luaH_next(struct lua_State *L, struct lua_table *t, struct lua_value *key)
{
    uint64_t from = index_of(t, key);
    int found = core_luaH_next(L, t, key);
    uint64_t to = found ? index_of(t, key) : (uint64_t)t->array_size + (1ULL << t->log2_nodes);
    meter_charge((meter->has_ceiling ? WORK_NEXT : WORK_CALL) + (to > from ? to - from : 0));
    return found;
}

/* Charges for the length operator (#). If the array part is full, Lua looks for a missing integer key by doubling the
 * index. If none is missing up to INT_MAX, it falls back to a linear search from 1, which is charged per key. */
int luaH_getn(struct lua_table *t)
{
    int64_t tried = t->array_size + 1LL;
    if (t->log2_nodes > 0 && (t->array_size == 0 || t->array[t->array_size - 1].type != LUA_TNIL)) {
        while (tried <= INT_MAX && luaH_getnum(t, (int)tried)->type != LUA_TNIL) {
            tried *= 2;
        }
    }
    int n = core_luaH_getn(t);
    meter_charge_by_version(0, (uint64_t)(31 - __builtin_clz((unsigned)n | 1)) * WORK_HOP * 2); /* a binary search */
    meter_charge(WORK_CALL + (tried > INT_MAX ? (uint64_t)n * WORK_CALL : 0));
    return n;
}

/* Charges for the values from `first` to the top of the stack, which a call or a return moves. Only memory limits their
 * number. */
static void charge_values(const struct lua_State *L, const struct lua_value *first)
{
    int64_t n = ((const struct lua_thread *)L)->top - first;
    meter_charge(WORK_CALL + (n > 0 ? (uint64_t)n : 0));
}

int luaD_precall(struct lua_State *L, struct lua_value *function, int results)
{
    charge_values(L, function);
    return core_luaD_precall(L, function, results);
}

/* Lua calls the iterator of a `for` loop, a metamethod or a comparison this way, which bypasses the wrapper above. */
void luaD_call(struct lua_State *L, struct lua_value *function, int results)
{
    meter_charge_by_version(0, WORK_NESTED_CALL);
    core_luaD_call(L, function, results);
}

int luaD_poscall(struct lua_State *L, struct lua_value *first)
{
    charge_values(L, first);
    return core_luaD_poscall(L, first);
}

/* Charges in advance for the `size` values that the caller is about to push. */
int lua_checkstack(lua_State *L, int size)
{
    meter_charge(size > 0 ? (uint64_t)size * WORK_HOP : 0);
    return core_lua_checkstack(L, size);
}

/* Replaces lua_tolstring in cjson only. It charges per byte, because cjson scans the whole string each time it meets
 * it. */
const char *metered_lua_tolstring(lua_State *L, int index, size_t *size)
{
    const char *text = lua_tolstring(L, index, size);
    size_t bytes = text != NULL && size != NULL ? *size : 0;
    meter_charge(bytes * WORK_PER_BYTE);
    /* cjson reserves six bytes for each, in a buffer whose size is an int that must not overflow (CVE-2022-24834). */
    if (bytes > (size_t)ARENA_BLOCK_BYTES_MAX / 32 * 5) {
        meter_abort(SCRIPT_OUT_OF_MEMORY);
    }
    return text;
}

const char *metered_luaL_checklstring(lua_State *L, int index, size_t *size)
{
    const char *text = luaL_checklstring(L, index, size);
    meter_charge(size != NULL ? *size * WORK_PER_BYTE : 0);
    return text;
}

/* Converts NaN and out-of-range numbers to INT64_MIN on every processor, as x86 does. */
lua_Integer lua_tointeger(lua_State *L, int index)
{
    double value = lua_tonumber(L, index);
    return value >= -TWO_TO_63 && value < TWO_TO_63 ? (lua_Integer)value : INT64_MIN;
}

/* Returns the position of the current instruction in the running Lua function, or in the caller of a C function. */
static uint64_t failing_position(const struct lua_thread *thread)
{
    const struct lua_frame *frame = thread->call;
    for (int level = 0; level < 2 && frame != thread->base_call; level++, frame--) {
        const struct lua_closure *closure = frame->function->as.object;
        if (frame->function->type == LUA_TFUNCTION && !closure->is_c) {
            uintptr_t pc = (uintptr_t)(level == 0 ? thread->saved_pc : frame->saved_pc);
            uint64_t position = (pc - (uintptr_t)closure->prototype->code) / sizeof(uint32_t);
            return position < meter->text_bytes ? position : meter->text_bytes;
        }
    }
    return 0;
}

/* Charges for raising an error. Lua scans the failing function's instructions from the start to name the variable in
 * its message. Without a ceiling, the length of the script's source stands for their number. */
void luaD_throw(struct lua_State *L, int status)
{
    enum { WORK_THROW = 100 };
    meter_charge(meter->has_ceiling ? WORK_THROW + failing_position((const void *)L) * WORK_HOP
                                    : WORK_CALL + meter->text_bytes / 2);
    core_luaD_throw(L, status);
}

/* Charges for walking a list of jumps, which are linked through their offsets, to its end. */
static void charge_jumps(const struct lua_compilation *function, int32_t at)
{
    enum { NO_JUMP = -1, OFFSET_SHIFT = 14, OFFSET_BIAS = (1 << 17) - 1 };
    while (meter->has_ceiling && at != NO_JUMP) {
        int32_t offset = (int32_t)(function->prototype->code[at] >> OFFSET_SHIFT) - OFFSET_BIAS;
        at = offset == NO_JUMP ? NO_JUMP : at + 1 + offset;
        meter_charge(WORK_INSTRUCTION);
    }
}

/* The compiler calls this for each `elseif` and `break`. */
void luaK_concat(struct lua_compilation *function, int *list, int other)
{
    charge_jumps(function, *list);
    core_luaK_concat(function, list, other);
}

/* The compiler calls this for each binary operator. `and` and `or` append to the lists of the left operand. */
void luaK_infix(struct lua_compilation *function, int operation, struct lua_expression *left)
{
    charge_jumps(function, left->true_jumps);
    charge_jumps(function, left->false_jumps);
    core_luaK_infix(function, operation, left);
}

int lua_setmetatable(lua_State *L, int index)
{
    if (lua_istable(L, index)) {
        check_writable(L, lua_topointer(L, index));
    }
    return core_lua_setmetatable(L, index);
}
