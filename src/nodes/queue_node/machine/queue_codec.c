/* Operations of the queue service as bytes: what entries of the log and forwarded requests carry. Little-endian, in the order of the
 * structs of queue_sm.h; optional fields of the items of a batch stand behind a mask, because batches are most of what the log carries.
 *
 * A decoder takes all that is left and refuses bytes left over, unknown bits and lengths beyond limits.h; it never asserts. */
#include "nodes/queue_node/machine/plain_item.h"
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/job_options.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/version_limits.h"

enum { CLAIM_PART_BYTES = 4 + 8 };
enum item_field { I_DELAY = 1, I_KEY = 2, I_ID = 4, I_DEDUP = 8, I_MAXLEN = 16, I_FENCE = 32, I_USER = 64, I_PRIORITY = 128 };
enum claim_field { C_NO_ACK = 1, C_SHARED = 2, C_KEEPS_CONSUMER = 4 };
enum settle_field { S_KIND = 3, S_MODE_SHIFT = 2, S_BY_ID = 16, S_DELAY = 32, S_REASON = 64, S_MORE = 128 };
enum settle_more { S_DATA = 1, S_EARLY = 2, S_TYPE = 4, S_OUTCOME = 8, S_MORE_ALL = 15 };

static void put_short(struct buf *out, slice_t s)
{
    buf_put_u16(out, (uint16_t)s.len);
    buf_append_slice(out, s);
}

static slice_t get_short(struct reader *r, size_t min, size_t max)
{
    uint16_t len = reader_u16(r);
    r->ok = r->ok && len >= min && len <= max;
    return r->ok ? reader_take(r, len) : SLICE_NONE;
}

static slice_t get_name(struct reader *r)
{
    return get_short(r, 1, LIMIT_KEY_BYTES);
}

/* Returns the limit for the name of a consumer or a consumer group, in the operations that stream commands use. */
static size_t name_bytes_max(uint32_t cluster_version)
{
    return version_limits(cluster_version)->key_bytes;
}

/* n items of `width` bytes. */
static slice_t get_array(struct reader *r, uint32_t n, size_t width)
{
    return reader_take(r, (size_t)n * width);
}

void queue_put_head(struct buf *out, const struct queue_head *h)
{
    buf_put_u8(out, (uint8_t)h->kind);
    request_id_put(out, h->req);
    buf_put_u64(out, h->low);
    buf_put_u64(out, h->wall_ms);
}

bool queue_get_head(struct reader *r, struct queue_head *h)
{
    uint8_t kind = reader_u8(r);
    h->kind = (enum queue_op_kind)kind;
    h->req = request_id_read(r);
    h->low = reader_u64(r);
    h->wall_ms = reader_u64(r);
    return r->ok && kind > 0 && kind < QUEUE_OP_MAX;
}

void queue_put_open(struct buf *out, const struct queue_open *o)
{
    const struct topic_config *c = &o->config;
    buf_put_u64(out, o->topic);
    buf_put_u64(out, o->version);
    put_short(out, o->name);
    buf_put_u32(out, c->partitions);
    buf_put_u32(out, c->max_deliver);
    buf_put_u64(out, c->visibility_ms);
    buf_put_u64(out, c->retention_bytes);
    buf_put_u64(out, c->max_age_ms);
    buf_put_u32(out, c->backoff_ms);
    buf_put_u32(out, c->backoff_ms_max);
    buf_put_u8(out, c->ordered);
    buf_put_u8(out, c->stream);
    buf_put_u32(out, o->n_parts);
    buf_append_slice(out, o->parts);
    if (o->first_offset > 0) {
        buf_put_u64(out, o->first_offset);
    }
}

bool queue_get_open(struct reader *r, struct queue_open *o)
{
    struct topic_config *c = &o->config;
    o->topic = reader_u64(r);
    o->version = reader_u64(r);
    o->name = get_short(r, 1, LIMIT_STORED_KEY_BYTES);
    c->partitions = reader_u32(r);
    c->max_deliver = reader_u32(r);
    c->visibility_ms = reader_u64(r);
    c->retention_bytes = reader_u64(r);
    c->max_age_ms = reader_u64(r);
    c->backoff_ms = reader_u32(r);
    c->backoff_ms_max = reader_u32(r);
    c->ordered = reader_u8(r);
    c->stream = reader_u8(r);
    o->n_parts = reader_u32(r);
    o->parts = get_array(r, o->n_parts, 4);
    o->first_offset = reader_left(r) > 0 ? reader_u64(r) : 0;
    return reader_done(r) && c->ordered <= 1 && c->stream <= 1 && o->n_parts <= LIMIT_PARTS_PER_CLAIM;
}

