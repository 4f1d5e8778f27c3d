/* Implements the model of the keyspace workloads (keyspace_model.h). A collection is a plain array, which every write
 * copies, so that all earlier states stay intact. */
#include "workloads/keyspace_model.h"

#include "sim_cache.h"

#include "communication/resp.h"
#include "utils/alloc.h"
#include "utils/array.h"
#include "utils/hash.h"

#include <stdlib.h>

enum { ID_DIGITS = 7, PADDING_MAX = 200 };

static const struct model_key ABSENT = {.hash = CSIM_HASH_NONE};

enum model_type verb_type(enum verb verb)
{
    static const uint8_t TYPES[] = {
        [VERB_GET] = MODEL_STRING,    [VERB_APPEND] = MODEL_STRING, [VERB_XLEN] = MODEL_STREAM,
        [VERB_XRANGE] = MODEL_STREAM, [VERB_XADD] = MODEL_STREAM,   [VERB_LLEN] = MODEL_LIST,
        [VERB_LRANGE] = MODEL_LIST,   [VERB_PUSH] = MODEL_LIST,     [VERB_POP] = MODEL_LIST,
        [VERB_LMOVE] = MODEL_LIST,    [VERB_LTRIM] = MODEL_LIST,    [VERB_LINSERT] = MODEL_LIST,
        [VERB_LREM] = MODEL_LIST,     [VERB_BLPOP] = MODEL_LIST,    [VERB_BLMPOP] = MODEL_LIST,
        [VERB_BLMOVE] = MODEL_LIST,   [VERB_SMEMBERS] = MODEL_SET,  [VERB_SISMEMBER] = MODEL_SET,
        [VERB_EXHAUST] = MODEL_SET,   [VERB_SADD] = MODEL_SET,      [VERB_SREM] = MODEL_SET,
        [VERB_SPOP] = MODEL_SET,      [VERB_SMOVE] = MODEL_SET,     [VERB_HGETALL] = MODEL_HASH,
        [VERB_HSET] = MODEL_HASH,     [VERB_HDEL] = MODEL_HASH,     [VERB_HPEXPIRE] = MODEL_HASH,
        [VERB_ZRANGE] = MODEL_ZSET,   [VERB_ZADD] = MODEL_ZSET,     [VERB_ZREM] = MODEL_ZSET,
        [VERB_ZPOPMIN] = MODEL_ZSET,  [VERB_BZPOPMIN] = MODEL_ZSET};
    return TYPES[verb];
}

/* --- Elements and results */

size_t element_text_bytes(uint32_t id)
{
    return 1 + ID_DIGITS + (id % 4 == 0 ? 0 : hash_u64(id) % PADDING_MAX);
}

void element_put_text(struct buf *out, uint32_t id)
{
    char padding[PADDING_MAX];
    memset(padding, 'a' + (int)(id % 26), sizeof padding);
    buf_printf(out, "e%0*u", ID_DIGITS, id);
    buf_append(out, padding, element_text_bytes(id) - 1 - ID_DIGITS);
}

bool element_parse(slice_t text, uint32_t *id)
{
    struct buf expected = {0};
    *id = 0;
    for (size_t i = 1; i <= ID_DIGITS && i < text.len; i++) {
        *id = *id * 10 + (text.ptr[i] & 0xfu);
    }
    element_put_text(&expected, *id);
    bool valid = slice_eq(text, buf_slice(&expected));
    buf_fini(&expected);
    return valid;
}

static uint64_t text_result(const char *text)
{
    return cache_hash(CSIM_HASH_NONE, slice_str(text));
}

/* Adds an element, or an integer within an array, to a result. The order matters except for sets and hashes. */
static uint64_t fold(uint64_t result, enum verb verb, uint64_t item)
{
    bool unordered = verb_type(verb) == MODEL_SET || verb_type(verb) == MODEL_HASH;
    return (unordered ? result : hash_u64(result)) + hash_u64(item + 1);
}

