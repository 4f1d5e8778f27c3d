/* Counts the peer messages, bytes and log flushes that operations cost, so that clusters of different sizes can be
 * compared at the same load per node (docs/internals/simulator.md, "Costs").
 *
 * Each node has two clients, and each client has a topic. The run is a sequence of stages without faults. In a stage
 * every client repeats one operation, and all that the nodes send and flush meanwhile is counted, including their
 * periodic traffic. */
#include "sim_queue.h"

#include <stdio.h>

enum {
    CLIENTS_PER_NODE = 2,
    GROUPS_PER_NODE = 2,
    LATENCY_US = 100,
    SYNC_US = 500,
    VALUE_BYTES = 32,
    ROUNDS = 100,
    STAGGER_ROUNDS = 40,
    WAIT_ROUNDS = 5,
    WAIT_GAP_US = 20000, /* For DO_WAIT, a producer pauses this long, so that its consumer is blocked again. */
    RUN_US_MAX = 300000000,
    NOT_MEASURED = LOAD_COUNT,
};

enum action { DO_NOTHING, DO_CREATE, DO_SET, DO_LOCK, DO_PUBLISH, DO_CONSUME, DO_WAIT };

static const struct stage {
    enum action action;
    uint32_t load;    /* The enum sim_load to which the costs are attributed, or NOT_MEASURED. */
    uint32_t rounds;  /* per client */
    uint32_t seconds; /* The stage lasts at least this long. */
    int32_t stagger;  /* Client i has this many times (i % STAGGER_ROUNDS) additional rounds. */
} STAGES[] = {
    {DO_NOTHING, NOT_MEASURED, 0, 3, 0},
    {DO_CREATE, NOT_MEASURED, 1, 2, 0},
    {DO_NOTHING, LOAD_IDLE, 0, 6, 0},
    {DO_LOCK, LOAD_LOCK, ROUNDS / 2, 0, 0},
    {DO_PUBLISH, LOAD_PUBLISH, ROUNDS, 0, 0},
    /* Consumers visit the groups in the same order. In step, they would share more flushes in a larger cluster. */
    {DO_CONSUME, NOT_MEASURED, 1, 0, 1},
    {DO_CONSUME, LOAD_CONSUME, ROUNDS / 4, 0, 0},
    {DO_CONSUME, NOT_MEASURED, ROUNDS - ROUNDS / 4 - 1, 0, -1},
    {DO_WAIT, LOAD_WAIT, WAIT_ROUNDS, 0, 0},
    {DO_WAIT, LOAD_REWAIT, WAIT_ROUNDS, 0, 0},
    /* SET comes last, because nodes keep renewing the leases that they acquire for it. */
    {DO_SET, NOT_MEASURED, ROUNDS, 0, 0},
    {DO_SET, LOAD_SET, ROUNDS, 0, 0},
};

enum { STAGE_COUNT = sizeof STAGES / sizeof STAGES[0] };

void costs_shape(struct sim *s)
{
    if (!s->o.costs) {
        return;
    }
    s->n_clients = CLIENTS_PER_NODE * s->n_nodes;
    s->n_groups = s->o.groups != 0 ? s->o.groups : GROUPS_PER_NODE * s->n_nodes;
    s->o.work = SIM_WORK_QUEUES;
    s->o.keyspace = s->o.keyspace == SIM_KEYSPACE_DRAWN ? SIM_KEYSPACE_SHARDED : s->o.keyspace;
    s->o.ample = true;
    s->latency_us_min = s->latency_us_mean = LATENCY_US;
    s->disk_us_min = s->disk_us_mean = SYNC_US;
}

void costs_options(const struct sim *s, struct node_options *o)
{
    if (s->o.costs) {
        o->cache_memory_bytes = UINT64_C(8) << 30;
        o->cache_entries = 100000;
        o->cache_lease_ms = 2000;
        o->cache_short_lease_ms = 400;
    }
}

