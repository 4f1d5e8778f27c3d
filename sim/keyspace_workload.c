/* The simulator's keyspace workload (--work keyspace). Clients send pipelines of commands, transactions and scripts on
 * a few keys, each of which is sometimes a string and sometimes a stream. check_keyspace.c checks the replies. */
#include "check_keyspace.h"

#include "sim_cache.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/cache_sim_probes.h"
#include "utils/array.h"
#include "utils/errors.h"

#include <stdlib.h>

enum { THINK_US_MEAN = 150000, GIVE_UP_US = 9000000, PIPELINE_MAX = 8, TTL_MS_MIN = 20, TTL_MS_MAX = 1500 };

const char *const MODEL_KEY_NAMES[MODEL_KEYS] = {"{f}0", "{f}1", "{f}2", "{g}0", "{g}1", "{g}2"};

/* Runs each argument after the marker as a command, and returns all replies, including errors. */
static const char SCRIPT[] = "local replies = {} for i = 2, table.getn(ARGV) do local args = {} "
                             "for word in string.gmatch(ARGV[i], '[^ ]+') do table.insert(args, word) end "
                             "replies[i - 1] = redis.pcall(unpack(args)) end return replies";

bool keyspace_on(const struct sim *s)
{
    return s->o.work == SIM_WORK_KEYSPACE;
}

void keyspace_open(struct sim *s)
{
    s->keys = xcalloc(1, sizeof *s->keys);
}

void keyspace_close(struct sim *s)
{
    for (uint32_t g = 0; g < SIM_GROUPS_MAX; g++) {
        free(s->keys->groups[g].states);
    }
    free(s->keys->requests);
    free(s->keys);
}

static struct keyspace_request *request_of(const struct sim *s, const struct sim_op *o)
{
    return &s->keys->requests[o->ask];
}

/* --- Encoding requests */

static void put_command(struct buf *out, const struct model_command *c, uint32_t marker)
{
    static const char *const VERBS[] = {"GET",    "TYPE", "XLEN", "XRANGE",  "MGET",  "SET",
                                        "APPEND", "XADD", "DEL",  "PEXPIRE", "RENAME"};
    buf_printf(out, "%s %s", VERBS[c->verb], MODEL_KEY_NAMES[c->key]);
    if (c->verb == VERB_SET || c->verb == VERB_APPEND || c->verb == VERB_XADD) {
        buf_printf(out, "%s #%u.", c->verb == VERB_XADD ? " * f" : "", marker);
    } else if (c->verb == VERB_XRANGE) {
        buf_append_str(out, " - +");
    } else if (c->verb == VERB_PEXPIRE) {
        buf_printf(out, " %u", c->arg);
    } else if (c->verb == VERB_RENAME) {
        buf_printf(out, " %s", MODEL_KEY_NAMES[c->arg]);
    }
}

/* With write-back a script must declare its keys. Otherwise it declares only an unused one, which selects the group. */
static void put_script(const struct sim *s, const struct keyspace_request *q, uint32_t marker, struct buf *out)
{
    const char *const *family = &MODEL_KEY_NAMES[q->commands[0].key / FAMILY_KEYS * FAMILY_KEYS];
    buf_printf(out, "EVAL \"%s\" %d %sunused", SCRIPT, s->cache->back ? 1 + FAMILY_KEYS : 1, family[0]);
    for (uint32_t i = 0; i < FAMILY_KEYS && s->cache->back; i++) {
        buf_printf(out, " %s", family[i]);
    }
    buf_printf(out, " #%u.", marker);
    for (uint32_t i = 0; i < q->n; i++) {
        buf_append_str(out, " \"");
        put_command(out, &q->commands[i], marker);
        buf_append_str(out, "\"");
    }
    buf_append_str(out, "\r\n");
}

void keyspace_ask_write(const struct sim *s, const struct sim_op *o, struct buf *out)
{
    const struct keyspace_request *q = request_of(s, o);
    if (q->form == REQUEST_SCRIPT) {
        put_script(s, q, o->ask, out);
        return;
    }
    if (q->form == REQUEST_MGET) {
        buf_printf(out, "MGET %s %s\r\n", MODEL_KEY_NAMES[q->commands[0].key], MODEL_KEY_NAMES[q->commands[1].key]);
        return;
    }
    buf_append_str(out, q->form == REQUEST_TRANSACTION ? "MULTI\r\n" : "");
    for (uint32_t i = 0; i < q->n; i++) {
        put_command(out, &q->commands[i], o->ask);
        buf_append_str(out, "\r\n");
    }
    buf_append_str(out, q->form == REQUEST_TRANSACTION ? "EXEC\r\n" : "");
}

