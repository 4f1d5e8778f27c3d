/* Implements CLUSTER.BACKUP MARK, LOG, HOLD, REPORT and RETIRE (cmd_archive.h). Any member accepts them. */
#include "nodes/doors/server/cmd_archive.h"

#include "communication/archive_codec.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/recovery/archive_source.h"
#include "nodes/base_node/recovery/switch_state.h"
#include "nodes/doors/door.h"
#include "nodes/doors/gather.h"

#include <stdlib.h>

/* A mark reads the groups in the order of a backup, so that a restore can reconcile them in the same way. */
enum mark_stage { OTHER_GROUPS, FIRST_GROUPS, GROUP_ZERO, MARK_STAGES };

/* MARK PARTIAL waits this long for each group other than group 0. */
enum { PARTIAL_TIMEOUT_MS = 1000 };

struct mark_gather {
    struct gather gather;
    enum mark_stage next_stage;
    bool may_be_partial;
    struct archive_mark mark;
};

static enum mark_stage stage_of(const struct service_layout *layout, uint32_t group)
{
    for (uint32_t i = 1; i < layout->n_classes; i++) {
        if (layout->classes[i].groups.first == group) {
            return FIRST_GROUPS;
        }
    }
    return group == 0 ? GROUP_ZERO : OTHER_GROUPS;
}

static void take_group_mark(struct node *n, struct gather *g, uint32_t group, slice_t result)
{
    struct archive_mark *all = &((struct mark_gather *)g)->mark, one;
    struct reader r = reader_of(result);
    struct resp_value v;
    if (!resp_next(&r, &v) || v.type != RT_BULK || !archive_get_mark(v.str, &one) || one.cluster_id != n->cluster_id) {
        gather_fail(g, SLICE_LIT("-LOADING a group's leader has not joined the cluster yet: retry\r\n"));
        return;
    }
    all->index[group] = one.index[0];
    all->digest[group] = one.digest[0];
    all->cluster_version = one.cluster_version > all->cluster_version ? one.cluster_version : all->cluster_version;
    if (group == 0) {
        all->wall_ms = one.wall_ms;
        all->switch_id = one.switch_id;
        all->switch_standby = one.switch_standby;
        all->switch_state = one.switch_state;
    }
    /* A sealed cluster has no further writes, and a standby takes its marks for the final state. */
    if (all->is_partial && (all->switch_state == SWITCH_SEALED || all->switch_state == SWITCH_COMMITTED)) {
        gather_fail(g, SLICE_LIT("-LOADING a group of the sealed cluster has no leader: retry\r\n"));
    }
}

static void skip_group(struct node *n, struct gather *g, uint32_t group, slice_t error)
{
    struct mark_gather *m = (struct mark_gather *)g;
    (void)n;
    m->mark.is_partial = m->mark.is_behind[group] = true;
    if (!m->may_be_partial || group == 0) {
        gather_fail(g, error);
    }
}

static void continue_mark(struct node *n, struct gather *g, struct buf *reply)
{
    struct mark_gather *m = (struct mark_gather *)g;
    if (m->next_stage == MARK_STAGES) {
        struct buf record = {0};
        archive_put_mark(&record, &m->mark);
        resp_bulk(reply, buf_slice(&record));
        buf_fini(&record);
        return;
    }
    for (uint32_t asked = g->asked; asked == g->asked; m->next_stage++) {
        for (uint32_t group = 0; group < n->opt.groups; group++) {
            if (stage_of(&n->layout, group) == m->next_stage) {
                struct request *r = gather_ask(n, g, group, group);
                buf_put_u8(&r->payload, SERVICE_ADMIN);
                buf_put_u8(&r->payload, BACKUP_MARK);
                uint64_t seq = r->seq;
                request_submit(n, r);
                if (m->may_be_partial && group != 0 && request_find(n, seq) != NULL) {
                    request_set_timeout(n, r, PARTIAL_TIMEOUT_MS);
                }
            }
        }
    }
}

static void handle_mark(struct call *c)
{
    static const struct gather_kind KIND = {
        .size = sizeof(struct mark_gather), .take = take_group_mark, .refused = skip_group, .end = continue_mark};
    struct mark_gather *m = gather_new(c->n, &KIND, c);
    m->may_be_partial = c->argc == 3;
    m->mark.cluster_id = c->n->cluster_id;
    m->mark.groups = c->n->opt.groups;
    gather_go(c->n, &m->gather);
}

/* Entries are requested from this node, then from the leader, and then from each peer, because a leader that has
 * caught up from a snapshot lacks the entries before it. */
enum { ASK_SELF, ASK_LEADER, ASK_PEERS };

struct log_gather {
    struct gather gather;
    uint32_t group, attempt;
    uint64_t first, last;
};

static void take_entries(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    (void)number;
    if (result.len > 0 && result.ptr[0] == '$') {
        gather_reply(n, g, result);
    }
}