static bool stage_is_over(struct sim *s, const struct stage *stage)
{
    for (uint32_t i = 0; i < s->n_clients; i++) {
        if (s->clients[i].rounds_left > 0) {
            return false;
        }
    }
    return s->now_us >= s->stage.began_us + stage->seconds * 1000000ull;
}

static void record(struct sim *s, const struct stage *stage)
{
    uint32_t consumers = stage->action == DO_WAIT ? s->n_clients / 2 : s->n_clients;
    s->r->costs[stage->load] = (struct sim_cost){
        .ops = stage->load == LOAD_IDLE ? stage->seconds * s->n_nodes : stage->rounds * consumers,
        .messages = s->spent.messages - s->stage.before.messages,
        .frames = s->spent.frames - s->stage.before.frames,
        .bytes = s->spent.bytes - s->stage.before.bytes,
        .flushes = s->spent.flushes - s->stage.before.flushes,
    };
}

bool costs_advance(struct sim *s)
{
    if (s->stage.begun > 0) {
        const struct stage *stage = &STAGES[s->stage.begun - 1];
        if (s->now_us > RUN_US_MAX) {
            sim_fail(s, "stage %u of the measurement does not end", s->stage.begun);
        }
        /* Groups open new topics in the background, so this stage counts its seconds from the last flush. */
        if (stage->action == DO_CREATE && s->spent.flushes != s->stage.before.flushes) {
            s->stage.began_us = s->now_us;
            s->stage.before = s->spent;
        }
        if (!stage_is_over(s, stage)) {
            return true;
        }
        if (stage->load != NOT_MEASURED) {
            record(s, stage);
        }
    }
    if (s->stage.begun == STAGE_COUNT) {
        for (uint32_t i = 0; i < s->n_clients; i++) {
            s->clients[i].state = CLIENT_STOPPED;
        }
        return false;
    }
    const struct stage *next = &STAGES[s->stage.begun++];
    TRACE(s, "stage %u of the measurement begins", s->stage.begun);
    s->stage.began_us = s->now_us;
    s->stage.before = s->spent;
    for (uint32_t i = 0; i < s->n_clients; i++) {
        s->clients[i].rounds_left = (uint32_t)((int32_t)next->rounds + next->stagger * (int32_t)(i % STAGGER_ROUNDS));
        client_wake(s, &s->clients[i], 0);
    }
    return true;
}

/* Sends a SET, a LOCK.ACQUIRE, or the LOCK.RELEASE of the operation `acquire`. Each key and lock is used once.
 * The locks have tags, because all locks without one belong to the first group. */
static void send_keyed(struct sim *s, struct sim_client *c, enum action action, uint64_t acquire)
{
    c->op = op_new(s, c, OP_LOAD, 0);
    s->ops[c->op].ask = action;
    s->ops[c->op].owner = acquire;
    s->ops[c->op].lock_id = s->ops[acquire].lock_id;
    s->ops[c->op].untracked = true;
    c->state = CLIENT_WAITS;
    op_send(s, c, c->op);
}

void costs_ask_write(const struct sim_op *o, uint64_t number, struct buf *out)
{
    if (o->ask == DO_SET) {
        buf_printf(out, "SET key%llu %0*u\r\n", (unsigned long long)number, VALUE_BYTES, 0);
    } else if (o->owner == 0) {
        buf_printf(out, "LOCK.ACQUIRE {lock%llu} EXCLUSIVE TTL 30000\r\n", (unsigned long long)number);
    } else {
        buf_printf(out, "LOCK.RELEASE {lock%llu} %llu\r\n", (unsigned long long)o->owner,
                   (unsigned long long)o->lock_id);
    }
}

/* In the stage with blocked consumers, the clients of the first half publish to the topics of the second half. */
static bool is_producer(const struct sim *s, const struct sim_client *c)
{
    return c->index < s->n_clients / 2;
}

