/* Clients take short fill leases, and use them so late that the lease has often gone to another client. Meanwhile
 * others delete the key or abandon their leases. Two properties are checked from the clients' history alone:
 *
 * MC14: a fill is refused if another write of the key lies wholly between the lease and the fill.
 * MC17: a fill is accepted if no other write of the key can lie between them.
 *
 * A write without a reply may take effect at any later time, which suspends MC17 for its key. The clients therefore
 * move on to a new key every few seconds. */
#include "workloads/fill_workload.h"

#include "sim_cache.h"

#include "communication/resp_fields.h"
#include "utils/errors.h"

enum { KEY_US = 3000000, LEASE_MS_MAX = 200, QUERY_US_MEAN = 300000, VALUE_TTL_MS = 150 };

/* The kinds of OP_FILL, stored in sim_op.mode. `lock_id` is the number of the key. For FORM_SET and FORM_ABANDON,
 * `owner` is the operation that got the lease, and `token` is its token. */
enum form { FORM_LEASE = 1, FORM_SET, FORM_ABANDON, FORM_DEL };

static void send_request(struct sim *s, struct sim_client *c, enum form form, uint64_t lease)
{
    uint64_t op = op_new(s, c, OP_FILL, 0);
    struct sim_op *o = &s->ops[op];
    o->mode = (uint8_t)form;
    o->untracked = true;
    o->owner = lease;
    o->lock_id = lease != 0 ? s->ops[lease].lock_id : s->now_us / KEY_US;
    o->token = lease != 0 ? s->ops[lease].token : 0;
    o->ttl_ms = (uint32_t)prng_range(&s->cache->fill_prng, 1, LEASE_MS_MAX);
    op_send(s, c, op);
}

void fill_next(struct sim *s, struct sim_client *c)
{
    struct csim_filler *filler = &s->cache->fillers[c->index];
    uint64_t r = prng_below(&s->cache->fill_prng, 100);
    if (filler->lease != 0 && s->now_us >= filler->ready_us) {
        send_request(s, c, r < 80 ? FORM_SET : FORM_ABANDON, filler->lease);
        filler->lease = 0;
    } else if (filler->lease == 0 && r < 25) {
        send_request(s, c, r < 23 ? FORM_LEASE : FORM_DEL, 0);
    }
}

void fill_write(const struct sim_op *o, struct buf *out)
{
    unsigned long long key = o->lock_id, token = o->token;
    switch ((enum form)o->mode) {
    case FORM_LEASE:
        buf_printf(out, "CACHE.LEASE fill%llu FILL %u\r\n", key, o->ttl_ms);
        break;
    case FORM_SET:
        buf_printf(out, "SET fill%llu v PX %d FILL %llu\r\n", key, VALUE_TTL_MS, token);
        break;
    case FORM_ABANDON:
        buf_printf(out, "CACHE.LEASE fill%llu ABANDON %llu\r\n", key, token);
        break;
    case FORM_DEL:
        buf_printf(out, "DEL fill%llu\r\n", key);
        break;
    }
}

/* Returns true if `o` is another operation than `fill` that may have written its key. */
static bool may_write(struct sim *s, const struct sim_op *o, const struct sim_op *fill)
{
    if (o->kind == OP_CACHE) {
        return cache_ask_of(s, o)->form == CSIM_FORM_FLUSHALL;
    }
    bool writes = o->kind == OP_FILL && (o->mode == FORM_SET || o->mode == FORM_DEL);
    return writes && o != fill && o->lock_id == fill->lock_id && o->status != OP_STALE;
}

static void check_accepted(struct sim *s, const struct sim_op *fill)
{
    const struct sim_op *lease = &s->ops[fill->owner];
    for (const struct sim_op *o = lease; o < fill; o++) {
        if (may_write(s, o, fill) && o->status == OP_OK && o->call_us > lease->return_us &&
            o->return_us < fill->call_us) {
            sim_fail(s, "MC14: fill%llu was filled with token %llu, although operation %llu had written it since",
                     (unsigned long long)fill->lock_id, (unsigned long long)fill->token,
                     (unsigned long long)(o - s->ops));
        }
    }
}

/* Under write-back, an acknowledged write may reach the store after a later lease, so every earlier write counts. */
static void check_refused(struct sim *s, const struct sim_op *fill)
{
    const struct sim_op *lease = &s->ops[fill->owner];
    bool explained = false;
    for (const struct sim_op *o = s->ops + 1; o < s->ops + s->n_ops && !explained; o++) {
        explained = may_write(s, o, fill) && (s->cache->back || o->status != OP_OK || o->return_us >= lease->call_us);
    }
    if (!explained) {
        sim_fail(s, "MC17: the fill of fill%llu with token %llu was refused, although nobody had written the key since",
                 (unsigned long long)fill->lock_id, (unsigned long long)fill->token);
    }
}

static void on_error(struct sim *s, struct sim_op *o, slice_t text)
{
    enum error_word word = ERROR_ERR;
    s->r->answers_error++;
    o->status = OP_UNKNOWN;
    if ((!error_find(text, &word) || word == ERROR_ERR) && !client_was_cut_short(s, text)) {
        sim_fail(s, "a fill operation of form %u got an unexpected error: %.*s", o->mode,
                 (int)(text.len < 160 ? text.len : 160), (const char *)text.ptr);
    } else if (word == ERROR_STALEFILL) {
        o->status = OP_STALE;
        check_refused(s, o);
    }
}

void fill_on_reply(struct sim *s, struct sim_op *o, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    if (resp_next(&r, &v) && v.type == RT_ERROR) {
        on_error(s, o, v.str);
        return;
    }
    s->r->answers_ok++;
    o->status = OP_OK;
    if (o->mode == FORM_SET) {
        check_accepted(s, o);
    } else if (o->mode == FORM_LEASE && resp_map_get(reply, "token", &v)) {
        o->token = (uint64_t)v.num;
        s->cache->fillers[o->client] = (struct csim_filler){
            .lease = (uint64_t)(o - s->ops), .ready_us = s->now_us + draw_exp(&s->cache->fill_prng, QUERY_US_MEAN)};
    }
}
