/* Creates, snapshots and restores the replicated state of the command engine (engine_machine.h).
 *
 * The records are these, in the order of writing:
 *
 * - HEAD: log time, digest.
 * - POLICIES: the eviction policies, if any were ever set.
 * - EXPIRED_MOVES: the IDs of any blocking moves whose delivery has expired.
 * - deduplication records: recent replies, and writers.
 * - script records: the stored scripts.
 * - HANDOVER: pop records, in the order in which they expire.
 * - UPLOAD: the bytes received so far of each large command or transaction.
 * - SUBSCRIBER: the subscriber counts.
 * - END: nothing. */
#include "nodes/replicated/machine/engine_machine.h"

#include "nodes/service_ids.h"
#include "utils/alloc.h"
#include "utils/database.h"
#include "utils/mutant.h"

#include <stdlib.h>

/* The kinds of snapshot records, in order. Each deduplication table has its own kind, starting at REC_ORIGIN. */
enum { REC_HEAD = 1, REC_ORIGIN, REC_END = REC_ORIGIN + DEDUP_TABLES };
/* The records of the eviction policies, the ceiling and the expired moves follow the head, if they were ever set. */
enum {
    REC_POLICIES = SCRIPT_RECORD_KINDS_FROM - 1,
    REC_CEILING = REC_POLICIES - 1,
    REC_EXPIRED_MOVES = REC_CEILING - 1
};

/* The values of engine_machine.table for the last three tables. */
enum { HANDOVER_TABLE = DEDUP_TABLES + SCRIPTS_INVALID, UPLOAD_TABLE, SUBSCRIBER_TABLE };

struct engine_machine *engine_machine_new(const struct bounds *bounds, uint64_t hash_key, bool no_dedup)
{
    struct engine_machine *m = xcalloc(1, sizeof *m);
    m->no_dedup = no_dedup;
    dedup_init(&m->dedup, hash_key, bound_of(bounds, BOUND_IDEM_MS), (uint32_t)bound_of(bounds, BOUND_IDEM_ENTRIES));
    m->dedup.bounds = bounds;
    dedup_join(&m->dedup, &m->snap_writer, 1, REC_ORIGIN);
    script_table_init(&m->scripts, &m->snap_writer, 1 + DEDUP_TABLES);
    handover_table_init(&m->handovers, &m->snap_writer, 1 + DEDUP_TABLES + SCRIPT_CLASSES);
    upload_table_init(&m->uploads, &m->snap_writer, 2 + DEDUP_TABLES + SCRIPT_CLASSES);
    subscriber_table_init(&m->subscribers, &m->snap_writer, 3 + DEDUP_TABLES + SCRIPT_CLASSES, hash_key);
    return m;
}

void engine_machine_free(void *machine)
{
    struct engine_machine *m = machine;
    snap_abort(&m->snap_writer);
    dedup_fini(&m->dedup);
    script_table_fini(&m->scripts);
    handover_table_fini(&m->handovers);
    buf_fini(&m->expired_moves.ids);
    upload_table_fini(&m->uploads);
    subscriber_table_fini(&m->subscribers);
    record_reader_fini(&m->in);
    free(m);
}

uint64_t engine_machine_digest(const void *machine)
{
    const struct engine_machine *m = machine;
    return m->digest ^ policy_table_hash(&m->policies) ^ m->scripts.digest ^ m->ceiling.digest;
}

/* Resets the digest to 1, or leaves it 0, which marks an empty machine. */
void engine_machine_reset_digest(void *machine)
{
    struct engine_machine *m = machine;
    m->digest = m->digest != 0;
}

uint64_t engine_machine_state_hash(const void *machine)
{
    const struct engine_machine *m = machine;
    return dedup_hash(&m->dedup) ^ policy_table_hash(&m->policies) ^ script_table_hash(&m->scripts) ^
           handover_table_hash(&m->handovers) ^ upload_table_hash(&m->uploads) ^ m->ceiling.digest ^
           expired_moves_hash(&m->expired_moves) ^ m->subscribers.hash;
}

uint64_t engine_machine_snapshot_bytes(const void *machine)
{
    const struct engine_machine *m = machine;
    return m->dedup.n_records * sizeof(struct record) + m->dedup.n_idems * sizeof(struct idem) +
           m->scripts.classes[SCRIPTS_LOADED].bytes + m->scripts.classes[SCRIPTS_EVALUATED].bytes + m->handovers.bytes +
           m->uploads.bytes + m->subscribers.by_id.count * sizeof(struct subscriber_count);
}

