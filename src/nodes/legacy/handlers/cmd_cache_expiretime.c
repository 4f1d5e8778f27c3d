/* Implements EXPIRETIME and PEXPIRETIME, which return a key's expiry as a Unix time.
 *
 * A cached copy knows only its remaining TTL, so two nodes would compute times that differ by the message delay. The
 * command therefore first reads the cached copy, in order after earlier writes, to learn whether the key has an expiry.
 * It then queries the group's leader, which gives every node the same time for as long as it leads.
 *
 * The leader is not queried with CACHE_WRITE_POLICY=back, where it may not know the expiry yet, nor in cluster version
 * 1, where it may not support the query. Under PBFT each node converts the expiry with its own clock. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/doors/cache_door.h"

#include "communication/resp.h"
#include "nodes/legacy/handlers/cache_ops_door.h"

struct expiretime {
    struct cache_join join; /* Only its gather is used. */
    struct buf key, reply;
    bool seconds;  /* the unit that was asked for */
    bool is_final; /* the leader has answered, or need not be asked */
};
enum { FROM_COPY, FROM_LEADER };

/* The leader's result is u8 1, u8 exists, and the u64 expiry in Unix milliseconds (0 if there is none). */
static void take(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct expiretime *x = (struct expiretime *)g;
    struct reader in = reader_of(result);
    (void)n;
    if (number == FROM_LEADER) {
        reader_u8(&in);
        bool exists = reader_u8(&in) != 0;
        uint64_t at_ms = reader_u64(&in);
        buf_clear(&x->reply);
        resp_int(&x->reply, !exists ? -2 : at_ms == 0 ? -1 : (int64_t)(x->seconds ? (at_ms + 500) / 1000 : at_ms));
        x->is_final = true;
    } else if (result.len > 0 && result.ptr[0] == '-') {
        gather_fail(g, result);
    } else {
        buf_append_slice(&x->reply, result);
    }
}

/* If the cached copy has an expiry, this asks the leader, and is called again after its answer. */
static void end(struct node *n, struct gather *g, struct buf *out)
{
    struct expiretime *x = (struct expiretime *)g;
    struct reader r = reader_of(buf_slice(&x->reply));
    struct resp_value v;
    buf_append_slice(out, buf_slice(&x->reply));
    if (x->is_final || !resp_next(&r, &v) || v.type != RT_INT || v.num < 0) {
        return;
    }
    struct request *q = gather_ask(n, g, cache_group(n, buf_slice(&x->key)), FROM_LEADER);
    buf_put_u8(&q->payload, SERVICE_CACHE);
    buf_put_u8(&q->payload, CACHE_QUERY_EXPIRETIME);
    buf_put_bytes(&q->payload, buf_slice(&x->key));
    request_submit(n, q);
}

static void fini(struct gather *g)
{
    buf_fini(&((struct expiretime *)g)->key);
    buf_fini(&((struct expiretime *)g)->reply);
}

static const struct gather_kind EXPIRETIME = {
    .size = sizeof(struct expiretime), .take = take, .end = end, .fini = fini};

void cache_expiretime_is_known(struct cache_join *j)
{
    if (j->g.kind == &EXPIRETIME) {
        ((struct expiretime *)j)->is_final = true;
    }
}

static void handle_cache_expiretime(struct call *c)
{
    if (!cache_key_ok(c, c->argv[1])) {
        return;
    }
    struct expiretime *x = NULL;
    if (!c->n->opt.cache_back && c->n->cluster_version > CLUSTER_VERSION_FIRST && !cache_here(c->n)->is_bft) {
        x = gather_new(c->n, &EXPIRETIME, c);
        x->seconds = slice_ieq(c->argv[0], "EXPIRETIME");
        buf_append_slice(&x->key, c->argv[1]);
    }
    cache_submit(c, c->argv, c->argc, x != NULL ? &x->join : NULL, FROM_COPY);
}

void legacy_answer_expiretime(struct node *n, struct node_group *g, uint64_t now, struct reader *r, struct buf *reply)
{
    struct cache_item item;
    uint64_t version;
    cache_sm_get(cache_machine(g), reader_bytes(r), now, &item, &version);
    uint64_t at_ms = item.exists && item.expire_ms != 0 ? item.expire_ms - group_log_now(n, g) + n->wall_ms : 0;
    buf_put_u8(reply, item.exists);
    buf_put_u64(reply,
                at_ms < INT64_MAX ? at_ms : INT64_MAX); /* clocks may have gone on by a millisecond since it was set */
}

const struct legacy_row cmd_cache_expiretime_rows[] = {
    {"EXPIRETIME", 2, CMD_READ | CMD_ANY_TYPE | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_cache_expiretime},
    {"PEXPIRETIME", 2, CMD_READ | CMD_ANY_TYPE | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_cache_expiretime},
    {0},
};
