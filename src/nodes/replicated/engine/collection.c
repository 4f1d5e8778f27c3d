/* Connects collections to keys and to the engine's budgets, and hides the expired fields of hashes (collection.h). */
#include "nodes/replicated/engine/collection.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/admission_rule.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/request_memory.h"
#include "utils/hash.h"
#include "utils/mutant.h"
#include "utils/number.h"

/* Prices in units of work. They depend on the elements alone, and not on the shape of a tree. */
struct collection_prices {
    uint64_t lookup, packed_lookup, seek, visit, change;
    uint64_t trim;       /* for each element of a range that is removed from a list */
    unsigned size_shift; /* turns bytes into work */
};
static const struct collection_prices PRICES = {
    .lookup = 80, .packed_lookup = 20, .seek = 25, .visit = 15, .change = 130, .trim = 1, .size_shift = 2};
static const struct collection_prices PRICES_V8 = {
    .lookup = 250, .packed_lookup = 250, .seek = 250, .visit = 30, .change = 400, .trim = 30, .size_shift = 1};

enum { ELEMENT_OVERHEAD_BYTES = 16 };

_Static_assert(KEY_LIST - KEY_STRING == CACHE_TYPE_LIST && KEY_ZSET - KEY_LIST == KIND_ZSET &&
                   KEY_ZSET - KEY_STRING == CACHE_TYPE_MAX,
               "key types, the store's types and the kinds of collections have the same order");

static const uint64_t SIGN_BIT = UINT64_C(1) << 63;

static const struct cache_sm *store_of(const struct command_context *c)
{
    return c->run->env.keys;
}

static uint64_t byte_work(const struct collection *col, size_t bytes)
{
    return bytes >> col->prices->size_shift;
}

static uint64_t size_work(const struct collection *col, const struct element *e)
{
    return byte_work(col, e->member.len + e->value.len);
}

/* Returns false if the command must stop. One that has changed a key goes on, and leaves its unit in debt. */
static bool charge(struct command_context *c, uint64_t work)
{
    struct unit_state *u = &c->run->current;
    if (!c->has_changed && c->stop == STOP_NONE) {
        size_t replied = c->reply->len > c->reply_start ? c->reply->len - c->reply_start : 0;
        c->stop = u->work_left < (int64_t)work ? STOP_WORK : replied > u->reply_limit ? STOP_REPLY : STOP_NONE;
    }
    u->work_left -= c->stop == STOP_NONE ? (int64_t)work : 0;
    return c->stop == STOP_NONE;
}

static bool can_afford(struct command_context *c, uint64_t work)
{
    bool affordable = charge(c, work);
    c->run->current.work_left += affordable ? (int64_t)work : 0;
    return affordable;
}

static uint64_t stored_bytes(const struct collection *col)
{
    return col->data.indexed != NULL ? col->data.indexed->bytes : col->data.len;
}

bool collection_may_borrow(struct collection *col, uint64_t bytes)
{
    struct command_context *c = col->c;
    if (bytes > REQUEST_BYTES_MIN && c->stop == STOP_NONE && bytes > cache_sm_usage(store_of(c)).bytes &&
        bytes > request_memory_limit(c->run)) {
        c->run->current.lacks_memory = true;
        c->stop = STOP_WORK;
    }
    return c->stop == STOP_NONE;
}

static bool begin_change(struct collection *col, uint64_t work)
{
    if (!charge(col->c, work) ||
        (col->temporary ? !collection_may_borrow(col, stored_bytes(col)) : command_lacks_entry(col->c))) {
        return false;
    }
    syn_assert(col->temporary || in_entry(col->c->run));
    col->changed = true;
    col->c->has_changed |= !col->temporary;
    return true;
}

bool collection_failed(const struct collection *col)
{
    return !charge(col->c, 0);
}

bool collection_charge(struct collection *col, uint64_t work)
{
    return charge(col->c, work);
}

bool collection_can_change(struct collection *col, uint64_t changes)
{
    return can_afford(col->c, (changes < UINT32_MAX ? changes : UINT32_MAX) * col->prices->change);
}

