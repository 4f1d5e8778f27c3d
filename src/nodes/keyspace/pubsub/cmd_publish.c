/* Implements PUBLISH, SPUBLISH and PUBSUB.
 *
 * A publication is a write in the log of its database's group, or of its transaction's or script's group. Replicas do
 * not know the subscribers. A script gets a replicated count (receiver_counts.h). For a client, its node replaces that
 * with the result of a census. An HTTP transaction at a gateway cannot wait for one, and counts as a script does. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/base_node/gateways/gateway_outage.h"
#include "nodes/doors/parked_call.h"
#include "nodes/keyspace/pubsub/pubsub_state.h"

#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/replicated/commands/pubsub/publish.h"

/* A publication of a transaction. If that commits in a group of the locks, this node repeats it in one of the cache. */
struct relayed_publish {
    struct cache_join join;                /* Only its gather is used. */
    const struct transaction *transaction; /* It exists until it has answered the gather. */
    struct cache_join *census;
    uint32_t group;
    struct buf step;
};

/* Pub/sub delivers at most once, so a failure is not retried. */
static void relay_done(struct node *n, void *arg, struct reply result)
{
    (void)n, (void)arg, (void)result;
}

static void relay_take(struct node *n, struct gather *g, uint32_t part, slice_t reply)
{
    struct relayed_publish *r = (struct relayed_publish *)g;
    if (reply.ptr[0] == ':' && !node_group_serves(n, r->transaction->group, SERVICE_CACHE)) {
        client_queue_add_shared(n, &(struct unit){.steps = buf_slice(&r->step)},
                                &(struct unit_route){.group = r->group, .done = relay_done});
    }
    gather_leave(g);
    gather_answer(n, &r->census->g, part, reply);
}

static void relay_fini(struct gather *g)
{
    buf_fini(&((struct relayed_publish *)g)->step);
}

static const struct gather_kind RELAY = {
    .size = sizeof(struct relayed_publish), .take = relay_take, .fini = relay_fini};

static void submit_with_relay(struct call *c, struct engine_call e)
{
    struct relayed_publish *r = gather_new(c->n, &RELAY, NULL);
    r->transaction = c->transaction;
    r->census = e.join;
    engine_find_group(c, &r->group);
    step_put_command(&r->step, e.db, 0, e.argv, e.argc);
    e.join = &r->join;
    gather_expect(&r->join.g, 1);
    engine_submit(c, &e);
    gather_go(c->n, &r->join.g);
}

static void handle_publish(struct call *c)
{
    struct message m = {publish_kind_of(c->cmd), c->argv[1], c->argv[2], false};
    /* With write-back, an earlier write of the connection may be waiting for its key outside the client's queue. */
    if (!publish_is_valid(&(struct command_context){c->cmd, c->argv, .reply = c->reply}, doors_limits(c->n)) ||
        !(c->n->opt.cache_back ? call_alone(c) : engine_may_split(c))) {
        return;
    }
    struct engine_call e = engine_call_of(c);
    e.any_group = true;
    subscriptions_note_publisher(c);
    struct buf script_info = {0};
    bool counts_as_script = c->transaction != NULL && c->n->opt.is_gateway && c->conn->kind == DOOR_HTTP &&
                            c->n->cluster_version >= FEATURE_EXACT_SUBSCRIBERS;
    if (counts_as_script) {
        scripts_put_caller(c, true, &script_info);
        c->transaction->unit_flags |= UNIT_SCRIPTS;
        e.script_info = buf_slice(&script_info);
    }
    e.join = census_count_receivers(c, m.kind, m.channel, counts_as_script);
    gather_expect(&e.join->g, 1);
    if (c->transaction != NULL && layout_relays_messages(&c->n->layout)) {
        submit_with_relay(c, e);
    } else {
        engine_submit(c, &e);
    }
    gather_go(c->n, &e.join->g);
    buf_fini(&script_info);
}

/* --- PUBSUB */

enum { PUBSUB_CHANNELS, PUBSUB_SHARDCHANNELS, PUBSUB_NUMSUB, PUBSUB_SHARDNUMSUB, PUBSUB_NUMPAT, PUBSUB_HELP };
static const struct subcommand_spec PUBSUB_SUBCOMMANDS[] = {
    {"channels", -2}, {"shardchannels", -2}, {"numsub", -2}, {"shardnumsub", -2}, {"numpat", 2}, {"help", 2}, {0}};

