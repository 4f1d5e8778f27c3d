/* Opens and modifies keys for command functions, either in a group's store or in one cached copy. It also keeps the
 * undo log, with which cluster version 8 takes back a transaction or an MSET that runs into a limit. */
#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/execution.h"

#include "nodes/replicated/engine/ceiling.h"
#include "nodes/replicated/engine/memory_admission.h"
#include "nodes/replicated/engine/request_memory.h"
#include "nodes/replicated/engine/string_value.h"
#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/database.h"
#include "utils/hash.h"

#include <stdlib.h>
#include <string.h>

enum {
    UNDO_UNINDEXED_BYTES = 4096,             /* Up to this size, the undo log may hold a key several times. */
    KEYS_READ_BYTES_MAX = LIMIT_FRAME_BYTES, /* A result does not carry a list of this size. */
    LISTED_BYTE_WORK = 4,
};

bool command_charge(struct command_context *c, uint64_t work)
{
    struct unit_state *u = &c->run->current;
    if (u->work_left < 0 || work > (uint64_t)u->work_left) {
        u->exhausted = EXHAUSTED_WORK;
        if (command_limits(c)->runs_to_end) {
            return ceiling_error(c);
        }
        return command_error(c, "LIMIT",
                             "the transaction or script has processed too much data: this command was not executed, "
                             "split the work into parts");
    }
    u->work_left -= (int64_t)work;
    return true;
}

bool command_can_afford(struct command_context *c, uint64_t work)
{
    bool affordable = command_charge(c, work);
    c->run->current.work_left += affordable ? (int64_t)work : 0;
    return affordable;
}

bool command_reply_fits(struct command_context *c, uint64_t bytes)
{
    if (c->reply->len - c->reply_start + bytes > c->run->current.reply_limit && c->run->line == NULL &&
        command_limits(c)->runs_to_end) {
        c->stop = STOP_REPLY;
        return false;
    }
    return true;
}

/* An error would leave a transaction, or a script that has written, half done. Only Redis' own limit applies there. */
uint64_t command_value_limit(const struct command_context *c)
{
    const struct version_limits *limits = command_limits(c);
    bool must_finish = c->nested && (!c->in_script || c->run->current.changed);
    return must_finish ? limits->string_bytes : limits->element_bytes;
}

bool key_may_cross_databases(struct command_context *c, slice_t name)
{
    const struct execution *x = c->run;
    if (c->in_script) {
        return command_error(c, "ERR", "a script can copy and move keys only within its own database");
    }
    if (c->run->env.levels->disk[database_of(name)] >= LEVEL_FULL) {
        return disk_refuse(c->run, database_of(name), c->reply);
    }
    return execution_group_of(x, SERVICE_CACHE, name) == x->env.group ||
           execution_group_of(x, x->env.cluster.layout->stream_service, name) == x->env.group ||
           command_error(c, "CROSSGROUP", "the databases live in different groups: nothing was done");
}

bool key_may_read_undeclared(struct command_context *c, slice_t name, enum key_type type)
{
    const struct execution *x = c->run;
    /* With write-back, the newest value of a string may be at its owner. Keys of other types have no owners. */
    if (type == KEY_STRING && x->current.unit->flags & UNIT_DECLARED_ONLY) {
        return command_error(
            c, "ERR",
            "%s cannot read strings by a pattern with CACHE_WRITE_POLICY=back, because other nodes "
            "may hold newer values: nothing was done, keep the values in hashes or read them with MGET",
            c->cmd->name);
    }
    if (database_of(name) != c->db) {
        return command_error(c, "ERR",
                             "a pattern of %s names '%.*s', which belongs to another database: nothing was done",
                             c->cmd->name, shown_length(name), (const char *)name.ptr);
    }
    report_name(x, c->argv[1], false);
    report_name(x, name, false);
    return execution_group_of(x, SERVICE_CACHE, name) == x->env.group ||
           command_error(c, "CROSSGROUP",
                         "a pattern of %s names '%.*s', which lives in another group than its key: nothing was "
                         "done. " CROSSGROUP_HINT,
                         c->cmd->name, shown_length(name), (const char *)name.ptr);
}

/* --- Whole databases */

