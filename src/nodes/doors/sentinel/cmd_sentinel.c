/* Implements the SENTINEL command, so that client libraries ("drivers") with Redis Sentinel support can find a working
 * node and fail over to another. */
#include "communication/resp_fields.h"
#include "nodes/base_node/gateways/gateway_outage.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/sentinel/sentinel.h"
#include "nodes/doors/sentinel/sentinel_port.h"
#include "utils/glob.h"

#define NOT_SERVING "this node is not ready: see GET /readyz?verbose for the reason"

struct sentinel_node_info {
    const char *name, *host, *flags, *node;
    uint16_t port;
};

/* Appends a numeric field as a string, as Redis Sentinel does. */
static void put_count(struct buf *b, const char *name, uint64_t value)
{
    resp_bulk_str(b, name);
    resp_bulk_u64(b, value);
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

/* Fills `peers` with the other sentinels that the client should use, and returns their number. A node that is cut off
 * lists those that it cannot reach too, because the client may reach them. */
static uint32_t other_sentinels(const struct call *c, const struct node_peer *peers[static NODE_MEMBERS_MAX])
{
    struct node *n = c->n;
    bool is_cut_off = !master_choice_is_current(n);
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct node_peer *p = node_peer_of(n, n->opt.members[i].id);
        if (p != NULL && (is_cut_off || peer_linked(p)) && sentinel_port_for(n, p, c->conn) != 0) {
            peers[count++] = p;
        }
    }
    return count;
}

/* Fills `ids` with the nodes to list as the replicas of `master`, and returns their number. StackExchange.Redis fails
 * over through connections that it keeps to the replicas. Redisson and others would send reads there, and so depend on
 * more nodes. The list is therefore empty unless the client began as StackExchange.Redis does. */
static uint32_t standby_nodes(const struct call *c, node_id_t master, node_id_t ids[static NODE_MEMBERS_MAX])
{
    if (!c->conn->sentinel_only || !c->conn->listed_masters) {
        return 0;
    }
    uint32_t count = 0;
    for (uint32_t i = 0; i < c->n->opt.n_members; i++) {
        node_id_t id = c->n->opt.members[i].id;
        if (id != master && master_choice_availability(c->n, id) == AVAILABILITY_UP &&
            announced_address(c->n, node_peer_of(c->n, id), c->conn->direct).resp_port != 0) {
            ids[count++] = id;
        }
    }
    return count;
}

void sentinel_put_master(struct call *c)
{
    struct node *n = c->n;
    struct sentinel_answer answer = sentinel_find_master(n, c->conn);
    node_id_t id = answer.master != 0 ? answer.master : n->opt.self;
    struct client_address address = announced_address(n, node_peer_of(n, id), c->conn->direct);
    const struct sentinel_node_info f = {.name = n->opt.sentinel_master,
                                         .host = address.host,
                                         .port = address.resp_port,
                                         .node = node_name_of(n, id),
                                         .flags = answer.confirmed ? "master" : "s_down,o_down,master"};
    const struct node_peer *peers[NODE_MEMBERS_MAX];
    node_id_t standbys[NODE_MEMBERS_MAX];
    put_node_info(c->reply, &f, 4);
    put_count(c->reply, "num-slaves", standby_nodes(c, id, standbys));
    put_count(c->reply, "num-other-sentinels", other_sentinels(c, peers));
    put_count(c->reply, "quorum", members_quorum(n));
    put_count(c->reply, "config-epoch", n->master_choice.own.epoch);
}

static void sentinel_masters(struct call *c)
{
    c->conn->listed_masters = true;
    resp_array(c->reply, 1);
    sentinel_put_master(c);
}

static void sentinel_address(struct call *c)
{
    node_id_t master = sentinel_find_master(c->n, c->conn).master;
    c->conn->got_master = master != 0;
    if (master == 0) {
        resp_null(c->reply);
        return;
    }
    struct client_address address = announced_address(c->n, node_peer_of(c->n, master), c->conn->direct);
    resp_array(c->reply, 2);
    resp_bulk_str(c->reply, address.host);
    resp_bulk_u64(c->reply, address.resp_port);
}

static void sentinel_sentinels(struct call *c)
{
    struct node *n = c->n;
    bool is_usable = sentinel_find_master(n, c->conn).confirmed && sentinel_is_master(n) && !n->stopping;
    /* Only an error makes node-redis try the next sentinel. Redisson, however, fails to start if it gets the master's
     * address and then no list. */
    if (!is_usable && !c->conn->got_master) {
        call_error(c, "NOQUORUM", NOT_SERVING);
        return;
    }
    const struct node_peer *peers[NODE_MEMBERS_MAX];
    uint32_t count = other_sentinels(c, peers);
    resp_array(c->reply, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct sentinel_node_info f = {.name = peers[i]->member.name,
                                             .host = announced_address(n, peers[i], c->conn->direct).host,
                                             .port = sentinel_port_for(n, peers[i], c->conn),
                                             .node = peers[i]->member.name,
                                             .flags = "sentinel"};
        put_node_info(c->reply, &f, 0);
    }
}

static void sentinel_replicas(struct call *c)
{
    struct node *n = c->n;
    node_id_t ids[NODE_MEMBERS_MAX];
    uint32_t count = standby_nodes(c, sentinel_find_master(n, c->conn).master, ids);
    resp_array(c->reply, count);
    for (uint32_t i = 0; i < count; i++) {
        struct client_address address = announced_address(n, node_peer_of(n, ids[i]), c->conn->direct);
        const char *name = node_name_of(n, ids[i]);
        const struct sentinel_node_info f = {
            .name = name, .host = address.host, .port = address.resp_port, .node = name, .flags = "slave"};
        put_node_info(c->reply, &f, 0);
    }
}

static void sentinel_quorum(struct call *c)
{
    /* During an election or a short outage, a gateway's clients should wait instead of looking for another node. */
    if (c->n->opt.is_gateway ? !gateway_is_cut_off(c->n) : sentinel_serves(c->n)) {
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

/* StackExchange.Redis sends SENTINEL MASTERS whenever it examines a server. After any reply but an error, it takes the
 * server for a sentinel, and fails the application's commands until INFO corrects that. */
static bool probes_data_port(const struct call *c, command_fn fn)
{
    return fn == sentinel_masters && c->n->opt.addresses.sentinel_port != 0 && !c->conn->sentinel_only &&
           glob_match(SLICE_LIT("SE.Redis*"), buf_slice(&c->conn->lib_name));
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
    } else if (probes_data_port(c, SUBS[i].fn)) {
        call_error(c, "ERR", "StackExchange.Redis cannot use this port as a sentinel: connect it to SENTINEL_PORT");
    } else {
        SUBS[i].fn(c);
        /* No driver finds its master with CKQUORUM. It is how libsynaxis checks a node. */
        if (SUBS[i].fn != sentinel_quorum) {
            sentinel_note_client(c->n, c->conn);
        }
    }
}

static const struct command ROWS[] = {
    {"SENTINEL", -2, CMD_READ, handle_sentinel, "cluster",
     "Emulates Redis Sentinel, so that drivers fail over to another node when theirs fails. The master is "
     "called " SENTINEL_MASTER " by default.",
     "<GET-MASTER-ADDR-BY-NAME name | MASTER name | MASTERS | SENTINELS name | REPLICAS name | CKQUORUM name | MYID>",
     "0.4.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_sentinel_rows = COMMAND_TABLE(ROWS);
