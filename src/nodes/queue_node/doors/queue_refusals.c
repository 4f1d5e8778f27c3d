/* Builds the errors for a database whose topics may not grow. Replicas name only the database and the resource. The
 * client's node adds the largest topic, which depends on the user and on local measurements. */
#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/queue_usage.h"
#include "nodes/service_calls.h"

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

/* A gateway has no topics, and takes the name from the members' last reports. */
static slice_t largest_topic(struct node *n, uint32_t database, bool by_disk)
{
    if (n->as_gateway == NULL) {
        return services_largest_topic(n, database, by_disk);
    }
    struct usage_row rows[USAGE_ROWS] = {0};
    cluster_usage_merge_reports(n, rows);
    return rows[database * RESOURCE_COUNT + (by_disk ? RESOURCE_DISK : RESOURCE_QUEUES)].largest_topic;
}

slice_t queue_explain_refusal(struct node *n, const struct conn *c, slice_t error, struct buf *out)
{
    slice_t suffix = text_after(error, " (database ");
    bool by_disk = text_after(suffix, ", disk)").len > 0;
    slice_t rest = text_after(suffix, by_disk ? ", disk)" : ", queues)");
    uint32_t db;
    /* A script can return any text, so the client must have access to the database that it names. */
    if (rest.len == 0 || rest.ptr[0] == ';' ||
        !database_number(slice_of(suffix.ptr, suffix.ptr[1] == ',' ? 1 : 2), &db) ||
        (db != c->db && access_is_confined(c) && !(access_databases(n, c, "QUEUE.INFO") >> db & 1))) {
        return error;
    }
    n->tenants.of[by_disk ? RESOURCE_DISK : RESOURCE_QUEUES][db].refusals++;
    slice_t stored = largest_topic(n, db, by_disk), name = stored.len > 0 ? database_name(stored) : stored;
    if (name.len == 0 || !access_may_in(n, c, db, "QUEUE.INFO", &name)) {
        return error;
    }
    buf_append(out, error.ptr, error.len - rest.len);
    buf_append_str(out, "; its largest topic is '");
    for (int i = 0; i < shown_length(name); i++) {
        buf_put_u8(out, name.ptr[i] < ' ' ? '?' : name.ptr[i]);
    }
    buf_put_u8(out, '\'');
    buf_append_slice(out, rest);
    return buf_slice(out);
}