bool command_has_database(struct command_context *c, uint32_t database)
{
    struct group_span groups = shape_database_groups(&c->run->env.cluster, SERVICE_CACHE, database);
    c->run->current.reads_cached_state = true;
    report_whole_database(c, database);
    return (groups.count == 1 && groups.first == c->run->env.group && !c->run->env.cluster.layout->streams_apart) ||
           command_error(c, "ERR", SPREAD_DATABASE_TEXT, c->cmd->name);
}

bool command_scan(struct command_context *c, struct store_scan *scan)
{
    size_t before = scan->keys->len;
    if (!command_can_afford(c, (uint64_t)scan->count * SCAN_STEP_WORK)) {
        return false;
    }
    cache_sm_scan(c->run->env.keys, c->now_ms, scan);
    c->run->saw_expiry |= c->run->checks_expiry;
    uint64_t work = scan->steps * SCAN_STEP_WORK + (scan->keys->len - before) * LISTED_BYTE_WORK;
    work /= command_limits(c)->scan_work_divisor;
    if (command_charge(c, work)) {
        return true;
    }
    c->run->current.work_left = 0; /* The work has been done, and a script must not be able to repeat it for free. */
    return false;
}

void command_clear(struct command_context *c, uint32_t database)
{
    struct execution *x = c->run;
    if (database == DATABASES) {
        cache_sm_clear(writer_of(x)->keys);
    } else {
        cache_sm_clear_database(writer_of(x)->keys, database);
    }
    x->cleared |= database == DATABASES ? UINT32_MAX : 1u << database;
    execution_count_change(x);
    x->clear_cause = x->current.cause;
    x->current.reversible = false;
    x->current.changed = x->uses_cached_state = x->changed_services = true;
}

/* --- Opening */

bool command_needs_store(struct command_context *c)
{
    c->run->current.needs_store = true;
    return c->run->line == NULL || command_error(c, "ERR", "the command cannot run on a cached copy");
}

static bool read_item(struct command_context *c, struct key *key, struct cache_item *item)
{
    struct execution *x = c->run;
    if (x->line == NULL) {
        cache_sm_read(x->env.keys, key->name, c->now_ms, item, &key->position);
        if (x->checks_expiry) {
            x->saw_expiry |= cache_sm_expires_between(x->env.keys, key->name, x->env.applied_time, c->now_ms);
        }
        if (x->current.unit != NULL && x->current.unit->flags & UNIT_LINE) {
            x->current.version = cache_sm_version(x->env.keys, key->name, &key->position);
        }
        x->current.needs_store |= item->exists && item->type != 0;
        return true;
    }
    *item = *x->line;
    item->exists = item->exists && (item->expire_ms == 0 || item->expire_ms > c->now_ms);
    return item->exists || !item->other || command_needs_store(c);
}

static bool open_key(struct command_context *c, slice_t name, enum key_type expected, struct key *key)
{
    struct cache_item item;
    key->name = name;
    key->position = (struct store_position){0};
    bool too_long = !KEY_FITS(command_limits(c), name);
    if (too_long || !read_item(c, key, &item)) {
        *key = (struct key){.name = name};
        size_t prefix = c->db != 0 ? name.len - database_name(name).len : 0;
        return too_long && command_error(c, "ERR", "the key has %zu bytes, the most is %zu", name.len - prefix,
                                         stored_key_limit(command_limits(c), name) - prefix);
    }
    if (c->run->is_prediction) {
        buf_put_bytes(&c->run->keys_read, name);
    }
    c->run->current.reads_cached_state |= expected != KEY_STREAM || item.type == 0;
    key->guard = item.guard;
    key->token = item.token;
    key->filled = key->moved = key->grows = false;
    key->detached = item.exists && cache_sm_is_detached(&key->position) ? item.value.ptr : NULL;
    if (item.exists) {
        key->type = KEY_STRING + item.type;
        key->value = item.value;
        key->large = item.large;
        key->expire_ms = item.expire_ms;
        report_key_used(c, name);
    } else {
        key->type = KEY_ABSENT;
        key->value = SLICE_NONE;
        key->large = false;
        key->expire_ms = 0;
    }
    return key->type == KEY_ABSENT || expected == KEY_ANY || key->type == expected ||
           command_error(c, "WRONGTYPE", "Operation against a key holding the wrong kind of value");
}

