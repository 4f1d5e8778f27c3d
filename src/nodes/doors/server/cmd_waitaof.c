/* Implements WAITAOF (cmd_waitaof.h). It asks every group how many replicas have the entry that was the newest when the
 * command began, and asks again, after growing pauses, until there are enough or the time is up. */
#include "nodes/doors/server/cmd_waitaof.h"

#include "nodes/base_node/replica/durable_copies.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/gather.h"
#include "nodes/replicated/engine/script_stand_ins.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { PAUSE_MS_MAX = 500 };

struct group_copies {
    int64_t index, local, replicas;
};

struct disk_wait {
    struct gather gather;
    struct list link; /* in doors.disk_waits during a pause */
    struct waitaof_arguments wanted;
    uint64_t end_ms;    /* UINT64_MAX if there is no timeout */
    uint64_t resume_ms; /* the end of the pause; 0 while the groups are being asked */
    struct group_copies *groups;
};

static bool has_enough(const struct disk_wait *w, const struct group_copies *copies)
{
    return copies->local >= w->wanted.local && copies->replicas >= w->wanted.replicas;
}

static void ask_groups(struct node *n, struct disk_wait *w)
{
    w->resume_ms = 0;
    for (uint32_t group = 0; group < n->opt.groups; group++) {
        if (w->groups[group].index == 0 || !has_enough(w, &w->groups[group])) {
            struct request *r = gather_ask(n, &w->gather, group, group);
            buf_put_u8(&r->payload, SERVICE_ADMIN);
            buf_put_u8(&r->payload, DURABLE_COPIES_QUERY);
            buf_put_u64(&r->payload, (uint64_t)w->groups[group].index);
            request_submit(n, r);
        }
    }
}

static bool read_count(struct reader *r, int64_t *out)
{
    struct resp_value value;
    bool valid = resp_next(r, &value) && value.type == RT_INT;
    *out = valid ? value.num : 0;
    return valid;
}

static void on_result(struct node *n, struct gather *g, uint32_t group, slice_t result)
{
    struct group_copies *copies = &((struct disk_wait *)g)->groups[group];
    struct reader r = reader_of(result);
    struct resp_value head;
    (void)n;
    if (!resp_next(&r, &head) || !read_count(&r, &copies->index) || !read_count(&r, &copies->local) ||
        !read_count(&r, &copies->replicas)) {
        gather_fail(g, reply_malformed().bytes);
    }
}

static void begin_pause(struct node *n, struct disk_wait *w)
{
    uint64_t pause_ms = (n->now_ms - w->gather.began_ms) / 2 + 1;
    uint64_t resume_ms = n->now_ms + (pause_ms < PAUSE_MS_MAX ? pause_ms : PAUSE_MS_MAX);
    w->resume_ms = resume_ms < w->end_ms ? resume_ms : w->end_ms;
    gather_expect(&w->gather, 1);
    list_push_back(&n->doors->disk_waits, &w->link);
    doors_wake(n, w->resume_ms);
}

/* Runs after each round of answers, and after each pause. */
static void advance(struct node *n, struct gather *g, struct buf *reply)
{
    struct disk_wait *w = (struct disk_wait *)g;
    const struct conn *c = conn_find(n, g->conn);
    struct group_copies least = w->groups[0];
    for (const struct group_copies *copies = w->groups; copies < w->groups + n->opt.groups; copies++) {
        least.local = copies->local < least.local ? copies->local : least.local;
        least.replicas = copies->replicas < least.replicas ? copies->replicas : least.replicas;
    }
    if (w->resume_ms != 0) {
        ask_groups(n, w);
    } else if (has_enough(w, &least) || n->now_ms >= w->end_ms || n->stopping || c->closing) {
        resp_array(reply, 2);
        resp_int(reply, least.local);
        resp_int(reply, least.replicas);
    } else {
        begin_pause(n, w);
    }
}

static void free_wait(struct gather *g)
{
    struct disk_wait *w = (struct disk_wait *)g;
    list_remove(&w->link);
    free(w->groups);
}

void waitaof_timers(struct node *n)
{
    list_each_safe (it, &n->doors->disk_waits) {
        struct disk_wait *w = CONTAINER_OF(it, struct disk_wait, link);
        if (w->resume_ms > n->now_ms) {
            doors_wake(n, w->resume_ms);
        } else {
            list_remove(it);
            gather_cancel(n, &w->gather, 1);
        }
    }
}

static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why)
{
    struct disk_wait *w = owner;
    if (why == UNBLOCK_SEALED) { /* A sealed cluster still replicates. */
        conn_slot(c, slot)->blocked.reason = UNBLOCK_NONE;
    } else if (why == UNBLOCK_ERROR) {
        gather_reply(n, &w->gather, UNBLOCKED_REPLY);
    } else {
        w->end_ms = n->now_ms;
    }
}

static void handle_waitaof(struct call *c)
{
    static const struct gather_kind KIND = {
        .size = sizeof(struct disk_wait), .take = on_result, .end = advance, .fini = free_wait, .counted = true};
    if (waitaof_is_refused(c)) {
        return;
    }
    struct waitaof_arguments wanted;
    const char *error = waitaof_parse(c->argv, &wanted);
    if (error != NULL) {
        call_error(c, "ERR", "%s", error);
    } else {
        struct disk_wait *w = gather_new(c->n, &KIND, c);
        list_init(&w->link);
        w->wanted = wanted;
        w->end_ms = wanted.timeout_ms > 0 ? c->n->now_ms + (uint64_t)wanted.timeout_ms : UINT64_MAX;
        w->end_ms = c->after_commit ? c->n->now_ms : w->end_ms; /* As in Redis, a transaction never waits. */
        w->groups = xcalloc(c->n->opt.groups, sizeof *w->groups);
        if (!c->after_commit) {
            call_may_block(c, BLOCKED_WAITING);
            blocked_set_owner(c->n, c->conn, c->slot, end_wait, w);
        }
        ask_groups(c->n, w);
        gather_go(c->n, &w->gather);
    }
}

bool waitaof_is_refused(struct call *c)
{
    if (c->cmd->fn != handle_waitaof || !c->n->opt.cache_back) {
        return false;
    }
    call_error(
        c, "ERR",
        "unknown command 'WAITAOF' with CACHE_WRITE_POLICY=back, where acknowledged writes may not be in the log "
        "yet: use CACHE.FLUSH");
    return true;
}

static const struct command ROWS[] = {
    {"WAITAOF", 4, CMD_BLOCKING, handle_waitaof, "server",
     "Waits until all earlier writes are on this node's disk, if numlocal is 1, and on the disks of numreplicas other "
     "nodes. Returns both counts, even after the timeout, which is in milliseconds. If this node has no replica of a "
     "Raft group, the group's leader counts as local.",
     "numlocal numreplicas timeout", "0.7.0", FEATURE_REDIS_7_4, NO_NAMES},
};
const struct command_table cmd_waitaof_rows = COMMAND_TABLE(ROWS);