/* --- Expired fields. The store keeps expiry times in key time. */

static uint64_t expired_count(const struct collection *col)
{
    const struct indexed *x = col->data.indexed;
    return col->type == KEY_HASH && x != NULL && x->by_score.count > 0
               ? indexed_rank(x, col->c->now_ms + cache_sm_downtime(store_of(col->c)) + 1, SLICE_NONE)
               : 0;
}

/* Converts a stored element into the one that commands see. Returns false if it is an expired field. */
static bool reveal(const struct collection *col, struct element *e)
{
    if (col->type != KEY_HASH || e->score == 0) {
        return true;
    }
    uint64_t downtime_ms = cache_sm_downtime(store_of(col->c));
    bool is_alive = e->score > col->c->now_ms + downtime_ms;
    e->score -= downtime_ms;
    return is_alive;
}

/* --- Opening and storing */

static void load(struct command_context *c, enum key_type type, bool for_writing, struct collection *col)
{
    enum collection_kind kind = (enum collection_kind)(type - KEY_LIST);
    col->type = type;
    col->c = c;
    col->prices = command_limits(c) == &LIMITS_OF_VERSION_8 ? &PRICES_V8 : &PRICES;
    col->changed = col->temporary = false;
    slice_t value = col->key.type == type ? col->key.value : SLICE_NONE;
    cache_sm_open_collection(store_of(c), kind, value, &col->data);
    if (for_writing) {
        cache_sm_will_change_collection(writer_of(c->run)->keys, value);
    }
}

bool collection_open_read(struct command_context *c, slice_t name, enum key_type type, struct collection *col)
{
    if (!key_open_read(c, name, type, &col->key)) {
        return false;
    }
    load(c, type, false, col);
    return true;
}

bool collection_open_write(struct command_context *c, slice_t name, enum key_type type, struct collection *col)
{
    if (!key_open_write(c, name, type, &col->key)) {
        return false;
    }
    load(c, type, in_entry(c->run), col);
    uint64_t bytes = 0;
    for (uint32_t i = 1; i < c->argc && c->cmd->traits & TRAIT_GROWS; i++) {
        /* Only a script can pass such an argument. */
        if (c->argv[i].len > LIMIT_VALUE_BYTES && c->argv[i].len > command_value_limit(c)) {
            return command_error(c, "LIMIT", "an element has %zu bytes, the most is %d: nothing was done",
                                 c->argv[i].len, (int)command_value_limit(c));
        }
        bytes += c->argv[i].len + ELEMENT_OVERHEAD_BYTES;
    }
    return c->has_changed || (collection_can_change(col, c->argc) && (bytes == 0 || command_has_room(c, name, bytes)));
}

bool collection_open_pop(struct command_context *c, slice_t name, enum key_type type, struct collection *col)
{
    const struct execution *x = c->run;
    if (!x->current.is_worker || !database_withholds_jobs(x->env.keys, x->env.levels, database_of(name))) {
        return collection_open_write(c, name, type, col);
    }
    if (!collection_open_read(c, name, type, col)) {
        return false;
    }
    if (c->in_script && !x->current.changed && collection_count(col) > 0) {
        return refuse_withheld_job(c, database_of(name));
    }
    collection_from_value(c, type, SLICE_NONE, col);
    return true;
}

void collection_from_key(struct command_context *c, const struct key *key, struct collection *col)
{
    col->key = *key;
    load(c, key->type, false, col);
}

void collection_from_value(struct command_context *c, enum key_type type, slice_t value, struct collection *col)
{
    col->key.type = type;
    col->key.value = value;
    load(c, type, false, col);
}

void collection_open_temporary(struct command_context *c, enum key_type type, struct collection *col)
{
    col->key = (struct key){0};
    load(c, type, false, col);
    col->temporary = true;
}

void collection_discard(struct collection *col)
{
    container_fini(&col->data);
}