/* Reads the values within an array. Only elements, markers and integers count, and not keys, entry IDs or scores. */
static uint64_t array_result(struct reader *r, uint32_t count, enum verb verb)
{
    uint64_t result = CSIM_HASH_NONE;
    uint32_t id, field = 0;
    struct resp_value v;
    for (uint32_t left = count; left > 0 && resp_next(r, &v); left--) {
        left += v.type == RT_ARRAY ? v.count : 0;
        if (v.type == RT_INT) {
            result = fold(result, verb, (uint64_t)v.num);
        } else if (v.type == RT_BULK && v.str.len > 0 && v.str.ptr[0] == '#') {
            result = cache_hash(result, v.str);
        } else if (v.type == RT_BULK && element_parse(v.str, &id)) {
            bool is_field = verb == VERB_HGETALL && left % 2 == 0;
            result = is_field ? result : fold(result, verb, (uint64_t)field << 32 | id);
            field = is_field ? id : 0;
        }
    }
    return result;
}

uint64_t reply_result_of(struct reader *r, enum verb verb)
{
    struct resp_value v = {0};
    uint32_t id;
    resp_next(r, &v);
    switch (v.type) {
    case RT_NULL:
        return RESULT_NULL;
    case RT_INT:
        return verb == VERB_PUBLISH ? 0 : (uint64_t)v.num; /* The number of subscribers is only a lower bound. */
    case RT_ARRAY:
        return array_result(r, v.count, verb);
    case RT_ERROR:
        for (size_t i = 0; i < v.str.len; i++) {
            v.str.len = v.str.ptr[i] == ' ' ? i : v.str.len;
        }
        return cache_hash(CSIM_HASH_NONE, v.str);
    default:
        if (v.str.len > 0 && v.str.ptr[0] >= '0' && v.str.ptr[0] <= '9') {
            return RESULT_ENTRY_ID;
        }
        return element_parse(v.str, &id) ? fold(CSIM_HASH_NONE, verb, id) : cache_hash(CSIM_HASH_NONE, v.str);
    }
}

/* --- Reading */

static bool has_passed(uint64_t expire_ms, uint64_t now_ms)
{
    return expire_ms != 0 && expire_ms <= now_ms;
}

static const struct model_key *visible(const struct model_key *k, uint64_t now_ms)
{
    return k->type == MODEL_ABSENT || has_passed(k->expire_ms, now_ms) ? &ABSENT : k;
}

static bool has_wrong_type(const struct model_key *k, enum verb verb)
{
    return k->type != MODEL_ABSENT && verb_type(verb) != MODEL_ABSENT && k->type != verb_type(verb);
}

/* Returns the position of the first element with this ID, or of the last one, or k->length if there is none. */
static uint64_t find(const struct model_key *k, uint32_t id, bool last)
{
    for (uint64_t i = 0; i < k->length; i++) {
        if (k->elements[last ? k->length - 1 - i : i].id == id) {
            return last ? k->length - 1 - i : i;
        }
    }
    return k->length;
}

static uint64_t range_result(const struct model_command *c, const struct model_key *k, uint64_t now_ms)
{
    bool is_part = c->verb == VERB_LRANGE && c->count > 0;
    uint64_t result = CSIM_HASH_NONE;
    for (uint64_t i = is_part ? c->arg : 0; i < k->length && (!is_part || i < c->arg + c->count); i++) {
        const struct model_element *e = &k->elements[i];
        if (!has_passed(e->expire_ms, now_ms)) {
            result = fold(result, c->verb, k->type == MODEL_HASH ? (uint64_t)e->id << 32 | e->value : e->id);
        }
    }
    return result;
}

uint64_t model_read(const struct model_command *c, const struct model_key *k, uint64_t now_ms)
{
    static const char *const TYPES[] = {"none", "string", "stream", "list", "set", "hash", "zset"};
    k = visible(k, now_ms);
    if (verb_blocks(c->verb)) {
        return k->type == verb_type(c->verb) ? k->length : RESULT_NULL;
    }
    if (has_wrong_type(k, c->verb)) {
        return text_result("WRONGTYPE");
    }
    switch (c->verb) {
    case VERB_TYPE:
        return text_result(TYPES[k->type]);
    case VERB_GET:
    case VERB_MGET:
        return k->type == MODEL_STRING ? k->hash : RESULT_NULL;
    case VERB_XLEN:
    case VERB_LLEN:
        return k->length;
    case VERB_XRANGE:
        return k->hash;
    case VERB_SISMEMBER:
        return find(k, c->id, false) < k->length;
    case VERB_EXHAUST:
        return k->type == MODEL_SET ? text_result("LIMIT") : CSIM_HASH_NONE;
    default:
        return range_result(c, k, now_ms);
    }
}

