/* Implements queue_budget.h. Streams count against CACHE_MEMORY instead. */
#include "nodes/queue_node/machine/queue_budget.h"

#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_publisher_ids.h"
#include "utils/array.h"

/* A position may always have this many pends of each kind, so that its consumers can drain it. */
enum { PENDS_ALLOWANCE = 256 };

static uint64_t budgeted_bytes(const struct queue_sm *sm, const struct topic_size *size)
{
    return size->budgeted + (sm->cluster_version >= FEATURE_TENANTS ? size->overhead : 0);
}

uint64_t queue_sm_budgeted_bytes(struct queue_sm *sm)
{
    queue_sm_measure(sm);
    uint64_t bytes = budgeted_bytes(sm, &sm->sizes.sum);
    for (uint32_t db = 0; db < DATABASES; db++) {
        bytes += publisher_ids_bytes(sm, db);
    }
    return bytes;
}

void queue_sm_add_usage(struct queue_sm *sm, struct queue_usage out[DATABASES])
{
    queue_sm_measure(sm);
    for (uint32_t db = 0; db < DATABASES && (sm->sizes.n > 0 || sm->id_sweep.count > 0); db++) {
        out[db].memory += publisher_ids_bytes(sm, db) + budgeted_bytes(sm, &sm->sizes.databases[db]);
        out[db].newest_memory +=
            publisher_ids_bytes(sm, db) + sm->sizes.databases[db].budgeted + sm->sizes.databases[db].overhead;
        out[db].disk += sm->sizes.databases[db].stored;
        out[db].fixed += sm->sizes.databases[db].fixed;
    }
}

void queue_sm_set_levels(struct queue_sm *sm, const struct tenant_levels *levels, struct queue_out *out)
{
    uint32_t fallen = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        fallen |= (uint32_t)(levels->queues[db] < sm->levels.queues[db]) << db;
    }
    for (struct list *it = sm->partitions.next; fallen != 0 && it != &sm->partitions; it = it->next) {
        const struct partition *p = CONTAINER_OF(it, struct partition, all);
        if (p->n_positions > 0 && !p->topic->config.stream && fallen >> p->topic->database & 1) {
            *array_push(out->woken, out->n_woken, out->cap_woken) = (struct queue_woken){p->topic->id, p->number};
        }
    }
    sm->levels = *levels;
}

enum tenant_level part_level(const struct queue_sm *sm, const struct partition *p)
{
    uint8_t level = sm->levels.queues[p->topic->database];
    return level > sm->memory_level ? level : sm->memory_level;
}

void queue_sm_set_part(struct queue_sm *sm, enum part_kind part)
{
    sm->part = part;
}

bool budget_exempts_message(const struct queue_sm *sm, const struct partition *p, const struct publish_item *it)
{
    return sm->part == PART_VALIDATED || (it->flags & MESSAGE_CREATED_TOPIC && p->published == 0);
}

void budget_put_disk_refusal(struct buf *out, uint32_t database, enum tenant_level level)
{
    buf_append_str(out, level == LEVEL_SCARCE
                            ? "-BUSY the nodes keep as many messages as they can prove to each other: "
                              "nothing was done, consume or delete some and retry\r\n"
                            : "-FULL the disk is full for this database: nothing was done, consume or "
                              "delete data, or give it more space\r\n");
    tenant_put_refusal(out, database, RESOURCE_DISK);
}

void budget_name_database(struct buf *error, uint32_t cluster_version, slice_t topic)
{
    if (cluster_version >= FEATURE_TENANTS) {
        tenant_put_refusal(error, database_of(topic), RESOURCE_QUEUES);
    }
}

enum queue_memory_level queue_sm_memory_level(const struct queue_sm *sm)
{
    return sm->memory_level;
}

void queue_op_memory(struct queue_sm *sm, struct reader *r)
{
    uint8_t level = reader_u8(r);
    if (!reader_done(r) || level > QUEUE_MEMORY_FULL) {
        return;
    }
    for (struct list *it = sm->partitions.next; level < sm->memory_level && it != &sm->partitions; it = it->next) {
        struct partition *p = CONTAINER_OF(it, struct partition, all);
        if (p->n_positions > 0 && !p->topic->config.stream) {
            queue_emit_woken(sm, p);
        }
    }
    sm->memory_level = level;
    queue_reply(sm, QUEUE_DONE);
}

bool budget_refuses_message(const struct queue_sm *sm, const struct partition *p, const struct publish_item *it)
{
    /* The delays and IDs of a stream's messages count nowhere else. */
    bool counts = !p->topic->config.stream || (it->dedup.len > 0 && sm->cluster_version >= FEATURE_KEPT_IDS);
    return it->delay_ms > 0 ? part_level(sm, p) >= LEVEL_SCARCE : part_level(sm, p) >= LEVEL_FULL && counts;
}

const char *part_refuses_position(const struct queue_sm *sm, const struct partition *p)
{
    if (bound_reached(sm->opt.bounds, BOUND_POSITIONS, p->n_positions)) {
        return "consumer groups of a partition";
    }
    bool lacks_memory = part_level(sm, p) >= LEVEL_SCARCE && p->n_positions > 0 && !p->topic->config.stream;
    return lacks_memory ? QUEUE_LIMIT_GROUPS : NULL;
}

const char *part_refuses_subscription(const struct queue_sm *sm, const struct partition *p, const struct queue_group *o)
{
    uint64_t known_since = o->as_of;
    if (sm->opt.assigned != NULL) { /* Under PBFT the sender is not trusted, but the directory is at hand. */
        sm->opt.assigned(sm->opt.assigned_arg, o->topic, o->group, SLICE_NONE, p->number, 0, &known_since);
    }
    /* The directory has not counted the pends that a new position gets for the messages below the floor. */
    bool is_admitted = sm->cluster_version >= FEATURE_TENANTS && known_since != 0 &&
                       sm->memory_level == QUEUE_MEMORY_AMPLE &&
                       (p->start == p->floor || part_level(sm, p) < LEVEL_FULL);
    return is_admitted && p->n_positions < bound_of(sm->opt.bounds, BOUND_POSITIONS) ? NULL
                                                                                     : part_refuses_position(sm, p);
}

bool budget_caps_pends(const struct queue_sm *sm, const struct position *pos, uint32_t pends)
{
    return pends >= PENDS_ALLOWANCE && part_level(sm, pos->part) >= LEVEL_SCARCE;
}

bool budget_stops_failures(const struct queue_sm *sm, const struct position *pos)
{
    /* Failures may use a full database's allowance for draining. Before FEATURE_TENANTS, there is no such allowance,
     * and only memory_level is recorded. */
    bool is_exhausted = sm->memory_level == QUEUE_MEMORY_FULL || part_level(sm, pos->part) == LEVEL_EXHAUSTED;
    return is_exhausted && !pos->part->topic->config.stream && pos->n_dead + pos->n_retrying >= PENDS_ALLOWANCE;
}