void queue_put_drop(struct buf *out, uint64_t topic)
{
    buf_put_u64(out, topic);
}

void queue_put_publish(struct buf *out, uint32_t n)
{
    buf_put_u32(out, n);
}

void queue_put_item(struct buf *out, const struct publish_item *it)
{
    uint8_t m = (uint8_t)((it->delay_ms ? I_DELAY : 0) | (it->key_hash ? I_KEY : 0) | (it->id.ms || it->id.seq ? I_ID : 0) |
                          (it->dedup.len ? I_DEDUP : 0) | (it->trim_maxlen != UINT64_MAX ? I_MAXLEN : 0) | (it->guard.len ? I_FENCE : 0) |
                          (it->user ? I_USER : 0) | (it->priority ? I_PRIORITY : 0));
    uint8_t *head = buf_reserve(out, ITEM_HEAD_BYTES);
    out->len += ITEM_HEAD_BYTES;
    le64_put(head, it->topic);
    le32_put(head + 8, it->partition);
    le16_put(head + 12, (uint16_t)(it->flags | (it->job.len > 0 ? MESSAGE_JOB : 0) | m << 8));
    if (m & I_DELAY) {
        buf_put_u64(out, it->delay_ms);
    }
    if (m & I_KEY) {
        buf_put_u32(out, it->key_hash);
    }
    if (m & I_ID) {
        stream_id_write(out, it->id);
    }
    if (m & I_DEDUP) {
        put_short(out, it->dedup);
    }
    if (m & I_MAXLEN) {
        buf_put_u64(out, it->trim_maxlen);
    }
    if (m & I_FENCE) {
        buf_put_u64(out, it->token);
        put_short(out, it->guard);
    }
    if (m & I_USER) {
        buf_put_u64(out, it->user);
    }
    if (m & I_PRIORITY) {
        buf_put_u8(out, it->priority);
    }
    if (it->flags & (MESSAGE_NX | MESSAGE_NONCE)) {
        buf_put_u64(out, it->nonce);
    }
    if (it->job.len > 0) {
        put_short(out, it->job);
    }
    buf_put_bytes(out, it->body);
}

__attribute__((always_inline)) static inline void get_item_options(struct reader *r, uint8_t m, struct publish_item *it)
{
    it->delay_ms = m & I_DELAY ? reader_u64(r) : 0;
    it->key_hash = m & I_KEY ? reader_u32(r) : 0;
    it->id = m & I_ID ? stream_id_read(r) : (struct stream_id){0};
    it->dedup = m & I_DEDUP ? get_short(r, 1, LIMIT_IDEM_BYTES) : SLICE_NONE;
    it->trim_maxlen = m & I_MAXLEN ? reader_u64(r) : UINT64_MAX;
    it->token = m & I_FENCE ? reader_u64(r) : 0;
    it->guard = m & I_FENCE ? get_name(r) : SLICE_NONE;
    it->user = m & I_USER ? reader_u64(r) : 0;
    r->ok = r->ok && (!(m & I_USER) || it->user != 0);
    it->priority = m & I_PRIORITY ? reader_u8(r) : 0;
    r->ok = r->ok && (!(m & I_PRIORITY) || it->priority != 0);
}

bool queue_get_item(struct reader *restrict r, struct publish_item *restrict it)
{
    const uint8_t *head = r->p;
    if (!reader_pass(r, ITEM_HEAD_BYTES)) {
        return false;
    }
    it->topic = le64_get(head);
    it->partition = le32_get(head + 8);
    it->flags = head[12] & (uint8_t)~MESSAGE_JOB;
    /* Most messages have no options, and the constant lets the compiler drop all of their tests. */
    head[13] == 0 ? get_item_options(r, 0, it) : get_item_options(r, head[13], it);
    it->nonce = it->flags & (MESSAGE_NX | MESSAGE_NONCE) ? reader_u64(r) : 0;
    it->job = head[12] & MESSAGE_JOB ? get_short(r, 1, UINT16_MAX) : SLICE_NONE;
    it->body = reader_bytes(r);
    return r->ok && it->priority <= LIMIT_PRIORITY;
}

