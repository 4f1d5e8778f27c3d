/* See machine.h. A snapshot of a state that nobody has changed is empty: programs that know no users read it, too. */
#include "nodes/access/machine.h"

#include "utils/hash.h"
#include "utils/limits.h"

static uint32_t put_rows(const struct access_table *t, bool lines, struct buf *out)
{
    for (uint32_t i = 0; t != NULL && i < t->n; i++) {
        buf_put_bytes(out, buf_slice(&t->rows[i].name));
        buf_put_bytes(out, lines ? buf_slice(&t->rows[i].line) : SLICE_NONE);
    }
    return t != NULL ? t->n : 0;
}

void access_operation(struct request_id req, uint64_t version, const struct access_table *puts,
                      const struct access_table *drops, struct buf *out)
{
    buf_put_u64(out, req.origin);
    buf_put_u64(out, req.seq);
    buf_put_u64(out, version);
    size_t at = out->len;
    buf_put_u32(out, 0);
    uint32_t n = put_rows(drops, false, out);
    n += put_rows(puts, true, out);
    le32_put(out->ptr + at, n);
}

static bool was_answered(const struct access_machine *m, struct request_id req)
{
    uint64_t n = m->n_answered < ACCESS_ANSWERED ? m->n_answered : ACCESS_ANSWERED;
    for (uint64_t i = 0; i < n; i++) {
        if (m->answered[i].origin == req.origin && m->answered[i].seq == req.seq) {
            return true;
        }
    }
    return false;
}

/* Looks at all of it before anything changes. bytes: at most so many are there afterwards. */
static bool is_whole(struct reader r, uint32_t n, size_t *bytes)
{
    for (uint32_t i = 0; i < n && r.ok; i++) {
        slice_t name = reader_bytes(&r), line = reader_bytes(&r);
        r.ok = r.ok && name.len > 0;
        *bytes += name.len + line.len;
    }
    return reader_done(&r);
}

static void encode(const struct access_machine *m, struct buf *out)
{
    access_table_encode(&m->table, out);
    buf_put_u64(out, m->n_answered);
    for (uint64_t i = 0; i < ACCESS_ANSWERED && i < m->n_answered; i++) {
        buf_put_u64(out, m->answered[i].origin);
        buf_put_u64(out, m->answered[i].seq);
    }
}

static void take_digest(struct access_machine *m)
{
    struct buf all = {0};
    encode(m, &all);
    m->digest = hash_bytes(0, buf_slice(&all));
    buf_fini(&all);
}

enum access_result access_machine_apply(struct access_machine *m, uint64_t index, slice_t op, struct request_id *req)
{
    struct reader r = reader_of(op);
    req->origin = reader_u64(&r);
    req->seq = reader_u64(&r);
    uint64_t version = reader_u64(&r);
    uint32_t n = reader_u32(&r);
    size_t bytes = m->table.bytes;
    if (!is_whole(r, n, &bytes)) {
        return ACCESS_BAD;
    }
    if (was_answered(m, *req)) {
        return ACCESS_DONE;
    }
    if (version != m->table.version) {
        return ACCESS_TOO_LATE;
    }
    if (bytes > LIMIT_USERS_BYTES) {
        return ACCESS_TOO_MUCH;
    }
    for (uint32_t i = 0; i < n; i++) {
        slice_t name = reader_bytes(&r);
        access_table_put(&m->table, name, reader_bytes(&r));
    }
    m->table.version = index;
    m->answered[m->n_answered++ % ACCESS_ANSWERED] = *req;
    take_digest(m);
    return ACCESS_DONE;
}

void access_machine_cut(struct access_machine *m)
{
    access_machine_cut_abort(m);
    if (m->table.version != 0) {
        encode(m, &m->cut);
    }
}

bool access_machine_cut_step(struct access_machine *m, size_t bytes, struct buf *out)
{
    size_t left = m->cut.len - m->cut_at, take = left < bytes ? left : bytes;
    buf_append(out, m->cut.ptr + m->cut_at, take);
    m->cut_at += take;
    if (m->cut_at < m->cut.len) {
        return false;
    }
    access_machine_cut_abort(m);
    return true;
}

void access_machine_cut_abort(struct access_machine *m)
{
    buf_fini(&m->cut);
    m->cut_at = 0;
}

bool access_machine_restore_end(struct access_machine *m)
{
    struct reader r = reader_of(buf_slice(&m->restored));
    bool ok = m->restored.len == 0 || access_table_decode(&m->table, &r);
    if (m->restored.len > 0 && ok) {
        m->n_answered = reader_u64(&r);
        for (uint64_t i = 0; i < ACCESS_ANSWERED && i < m->n_answered; i++) {
            m->answered[i].origin = reader_u64(&r);
            m->answered[i].seq = reader_u64(&r);
        }
        ok = reader_done(&r);
        take_digest(m);
    }
    buf_fini(&m->restored);
    return ok;
}

void access_machine_fini(struct access_machine *m)
{
    access_table_fini(&m->table);
    buf_fini(&m->cut);
    buf_fini(&m->restored);
}