static void continue_log(struct node *n, struct gather *g, struct buf *reply)
{
    struct log_gather *l = (struct log_gather *)g;
    uint32_t attempt = l->attempt++;
    if (attempt >= ASK_PEERS + n->n_peers) {
        resp_null(reply);
        return;
    }
    node_id_t source = attempt == ASK_SELF ? n->opt.self : 0;
    struct request *r = gather_ask(n, g, l->group, attempt);
    buf_put_u8(&r->payload, SERVICE_ADMIN);
    buf_put_u8(&r->payload, BACKUP_LOG);
    buf_put_u32(&r->payload, attempt > ASK_LEADER ? n->peers[attempt - ASK_PEERS].member.id : source);
    buf_put_u64(&r->payload, l->first);
    buf_put_u64(&r->payload, l->last);
    request_submit(n, r);
}

static void handle_log(struct call *c)
{
    static const struct gather_kind KIND = {
        .size = sizeof(struct log_gather), .take = take_entries, .end = continue_log};
    uint64_t cluster, group, first, last;
    if (!arg_u64(c, c->argv[2], "the cluster", 0, UINT64_MAX, &cluster) ||
        !arg_u64(c, c->argv[3], "the group", 0, c->n->opt.groups - 1, &group) ||
        !arg_u64(c, c->argv[4], "the first index", 1, INT64_MAX, &first) ||
        !arg_u64(c, c->argv[5], "the last index", first, INT64_MAX, &last)) {
        return;
    }
    if (cluster != c->n->cluster_id) {
        call_error(c, "ERR", "this node belongs to another cluster than the archive: check the nodes' addresses");
        return;
    }
    struct log_gather *l = gather_new(c->n, &KIND, c);
    l->group = (uint32_t)group;
    l->first = first;
    l->last = last;
    gather_go(c->n, &l->gather);
}

static void handle_hold(struct call *c)
{
    uint64_t id, restorable_ms, gap_ms;
    if (!arg_u64(c, c->argv[2], "the archive", 0, UINT64_MAX, &id) ||
        !arg_u64(c, c->argv[3], "the mark's time", 0, INT64_MAX, &restorable_ms) ||
        !arg_u64(c, c->argv[4], "the gap's time", 0, INT64_MAX, &gap_ms)) {
        return;
    }
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_ARCHIVE_HOLD);
    buf_put_u64(&op, id);
    buf_put_u64(&op, restorable_ms);
    buf_put_u64(&op, gap_ms);
    buf_append_slice(&op, c->argv[5]);
    struct reader arguments = reader_of(slice_of(op.ptr + 2, op.len - 2));
    enum archive_hold_result result = archive_on_hold(c->n, &arguments, true);
    if (result == ARCHIVE_HELD) {
        for (uint32_t i = 0; i < c->n->n_peers; i++) {
            admin_notify(c->n, &c->n->peers[i], 0, buf_slice(&op));
        }
        resp_simple(c->reply, "OK");
    } else if (result == ARCHIVE_HOLDS_FULL) {
        call_error(c, "FULL",
                   "the log is held for %d other archives, so this one may get gaps: stop one of them, whose hold then "
                   "ends after %d minutes",
                   ARCHIVE_HOLDS_MAX, ARCHIVE_HOLD_MS / 60000);
    } else {
        call_error(c, "ERR", "the mark is malformed or belongs to another cluster: check the nodes' addresses");
    }
    buf_fini(&op);
}

/* The reply is the free space that this node needs: for new snapshots, and for the store's reserve beside them. */
static void handle_report(struct call *c)
{
    uint64_t id;
    if (arg_u64(c, c->argv[4], "the archive", 0, UINT64_MAX, &id)) {
        archive_registry_on_report(c->n, id, c->argv[2], c->argv[3]);
        resp_u64(c->reply, 2 * (c->n->disk.state + c->n->disk.grown));
    }
}

static void handle_retire(struct call *c)
{
    char id[17] = "";
    if (c->argv[2].len == sizeof id - 1) {
        memcpy(id, c->argv[2].ptr, sizeof id - 1);
    }
    if (strspn(id, "0123456789abcdef") == sizeof id - 1 && archive_registry_retire(c->n, strtoull(id, NULL, 16))) {
        resp_simple(c->reply, "OK");
    } else {
        call_error(c, "ERR", "no archive has this ID: synaxis status lists them");
    }
}

bool archive_handle_subcommand(struct call *c)
{
    bool is_partial = c->argc == 3 && slice_ieq(c->argv[2], "PARTIAL");
    void (*handle)(struct call *) = slice_ieq(c->argv[1], "MARK") && c->argc == 2U + is_partial ? handle_mark
                                    : slice_ieq(c->argv[1], "LOG") && c->argc == 6              ? handle_log
                                    : slice_ieq(c->argv[1], "HOLD") && c->argc == 6             ? handle_hold
                                    : slice_ieq(c->argv[1], "REPORT") && c->argc == 5           ? handle_report
                                    : slice_ieq(c->argv[1], "RETIRE") && c->argc == 3           ? handle_retire
                                                                                                : NULL;
    if (handle == NULL) {
        return false;
    }
    if (consensus_is_bft(c->n->opt.protocol)) {
        call_error(c, "ERR",
                   "a continuous archive needs Raft, because under PBFT one node's entries cannot be trusted: take "
                   "regular backups with synaxis backup --verify");
    } else if (c->n->cluster_id == 0) {
        call_error(c, "LOADING", "this node has not joined its cluster yet: retry");
    } else {
        handle(c);
    }
    return true;
}
