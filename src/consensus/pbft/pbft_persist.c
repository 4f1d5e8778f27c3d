/* Encodes the records that a replica persists, and restores the replica from them after a restart
 * (docs/internals/pbft.md, "Disk"). A record consists of a u32 length, a u8 type and the fields of that type. */
#include "consensus/pbft/pbft_internal.h"

enum record { RECORD_VIEW = 1, RECORD_CERT, RECORD_STABLE, RECORD_LOST, RECORD_EPOCH, RECORD_FETCHED };

/* Returns the number of the write that will contain the records being collected. */
static uint64_t next_write_no(const struct pbft *r)
{
    return r->taken_no + 1;
}

/* Starts a record, and returns its offset for the call that finishes it. */
static size_t begin_record(struct pbft *r, enum record type)
{
    size_t at = r->records.len;
    buf_put_u32(&r->records, 0);
    buf_put_u8(&r->records, (uint8_t)type);
    return at;
}

/* Fills in the length of the record that starts at offset `at`, and returns the number of its write. */
static uint64_t end_record(struct pbft *r, size_t at)
{
    le32_put(r->records.ptr + at, (uint32_t)(r->records.len - at - 4));
    return next_write_no(r);
}

uint64_t pbft_write_view(struct pbft *r)
{
    size_t at = begin_record(r, RECORD_VIEW);
    buf_put_u64(&r->records, r->view);
    buf_put_u8(&r->records, r->active);
    buf_put_u64(&r->records, r->min_s);
    buf_put_u64(&r->records, r->max_s);
    for (uint32_t i = 0; i < r->n_reproposals; i++) {
        buf_append(&r->records, r->reproposals[i].digest.b, PBFT_DIGEST_BYTES);
    }
    return end_record(r, at);
}

uint64_t pbft_write_cert(struct pbft *r, const struct pbft_slot *s)
{
    size_t at = begin_record(r, RECORD_CERT);
    pbft_cert_put(&r->records, &s->prepared);
    if (s->prepared_body != NULL) {
        buf_append(&r->records, s->prepared_body->bytes, s->prepared_body->len);
    }
    return end_record(r, at);
}

uint64_t pbft_write_lost(struct pbft *r)
{
    size_t at = begin_record(r, RECORD_LOST);
    buf_put_u8(&r->records, r->lost);
    buf_put_u64(&r->records, r->lost_until);
    return end_record(r, at);
}

uint64_t pbft_write_epoch(struct pbft *r)
{
    size_t at = begin_record(r, RECORD_EPOCH);
    buf_put_u32(&r->records, r->epoch);
    return end_record(r, at);
}

uint64_t pbft_write_fetched(struct pbft *r)
{
    size_t at = begin_record(r, RECORD_FETCHED);
    pbft_cert_put(&r->records, &r->fetched);
    return end_record(r, at);
}

uint64_t pbft_write_all(struct pbft *r, const struct pbft_cert *stable, const struct pbft_exec_state *base)
{
    buf_clear(&r->records);
    r->records_replace = true;
    pbft_write_view(r);
    pbft_write_lost(r);
    pbft_write_epoch(r);
    if (stable->signers != 0) {
        size_t at = begin_record(r, RECORD_STABLE);
        pbft_cert_put(&r->records, stable);
        pbft_exec_state_put(r, base, &r->records);
        end_record(r, at);
    }
    if (r->stores_fetched && r->fetched.seq > stable->seq) {
        pbft_write_fetched(r);
    }
    for (uint64_t i = 0; i < r->window; i++) {
        if (r->slots[i].seq > stable->seq && r->slots[i].prepared.signers != 0) {
            pbft_write_cert(r, &r->slots[i]);
        }
    }
    return next_write_no(r);
}