uint32_t keyspace_leading_replies(const struct sim *s, const struct sim_op *o)
{
    return request_of(s, o)->form == REQUEST_TRANSACTION ? 1 + request_of(s, o)->n : 0;
}

/* --- Client behaviour */

static struct model_command random_command(struct sim_client *c, uint32_t family, const uint8_t *verbs, size_t n)
{
    uint32_t key = (uint32_t)prng_below(&c->prng, FAMILY_KEYS);
    uint32_t other = (key + (uint32_t)prng_range(&c->prng, 1, FAMILY_KEYS - 1)) % FAMILY_KEYS;
    uint32_t ttl_ms = (uint32_t)prng_range(&c->prng, TTL_MS_MIN, TTL_MS_MAX);
    enum verb verb = verbs[prng_below(&c->prng, n)];
    return (struct model_command){verb, family * FAMILY_KEYS + key,
                                  verb == VERB_RENAME ? family * FAMILY_KEYS + other : ttl_ms};
}

/* A request that writes must carry its marker, which DEL, PEXPIRE and RENAME do only beside another command. With
 * write-back, SET and APPEND reach the log only as part of a transaction or script, and MGET is not atomic. */
static void choose_commands(const struct sim *s, struct sim_client *c, struct keyspace_request *q)
{
    static const uint8_t SINGLE[] = {VERB_GET,    VERB_GET,  VERB_GET, VERB_GET, VERB_TYPE,  VERB_XLEN,
                                     VERB_XRANGE, VERB_XADD, VERB_SET, VERB_SET, VERB_APPEND};
    static const uint8_t STORES[] = {VERB_SET, VERB_APPEND, VERB_APPEND, VERB_XADD, VERB_XADD};
    static const uint8_t NESTED[] = {VERB_GET,  VERB_TYPE, VERB_XLEN, VERB_SET,     VERB_APPEND, VERB_XADD,
                                     VERB_XADD, VERB_DEL,  VERB_DEL,  VERB_PEXPIRE, VERB_RENAME};
    enum { SINGLE_STRING_WRITES = 3, NESTED_READS = 3 };
    uint32_t family = (uint32_t)prng_below(&c->prng, FAMILIES), kind = (uint32_t)prng_below(&c->prng, 100);
    q->form = kind < 65 ? REQUEST_SINGLE : kind < 88 ? REQUEST_TRANSACTION : REQUEST_SCRIPT;
    if (kind < 8 && !s->cache->back && bound_of(&s->bounds, BOUND_PORTION_KEYS) >= 2) {
        for (q->form = REQUEST_MGET; q->n < 2; q->n++) {
            q->commands[q->n] = random_command(c, family, &(uint8_t){VERB_MGET}, 1);
        }
        return;
    }
    if (q->form == REQUEST_SINGLE) {
        q->commands[q->n++] =
            random_command(c, family, SINGLE, sizeof SINGLE - (s->cache->back ? SINGLE_STRING_WRITES : 0));
        q->writes = q->commands[0].verb >= VERB_SET;
        return;
    }
    q->writes = kind >= 72;
    q->n = (uint32_t)prng_range(&c->prng, 2, REQUEST_COMMANDS);
    for (uint32_t i = 0; i < q->n; i++) {
        q->commands[i] = random_command(c, family, NESTED, q->writes ? sizeof NESTED : NESTED_READS);
    }
    if (q->writes && q->form == REQUEST_TRANSACTION) {
        uint64_t at = prng_below(&c->prng, q->n);
        q->commands[at] = random_command(c, family, STORES, sizeof STORES);
    }
}