static void pubsub_help(struct call *c)
{
    static const char *const LINES[] = {
        "CHANNELS [<pattern>]",
        "    List the channels that have subscribers at any node.",
        "NUMPAT",
        "    Count the different patterns that have subscribers at any node.",
        "NUMSUB [<channel> ...]",
        "    Count the subscribers of each channel at all nodes, without those of patterns.",
        "SHARDCHANNELS [<pattern>]",
        "    List the shard channels that have subscribers at any node.",
        "SHARDNUMSUB [<shardchannel> ...]",
        "    Count the subscribers of each shard channel at all nodes.",
    };
    command_help(c->reply, "PUBSUB", LINES, sizeof LINES / sizeof LINES[0]);
}

static bool names_fit(struct call *c)
{
    for (uint32_t i = 2; i < c->argc; i++) {
        if (c->argv[i].len > doors_limits(c->n)->channel_bytes) {
            call_error(c, "LIMIT", CHANNEL_TOO_LONG_TEXT, c->argv[i].len, doors_limits(c->n)->channel_bytes);
            return false;
        }
    }
    return true;
}

static void run_again(struct call *c, struct parked_call *p)
{
    (void)p;
    call_run(c);
}

/* Refuses a call that needs a majority of the members, unless this is a gateway that still expects them back. */
static void await_members(struct call *c)
{
    enum { RETRY_MS = 50 };
    static const struct parked_kind KIND = {.size = sizeof(struct parked_call), .run = run_again};
    if (c->n->opt.is_gateway && c->transaction == NULL && !gateway_is_cut_off(c->n)) {
        call_park(c, &KIND, &c->n->doors->put_off);
        doors_wake(c->n, c->n->now_ms + RETRY_MS);
    } else {
        route_no_leader(c->n, c->reply);
    }
}

static void handle_pubsub(struct call *c)
{
    const slice_t any = SLICE_LIT("*");
    int sub = command_subcommand(c->cmd, c->argv, c->argc, c->reply);
    bool counts = sub == PUBSUB_NUMSUB || sub == PUBSUB_SHARDNUMSUB;
    enum subscription_kind kind = sub == PUBSUB_NUMPAT                                       ? SUBSCRIPTION_PATTERN
                                  : sub == PUBSUB_SHARDCHANNELS || sub == PUBSUB_SHARDNUMSUB ? SUBSCRIPTION_SHARD
                                                                                             : SUBSCRIPTION_CHANNEL;
    enum census_question question = counts                 ? CENSUS_SUBSCRIBERS
                                    : sub == PUBSUB_NUMPAT ? CENSUS_NAME_COUNT
                                                           : CENSUS_NAMES;
    if (sub == PUBSUB_HELP) {
        pubsub_help(c);
    } else if (!counts && c->argc > 3) {
        call_error(c, "ERR", "unknown subcommand or wrong number of arguments for '%.*s'. Try PUBSUB HELP.",
                   shown_length(c->argv[1]), (const char *)c->argv[1].ptr);
    } else if (!names_fit(c)) {
        return;
    } else if (counts && c->argc == 2) {
        resp_array(c->reply, 0);
    } else if (members_linked(c->n) < members_quorum(c->n)) {
        await_members(c);
    } else {
        bool has_names = c->argc > 2;
        census_take(c, question, kind, has_names ? c->argv + 2 : &any, has_names ? c->argc - 2 : 1);
    }
}

static const struct command ROWS[] = {
    {"PUBLISH", 3, KEY_WRITE | CMD_FAST, handle_publish, "pubsub",
     "Sends a message to the subscribers of a channel at all nodes, and returns their number.", "channel message",
     "0.6.0", FEATURE_ENGINE, NO_NAMES, publish_command},
    {"SPUBLISH", 3, KEY_WRITE | CMD_FAST, handle_publish, "pubsub",
     "Sends a message to the subscribers of a shard channel, and replies as PUBLISH does.", "shardchannel message",
     "0.6.0", FEATURE_ENGINE, NO_NAMES, publish_command},
    {"PUBSUB", -2, CMD_MANY_BYTES, handle_pubsub, "pubsub", "Lists channels and counts subscribers, over all nodes.",
     "<CHANNELS [pattern] | NUMSUB [channel ...] | NUMPAT | SHARDCHANNELS [pattern] | SHARDNUMSUB [shardchannel ...]>",
     "0.6.0", FEATURE_ENGINE, NO_NAMES, .subcommands = PUBSUB_SUBCOMMANDS},
};
const struct command_table publish_rows = COMMAND_TABLE(ROWS);
