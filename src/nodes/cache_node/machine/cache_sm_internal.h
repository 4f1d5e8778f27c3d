/* Inside memory behind the cache: its records, shared by cache_sm*.c. Nothing else includes this.
 *
 * A key is one allocation (struct cell): 16 bytes, what it has of expiry and guard, key, value. The table points at cells; cells with an expiry stand in a heap,
 * too. Keys that are gone leave a grave for a while: 8 bytes of hash and the version they had. */
#ifndef SYN_NODES_CACHE_CACHE_SM_INTERNAL_H
#define SYN_NODES_CACHE_CACHE_SM_INTERNAL_H

#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/cache_node/machine/cache_sm_collections.h"
#include "nodes/cache_node/machine/cache_sm_overdraft.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/cache_node/machine/cache_sm_tenants.h"
#include "nodes/cache_node/machine/string_block.h"
#include "nodes/state_machine/snapshot_writer.h"
#include "nodes/state_machine/snapshot_records.h"
#include "utils/assert.h"
#include "utils/database.h"
#include "utils/limits.h"
#include "utils/list.h"
#include "utils/map.h"

enum {
    CELL_KEY = 0x07fff,        /* bits of key_bits that are the length */
    CELL_LARGE = 0x08000,      /* the value is a stand-in */
    CELL_FILLED = 0x10000,     /* it was filled by the right to: when it goes its last value is kept for a while */
    CELL_EXISTS = 0x20000,     /* it has a value; without one it remembers a guard */
    CELL_DUE = 0x40000,        /* bytes begin with u64 expiry, u32 place in the heap */
    CELL_GUARD = 0x80000,      /* then u64 token, u16 length, resource */
    CELL_BITS = 0xfffff,       /* all bits of key_bits */
    CELL_SAVED = 0xfff,        /* all bits of saved */
    CELL_COST = 32,            /* bytes a key is counted with beyond its cell: place in the table, allocator */
    GRAVES_MAX = 32768,        /* deletions remembered one by one; beyond, the floor speaks for them */
};

struct cell {
    uint64_t version;
    uint32_t value_len : 28, type : 3; /* as in struct cache_item */
    uint32_t detached : 1;     /* In place of the value, the cell has a pointer to a struct string_block. */
    uint32_t key_bits : 20;
    uint32_t saved : 12;       /* number of the snapshot that has it, or that began before it was made */
    uint8_t bytes[];           /* [expiry] [guard] key value */
};

/* Records of a snapshot, and its tables in their order (docs/internals/snapshots.md). GRAVES and FILLS are whole tables by rules 1. */
enum cache_record_kind { REC_HEAD = 1, REC_ORIGIN, REC_RECORD, REC_IDEM, REC_GRAVES, REC_CELL, REC_END, REC_FILLS, REC_CELL_FILLED, REC_BOUND, REC_GRAVE,
                         REC_FILL, REC_STALE, REC_ORDER, REC_VOTES, REC_CHANGES, REC_LARGE, REC_PART,
                         REC_SCRIPT_ACCOUNT, REC_FLOORS, REC_CELL_TYPED, REC_COLLECTIONS, REC_COLLECTION, REC_ELEMENTS, REC_CELL_DETACHED,
                         REC_FLUSHED, REC_OVERDRAFT };
enum { AT_LARGES, AT_ORIGINS, AT_RECORDS, AT_IDEMS, AT_GRAVES, AT_FILLS, AT_STALES, AT_CELLS, AT_END };

/* cache_sm_cell.c: pure layout */
/* The item must exist, or have a guard. If `take_block` is not NULL, it holds the value, and the cell is detached. */
struct cell *cell_new(slice_t key, const struct cache_item *item, struct string_block *take_block);
void cell_free(struct cell *c);
void cell_extend(struct cell *c, uint32_t len);                     /* Pads a detached value with zeros. */
bool cell_fits(const struct cell *c, const struct cache_item *item); /* Returns true if the item has the cell's layout. */
void cell_write(struct cell *c, const struct cache_item *item);     /* Overwrites the cell with an item that fits. */
uint32_t cell_due_place(const struct cell *c);
void cell_set_due_place(struct cell *c, uint32_t place);
uint64_t item_cost(slice_t key, const struct cache_item *item);     /* of the cell it would be; 0: none */
/* Returns the cell's share of the digest, which is equal on all replicas. `key_digest` is cell_key_digest() of its key. */
uint64_t cell_hash(const struct cell *c, uint64_t key_digest);
uint64_t cell_key_digest(slice_t key);

