/* Implements LOCK.OBSERVE (docs/internals/locks.md, "Observers").
 *
 * All calls for one resource share a sequence of linearizable reads, of which at most one is in flight. A call gets
 * only the result of a read that began after it. Lock events just bring the next read forward, so a lost event delays a
 * reply but cannot make it wrong. */
#include "nodes/lock_manager/doors/observe.h"

#include "nodes/access/freshness.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/http/http_fields.h"
#include "nodes/doors/parked_call.h"
#include "nodes/lock_manager/doors/lock_door.h"
#include "utils/alloc.h"
#include "utils/hash.h"

/* A node without a replica receives no events, so it polls faster unless it observes many resources. */
enum { POLL_MS = 1000, FAST_POLL_MS = 100, FAST_POLL_RESOURCES_MAX = 256 };
/* The timers visit every observed resource, and then pause for a millisecond for every so many of them. */
enum { RESOURCES_PER_PAUSE_MS = 500 };

/* One observed resource. Its read refers to it, so it is freed only while none is in flight. */
struct observation {
    struct map_node by_name;
    struct list link;
    struct list calls;
    uint64_t reads;  /* how many have begun */
    uint64_t due_ms; /* when the next one should begin */
    bool reading;
    uint32_t database;
    size_t name_len;
    uint8_t name[];
};

struct observer {
    struct parked_call call;
    struct observations *table;
    struct observation *observation;
    uint64_t first_read; /* the number of the first read that began after the call */
    uint64_t known_token;
    uint64_t until_ms;
};

static struct observations *table_of(const struct node *n)
{
    return &lock_doors(n)->observations;
}

static slice_t name_of(const struct observation *o)
{
    return slice_of(o->name, o->name_len);
}

static bool has_name(const struct map_node *m, const void *name)
{
    return slice_eq(name_of(CONTAINER_OF(m, struct observation, by_name)), *(const slice_t *)name);
}

static struct observation *observation_find(struct node *n, slice_t name)
{
    struct map_node *m = map_find(&table_of(n)->by_name, hash_bytes(n->hash_key, name), &name, has_name);
    return m != NULL ? CONTAINER_OF(m, struct observation, by_name) : NULL;
}

static struct observation *observation_get(struct node *n, slice_t name)
{
    struct observation *o = observation_find(n, name);
    if (o == NULL) {
        o = xcalloc(1, sizeof *o + name.len);
        o->database = database_of(name);
        table_of(n)->n_resources[o->database]++;
        o->name_len = name.len;
        memcpy(o->name, name.ptr, name.len);
        list_init(&o->calls);
        list_push_back(&table_of(n)->all, &o->link);
        map_insert(&table_of(n)->by_name, &o->by_name, hash_bytes(n->hash_key, name));
    }
    return o;
}

static void observation_free(struct node *n, struct observation *take_o)
{
    parked_calls_free(&take_o->calls);
    map_remove(&table_of(n)->by_name, &take_o->by_name);
    table_of(n)->n_resources[take_o->database]--;
    list_remove(&take_o->link);
    free(take_o);
}

static void observer_fini(struct parked_call *p)
{
    struct observer *w = CONTAINER_OF(p, struct observer, call);
    w->table->n_calls[w->observation->database]--;
}

/* Makes the next read begin by `at_ms`, or after the one that is in flight. */
static void read_by(struct node *n, struct observation *o, uint64_t at_ms)
{
    struct observations *table = table_of(n);
    o->due_ms = at_ms < o->due_ms ? at_ms : o->due_ms;
    uint64_t earliest_ms = n->now_ms + table->by_name.count / RESOURCES_PER_PAUSE_MS;
    uint64_t wake_ms = o->due_ms > earliest_ms ? o->due_ms : earliest_ms;
    if (!o->reading && wake_ms < table->due_ms) {
        table->due_ms = wake_ms;
        doors_wake(n, wake_ms);
    }
}

/* The user may have lost the right to the resource while the call waited. */
static void send_holder(struct node *n, struct observer *take_w, slice_t reply)
{
    struct conn *c = conn_find(n, take_w->call.conn);
    slice_t name = name_of(take_w->observation);
    bool allowed = access_may_push(n, c, take_w->call.cmd->name, &name);
    parked_call_reply(n, &take_w->call, allowed ? reply : SLICE_LIT("-NOPERM No permissions to access a key\r\n"));
}