static uint64_t send_request(struct sim *s, struct sim_client *c)
{
    struct sim_keys *w = s->keys;
    struct keyspace_request *q = array_push(w->requests, w->n_requests, w->cap_requests);
    *q = (struct keyspace_request){.op = op_new(s, c, OP_KEYSPACE, 0)};
    s->ops[q->op].ask = w->n_requests - 1;
    s->ops[q->op].untracked = true;
    choose_commands(s, c, q);
    q->group = node_cache_group(s->nodes[c->node].node, slice_str(MODEL_KEY_NAMES[q->commands[0].key]));
    q->seen_at_call = w->groups[q->group].seen;
    for (uint32_t i = 0; i < q->n && (s->o.trace || s->o.verbose); i++) {
        struct buf text = {0};
        put_command(&text, &q->commands[i], w->n_requests - 1);
        TRACE(s, "client %u op %llu asks n%u in form %d: %.*s", c->index, (unsigned long long)q->op, c->node + 1,
              (int)q->form, (int)text.len, (const char *)text.ptr);
        buf_fini(&text);
    }
    op_send(s, c, q->op);
    return q->op;
}

static void idle(struct sim *s, struct sim_client *c)
{
    c->state = CLIENT_IDLE;
    c->op = 0;
    client_wake(s, c, draw_exp(&c->prng, THINK_US_MEAN));
}

/* A new cluster switches to the engine only after all members have reported that they support it. */
static bool uses_engine(struct sim *s, uint32_t node)
{
    const struct sim_node *n = &s->nodes[node];
    bool uses = n->up && node_cluster_version(n->node) >= FEATURE_ENGINE;
    s->keys->has_engine |= uses;
    return uses;
}

void keyspace_next(struct sim *s, struct sim_client *c)
{
    uint32_t node = (uint32_t)prng_below(&c->prng, s->n_nodes);
    if (s->healed && (c->brought || !s->keys->has_engine)) {
        c->state = CLIENT_STOPPED;
        return;
    }
    if (s->healed || prng_chance(&c->prng, 30000)) {
        client_close(s, c);
    }
    if (!uses_engine(s, c->conn < 0 ? node : c->node) || (s->healed && !cache_serves(s, node)) ||
        (c->conn < 0 && !client_connect(s, c, node))) {
        client_close(s, c);
        idle(s, c);
        return;
    }
    uint64_t n = prng_chance(&c->prng, 400000) ? prng_range(&c->prng, 2, PIPELINE_MAX) : 1;
    if (chance(s, FAULT_CLIENT_FLOOD)) {
        fire(s, FAULT_CLIENT_FLOOD);
        n = SIM_EXPECT_MAX / 2;
    }
    do {
        c->op = send_request(s, c);
    } while (--n > 0 && c->expect_count < SIM_EXPECT_MAX / 2);
    c->state = CLIENT_WAITS;
    client_wake(s, c, GIVE_UP_US);
    if (chance(s, FAULT_CLIENT_DIES)) {
        fire(s, FAULT_CLIENT_DIES);
        client_wake(s, c, draw_exp(&s->prng, 30000));
    }
}

void keyspace_client_answered(struct sim *s, struct sim_client *c, uint64_t op)
{
    if (op == c->op && c->state == CLIENT_WAITS) {
        c->brought = s->healed && s->ops[op].status == OP_OK && s->ops[op].call_us >= s->healed_us;
        idle(s, c);
    }
}

/* --- Handling replies */

void keyspace_on_reply(struct sim *s, struct sim_op *o, slice_t reply)
{
    static const char TIMED_OUT[] = "-ERR Protocol error: the command was not complete";
    const struct keyspace_request *q = request_of(s, o);
    enum error_word word = ERROR_ERR;
    bool is_error = reply.ptr[0] == '-', known = is_error && error_find(reply, &word);
    bool slept = s->slept_us > 0 && memmem(reply.ptr, reply.len, TIMED_OUT, sizeof TIMED_OUT - 1) != NULL;
    if (!is_error || word == ERROR_WRONGTYPE) {
        o->status = OP_OK;
        keyspace_check_reply(s, q, reply);
    } else if (word == ERROR_UNCERTAIN) {
        s->r->answers_uncertain++;
        o->status = OP_UNKNOWN;
    } else if (!known || (word == ERROR_ERR && !slept) || q->position != 0) {
        sim_fail(s, "%s: op %llu got %.*s",
                 q->position != 0 ? "KS-once: an executed write was refused" : "unexpected error",
                 (unsigned long long)q->op, (int)(reply.len < 160 ? reply.len : 160), (const char *)reply.ptr);
    } else {
        o->status = OP_NOT_DONE;
    }
}
