/* One database exhausts a resource while two others work (docs/internals/simulator.md, "A greedy database").
 *
 * Unlike the other scenarios, this one outlives faults: it reconnects, and repeats a command until it has an answer.
 *
 * - GD-small, GD-progress, GD-once: The small databases are never refused, finish their work, and keep their IDs.
 * - GD-early, GD-bound: The greedy one gets from three quarters to nine eighths of its budget, or at least a third of
 *   the disk. The sizes of its items are estimates.
 * - GD-error, GD-nothing: A refusal names the database and the resource, and creates nothing.
 * - GD-drain: The full database reads, renews, commits jobs and deletes, and then grows again.
 * - GD-worker, GD-overdraft: Its worker finishes jobs until half of the overdraft is used, and writes until all is. */
#include "replies/scenarios.h"

#include "faults/operators.h"
#include "replies/greedy_forms.h"

#include "nodes/state_machine/tenant_rule.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

/* Each tenant has a database and a connection. MODEST holds a few items, so that it depends on the reserve.
 * WORKER is a second connection to the greedy database, whose user has the access rule `worker`. */
enum tenant { GREEDY, MODEST, TINY, WORKER, TENANTS };

enum {
    ITEMS_MAX = 4096,
    MODEST_ITEMS = 6,
    ITEMS_IN_FLIGHT = 4, /* So many may be admitted before a refusal takes effect. */
    ITEMS_PER_ROUND = 32,
    REFUSALS = 12,
    JOBS = 3,
    BATCH_MAX = 8,
    LISTED_JOBS = 128,
    RESULT_BYTES = 16 * 1024,
    RECEIPT_BYTES = 80,
    STEP_US = 40 * MS,
    RETRY_US = 200 * MS,
    RECOVERY_US = 60 * SECOND,
};

static const struct {
    const char *name, *quota, *error;
} RESOURCES[] = {
    [GREEDY_KEYS] = {"keys", "maxmemory", "-OOM "},
    [GREEDY_QUEUES] = {"queues", "queue-memory", "-OOM "},
    [GREEDY_LOCKS] = {"locks", "lock-memory", "-OOM "},
    [GREEDY_DISK] = {"disk", "disk", "-FULL "},
};

struct greedy {
    struct episode *episode;
    struct greedy_plan plan;
    uint32_t databases[TENANTS];
    bool is_connected[TENANTS];
    bool is_spread;    /* The items have no hash tag. */
    bool was_repeated; /* An earlier attempt of the last command may have been executed. */
    uint32_t items, accepted, refused, rounds;
    uint32_t doubtful; /* The number of refused items that an earlier attempt may have created. */
    uint64_t lock_ids[ITEMS_MAX];
};

/* --- Commands that outlive faults */

static bool is_error(slice_t reply)
{
    return reply_begins(reply, "-");
}

/* Returns the first error among the results of a batch or transaction, or else the reply itself. */
static slice_t first_error(slice_t reply)
{
    bool may_have_one = memchr(reply.ptr, '-', reply.len) != NULL;
    for (uint32_t i = 0; may_have_one && i < reply_count(reply); i++) {
        if (is_error(reply_element(reply, i))) {
            return reply_element(reply, i);
        }
    }
    return reply;
}

static bool contains(slice_t reply, const char *text)
{
    return memmem(reply.ptr, reply.len, text, strlen(text)) != NULL;
}

/* Pauses before another attempt at `what`, unless that is overdue. Returns true if the episode is still active. */
static bool await(struct greedy *g, uint64_t since_us, const char *what)
{
    struct episode *e = g->episode;
    const struct sim *s = e->sim;
    bool is_overdue = episode_healthy(e) ? s->now_us > since_us + 2 * PATIENCE_US
                                         : s->healed && s->now_us > MAX(since_us, s->healed_us) + RECOVERY_US;
    expect(e, !is_overdue, "GD-progress: waited in vain for %s", what);
    episode_sleep(e, RETRY_US);
    return episode_active(e);
}