static void done_read(struct node *n, struct request *r, struct reply a)
{
    struct observation *o = (struct observation *)(uintptr_t)r->arg;
    struct resp_value token = {0};
    bool failed = a.kind != REPLY_RESULT || !resp_map_get(a.bytes, "token", &token);
    o->reading = false;
    list_each_safe (it, &o->calls) {
        struct observer *w = CONTAINER_OF(it, struct observer, call.link);
        if (failed) {
            parked_call_reply(n, &w->call, a.bytes);
        } else if (freshness_is_pending(n)) {
            read_by(n, o, n->now_ms + FAST_POLL_MS);
        } else if (w->first_read > o->reads) {
            read_by(n, o, n->now_ms);
        } else if ((uint64_t)token.num != w->known_token || n->now_ms >= w->until_ms) {
            send_holder(n, w, a.bytes);
        } else {
            read_by(n, o, w->until_ms);
        }
    }
    if (list_empty(&o->calls)) {
        observation_free(n, o);
    }
}

/* The read may finish, and free `o`, before this function returns. */
static void begin_read(struct node *n, struct observation *o)
{
    struct request *r = request_new(n, lock_home(n, name_of(o)), REQUEST_READ, false, done_read);
    bool fast = !n->groups[r->group].hosted && table_of(n)->by_name.count <= FAST_POLL_RESOURCES_MAX;
    uint64_t period_ms = fast ? FAST_POLL_MS : POLL_MS;
    /* The polls of different resources are aligned, so that they share a ReadIndex round. */
    o->due_ms = n->now_ms - n->now_ms % FAST_POLL_MS + period_ms;
    o->reading = true;
    o->reads++;
    r->arg = (uintptr_t)o;
    buf_put_u8(&r->payload, SERVICE_LOCKS);
    lock_query_encode(&r->payload, &(struct lock_query){.kind = LOCK_Q_EXCLUSIVE_HOLDER, .resource = name_of(o)});
    request_submit(n, r);
}

void observe_timers(struct node *n)
{
    struct observations *table = table_of(n);
    if (n->now_ms < table->due_ms) {
        doors_wake(n, table->due_ms);
        return;
    }
    table->due_ms = UINT64_MAX;
    list_each_safe (it, &table->all) {
        struct observation *o = CONTAINER_OF(it, struct observation, link);
        if (!o->reading && o->due_ms <= n->now_ms) {
            begin_read(n, o);
        } else {
            read_by(n, o, o->due_ms);
        }
    }
}

void observe_on_event(struct node *n, slice_t resource)
{
    struct observation *o = observation_find(n, resource);
    if (o != NULL) {
        read_by(n, o, n->now_ms);
    }
}

static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why)
{
    struct observer *w = owner;
    (void)c, (void)slot;
    if (why == UNBLOCK_CLOSED) {
        parked_call_free(&w->call);
    } else if (why >= UNBLOCK_ERROR) {
        parked_call_reply(n, &w->call, UNBLOCKED_REPLY);
    } else if (why != UNBLOCK_HALF_CLOSED) { /* As with a lock, a script may be reading through nc. */
        w->until_ms = n->now_ms;
        read_by(n, w->observation, n->now_ms);
    }
}

void observe_open(struct node *n)
{
    map_init(&table_of(n)->by_name);
    list_init(&table_of(n)->all);
    table_of(n)->due_ms = UINT64_MAX;
}

void observe_close(struct node *n)
{
    list_each_safe (it, &table_of(n)->all) {
        observation_free(n, CONTAINER_OF(it, struct observation, link));
    }
    map_fini(&table_of(n)->by_name);
}

static bool parse_options(struct call *c, uint64_t *token, uint64_t *wait_ms)
{
    struct parser p = call_parser(c);
    uint32_t changed = slice_ieq(c->argv[2], "CHANGED") ? 2 : 4, wait = changed == 2 ? 4 : 2;
    if (c->argc != 6 || !slice_ieq(c->argv[changed], "CHANGED") || !slice_ieq(c->argv[wait], "WAIT")) {
        call_error(c, "ERR", "syntax error: LOCK.OBSERVE takes both CHANGED token and WAIT milliseconds, or neither");
        return false;
    }
    return arg_u64(c, c->argv[changed + 1], "the token", 0, UINT64_MAX, token) &&
           lock_parse_wait(&p, c->argv[wait + 1], wait_ms);
}