/* Appends a name to a list unless it is already the last one, which keeps the list short for a loop over one key. */
static void note_key(struct buf *list, slice_t name)
{
    size_t bytes = sizeof(uint32_t) + name.len;
    const uint8_t *last = list->len >= bytes ? list->ptr + list->len - bytes : NULL;
    if (last == NULL || le32_get(last) != name.len || !slice_eq(slice_of(last + sizeof(uint32_t), name.len), name)) {
        buf_put_bytes(list, name);
    }
}

static inline void note_write(struct execution *x, slice_t name)
{
    buf_put_bytes(x->current.unit->flags & UNIT_LINE ? &x->line_writes : &x->other_writes, name);
    /* Only a script can write more names than a unit holds. */
    if (x->other_writes.len > LIMIT_UNIT_BYTES) {
        x->current.work_left -= (int64_t)(sizeof(uint32_t) + name.len) * HELD_BYTE_WORK;
    }
    if (x->current.calls > 0) {
        unit_hold(x, sizeof(uint32_t) + name.len);
    }
}

bool key_open_read(struct command_context *c, slice_t name, enum key_type expected, struct key *key)
{
    const struct unit *unit = c->run->current.unit;
    if (unit != NULL && unit->flags & UNIT_TRACKED && c->cmd->flags & CMD_READ && KEY_FITS(command_limits(c), name) &&
        c->run->keys_read.len <= KEYS_READ_BYTES_MAX) {
        note_key(&c->run->keys_read, name);
    }
    bool opened = open_key(c, name, expected, key);
    if (opened && c->cmd->flags & CMD_READ) {
        c->run->hits += key->type != KEY_ABSENT;
        c->run->misses += key->type == KEY_ABSENT;
    }
    return opened;
}

/* Even a write that finds nothing to do, such as DEL of an absent key, says that the source of the key has changed. It
 * ends the lease to fill the key, and the clients that wait for that lease must notice. */
static bool end_fill(struct command_context *c, slice_t name)
{
    struct execution *x = c->run;
    if (x->line == NULL && !(c->cmd->traits & TRAIT_EXPIRY_ONLY) && cache_sm_filling(x->env.keys, name)) {
        if (command_lacks_entry(c)) {
            return false;
        }
        cache_sm_end_fill(writer_of(x)->keys, name);
        note_write(x, name);
    }
    return true;
}

bool key_open_write(struct command_context *c, slice_t name, enum key_type expected, struct key *key)
{
    return open_key(c, name, expected, key) && end_fill(c, name);
}

bool key_abandon_fill(struct command_context *c, slice_t name)
{
    struct key key;
    if (!open_key(c, name, KEY_ANY, &key)) {
        return false;
    }
    if (c->run->line == NULL) {
        cache_sm_abandon_fill(writer_of(c->run)->keys, name);
        note_write(c->run, name);
    }
    return true;
}

bool key_open_fill(struct command_context *c, slice_t name, uint64_t token, enum key_type expected, struct key *key)
{
    return command_needs_store(c) && !command_lacks_entry(c) &&
           cache_sm_may_fill(c->run->env.keys, name, token, c->reply) && open_key(c, name, expected, key) &&
           (c->run->env.version >= FEATURE_SLOW_FILLS || end_fill(c, name));
}

void key_close_fill(struct command_context *c, slice_t name)
{
    if (!unit_awaits_memory(&c->run->current)) {
        end_fill(c, name);
    }
}

void key_load_guard(struct command_context *c, struct key *key, slice_t resource)
{
    struct execution *x = c->run;
    x->current.needs_log = true; /* A fencing check never relies on a lease. */
    if (x->line == NULL && key->guard.len == 0) {
        key->token = cache_sm_fence_floor(x->env.keys, key->name, resource);
        key->guard = key->token > 0 ? resource : SLICE_NONE;
        x->current.needs_store |= key->token > 0;
    }
}

void key_overwritten(struct command_context *c)
{
    c->run->current.overwrites = true;
}

void key_event(struct command_context *c, slice_t name, enum key_type type, const char *event)
{
    execution_count_change(c->run);
    report_key_event(c->run, name, type, event);
}

/* A transaction or script gets no hints even outside the log, because it could run again in an entry. */
uint32_t key_idle_seconds(const struct command_context *c, const struct key *key)
{
    return in_entry(c->run) || c->nested ? 0 : hints_idle_seconds(hints_of(c->run), key->name, c->run->line != NULL);
}