/* Writes the collection to its key. This cannot fail, because memory and work have been checked before. */
static void write_key(struct collection *col)
{
    struct container *box = &col->data;
    struct key *key = &col->key;
    key->large = false;
    key->type = collection_count(col) > 0 ? col->type : KEY_ABSENT;
    if (key->type == KEY_ABSENT) {
        container_fini(box);
        key->expire_ms = 0;
    } else if (box->indexed == NULL) {
        key->value = container_packed(box);
        charge(col->c, byte_work(col, key->value.len));
    } else if (box->owns_indexed) {
        cache_sm_add_collection(writer_of(col->c->run)->keys, box->indexed, col->handle);
        box->owns_indexed = false;
        key->value = slice_of(col->handle, sizeof col->handle);
    } else {
        memmove(col->handle, key->value.ptr, sizeof col->handle);
        key->value = slice_of(col->handle, sizeof col->handle);
    }
    bool written = key_modified(col->c, key);
    syn_assert(written);
    col->changed = false;
}

bool collection_modified(struct collection *col, const char *event)
{
    if (col->changed) {
        write_key(col);
        key_event(col->c, col->key.name, col->type, event);
        if (col->key.type == KEY_ABSENT) {
            key_event(col->c, col->key.name, KEY_ANY, "del");
        }
    }
    return !collection_failed(col);
}

/* Makes a temporary collection the value of col->key, or discards it if there is no memory for it. */
static bool replace_key(struct collection *col)
{
    if (command_lacks_entry(col->c) ||
        (collection_count(col) > 0 &&
         !command_has_room(col->c, col->key.name, col->key.name.len + stored_bytes(col)))) {
        collection_discard(col);
        return false;
    }
    col->c->has_changed = true;
    col->temporary = false;
    write_key(col);
    return true;
}

bool collection_replace(struct collection *col, const struct key *key, uint64_t expire_ms)
{
    col->key = *key;
    col->key.expire_ms = expire_ms;
    return replace_key(col);
}

bool collection_store(struct collection *col, slice_t name, const char *event)
{
    struct command_context *c = col->c;
    if (!charge(c, 0) || !key_open_write(c, name, KEY_ANY, &col->key)) {
        collection_discard(col);
        return false;
    }
    bool is_empty = collection_count(col) == 0;
    if (is_empty && col->key.type == KEY_ABSENT) {
        collection_discard(col);
        return true;
    }
    col->key.expire_ms = 0;
    if (!replace_key(col)) {
        return false;
    }
    key_event(c, name, is_empty ? KEY_ANY : col->type, is_empty ? "del" : event);
    return true;
}

/* --- Reading */

uint64_t collection_count(const struct collection *col)
{
    return container_count(&col->data) - expired_count(col);
}

static bool find(struct collection *col, slice_t member, struct element *e)
{
    uint64_t work = col->data.indexed != NULL ? col->prices->lookup : col->prices->packed_lookup;
    return charge(col->c, work + byte_work(col, member.len)) && container_find(&col->data, member, e) && reveal(col, e);
}

bool collection_find(struct collection *col, slice_t member, struct element *found)
{
    struct element e;
    bool exists = find(col, member, &e);
    if (exists && found != NULL) {
        *found = e;
        charge(col->c, byte_work(col, e.value.len));
    }
    return exists;
}

uint64_t collection_value_length(struct collection *col, slice_t field)
{
    struct element e;
    if (!find(col, field, &e)) {
        return 0;
    }
    charge(col->c, command_limits(col->c)->runs_to_end ? 0 : byte_work(col, e.value.len));
    return e.value.len;
}

uint64_t collection_rank(struct collection *col, uint64_t score, slice_t member)
{
    charge(col->c, col->prices->lookup + byte_work(col, member.len));
    return container_rank(&col->data, score, member);
}

void collection_seek(struct collection *col, uint64_t position, bool reverse, struct collection_cursor *cursor)
{
    charge(col->c, col->prices->seek);
    cursor->col = col;
    container_seek(&col->data, position, reverse, &cursor->at);
}

bool collection_next(struct collection_cursor *cursor, struct element *element)
{
    while (container_next(&cursor->at, element) &&
           charge(cursor->col->c, cursor->col->prices->visit + size_work(cursor->col, element))) {
        if (reveal(cursor->col, element)) {
            return true;
        }
    }
    return false;
}