static bool is_at_limit(const struct node *n, const uint64_t counts[DATABASES], uint32_t database)
{
    struct tenant_budget budget = tenant_memory_budget(bound_of(n->opt.bounds, BOUND_WAITERS), counts);
    return bound_reached(n->opt.bounds, BOUND_WAITERS, budget.total) &&
           counts[database] >= tenant_limit(budget, counts[database], 0);
}

static void await_change(struct call *c, uint64_t known_token, uint64_t wait_ms)
{
    static const struct parked_kind KIND = {.size = sizeof(struct observer), .fini = observer_fini, .counted = true};
    struct node *n = c->n;
    struct observations *table = table_of(n);
    uint32_t database = database_of(c->argv[1]);
    if (is_at_limit(n, table->n_calls, database) || is_at_limit(n, table->n_resources, database)) {
        call_error(c, "LIMIT", "too many LOCK.OBSERVE calls wait at this node: retry later, or at another node");
        return;
    }
    struct observation *o = observation_get(n, c->argv[1]);
    struct observer *w = call_park(c, &KIND, &o->calls);
    call_may_block(c, BLOCKED_WAITING);
    blocked_set_owner(n, c->conn, c->slot, end_wait, w);
    table->n_calls[o->database]++;
    w->table = table;
    w->observation = o;
    w->first_read = o->reads + 1;
    w->known_token = known_token;
    w->until_ms = wait_ms == LOCK_WAIT_FOREVER ? UINT64_MAX : n->now_ms + wait_ms;
    if (!o->reading) {
        begin_read(n, o);
    }
}

static void handle_lock_observe(struct call *c)
{
    uint64_t token = 0, wait_ms = 0;
    if (!arg_name(c, c->argv[1], "the resource", LIMIT_KEY_BYTES) ||
        (c->argc > 2 && !parse_options(c, &token, &wait_ms))) {
        return;
    }
    if (wait_ms > 0) {
        await_change(c, token, wait_ms);
    } else {
        ask_about_resource(c, &(struct lock_query){.kind = LOCK_Q_EXCLUSIVE_HOLDER, .resource = c->argv[1]});
    }
}

static const struct command ROWS[] = {
    {"LOCK.OBSERVE", -2, CMD_READ | CMD_BLOCKING | CMD_METRIC(LOCK_READ), handle_lock_observe, "lock",
     "Returns the token, owner and META of the exclusive holder. The token is 0 if there is none. With CHANGED, it "
     "first waits until the token differs or WAIT has passed.",
     "resource [CHANGED token WAIT milliseconds]", "0.8.0", FEATURE_SEMAPHORES,
     PLAIN_NAMES(NAME_RESOURCE, 1, 1, 1, .reply_names = "resource")},
};
const struct command_table observe_rows = COMMAND_TABLE(ROWS);

static void view_holder(struct http_answer *a, slice_t reply)
{
    static const struct {
        const char *json, *resp;
    } FIELDS[] = {{"resource_id", "resource"}, {"fencing_token", "token"}, {"client_id", "owner"}, {"meta", "meta"}};
    buf_put_u8(&a->body, '{');
    for (size_t i = 0; i < sizeof FIELDS / sizeof *FIELDS; i++) {
        struct resp_value v = {0};
        resp_map_get(reply, FIELDS[i].resp, &v);
        json_key(&a->body, FIELDS[i].json);
        json_put_string(&a->body, v.str);
    }
    buf_put_u8(&a->body, '}');
}

static const struct http_field OBSERVE_PARAMETERS[] = {
    {"changed", .option = "CHANGED"}, {"wait_ms", .option = "WAIT"}, {0}};

/* Any path below /lock/ is the name of a resource. */
static const struct route ROUTES[] = {{"/locks/observe", METHOD_GET, .name = "resource_id", .command = "LOCK.OBSERVE",
                                       .fields = OBSERVE_PARAMETERS, .view = {.put = view_holder}}};
const struct route_table observe_routes = ROUTE_TABLE(ROUTES);