/* Returns the reply to the last of the commands, or an empty slice if the episode has ended. */
EPISODE_FORMAT(3) static slice_t ask(struct greedy *g, enum tenant t, const char *format, ...)
{
    struct episode *e = g->episode;
    char *text = NULL;
    va_list args;
    va_start(args, format);
    int length = vasprintf(&text, format, args);
    va_end(args);
    syn_assert(length >= 0);
    slice_t reply = SLICE_LIT("");
    g->was_repeated = false;
    for (uint64_t since_us = e->sim->now_us; episode_active(e); await(g, since_us, "an answer")) {
        if (!g->is_connected[t]) {
            episode_connect(e, t, episode_choose_node(e));
            /* The node may not have learnt of the user yet. */
            while (t == WORKER && reply_begins(episode_call(e, t, "AUTH worker any"), "-WRONGPASS ") &&
                   await(g, since_us, "the worker's user")) {
            }
            expect_reply(e, episode_call(e, t, "SELECT %u", g->databases[t]), "+OK");
        }
        episode_send(e, t, "%s", text);
        for (const char *line = text; line != NULL; line = strchr(line + 1, '\n')) {
            reply = episode_require_outcome(e, first_error(episode_receive(e, t)));
        }
        g->is_connected[t] = episode_active(e);
        /* After an operator's pause of hours, the locks and IDs have expired. */
        if (g->is_connected[t] || e->sim->slept_us != e->slept_us) {
            break;
        }
        e->is_abandoned = false;
        g->was_repeated = true;
    }
    free(text);
    return reply;
}

/* Asks one of the form's commands for an item. */
static slice_t ask_form(struct greedy *g, enum tenant t, const char *command, uint32_t item)
{
    struct buf text = {0};
    for (const char *c = command; *c != '\0'; c++) {
        if (*c == '@') {
            buf_printf(&text, "%sitem%u.%u", g->is_spread ? "" : "{hoard}", g->databases[t], item);
        } else if (*c == '#') {
            buf_printf(&text, "%0*u", (int)g->plan.padding_bytes, item);
        } else if (*c == '!') {
            buf_printf(&text, "%" PRIu64, g->lock_ids[item]);
        } else if (*c == '^') {
            buf_printf(&text, "%u", g->plan.form->batch);
            for (uint32_t i = 0; i < g->plan.form->batch; i++) {
                buf_append_str(&text, " x");
            }
        } else {
            buf_put_u8(&text, (uint8_t)*c);
        }
    }
    slice_t reply = ask(g, t, "%.*s", (int)text.len, (const char *)text.ptr);
    buf_fini(&text);
    return reply;
}

/* Returns true if the last command succeeded, or failed only because an earlier attempt had. */
static bool has_succeeded(const struct greedy *g, slice_t reply)
{
    static const char *const REPEATED[] = {"-TOPICEXISTS ", "-NOTOPIC ", "-STALE ", "-STALERECEIPT "};
    for (size_t i = 0; g->was_repeated && i < sizeof REPEATED / sizeof REPEATED[0]; i++) {
        if (reply_begins(reply, REPEATED[i])) {
            return true;
        }
    }
    return !is_error(reply);
}

static slice_t served(struct greedy *g, enum tenant t, slice_t reply)
{
    expect(g->episode, has_succeeded(g, reply), "%s database %u was refused",
           t == GREEDY || t == WORKER ? "GD-drain: the greedy" : "GD-small: the small", g->databases[t]);
    return reply;
}

/* Asks a command that must succeed. */
#define DEMAND(g, t, ...) served(g, t, ask(g, t, __VA_ARGS__))

/* --- Ordinary work */

/* Takes a job, and acknowledges it in one transaction with the publish of its result. */
static void process_job(struct greedy *g, enum tenant t)
{
    char receipt[RECEIPT_BYTES];
    uint64_t since_us = g->episode->sim->now_us;
    do {
        slice_t jobs = DEMAND(g, t, "QUEUE.CONSUME {app}jobs GROUP g CONSUMER c COUNT 1 SHARED");
        reply_copy(reply_field(reply_element(jobs, 0), "receipt"), receipt, sizeof receipt);
    } while (receipt[0] == '\0' && await(g, since_us, "a job"));
    slice_t reply = ask(g, t, "MULTI\nQUEUE.PUBLISH {app}results x\nQUEUE.ACK {app}jobs GROUP g %s\nEXEC", receipt);
    if (episode_healthy(g->episode) || !reply_begins(reply, "-STALERECEIPT ")) {
        served(g, t, reply);
    }
}

