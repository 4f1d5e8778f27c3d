/* The clients of the keyspace workloads. They send pipelines of commands, transactions and scripts on a few keys whose
 * types change (keyspace_requests.c). With --work collections they also wait in blocking pops, and subscribe. */
#include "checks/check_keyspace.h"
#include "scenarios/gateways_scenario.h"

#include "scenarios/old_data_scenario.h"
#include "sim_cache.h"

#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/node_state.h"
#include "utils/array.h"
#include "utils/errors.h"

#include <stdlib.h>

enum {
    THINK_US_MEAN = 150000,
    GIVE_UP_US = 9000000,
    PIPELINE_MAX = 8,
    BLOCKED_US_MEAN = 3000000,
    UNORDERED_TIMEOUT_MS = 500, /* docs/internals/blocking.md, "PBFT" */
    MEMORY_STEP_BYTES = 24 * 1024,
    LISTENER = 3,
    FEEDER = 0, /* This client never blocks or subscribes, so that it can supply the others. */
};

bool keyspace_on(const struct sim *s)
{
    return s->o.work == SIM_WORK_KEYSPACE || collections_on(s);
}

bool keyspace_evicts(const struct sim *s)
{
    return collections_on(s) && s->o.seed % 3 == 0;
}

void keyspace_options(const struct sim *s, struct node_options *o)
{
    static const uint8_t POLICIES[] = {POLICY_ALLKEYS_LRU, POLICY_ALLKEYS_LFU, POLICY_ALLKEYS_RANDOM};
    if (keyspace_evicts(s)) {
        o->cache_memory_bytes = (s->o.seed / 9 % 4 + 1) * MEMORY_STEP_BYTES;
        o->eviction_policies.of[1] = POLICIES[s->o.seed / 3 % sizeof POLICIES];
    } else if (keyspace_on(s) || s->o.work == SIM_WORK_REPLIES) {
        o->cache_memory_bytes = 0;
    }
}

void keyspace_open(struct sim *s)
{
    s->keys = xcalloc(1, sizeof *s->keys);
}

void keyspace_close(struct sim *s)
{
    for (uint32_t g = 0; g < SIM_GROUPS_MAX; g++) {
        free(s->keys->groups[g].states);
        free(s->keys->groups[g].handovers);
        free(s->keys->groups[g].messages);
    }
    model_memory_fini(&s->keys->memory);
    free(s->keys->requests);
    free(s->keys);
}

static struct keyspace_request *request_of(const struct sim *s, const struct sim_op *o)
{
    return &s->keys->requests[o->ask];
}

uint32_t keyspace_leading_replies(const struct sim *s, const struct sim_op *o)
{
    const struct keyspace_request *q = request_of(s, o);
    return q->form == REQUEST_TRANSACTION ? 1 + q->n : q->form == REQUEST_FILLER ? 2 : 0;
}

/* --- Sending */

/* Returns a number that changes whenever the node may have answered a script without asking a stream group. */
static uint64_t lookup_mark(const struct sim_node *n)
{
    return n->up ? n->node->origin + engine_node(n->node)->skipped_stream_lookups : 0;
}

/* Fills in what follows from the commands of the next request. */
static void complete(struct sim *s, const struct sim_client *c, struct keyspace_request *q)
{
    q->number = s->keys->n_requests;
    for (uint32_t i = 0; i < q->n; i++) {
        q->writes |= q->commands[i].verb >= VERB_SET;
    }
    q->fingerprint = q->writes && q->form != REQUEST_SCRIPT ? request_fingerprint(q) : 0;
    const struct node *n = s->nodes[c->node].node;
    slice_t name = slice_str(MODEL_KEY_NAMES[q->commands[0].key]);
    bool in_queue = family_type(s, q->commands[0].key / FAMILY_KEYS) == MODEL_STREAM;
    q->group = node_name_group(n, in_queue ? SERVICE_QUEUE : SERVICE_CACHE, name);
    q->node = c->node;
    q->lookup_mark = lookup_mark(&s->nodes[c->node]);
    q->seen_at_call = s->keys->groups[q->group].seen;
}