/* --- The undo log */

/* In undo_log.records this follows the name, the value and the guard, so that the log can be read from its end. */
struct undo_record {
    size_t name_bytes;
    struct cache_item item; /* Only the lengths of its slices are valid. */
};

struct undo_name {
    struct map_node by_name;
    size_t len;
    uint8_t bytes[];
};

static bool undo_name_is(const struct map_node *node, const void *name)
{
    const struct undo_name *known = CONTAINER_OF(node, struct undo_name, by_name);
    return slice_eq(slice_of(known->bytes, known->len), *(const slice_t *)name);
}

/* Adds a name to the index of the undo log. Returns false if it is there already. */
static bool undo_index_add(struct execution *x, slice_t name)
{
    uint64_t hash = hash_bytes(x->env.hash_key, name);
    if (map_find(&x->undo.by_name, hash, &name, undo_name_is) != NULL) {
        return false;
    }
    struct undo_name *added = xmalloc(sizeof *added + name.len);
    added->len = name.len;
    if (name.len > 0) {
        memcpy(added->bytes, name.ptr, name.len);
    }
    map_insert(&x->undo.by_name, &added->by_name, hash);
    return true;
}

/* Records the state of a key before the unit changes it. Returns false if the change cannot be undone. */
static bool undo_log_add(struct execution *x, const struct key *key)
{
    struct undo_record r;
    r.name_bytes = key->name.len;
    cache_sm_read_again(x->env.keys, key->name, x->env.now_ms, &r.item, &key->position);
    if (key->type > KEY_STRING || key->large || r.item.type != 0 || r.item.large) {
        return false;
    }
    /* The size decides what replicas do, so it must not depend on the size of a struct. */
    size_t bytes = x->undo.bytes + key->name.len + r.item.value.len + r.item.guard.len + 1;
    if (bytes > UNDO_UNINDEXED_BYTES && !undo_index_add(x, key->name)) {
        return true;
    }
    buf_append_slice(&x->undo.records, key->name);
    buf_append_slice(&x->undo.records, r.item.value);
    buf_append_slice(&x->undo.records, r.item.guard);
    buf_append(&x->undo.records, &r, sizeof r);
    x->undo.bytes = bytes;
    return bytes <= LIMIT_UNDO_BYTES;
}

/* Writes the records back from the last to the first, so that each key ends in its oldest state. */
static void undo_log_restore(struct execution *x)
{
    for (const uint8_t *end = x->undo.records.ptr + x->undo.records.len; end > x->undo.records.ptr;) {
        struct undo_record r;
        end -= sizeof r;
        memcpy(&r, end, sizeof r);
        r.item.guard.ptr = end - r.item.guard.len;
        r.item.value.ptr = r.item.guard.ptr - r.item.value.len;
        end = r.item.value.ptr - r.name_bytes;
        cache_sm_write(writer_of(x)->keys, slice_of(end, r.name_bytes), &r.item, NULL, STORE_UNBOUNDED);
        note_write(x, slice_of(end, r.name_bytes));
    }
}

void undo_log_end(struct execution *x, bool restore)
{
    x->current.cause = restore ? 0 : x->current.cause; /* The client has not changed these keys after all. */
    report_changes_end(x, restore || unit_awaits_memory(&x->current));
    if (x->current.created_larges) {
        cache_sm_publish_larges(writer_of(x)->keys);
        x->current.created_larges = false;
    }
    if (x->undo.bytes == 0) {
        return;
    }
    if (restore && x->current.changed) {
        undo_log_restore(x);
    }
    if (x->undo.by_name.count > 0) {
        size_t at = 0;
        for (struct map_node *node; (node = map_take(&x->undo.by_name, &at)) != NULL;) {
            free(CONTAINER_OF(node, struct undo_name, by_name));
        }
        map_fini(&x->undo.by_name);
    }
    buf_clear(&x->undo.records);
    x->undo.bytes = 0;
}

/* --- Modifying */

