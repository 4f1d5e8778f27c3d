/* Implements pending_subscriptions.h. */
#include "nodes/doors/subscriptions/pending_subscriptions.h"

#include "nodes/access/accounts.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/connections/pipeline_order.h"

/* The input after a waiting command is parsed again at each attempt, so only this much of it is examined. */
enum { FOLLOWING_BYTES_MAX = 64 * 1024 };

bool subscription_names_are_valid(struct call *c, enum subscription_kind kind)
{
    for (uint32_t i = 1; i < c->argc; i++) {
        if (c->argv[i].len > doors_limits(c->n)->channel_bytes) {
            call_error(c, "LIMIT", "a channel or pattern has %zu bytes, the most is %u: nothing was subscribed to",
                       c->argv[i].len, doors_limits(c->n)->channel_bytes);
            return false;
        }
        if (kind == SUBSCRIPTION_CHANNEL && consensus_is_bft(c->n->opt.protocol) &&
            slice_eq(c->argv[i], SLICE_LIT(TRACK_CHANNEL))) {
            call_error(c, "ERR",
                       "there is no CLIENT TRACKING with CONSENSUS_TYPE=pbft, so " TRACK_CHANNEL
                       " has no messages: read keys when you need them");
            return false;
        }
    }
    if (subscriptions_bytes(c->argv + 1, c->argc - 1) > client_memory_per_request(c->n)) {
        call_error(c, "LIMIT",
                   "the subscriptions need more memory than one client may use (CLIENT_MEMORY): nothing was "
                   "subscribed to");
        return false;
    }
    if (kind == SUBSCRIPTION_PATTERN && !subscriptions_have_room_for_patterns(c->n, c->argv + 1, c->argc - 1)) {
        call_error(c, "LIMIT",
                   "this node's patterns would take too long to match: nothing was subscribed to, use fewer patterns, "
                   "or ones whose only wildcard is one *");
        return false;
    }
    return true;
}

/* Returns SUBSCRIPTION_KINDS for a command that does not subscribe. */
static enum subscription_kind kind_of(slice_t command)
{
    return slice_ieq(command, "SUBSCRIBE")    ? SUBSCRIPTION_CHANNEL
           : slice_ieq(command, "PSUBSCRIBE") ? SUBSCRIPTION_PATTERN
           : slice_ieq(command, "SSUBSCRIBE") ? SUBSCRIPTION_SHARD
                                              : SUBSCRIPTION_KINDS;
}

/* Returns false, and adds nothing, unless the command subscribes and would be accepted. */
static bool add_names(struct node *n, struct conn *conn, const slice_t *argv, uint32_t argc)
{
    enum subscription_kind kind = argc > 1 ? kind_of(argv[0]) : SUBSCRIPTION_KINDS;
    if (kind == SUBSCRIPTION_KINDS) {
        return false;
    }
    struct buf error = {0};
    struct access_refusal refusal;
    struct call c = {
        .n = n, .conn = conn, .cmd = command_find(n->doors, argv[0]), .argc = argc, .argv = argv, .reply = &error};
    bool accepted =
        c.cmd != NULL && subscription_names_are_valid(&c, kind) &&
        access_rights_allow(&conn->account->rights, access_node(n)->catalogue, c.cmd, argv, argc, conn->db, &refusal);
    buf_fini(&error);
    for (uint32_t i = 1; i < argc && accepted; i++) {
        if (!channel_is_reserved(kind, argv[i])) {
            subscriptions_add_pending(n, conn, kind, argv[i]);
        }
    }
    return accepted;
}

void pending_subscriptions_add(const struct call *c, slice_t following)
{
    struct conn *conn = c->conn;
    /* Redis does not run a command that follows a blocked one either. */
    if (c->cmd == NULL || !conn->authenticated || conn->multi || conn->sentinel_only || pipeline_is_blocked(conn) ||
        !add_names(c->n, conn, c->argv, c->argc)) {
        return;
    }
    struct resp_parser parser;
    const char *reason;
    size_t used;
    resp_parser_init(&parser, &conn->resp.limits);
    following.len = following.len < FOLLOWING_BYTES_MAX ? following.len : FOLLOWING_BYTES_MAX;
    while (following.len > 0 && resp_parse(&parser, following, &used, &reason) == RESP_OK &&
           add_names(c->n, conn, parser.argv, parser.argc)) {
        following = slice_of(following.ptr + used, following.len - used);
    }
    resp_parser_fini(&parser);
}