enum { CELL_DUE_BYTES = 12, CELL_GUARD_BYTES = 10 }; /* The second excludes the name of the resource. */

static inline size_t cell_guard_offset(const struct cell *c)
{
    return (size_t)(c->key_bits / CELL_DUE % 2) * CELL_DUE_BYTES;
}

static inline size_t cell_key_offset(const struct cell *c)
{
    size_t at = cell_guard_offset(c);
    return c->key_bits & CELL_GUARD ? at + CELL_GUARD_BYTES + le16_get(c->bytes + at + 8) : at;
}

static inline slice_t cell_key(const struct cell *c)
{
    return slice_of(c->bytes + cell_key_offset(c), c->key_bits & CELL_KEY);
}

static inline size_t cell_value_offset(const struct cell *c)
{
    return cell_key_offset(c) + (c->key_bits & CELL_KEY);
}

/* The cell must be detached. */
static inline struct string_block *cell_block(const struct cell *c)
{
    struct string_block *block;
    memcpy(&block, c->bytes + cell_value_offset(c), sizeof(struct string_block *));
    return block;
}

static inline slice_t cell_value(const struct cell *c)
{
    return slice_of(c->detached ? cell_block(c)->bytes : c->bytes + cell_value_offset(c), c->value_len);
}

/* Returns 0 if the key does not expire. */
static inline uint64_t cell_expire_ms(const struct cell *c)
{
    return c->key_bits & CELL_DUE ? le64_get(c->bytes) : 0;
}

static inline struct cache_item cell_item(const struct cell *c)
{
    const uint8_t *guard = c->bytes + cell_guard_offset(c);
    bool guarded = c->key_bits & CELL_GUARD;
    return (struct cache_item){.exists = c->key_bits & CELL_EXISTS, .type = c->type, .large = c->key_bits & CELL_LARGE,
                               .value = cell_value(c), .expire_ms = cell_expire_ms(c), .token = guarded ? le64_get(guard) : 0,
                               .guard = guarded ? slice_of(guard + CELL_GUARD_BYTES, le16_get(guard + 8)) : SLICE_NONE};
}

uint64_t cell_cost(const struct cell *c);
static inline bool cell_lives(const struct cell *c, uint64_t now_ms)
{
    return (c->key_bits & CELL_EXISTS) && !((c->key_bits & CELL_DUE) && cell_expire_ms(c) <= now_ms);
}

/* cache_sm_table.c: cells by key */
struct bucket;
struct half { struct bucket **segments; size_t mask; size_t n_segments; };   /* mask: number of buckets - 1; segments NULL: no table */
struct cache_table {
    struct half now, old;      /* old: being moved into now, bucket by bucket */
    size_t moved;              /* buckets of old that are done */
    uint64_t hash_key;
    uint64_t count;
    uint64_t gap_after, gap_before; /* No cell's table_order lies between these two (table_walk_slot). */
};
typedef void (*cell_fn)(void *arg, struct cell *c);
void sm_table_init(struct cache_table *t, uint64_t hash_key);
struct cell **table_find(const struct cache_table *t, slice_t key); /* where the cell stands, until the next insert, remove or step */
uint64_t table_hash(const struct cache_table *t, slice_t key);
struct cell **table_find_hashed(const struct cache_table *t, uint64_t hash, slice_t key); /* the same, of table_hash(t, key) */
/* Many keys are about to be found: what they need of memory is asked for at once, first the buckets, then the cells. Changes nothing. */
void table_fetch_buckets(const struct cache_table *t, const uint64_t *hashes, uint32_t n);
void table_fetch_cells(const struct cache_table *t, const uint64_t *hashes, uint32_t n);
void table_insert(struct cache_table *t, struct cell *c);           /* its key is not there */
void table_remove(struct cache_table *t, struct cell *c);
void table_step(struct cache_table *t);                             /* a little of a move that is under way */
/* Calls fn for the cells at a cursor; returns the next one, 0: that was all. Cells that are there from cursor 0 to the end are seen at least once,
 * whatever is inserted and removed between the calls. */
