/* Implements queue_replies.h. */
#include "nodes/replicated/commands/queues/queue_replies.h"

#include "communication/resp.h"
#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/replicated/cluster_features.h"
#include "utils/database.h"
#include "utils/limits.h"
#include "utils/number.h"

#include <string.h>

enum { JOINED_BYTES = NUMBER_DIGITS_MAX + 1 };

/* Writes the numbers with `separator` between them, and returns the length. `text` needs JOINED_BYTES for each number.
 */
static size_t join_numbers(uint8_t *text, uint8_t separator, const uint64_t *numbers, size_t count)
{
    size_t len = 0;
    for (size_t i = 0; i < count; i++) {
        len += number_digits(text + len, numbers[i]);
        text[len++] = separator;
    }
    return len - 1;
}

void put_receipt(struct buf *b, const struct receipt *r)
{
    uint8_t text[4 * JOINED_BYTES];
    resp_bulk(b, slice_of(text, join_numbers(text, '-',
                                             (uint64_t[]){r->partition, r->generation, r->offset, r->delivery}, 4)));
}

static bool receipt_number(slice_t s, size_t *at, uint64_t max, uint64_t *out)
{
    size_t from = *at;
    uint64_t v = 0;
    for (; *at < s.len && s.ptr[*at] >= '0' && s.ptr[*at] <= '9'; (*at)++) {
        uint64_t d = (uint64_t)(s.ptr[*at] - '0');
        if (v >= max / 10 && v > (max - d) / 10) {
            return false;
        }
        v = v * 10 + d;
    }
    *out = v;
    return *at > from;
}

bool get_receipt(slice_t s, struct receipt *r)
{
    size_t at = 0;
    uint64_t v[4];
    for (int i = 0; i < 4; i++) {
        if (!receipt_number(s, &at, i == 0 ? UINT32_MAX : UINT64_MAX, &v[i]) ||
            (i < 3 && (at >= s.len || s.ptr[at++] != '-'))) {
            return false;
        }
    }
    *r = (struct receipt){.partition = (uint32_t)v[0], .generation = v[1], .offset = v[2], .delivery = v[3]};
    return at == s.len;
}

void put_message_id(struct buf *b, slice_t topic, uint32_t partition, uint64_t offset)
{
    uint8_t text[LIMIT_STORED_KEY_BYTES + 1 + 2 * JOINED_BYTES];
    memcpy(text, topic.ptr, topic.len);
    text[topic.len] = ':';
    size_t len = join_numbers(text + topic.len + 1, ':', (uint64_t[]){partition, offset}, 2);
    resp_bulk(b, slice_of(text, topic.len + 1 + len));
}

void put_published(struct buf *b, slice_t topic, uint32_t partition, uint64_t offset, enum publish_reply form)
{
    if (form != PUBLISH_REPLY_ID) {
        resp_map(b, 2);
        resp_bulk_str(b, "id");
    }
    put_message_id(b, topic, partition, offset);
    if (form != PUBLISH_REPLY_ID) {
        resp_bulk_str(b, "stored");
        resp_int(b, form == PUBLISH_REPLY_STORED);
    }
}

void put_no_topic(struct buf *b, slice_t topic)
{
    resp_error(b, "NOTOPIC", "no such topic '%.*s': QUEUE.CREATE makes it, QUEUE.LIST shows those there are",
               topic.len < LIMIT_ERROR_ECHO_BYTES ? (int)topic.len : LIMIT_ERROR_ECHO_BYTES, (const char *)topic.ptr);
}

void put_publish_refusal(struct buf *b, uint32_t cluster_version, enum publish_status st, slice_t topic,
                         uint64_t newest, const struct publish_item *it)
{
    switch (st) {
    case PUBLISH_SMALL_ID:
        resp_error(b, "ERR", "The ID specified in XADD is equal or smaller than the target stream top item");
        break;
    case PUBLISH_LIMIT:
        resp_error(b, "BUSY", "the partition has too many delayed messages: nothing was done, retry later");
        break;
    case PUBLISH_FULL:
        resp_error(b, "BUSY",
                   "the nodes keep as many messages as they can prove to each other: nothing was done, consume or "
                   "delete some and retry");
        break;
    case PUBLISH_NO_MEMORY:
        if (it->dedup.len > 0 && !is_writer_id(it->dedup) && cluster_version >= FEATURE_KEPT_IDS) {
            resp_error(b, "OOM",
                       "the topics have filled QUEUE_MEMORY: nothing was published, consume or cancel messages, wait "
                       "for recent IDs to expire, or raise it");
        } else {
            buf_append_str(b, QUEUE_NO_MEMORY);
        }
        budget_name_database(b, cluster_version, topic);
        break;
    case PUBLISH_NO_DISK:
        budget_put_disk_refusal(b, database_of(topic), LEVEL_FULL);
        break;
    case PUBLISH_NO_CHUNKS:
        budget_put_disk_refusal(b, database_of(topic), LEVEL_SCARCE);
        break;
    case PUBLISH_TOO_LARGE:
        resp_error(b, "LIMIT", "the message is too large: nothing was published");
        break;
    case PUBLISH_NO_PRIORITIES:
        buf_append_str(b, QUEUE_NO_PRIORITIES);
        break;
    case PUBLISH_IS_STRING:
        buf_append_str(b, "-" IS_STRING "\r\n");
        break;
    case PUBLISH_ID_IN_USE:
        resp_error(b, "DUPLICATE",
                   "a message was published with this ID a short time ago: nothing was stored, choose a new ID");
        break;
    case PUBLISH_NO_BATCH:
    case PUBLISH_BATCH_EXISTS:
    case PUBLISH_IS_SPREAD:
    case PUBLISH_HOLDS_KEY:
    case PUBLISH_NO_GROUP:
    case PUBLISH_NO_JOBS:
        buf_append_str(b, job_refusal(st));
        break;
    case PUBLISH_OTHER_KEY:
        buf_append_str(b, QUEUE_OTHER_KEY);
        break;
    case PUBLISH_FENCED:
        resp_error(b, "FENCED", "token %llu of '%.*s' is old, %llu was seen: the lock was lost, stop",
                   (unsigned long long)it->token,
                   it->guard.len < LIMIT_ERROR_ECHO_BYTES ? (int)it->guard.len : LIMIT_ERROR_ECHO_BYTES,
                   (const char *)it->guard.ptr, (unsigned long long)newest);
        break;
    default:
        put_no_topic(b, topic);
        break;
    }
}

void put_settled(struct buf *b, uint64_t count, bool in_script)
{
    if (count > 0) {
        resp_int(b, (int64_t)count);
        return;
    }
    resp_error(b, "STALERECEIPT",
               "the delivery is over: it was acknowledged, timed out, or the message was %sgiven to another consumer; "
               "nothing was done",
               in_script ? "" : "cancelled or ");
}