static void modify_line(struct execution *x, const struct key *key)
{
    struct cache_change *change = x->line_change;
    bool same_value = x->line->exists && key->value.ptr == x->line->value.ptr && key->value.len == x->line->value.len;
    change->kind = key->type == KEY_ABSENT ? CACHE_DELETE : same_value ? CACHE_EXPIRE : CACHE_PUT;
    change->expire_ms = key->expire_ms;
    change->large = key->large;
    if (change->kind == CACHE_PUT) {
        buf_reserve(&change->value, key->value.len + 1);
        buf_append_slice(&change->value, key->value);
    }
    change->guarded = key->token != x->line->token || !slice_eq(key->guard, x->line->guard);
    change->guard = key->guard;
    change->token = key->token;
}

static bool modify_store(struct command_context *c, struct key *key)
{
    struct execution *x = c->run;
    struct unit_state *u = &x->current;
    bool exists = key->type != KEY_ABSENT;
    struct cache_item item = {.exists = exists, .guard = key->guard, .token = key->token};
    if (exists) {
        item.type = (uint8_t)(key->type - KEY_STRING);
        item.value = key->value;
        item.large = key->large;
        item.expire_ms = key->expire_ms;
    }
    syn_assert(c->cmd->flags & CMD_WRITE);
    bool shares = key->type == KEY_STRING && key->detached != NULL && key->detached == key->value.ptr;
    if (key->type == KEY_STRING && !shares && !c->prepaid && !command_charge(c, item.value.len / COPY_BYTES_PER_WORK)) {
        return false;
    }
    bool reversible = u->reversible && !x->env.limits->runs_to_end && undo_log_add(x, key);
    /* A collection may have been changed in place, so its command has checked the memory limit beforehand. */
    bool bounded = key->type < KEY_LIST && (key->grows || (c->cmd->traits & TRAIT_GROWS)) && !c->prepaid;
    if (bounded && !disk_has_room(c, key->name, 0)) {
        return false;
    }
    unsigned flags = bounded ? memory_slack(x) : STORE_UNBOUNDED;
    flags |= (key->moved ? STORE_MOVED : 0) | (key->filled ? STORE_FILLED : 0) | (shares ? STORE_SHARED : 0);
    report_key_writing(x, key->name);
    enum store_result result = cache_sm_write(writer_of(x)->keys, key->name, &item, &key->position, flags);
    if (result == STORE_NO_MEMORY) {
        if (!memory_may_exceed(c, database_of(key->name),
                               cache_sm_growth(x->env.keys, key->name, &item, &key->position))) {
            return false;
        }
        result = cache_sm_write(writer_of(x)->keys, key->name, &item, &key->position, flags | STORE_UNBOUNDED);
    }
    if (result == STORE_PARTS_MISSING) {
        return command_error(c, "BUSY",
                             "parts of the value are not in memory any more: nothing was done, send it again");
    }
    u->changed = true;
    u->reversible = reversible;
    u->large_stored |= item.large;
    key->detached = shares ? key->detached : NULL;
    /* A cached copy of another type records only that the key exists. */
    x->uses_cached_state |= key->type <= KEY_STRING || result == STORE_CREATED;
    note_write(x, key->name);
    report_key_written(x, key, result == STORE_CREATED);
    return true;
}

bool key_modified(struct command_context *c, struct key *key)
{
    if (command_lacks_entry(c)) {
        return false;
    }
    if (key->type == KEY_STRING && !key->large &&
        key->value.len > bound_of(c->run->env.cluster.bounds, BOUND_STRING_BYTES) && command_limits(c)->runs_to_end) {
        return string_store_split(c, key);
    }
    /* Only the store keeps a large value alive, so a cached copy must not be newer than its key there. */
    if (key->type == KEY_STRING && key->large && command_limits(c)->runs_to_end && !command_needs_store(c)) {
        return false;
    }
    if (c->run->line == NULL) {
        return modify_store(c, key);
    }
    if (c->run->env.version >= FEATURE_TENANTS && c->cmd->traits & TRAIT_GROWS &&
        hints_write_needs_leader(hints_of(c->run), database_of(key->name))) {
        return command_needs_store(c);
    }
    modify_line(c->run, key);
    return true;
}

bool key_delete(struct command_context *c, struct key *key)
{
    if (key->type == KEY_ABSENT) {
        return true;
    }
    key->type = KEY_ABSENT;
    key->large = false;
    key->expire_ms = 0;
    return key_modified(c, key);
}
