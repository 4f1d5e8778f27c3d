/* Initializes, snapshots and restores the replicated state of the transaction service (transactions_machine.h). */
#include "nodes/transactions/transactions_machine.h"

/* The kinds of snapshot records, in order. Each deduplication table has its own kind, starting at REC_ORIGIN. */
enum { REC_HEAD = 1, REC_ORIGIN, REC_END = REC_ORIGIN + DEDUP_TABLES };

void transactions_machine_init(struct transactions_machine *m, uint64_t hash_key, const struct bounds *bounds,
                               bool no_dedup)
{
    *m = (struct transactions_machine){.no_dedup = no_dedup};
    dedup_init(&m->dedup, hash_key, bound_of(bounds, BOUND_IDEM_MS), (uint32_t)bound_of(bounds, BOUND_IDEM_ENTRIES));
    m->dedup.bounds = bounds;
    dedup_join(&m->dedup, &m->snap_writer, 1, REC_ORIGIN);
}

void transactions_machine_fini(struct transactions_machine *m)
{
    snap_abort(&m->snap_writer);
    dedup_fini(&m->dedup);
    record_reader_fini(&m->in);
}

void transactions_snapshot_begin(struct transactions_machine *m)
{
    snap_begin(&m->snap_writer, 0);
    m->table = 0;
    m->empty = m->digest == 0;
    if (m->empty) {
        return;
    }
    size_t at = record_begin(&m->snap_writer.out, REC_HEAD);
    buf_put_u64(&m->snap_writer.out, m->now_ms);
    buf_put_u64(&m->snap_writer.out, m->digest);
    record_end(&m->snap_writer.out, at);
}

bool transactions_snapshot_step(struct transactions_machine *m, size_t bytes, struct buf *out)
{
    struct snap_writer *writer = &m->snap_writer;
    while (writer->active && (m->empty || dedup_write(&m->dedup, m->table, bytes))) {
        if (++m->table == DEDUP_TABLES || m->empty) {
            if (!m->empty) {
                record_end(&writer->out, record_begin(&writer->out, REC_END));
            }
            snap_end(writer);
        }
    }
    return snap_drain(writer, bytes, out);
}

/* Restores one record. The head must come first and only once, and nothing may follow the end record. */
static bool load(void *arg, uint8_t kind, slice_t body)
{
    struct transactions_machine *m = arg;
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
    m->end = kind == REC_END;
    return m->end ? body.len == 0 : kind < REC_END && dedup_restore(&m->dedup, kind - REC_ORIGIN, body, m->now_ms);
}

bool transactions_restore(struct transactions_machine *m, slice_t piece)
{
    return record_reader_feed(&m->in, piece, load, m);
}

bool transactions_restore_end(const struct transactions_machine *m)
{
    return m->head == m->end && record_reader_done(&m->in);
}
