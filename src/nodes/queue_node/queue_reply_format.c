/* Defines the expected format of each reply to a queue operation or query. base_node/routing/reply.h explains the
 * notation. The rows are declared in machine/reply_rows.h, and the other fields are described in machine/queue_sm.h,
 * machine/topics.h and group_queue.h. */
#include "nodes/queue_node/queue_reply_format.h"

#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_description.h"
#include "nodes/queue_node/machine/reply_rows.h"

/* Expands a row's list of fields into its format. */
#define FORMAT(FIELDS) FIELDS(FORMAT_OF_FIELD, unused)
#define FORMAT_OF_FIELD(type, member) FORMAT_##type
#define FORMAT_u8 "b"
#define FORMAT_u16 "bb"
#define FORMAT_u32 "w"
#define FORMAT_u64 "q"
#define FORMAT_bytes "s"
#define FORMAT_repeats "p"

#define DELIVERY FORMAT(DELIVERY_ROW)
#define MESSAGE FORMAT(MESSAGE_ROW)
#define ROW FORMAT(TOPIC_ROW) FORMAT(CONFIG_ROW) "(g)"
#define INFO(MORE) "b{[" FORMAT(PARTITION_ROW) MORE "[" FORMAT(POSITION_ROW) MORE "]]}"
#define ASSIGNMENT "q[" FORMAT(ASSIGNMENT_ROW) "]"

static struct reply_format operation_format(slice_t request)
{
    static const char *const forms[QUEUE_OP_MAX] = {
        /* A trailing "*" accepts any further bytes, because a refusal may carry details after its code. */
        [QUEUE_OP_OPEN] = "b",
        [QUEUE_OP_DROP] = "b*",
        [QUEUE_OP_PUBLISH] = "0[=" FORMAT(PUBLISH_ROW) "]",
        [QUEUE_OP_CLAIM] = "b{[" DELIVERY MESSAGE "]}*", /* "*" also covers a list of deliveries to undo */
        [QUEUE_OP_SETTLE] = "b{[=b]}",
        [QUEUE_OP_RELEASE] = "b",
        [QUEUE_OP_GROUP] = "b{q}*",
        [QUEUE_OP_SEEK] = "b{q}*",
        [QUEUE_OP_REDRIVE] = "b{q}",
        [QUEUE_OP_RAISE_FENCE] = "b{q}",
        [QUEUE_OP_RESET_FENCE] = "b{q}",
        [QUEUE_OP_MANAGE_STREAM] = "b",
        [QUEUE_OP_CONTROL] = "b{q}*",
        [QUEUE_OP_PURGE] = "b{q}",
    };
    struct reader r = reader_of(request);
    struct queue_head h;
    struct queue_settle s;
    struct reply_format form = {.text = queue_get_head(&r, &h) && forms[h.kind] != NULL ? forms[h.kind] : "*"};
    if (r.ok && h.kind == QUEUE_OP_PUBLISH) {
        form.n_requested = reader_u32(&r);
    } else if (r.ok && h.kind == QUEUE_OP_SETTLE && queue_get_settle(&r, CLUSTER_VERSION_NEWEST, &s)) {
        form.n_requested = s.n;
    }
    return form;
}

static struct reply_format topics_format(slice_t request)
{
    static const char *const forms[TOPIC_OP_MAX] = {
        [TOPIC_OP_CREATE] = "b{" ROW "b}*",
        [TOPIC_OP_ALTER] = "b{" ROW "b}*",
        [TOPIC_OP_DELETE] = "b",
        [TOPIC_OP_CONFIRM] = "b",
        [TOPIC_OP_JOIN] = "b{[=b{" ASSIGNMENT "}]}*",
        [TOPIC_OP_RENEW] = "b{[=b{" ASSIGNMENT "}]}*",
        [TOPIC_OP_LEAVE] = "b{" ASSIGNMENT "}",
        [TOPIC_OP_FORGET] = "b*",
    };
    struct reader r = reader_of(request);
    struct topic_head h;
    struct reply_format form = {.text = topic_get_head(&r, &h) && forms[h.kind] != NULL ? forms[h.kind] : "*"};
    if (r.ok && (h.kind == TOPIC_OP_JOIN || h.kind == TOPIC_OP_RENEW)) {
        form.n_requested = reader_u32(&r);
    }
    return form;
}

static struct reply_format query_format(slice_t request)
{
    static const char *const forms[QQ_MAX] = {
        [QQ_TOPIC] = "b{" ROW "}",
        [QQ_LIST] = "b{[" ROW "]}",
        [QQ_GROUPS] = "b{[" FORMAT(GROUP_ROW) "]}*",
        [QQ_MEMBERS] = "b{[" FORMAT(MEMBER_ROW) "[w]]}",
        [QQ_INFO] = INFO(""),
        [QQ_RANGE] = "b{[" MESSAGE "]}",
        [QQ_DEAD] = "b{[" FORMAT(DEAD_ROW) MESSAGE "]}",
        [QQ_SEEK] = "b{q}",
        [QQ_PENDING] = "b{[" FORMAT(PENDING_ROW) "]}",
        [QQ_FETCH] = "b{[=" MESSAGE "]}",
        [QQ_STREAM] = "b{" ROW "}*",
        [QQ_STREAMS] = "bq[" ROW "]",
        [QQ_ADOPTION] = "b*",
        [QQ_STATES] = "b{[=" FORMAT(STATE_ROW) "]}",
        [QQ_SCAN] = "b{[" FORMAT(STATE_ROW) "]qq}",
        [QQ_SLOTS] = "b{qqwwwwwwwbb}",
        [QQ_DESCRIBE] = "b{[" FORMAT(DESCRIPTION_ROW) FORMAT(STATE_ROW) FORMAT(JOB_DETAILS_ROW) MESSAGE "]}",
        [QQ_ENDED] = "b{[" FORMAT(OUTCOME_PLACE_ROW) FORMAT(STATE_ROW) "]}",
    };
    struct queue_query q;
    bool ok = queue_query_decode(request, &q);
    if (ok && q.kind == QQ_INFO && q.by_id) {
        return (struct reply_format){.text = INFO(FORMAT(READINESS_ROW))};
    }
    return (struct reply_format){.text = ok ? forms[q.kind] : "*", .n_requested = ok ? q.count : 0};
}

struct reply_format queue_reply_format_of(enum queue_request_kind kind, slice_t request)
{
    return kind == QUEUE_REQUEST_OPERATION ? operation_format(request)
           : kind == QUEUE_REQUEST_TOPICS  ? topics_format(request)
                                           : query_format(request);
}