/* Returns the next element from *position on that has not expired, or NULL. */
static const struct model_element *next_live(const struct model_key *k, uint64_t *position, uint64_t now_ms)
{
    while (*position < k->length && has_passed(k->elements[*position].expire_ms, now_ms)) {
        ++*position;
    }
    return *position < k->length ? &k->elements[(*position)++] : NULL;
}

static bool keys_equal(const struct model_key *a, const struct model_key *b, uint64_t now_ms)
{
    if (a->type != b->type || a->expire_ms != b->expire_ms) {
        return false;
    }
    if (a->type < MODEL_LIST) {
        return a->length == b->length && a->hash == b->hash;
    }
    for (uint64_t i = 0, j = 0;;) {
        const struct model_element *x = next_live(a, &i, now_ms), *y = next_live(b, &j, now_ms);
        if (x == NULL || y == NULL) {
            return x == y;
        }
        if (x->id != y->id || x->value != y->value || x->expire_ms != y->expire_ms) {
            return false;
        }
    }
}

bool model_states_equal(const struct model_state *a, const struct model_state *b, uint64_t now_ms)
{
    bool equal = true;
    for (uint32_t key = 0; key < MODEL_KEYS && equal; key++) {
        equal = keys_equal(visible(&a->keys[key], now_ms), visible(&b->keys[key], now_ms), now_ms);
    }
    return equal;
}

/* --- Changing collections */

/* Returns a copy of a key that has the command's type or is absent, without its expired fields, and with room for the
 * command's elements. */
static struct model_key open_copy(const struct model_key *stored, const struct model_command *c,
                                  const struct model_call *call)
{
    const struct model_key *old = visible(stored, call->now_ms);
    struct model_key k = {verb_type(c->verb), .expire_ms = old->expire_ms, .earliest_us = old->earliest_us};
    k.elements = xmalloc((old->length + c->count + 1) * sizeof *k.elements);
    *array_push(call->memory->blocks, call->memory->n, call->memory->cap) = k.elements;
    for (uint64_t i = 0; i < old->length; i++) {
        if (!has_passed(old->elements[i].expire_ms, call->now_ms)) {
            k.elements[k.length++] = old->elements[i];
        }
    }
    return k;
}

static void store(struct model_key *stored, const struct model_key *k)
{
    *stored = k->length > 0 ? *k : ABSENT;
}

static void insert_at(struct model_key *k, uint64_t position, struct model_element e)
{
    memmove(k->elements + position + 1, k->elements + position, (k->length++ - position) * sizeof e);
    k->elements[position] = e;
}

/* Returns false if the position is outside the collection. */
static bool remove_at(struct model_key *k, uint64_t position)
{
    if (position >= k->length) {
        return false;
    }
    memmove(k->elements + position, k->elements + position + 1, (--k->length - position) * sizeof *k->elements);
    return true;
}

/* Adds or replaces a member, keeping the order of the values. Returns true if it is new. */
static bool put_member(struct model_key *k, struct model_element e)
{
    if (k->type == MODEL_SET && find(k, e.id, false) < k->length) {
        return false;
    }
    bool is_new = !remove_at(k, find(k, e.id, false));
    uint64_t position = k->length;
    while (position > 0 && k->elements[position - 1].value > e.value) {
        position--;
    }
    insert_at(k, position, e);
    return is_new;
}

static uint64_t pop(struct model_key *k, const struct model_command *c)
{
    uint64_t result = k->length == 0 && c->verb != VERB_ZPOPMIN ? RESULT_NULL : CSIM_HASH_NONE;
    for (uint32_t i = 0; i < c->count && k->length > 0; i++) {
        uint64_t position = c->from_last ? k->length - 1 : 0;
        result = fold(result, c->verb, k->elements[position].id);
        remove_at(k, position);
    }
    return result;
}

