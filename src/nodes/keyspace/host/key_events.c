/* Turns events of keys into published messages (docs/pubsub.md, "Keyspace notifications"). Every replica does so while
 * it applies an entry. The messages are not part of the replicated state. */
#include "nodes/keyspace/host/key_events.h"

#include "nodes/cache_node/group_cache.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/keyspace/host/message_backlog.h"
#include "nodes/replicated/machine/engine_machine.h"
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
void key_event(struct command_context *c, slice_t name, enum key_type type, const char *event)
{
    execution_count_change(c->run);
    if (c->run->entry != NULL && is_enabled(c->run->g, class_of(type))) {
        record(c->run->g, name, class_of(type), event, true);
    }
}

void group_key_evicted(struct node_group *g, slice_t name)
{
    record(g, name, EVENTS_EVICTED, "evicted", false);
}

/* An undone write does not bring back the expired key that it had replaced, so this event is never dropped. */
void key_events_expired(void *group, slice_t name, bool only_fields, bool key_remains)
{
    record(group, name, only_fields ? EVENTS_HASH : EVENTS_EXPIRED, only_fields ? "hexpired" : "expired", false);
    if (only_fields && !key_remains) {
        record(group, name, EVENTS_GENERIC, "del", false);
    }
}

bool key_would_be_new(struct command_context *c, slice_t name)
{
    struct cache_item item;
    struct store_position position;
    if (!is_enabled(c->run->g, EVENTS_NEW)) {
        return false;
    }
    cache_sm_read(cache_machine(c->run->g), name, c->now_ms, &item, &position);
    return !item.exists;
}

void key_created_event(struct command_context *c, slice_t name)
{
    record(c->run->g, name, EVENTS_NEW, "new", true);
}

void key_events_new_consumer(struct node_group *g, slice_t name)
{
    record(g, name, EVENTS_STREAM, "xgroup-createconsumer", false);
}
