/* Sends FLUSHALL and FLUSHDB to every group that has keys of the database. If a group's entry would exceed the
 * ceiling, this node deletes its keys in portions (cache_many.c). */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/replicated/commands/keys/key_arguments.h"
#include "utils/database.h"
#include "utils/errors.h"

struct flush {
    struct cache_join join; /* Only its gather is used. The number of a part is its group. */
    const struct command *cmd;
    uint8_t database;
    struct group_span groups, stream_groups;
    struct buf step;
    uint32_t recalls; /* the leaders that are recalling cached copies (home_recall.c), plus 1 during begin_flush() */
    struct buf too_large; /* the groups (u32 each) whose keys must be deleted in portions */
    /* This lists the separate stream groups (u32 each) whose streams must be deleted in portions. They come last,
     * because DEL reaches a stream only if no key has its name. */
    struct buf too_many_streams;
};

static void send_to_groups(struct node *n, struct flush *f, struct group_span groups)
{
    gather_expect(&f->join.g, groups.count);
    for (uint32_t g = groups.first; g < groups.first + groups.count; g++) {
        struct unit unit = {.flags = n->opt.cache_back ? UNIT_DECLARED_ONLY : 0, .steps = buf_slice(&f->step)};
        uint64_t cookie = cache_ask_new(n, f->join.g.conn, f->join.g.slot, true, &f->join, g);
        client_queue_add(n, f->join.g.conn, &unit,
                         &(struct unit_route){.group = g, .order = ORDER_KEYS, .frees = true, .cookie = cookie});
    }
}

/* The command is sent after the last recall, even if its client has gone by then. */
static void count_recall(struct node *n, struct flush *f)
{
    if (--f->recalls == 0) {
        send_to_groups(n, f, f->groups);
        send_to_groups(n, f, f->stream_groups);
    }
}

static void flush_take(struct node *n, struct gather *g, uint32_t group, slice_t reply)
{
    struct flush *f = (struct flush *)g;
    enum error_word word;
    if (f->recalls > 0) {
        count_recall(n, f);
    } else if (reply.ptr[0] == '-' && error_find(reply, &word) && word == ERROR_LIMIT) {
        buf_put_u32(node_group_serves(n, group, SERVICE_CACHE) ? &f->too_large : &f->too_many_streams, group);
    } else if (reply.ptr[0] == '-') {
        gather_fail(g, reply);
    }
}

static void flush_end(struct node *n, struct gather *g, struct buf *reply)
{
    struct flush *f = (struct flush *)g;
    buf_append_slice(&f->too_large, buf_slice(&f->too_many_streams));
    if (f->too_large.len == 0) {
        resp_simple(reply, "OK");
    } else {
        cache_many_clear(n, conn_find(n, g->conn),
                         &(struct cache_clear){f->cmd, g->slot, f->database, buf_slice(&f->too_large)});
        gather_leave(g);
    }
}

static void flush_fini(struct gather *g)
{
    buf_fini(&((struct flush *)g)->step);
    buf_fini(&((struct flush *)g)->too_large);
    buf_fini(&((struct flush *)g)->too_many_streams);
}

static const struct gather_kind FLUSH = {
    .size = sizeof(struct flush), .take = flush_take, .end = flush_end, .fini = flush_fini};

/* Returns true if the group may have so many cached copies that its leader should recall them first. */
static bool needs_recall(const struct node *n, uint32_t group, uint32_t database)
{
    if (n->opt.cache_back || cache_here(n)->is_bft) {
        return false;
    }
    const struct cache_sm *store = cache_machine(&n->groups[group]);
    uint64_t keys = 0;
    for (uint32_t i = 0; store != NULL && i < DATABASES; i++) {
        keys += i == database || database == DATABASES ? cache_sm_database(store, i).keys : 0;
    }
    return store == NULL || n->groups[group].applied == 0 || keys > bound_of(n->opt.bounds, BOUND_PORTION_KEYS);
}

static void begin_flush(struct call *c)
{
    struct flush *f = gather_new(c->n, &FLUSH, c);
    uint32_t database = c->cmd->traits & TRAIT_ALL_DATABASES ? DATABASES : c->conn->db;
    f->cmd = c->cmd;
    f->database = c->conn->db;
    f->recalls = 1;
    f->groups = engine_groups_of(c);
    if (c->n->layout.streams_apart) {
        f->stream_groups = database_groups(c->n, SERVICE_QUEUE, database);
    }
    step_put_command(&f->step, c->conn->db, 0, c->argv, c->argc);
    for (uint32_t g = f->groups.first; g < f->groups.first + f->groups.count; g++) {
        if (needs_recall(c->n, g, database)) {
            struct request *r = gather_ask(c->n, &f->join.g, g, g);
            buf_put_u8(&r->payload, SERVICE_CACHE);
            buf_put_u8(&r->payload, CACHE_QUERY_RECALL);
            buf_put_u32(&r->payload, database == DATABASES ? UINT32_MAX : 1u << database);
            f->recalls++;
            request_submit(c->n, r);
        }
    }
    count_recall(c->n, f);
    gather_go(c->n, &f->join.g);
}

void handle_flush(struct call *c)
{
    if (!flush_options_are_valid(c->argv, c->argc)) {
        call_error(c, "ERR", "syntax error");
    } else if (c->transaction == NULL) {
        begin_flush(c);
    } else {
        engine_handle(c);
    }
}