/* Removes the members that the engine has chosen. If its choice is impossible, the result differs from its reply. */
static uint64_t pop_chosen(struct model_key *k, const struct model_command *c, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    uint64_t result = CSIM_HASH_NONE;
    uint32_t id;
    resp_next(&r, &v);
    for (uint32_t i = 0; i < c->count && k->length > 0; i++) {
        if (!resp_next(&r, &v) || !element_parse(v.str, &id) || !remove_at(k, find(k, id, false))) {
            return text_result("no member");
        }
        result = fold(result, c->verb, id);
    }
    return result;
}

static uint64_t earliest_expiry_us(const struct model_command *c, const struct model_call *call)
{
    return call->call_us + c->arg * UINT64_C(10) * (100 - TTL_MARGIN_PERCENT) - 3000;
}

/* Executes a command that names several members, and returns the sum of its results for them. */
static uint64_t change_members(struct model_key *k, const struct model_command *c, const struct model_call *call)
{
    uint64_t result = c->verb == VERB_HPEXPIRE ? CSIM_HASH_NONE : 0;
    if (c->verb == VERB_HSET) {
        result += put_member(k, (struct model_element){.id = LASTING_FIELD});
    }
    for (uint32_t id = c->id; id < c->id + c->count; id++) {
        uint64_t position = find(k, id, false);
        if (c->verb == VERB_SREM || c->verb == VERB_HDEL || c->verb == VERB_ZREM) {
            result += remove_at(k, position);
        } else if (c->verb != VERB_HPEXPIRE) {
            result += put_member(k, (struct model_element){.id = id, .value = member_value(c, id)});
        } else if (position < k->length) {
            k->elements[position].expire_ms = call->now_ms + c->arg;
            k->elements[position].earliest_us = earliest_expiry_us(c, call);
            result = fold(result, c->verb, 1);
        } else {
            result = fold(result, c->verb, (uint64_t)-2);
        }
    }
    return result;
}

static uint64_t change_collection(struct model_key *k, const struct model_command *c, const struct model_call *call)
{
    switch (c->verb) {
    case VERB_PUSH:
        for (uint32_t i = 0; i < c->count; i++) {
            insert_at(k, c->to_last ? k->length : 0, (struct model_element){.id = c->id + i});
        }
        return k->length;
    case VERB_POP:
    case VERB_ZPOPMIN:
    case VERB_BLPOP:
    case VERB_BLMPOP:
    case VERB_BZPOPMIN:
        return pop(k, c);
    case VERB_LTRIM:
        k->length = k->length > c->arg + c->count ? k->length - c->arg - c->count : 0;
        k->elements += k->length > 0 ? c->arg : 0;
        return text_result("OK");
    case VERB_LINSERT:
        if (find(k, c->arg, false) == k->length) {
            return k->length > 0 ? (uint64_t)-1 : 0;
        }
        insert_at(k, find(k, c->arg, false), (struct model_element){.id = c->id});
        return k->length;
    case VERB_LREM:
        return remove_at(k, find(k, c->arg, false));
    case VERB_SPOP:
        return pop_chosen(k, c, call->reply);
    default:
        return change_members(k, c, call);
    }
}

static uint64_t move_element(struct model_state *state, const struct model_command *c, const struct model_call *call)
{
    struct model_key from = open_copy(&state->keys[c->key], c, call);
    bool is_set = c->verb == VERB_SMOVE;
    if (from.length == 0) {
        return is_set ? 0 : RESULT_NULL;
    }
    if (has_wrong_type(visible(&state->keys[c->other], call->now_ms), c->verb)) {
        return text_result("WRONGTYPE");
    }
    uint64_t position = is_set ? find(&from, c->id, false) : c->from_last ? from.length - 1 : 0;
    if (position == from.length) {
        return 0;
    }
    struct model_key to = open_copy(&state->keys[c->other], c, call);
    struct model_element e = from.elements[position];
    remove_at(&from, position);
    if (is_set) {
        put_member(&to, e);
    } else {
        insert_at(&to, c->to_last ? to.length : 0, e);
    }
    store(&state->keys[c->key], &from);
    store(&state->keys[c->other], &to);
    return is_set ? 1 : fold(CSIM_HASH_NONE, c->verb, e.id);
}

/* --- Commands */