static uint64_t take_lock(struct greedy *g, enum tenant t)
{
    uint32_t n = g->rounds++;
    slice_t grant = DEMAND(g, t, "LOCK.ACQUIRE lock%u EXCLUSIVE OWNER o TTL %u IDEM lock%u", n, HOUR_MS, n);
    uint64_t id = reply_number(reply_field(grant, "lock_id"));
    expect(g->episode, id != UINT64_MAX, "GD-progress: expected a free lock to be granted");
    return id;
}

/* A small database uses each resource once. */
static void work(struct greedy *g, enum tenant t)
{
    uint32_t n = g->rounds;
    uint64_t lock_id = take_lock(g, t);
    DEMAND(g, t, "SET key%u %u", n, n);
    expect(g->episode, reply_number(DEMAND(g, t, "GET key%u", n)) == n, "GD-progress: a key lacks its value");
    DEMAND(g, t, "QUEUE.PUBLISH {app}jobs x ID job%u%s", n, episode_draw(g->episode, 2) ? " DELAY 1" : "");
    process_job(g, t);
    DEMAND(g, t, "DEL key%u", n);
    DEMAND(g, t, "LOCK.RELEASE lock%u %" PRIu64, n, lock_id);
}

static void prepare(struct greedy *g, enum tenant t)
{
    DEMAND(g, t, "QUEUE.CREATE {app}jobs PARTITIONS 1 VISIBILITY 2000 MAXDELIVER 1000 BACKOFF 10 BACKOFFMAX 10");
    DEMAND(g, t, "QUEUE.CREATE {app}results PARTITIONS 1");
    if (g->plan.form->prepare != NULL) {
        DEMAND(g, t, "%s", g->plan.form->prepare);
    }
    work(g, t);
}

/* --- Growing */

/* Turns a batch of messages into dead letters. Returns the error if the consumer is refused. */
static slice_t fail_messages(struct greedy *g, enum tenant t)
{
    char receipts[BATCH_MAX][RECEIPT_BYTES];
    slice_t reply = ask(g, t, "QUEUE.CONSUME hoard GROUP g CONSUMER c COUNT %u BLOCK 1000 SHARED", BATCH_MAX);
    uint32_t count = MIN(reply_count(reply), (uint32_t)BATCH_MAX);
    for (uint32_t i = 0; i < count; i++) {
        reply_copy(reply_field(reply_element(reply, i), "receipt"), receipts[i], RECEIPT_BYTES);
    }
    for (uint32_t i = 0; i < count; i++) {
        DEMAND(g, t, "QUEUE.NACK hoard GROUP g %s FATAL REASON %0256u", receipts[i], i);
    }
    return count > 0 ? SLICE_LIT("+OK") : reply;
}

static slice_t add_item(struct greedy *g, enum tenant t, uint32_t item)
{
    slice_t reply = ask_form(g, t, g->plan.form->grow, item);
    return g->plan.form->fails_messages && !is_error(reply) ? fail_messages(g, t) : reply;
}

/* Returns a number that changes when the greedy database gets the item. */
static uint64_t probe(struct greedy *g, uint32_t item)
{
    const struct greedy_form *form = g->plan.form;
    if (form->probe == NULL) {
        return 0;
    }
    slice_t reply = ask_form(g, GREEDY, form->probe, item);
    if (!reply_begins(reply, "-NOTOPIC ")) {
        served(g, GREEDY, reply);
    }
    reply = form->field != NULL ? reply_field(reply, form->field) : reply;
    return reply_begins(reply, ":") ? reply_number(reply) : reply_count(reply) + reply_text(reply).len;
}

static void check_refusal(struct greedy *g, slice_t reply)
{
    enum greedy_resource resource = g->plan.form->resource;
    char database[24];
    snprintf(database, sizeof database, "database %u", g->databases[GREEDY]);
    bool is_named = contains(reply, database) && contains(reply, RESOURCES[resource].name);
    const char *error = g->plan.form->error != NULL ? g->plan.form->error : RESOURCES[resource].error;
    /* The database may become full between the publish and the claim, which then meets the limit on dead letters. */
    error = g->plan.form->fails_messages && reply_begins(reply, "-LIMIT too many dead ") ? "-LIMIT " : error;
    expect(g->episode, reply_begins(reply, error) && is_named, "GD-error: expected %sfor %s of %s", error,
           RESOURCES[resource].name, database);
}