void queue_put_claim(struct buf *out, const struct queue_claim *c)
{
    buf_put_u64(out, c->topic);
    put_short(out, c->group);
    put_short(out, c->consumer);
    buf_put_u32(out, c->count);
    buf_put_u64(out, c->visibility_ms);
    buf_put_u32(out, c->rotate);
    buf_put_u8(out, (uint8_t)((c->no_ack ? C_NO_ACK : 0) | (c->shared ? C_SHARED : 0) | (c->keeps_consumer ? C_KEEPS_CONSUMER : 0)));
    buf_put_u32(out, c->n_parts);
    buf_append_slice(out, c->parts);
    if (c->max_bytes > 0) {
        buf_put_u32(out, c->max_bytes);
    }
}

bool queue_get_claim(struct reader *r, uint32_t cluster_version, struct queue_claim *c)
{
    c->topic = reader_u64(r);
    c->group = get_short(r, 1, name_bytes_max(cluster_version));
    c->consumer = get_short(r, 1, name_bytes_max(cluster_version));
    c->count = reader_u32(r);
    c->visibility_ms = reader_u64(r);
    c->rotate = reader_u32(r);
    uint8_t flags = reader_u8(r), known = cluster_version >= FEATURE_SHARED_GROUPS ? C_NO_ACK | C_SHARED : C_NO_ACK;
    known |= cluster_version >= FEATURE_REDIS_7_4 ? C_KEEPS_CONSUMER : 0;
    c->keeps_consumer = (flags & C_KEEPS_CONSUMER) != 0;
    c->no_ack = (flags & C_NO_ACK) != 0;
    c->shared = (flags & C_SHARED) != 0;
    c->n_parts = reader_u32(r);
    c->parts = get_array(r, c->n_parts, CLAIM_PART_BYTES);
    c->max_bytes = cluster_version >= FEATURE_LONG_COMMANDS && reader_left(r) > 0 ? reader_u32(r) : 0;
    r->ok = r->ok && c->max_bytes <= LIMIT_UNIT_BYTES;
    return reader_done(r) && (flags & ~known) == 0 && c->count > 0 && c->n_parts > 0 && c->n_parts <= LIMIT_PARTS_PER_CLAIM;
}

void queue_put_settle(struct buf *out, uint64_t topic, slice_t group, uint32_t n)
{
    buf_put_u64(out, topic);
    put_short(out, group);
    buf_put_u32(out, n);
}

bool queue_get_settle(struct reader *r, uint32_t cluster_version, struct queue_settle *s)
{
    s->topic = reader_u64(r);
    s->group = get_short(r, 1, name_bytes_max(cluster_version));
    s->n = reader_u32(r);
    s->items = reader_take(r, reader_left(r));
    return r->ok;
}

void queue_put_settle_item(struct buf *out, const struct settle_item *it)
{
    bool delay = it->delay_ms != SETTLE_DELAY_DEFAULT;
    uint8_t more = (uint8_t)((it->has_data ? S_DATA : 0) | (it->is_early ? S_EARLY : 0) | (it->type.len ? S_TYPE : 0) | (it->outcome_ms ? S_OUTCOME : 0));
    buf_put_u8(out, (uint8_t)(it->kind | it->mode << S_MODE_SHIFT | (it->by_id ? S_BY_ID : 0) | (delay ? S_DELAY : 0) |
                              (it->reason.len ? S_REASON : 0) | (more ? S_MORE : 0)));
    buf_put_u32(out, it->receipt.partition);
    if (it->by_id) {
        stream_id_write(out, it->id);
    } else {
        buf_put_u64(out, it->receipt.generation);
        buf_put_u64(out, it->receipt.offset);
        buf_put_u64(out, it->receipt.delivery);
    }
    if (delay) {
        buf_put_u64(out, it->delay_ms);
    }
    if (it->reason.len > 0) {
        put_short(out, queue_truncate_reason(it->reason, LIMIT_NACK_REASON_BYTES));
    }
    if (more != 0) {
        buf_put_u8(out, more);
    }
    if (more & S_DATA) {
        buf_put_bytes(out, it->data);
    }
    if (more & S_TYPE) {
        put_short(out, it->type);
    }
    if (more & S_OUTCOME) {
        buf_put_u64(out, it->outcome_ms);
    }
}

