/* A key of memory as one allocation: version, lengths, then what it has of expiry and guard, key and value, without gaps.
 *
 * Not responsible for where cells are found (cache_sm_table.c, cache_sm_due.c). A cell's fields are read byte by byte: nothing in it is aligned. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/limits.h"

#include <stdlib.h>

_Static_assert((int)LIMIT_STORED_KEY_BYTES <= (int)CELL_KEY, "a key's length fits into its bits");

_Static_assert(CACHE_TYPE_MAX < 8, "a type fits into its bits");

/* Hashes that decide what replicas compare have a key of their own: options.hash_key is for tables. */
static const uint64_t DIGEST_KEY = 0x63656c6c73756d31u;

static size_t item_size(slice_t key, const struct cache_item *item)
{
    size_t guard = item->guard.len > 0 ? CELL_GUARD_BYTES + item->guard.len : 0;
    return sizeof(struct cell) + (item->exists && item->expire_ms != 0 ? CELL_DUE_BYTES : 0) + guard + key.len + (item->exists ? item->value.len : 0);
}

static uint32_t item_bits(slice_t key, const struct cache_item *item)
{
    bool due = item->exists && item->expire_ms != 0;
    return (uint32_t)(key.len | (item->exists ? CELL_EXISTS : 0) | (item->exists && item->large ? CELL_LARGE : 0) | (due ? CELL_DUE : 0) | (item->guard.len > 0 ? CELL_GUARD : 0));
}

uint32_t cell_due_place(const struct cell *c)
{
    syn_assert(c->key_bits & CELL_DUE);
    return le32_get(c->bytes + 8);
}

void cell_set_due_place(struct cell *c, uint32_t place)
{
    syn_assert(c->key_bits & CELL_DUE);
    le32_put(c->bytes + 8, place);
}

uint64_t cell_cost(const struct cell *c)
{
    return sizeof *c + cell_key_offset(c) + (c->key_bits & CELL_KEY) + c->value_len + CELL_COST + (c->key_bits & CELL_DUE ? sizeof(struct due_entry) : 0);
}

uint64_t item_cost(slice_t key, const struct cache_item *item)
{
    bool due = item->exists && item->expire_ms != 0;
    return item->exists || item->guard.len > 0 ? item_size(key, item) + CELL_COST + (due ? sizeof(struct due_entry) : 0) : 0;
}

static void put(uint8_t *to, slice_t from)
{
    if (from.len > 0 && to != from.ptr) {
        memmove(to, from.ptr, from.len);
    }
}

static void write_expiry_and_guard(struct cell *c, const struct cache_item *item)
{
    if (c->key_bits & CELL_DUE) {
        le64_put(c->bytes, item->expire_ms);
    }
    if (c->key_bits & CELL_GUARD) {
        uint8_t *g = c->bytes + cell_guard_offset(c);
        le64_put(g, item->token);
        le16_put(g + 8, (uint16_t)item->guard.len);
        put(g + CELL_GUARD_BYTES, item->guard);
    }
}

/* bits and lengths are set: the rest, but for the key. */
void cell_write(struct cell *c, const struct cache_item *item)
{
    write_expiry_and_guard(c, item);
    if (c->detached && item->value.ptr != cell_block(c)->bytes) {
        string_block_write(cell_block(c), 0, item->value);
    } else if (!c->detached && c->key_bits & CELL_EXISTS) {
        put(c->bytes + cell_value_offset(c), item->value);
    }
}

static void set_block(struct cell *c, struct string_block *block)
{
    memcpy(c->bytes + cell_value_offset(c), &block, sizeof(struct string_block *));
}

void cell_extend(struct cell *c, uint32_t len)
{
    syn_assert(c->detached && len <= 0xfffffff);
    set_block(c, string_block_extend(cell_block(c), len));
    c->value_len = len & 0xfffffff;
}

void cell_free(struct cell *c)
{
    if (c->detached) {
        string_block_release(cell_block(c));
    }
    free(c);
}

struct cell *cell_new(slice_t key, const struct cache_item *item, struct string_block *take_block)
{
    syn_assert(item->exists || item->guard.len > 0);
    syn_assert(key.len <= LIMIT_STORED_KEY_BYTES && item->guard.len <= UINT16_MAX && item->value.len <= 0xfffffff);
    struct cell *c = xmalloc(take_block != NULL ? item_size(key, item) - item->value.len + sizeof(struct string_block *) : item_size(key, item));
    *c = (struct cell){.value_len = (item->exists ? item->value.len : 0) & 0xfffffff, .type = (item->exists ? item->type : 0u) & 7, .key_bits = item_bits(key, item) & CELL_BITS};
    if (c->key_bits & CELL_DUE) {
        le32_put(c->bytes + 8, UINT32_MAX);
    }
    if (take_block != NULL) {
        c->detached = true;
        write_expiry_and_guard(c, item);
        set_block(c, take_block);
    } else {
        cell_write(c, item);
    }
    put(c->bytes + cell_key_offset(c), key);
    return c;
}

bool cell_fits(const struct cell *c, const struct cache_item *item)
{
    return (uint32_t)(c->key_bits & ~CELL_FILLED) == item_bits(cell_key(c), item) && c->type == (item->exists ? item->type : 0) &&
           c->value_len == (item->exists ? item->value.len : 0) &&
           (item->guard.len == 0 || item->guard.len == le16_get(c->bytes + cell_guard_offset(c) + 8));
}

uint64_t cell_key_digest(slice_t key)
{
    return hash_bytes(DIGEST_KEY, key);
}

uint64_t cell_hash(const struct cell *c, uint64_t key_digest)
{
    uint64_t h = hash_u64(key_digest ^ hash_u64(c->version) ^ cell_expire_ms(c)) + (c->key_bits & CELL_EXISTS ? 1 : 0);
    h = (c->detached ? hash_u64(h ^ cell_block(c)->digest) : hash_bytes(h, cell_value(c))) + (c->key_bits & CELL_FILLED ? 1 : 0) + (c->key_bits & CELL_LARGE ? 2 : 0) + c->type * 4u;
    return c->key_bits & CELL_GUARD ? hash_u64(hash_bytes(h, cell_item(c).guard) ^ cell_item(c).token) : h;
}