static void send_request(struct sim *s, struct sim_client *c, struct keyspace_request q)
{
    struct sim_keys *w = s->keys;
    complete(s, c, &q);
    q.follows = c->op != 0;
    c->op = q.op = op_new(s, c, OP_KEYSPACE, 0);
    s->ops[q.op].ask = q.number;
    s->ops[q.op].untracked = true;
    *array_push(w->requests, w->n_requests, w->cap_requests) = q;
    for (uint32_t i = 0; i < q.n && (s->o.trace || s->o.verbose); i++) {
        struct buf text = {0};
        request_put_command(&q, i, &text);
        TRACE(s, "client %u op %llu asks n%u in form %d: %.*s", c->index, (unsigned long long)q.op, c->node + 1,
              (int)q.form, (int)(text.len < 60 ? text.len : 60), (const char *)text.ptr);
        buf_fini(&text);
    }
    op_send(s, c, q.op);
}

/* Sends a random request that cannot be mistaken for another one that may yet appear in the log. */
static void send_random(struct sim *s, struct sim_client *c, bool only_reads)
{
    struct keyspace_request q;
    const struct keyspace_request *twin;
    do {
        q = (struct keyspace_request){0};
        request_choose(s, c, &q);
        complete(s, c, &q);
        twin = q.fingerprint != 0 ? keyspace_request_with(s, q.fingerprint) : NULL;
    } while ((only_reads && (q.writes || q.form == REQUEST_FILLER)) ||
             (twin != NULL && twin->position == 0 && !twin->is_unlogged && s->ops[twin->op].status != OP_NOT_DONE));
    send_request(s, c, q);
}

/* In a larger run one client does nothing but subscribe, and stays longer than the others. */
static bool is_listener(const struct sim *s, const struct sim_client *c)
{
    return c->index == LISTENER && !s->healed;
}

/* Delays the connection's next request, so that it reaches the node while earlier ones are likely to be in flight. */
static void leave_gap(struct sim *s, struct sim_client *c)
{
    s->conns[c->conn].last_to_node += draw_exp(&c->prng, s->latency_us_min + s->latency_us_mean);
}

/* A blocking pop begins its pipeline, so that the connection's next output is its reply (keyspace_on_output). */
static void send_pipeline(struct sim *s, struct sim_client *c)
{
    bool may_wait = collections_on(s) && c->index != FEEDER && c->expect_count == 0;
    uint32_t kind = may_wait ? (uint32_t)prng_range(&c->prng, 1, 100) : 100;
    if (kind <= 4 || (may_wait && is_listener(s, c))) {
        uint32_t choice = (uint32_t)prng_below(&c->prng, SUBSCRIPTION_CHOICES);
        send_request(s, c, (struct keyspace_request){.form = REQUEST_SUBSCRIBE, .commands = {{.arg = choice}}});
        s->conns[c->conn].subscribes = true;
        return;
    }
    uint64_t n = prng_chance(&c->prng, 400000) ? prng_range(&c->prng, 2, PIPELINE_MAX) : 1;
    if (chance(s, FAULT_CLIENT_FLOOD)) {
        fire(s, FAULT_CLIENT_FLOOD);
        n = SIM_EXPECT_MAX / 2;
    }
    if (kind <= 25) {
        send_request(s, c, (struct keyspace_request){.n = 1, .commands = {request_blocking_pop(c)}});
        s->conns[c->conn].blocking_op = c->op;
        n--;
    }
    /* Many callers that share a connection send at different times, and may all be reading. */
    bool has_gaps = n > 1 && prng_chance(&c->prng, 500000), only_reads = has_gaps && prng_chance(&c->prng, 300000);
    for (; n > 0 && c->expect_count < SIM_EXPECT_MAX / 2; n--) {
        send_random(s, c, only_reads);
        if (has_gaps && n > 1 && prng_chance(&c->prng, 600000)) {
            leave_gap(s, c);
        }
    }
}

/* Pushes an item for each client that waits without a timeout, unless its list has one that will stay. */
static void feed_waiters(struct sim *s, struct sim_client *feeder)
{
    for (uint32_t i = 0; i < s->n_clients; i++) {
        uint64_t op = s->clients[i].conn >= 0 ? s->conns[s->clients[i].conn].blocking_op : 0;
        const struct model_command *pop = op != 0 ? &request_of(s, &s->ops[op])->commands[0] : NULL;
        const struct model_key *k = pop != NULL && pop->arg == 0 ? keyspace_newest(s, feeder, pop->key) : NULL;
        if (k != NULL && (k->type != MODEL_LIST || k->expire_ms != 0)) {
            struct keyspace_request q = {.form = REQUEST_TRANSACTION, .n = 2};
            q.commands[0] = (struct model_command){.verb = VERB_DEL, .key = pop->key};
            q.commands[1] = request_push(s, pop->key, 1);
            send_request(s, feeder, q);
        }
    }
}