uint32_t queue_reason_limit(uint32_t cluster_version)
{
    return cluster_version >= FEATURE_JOBS ? LIMIT_NACK_REASON_BYTES : LIMIT_REASON_BYTES;
}

slice_t queue_truncate_reason(slice_t reason, uint32_t limit)
{
    if (reason.len > limit) {
        reason.len = limit;
        while (reason.len > limit - 3 && (reason.ptr[reason.len] & 0xc0) == 0x80) {
            reason.len--;
        }
    }
    return reason;
}

bool queue_get_settle_item(struct reader *r, uint32_t cluster_version, struct settle_item *it)
{
    uint8_t m = reader_u8(r);
    *it = (struct settle_item){.by_id = (m & S_BY_ID) != 0, .delay_ms = SETTLE_DELAY_DEFAULT};
    it->kind = (enum settle_kind)(m & S_KIND);
    it->mode = (enum nack_mode)(m >> S_MODE_SHIFT & 3);
    it->receipt.partition = reader_u32(r);
    if (it->by_id) {
        it->id = stream_id_read(r);
    } else {
        it->receipt.generation = reader_u64(r);
        it->receipt.offset = reader_u64(r);
        it->receipt.delivery = reader_u64(r);
    }
    it->delay_ms = m & S_DELAY ? reader_u64(r) : SETTLE_DELAY_DEFAULT;
    it->reason = m & S_REASON ? get_short(r, 1, queue_reason_limit(cluster_version)) : SLICE_NONE;
    if (m & S_MORE) {
        uint8_t more = reader_u8(r);
        it->has_data = (more & S_DATA) != 0;
        it->is_early = (more & S_EARLY) != 0;
        it->data = it->has_data ? reader_bytes(r) : SLICE_NONE;
        it->type = more & S_TYPE ? get_short(r, 1, LIMIT_RESULT_TYPE_BYTES) : SLICE_NONE;
        it->outcome_ms = more & S_OUTCOME ? reader_u64(r) : 0;
        r->ok = r->ok && cluster_version >= FEATURE_OUTCOMES && more <= S_MORE_ALL && it->data.len <= LIMIT_VALUE_BYTES && it->outcome_ms <= OUTCOME_MS_MAX;
    }
    return r->ok && it->kind >= SETTLE_ACK && it->mode <= NACK_FATAL;
}

void queue_put_release(struct buf *out, const struct queue_release *o)
{
    buf_put_u64(out, o->topic);
    put_short(out, o->group);
    put_short(out, o->consumer);
    buf_append_slice(out, o->kept);
}

bool queue_get_release(struct reader *r, uint32_t cluster_version, struct queue_release *o)
{
    o->topic = reader_u64(r);
    o->group = get_name(r);
    o->consumer = get_name(r);
    o->kept = reader_take(r, cluster_version >= FEATURE_DELIVERY_ENDINGS ? reader_left(r) : 0);
    struct settle_item item;
    bool ok = reader_done(r);
    for (struct reader items = reader_of(o->kept); ok && reader_left(&items) > 0;) {
        ok = queue_get_settle_item(&items, cluster_version, &item) && !item.by_id;
    }
    return ok;
}

void queue_put_group(struct buf *out, const struct queue_group *o)
{
    buf_put_u64(out, o->topic);
    buf_put_u32(out, o->partition);
    put_short(out, o->group);
    put_short(out, o->consumer);
    buf_put_u8(out, (uint8_t)o->action);
    buf_put_u8(out, (uint8_t)o->start);
    buf_put_u64(out, o->offset);
    if (o->as_of != 0) {
        buf_put_u64(out, o->as_of);
    }
}

