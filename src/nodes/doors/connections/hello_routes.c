/* Implements hello_routes.h. */
#include "nodes/doors/connections/hello_routes.h"

#include "nodes/doors/sentinel/sentinel.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* Resharding numbers the groups out of slot order, so this looks up a key of each shard. The names of two bytes cover
 * all slots. */
static void put_split_groups(const struct node *n, struct buf *out)
{
    uint32_t shards = n->layout.splits.shards[n->layout.splits.n_splits];
    uint32_t *groups = xmalloc(shards * sizeof *groups);
    memset(groups, UINT8_MAX, shards * sizeof *groups);
    uint32_t found = 0;
    for (uint16_t bytes = 0; found < shards; bytes++) {
        slice_t key = slice_of(&bytes, sizeof bytes);
        uint32_t *group = &groups[name_group(key, shards)];
        found += *group == UINT32_MAX;
        *group = node_name_group(n, SERVICE_CACHE, key);
    }
    resp_array(out, shards);
    for (uint32_t i = 0; i < shards; i++) {
        resp_u64(out, groups[i]);
    }
    free(groups);
}

/* Appends a field that lists the group of each equal range of slots. */
static void put_groups(struct call *c, const char *field, struct group_span span)
{
    resp_bulk_str(c->reply, field);
    if (span.count > 1 && c->n->layout.splits.n_splits > 0) {
        put_split_groups(c->n, c->reply);
        return;
    }
    resp_array(c->reply, span.count);
    for (uint32_t i = 0; i < span.count; i++) {
        resp_u64(c->reply, span.first + i);
    }
}

static void put_led_groups(struct node *n, struct buf *out)
{
    uint32_t end = !n->stopping && sentinel_serves(n) ? n->opt.groups : 0, count = 0;
    for (uint32_t i = 0; i < end; i++) {
        count += group_leads(&n->groups[i]);
    }
    resp_array(out, count);
    for (uint32_t i = 0; i < end; i++) {
        if (group_leads(&n->groups[i])) {
            resp_u64(out, i);
        }
    }
}

void hello_routes_reply(struct call *c)
{
    struct node *n = c->n;
    struct group_span locks = database_groups(n, SERVICE_LOCKS, c->conn->db);
    resp_map(c->reply, 6);
    resp_bulk_str(c->reply, "cluster");
    resp_bulk_u64(c->reply, n->cluster_id);
    put_groups(c, "keys", database_groups(n, SERVICE_CACHE, c->conn->db));
    put_groups(c, "topics", database_groups(n, SERVICE_QUEUE, c->conn->db));
    put_groups(c, "locks", locks);
    put_groups(c, "untagged_locks", (struct group_span){locks.first, 1});
    resp_bulk_str(c->reply, "leads");
    /* Under PBFT a client trusts the node that it has chosen, and a faulty one must not be able to attract it. */
    if (n->opt.is_gateway || consensus_is_bft(n->opt.protocol)) {
        resp_null(c->reply);
    } else {
        put_led_groups(n, c->reply);
    }
}