void engine_machine_snapshot_begin(void *machine, struct buf *head, struct buf *files)
{
    struct engine_machine *m = machine;
    (void)head, (void)files;
    snap_begin(&m->snap_writer);
    m->table = 0;
    m->empty = m->digest == 0;
    if (m->empty) {
        return;
    }
    size_t at = record_begin(&m->snap_writer.out, REC_HEAD);
    buf_put_u64(&m->snap_writer.out, m->now_ms);
    buf_put_u64(&m->snap_writer.out, m->digest);
    record_end(&m->snap_writer.out, at);
    if (m->policies.version != 0) {
        at = record_begin(&m->snap_writer.out, REC_POLICIES);
        policy_table_encode(&m->policies, &m->snap_writer.out);
        record_end(&m->snap_writer.out, at);
    }
    if (m->ceiling.digest != 0) {
        at = record_begin(&m->snap_writer.out, REC_CEILING);
        ceiling_state_encode(&m->ceiling, &m->snap_writer.out);
        record_end(&m->snap_writer.out, at);
    }
    if (m->expired_moves.ids.len > 0) {
        at = record_begin(&m->snap_writer.out, REC_EXPIRED_MOVES);
        buf_append_slice(&m->snap_writer.out, buf_slice(&m->expired_moves.ids));
        record_end(&m->snap_writer.out, at);
    }
    script_table_write_head(&m->scripts);
}

static bool write_table(struct engine_machine *m, size_t bytes)
{
    if (m->table == SUBSCRIBER_TABLE) {
        return snap_write(&m->snap_writer, &m->subscribers.snap_table, &m->subscribers.all, bytes);
    }
    if (m->table == UPLOAD_TABLE) {
        return upload_table_write(&m->uploads, bytes);
    }
    if (m->table == HANDOVER_TABLE) {
        return handover_table_write(&m->handovers, bytes);
    }
    return m->table < DEDUP_TABLES ? dedup_write(&m->dedup, m->table, bytes)
                                   : script_table_write(&m->scripts, m->table - DEDUP_TABLES, bytes);
}

bool engine_machine_snapshot_step(void *machine, size_t bytes, struct buf *out, uint8_t *id)
{
    struct engine_machine *m = machine;
    struct snap_writer *writer = &m->snap_writer;
    *id = SERVICE_ENGINE_SNAPSHOT;
    while (writer->active && (m->empty || write_table(m, bytes))) {
        if (m->table++ == SUBSCRIBER_TABLE || m->empty) {
            if (!m->empty) {
                record_end(&writer->out, record_begin(&writer->out, REC_END));
            }
            snap_end(writer);
        }
    }
    return snap_drain(writer, bytes, out);
}

void engine_machine_snapshot_abort(void *m)
{
    snap_abort(&((struct engine_machine *)m)->snap_writer);
}

/* Restores one record. The head must come first and only once, and nothing may follow the end record. */
static bool load(void *arg, uint8_t kind, slice_t body)
{
    struct engine_machine *m = arg;
    struct reader r = reader_of(body);
    if (m->end || (kind == REC_HEAD) == m->head) {
        return false;
    }
    if (kind == REC_HEAD) {
        m->head = true;
        m->now_ms = reader_u64(&r);
        m->digest = reader_u64(&r);
        return reader_done(&r);
    }
    if (kind == REC_CEILING) {
        return ceiling_state_decode(body, &m->ceiling);
    }
    if (kind == REC_EXPIRED_MOVES) {
        return expired_moves_restore(&m->expired_moves, body);
    }
    if (kind == REC_POLICIES) {
        return policy_table_decode(body, &m->policies);
    }
    if (kind == UPLOAD_RECORD_KIND) {
        return upload_table_restore(&m->uploads, body);
    }
    if (kind == SUBSCRIBER_RECORD_KIND) {
        return subscriber_table_restore(&m->subscribers, body);
    }
    if (kind == HANDOVER_RECORD_KIND) {
        return handover_table_restore(&m->handovers, body);
    }
    if (kind >= SCRIPT_RECORD_KINDS_FROM) {
        return script_table_restore(&m->scripts, kind, body);
    }
    m->end = kind == REC_END;
    return m->end ? body.len == 0 : kind < REC_END && dedup_restore(&m->dedup, kind - REC_ORIGIN, body, m->now_ms);
}

bool engine_machine_restore_piece(void *m, uint8_t id, slice_t bytes)
{
    (void)id;
    return record_reader_feed(&((struct engine_machine *)m)->in, bytes, load, m);
}

bool engine_machine_restore_end(void *machine)
{
    const struct engine_machine *m = machine;
    return m->head == m->end && record_reader_done(&m->in);
}

bool engine_machine_is_ahead(const void *m, uint64_t index, uint64_t log_ms, uint64_t downtime_ms)
{
    (void)index, (void)downtime_ms;
    return ((const struct engine_machine *)m)->now_ms > log_ms;
}

enum eviction_policy key_policy(const struct engine_machine *m, slice_t key)
{
    return policy_table_lookup(&m->policies, MUTANT("EVICTION_DATABASE") ? 1 : database_of(key));
}