/* Deletes every key. A bare DEL could be mistaken for another client's that has yet to appear in the log, so each one
 * is followed by a read of an empty range at the request's number, which no random request contains. */
static void free_memory(struct sim *s, struct sim_client *feeder)
{
    for (uint32_t key = 0; key < MODEL_KEYS; key++) {
        struct keyspace_request q = {.form = REQUEST_TRANSACTION, .n = 2};
        q.commands[0] = (struct model_command){.verb = VERB_DEL, .key = key};
        q.commands[1] = (struct model_command){.verb = VERB_LRANGE, .key = key, .arg = s->keys->n_requests};
        send_request(s, feeder, q);
    }
    s->keys->is_full = false;
}

/* After the heal the feeder serves the waiters. When all is quiet it reads every key, and may then stop. */
static void send_last_requests(struct sim *s, struct sim_client *feeder)
{
    if (s->keys->is_full) {
        free_memory(s, feeder);
    }
    feed_waiters(s, feeder);
    s->keys->reads_all = feeder->op == 0 && clients_pending(s) == 1 && blocking_pops_settled(s, NULL, 0);
    for (uint32_t key = 0; key < MODEL_KEYS && s->keys->reads_all; key++) {
        struct model_command read = {.verb = request_whole_read(keyspace_newest(s, feeder, key)->type), .key = key};
        send_request(s, feeder, (struct keyspace_request){.n = 1, .commands = {read}});
    }
}

/* --- Client behaviour */

static bool is_last_to_stop(const struct sim *s, const struct sim_client *c)
{
    return s->healed && collections_on(s) && c->index == FEEDER;
}

static void idle(struct sim *s, struct sim_client *c)
{
    c->state = CLIENT_IDLE;
    c->op = 0;
    client_wake(s, c, draw_exp(&c->prng, THINK_US_MEAN));
}

/* The checker asks the node for a request's group, which an empty node does not know until it has its layout. */
static bool knows_groups(const struct sim_node *n)
{
    return n->up && strcmp(keyspace_layout_name(n->node), "pending") != 0;
}

void keyspace_next(struct sim *s, struct sim_client *c)
{
    uint32_t node = sim_random_process(s, &c->prng);
    if (s->healed && (c->brought || keyspace_is_subscriber(s, c))) {
        c->state = CLIENT_STOPPED;
        return;
    }
    if (keyspace_is_subscriber(s, c) && !prng_chance(&c->prng, is_listener(s, c) ? 10000 : 80000)) {
        idle(s, c);
        return;
    }
    if (s->healed || keyspace_is_subscriber(s, c) || prng_chance(&c->prng, 30000)) {
        client_close(s, c);
    }
    if (!knows_groups(&s->nodes[c->conn < 0 ? node : c->node]) || (s->healed && !cache_serves(s, node)) ||
        (c->conn < 0 && !client_connect(s, c, node))) {
        client_close(s, c);
        idle(s, c);
        return;
    }
    if (is_last_to_stop(s, c)) {
        send_last_requests(s, c);
    } else {
        send_pipeline(s, c);
    }
    if (c->op == 0) {
        idle(s, c);
        return;
    }
    c->state = CLIENT_WAITS;
    bool blocks = s->conns[c->conn].blocking_op != 0;
    client_wake(s, c, blocks ? draw_exp(&c->prng, BLOCKED_US_MEAN) : GIVE_UP_US);
    if (blocks && s->on[FAULT_CLIENT_DIES] && !s->healed && prng_chance(&c->prng, 250000)) {
        fire(s, FAULT_CLIENT_DIES); /* It goes while its pop is being replicated. */
        client_wake(s, c, draw_exp(&c->prng, 2000));
    } else if (chance(s, FAULT_CLIENT_DIES)) {
        fire(s, FAULT_CLIENT_DIES);
        client_wake(s, c, draw_exp(&s->prng, 30000));
    }
}

void keyspace_client_answered(struct sim *s, struct sim_client *c, uint64_t op)
{
    if (op == c->op && c->state == CLIENT_WAITS) {
        c->brought = s->healed && s->ops[op].status == OP_OK && s->ops[op].call_us >= s->healed_us;
        c->brought &= !is_last_to_stop(s, c) || s->keys->reads_all;
        idle(s, c);
    }
}