static bool restore_cert(struct pbft *r, struct reader *in)
{
    struct pbft_cert c;
    struct pbft_batch b;
    if (!pbft_cert_get(in, &c) ||
        !(c.signers == pbft_all_mask(r) ? pbft_cert_reduce(r, &c) : pbft_cert_valid(r, PBFT_SIGN_VOTE, &c))) {
        return false;
    }
    slice_t bytes = slice_of(in->p, reader_left(in));
    struct pbft_slot *s = pbft_slot(r, c.seq);
    if (s == NULL) {
        /* A certificate at or below the stable checkpoint is obsolete. One above the window is invalid. */
        return c.seq <= r->low_watermark;
    }
    if (bytes.len > 0 && !pbft_batch_get(bytes, &b)) {
        return false;
    }
    s->prepared = c;
    pbft_body_set(&s->prepared_body, bytes.len > 0 ? pbft_body_new(r, bytes) : NULL);
    s->commits[r->o.self] = (struct pbft_logged_vote){.present = true, .view = c.view, .digest = c.digest};
    return pbft_has_body(s, &c.digest);
}

static bool restore_stable(struct pbft *r, struct reader *in)
{
    uint64_t from = r->low_watermark;
    if (!pbft_cert_get(in, &r->stable) || !pbft_exec_state_get(r, in, &r->exec) || r->stable.seq < from ||
        r->stable.seq != r->exec.seq || r->stable.seq % r->o.interval != 0 ||
        !pbft_cert_valid(r, PBFT_SIGN_CHECKPOINT, &r->stable)) {
        return false;
    }
    r->low_watermark = r->stable.seq;
    pbft_log_collect_garbage(r, from);
    return true;
}

static bool restore_fetched(struct pbft *r, struct reader *in)
{
    r->stores_fetched = true;
    return pbft_cert_get(in, &r->fetched) && r->fetched.seq % r->o.interval == 0 &&
           pbft_cert_valid(r, PBFT_SIGN_CHECKPOINT, &r->fetched);
}

/* Restores the view together with the digests that its NEW-VIEW carried over from earlier views. After a restart the
 * replica must still accept no other batch at those sequence numbers. */
static bool restore_view(struct pbft *r, struct reader *in)
{
    r->view = reader_u64(in);
    r->active = reader_u8(in) != 0 || MUTANT("S36");
    r->min_s = reader_u64(in);
    r->max_s = reader_u64(in);
    if (!in->ok || r->view > PBFT_NUMBER_MAX || r->max_s > PBFT_NUMBER_MAX || r->max_s < r->min_s ||
        r->max_s - r->min_s > r->window) {
        return false;
    }
    r->n_reproposals = (uint32_t)(r->max_s - r->min_s);
    for (uint32_t i = 0; i < r->n_reproposals; i++) {
        slice_t d = reader_take(in, PBFT_DIGEST_BYTES);
        r->reproposals[i].seq = r->min_s + 1 + i;
        if (d.len > 0) {
            memcpy(r->reproposals[i].digest.b, d.ptr, PBFT_DIGEST_BYTES);
        }
    }
    return reader_done(in);
}

static bool restore_record(struct pbft *r, slice_t record)
{
    struct reader in = reader_of(record);
    switch (reader_u8(&in)) {
    case RECORD_VIEW:
        return restore_view(r, &in);
    case RECORD_CERT:
        return restore_cert(r, &in);
    case RECORD_STABLE:
        return restore_stable(r, &in) && reader_done(&in);
    case RECORD_FETCHED:
        return restore_fetched(r, &in) && reader_done(&in);
    case RECORD_LOST:
        r->lost = reader_u8(&in) != 0;
        r->lost_until = reader_u64(&in);
        return reader_done(&in);
    case RECORD_EPOCH:
        r->epoch = reader_u32(&in);
        return reader_done(&in);
    default:
        return false;
    }
}

bool pbft_restore(struct pbft *r, slice_t records)
{
    struct reader in = reader_of(records);
    while (reader_left(&in) > 0) {
        slice_t record = reader_bytes(&in);
        if (!in.ok || !restore_record(r, record)) {
            return false;
        }
    }
    return true;
}

bool pbft_take_write(struct pbft *r, struct pbft_write *out)
{
    if (r->records.len == 0) {
        return false;
    }
    buf_swap(&r->records, &r->taken);
    buf_clear(&r->records);
    *out = (struct pbft_write){.no = ++r->taken_no, .records = buf_slice(&r->taken), .replace = r->records_replace};
    r->records_replace = false;
    return true;
}

void pbft_written(struct pbft *r, uint64_t no)
{
    syn_assert(no > r->written_no && no <= r->taken_no);
    r->written_no = no;
    pbft_stable_written(r);
    pbft_commits_written(r);
}
