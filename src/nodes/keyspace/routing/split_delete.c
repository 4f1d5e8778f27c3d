/* Runs DEL and UNLINK of several keys where streams are apart from the other keys (split_keys.h).
 *
 * One unit deletes the names in their key group, with a step for each, so that its result says which were absent. Each
 * stream group then deletes its share of those in one unit. The command is therefore atomic within every group. */
#include "nodes/keyspace/routing/split_keys.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/replicated/reply_helpers.h"
#include "nodes/keyspace/routing/route_internal.h"
#include "utils/alloc.h"

#include <stdlib.h>

struct split_delete {
    struct gather g;
    struct buf steps; /* those of the key group, until it has answered */
    int64_t deleted;
};

static void group_answered(struct node *n, void *arg, struct reply result)
{
    struct split_delete *d = arg;
    if (result.kind == REPLY_RESULT) {
        gather_answer(n, &d->g, 0, result.bytes);
        return;
    }
    if (d->steps.len > 0) {
        gather_fail(&d->g, result.bytes);
    } else if (d->g.error.len == 0) {
        partial_error_put(&d->g.error, result.bytes);
    }
    gather_cancel(n, &d->g, 1);
}

static void submit(struct node *n, struct split_delete *d, uint32_t group, slice_t steps)
{
    gather_expect(&d->g, 1);
    client_queue_add(
        n, d->g.conn, &(struct unit){.flags = UNIT_TRANSACTION, .steps = steps},
        &(struct unit_route){.group = group, .order = ORDER_STREAMS, .frees = true, .done = group_answered, .arg = d});
}

static void delete_streams(struct node *n, struct split_delete *d, slice_t key_replies)
{
    struct buf *by_group = xcalloc(n->opt.groups, sizeof *by_group);
    struct reader steps = reader_of(buf_slice(&d->steps)), replies = reader_of(key_replies);
    struct step step;
    while (step_next(&steps, &step)) {
        if (slice_eq(reader_bytes(&replies), SLICE_LIT(":0\r\n"))) {
            step_put_command(&by_group[node_stream_group(n, step.few[1])], step.db, 0, step.few, step.argc);
        }
    }
    buf_clear(&d->steps);
    for (uint32_t group = 0; group < n->opt.groups; group++) {
        if (by_group[group].len > 0) {
            submit(n, d, group, buf_slice(&by_group[group]));
        }
        buf_fini(&by_group[group]);
    }
    free(by_group);
}

static void take_replies(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct split_delete *d = (struct split_delete *)g;
    (void)number;
    for (struct reader replies = reader_of(result); replies.ok && reader_left(&replies) > 0;) {
        slice_t reply = reader_bytes(&replies);
        if (slice_eq(reply, SLICE_LIT(":1\r\n"))) {
            d->deleted++;
        } else if (!slice_eq(reply, SLICE_LIT(":0\r\n"))) {
            gather_fail(g, reply.len > 0 && reply.ptr[0] == '-' ? reply : reply_malformed().bytes);
        }
    }
    if (d->steps.len > 0) {
        delete_streams(n, d, result);
    }
}

static void put_count(struct node *n, struct gather *g, struct buf *reply)
{
    (void)n;
    resp_int(reply, ((struct split_delete *)g)->deleted);
}

static void delete_fini(struct gather *g)
{
    buf_fini(&((struct split_delete *)g)->steps);
}

static const struct gather_kind SPLIT_DELETE = {
    .size = sizeof(struct split_delete), .take = take_replies, .end = put_count, .fini = delete_fini, .counted = true};

void split_delete(struct call *c, uint32_t key_group)
{
    if (!call_alone(c)) {
        return;
    }
    struct split_delete *d = gather_new(c->n, &SPLIT_DELETE, c);
    for (uint32_t i = 1; i < c->argc; i++) {
        step_put_command(&d->steps, c->conn->db, 0, (slice_t[]){c->argv[0], c->argv[i]}, 2);
    }
    cache_here(c->n)->writes++;
    submit(c->n, d, key_group, buf_slice(&d->steps));
    gather_hold(c->n, &d->g, c->conn->id, d->steps.len);
    gather_go(c->n, &d->g);
}