bool keyspace_settled(const struct sim *s, char *why, size_t size)
{
    return blocking_pops_settled(s, why, size) && messages_settled(s, why, size);
}

/* --- Handling replies */

/* A pop that times out has read that its keys are empty. Under PBFT its node may answer from its own replica instead.
 */
static void check_timeout(struct sim *s, struct keyspace_request *q)
{
    const struct model_command *pop = &q->commands[0];
    uint64_t waited_ms = (s->now_us - s->ops[q->op].call_us) / 1000 * (100 + TTL_MARGIN_PERCENT) / 100 + 1;
    struct keyspace_request read = *q;
    read.writes = false;
    read.form = REQUEST_MGET;
    read.n = 2;
    read.commands[1] = *pop;
    read.commands[1].key = pop->verb == VERB_BLMPOP ? pop->other : pop->key;
    if (pop->arg == 0 || waited_ms < pop->arg) {
        sim_fail(s, "BP-nil: op %llu got nil before its timeout", (unsigned long long)q->op);
    } else if (!consensus_is_bft(s->o.protocol) || waited_ms < UNORDERED_TIMEOUT_MS) {
        keyspace_check_reply(s, &read, SLICE_LIT("*2\r\n*-1\r\n*-1\r\n"));
    }
    blocking_pops_got_nothing(s, q);
}

static void on_result(struct sim *s, struct keyspace_request *q, slice_t reply)
{
    q->is_unlogged = q->writes && q->position == 0 && !verb_blocks(q->commands[0].verb);
    if (q->form == REQUEST_SUBSCRIBE) {
        messages_subscribed(s, q);
    } else if (verb_blocks(q->commands[0].verb) && slice_eq(reply, SLICE_LIT("*-1\r\n"))) {
        check_timeout(s, q);
    } else if (q->form == REQUEST_SCRIPT && q->position == 0 &&
               family_type(s, q->commands[0].key / FAMILY_KEYS) == MODEL_STREAM) {
        keyspace_check_no_streams(s, q, reply, q->lookup_mark != lookup_mark(&s->nodes[q->node]));
    } else if (q->form != REQUEST_FILLER) {
        keyspace_check_reply(s, q, reply);
    }
}

void keyspace_on_reply(struct sim *s, struct sim_op *o, slice_t reply)
{
    struct keyspace_request *q = request_of(s, o);
    bool blocks = verb_blocks(q->commands[0].verb), executed = q->position != 0 && !blocks;
    enum error_word word = ERROR_ERR;
    bool is_error = reply.ptr[0] == '-', known = is_error && error_find(reply, &word);
    bool cut_short = is_error && client_was_cut_short(s, slice_of(reply.ptr + 1, reply.len - 1));
    bool lacks_key = q->form == REQUEST_SINGLE && q->commands[0].verb == VERB_RENAME && word == ERROR_ERR && !cut_short;
    s->keys->is_full |= (word == ERROR_OOM || word == ERROR_EXECABORT) && s->healed && o->client == FEEDER;
    bool lacks_memory = word == ERROR_OOM && executed && q->form == REQUEST_SINGLE;
    if (!is_error && q->form != REQUEST_FILLER) { /* A filler's reply is that of SELECT, which needs no data. */
        old_data_check_served(s, o->node);
    }
    if (!is_error || word == ERROR_WRONGTYPE || lacks_key || lacks_memory) {
        o->status = OP_OK;
        on_result(s, q, reply);
    } else if (word == ERROR_LIMIT && executed && q->commands[q->n - 1].verb == VERB_EXHAUST) {
        o->status = OP_OK; /* It has reached the ceiling after its writes. */
        keyspace_reveal(s, q->group, q->position);
    } else if (word == ERROR_UNCERTAIN) {
        s->r->answers_uncertain++;
        o->status = OP_UNKNOWN;
    } else if (!known || word == ERROR_NOSERVICE || word == ERROR_CROSSGROUP || (word == ERROR_ERR && !cut_short) ||
               (executed && !keyspace_seeks_stream(s, q))) {
        sim_fail(s, "%s: op %llu got %.*s", executed ? "KS-once: an executed write was refused" : "unexpected error",
                 (unsigned long long)q->op, (int)(reply.len < 160 ? reply.len : 160), (const char *)reply.ptr);
    } else {
        o->status = OP_NOT_DONE;
        blocking_pops_got_nothing(s, q);
    }
}
