/* Implements FLUSHALL and FLUSHDB. One CLEAR entry deletes all strings of a group. FLUSHDB of database 0 uses it too,
 * in groups that hold no keys of other databases. Otherwise FLUSHDB deletes keys in portions (cache_many.c). Streams
 * are deleted by streams_clear.c. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/handlers/other_types.h"
#include "utils/database.h"

/* Each result of the gather (the fan-out to all groups) carries a number that tells its source. A CLEAR request uses
 * its group's number. Other services use this one, which is greater than any group's. */
enum { OTHER_KEYS = 1 << 20 };

struct clear {
    struct gather g;
    struct buf shared; /* the groups (u32 each) that must be cleared key by key */
    const struct command *cmd;
    uint32_t database; /* DATABASES means all of them */
};

static void clear_fini(struct gather *g)
{
    buf_fini(&((struct clear *)g)->shared);
}

/* Handles one result of the gather. A group's result has the format of an ATOMIC entry's. An integer reply in it means
 * that the group also holds keys of other databases and was not cleared. */
static void clear_on_result(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct clear *x = (struct clear *)g;
    (void)n;
    if (number == OTHER_KEYS) {
        if (result.len > 0 && result.ptr[0] == '-') {
            gather_fail(g, result);
        }
        return;
    }
    slice_t reply = cache_atomic_answer(reply_result(result)).bytes;
    if (reply.len > 0 && reply.ptr[0] == ':') {
        buf_put_u32(&x->shared, number);
    }
}

static void clear_end(struct node *n, struct gather *g, struct buf *reply)
{
    struct clear *x = (struct clear *)g;
    struct conn *c = conn_find(n, g->conn);
    if (cluster_uses_engine(n)) {
        buf_append_str(reply, UPGRADED_DURING_FLUSH_REPLY);
    } else if (x->shared.len == 0) {
        resp_simple(reply, "OK");
    } else if (c != NULL) {
        uint8_t database = x->database < DATABASES ? (uint8_t)x->database : 0;
        cache_many_clear(n, c,
                         &(struct cache_clear){
                             .cmd = x->cmd, .slot = g->slot, .database = database, .groups = buf_slice(&x->shared)});
        gather_leave(g);
    }
}

static const struct gather_kind CLEAR = {
    .size = sizeof(struct clear), .take = clear_on_result, .end = clear_end, .fini = clear_fini};

static void clear_group(struct node *n, struct clear *x, uint32_t group, bool only_database_0)
{
    struct request *r = request_new(n, group, REQUEST_WRITE, false, gather_done);
    gather_await(&x->g, r, group);
    cache_put_request_head(n, r, CACHE_ENTRY_CLEAR);
    if (only_database_0) {
        buf_put_u8(&r->payload, 0);
    }
    request_submit(n, r);
}

/* Deletes the keys of `database`, or of all databases if it is DATABASES. */
static void clear(struct call *c, uint32_t database)
{
    struct clear *x = gather_new(c->n, &CLEAR, c);
    x->cmd = c->cmd;
    x->database = database;
    if (database == 0 || database == DATABASES) {
        struct group_span groups = node_groups_of(c->n, SERVICE_CACHE);
        for (uint32_t g = groups.first; g < groups.first + groups.count; g++) {
            clear_group(c->n, x, g, database == 0 && c->n->cluster_version >= FEATURE_DATABASES);
        }
    } else {
        buf_put_u32(&x->shared, database_groups(c->n, SERVICE_CACHE, database).first);
    }
    if (has_streams_beside_strings(c->n)) {
        gather_expect(&x->g, 1);
        streams_clear(c->n, database, &x->g, OTHER_KEYS);
    }
    gather_go(c->n, &x->g);
}

static void handle_flush(struct call *c)
{
    if (c->argc == 1 || (c->argc == 2 && (slice_ieq(c->argv[1], "ASYNC") || slice_ieq(c->argv[1], "SYNC")))) {
        clear(c, strcmp(c->cmd->name, "FLUSHALL") == 0 ? DATABASES : c->conn->db);
    } else {
        call_error(c, "ERR", "syntax error");
    }
}

const struct legacy_row cmd_cache_flushdb_rows[] = {
    {"FLUSHALL", -1, CMD_WRITE | CMD_REPLY_AUDITED | CMD_ALONE | CMD_METRIC(CACHE_WRITE), handle_flush},
    {"FLUSHDB", -1, CMD_WRITE | CMD_REPLY_AUDITED | CMD_ALONE | CMD_METRIC(CACHE_WRITE), handle_flush},
    {0},
};
