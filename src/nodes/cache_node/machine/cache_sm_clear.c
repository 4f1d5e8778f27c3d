/* Deletes all keys of a store, or of one database, by replacing their tables (docs/internals/cache.md, "Databases").
 * The old cells never change again, so a snapshot in progress goes on reading them. Another thread then frees them. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "nodes/replicated/cluster_features.h"
#include "utils/alloc.h"

#include <stdlib.h>

struct cleared {
    struct cleared *next;
    struct cache_table *table;
    struct stored_database rest;
    uint32_t database;
};

static void leave_cell(void *arg, struct cell *c)
{
    (void)arg;
    (void)c;
}

void cache_cleared_free(void *all)
{
    for (struct cleared *x = all, *next; x != NULL; x = next) {
        next = x->next;
        table_drain(&x->rest.linked, leave_cell, NULL);
        table_free(x->table);
        free(x->rest.due.entries);
        free(x);
    }
}

static bool snapshot_reads(const struct cache_sm *m, const struct cleared *x)
{
    return m->snap_writer.active && m->snap.walk.of[x->database] == x->table;
}

struct cleared *cache_sm_take_cleared(struct cache_sm *m)
{
    struct cleared *taken = NULL;
    for (struct cleared **at = &m->cleared, *x; (x = *at) != NULL;) {
        if (snapshot_reads(m, x)) {
            at = &x->next;
        } else {
            *at = x->next;
            x->next = taken;
            taken = x;
        }
    }
    return taken;
}

void sm_database_init(struct cache_sm *m, uint32_t database)
{
    m->tables.of[database] = xmalloc(sizeof(struct cache_table));
    m->databases[database] = (struct stored_database){.created_index = m->index};
    sm_table_init(m->tables.of[database], m->order);
    sm_table_init(&m->databases[database].linked, m->order);
}

/* Takes a database's cells out of the store, which then needs a new table for it. */
static struct cleared *detach(struct cache_sm *m, uint32_t database)
{
    struct cleared *x = xmalloc(sizeof *x);
    *x = (struct cleared){.table = m->tables.of[database], .rest = m->databases[database], .database = database};
    m->stats.keys -= x->rest.keys;
    m->stats.bytes -= x->rest.bytes;
    m->key_bytes -= x->rest.key_bytes;
    return x;
}

/* A table that this entry has created is freed at once, so that a script cannot pile them up. */
static void discard(struct cache_sm *m, struct cleared *take_x)
{
    if (take_x->rest.created_index == m->index && !snapshot_reads(m, take_x)) {
        cache_cleared_free(take_x);
    } else {
        take_x->next = m->cleared;
        m->cleared = take_x;
    }
}

void sm_databases_replace(struct cache_sm *m)
{
    for (uint32_t i = 0; i < DATABASES; i++) {
        if (m->tables.of[i]->count > 0 || m->tables.of[i]->hash_key != m->order) {
            discard(m, detach(m, i));
            sm_database_init(m, i);
        }
    }
}

void sm_databases_fini(struct cache_sm *m)
{
    for (uint32_t i = 0; i < DATABASES; i++) {
        cache_cleared_free(detach(m, i));
    }
    cache_cleared_free(m->cleared);
}

/* --- One database */

uint64_t cache_sm_linked_keys(const struct cache_sm *m, uint32_t database)
{
    return m->databases[database].linked.count;
}

bool cache_sm_uses_other_databases(const struct cache_sm *m)
{
    bool uses = false;
    for (uint32_t i = 1; i < DATABASES; i++) {
        uses |= m->tables.of[i]->count > 0 || m->guards.floors[i] != NULL;
    }
    return uses;
}

/* Releases what a detached cell refers to, and copies its guard into the new table. */
static void unlink_cell(struct cache_sm *m, const struct cell *c)
{
    struct cache_item old = cell_item(c), absent = {.guard = old.guard, .token = old.token};
    sm_exchange_references(m, c, &absent);
    if (!old.exists) {
        sm_guard_unlink(m, c);
    }
    if (old.guard.len > 0) {
        sm_put(m, NULL, cell_key(c), &absent, m->index);
    }
}

void cache_sm_clear_database(struct cache_sm *m, uint32_t database)
{
    struct cleared *x = detach(m, database);
    sm_database_init(m, database);
    m->puts++;
    m->flushed_index[database] = m->index;
    m->collections.defers_freeing = x->rest.created_index != m->index;
    sm_each_in_order(m, &x->rest.linked, unlink_cell);
    m->collections.defers_freeing = false;
    discard(m, x);
}

void sm_flushes_save(struct cache_sm *m)
{
    struct buf *out = &m->snap_writer.out;
    for (uint32_t i = 0; i < DATABASES; i++) {
        if (m->flushed_index[i] != 0) {
            size_t at = record_begin(out, REC_FLUSHED);
            buf_put_u8(out, (uint8_t)i);
            buf_put_u64(out, m->flushed_index[i]);
            record_end(out, at);
        }
    }
}

bool sm_flush_restore(struct cache_sm *m, struct reader *r)
{
    uint32_t database = reader_u8(r);
    uint64_t index = reader_u64(r);
    if (!reader_done(r) || m->cluster_version < FEATURE_DATABASE_TABLES || database >= DATABASES || index > m->index) {
        return false;
    }
    m->flushed_index[database] = index;
    return true;
}