uint64_t table_walk(const struct cache_table *t, uint64_t cursor, cell_fn fn, void *arg);
uint64_t table_order(const struct cache_table *t, slice_t key);     /* table_walk comes by in this order, ascending from call to call */
/* Like table_walk, but as if the table had mask + 1 buckets, and without the cells that come before the cursor. */
uint64_t table_walk_slot(struct cache_table *t, uint64_t cursor, uint64_t mask, cell_fn fn, void *arg);
void table_free(struct cache_table *take_t);                        /* Frees the table and its cells. */
void table_drain(struct cache_table *t, cell_fn take, void *arg);   /* Gives all cells away. Only table_free may follow. */
void table_each(const struct cache_table *t, cell_fn fn, void *arg); /* every cell, once */
void table_check(const struct cache_table *t);
/* A table for each database. All have the same hash key, and those from `used` on are empty. */
struct cache_tables { struct cache_table *of[DATABASES]; uint32_t used; };
uint64_t tables_count(const struct cache_tables *all);
/* Like table_walk, as if the cells of all databases were in one table. */
uint64_t tables_walk(const struct cache_tables *all, uint64_t cursor, cell_fn fn, void *arg);

/* cache_sm_due.c: cells by expiry */
struct due_entry { uint64_t at_ms; struct cell *cell; };
struct cache_due { struct due_entry *entries; uint32_t n, cap; };
void due_add(struct cache_due *d, struct cell *c);
void due_remove(struct cache_due *d, struct cell *c);
void due_replace(struct cache_due *d, const struct cell *old, struct cell *c); /* same key and expiry */
void due_check(const struct cache_due *d);
const struct due_entry *sm_first_due(const struct cache_sm *m); /* Returns the next key of any database to expire, or NULL. */

/* cache_sm_graves.c: versions of keys that are gone */
struct cache_graves {
    struct map by_hash;
    struct list all;           /* oldest first */
    uint32_t n;
    uint64_t forgotten;        /* greatest version among those that are not remembered any more */
    uint64_t sum;              /* of hashes, for the digest */
    struct snap_writer *snap_writer;
    uint64_t hash_key;
};
extern const struct snap_table table_graves;
void graves_init(struct cache_graves *g, struct snap_writer *snap_writer, uint64_t hash_key);
void graves_fini(struct cache_graves *g);
void graves_add(struct cache_graves *g, uint64_t hash, uint64_t version);
void graves_clear(struct cache_graves *g, uint64_t version);        /* every key that is not there had at most this version */
uint64_t graves_version(const struct cache_graves *g, uint64_t hash);
bool graves_restore(struct cache_graves *g, struct reader *r, uint64_t index);
bool graves_restore_one(struct cache_graves *g, struct reader *r, uint64_t index);
void graves_check(const struct cache_graves *g);
uint64_t grave_hash(slice_t key);                                   /* equal on all replicas */

/* cache_sm_fill.c: rights to fill a key that is absent, and last values of keys that were filled */
extern const struct snap_table table_fills, table_stales;
struct fill {
    struct map_node by_key;
    struct snap_item in_age;
    uint64_t token;            /* index of the entry that gave it */
    uint64_t first_token;      /* The oldest lease that may still fill the key, which has not been written since. */
    uint64_t until_ms;         /* from then on the next who asks gets it */
    uint32_t key_len;
    uint8_t key[];
};
struct cache_fills { struct map by_key; struct list all; uint32_t n; uint64_t bytes, sum, by_database[DATABASES]; };
struct stale {
    struct map_node by_key;
    struct snap_item in_age;
    uint64_t version, gone_ms; /* when it expired or was deleted */
    uint32_t key_len, value_len;
    uint8_t bytes[];           /* key, value */
};
struct cache_stales { struct map by_key; struct list all; uint32_t n; uint64_t bytes, sum; };

/* cache_sm_guards.c: the guards of absent keys, and the floors into which they are folded */
struct absent_guard;
struct cache_guards {
    struct map by_cell;
    struct absent_guard **by_age; /* a heap with the oldest guard first */
    uint32_t n, cap;
    uint64_t bytes;               /* the cost of the guards' cells */
    uint64_t *floors[DATABASES];  /* NULL until a guard of the database is folded */
    uint64_t floors_sum;          /* the digest of the floors; 0 if there are none */
};