bool queue_get_group(struct reader *r, uint32_t cluster_version, struct queue_group *o)
{
    o->topic = reader_u64(r);
    o->partition = reader_u32(r);
    o->group = get_short(r, 1, name_bytes_max(cluster_version));
    o->consumer = get_short(r, 0, name_bytes_max(cluster_version));
    uint8_t action = reader_u8(r), start = reader_u8(r);
    o->action = (enum group_action)action;
    o->start = (enum seek_to)start;
    o->offset = reader_u64(r);
    o->as_of = cluster_version >= FEATURE_SHARED_GROUPS && reader_left(r) > 0 ? reader_u64(r) : 0;
    bool start_ok = action == GROUP_CREATE ? start >= SEEK_BEGIN && start <= SEEK_OFFSET : start <= SEEK_OFFSET;
    bool named = action < GROUP_CREATE_CONSUMER || action == GROUP_SUBSCRIBE || o->consumer.len > 0;
    return reader_done(r) && action >= GROUP_CREATE && action <= GROUP_SUBSCRIBE && start_ok && named && (action != GROUP_SUBSCRIBE || cluster_version >= FEATURE_ENGINE);
}

void queue_put_seek(struct buf *out, const struct queue_seek *o)
{
    buf_put_u64(out, o->topic);
    buf_put_u32(out, o->partition);
    put_short(out, o->group);
    buf_put_u8(out, (uint8_t)o->to);
    buf_put_u64(out, o->offset);
    if (o->to == SEEK_ID) {
        stream_id_write(out, o->id);
    }
    if (o->sets_read) {
        buf_put_u64(out, o->entries_read);
    }
}

bool queue_get_seek(struct reader *r, uint32_t cluster_version, struct queue_seek *o)
{
    o->topic = reader_u64(r);
    o->partition = reader_u32(r);
    o->group = get_short(r, 1, name_bytes_max(cluster_version));
    uint8_t to = reader_u8(r);
    o->to = (enum seek_to)to;
    o->offset = reader_u64(r);
    o->id = to == SEEK_ID ? stream_id_read(r) : (struct stream_id){0};
    o->sets_read = to == SEEK_ID && cluster_version >= FEATURE_REDIS_7_4 && reader_left(r) > 0;
    o->entries_read = o->sets_read ? reader_u64(r) : 0;
    return reader_done(r) && to >= SEEK_BEGIN && to <= (cluster_version >= FEATURE_ENGINE ? SEEK_ID : SEEK_OFFSET);
}

void queue_put_redrive(struct buf *out, const struct queue_redrive *o)
{
    buf_put_u64(out, o->topic);
    put_short(out, o->group);
    buf_put_u32(out, o->count);
}

bool queue_get_redrive(struct reader *r, struct queue_redrive *o)
{
    o->topic = reader_u64(r);
    o->group = get_name(r);
    o->count = reader_u32(r);
    return reader_done(r);
}

void queue_put_trim(struct buf *out, const struct queue_trim *o)
{
    buf_put_u64(out, o->topic);
    buf_put_u32(out, o->partition);
    buf_put_u64(out, o->start);
}

bool queue_get_trim(struct reader *r, struct queue_trim *o)
{
    o->topic = reader_u64(r);
    o->partition = reader_u32(r);
    o->start = reader_u64(r);
    return reader_done(r);
}

void queue_put_erase(struct buf *out, const struct queue_erase *o)
{
    buf_put_u64(out, o->topic);
    buf_put_u32(out, o->partition);
    buf_put_u32(out, o->n);
    buf_append_slice(out, o->offsets);
    if (o->trims) {
        buf_put_u8(out, 1);
    }
}

bool queue_get_erase(struct reader *r, uint32_t cluster_version, struct queue_erase *o)
{
    o->topic = reader_u64(r);
    o->partition = reader_u32(r);
    o->n = reader_u32(r);
    o->offsets = get_array(r, o->n, 8);
    o->trims = cluster_version >= FEATURE_REDIS_7_4 && reader_left(r) > 0;
    return (!o->trims || reader_u8(r) == 1) && reader_done(r);
}