/* The greedy database asks for another item. Returns true if it got it. */
static bool grow(struct greedy *g)
{
    struct episode *e = g->episode;
    if (!expect(e, g->items < ITEMS_MAX, "GD-bound: the greedy database is never refused")) {
        return false;
    }
    uint32_t item = g->items++;
    uint64_t before = probe(g, item);
    slice_t reply = add_item(g, GREEDY, item);
    g->lock_ids[item] = reply_number(reply_field(reply, "lock_id"));
    if (has_succeeded(g, reply)) {
        g->accepted++;
        expect(e, item > 0 || g->plan.form->probe == NULL || probe(g, item) != before,
               "GD-progress: an accepted command created nothing");
        return true;
    }
    check_refusal(g, reply);
    g->refused++;
    g->doubtful += g->was_repeated;
    expect(e, g->doubtful > 0 || probe(g, item) == before, "GD-nothing: a refused command created item %u", item);
    return false;
}

static void check_bounds(struct greedy *g)
{
    const struct sim *s = g->episode->sim;
    const struct greedy_plan *p = &g->plan;
    /* A budget applies to one node, so groups on different nodes can each fill one. */
    bool hosts_all = s->n_nodes <= s->operators->now.factor && !s->operators->any;
    uint64_t ceiling = (p->budget_bytes + p->budget_bytes / 8) * (hosts_all ? 1 : s->n_groups);
    expect(g->episode, g->accepted <= ceiling / (p->padding_bytes + p->form->bytes_min) + ITEMS_IN_FLIGHT,
           "GD-bound: %u items exceed %" PRIu64 " bytes", g->accepted, ceiling);
    /* A disk must have three times the size of its data (docs/sizing.md). */
    uint64_t floor = p->form->resource == GREEDY_DISK && !p->has_quota ? p->budget_bytes / 3 : p->budget_bytes / 4 * 3;
    expect(g->episode, g->refused == 0 || g->items >= floor / (p->padding_bytes + p->form->bytes_max),
           "GD-early: refused after %u items, which take less than %" PRIu64 " bytes", g->accepted, floor);
}

/* --- Workers */

static bool has_workers(const struct greedy *g)
{
    const struct sim *s = g->episode->sim;
    enum greedy_resource resource = g->plan.form->resource;
    /* A cluster with users refuses gateways that have no secret. */
    bool may_have_users = s->n_gateways == 0 || s->nodes[s->n_nodes].opt.gateway.secret[0] != '\0';
    return (resource == GREEDY_KEYS || resource == GREEDY_DISK) && may_have_users;
}

static void list_jobs(struct greedy *g)
{
    struct buf jobs = {0};
    for (uint32_t i = 0; i < LISTED_JOBS; i++) {
        buf_append_str(&jobs, " j");
    }
    slice_t reply;
    while (contains(reply = ask(g, GREEDY, "ACL SETUSER worker on nopass worker ~* &* +@all"), "through a gateway")) {
        g->is_connected[GREEDY] = false;
    }
    served(g, GREEDY, reply);
    DEMAND(g, GREEDY, "MULTI\nDEL {app}list\nRPUSH {app}list%.*s\nEXEC", (int)jobs.len, (const char *)jobs.ptr);
    buf_fini(&jobs);
}

/* Returns true if the refusal is for keys, and the worker's own results exceed their limit. That can happen while it
 * uses the overdraft of a full disk. */
static bool results_fill_memory(const struct greedy *g, slice_t refusal, uint32_t results)
{
    char resource[32];
    snprintf(resource, sizeof resource, "(database %u, keys)", g->databases[GREEDY]);
    return reply_begins(refusal, "-OOM ") && contains(refusal, resource) &&
           (uint64_t)results * RESULT_BYTES > g->episode->sim->nodes[0].opt.cache_memory_bytes;
}

