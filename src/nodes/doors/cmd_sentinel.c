/* Implements the SENTINEL command, so that client libraries ("drivers") with Redis Sentinel support can find a working
 * node and fail over to another. Every node that is ready names itself as the master. */
#include "nodes/base_node/members.h"
#include "communication/resp_fields.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/sentinel.h"
#include "nodes/doors/sentinel_port.h"

#include <stdio.h>

#define NOT_SERVING "this node is not ready: see GET /readyz?verbose for the reason"

struct sentinel_node_info {
    const char *name, *host, *flags, *node;
    uint16_t port;
};

/* Appends a numeric field as a string, as Redis Sentinel does. */
static void put_count(struct buf *b, const char *name, uint32_t value)
{
    char text[16];
    snprintf(text, sizeof text, "%u", value);
    resp_field_str(b, name, text);
}

/* Starts the map that describes a node. The caller appends `more` further fields. */
static void put_node_info(struct buf *b, const struct sentinel_node_info *f, uint32_t more)
{
    resp_map(b, 5 + more);
    resp_field_str(b, "name", f->name);
    resp_field_str(b, "ip", f->host);
    put_count(b, "port", f->port);
    resp_field_str(b, "runid", f->node);
    resp_field_str(b, "flags", f->flags);
}

static uint32_t count_linked_peers(struct node *n, const struct conn *asker)
{
    uint32_t others = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct node_peer *p = node_peer_of(n, n->opt.members[i].id);
        others += p != NULL && peer_linked(p) && sentinel_port_for(n, p, asker) != 0;
    }
    return others;
}

/* Returns true if drivers should connect to this node. That includes an election, during which no node is ready and
 * commands wait. If all nodes named no master then, drivers would fail every command that needs a new connection. */
static bool names_itself(struct node *n)
{
    return sentinel_serves(n) || (sentinel_is_master(n) && !n->stopping && members_linked(n) >= members_quorum(n));
}

void sentinel_put_master(struct call *c)
{
    struct node *n = c->n;
    struct buf *b = c->reply;
    const struct sentinel_node_info f = {.name = n->opt.sentinel_master,
                                         .host = announced_address(n, NULL, c->conn->direct).host,
                                         .port = announced_address(n, NULL, c->conn->direct).resp_port,
                                         .node = node_name_of(n, n->opt.self),
                                         .flags = names_itself(n) ? "master" : "s_down,o_down,master"};
    put_node_info(b, &f, 3);
    put_count(b, "num-slaves", 0);
    put_count(b, "num-other-sentinels", count_linked_peers(n, c->conn));
    put_count(b, "quorum", 1);
}

static void sentinel_masters(struct call *c)
{
    resp_array(c->reply, 1);
    sentinel_put_master(c);
}

static void sentinel_address(struct call *c)
{
    char port[16];
    if (!names_itself(c->n)) {
        resp_null(c->reply); /* The driver then tries the next sentinel. */
        return;
    }
    snprintf(port, sizeof port, "%u", announced_address(c->n, NULL, c->conn->direct).resp_port);
    resp_array(c->reply, 2);
    resp_bulk_str(c->reply, announced_address(c->n, NULL, c->conn->direct).host);
    resp_bulk_str(c->reply, port);
}

static void sentinel_sentinels(struct call *c)
{
    struct node *n = c->n;
    if (!names_itself(n)) {
        /* Reply with an error, because only that makes the node-redis library try the next sentinel. If it merely sees
         * the master flagged as down (s_down), it waits. */
        call_error(c, "NOQUORUM", NOT_SERVING);
        return;
    }
    resp_array(c->reply, count_linked_peers(n, c->conn));
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct node_peer *p = node_peer_of(n, n->opt.members[i].id);
        if (p != NULL && peer_linked(p) && sentinel_port_for(n, p, c->conn) != 0) {
            put_node_info(c->reply,
                          &(struct sentinel_node_info){.name = p->member.name,
                                                       .host = announced_address(n, p, c->conn->direct).host,
                                                       .port = sentinel_port_for(n, p, c->conn),
                                                       .node = p->member.name,
                                                       .flags = "sentinel"},
                          0);
        }
    }
}

static void sentinel_replicas(struct call *c)
{
    resp_array(c->reply, 0);
}

static void sentinel_quorum(struct call *c)
{
    if (sentinel_serves(c->n)) {
        resp_simple(c->reply, "OK the node serves");
    } else {
        call_error(c, "NOQUORUM", NOT_SERVING);
    }
}

static void sentinel_myid(struct call *c)
{
    resp_bulk_str(c->reply, node_name_of(c->n, c->n->opt.self));
}

static const struct {
    const char *name;
    uint32_t argc; /* if 3, argv[2] is the name of the master */
    command_fn fn;
} SUBS[] = {
    {"GET-MASTER-ADDR-BY-NAME", 3, sentinel_address},
    {"MASTER", 3, sentinel_put_master},
    {"MASTERS", 2, sentinel_masters},
    {"SENTINELS", 3, sentinel_sentinels},
    {"REPLICAS", 3, sentinel_replicas},
    {"SLAVES", 3, sentinel_replicas},
    {"CKQUORUM", 3, sentinel_quorum},
    {"MYID", 2, sentinel_myid},
};

/* Returns true if argv[2] names the master. Health checks send CKQUORUM with the default name, whatever the setting. */
static bool names_master(const struct call *c, command_fn fn)
{
    return slice_eq(c->argv[2], slice_str(c->n->opt.sentinel_master)) ||
           (fn == sentinel_quorum && slice_eq(c->argv[2], SLICE_LIT(SENTINEL_MASTER)));
}

static void handle_sentinel(struct call *c)
{
    size_t i = 0;
    while (i < sizeof SUBS / sizeof SUBS[0] && !slice_ieq(c->argv[1], SUBS[i].name)) {
        i++;
    }
    if (i == sizeof SUBS / sizeof SUBS[0]) {
        call_error(c, "ERR",
                   "unknown subcommand '%.*s': SENTINEL supports only the read-only subcommands that drivers use to "
                   "find a node",
                   shown_length(c->argv[1]), (const char *)c->argv[1].ptr);
    } else if (c->argc != SUBS[i].argc) {
        call_error(c, "ERR", "wrong number of arguments for 'sentinel|%s' command", SUBS[i].name);
    } else if (c->argc == 3 && !names_master(c, SUBS[i].fn)) {
        call_error(c, "ERR", "No such master with that name: it is called %s here", c->n->opt.sentinel_master);
    } else {
        /* No driver finds its master with CKQUORUM. It is how libsynaxis checks a node. */
        if (SUBS[i].fn != sentinel_quorum) {
            sentinel_note_client(c->n, c->conn);
        }
        SUBS[i].fn(c);
    }
}

static const struct command ROWS[] = {
    {"SENTINEL", -2, CMD_READ, handle_sentinel, "cluster",
     "Emulates Redis Sentinel, so that drivers fail over to another node when theirs fails. The master is "
     "called " SENTINEL_MASTER " by default.",
     "<GET-MASTER-ADDR-BY-NAME name | MASTER name | MASTERS | SENTINELS name | REPLICAS name | CKQUORUM name | MYID>",
     "0.4.0", NO_NAMES},
};
const struct command_table cmd_sentinel_rows = COMMAND_TABLE(ROWS);