void queue_put_set_id(struct buf *out, const struct queue_set_id *o)
{
    buf_put_u64(out, o->topic);
    buf_put_u32(out, o->partition);
    stream_id_write(out, o->id);
    buf_put_u64(out, o->added);
    if (o->may_lower) {
        stream_id_write(out, o->max_deleted);
    }
}

bool queue_get_set_id(struct reader *r, struct queue_set_id *o)
{
    o->topic = reader_u64(r);
    o->partition = reader_u32(r);
    o->id = stream_id_read(r);
    o->added = reader_u64(r);
    o->may_lower = reader_left(r) > 0;
    o->max_deleted = o->may_lower ? stream_id_read(r) : (struct stream_id){0};
    return reader_done(r);
}

void queue_put_take(struct buf *out, const struct queue_take *o)
{
    buf_put_u64(out, o->topic);
    buf_put_u32(out, o->partition);
    put_short(out, o->group);
    put_short(out, o->consumer);
    buf_put_u64(out, o->min_idle_ms);
    buf_put_u64(out, o->idle_ms);
    buf_put_u32(out, o->retries);
    buf_put_u8(out, (uint8_t)((o->just_id ? 1 : 0) | (o->force ? 2 : 0)));
    buf_put_u64(out, o->from);
    buf_put_u32(out, o->count);
    buf_put_u32(out, o->n);
    buf_append_slice(out, o->offsets);
}

bool queue_get_take(struct reader *r, uint32_t cluster_version, struct queue_take *o)
{
    o->topic = reader_u64(r);
    o->partition = reader_u32(r);
    o->group = get_short(r, 1, name_bytes_max(cluster_version));
    o->consumer = get_short(r, 1, name_bytes_max(cluster_version));
    o->min_idle_ms = reader_u64(r);
    o->idle_ms = reader_u64(r);
    o->retries = reader_u32(r);
    uint8_t m = reader_u8(r);
    o->just_id = (m & 1) != 0;
    o->force = (m & 2) != 0;
    o->from = reader_u64(r);
    o->count = reader_u32(r);
    o->n = reader_u32(r);
    o->offsets = get_array(r, o->n, 8);
    return reader_done(r) && m <= 3;
}

void queue_put_again(struct buf *out, const struct queue_again *o)
{
    buf_put_u64(out, o->topic);
    buf_put_u32(out, o->partition);
    put_short(out, o->group);
    put_short(out, o->consumer);
    buf_put_u32(out, o->n);
    buf_append_slice(out, o->offsets);
}

bool queue_get_again(struct reader *r, uint32_t cluster_version, struct queue_again *o)
{
    o->topic = reader_u64(r);
    o->partition = reader_u32(r);
    o->group = get_short(r, 1, name_bytes_max(cluster_version));
    o->consumer = get_short(r, 1, name_bytes_max(cluster_version));
    o->n = reader_u32(r);
    o->offsets = get_array(r, o->n, 8);
    return reader_done(r);
}

void queue_put_reset_fence(struct buf *out, const struct queue_reset_fence *o)
{
    buf_put_u64(out, o->topic);
    put_short(out, o->resource);
    buf_put_u64(out, o->token);
}

bool queue_get_reset_fence(struct reader *r, struct queue_reset_fence *o)
{
    o->topic = reader_u64(r);
    o->resource = get_name(r);
    o->token = reader_u64(r);
    return reader_done(r);
}

/* Every replica encodes every delivery, so this reserves the space once instead of using ROW_PUT. */
#define STORE(type, member) STORE_##type(member);
#define STORE_u8(member) *p++ = (uint8_t)(member)
#define STORE_u16(member) le16_put(p, (uint16_t)(member)), p += sizeof(uint16_t)
#define STORE_u32(member) le32_put(p, member), p += sizeof(uint32_t)
#define STORE_u64(member) le64_put(p, member), p += sizeof(uint64_t)

void queue_put_delivery(struct buf *out, const struct delivery *d)
{
    uint8_t *start = buf_reserve(out, sizeof *d), *p = start;
    DELIVERY_ROW(STORE, d);
    out->len += (size_t)(p - start);
}

bool queue_get_delivery(struct reader *r, struct delivery *d)
{
    DELIVERY_ROW(ROW_GET, d);
    return r->ok;
}