/* The worker, which has stored this many results, asks for a job in one of the ways that libraries use. Returns false
 * if the job is withheld. */
static bool take_job(struct greedy *g, uint32_t results)
{
    static const char *const POPS[] = {"LPOP {app}list", "BLPOP {app}list 0.2", "LMOVE {app}list {app}active LEFT LEFT",
                                       "EVAL return(redis.call('RPOP',KEYS[1])) 1 {app}list"};
    slice_t reply = ask(g, WORKER, "%s", POPS[episode_draw(g->episode, sizeof POPS / sizeof *POPS)]);
    if (is_error(reply) && !results_fill_memory(g, reply, results)) {
        check_refusal(g, reply);
    }
    return !is_error(reply) && contains(reply, "\r\nj\r\n");
}

static slice_t store_result(struct greedy *g, uint32_t number)
{
    slice_t reply = ask(g, WORKER, "SET {app}result%u %0*u", number, RESULT_BYTES, number);
    if (number % 8 == 0) {
        work(g, g->rounds % 2 == 0 ? MODEST : TINY);
    }
    episode_sleep(g->episode, STEP_US);
    return reply;
}

/* The worker runs jobs until it gets no more, and then writes until it is refused. Returns the number of its results.
 * Only keys are counted exactly, because the disk's levels lag behind its use. */
static uint32_t use_overdraft(struct greedy *g)
{
    struct episode *e = g->episode;
    bool is_exact = g->plan.form->resource == GREEDY_KEYS;
    uint32_t results = 0, fitting = (uint32_t)(tenant_overdraft(g->plan.budget_bytes) / RESULT_BYTES);
    uint32_t most = is_exact ? fitting + ITEMS_IN_FLIGHT : 2 * fitting;
    while (results <= most && take_job(g, results)) {
        slice_t reply = store_result(g, results++);
        expect(e, !is_exact || !is_error(reply), "GD-worker: the result of job %u was refused", results);
    }
    uint32_t jobs = results;
    expect(e, !is_exact || (jobs + ITEMS_IN_FLIGHT >= fitting / 2 && jobs <= fitting / 2 + ITEMS_IN_FLIGHT),
           "GD-worker: it got %u jobs, although the overdraft has room for %u results", jobs, fitting);
    while (results <= most && episode_active(e) && !is_error(store_result(g, results++))) {
    }
    expect(e, results <= most && (!is_exact || results + ITEMS_IN_FLIGHT >= fitting),
           "GD-overdraft: the worker stored %u results, although the overdraft has room for %u", results, fitting);
    TRACE(e->sim, "the worker got %u jobs, and stored %u results", jobs, results);
    served(g, MODEST, add_item(g, MODEST, MODEST_ITEMS + 1));
    work(g, TINY);
    return results;
}

static void run_worker(struct greedy *g)
{
    uint32_t results = use_overdraft(g);
    for (uint32_t i = 0; i < results; i++) {
        DEMAND(g, GREEDY, "DEL {app}result%u", i);
    }
    for (uint64_t since_us = g->episode->sim->now_us;
         !take_job(g, results) && await(g, since_us, "a job after the overdraft");) {
    }
}

/* --- The phases */

static void fill(struct greedy *g)
{
    struct episode *e = g->episode;
    /* A disk takes many more items than a budget. */
    uint64_t step_us = g->plan.form->resource == GREEDY_DISK && !g->plan.has_quota ? STEP_US / 8 : STEP_US;
    while (g->refused < REFUSALS && episode_active(e)) {
        bool has_grown = grow(g);
        check_bounds(g);
        if (!has_grown || g->items % ITEMS_PER_ROUND == 0) {
            work(g, g->rounds % 2 == 0 ? MODEST : TINY);
        }
        episode_sleep(e, has_grown ? step_us : 2 * RETRY_US);
    }
    TRACE(e->sim, "the greedy database is full with %u items", g->accepted);
    served(g, MODEST, add_item(g, MODEST, MODEST_ITEMS));
    served(g, TINY, add_item(g, TINY, 0));
}