/* What the store keeps for each database besides its table. */
struct stored_database {
    struct cache_due due;
    uint64_t keys, bytes, key_bytes; /* These are its parts of the store's counts. */
    uint64_t large_bytes;            /* the lengths of its keys' large values */
    uint64_t sum;                    /* of its cells' hashes */
    uint64_t created_index;          /* the entry at which this replica created its table */
    struct cache_table linked;       /* This is a second index of some cells (cache_sm_linked_keys). */
};

/* cache_sm_large.c: values in parts */
struct cache_large;
struct cache_larges {
    struct map by_id;
    struct list lists[3];      /* by who has them */
    const struct bounds *bounds;
    uint64_t n, bytes;
    uint64_t uploading[DATABASES]; /* each database's part of `bytes` that has no key yet */
    uint64_t created_index, created, published; /* how many values that entry's commands, and its finished units, have created */
    struct cache_large *gone;  /* to be freed */
    struct cache_large *replaced; /* for cache_sm_take_replaced(), each with the store's hold */
};
struct snap_large { struct cache_large *large; uint64_t due_ms; uint8_t where; };
struct larges_snap { struct snap_large *all; uint64_t n, at, index, from /* place of the next part */; bool begun; };

/* cache_sm_collections.c: large lists, sets, hashes and sorted sets */
struct collection_table;
struct stored_collection;
struct collections_snapshot {
    struct collection_table *table;  /* the table at the start of the snapshot, which may have been cleared since; or NULL */
    struct stored_collection *next;  /* the collection that is being written; NULL after the last one */
    uint64_t position, last_id;      /* its next element, and the highest ID that belongs to the snapshot */
};
struct collections_restore {
    struct stored_collection *current;
    uint64_t expected_digest, incomplete; /* `incomplete` counts the collections that have no elements yet. */
};
struct cache_collections {
    struct collection_table *table;
    uint64_t last_id;
    struct released_collections *released;
    uint64_t released_bytes;
    uint64_t bytes_before_entry; /* the size of all collections when the current entry began */
    bool defers_freeing; /* A database is being cleared, and another thread frees all its collections. */
    struct collections_snapshot snapshot;
    struct collections_restore restore;
};

struct placed_cell { struct snap_position at; struct cell *cell; };
struct cache_snap {
    uint8_t table;             /* the one that is being written */
    uint16_t number;           /* as marked in cells */
    uint16_t complete;         /* of the newest that was written to its end: no cell has an older mark */
    struct cache_tables walk;  /* the tables as they were at begin; they may have been cleared since */
    uint64_t cursor, count;
    bool walked;
    struct placed_cell *group; /* owned: the cells that the cursor is at */
    size_t n_group, cap_group;
    struct larges_snap larges;
};
struct cache_restore {
    struct record_reader in;
    uint64_t expected_sum, expected_graves, expected_floors;
    bool head, done;
    struct cache_large *large; /* whose parts come */
};

