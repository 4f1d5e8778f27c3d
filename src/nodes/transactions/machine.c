/* See machine.h. */
#include "nodes/transactions/machine.h"

enum { REC_HEAD = 1, REC_ORIGIN, REC_END = REC_ORIGIN + DEDUP_TABLES };

void transactions_machine_init(struct transactions_machine *m, uint64_t hash_key, const struct bounds *bounds,
                               bool forgets)
{
    *m = (struct transactions_machine){.forgets = forgets};
    dedup_init(&m->dedup, hash_key, bound_of(bounds, BOUND_ANSWERS_MS), (uint32_t)bound_of(bounds, BOUND_ANSWERS));
    m->dedup.bounds = bounds;
    dedup_join(&m->dedup, &m->cut, 1, REC_ORIGIN);
}

void transactions_machine_fini(struct transactions_machine *m)
{
    cut_abort(&m->cut);
    dedup_fini(&m->dedup);
    records_fini(&m->in);
}

void transactions_cut(struct transactions_machine *m)
{
    cut_begin(&m->cut, 0);
    m->table = 0;
    m->empty = m->digest == 0;
    if (m->empty) {
        return;
    }
    size_t at = record_begin(&m->cut.out, REC_HEAD);
    buf_put_u64(&m->cut.out, m->now_ms);
    buf_put_u64(&m->cut.out, m->digest);
    record_end(&m->cut.out, at);
}

bool transactions_cut_step(struct transactions_machine *m, size_t bytes, struct buf *out)
{
    struct cut *c = &m->cut;
    while (c->active && (m->empty || dedup_write(&m->dedup, m->table, bytes))) {
        if (++m->table == DEDUP_TABLES || m->empty) {
            if (!m->empty) {
                record_end(&c->out, record_begin(&c->out, REC_END));
            }
            cut_end(c);
        }
    }
    return cut_take(c, bytes, out);
}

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
    return records_read(&m->in, piece, load, m);
}

bool transactions_restore_end(const struct transactions_machine *m)
{
    return m->head == m->end && records_whole(&m->in);
}
