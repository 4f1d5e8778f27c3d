/* Builds the errors for a database whose topics may not grow. Replicas name only the database and the resource. The
 * client's node adds the largest topic and the quota, which depend on the user and on local measurements. */
#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/server/quota_settings.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/queue_usage.h"
#include "nodes/service_calls.h"
#include "utils/settings/quotas.h"

bool topic_budget_error(struct buf *b, uint8_t code, slice_t topic)
{
    switch (code) {
    case TOPIC_TOO_MANY:
        topic_code_error(b, TOPIC_LIMIT, topic);
        break;
    case TOPIC_NO_MEMORY:
        resp_error(b, "OOM", "the topics have filled QUEUE_MEMORY: no topic was created, delete topics or raise it");
        break;
    case TOPIC_NO_DISK:
        resp_error(b, "FULL", "the database has used up its disk space: no topic was created, consume or delete data");
        break;
    case TOPIC_NO_MEMORY_FOR_GROUP:
        queue_limit_error(b, SLICE_LIT(QUEUE_LIMIT_GROUPS));
        break;
    case TOPIC_NO_MEMORY_FOR_MEMBER:
        queue_limit_error(b, SLICE_LIT(QUEUE_LIMIT_CONSUMERS));
        break;
    default:
        return false;
    }
    tenant_put_refusal(b, database_of(topic), code == TOPIC_NO_DISK ? RESOURCE_DISK : RESOURCE_QUEUES);
    return true;
}

/* Returns what follows the first `word` in `text`, or an empty slice. */
static slice_t text_after(slice_t text, const char *word)
{
    const uint8_t *at = text.len > 0 ? memmem(text.ptr, text.len, word, strlen(word)) : NULL;
    return at != NULL ? slice_of(at + strlen(word), text.len - (size_t)(at - text.ptr) - strlen(word)) : SLICE_NONE;
}

void topic_limit_error(const struct node *n, struct buf *b, slice_t which, const struct topic_ref *t)
{
    queue_limit_error(b, which);
    if (text_after(which, "QUEUE_MEMORY").len > 0) {
        budget_name_database(b, n->cluster_version, topic_name(t));
    }
}

/* Returns the limit, the quota and the largest topic. A gateway takes them from the members' last reports. */
static struct usage_row usage_of(struct node *n, uint32_t db, enum tenant_resource resource, bool has_topics)
{
    if (n->as_gateway == NULL) {
        const struct quotas *quotas;
        services_quotas(n, &quotas);
        return (struct usage_row){.limit = n->tenants.of[resource][db].limit,
                                  .quota = quotas->bytes[resource][db],
                                  .largest_topic = has_topics ? services_largest_topic(n, db, resource == RESOURCE_DISK)
                                                              : SLICE_NONE};
    }
    struct usage_row rows[USAGE_ROWS] = {0};
    cluster_usage_merge_reports(n, rows);
    return rows[db * RESOURCE_COUNT + resource];
}

/* Parses the suffix of tenant_put_refusal(). Returns what follows it, or an empty slice if the error has none. */
static slice_t parse_refusal(slice_t error, uint32_t *db, enum tenant_resource *resource)
{
    slice_t suffix = text_after(error, " (database "), name = text_after(suffix, ", "), rest = text_after(name, ")");
    for (*resource = 0; rest.len > 0 && *resource < RESOURCE_COUNT; ++*resource) {
        if (slice_ieq(slice_of(name.ptr, name.len - rest.len - strlen(")")), tenant_resource_name(*resource)) &&
            database_number(slice_of(suffix.ptr, suffix.len - name.len - strlen(", ")), db)) {
            return rest;
        }
    }
    return SLICE_NONE;
}

slice_t queue_explain_refusal(struct node *n, const struct conn *c, slice_t error, struct buf *out)
{
    uint32_t db = 0;
    enum tenant_resource resource;
    slice_t rest = parse_refusal(error, &db, &resource);
    /* A script can return any text, so the client must have access to the database that it names. */
    if (rest.len == 0 || text_after(rest, "; its ").len > 0 ||
        (db != c->db && access_is_confined(c) && !(access_databases(n, c, "QUEUE.INFO") >> db & 1))) {
        return error;
    }
    bool has_topics = resource == RESOURCE_QUEUES || resource == RESOURCE_DISK;
    n->tenants.of[resource][db].refusals += has_topics;
    struct usage_row usage = usage_of(n, db, resource, has_topics);
    slice_t name = usage.largest_topic.len > 0 ? database_name(usage.largest_topic) : SLICE_NONE;
    buf_append(out, error.ptr, error.len - rest.len);
    if (name.len > 0 && access_may_in(n, c, db, "QUEUE.INFO", &name)) {
        buf_append_str(out, "; its largest topic is '");
        for (int i = 0; i < shown_length(name); i++) {
            buf_put_u8(out, name.ptr[i] < ' ' ? '?' : name.ptr[i]);
        }
        buf_put_u8(out, '\'');
    }
    if (usage.quota != 0 && usage.quota <= usage.limit) {
        buf_printf(out, "; its limit is the quota %s", quota_name(resource * DATABASES + db).text);
    }
    buf_append_slice(out, rest);
    return buf_slice(out);
}

/* Returns what a database could use if all databases were empty, or UINT64_MAX if that is not known. Other programs may
 * fill a disk for a while, so only its quota counts. */
static uint64_t whole_limit(struct node *n, uint32_t db, enum tenant_resource resource)
{
    uint64_t shared = resource == RESOURCE_KEYS && n->as_gateway == NULL ? services_memory_limits(n).effective : 0;
    if (resource == RESOURCE_KEYS && n->as_gateway != NULL) {
        /* A member reports only the limit that remains beside the other databases. */
        struct usage_row rows[USAGE_ROWS] = {0};
        cluster_usage_merge_reports(n, rows);
        shared = rows[db * RESOURCE_COUNT + resource].limit;
        for (uint32_t other = 0; other < DATABASES && shared != 0; other++) {
            shared += other != db ? rows[other * RESOURCE_COUNT + resource].used : 0;
        }
    }
    return tenant_limit((struct tenant_budget){.limit = shared}, 0, usage_of(n, db, resource, false).quota);
}

slice_t queue_explain_oversize(struct node *n, struct conn *c, uint64_t slot, slice_t error, struct buf *out)
{
    const struct door_slot *s = conn_slot(c, slot);
    uint32_t db = 0;
    enum tenant_resource resource;
    slice_t rest = parse_refusal(error, &db, &resource);
    if (rest.len == 0 || (resource != RESOURCE_KEYS && resource != RESOURCE_DISK) ||
        text_after(rest, "whole limit").len > 0 || (db != c->db && access_is_confined(c)) ||
        s->write_bytes <= whole_limit(n, db, resource)) {
        return error;
    }
    buf_append_slice(out, error);
    tenant_put_oversize(out, s->is_transaction);
    return buf_slice(out);
}