static uint64_t append_marker(struct model_key *stored, struct model_key k, enum verb verb, slice_t marker)
{
    bool is_stream = verb == VERB_XADD;
    k.type = is_stream ? MODEL_STREAM : MODEL_STRING;
    k.length += is_stream ? 1 : marker.len;
    k.hash = cache_hash(k.hash, marker);
    *stored = k;
    return is_stream ? RESULT_ENTRY_ID : verb == VERB_APPEND ? k.length : text_result("OK");
}

uint32_t model_pop_source(const struct model_state *state, const struct model_command *c, uint64_t now_ms)
{
    return c->verb == VERB_BLMPOP && visible(&state->keys[c->key], now_ms) == &ABSENT ? c->other : c->key;
}

uint64_t model_execute(struct model_state *state, const struct model_command *c, const struct model_call *call)
{
    struct model_key *stored = &state->keys[model_pop_source(state, c, call->now_ms)];
    struct model_key k = *visible(stored, call->now_ms);
    bool exists = k.type != MODEL_ABSENT;
    if (c->verb < VERB_SET) {
        return model_read(c, stored, call->now_ms);
    }
    if (call->may_lack_memory && call->reply.len > 4 && memcmp(call->reply.ptr, "-OOM", 4) == 0) {
        return text_result("OOM");
    }
    if (has_wrong_type(&k, c->verb)) {
        return text_result("WRONGTYPE");
    }
    switch (c->verb) {
    case VERB_SET:
    case VERB_APPEND:
    case VERB_XADD:
        return append_marker(stored, c->verb == VERB_SET ? ABSENT : k, c->verb, call->marker);
    case VERB_DEL:
        *stored = exists ? ABSENT : *stored;
        return exists;
    case VERB_PEXPIRE:
        if (exists) {
            stored->expire_ms = call->now_ms + c->arg;
            stored->earliest_us = earliest_expiry_us(c, call);
        }
        return exists;
    case VERB_RENAME:
    case VERB_COPY:
        if (exists) {
            state->keys[c->other] = k;
            *stored = c->verb == VERB_COPY ? k : ABSENT;
        }
        return c->verb == VERB_COPY ? exists : text_result(exists ? "OK" : "ERR");
    case VERB_PUBLISH:
        return 0;
    case VERB_LMOVE:
    case VERB_BLMOVE:
    case VERB_SMOVE:
        return move_element(state, c, call);
    default:
        k = open_copy(stored, c, call);
        uint64_t result = change_collection(&k, c, call);
        store(stored, &k);
        return result;
    }
}

/* Removes a moved item from its destination. Returns false if it is not there any more. */
static bool take_back(struct model_key *stored, const struct model_command *c, uint32_t id,
                      const struct model_call *call)
{
    if (visible(stored, call->now_ms)->type != MODEL_LIST) {
        return false;
    }
    struct model_key k = open_copy(stored, c, call);
    bool found = remove_at(&k, find(&k, id, c->to_last));
    store(stored, &k);
    return found;
}

bool model_put_back(struct model_state *state, const struct model_command *c, const struct model_key *before,
                    const struct model_call *call)
{
    struct model_key *stored = &state->keys[c->key];
    if (has_wrong_type(visible(stored, call->now_ms), c->verb)) {
        return false;
    }
    struct model_key k = open_copy(stored, c, call);
    if (k.length == 0) {
        k.expire_ms = before->expire_ms;
        k.earliest_us = before->earliest_us;
    }
    if (has_passed(k.expire_ms, call->now_ms)) {
        return false;
    }
    for (uint64_t i = c->count < before->length ? c->count : before->length; i-- > 0;) {
        struct model_element e = before->elements[c->from_last ? before->length - 1 - i : i];
        if (c->verb == VERB_BLMOVE && !take_back(&state->keys[c->other], c, e.id, call)) {
            return false;
        }
        if (k.type == MODEL_LIST) {
            insert_at(&k, c->from_last ? k.length : 0, e);
        } else if (find(&k, e.id, false) == k.length) {
            put_member(&k, e);
        }
    }
    store(stored, &k);
    return true;
}

void model_memory_fini(struct model_memory *memory)
{
    for (uint32_t i = 0; i < memory->n; i++) {
        free(memory->blocks[i]);
    }
    free(memory->blocks);
}