/* Returns the work of a comparison, which ends with the first block that differs. */
static uint64_t compare_items(slice_t a, slice_t b, bool *equal)
{
    enum { BLOCK_BYTES = 256, BLOCK_WORK = 16 };
    uint64_t work = 0;
    *equal = a.len == b.len;
    for (size_t at = 0; *equal && at < a.len; at += BLOCK_BYTES) {
        *equal = memcmp(a.ptr + at, b.ptr + at, a.len - at < BLOCK_BYTES ? a.len - at : BLOCK_BYTES) == 0;
        work += at > 0 ? BLOCK_WORK : 0;
    }
    return work;
}

bool collection_next_equals(struct collection_cursor *cursor, slice_t value, bool *equal)
{
    struct command_context *c = cursor->col->c;
    struct element item;
    if (!container_next(&cursor->at, &item)) {
        return false;
    }
    uint64_t work = compare_items(item.member, value, equal);
    return charge(c,
                  cursor->col->prices->visit + (cursor->col->prices == &PRICES ? work : size_work(cursor->col, &item)));
}

/* The expired field with rank r in the order of expiry passes its position on to the stored field at collection_count()
 * + r, which may have expired too. Every position thereby leads to a different live field, usually in one step. */
bool collection_at(struct collection *col, uint64_t position, struct element *element)
{
    struct collection_cursor cursor;
    for (;;) {
        collection_seek(col, position, false, &cursor);
        if (!container_next(&cursor.at, element) || !charge(col->c, col->prices->visit + size_work(col, element))) {
            return false;
        }
        uint64_t stored_score = element->score;
        if (reveal(col, element)) {
            return true;
        }
        position = collection_count(col) + collection_rank(col, stored_score, element->member);
    }
}

struct scan_page {
    struct collection *col;
    uint64_t left, bytes;
    void (*visit)(void *arg, const struct element *element);
    void *arg;
    uint64_t elements; /* in the whole collection */
    bool is_compact;   /* All elements so far fit a compact encoding, so the page ignores `left`. */
};

/* Returns true if Redis' default settings allow the element in a listpack or intset of the collection's size. Redis
 * scans those in one call whatever the COUNT, and some programs never ask for a second page. */
static bool fits_compact_encoding(const struct scan_page *page, const struct element *e)
{
    enum { LISTPACK_ELEMENTS = 128, HASH_OR_INTSET_ELEMENTS = 512, LISTPACK_VALUE_BYTES = 64 };
    enum key_type type = page->col->type;
    bool holds_more = type == KEY_HASH || (type == KEY_SET && number_parse(e->member, &(int64_t){0}));
    return page->elements <= (holds_more ? HASH_OR_INTSET_ELEMENTS : LISTPACK_ELEMENTS) &&
           e->member.len <= LISTPACK_VALUE_BYTES && e->value.len <= LISTPACK_VALUE_BYTES;
}

static bool visit_for_page(void *arg, const struct element *stored)
{
    enum { PAGE_BYTES = 512 * 1024, PAGE_ELEMENTS = 20000 };
    struct scan_page *page = arg;
    struct element e = *stored;
    if (!charge(page->col->c, page->col->prices->visit + size_work(page->col, &e))) {
        return false;
    }
    if (reveal(page->col, &e)) {
        page->visit(page->arg, &e);
        page->is_compact = page->is_compact && fits_compact_encoding(page, &e);
    }
    page->left -= page->left > 0;
    page->bytes += e.member.len + e.value.len + PAGE_BYTES / PAGE_ELEMENTS;
    return (page->left > 0 || page->is_compact) && page->bytes < PAGE_BYTES;
}

uint64_t collection_scan(struct collection *col, uint64_t cursor, uint64_t count,
                         void (*visit)(void *arg, const struct element *element), void *arg)
{
    charge(col->c, col->prices->lookup);
    struct scan_page page = {.col = col, .left = count, .visit = visit, .arg = arg, .elements = collection_count(col)};
    page.is_compact = cursor == 0 && col->c->run->env.version >= FEATURE_WHOLE_SCANS;
    return container_scan(&col->data, cursor, visit_for_page, &page);
}

