/* Applies changes to the replicated user table, and snapshots it (access_machine.h). The snapshot of a table that has
 * never been changed is empty, so that releases without users can read the group's snapshot. */
#include "nodes/replicated/access/access_machine.h"

#include "nodes/replicated/cluster_features.h"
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

void access_op_encode(struct request_id req, uint64_t version, const struct access_table *puts,
                      const struct access_table *drops, struct buf *out)
{
    request_id_put(out, req);
    buf_put_u64(out, version);
    size_t at = out->len;
    buf_put_u32(out, 0);
    uint32_t n = put_rows(drops, false, out);
    n += put_rows(puts, true, out);
    le32_put(out->ptr + at, n);
}

static bool is_duplicate(const struct access_machine *m, struct request_id req)
{
    uint64_t n = m->n_recent < ACCESS_DEDUP_SIZE ? m->n_recent : ACCESS_DEDUP_SIZE;
    for (uint64_t i = 0; i < n; i++) {
        if (m->recent[i].origin == req.origin && m->recent[i].seq == req.seq) {
            return true;
        }
    }
    return false;
}

/* Validates all `n` rows before any is applied. Adds their sizes to *bytes, which gives an upper bound of the table's
 * size after the change. */
static bool is_well_formed(struct reader r, uint32_t n, size_t *bytes)
{
    for (uint32_t i = 0; i < n && r.ok; i++) {
        slice_t name = reader_bytes(&r), line = reader_bytes(&r);
        r.ok = r.ok && name.len > 0;
        *bytes += name.len + line.len;
    }
    return reader_done(&r);
}

/* Returns true if the table is within its limit after the `n` well-formed rows have been applied. The rows are
 * collected in tables, so that a name that occurs twice counts once. */
static bool fits_after(const struct access_table *t, struct reader r, uint32_t n)
{
    struct access_table removed = {0}, added = {0};
    for (uint32_t i = 0; i < n && added.bytes <= LIMIT_USERS_BYTES; i++) {
        slice_t name = reader_bytes(&r);
        const struct access_row *row = access_table_find(t, name);
        if (row != NULL) {
            access_table_put(&removed, name, buf_slice(&row->line));
        }
        access_table_put(&added, name, reader_bytes(&r));
    }
    bool fits = t->bytes - removed.bytes + added.bytes <= LIMIT_USERS_BYTES;
    access_table_fini(&removed);
    access_table_fini(&added);
    return fits;
}

static void encode(const struct access_machine *m, struct buf *out)
{
    access_table_encode(&m->table, out);
    buf_put_u64(out, m->n_recent);
    for (uint64_t i = 0; i < ACCESS_DEDUP_SIZE && i < m->n_recent; i++) {
        request_id_put(out, m->recent[i]);
    }
}

static void update_digest(struct access_machine *m)
{
    struct buf all = {0};
    encode(m, &all);
    m->digest = hash_bytes(0, buf_slice(&all));
    buf_fini(&all);
}

enum access_result access_machine_apply(struct access_machine *m, uint32_t cluster_version, uint64_t index, slice_t op,
                                        struct request_id *req)
{
    struct reader r = reader_of(op);
    req->origin = reader_u64(&r);
    req->seq = reader_u64(&r);
    uint64_t version = reader_u64(&r);
    uint32_t n = reader_u32(&r);
    size_t bytes = m->table.bytes;
    if (!is_well_formed(r, n, &bytes)) {
        return ACCESS_BAD;
    }
    if (is_duplicate(m, *req)) {
        return ACCESS_DONE;
    }
    if (version != m->table.version) {
        return ACCESS_CONFLICT;
    }
    /* Older cluster versions decide by the upper bound alone, so they may even refuse a deletion. */
    if (bytes > LIMIT_USERS_BYTES && (cluster_version < FEATURE_ENGINE || !fits_after(&m->table, r, n))) {
        return ACCESS_TOO_LARGE;
    }
    for (uint32_t i = 0; i < n; i++) {
        slice_t name = reader_bytes(&r);
        access_table_put(&m->table, name, reader_bytes(&r));
    }
    m->table.version = index;
    m->recent[m->n_recent++ % ACCESS_DEDUP_SIZE] = *req;
    update_digest(m);
    return ACCESS_DONE;
}

void access_machine_snapshot_begin(struct access_machine *m)
{
    access_machine_snapshot_abort(m);
    if (m->table.version != 0) {
        encode(m, &m->snapshot);
    }
}

bool access_machine_snapshot_step(struct access_machine *m, size_t bytes, struct buf *out)
{
    size_t left = m->snapshot.len - m->snapshot_at, n_bytes = left < bytes ? left : bytes;
    buf_append(out, m->snapshot.ptr + m->snapshot_at, n_bytes);
    m->snapshot_at += n_bytes;
    if (m->snapshot_at < m->snapshot.len) {
        return false;
    }
    access_machine_snapshot_abort(m);
    return true;
}

void access_machine_snapshot_abort(struct access_machine *m)
{
    buf_fini(&m->snapshot);
    m->snapshot_at = 0;
}

bool access_machine_restore_end(struct access_machine *m)
{
    struct reader r = reader_of(buf_slice(&m->restored));
    bool ok = m->restored.len == 0 || access_table_decode(&m->table, &r);
    if (m->restored.len > 0 && ok) {
        m->n_recent = reader_u64(&r);
        for (uint64_t i = 0; i < ACCESS_DEDUP_SIZE && i < m->n_recent; i++) {
            m->recent[i] = request_id_read(&r);
        }
        ok = reader_done(&r);
        update_digest(m);
    }
    buf_fini(&m->restored);
    return ok;
}

void access_machine_fini(struct access_machine *m)
{
    access_table_fini(&m->table);
    buf_fini(&m->snapshot);
    buf_fini(&m->restored);
}