struct cache_sm {
    struct cache_sm_options opt;
    uint64_t index, now_ms;    /* of the newest entry; now_ms and all expiries are key time */
    uint64_t downtime_ms;      /* key time minus log time; the group stores it, not this snapshot */
    uint64_t bound;            /* of memory, in bytes; 0: none */
    struct node_memory node;   /* recorded with the bound */
    uint64_t overdrafts[OVERDRAFT_ROWS][DATABASES]; /* see cache_sm_overdraft.h */
    uint64_t order;            /* hash key of the table, the same on all replicas */
    uint64_t votes[CACHE_VOTERS_MAX]; /* the bound as each member wants it */
    struct cache_tables tables;
    struct stored_database databases[DATABASES];
    uint64_t flushed_index[DATABASES]; /* Absent keys have at least this version (cache_sm_clear_database). */
    struct cache_graves graves;
    struct cache_guards guards;
    struct dedup dedup;
    struct cache_fills fills;
    struct cache_stales stales;
    struct cache_larges larges;
    struct cache_collections collections;
    uint32_t holders[CACHE_HOLDERS_MAX], n_holders;
    uint32_t holder_lease_ms[CACHE_HOLDERS_MAX]; /* The longest lease of each of `holders`; 0: CACHE_LEASE. */
    uint64_t key_bytes;        /* the lengths of the keys that exist, summed */
    struct script_account script_account;
    uint64_t history;          /* of all entries and what they answered */
    struct cache_sm_stats stats;
    struct cleared *cleared;   /* newest first */
    struct snap_writer snap_writer;
    struct cache_snap snap;
    struct cache_restore restore;
    struct cache_change change;
    uint32_t cluster_version;            /* 0: nobody has said */
    uint64_t *changes;         /* cache_sm_watch.c; NULL: by older rules */
    struct buf names;          /* of touched keys */
    uint64_t puts;                 /* counts calls of sm_put, after each of which a store_position is void */
    uint64_t expiries_added;       /* cache_sm_expiries_added() */
    bool moving;                   /* during sm_put: another key has taken over the handle */
    bool sharing;                  /* during sm_put: see STORE_SHARED */
    struct cache_out *out;     /* during an apply */
    int64_t script_work;       /* likewise: that is left for scripts */
    uint32_t calls;            /* likewise: that scripts made of other services */
    uint64_t beyond;           /* likewise: the bound, by so much */
    bool combined_reply;     /* likewise: what ops answer are parts of one answer */
    bool has_room;             /* likewise: for all that comes, since it was looked at as a whole */
};

static inline struct cache_table *sm_table(const struct cache_sm *m, slice_t key)
{
    return m->tables.of[database_of(key)];
}

/* cache_sm_clear.c */
void sm_database_init(struct cache_sm *m, uint32_t database);
void sm_databases_replace(struct cache_sm *m); /* Leaves empty tables whose hash key is m->order. */
void sm_databases_fini(struct cache_sm *m);
void sm_flushes_save(struct cache_sm *m);
bool sm_flush_restore(struct cache_sm *m, struct reader *r);

/* cache_sm_scan.c. Visits every cell in an order that is the same on all replicas. The table must not change meanwhile. */
void sm_each_in_order(struct cache_sm *m, struct cache_table *t, void (*visit)(struct cache_sm *, const struct cell *));

/* cache_sm.c */
uint64_t sm_cells_sum(const struct cache_sm *m);                    /* Returns the sum of all cells' hashes. */
/* Takes the reference to the large value of the new item, and releases what the old value refers to. */
void sm_exchange_references(struct cache_sm *m, const struct cell *c, const struct cache_item *item);
struct cell *sm_cell(const struct cache_sm *m, slice_t key);        /* NULL: neither value nor guard */
uint64_t sm_version(const struct cache_sm *m, slice_t key, const struct cell *c);
const char *sm_other_type(const struct cache_sm *m, slice_t key);   /* NULL: none. Asked of a key that has no value */
/* The key's item becomes this one, which may lie in the cell itself; the cell or NULL as sm_cell found it. Returns what sm_cell would find now. */
struct cell *sm_put(struct cache_sm *m, struct cell *c, slice_t key, const struct cache_item *item, uint64_t version);
/* Like sm_put for a key without a cell, but `detached` decides the layout, whatever the cluster version. */
struct cell *sm_put_restored(struct cache_sm *m, slice_t key, const struct cache_item *item, uint64_t version, bool detached);
bool sm_may_detach(const struct cache_sm *m, const struct cache_item *item); /* Returns true if it is a long string. */
void sm_set_bound(struct cache_sm *m, uint64_t bytes);
bool sm_set_order(struct cache_sm *m, uint64_t order);              /* false: there are keys */
bool sm_has_room(struct cache_sm *m, uint64_t old_cost, uint64_t new_cost); /* last values give way */
void sm_mark_filled(struct cache_sm *m, struct cell *c);            /* it has been written by this entry */
void sm_clear(struct cache_sm *m);
bool sm_hold(struct cache_sm *m, uint32_t node, uint32_t lease_ms); /* false: there are too many */
void sm_unhold(struct cache_sm *m, uint32_t node);