/* --- Changing */

static bool has_expired(struct collection *col, slice_t member)
{
    struct element old;
    return expired_count(col) > 0 && container_find(&col->data, member, &old) && !reveal(col, &old);
}

bool collection_put(struct collection *col, const struct element *element)
{
    struct element e = *element;
    bool was_changed = col->changed, needed_log = col->c->run->current.needs_log;
    if (col->type == KEY_SET && !in_entry(col->c->run) && !col->temporary &&
        find(col, e.member, &(struct element){0})) {
        return false;
    }
    if (!begin_change(col, col->prices->change * (e.score != 0 ? 2 : 1) + size_work(col, &e))) {
        return false;
    }
    bool was_expired = has_expired(col, e.member);
    e.score += col->type == KEY_HASH && e.score != 0 ? cache_sm_downtime(store_of(col->c)) : 0;
    bool is_new = container_put(&col->data, &e) || was_expired;
    col->changed = was_changed || is_new || col->type != KEY_SET; /* A set's member has nothing to replace. */
    col->c->run->current.needs_log = needed_log || (col->changed && !col->temporary);
    return is_new;
}

void collection_fill(struct collection *col, const struct element *elements, size_t n)
{
    uint64_t work = n * col->prices->change;
    for (size_t i = 0; i < n; i++) {
        work += size_work(col, &elements[i]);
    }
    if (n > 0 && begin_change(col, work)) {
        container_fill(&col->data, elements, n);
    }
}

bool collection_remove(struct collection *col, slice_t member)
{
    return collection_find(col, member, &(struct element){0}) && begin_change(col, col->prices->change) &&
           container_remove(&col->data, member);
}

void collection_insert(struct collection *col, uint64_t position, slice_t item)
{
    if (begin_change(col, col->prices->change + byte_work(col, item.len))) {
        container_insert(&col->data, position, item);
    }
}

/* A range of positions. */
struct range {
    uint64_t position, count;
};

/* Returns the work of passing over two ranges at a price for each element. It stops counting beyond the budget. */
static uint64_t ranges_work(struct collection *col, const struct range ranges[2], uint64_t element_work)
{
    uint64_t work = (ranges[0].count + ranges[1].count) * element_work;
    struct container_cursor cursor;
    struct element e;
    for (int i = 0; i < 2 && (int64_t)work <= col->c->run->current.work_left; i++) {
        container_seek(&col->data, ranges[i].position, false, &cursor);
        for (uint64_t left = ranges[i].count; left > 0 && container_next(&cursor, &e); left--) {
            work += size_work(col, &e);
        }
    }
    return work;
}

/* Replaces the collection with a copy of two ranges. The store frees the old elements in the background. */
static void rebuild(struct collection *col, const struct range kept[2])
{
    struct container copy;
    struct container_cursor cursor;
    struct element e;
    container_init(&copy, col->data.kind, col->data.secret);
    if (kept[0].count + kept[1].count > 0 && col->type != KEY_LIST && col->data.indexed != NULL) {
        /* The SCAN cursors of a large collection must keep their meaning. */
        copy.indexed = indexed_new(copy.kind, col->data.indexed->secret);
        copy.owns_indexed = true;
    }
    for (int i = 0; i < 2; i++) {
        container_seek(&col->data, kept[i].position, false, &cursor);
        for (uint64_t left = kept[i].count; left > 0 && container_next(&cursor, &e); left--) {
            if (col->type == KEY_LIST) {
                container_insert(&copy, container_count(&copy), e.member);
            } else {
                container_put(&copy, &e);
            }
        }
    }
    container_fini(&col->data);
    col->data = copy;
}