static void drain(struct greedy *g)
{
    const struct greedy_form *form = g->plan.form;
    uint32_t commands = strchr(form->drain, '@') != NULL ? g->items : 1;
    for (uint32_t item = 0; item < commands; item++) {
        if (form->resource != GREEDY_LOCKS || g->lock_ids[item] != UINT64_MAX) {
            slice_t reply = ask_form(g, GREEDY, form->drain, item);
            served(g, GREEDY, reply_begins(reply, "-NOTOPIC ") ? SLICE_LIT("") : reply);
        }
    }
    /* The draining may have deleted the topic. */
    uint64_t since_us = g->episode->sim->now_us;
    while (form->prepare != NULL && reply_begins(ask(g, GREEDY, "%s", form->prepare), "-OOM ")) {
        await(g, since_us, "the drained database to create a topic");
    }
    while (!has_succeeded(g, add_item(g, GREEDY, g->items++))) {
        await(g, since_us, "the drained database to grow again");
    }
}

static void exhaust_budget(struct greedy *g)
{
    if (g->plan.has_quota) {
        DEMAND(g, GREEDY, "CONFIG SET %s-db%u %" PRIu64, RESOURCES[g->plan.form->resource].quota, g->databases[GREEDY],
               g->plan.budget_bytes);
    }
    for (uint32_t i = 0; i < MODEST_ITEMS; i++) {
        served(g, MODEST, add_item(g, MODEST, i));
    }
    for (uint32_t i = 0; i < JOBS; i++) {
        DEMAND(g, GREEDY, "QUEUE.PUBLISH {app}jobs x ID backlog%u", i);
    }
    if (has_workers(g)) {
        list_jobs(g);
    }
    uint32_t lock = g->rounds;
    uint64_t lock_id = take_lock(g, GREEDY);
    fill(g);
    DEMAND(g, GREEDY, "LOCK.RENEW lock%u %" PRIu64, lock, lock_id);
    if (g->plan.form->resource != GREEDY_LOCKS) {
        take_lock(g, GREEDY);
    }
    for (uint32_t i = 0; i < JOBS; i++) {
        process_job(g, GREEDY);
    }
    if (has_workers(g)) {
        run_worker(g);
    }
    drain(g);
}

/* The small databases publish to every Raft group, so that some of their IDs share a table with the flood. */
static void flood_ids(struct greedy *g)
{
    enum { MESSAGES = 16 };
    struct episode *e = g->episode;
    char first[MESSAGES][RECEIPT_BYTES];
    uint64_t expiry_us = e->sim->now_us + (uint64_t)LIMIT_IDEM_MS * MS / 10 * 9;
    for (uint32_t i = 0; i < MESSAGES; i++) {
        reply_copy(DEMAND(g, MODEST + i % 2, "QUEUE.PUBLISH wide x KEY %u ID %u", i, i), first[i], RECEIPT_BYTES);
    }
    for (uint32_t item = 0; item < GREEDY_ID_LIMIT; item++) {
        served(g, GREEDY, add_item(g, GREEDY, item));
        episode_sleep(e, STEP_US / 2);
    }
    for (uint32_t i = 0; i < MESSAGES; i++) {
        slice_t again = reply_text(DEMAND(g, MODEST + i % 2, "QUEUE.PUBLISH wide x KEY %u ID %u", i, i));
        expect(e, slice_eq(again, slice_str(first[i])) || e->sim->now_us > expiry_us, "GD-once: %s was stored again",
               first[i]);
    }
}

void scenario_greedy(struct episode *e)
{
    struct greedy g = {.episode = e, .plan = greedy_plan_of(e->sim), .is_spread = episode_draw(e, 2)};
    snprintf(e->name, sizeof e->name, "%s%s", g.plan.form->name, g.plan.has_quota ? " with a quota" : "");
    TRACE(e->sim, "the greedy database collects %s", e->name);
    e->is_abandoned = false;
    e->judges_full = g.plan.form->resource == GREEDY_DISK;
    /* Database 0 belongs to the lock workload. */
    for (uint32_t t = 0, drawn = episode_draw(e, 15); t < WORKER; t++) {
        g.databases[t] = 1 + (drawn + 4 * t) % 15;
        prepare(&g, t);
    }
    g.databases[WORKER] = g.databases[GREEDY];
    (g.plan.form->resource == GREEDY_IDS ? flood_ids : exhaust_budget)(&g);
}