void costs_next(struct sim *s, struct sim_client *c)
{
    if (c->rounds_left == 0) {
        return;
    }
    if (c->conn < 0 && !client_connect(s, c, c->index % s->n_nodes)) {
        sim_fail(s, "n%u is down in a run without faults", c->index % s->n_nodes + 1);
        return;
    }
    enum action action = STAGES[s->stage.begun - 1].action;
    switch (action) {
    case DO_CREATE:
        queue_create(s, c, c->index);
        break;
    case DO_SET:
    case DO_LOCK:
        send_keyed(s, c, action, 0);
        break;
    case DO_PUBLISH:
        queue_publish_one(s, c, c->index, VALUE_BYTES);
        break;
    case DO_CONSUME:
        queue_consume_one(s, c, c->index, UINT64_MAX);
        break;
    case DO_WAIT:
        if (is_producer(s, c)) {
            queue_publish_one(s, c, c->index + s->n_clients / 2, VALUE_BYTES);
        } else {
            queue_consume_one(s, c, c->index, 5000);
        }
        break;
    case DO_NOTHING:
        SYN_UNREACHABLE();
    }
}

void costs_client_answered(struct sim *s, struct sim_client *c, uint64_t op)
{
    const struct sim_op *o = &s->ops[op];
    enum action action = STAGES[s->stage.begun - 1].action;
    bool consumed = o->kind == OP_QUEUE && queue_ask_of(s, o)->kind == ASK_CONSUME;
    if (o->status != OP_OK || (consumed && c->n_held == 0)) {
        sim_fail(s, "operation %llu had no result in stage %u of the measurement", (unsigned long long)op,
                 s->stage.begun);
    } else if (consumed) {
        queue_hold(s, c); /* In a run without faults, this acknowledges the message. */
    } else if (action == DO_LOCK && o->owner == 0) {
        send_keyed(s, c, DO_LOCK, op);
    } else {
        c->rounds_left--;
        c->state = CLIENT_IDLE;
        client_wake(s, c, action == DO_WAIT && is_producer(s, c) ? WAIT_GAP_US : 0);
    }
}

void sim_print_costs(const struct sim_cost costs[LOAD_COUNT], bool json)
{
    static const struct {
        const char *name, *unit;
    } LOADS[LOAD_COUNT] = {
        [LOAD_IDLE] = {"idle", "second of one node"},
        [LOAD_LOCK] = {"lock", "ACQUIRE and RELEASE"},
        [LOAD_PUBLISH] = {"publish", "PUBLISH"},
        [LOAD_CONSUME] = {"consume", "CONSUME and ACK, with a backlog"},
        [LOAD_WAIT] = {"wait", "PUBLISH, blocked CONSUME and ACK"},
        [LOAD_REWAIT] = {"rewait", "the same, for consumers that have waited before"},
        [LOAD_SET] = {"set", "SET"},
    };
    fputs(json ? ",\"costs\":{" : "load     messages   frames    bytes  flushes  per\n", stdout);
    for (uint32_t i = 0; i < LOAD_COUNT; i++) {
        const struct sim_cost *c = &costs[i];
        if (c->ops == 0) {
            break; /* The run failed before this stage. */
        }
        double ops = (double)c->ops;
        double messages = (double)c->messages / ops, frames = (double)c->frames / ops;
        double bytes = (double)c->bytes / ops, flushes = (double)c->flushes / ops;
        if (json) {
            printf("%s\"%s\":{\"messages\":%.2f,\"frames\":%.2f,\"bytes\":%.0f,\"flushes\":%.2f}", i > 0 ? "," : "",
                   LOADS[i].name, messages, frames, bytes, flushes);
        } else {
            printf("%-8s %8.2f %8.2f %8.0f %8.2f  %s\n", LOADS[i].name, messages, frames, bytes, flushes,
                   LOADS[i].unit);
        }
    }
    fputs(json ? "}" : "", stdout);
}
