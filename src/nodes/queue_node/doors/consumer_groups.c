/* Implements consumer_groups.h. Each name in multi.found_groups has a length prefix, and is followed by a byte that is
 * 0 if the name is excluded. */
#include "nodes/queue_node/doors/consumer_groups.h"

#include "communication/resp_fields.h"
#include "nodes/queue_node/doors/cmd_queue_control.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/array.h"
#include "utils/slice_order.h"

#include <stdlib.h>

void group_search_all(struct multi *m)
{
    struct queue_query q = {.kind = QQ_INFO, .topic = m->topic_id};
    m->searches_groups = true;
    for (uint32_t g = 0; g < m->n->opt.groups; g++) {
        if (multi_has_group(m, g)) {
            request_submit(m->n, multi_query(m, g, PART_OF_GROUP_SEARCH + g, &q));
        }
    }
}

void group_search_require(struct multi *m, slice_t group)
{
    buf_append_slice(&m->required_group, group);
    group_search_all(m);
}

void group_search_take(struct multi *m, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct partition_row partition;
    struct group_info group;
    for (uint32_t parts = reply_head_get(&r).count; parts > 0 && partition_row_get(&r, &partition); parts--) {
        for (uint32_t groups = reader_u32(&r); groups > 0 && position_row_get(&r, &group); groups--) {
            buf_put_bytes(&m->found_groups, group.name);
            buf_put_u8(&m->found_groups, 1);
        }
    }
}

bool group_search_has_failed(const struct multi *m)
{
    bool has_failed = m->required_group.len > 0 && m->found_groups.len > 0;
    for (struct reader r = reader_of(buf_slice(&m->found_groups)); has_failed && reader_left(&r) > 0; reader_u8(&r)) {
        has_failed = !slice_eq(reader_bytes(&r), buf_slice(&m->required_group));
    }
    return has_failed;
}

void group_search_exclude(struct multi *m, slice_t group)
{
    buf_put_bytes(&m->found_groups, group);
    buf_put_u8(&m->found_groups, 0);
}

/* Orders by name. Among equal names, an excluded one comes first. */
static int compare_names(const void *left, const void *right)
{
    const slice_t *a = left, *b = right;
    int order = slice_compare(*a, *b);
    return order != 0 ? order : a->ptr[a->len] - b->ptr[b->len];
}

void group_search_put_others(struct multi *m)
{
    slice_t *names = NULL;
    uint32_t count = 0, cap = 0;
    for (struct reader r = reader_of(buf_slice(&m->found_groups)); reader_left(&r) > 0; reader_u8(&r)) {
        *array_push(names, count, cap) = reader_bytes(&r);
    }
    if (count > 1) {
        qsort(names, count, sizeof *names, compare_names);
    }
    for (uint32_t i = 0; i < count; i++) {
        if (names[i].ptr[names[i].len] != 0 && (i == 0 || !slice_eq(names[i], names[i - 1]))) {
            resp_map(&m->out, 5);
            resp_field_bulk(&m->out, "group", names[i]);
            resp_field_u64(&m->out, "generation", 0);
            resp_field_u64(&m->out, "members", 0);
            resp_field_u64(&m->out, "rebalances", 0);
            /* The first member of a topic's consumer group chooses its mode. */
            resp_field_str(&m->out, "mode", m->topic->config.stream ? "shared" : "none");
            m->rows++;
        }
    }
    free(names);
}
