/* How operations on topics are laid out, and topic rows in replies and snapshots. */
#include "nodes/queue_node/machine/topics.h"
#include "nodes/queue_node/machine/reply_rows.h"

#include "utils/limits.h"

void topic_put_head(struct buf *out, const struct topic_head *h)
{
    buf_put_u8(out, (uint8_t)h->kind);
    request_id_put(out, h->req);
    buf_put_u64(out, h->low);
}

bool topic_get_head(struct reader *r, struct topic_head *h)
{
    h->kind = (enum topic_op_kind)reader_u8(r);
    h->req = request_id_read(r);
    h->low = reader_u64(r);
    return r->ok && h->kind >= TOPIC_OP_CREATE && h->kind < TOPIC_OP_MAX;
}

void topic_put_config(struct buf *out, const struct topic_config *c)
{
    uint8_t flags = (uint8_t)(c->ordered | c->stream << 1);
    CONFIG_ROW(ROW_PUT, c);
}

bool topic_get_config(struct reader *r, struct topic_config *c)
{
    uint8_t flags;
    *c = (struct topic_config){0};
    CONFIG_ROW(ROW_GET, c);
    c->ordered = flags & 1;
    c->stream = flags >> 1 & 1;
    bool sane = c->partitions >= 1 && c->partitions <= LIMIT_PARTITIONS && flags < 4 && c->visibility_ms <= LIMIT_TTL_MS &&
                c->backoff_ms <= LIMIT_TTL_MS && c->backoff_ms_max <= LIMIT_TTL_MS && (!c->stream || c->partitions == 1);
    return r->ok && sane;
}

void topic_put_create(struct buf *out, const struct topic_create *o)
{
    buf_put_bytes(out, o->name);
    buf_put_u8(out, o->maybe);
    topic_put_config(out, &o->config);
    if (o->placement != TOPIC_DEFAULT_PLACEMENT) {
        buf_put_u8(out, (uint8_t)o->placement);
    }
}

void topic_put_delete(struct buf *out, slice_t name)
{
    buf_put_bytes(out, name);
}

void topic_put_confirm(struct buf *out, const struct topic_confirm *o)
{
    buf_put_u64(out, o->topic);
    buf_put_u64(out, o->version);
    buf_put_u32(out, o->group);
    if (o->dropped_end > 0) {
        buf_put_u64(out, o->dropped_end);
    }
}

void topic_put_join(struct buf *out, uint32_t n)
{
    buf_put_u32(out, n);
}

void topic_put_join_item(struct buf *out, const struct topic_join *j)
{
    buf_put_u64(out, j->topic);
    buf_put_bytes(out, j->group);
    buf_put_bytes(out, j->consumer);
    buf_put_u64(out, j->ttl_ms);
    buf_put_u64(out, j->node);
}

bool topic_get_join(struct reader *r, struct topic_join *j)
{
    *j = (struct topic_join){.topic = reader_u64(r)};
    j->group = reader_bytes(r);
    j->consumer = reader_bytes(r);
    j->ttl_ms = reader_u64(r);
    j->node = reader_u64(r);
    return r->ok;
}

void topic_put_join_terms(struct buf *out, const struct topic_join_terms *terms)
{
    buf_put_u8(out, terms->shared);
    buf_put_u64(out, terms->subscribed_as_of);
}

void topic_put_member(struct buf *out, const struct topic_member *m)
{
    buf_put_u64(out, m->topic);
    buf_put_bytes(out, m->group);
    buf_put_bytes(out, m->consumer);
}

void topic_put_row(struct buf *out, const struct topic_row *row)
{
    TOPIC_ROW(ROW_PUT, row);
    topic_put_config(out, &row->config);
    for (uint32_t p = 0; p < row->config.partitions; p++) {
        buf_put_u32(out, row->groups[p]);
    }
}

bool topic_get_row(struct reader *r, struct topic_row *row, uint32_t *groups)
{
    TOPIC_ROW(ROW_GET, row);
    if (!topic_get_config(r, &row->config) || row->name.len == 0 || row->name.len > (row->config.stream ? LIMIT_STORED_KEY_BYTES : LIMIT_KEY_BYTES)) {
        return false;
    }
    for (uint32_t p = 0; p < row->config.partitions; p++) {
        groups[p] = reader_u32(r);
    }
    row->groups = groups;
    return r->ok;
}

bool topic_get_changed_row(struct reader *r, struct topic_row *row, uint32_t *groups, bool *changed)
{
    bool valid = topic_get_row(r, row, groups);
    *changed = reader_left(r) > 0 && reader_u8(r) == 1;
    row->first_offset = reader_left(r) > 0 ? reader_u64(r) : 0;
    return valid && r->ok;
}
