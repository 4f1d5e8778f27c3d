/* Formats PBFT messages as text for the traces of the test harness. */
#include "pbft_net.h"

const char *net_type(uint32_t type)
{
    static const char *const names[PBFT_TYPES] = {
        "?",      "RUN",    "PRE-PREPARE", "PREPARE", "COMMIT",      "CHECKPOINT", "VIEW-CHANGE", "NEW-VIEW",
        "STATUS", "STABLE", "FETCH",       "BATCH",   "FETCH-STATE", "STATE",      "DECIDED",     "SUSPECT"};
    return type < PBFT_TYPES ? names[type] : "?";
}

static void print_vote(struct buf *out, enum pbft_type type, slice_t bytes)
{
    struct pbft_vote_msg m;
    struct pbft_batch b;
    if (!pbft_vote_get(bytes, type, &m)) {
        return;
    }
    if (type != PBFT_CHECKPOINT) {
        buf_printf(out, " %llu/", (unsigned long long)m.view);
    }
    buf_printf(out, "%s%llu", type == PBFT_CHECKPOINT ? " " : "", (unsigned long long)m.seq);
    if (m.batch.len > 0 && pbft_batch_get(m.batch, &b)) {
        buf_printf(out, " with %u runs", b.n_runs);
    } else if (pbft_digest_eq(&m.digest, &PBFT_NULL_DIGEST)) {
        buf_append_str(out, " null");
    }
}

static void print_change(struct buf *out, const struct pbft_view_change *c)
{
    struct pbft_cert cert;
    buf_printf(out, " %u: view %llu h %llu prepared", c->replica, (unsigned long long)c->view,
               (unsigned long long)c->stable.seq);
    for (struct reader in = reader_of(c->certs); reader_left(&in) > 0 && pbft_cert_get(&in, &cert);) {
        buf_printf(out, " %llu/%llu", (unsigned long long)cert.view, (unsigned long long)cert.seq);
    }
    buf_append_str(out, c->n_certs == 0 ? " nothing" : "");
}

void net_print_msg(struct buf *out, uint32_t type, slice_t bytes)
{
    struct pbft_run run;
    struct pbft_view_change c;
    struct pbft_new_view v;
    struct pbft_part part;
    buf_append_str(out, net_type(type));
    if (type == PBFT_RUN && pbft_run_get(bytes, &run)) {
        buf_printf(out, " of %u: requests %llu to %llu", run.origin, (unsigned long long)(run.first & 0xffffff),
                   (unsigned long long)(run.first & 0xffffff) + run.count - 1);
    } else if (type == PBFT_VIEW_CHANGE && pbft_view_change_get(bytes, &c)) {
        print_change(out, &c);
    } else if (type == PBFT_NEW_VIEW && pbft_new_view_get(bytes, &v)) {
        buf_printf(out, " %llu by", (unsigned long long)v.view);
        for (struct reader in = reader_of(v.changes);
             reader_left(&in) > 0 && pbft_view_change_get(reader_bytes(&in), &c);) {
            buf_printf(out, " %u", c.replica);
        }
    } else if ((type == PBFT_STATE || type == PBFT_FETCH_STATE) && pbft_part_get(bytes, type == PBFT_STATE, &part)) {
        buf_printf(out, " %llu part %u", (unsigned long long)part.seq, part.part);
    } else if (type == PBFT_STABLE) {
        struct reader in = reader_of(bytes);
        struct pbft_cert cert;
        buf_printf(out, " %llu", (unsigned long long)(pbft_cert_get(&in, &cert) ? cert.seq : 0));
    } else if (type == PBFT_SUSPECT) {
        struct reader in = reader_of(bytes);
        buf_printf(out, " for view %llu", (unsigned long long)reader_u64(&in));
    } else if (type != PBFT_STATUS) {
        print_vote(out, (enum pbft_type)type, bytes);
    }
}