/* Removes two ascending ranges, or copies the two that remain if that is less work. */
static void remove_or_keep(struct collection *col, const struct range removed[2], const struct range kept[2])
{
    uint64_t removed_count = removed[0].count + removed[1].count, kept_count = kept[0].count + kept[1].count;
    uint64_t put_work = col->type == KEY_ZSET ? 2 * col->prices->change : col->prices->change;
    uint64_t remove_work = col->type == KEY_ZSET ? col->prices->change : col->prices->trim;
    if (removed_count == 0) {
        return;
    }
    if (kept_count * put_work < removed_count * remove_work) {
        if (begin_change(col, ranges_work(col, kept, put_work))) {
            rebuild(col, kept);
        }
    } else if (begin_change(col, col->prices->change + ranges_work(col, removed, remove_work))) {
        container_remove_range(&col->data, removed[1].position, removed[1].count);
        container_remove_range(&col->data, removed[0].position, removed[0].count);
    }
}

void collection_remove_range(struct collection *col, uint64_t position, uint64_t count)
{
    struct range inside[2] = {{position, count}};
    struct range outside[2] = {{0, position}, {position + count, collection_count(col) - position - count}};
    remove_or_keep(col, inside, outside);
}

void collection_keep_range(struct collection *col, uint64_t position, uint64_t count)
{
    struct range inside[2] = {{position, count}};
    struct range outside[2] = {{0, position}, {position + count, collection_count(col) - position - count}};
    remove_or_keep(col, outside, inside);
    /* As in Redis, trimming an existing list aborts a WATCH and sends a notification even if it removes nothing. */
    if (count > 0) {
        begin_change(col, 0);
    }
}

/* --- Scores and randomness */

uint64_t score_encode(double number)
{
    uint64_t bits;
    memcpy(&bits, &number, sizeof bits);
    return bits == SIGN_BIT || !(bits & SIGN_BIT) ? bits | SIGN_BIT : ~bits; /* Negative zero becomes zero. */
}

double score_decode(uint64_t score)
{
    uint64_t bits = score & SIGN_BIT ? score ^ SIGN_BIT : ~score;
    double number;
    memcpy(&number, &bits, sizeof number);
    return number;
}

uint64_t command_random(struct command_context *c, uint64_t bound)
{
    struct execution *x = c->run;
    uint64_t bits;
    if (execution_draw(x, &bits) && !MUTANT("COLLECTION_RANDOM")) {
        return bits % bound;
    }
    execution_note_unseeded_draw(x);
    if (!in_entry(x) || MUTANT("COLLECTION_RANDOM")) {
        return hints_random(hints_of(x)) % bound;
    }
    x->serial++;
    return hash_u64(hash_u64(cache_sm_secret(store_of(c)) ^ hash_u64(entry_of(x)->index)) ^ x->serial) % bound;
}

/* --- What the generic commands need */

static uint64_t collection_bytes(struct command_context *c, const struct key *key)
{
    struct collection col;
    collection_from_key(c, key, &col);
    return stored_bytes(&col);
}

/* A copy shares its trees with the original, so it takes constant time. */
static bool collection_copy(struct command_context *c, const struct key *from, struct key *to)
{
    struct collection col;
    collection_from_key(c, from, &col);
    if (col.data.indexed != NULL) {
        col.data.indexed = indexed_copy(col.data.indexed);
        col.data.owns_indexed = true;
    }
    return collection_replace(&col, to, from->expire_ms);
}

/* Returns the names that Redis uses for its small and large encodings. */
static const char *collection_encoding(struct command_context *c, const struct key *key)
{
    static const char *const LARGE[COLLECTION_KINDS] = {"quicklist", "hashtable", "hashtable", "skiplist"};
    struct collection col;
    collection_from_key(c, key, &col);
    return col.data.indexed != NULL ? LARGE[key->type - KEY_LIST] : "listpack";
}

const struct key_type_info COLLECTION_TYPES[COLLECTION_KINDS] = {
    {.name = "list", .encoding = collection_encoding, .bytes = collection_bytes, .copy = collection_copy},
    {.name = "set", .encoding = collection_encoding, .bytes = collection_bytes, .copy = collection_copy},
    {.name = "hash", .encoding = collection_encoding, .bytes = collection_bytes, .copy = collection_copy},
    {.name = "zset", .encoding = collection_encoding, .bytes = collection_bytes, .copy = collection_copy},
};
