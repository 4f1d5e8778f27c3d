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
#include "nodes/legacy/cache_ops_door.h"
#include "utils/assert.h"

static void handle_cache_expiretime(struct call *c)
{
    if (!cache_key_ok(c, c->argv[1])) {
        return;
    }
    struct cache_join *j = NULL;
    if (!c->n->opt.cache_back && c->n->cluster_version > CLUSTER_VERSION_FIRST && !cache_here(c->n)->is_bft) {
        j = cache_join_new(c, JOIN_EXPIRETIME, 1);
        j->seconds = slice_ieq(c->argv[0], "EXPIRETIME");
        buf_append_slice(&j->key, c->argv[1]);
    }
    cache_submit(c, c->argv, c->argc, j, 0);
}

/* Converts the leader's result into the client's reply. The result is u8 1, u8 exists, and the u64 expiry in Unix
 * milliseconds (0 if there is none). */
void cache_expiretime_on_reply(struct cache_join *j, slice_t result)
{
    struct reader in = reader_of(result);
    reader_u8(&in);
    bool exists = reader_u8(&in) != 0;
    uint64_t at_ms = reader_u64(&in);
    buf_clear(&j->replies[0]);
    resp_int(&j->replies[0], !exists ? -2 : at_ms == 0 ? -1 : (int64_t)(j->seconds ? (at_ms + 500) / 1000 : at_ms));
    j->home_replied = true;
}

void cache_expiretime_query(struct node *n, struct cache_join *j)
{
    struct reader r = reader_of(buf_slice(&j->replies[0]));
    struct resp_value v;
    if (j->home_replied || !resp_next(&r, &v) || v.type != RT_INT || v.num < 0) {
        return;
    }
    struct request *q = gather_ask(n, &j->g, cache_group(n, buf_slice(&j->key)), j->n);
    buf_put_u8(&q->payload, SERVICE_CACHE);
    buf_put_u8(&q->payload, CACHE_QUERY_EXPIRETIME);
    buf_put_bytes(&q->payload, buf_slice(&j->key));
    request_submit(n, q);
}

static const struct command ROWS[] = {
    {"EXPIRETIME", 2, CMD_READ | CMD_ANY_TYPE | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_cache_expiretime, "generic",
     "Returns when a key expires, in Unix seconds.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"PEXPIRETIME", 2, CMD_READ | CMD_ANY_TYPE | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_cache_expiretime, "generic",
     "Returns when a key expires, in Unix milliseconds.", "key", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
};
const struct command_table cmd_cache_expiretime_rows = COMMAND_TABLE(ROWS);