/* cache_sm_tenants.c. Returns true if the database is small enough to store `bytes` that exceed the bound. */
bool sm_reserve_admits(const struct cache_sm *m, uint32_t database, uint64_t bytes);
/* Returns true if the group's bound or the reserve has room for `bytes` more in the database. */
bool sm_bound_admits(const struct cache_sm *m, uint32_t database, uint64_t bytes);
/* Returns by how much the node would exceed its limit with `bytes` more in this group. */
uint64_t sm_shortage(const struct cache_sm *m, uint64_t bytes);
uint64_t sm_node_limit(const struct cache_sm *m);
uint64_t sm_quota_of(const struct cache_sm *m, uint32_t database); /* 0 means none */

/* cache_sm_memory_limit.c */
void sm_votes_init(struct cache_sm *m);
void sm_vote(struct cache_sm *m, uint32_t member, uint64_t bytes);
void sm_votes_save(struct cache_sm *m);
bool sm_votes_restore(struct cache_sm *m, struct reader *r);

/* cache_sm_guards.c */
void sm_guard_stored(struct cache_sm *m, struct cell *c);       /* Call it after writing a cell that has a guard. */
void sm_guard_unlink(struct cache_sm *m, const struct cell *c); /* Call it before changing an absent key's cell. */
void sm_guards_clear(struct cache_sm *m);                       /* Frees the index and the floors. */
bool sm_guards_are_due(const struct cache_sm *m);               /* Returns true if sm_guards_fold has work. */
void sm_guards_fold(struct cache_sm *m);                        /* Folds a bounded number of the oldest guards. */
void sm_floors_save(struct cache_sm *m);
bool sm_floors_restore(struct cache_sm *m, struct reader *r);

/* cache_sm_watch.c */
void sm_changes_note(struct cache_sm *m, slice_t key, uint64_t version);
bool sm_changed_after(const struct cache_sm *m, slice_t key, uint64_t index); /* the key is not there; perhaps true also when it has not */
void sm_changes_save(struct cache_sm *m);
bool sm_changes_restore(struct cache_sm *m, struct reader *r);

/* cache_sm_codec.c */
bool cache_entry_is_bare(enum cache_entry_kind kind);               /* it has no request head */

/* cache_sm_apply.c */
void sm_touched(struct cache_sm *m, slice_t key, uint64_t version, bool exists);
void sm_say_full(struct buf *out);                                  /* the error of who finds no room */
void sm_put_versions(struct buf *out, uint64_t before, uint64_t version, bool exists); /* the end of a result (struct cache_out) */

/* cache_sm_script_account.c */
void scripts_refill(struct cache_sm *m, uint64_t refills);           /* CACHE_ENTRY_REFILL */
void scripts_account_save(struct cache_sm *m);                       /* into the snapshot that begins */
bool scripts_account_restore(struct cache_sm *m, struct reader *r);  /* false: the record is damaged */

/* cache_sm_fill.c */
struct cache_lease_ask { slice_t key; uint64_t fill_ms, stale_ms; };
bool get_lease(struct reader r, struct cache_lease_ask *a);
void sm_lease_run(struct cache_sm *m, const struct cache_lease_ask *a, struct buf *out);
void sm_stale_keep(struct cache_sm *m, const struct cell *c);       /* its value is about to go */
void sm_stale_drop(struct cache_sm *m, slice_t key);                /* it has a value again */
void sm_stale_step(struct cache_sm *m);                             /* those that are too old go */
void sm_stale_fit(struct cache_sm *m);                              /* the bound of memory, which their own follows, has changed */
bool sm_stale_give_way(struct cache_sm *m);                         /* the oldest goes; false: there is none */
void sm_fills_init(struct cache_sm *m);
void sm_fills_fini(struct cache_sm *m);
bool sm_fill_restore(struct cache_sm *m, struct reader *r, bool own_record); /* one of them */
bool sm_stale_restore(struct cache_sm *m, struct reader *r);
void sm_fills_check(const struct cache_sm *m);

