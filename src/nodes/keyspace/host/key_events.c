/* Turns events of keys into published messages (docs/pubsub.md, "Keyspace notifications"). Every replica does so while
 * it applies an entry. The messages are not part of the replicated state. */
#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/host/message_backlog.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/service_calls.h"
#include "utils/database.h"
#include "utils/settings/key_event_classes.h"

static bool is_enabled(const struct node_group *g, enum key_event_class event_class)
{
    return policy_table_key_events(&engine_machine(g)->policies, group_cache(g)->n->opt.key_events) & event_class;
}

static void publish(struct node_group *g, const char *prefix, uint32_t db, slice_t suffix, slice_t payload,
                    bool undoable)
{
    struct buf channel = {0};
    buf_printf(&channel, "__%s@%u__:", prefix, db);
    buf_append_slice(&channel, suffix);
    message_backlog_add(group_cache(g)->n, g,
                        &(struct message){SUBSCRIPTION_CHANNEL, buf_slice(&channel), payload, false}, undoable);
    buf_fini(&channel);
}

static void record(struct node_group *g, slice_t name, enum key_event_class event_class, const char *event,
                   bool undoable)
{
    if (!is_enabled(g, event_class)) {
        return;
    }
    if (is_enabled(g, EVENTS_ON_KEYSPACE)) {
        publish(g, "keyspace", database_of(name), database_name(name), slice_str(event), undoable);
    }
    if (is_enabled(g, EVENTS_ON_KEYEVENT)) {
        publish(g, "keyevent", database_of(name), slice_str(event), database_name(name), undoable);
    }
}

static enum key_event_class class_of(enum key_type type)
{
    static const enum key_event_class CLASSES[] = {
        [KEY_ABSENT] = EVENTS_GENERIC, [KEY_STRING] = EVENTS_STRING, [KEY_STREAM] = EVENTS_STREAM,
        [KEY_LIST] = EVENTS_LIST,      [KEY_SET] = EVENTS_SET,       [KEY_HASH] = EVENTS_HASH,
        [KEY_ZSET] = EVENTS_ZSET,      [KEY_ANY] = EVENTS_GENERIC};
    return CLASSES[type];
}

/* A command that runs on a cached copy has no entry. The replicas record its events when they execute it. */
void report_key_event(const struct execution *x, slice_t name, enum key_type type, const char *event)
{
    if (in_entry(x) && is_enabled(x->env.report->g, class_of(type))) {
        record(x->env.report->g, name, class_of(type), event, true);
    }
}

void report_key_evicted(const struct execution *x, slice_t name)
{
    struct exec_report *r = x->env.report;
    record(r->g, name, EVENTS_EVICTED, "evicted", false);
    cache_here(r->n)->eviction.evicted++;
    cache_here(r->n)->eviction.evicted_as_leader += r->g->counts_metrics;
}

void report_key_writing(const struct execution *x, slice_t name)
{
    struct cache_item item;
    struct store_position position;
    struct exec_report *r = x->env.report;
    r->creates_key = is_enabled(r->g, EVENTS_NEW);
    if (r->creates_key) {
        cache_sm_read(x->env.keys, name, x->env.now_ms, &item, &position);
        r->creates_key = !item.exists;
    }
}

void report_key_written(const struct execution *x, const struct key *key, bool is_created)
{
    struct exec_report *r = x->env.report;
    if (key->type == KEY_ABSENT) {
        eviction_key_deleted(r->n, key->name);
        return;
    }
    if (is_created) {
        eviction_key_used(r->n, key->name, false);
    }
    if (r->creates_key) {
        record(r->g, key->name, EVENTS_NEW, "new", true);
    }
}

/* An undone write does not bring back the expired key that it had replaced, so this event is never dropped. */
void key_events_expired(void *group, slice_t name, bool only_fields, bool key_remains)
{
    record(group, name, only_fields ? EVENTS_HASH : EVENTS_EXPIRED, only_fields ? "hexpired" : "expired", false);
    if (only_fields && !key_remains) {
        record(group, name, EVENTS_GENERIC, "del", false);
    }
}

void key_events_new_consumer(struct node_group *g, slice_t name)
{
    record(g, name, EVENTS_STREAM, "xgroup-createconsumer", false);
}
