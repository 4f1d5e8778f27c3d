/* Builds the console's "nodes" view: each node's own version, readiness, links, disk and memory. */
#include "nodes/base_node/observability/console_views.h"

#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/http_door.h"
#include "nodes/node_state.h"

/* Appends a number of bytes as a JSON member, or null if it is not known. */
static void put_bytes(struct buf *b, const char *name, uint64_t bytes, bool known)
{
    if (known) {
        buf_printf(b, ",\"%s\":%llu", name, (unsigned long long)bytes);
    } else {
        buf_printf(b, ",\"%s\":null", name);
    }
}

static void put_unreachable_members(struct node *n, struct buf *b)
{
    uint32_t count = 0;
    buf_append_str(b, ",\"unreachable\":[");
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct node_member *m = &n->opt.members[i];
        const struct node_peer *p = node_peer_of(n, m->id);
        if (m->id != n->opt.self && (p == NULL || !peer_linked(p))) {
            buf_append_str(b, count++ > 0 ? "," : "");
            json_put_str(b, m->name);
        }
    }
    buf_put_u8(b, ']');
}

static void put_node(struct node *n, struct buf *b)
{
    bool ready = node_is_ready(n);
    char status[512];
    node_status_line(n, status, sizeof status);
    buf_printf(b, "{\"version\":\"%s\",\"ready\":%s,\"status\":", SYNAXIS_VERSION, ready ? "true" : "false");
    json_put_str(b, status);
    put_unreachable_members(n, b);
    buf_printf(b, ",\"problems\":%u", n->opt.n_members - members_linked(n) + !ready);
    put_bytes(b, "memory_bytes", n->metrics.process.resident_bytes, n->metrics.process.resident_bytes > 0);
    put_bytes(b, "log_bytes", n->disk.log, n->disk.log > 0);
    put_bytes(b, "disk_free_bytes", n->disk.free_bytes, n->disk.free_bytes <= INT64_MAX);
    buf_printf(b, ",\"disk_low\":%s}", n->space_low ? "true" : "false");
}

const struct view NODES_VIEW = {.name = "nodes", .command = "CLUSTER.NODES", .kind = VIEW_EACH, .put = put_node};
