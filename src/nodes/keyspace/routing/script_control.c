/* Changes the script rules in group 0, and copies them to the other groups (script_control.h).
 *
 * The table of eviction policies is copied likewise, but cannot hold the rules: gateways may write it, and separate
 * queue nodes lack it. */
#include "nodes/keyspace/routing/script_control.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/engine/ceiling.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/internal_command.h"
#include "nodes/service_calls.h"

enum { RETRY_MS = 1000 };

/* Submits a change. RULES_COPY takes the newest rules that the node has instead of an operand. */
static void submit(struct node *n, struct request *r, enum rules_change change, slice_t operand)
{
    struct buf argument = {0};
    buf_put_u8(&argument, (uint8_t)change);
    buf_append_slice(&argument, operand);
    if (change == RULES_COPY) {
        script_rules_encode(&engine_node(n)->script_rules, &argument);
    }
    internal_command_fill(n, r, EVICTION_SCRIPT_RULES, buf_slice(&argument), SLICE_NONE);
    buf_fini(&argument);
    request_submit(n, r);
}

static void learn(struct node *n, const struct script_rules *rules)
{
    if (rules->version > engine_node(n)->script_rules.version) {
        engine_node(n)->script_rules = *rules;
    }
}

/* Records the rules with which a group has replied. Returns false for any other reply. */
static bool take_rules(struct node *n, uint32_t group, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value value;
    struct script_rules rules;
    r = reader_of(resp_next(&r, &value) && value.type == RT_BULK ? value.str : SLICE_NONE);
    if (!script_rules_read(&r, &rules)) {
        return false;
    }
    engine_group(n, group)->rules_version = rules.version;
    if (group == 0) {
        learn(n, &rules);
    }
    return true;
}

static void repair_done(struct node *n, struct request *r, struct reply a)
{
    engine_group(n, r->group)->rules_retry_ms = n->now_ms + RETRY_MS;
    if (a.kind == REPLY_RESULT) {
        take_rules(n, r->group, internal_command_reply(a.bytes));
    }
}

void script_control_repair(struct node *n)
{
    if (!n->groups[0].hosted || !n->groups[0].ready) {
        return;
    }
    learn(n, &engine_machine(&n->groups[0])->ceiling.rules);
    for (uint32_t group = 1; group < n->opt.groups; group++) {
        struct engine_group *state = engine_group(n, group);
        if (state->rules_version < engine_node(n)->script_rules.version && n->now_ms >= state->rules_retry_ms) {
            state->rules_retry_ms = UINT64_MAX;
            submit(n, request_new(n, group, REQUEST_WRITE, false, repair_done), RULES_COPY, SLICE_NONE);
        }
    }
}

/* --- The commands. The number of a request in the gather is its group. */

struct rules_gather {
    struct gather gather;
    bool lists;
};

static void ask(struct node *n, struct gather *g, uint32_t group, enum rules_change change, slice_t operand)
{
    struct request *r = request_new(n, group, REQUEST_WRITE, false, gather_done);
    gather_await(g, r, group);
    submit(n, r, change, operand);
}

static void on_refusal(struct node *n, struct gather *g, uint32_t group, slice_t error)
{
    (void)n;
    gather_fail(g, group == 0 ? error
                              : SLICE_LIT("-UNCERTAIN the change was stored, but a group has not confirmed it "
                                          "and will get it later: repeat the command to wait for that\r\n"));
}

static void on_result(struct node *n, struct gather *g, uint32_t group, slice_t result)
{
    slice_t reply = internal_command_reply(result);
    if (!take_rules(n, group, reply)) {
        on_refusal(n, g, group, reply.ptr[0] == '-' ? reply : reply_malformed().bytes);
    } else if (group == 0 && !((struct rules_gather *)g)->lists) {
        for (uint32_t other = 1; other < n->opt.groups; other++) {
            ask(n, g, other, RULES_COPY, SLICE_NONE);
        }
    }
}

static void put_reply(struct node *n, struct gather *g, struct buf *reply)
{
    const struct script_rules *rules = &engine_node(n)->script_rules;
    bool lists = ((struct rules_gather *)g)->lists;
    lists ? resp_array(reply, rules->n_denied) : resp_simple(reply, "OK");
    for (uint32_t i = 0; lists && i < rules->n_denied; i++) {
        resp_bulk(reply, slice_of(rules->denied[i], SCRIPT_SHA_BYTES));
    }
}

static void begin(struct call *c, enum rules_change change, slice_t operand)
{
    static const struct gather_kind kind = {.size = sizeof(struct rules_gather),
                                            .take = on_result,
                                            .refused = on_refusal,
                                            .end = put_reply,
                                            .counted = true};
    struct rules_gather *g = gather_new(c->n, &kind, c);
    g->lists = change == RULES_READ;
    ask(c->n, &g->gather, 0, change, operand);
    gather_go(c->n, &g->gather);
}

void script_control_set_ceiling(struct call *c, uint32_t work_ms)
{
    uint8_t operand[sizeof work_ms];
    le32_put(operand, work_ms);
    begin(c, RULES_SET_CEILING, slice_of(operand, sizeof operand));
}

void script_control_handle(struct call *c)
{
    char sha[SCRIPT_SHA_BYTES + 1] = "";
    enum rules_change change = c->argc == 2 ? RULES_READ : slice_ieq(c->argv[1], "DENY") ? RULES_DENY : RULES_ALLOW;
    if (c->n->opt.is_gateway) {
        call_error(c, "ERR", "the list of denied scripts is " NOT_AT_A_GATEWAY);
    } else if (c->transaction != NULL) {
        call_error(c, "ERR", "a transaction cannot use the list of denied scripts: send this command by itself");
    } else if (change != RULES_READ && !script_sha_parse(c->argv[2], sha)) {
        call_error(c, "ERR", "the SHA-1 of a script has 40 hexadecimal digits: copy it from the log event 'ceiling'");
    } else if (change == RULES_DENY && known_script_by_sha(slice_str(sha)) != NULL) {
        call_error(c, "ERR",
                   "nodes run this lock library's script as plain commands, so it cannot be denied: restrict its user "
                   "with ACL SETUSER");
    } else if (call_alone(c)) {
        begin(c, change, slice_str(sha));
    }
}
