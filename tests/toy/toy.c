/* A minimal example service: one replicated number, the "mark", that only increases. Applying a request twice is
 * harmless here. A service whose operations are not idempotent must store its replies (state_machine/dedup.h). */
#include "nodes/base_node/reads.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/http_door.h"

#include <stdlib.h>

enum { SERVICE_TOY = 9 };
struct toy {
    uint64_t mark, at_snapshot;
};

static void *create(struct node *n, uint32_t group)
{
    (void)n, (void)group;
    return calloc(1, sizeof(struct toy));
}
static uint64_t mark(const void *toy)
{
    return ((const struct toy *)toy)->mark;
}
static void toy_snapshot_begin(void *toy, struct buf *head, struct buf *files)
{
    (void)head, (void)files;
    ((struct toy *)toy)->at_snapshot = mark(toy);
}
static bool toy_snapshot_step(void *toy, size_t bytes, struct buf *out, uint8_t *id)
{
    (void)bytes;
    *id = SERVICE_TOY;
    buf_printf(out, "%llu\n", (unsigned long long)((struct toy *)toy)->at_snapshot);
    return true;
}
static void toy_snapshot_abort(void *toy)
{
    (void)toy;
}
static bool restore_end(void *toy)
{
    (void)toy;
    return true;
}
static bool restore_piece(void *toy, uint8_t id, slice_t bytes)
{
    uint64_t *to = &((struct toy *)toy)->mark;
    for (size_t i = 0; i < bytes.len && bytes.ptr[i] != '\n'; i++) {
        *to = *to * 10 + bytes.ptr[i] - '0';
    }
    return id == SERVICE_TOY;
}
static const struct machine_ops MACHINE = {.create = create,
                                           .free = free,
                                           .digest = mark,
                                           .snapshot_bytes = mark,
                                           .snapshot_begin = toy_snapshot_begin,
                                           .snapshot_step = toy_snapshot_step,
                                           .snapshot_abort = toy_snapshot_abort,
                                           .restore_piece = restore_piece,
                                           .restore_end = restore_end};

static void put_mark(struct buf *out, const struct node_group *g)
{
    resp_u64(out, mark(g->machine[SERVICE_TOY]));
}
static void apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct toy *toy = g->machine[SERVICE_TOY];
    struct reader r = reader_of(e->op);
    struct request_id req = {.origin = reader_u64(&r), .seq = reader_u64(&r)};
    uint64_t to = reader_u64(&r);
    struct buf reply = {0};
    toy->mark = to > toy->mark ? to : toy->mark;
    put_mark(&reply, g);
    group_send_result(n, g, req, buf_slice(&reply));
    buf_fini(&reply);
}
static enum query_result query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind)
{
    (void)n, (void)rd, (void)kind;
    put_mark(reply, g);
    return QUERY_DONE;
}

static void handle_toy(struct call *c)
{
    uint64_t to = 0;
    if (c->argc > 1 && !arg_u64(c, c->argv[1], "the mark", 0, UINT64_MAX, &to)) {
        return;
    }
    struct request *r = call_request(c, 0, c->argc > 1 ? REQUEST_WRITE : REQUEST_READ, false);
    struct request_id req = request_id_of(c->n, r);
    buf_put_u8(&r->payload, SERVICE_TOY), buf_put_u64(&r->payload, req.origin), buf_put_u64(&r->payload, req.seq),
        buf_put_u64(&r->payload, to);
    call_submit(c, r);
}
static void view(struct http_answer *a, slice_t resp3)
{
    buf_append(&a->body, resp3.ptr + 1, resp3.len - 3);
}
static void metrics(struct node *n, struct buf *out)
{
    unsigned long long value = n->groups[0].hosted ? mark(n->groups[0].machine[SERVICE_TOY]) : 0;
    buf_append_str(out, "# HELP synaxis_toy_mark The highest mark.\n# TYPE synaxis_toy_mark gauge\n");
    buf_printf(out, "synaxis_toy_mark{node_id=\"%s\"} %llu\n", node_name_of(n, n->opt.self), value);
}

static const struct command ROWS[] = {{"TOY", -1, CMD_WRITE, handle_toy, "toy", "Raises the mark, and shows it.",
                                       "[mark]", "0.5.0", FEATURE_ENGINE, NO_NAMES}};
static const struct command_table COMMANDS = COMMAND_TABLE(ROWS);
static const struct route PATHS[] = {{"/toy", METHOD_GET, .command = "TOY", .view = {.put = view}}};
static const struct route_table ROUTES = ROUTE_TABLE(PATHS);
static const struct service_api API = {.commands = (const struct command_table *const[]){&COMMANDS, NULL},
                                       .routes = (const struct route_table *const[]){&ROUTES, NULL},
                                       .metrics = metrics};

extern const struct service TOY_SERVICE;
const struct service TOY_SERVICE = {
    .name = "toy", .id = SERVICE_TOY, .machine = &MACHINE, .api = &API, .apply = apply, .query = query};
