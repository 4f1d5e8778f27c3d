/* Implements cmd_switch.h. */
#include "nodes/doors/server/cmd_switch.h"

#include "communication/resp_fields.h"
#include "communication/secret_compare.h"
#include "nodes/base_node/gateways/gateway_table.h"
#include "nodes/base_node/recovery/switch_refusal.h"
#include "nodes/doors/connections/blocked_command.h"

/* EXEC, FLUSHALL and a few other commands pass this check although they use data. The leaders refuse those. */
bool seal_refuses_command(struct call *c)
{
    static const char *const GROUPS_AND_NAMES[] = {
        "connection",   "server",       "cluster",      "transactions", "SCRIPT",      "UNSUBSCRIBE",
        "PUNSUBSCRIBE", "SUNSUBSCRIBE", "LOCK.UNWATCH", "PUBSUB",       "CACHE.STATS",
    };
    bool may_begin = c->conn->sentinel_only;
    for (size_t i = 0; i < sizeof GROUPS_AND_NAMES / sizeof *GROUPS_AND_NAMES && !may_begin; i++) {
        may_begin = strcmp(c->cmd->group, GROUPS_AND_NAMES[i]) == 0 || strcmp(c->cmd->name, GROUPS_AND_NAMES[i]) == 0;
    }
    if (!may_begin) {
        call_error(c, "SEALED", c->n->switching.known.phase == SWITCH_COMMITTED ? SEALED_COMMITTED_TEXT : SEALED_TEXT);
    }
    return !may_begin;
}

void seal_end_waits(struct node *n)
{
    list_each_safe (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        blocked_end_all(n, c, UNBLOCK_SEALED);
        bool listens = !c->sentinel_only && (c->subscriber != NULL || c->watcher != NULL);
        if (listens && n->switching.known.phase == SWITCH_COMMITTED) {
            conn_close(n, c);
        }
    }
    doors_wake(n, n->now_ms); /* The commands that wait for a cached copy are ended by their timer. */
}

static void request_state(struct call *c, struct switch_state wanted)
{
    struct request *r = call_request(c, 0, REQUEST_WRITE, false);
    switch_put_operation(request_id_of(c->n, r), wanted, &r->payload);
    call_submit(c, r);
}

static void commit(struct call *c)
{
    struct switch_state wanted = {.phase = SWITCH_COMMITTED};
    uint64_t cluster = c->n->cluster_id;
    if (!arg_u64(c, c->argv[2], "the switch's id", 1, INT64_MAX, &wanted.id) ||
        !arg_u64(c, c->argv[3], "the standby's id", 1, INT64_MAX, &wanted.standby) ||
        (c->argc == 5 && !arg_u64(c, c->argv[4], "the cluster's id", 1, UINT64_MAX, &cluster))) {
        return;
    }
    if (cluster != c->n->cluster_id) {
        call_error(c, "ERR", "the standby follows another cluster: nothing was done, check the addresses");
    } else {
        request_state(c, wanted);
    }
}

static void status(struct call *c)
{
    c->skip_audit = true;
    struct request *r = call_request(c, 0, REQUEST_READ, false);
    buf_put_u8(&r->payload, SERVICE_ADMIN);
    buf_put_u8(&r->payload, SWITCH_QUERY);
    call_submit(c, r);
}

/* Answers `synaxis promote`, which learns only whether its secrets equal this node's. */
static void compare_secrets(struct call *c)
{
    const struct node_options *o = &c->n->opt;
    struct secret_comparison s;
    uint8_t caller[COMPARE_POINTS][COMPARE_POINT_BYTES];
    node_entropy(c->n, s.key, sizeof s.key);
    if (!secret_compare_blind(&s, c->argv[2], caller)) {
        call_error(c, "ERR", "COMPARE needs the blinded secrets that synaxis promote sends");
        return;
    }
    secret_compare_begin(
        &s, (const char *[]){o->requirepass, o->requirepass_old, o->gateway.secret, o->gateway.secret_old});
    resp_map(c->reply, 5);
    resp_field_bulk(c->reply, "caller", slice_of(caller, sizeof caller));
    resp_field_bulk(c->reply, "node", slice_of(s.own, sizeof s.own));
    resp_field_u64(c->reply, "uses_gateways", o->gateway.secret[0] != '\0' || gateways_linked(c->n) > 0);
    resp_field_u64(c->reply, "needs_tls", o->clients_need_tls);
    resp_field_u64(c->reply, "needs_certificate", o->clients_need_certificate);
}

static void handle_switch(struct call *c)
{
    if (consensus_is_bft(c->n->opt.protocol)) {
        call_error(c, "ERR",
                   "CLUSTER.SWITCH is not supported with CONSENSUS_TYPE=pbft, where no single node may stop the "
                   "others: stop the clients, take a backup and restore it");
    } else if (!call_alone(c)) {
        return;
    } else if (c->argc == 2 && slice_ieq(c->argv[1], "BEGIN")) {
        request_state(c, (struct switch_state){.phase = SWITCH_SEALING});
    } else if (c->argc == 2 && slice_ieq(c->argv[1], "ABANDON")) {
        request_state(c, (struct switch_state){.phase = SWITCH_ABANDONING});
    } else if (c->argc == 2 && slice_ieq(c->argv[1], "STATUS")) {
        status(c);
    } else if (c->argc == 3 && slice_ieq(c->argv[1], "COMPARE")) {
        compare_secrets(c);
    } else if ((c->argc == 4 || c->argc == 5) && slice_ieq(c->argv[1], "COMMIT")) {
        commit(c);
    } else {
        call_error(c, "ERR", "syntax error: use BEGIN, ABANDON, STATUS, COMPARE points or COMMIT id standby [cluster]");
    }
}

static const struct command ROWS[] = {
    {"CLUSTER.SWITCH", -2, CMD_WRITE | CMD_ADMIN | CMD_AUDITED, handle_switch, "cluster",
     "Seals the cluster for a switch to a standby, so that it refuses clients, or abandons, shows or commits that "
     "switch.",
     "BEGIN | ABANDON | STATUS | COMPARE points | COMMIT id standby [cluster]", "0.8.0", FEATURE_SWITCH, NO_NAMES},
};
const struct command_table cmd_switch_rows = COMMAND_TABLE(ROWS);
