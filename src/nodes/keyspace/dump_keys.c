/* Runs the encoder of DUMP on each key of a restored node, without the limits of a command (dump_keys.h). */
#include "nodes/keyspace/dump_keys.h"

#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/replicated/commands/blocking/handover.h"
#include "nodes/replicated/commands/dump/dump.h"
#include "nodes/service_calls.h"
#include "rdb/format.h"
#include "utils/database.h"

enum { PAGE_KEYS = 1000, BLOCK_BYTES = 256 * 1024 };

struct key_file {
    const struct key_sink *sink;
    struct buf unwritten, *error;
    uint64_t checksum;
    struct buf omitted_lock; /* the latest one, which may have further holders */
};

static bool flush(struct key_file *f)
{
    f->checksum = rdb_checksum(f->checksum, buf_slice(&f->unwritten));
    bool ok = f->sink->write(f->sink->arg, buf_slice(&f->unwritten));
    buf_clear(&f->unwritten);
    return ok;
}

static struct execution *use_newest_version(struct execution *x, uint64_t wall_ms)
{
    x->env.version = CLUSTER_VERSION_NEWEST;
    x->env.limits = version_limits(CLUSTER_VERSION_NEWEST);
    x->env.wall_ms = wall_ms;
    return x;
}

/* An element that is on its way to a blocked client is in no key. It goes back, as it does in a restored cluster. */
static void expire_handovers(struct node *n, struct node_group *g, uint64_t wall_ms)
{
    struct list *all = &engine_machine(g)->handovers.all;
    struct applied_op entry = {.index = ++g->applied, .term = g->applied_term, .time_ms = g->applied_time};
    struct buf op = {0}, ignored = {0};
    struct node_execution e;
    struct execution *x = use_newest_version(node_execution_open_entry(&e, n, g, &entry), wall_ms);
    x->current = (struct unit_state){.unit = &(struct unit){0}, .work_left = INT64_MAX};
    cache_commands_begin(g, &entry);
    while (!list_empty(all)) {
        struct handover *h = CONTAINER_OF(all->prev, struct handover, item.link);
        h->due_ms = 0;
        buf_clear(&op);
        handover_put_report(&op, HANDOVER_EXPIRE, h->id, h->index);
        handover_execute(x, buf_slice(&op), &ignored);
    }
    cache_commands_end(n, g);
    node_execution_close(&e);
    buf_fini(&op);
    buf_fini(&ignored);
}

static bool put_key(struct key_file *f, struct execution *x, slice_t name)
{
    static const struct command READ = {.name = "DUMP", .flags = CMD_READ, .traits = TRAIT_NO_TOUCH};
    struct buf reply = {0};
    struct command_context c = {.cmd = &READ,
                                .reply = &reply,
                                .db = database_of(name),
                                .now_ms = x->env.now_ms,
                                .wall_ms = x->env.wall_ms,
                                .run = x};
    struct rdb_value value = {0};
    struct key key;
    bool ok = key_open_read(&c, name, KEY_ANY, &key) && dump_value(&c, &key, &value);
    name = database_name(name);
    if (!ok) {
        buf_printf(f->error, "cannot read the key \"%.*s\" of database %u (%.*s); select the others with --match",
                   (int)name.len, (const char *)name.ptr, c.db, reply.len > 2 ? (int)reply.len - 2 : 0,
                   (const char *)reply.ptr);
    } else if (key.type != KEY_ABSENT) {
        rdb_value_end(&value);
        rdb_put_database(&f->unwritten, c.db);
        rdb_put_key(&f->unwritten, name, key.expire_ms != 0 ? key.expire_ms - c.now_ms + c.wall_ms : 0, &value);
        buf_append_slice(&f->unwritten, buf_slice(&value.body));
    }
    rdb_value_fini(&value);
    buf_fini(&reply);
    return ok && (f->unwritten.len < BLOCK_BYTES || flush(f));
}

static bool put_group(struct key_file *f, struct node *n, struct node_group *g, uint64_t wall_ms)
{
    if (n->cluster_version < layout_first_engine_version(&n->layout) || streams_await_adoption(g)) {
        buf_append_str(f->error, "this backup is too old: restore it as a new cluster, and import from that");
        return false;
    }
    wall_ms = g->clock.anchored ? group_clock_applied_wall_ms(g) : wall_ms;
    expire_handovers(n, g, wall_ms);
    struct node_execution e;
    struct execution *x = use_newest_version(node_execution_open(&e, n, g, g->applied_time), wall_ms);
    struct buf names = {0};
    struct store_scan scan = {.count = PAGE_KEYS, .database = DATABASES, .types = UINT8_MAX, .keys = &names};
    bool ok = true;
    x->current = (struct unit_state){.work_left = INT64_MAX, .reply_limit = SIZE_MAX};
    do {
        buf_clear(&names);
        cache_sm_scan(cache_machine(g), x->env.now_ms, &scan);
        for (struct reader in = reader_of(buf_slice(&names)); ok && reader_left(&in) > 0;) {
            slice_t name = reader_bytes(&in);
            ok = !f->sink->selects(f->sink->arg, database_of(name), database_name(name)) || put_key(f, x, name);
        }
    } while (ok && scan.cursor != 0);
    buf_fini(&names);
    node_execution_close(&e);
    return ok;
}

static void omit_lock(void *arg, const struct lock_held *held)
{
    struct key_file *f = arg;
    if (!slice_eq(held->resource, buf_slice(&f->omitted_lock))) {
        f->sink->omit(f->sink->arg, database_of(held->resource), database_name(held->resource),
                      "it is a lock, which only a restore brings back");
    }
    buf_clear(&f->omitted_lock);
    buf_append_slice(&f->omitted_lock, held->resource);
}

static bool omit_topic(void *arg, const struct topic_row *row)
{
    const struct key_file *f = arg;
    if (!row->config.stream) {
        f->sink->omit(f->sink->arg, database_of(row->name), database_name(row->name),
                      "it is a topic, which only a restore brings back");
    }
    return true;
}

static void omit_locks_and_topics(struct key_file *f, const struct node_group *g)
{
    if (lock_machine(g) != NULL) {
        lock_sm_held(lock_machine(g), omit_lock, f);
    }
    if (queue_machine(g) != NULL && queue_machine(g)->topics != NULL) {
        topics_list(queue_machine(g)->topics, 0, omit_topic, f);
    }
}

bool node_dump_keys(struct node *n, uint64_t wall_ms, const struct key_sink *sink, struct buf *error)
{
    struct key_file f = {.sink = sink, .error = error};
    bool ok = true;
    n->fx = &n->startup_effects; /* The node never takes a step, so these effects are freed with it. */
    rdb_put_header(&f.unwritten, VERSION_REDIS_7_4);
    for (uint32_t i = 0; ok && i < n->opt.groups; i++) {
        omit_locks_and_topics(&f, &n->groups[i]);
        ok = cache_machine(&n->groups[i]) == NULL || put_group(&f, n, &n->groups[i], wall_ms);
    }
    n->fx = NULL;
    rdb_put_end(&f.unwritten, rdb_checksum(f.checksum, buf_slice(&f.unwritten)));
    ok = ok && flush(&f);
    buf_fini(&f.unwritten);
    buf_fini(&f.omitted_lock);
    return ok;
}