/* cache_sm_large.c. value: a stand-in. */
bool sm_part_valid(struct reader r);
void sm_part_run(struct cache_sm *m, uint64_t origin, struct reader r, struct buf *error); /* Appends an error if there is no room. */
void sm_large_ref(struct cache_sm *m, slice_t value);             /* by one more key */
void sm_large_unref(struct cache_sm *m, const struct cache_large_ref *s); /* by one that had it */
void sm_larges_clear(struct cache_sm *m);                           /* no key has any */
uint64_t sm_larges_due_ms(const struct cache_sm *m);
void sm_larges_due(struct cache_sm *m, uint64_t until_ms);
bool sm_large_evict_oldest(struct cache_sm *m);                        /* the oldest that no key has any more goes; false: there is none */
void sm_larges_init(struct cache_sm *m);
void sm_larges_fini(struct cache_sm *m);
void sm_larges_snapshot_begin(struct cache_sm *m);
void sm_larges_snapshot_end(struct cache_sm *m);
bool sm_larges_write(struct cache_sm *m, size_t max);               /* true: all are written */
bool sm_large_restore(struct cache_sm *m, struct reader *r);
bool sm_part_restore(struct cache_sm *m, struct reader *r);
bool sm_larges_restored(const struct cache_sm *m);                  /* false: something is missing */
void sm_larges_check(const struct cache_sm *m, uint64_t keys);      /* keys: that have one */

/* cache_sm_expiry.c. A count of the data that has expired at the key time `until_ms`. It stops, with `bytes` incomplete,
 * once `items` exceeds EXPIRED_ITEMS_MAX. */
struct expired_count { uint64_t until_ms, items, bytes; bool has_streams; };
enum { EXPIRED_ITEMS_MAX = 1024 };
bool sm_expiry_frees(const struct cache_sm *m, uint64_t bytes); /* Returns true if so much may have expired. */

/* cache_sm_collections.c. All times are key time. */
uint64_t sm_collection_bytes(const struct cache_sm *m, const struct cell *c); /* Returns 0 unless it holds a large collection. */
/* Adds the expired fields of the hashes at and below `place` in their heap. */
void sm_count_expired_fields(const struct cache_sm *m, uint64_t place, struct expired_count *count);
/* Estimates the bytes of all expired fields from at most `samples` hashes. */
uint64_t sm_estimate_expired_fields(const struct cache_sm *m, uint64_t until_ms, uint32_t samples);
bool collection_is_handle(slice_t value);                            /* Returns false for a packed collection. */
void sm_collections_init(struct cache_sm *m);
void sm_collections_clear(struct cache_sm *m);
void sm_collections_fini(struct cache_sm *m);
uint64_t sm_collections_bytes(const struct cache_sm *m);
uint64_t sm_database_collections_bytes(const struct cache_sm *m, uint32_t database);
uint64_t sm_collections_digest(const struct cache_sm *m);
void sm_collection_stored(struct cache_sm *m, const struct cell *c); /* Call it after writing a collection's cell. */
void sm_collection_release(struct cache_sm *m, slice_t value);       /* Call it when a value leaves its key. */
uint64_t sm_fields_due_ms(const struct cache_sm *m);                 /* Returns UINT64_MAX if no field expires. */
void sm_fields_due(struct cache_sm *m, uint64_t until_ms);           /* Removes a bounded number of expired fields. */
/* Returns true if the cell holds a hash that has expired fields, or has lost some since this log index. */
bool sm_fields_expired_after(const struct cache_sm *m, const struct cell *c, uint64_t index, uint64_t now_ms);
/* Returns true if the cell holds a hash that has no live field, and therefore counts as absent. */
bool sm_all_fields_expired(const struct cache_sm *m, const struct cell *c, uint64_t now_ms);
/* Returns true if the cell is a hash with a field that expires after `from_ms` and no later than `to_ms`, in key time. */
bool sm_field_expires_between(const struct cache_sm *m, const struct cell *c, uint64_t from_ms, uint64_t to_ms);
void sm_collections_snapshot_begin(struct cache_sm *m);
void sm_collections_snapshot_end(struct cache_sm *m);
bool sm_collections_write(struct cache_sm *m, size_t max);           /* Returns true when all are written. */
bool sm_collections_restore(struct cache_sm *m, uint8_t kind, struct reader *r);
bool sm_collection_value_restore(struct cache_sm *m, uint8_t type, slice_t value); /* Call it before creating the cell. */
bool sm_collections_restored(const struct cache_sm *m);              /* Returns false if something is missing. */
void sm_collections_check(const struct cache_sm *m);

/* cache_sm_snapshot.c */
void sm_snapshot_fini(struct cache_sm *m);
/* The cell is about to change or to go. */
void sm_snap_touch(struct cache_sm *m, struct cell *c);

#endif
