/* See renew.h.
 *
 * The groups' states are of different moments, group 0's of the last (docs/internals/backup.md): so each service makes
 * the others agree with it, by operations that they know anyhow. Then all groups jump to one index, and everything that
 * is numbered by it is above what the old cluster gave.
 *
 * Invariant: KNOWN is written last. Without it, and the terms before it, nothing here looks like a cluster. */
#include "nodes/base_node/renew.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/rules.h"
#include "nodes/disk_job.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "storage/job.h"

#include <stdio.h>

enum { PIECE_BYTES = 1024 * 1024, PAIR_BYTES = 16 };

struct renewing {
    struct node *n;
    struct store *from, *to;
    struct effects fx;
    enum store_status st;
    struct buf *error;
};

void node_renew_options(struct node_options *o, slice_t created)
{
    size_t len = strlen(o->created);
    slice_t line = served_line(created);
    snprintf(o->created + len, sizeof o->created - len, "%.*s", (int)line.len, (const char *)line.ptr);
    for (uint32_t i = 0; i < o->n_members; i++) {
        o->members[i].serves = o->members[i].id == o->self ? served_everything() : 0;
    }
}

void node_renew_begin(struct node *n, uint64_t cluster_id, uint64_t index)
{
    n->cluster_id = cluster_id;
    n->members_version = index; /* lists that are read are older */
}

bool renew_was_there(const struct node_group *g)
{
    const struct consensus_recovered *r = &g->recover; /* what came from a backup has no term yet */
    return r->term > 0 || r->snapshot_index > 0;
}

void renew_apply(struct node *n, struct node_group *g, uint8_t id, slice_t op)
{
    const struct service *s = service_by_id(id);
    g->applied++;
    s->apply(n, g,
             &(struct applied){
                 .index = g->applied, .term = g->applied_term, .time_ms = g->applied_time, .id = id, .op = op});
    services_call(discard_results, n);
}

static void failed(struct renewing *r, enum store_status st, struct store *s)
{
    if (st != STORE_OK && r->st == STORE_OK) {
        r->st = st;
        buf_append_str(r->error, store_error(s, STORE_UPKEEP));
    }
}

static void copy_file(struct renewing *r, uint32_t group, uint64_t file, uint64_t bytes)
{
    struct buf piece = {0};
    for (uint64_t at = 0; at < bytes && r->st == STORE_OK;) {
        uint32_t n = bytes - at < PIECE_BYTES ? (uint32_t)(bytes - at) : PIECE_BYTES;
        buf_clear(&piece);
        failed(r, store_backlog_read(r->from, group, file, at, n, &piece), r->from);
        if (r->st == STORE_OK) {
            failed(r, store_backlog_write(r->to, group, file, at, buf_slice(&piece)), r->to);
        }
        at += n;
    }
    buf_fini(&piece);
}

static void write_snapshot(struct renewing *r, struct effect *e)
{
    struct store_job job;
    struct event ev;
    for (size_t at = 0; e->type == EF_SNAP_ATTACH && r->from != r->to && at < e->data.len; at += PAIR_BYTES) {
        copy_file(r, e->group, le64_get(e->data.ptr + at), le64_get(e->data.ptr + at + 8));
    }
    disk_job_of(e, &job);
    if (r->st == STORE_OK) {
        store_job_run(r->to, &job);
        failed(r, job.status, r->to);
    }
    if (r->st == STORE_OK && disk_job_event(&job, &ev) && ev.type == EV_SNAP_WRITTEN) {
        r->n->groups[ev.group].snap.slices_away--;
    }
    buf_fini(&job.data);
}

/* Messages that were in memory go to files of the old store, which are copied with the others: an answer may lead to
 * the next write. */
static void carry_out(struct renewing *r)
{
    for (uint32_t i = 0; i < r->fx.count && r->st == STORE_OK; i++) {
        struct effect *e = &r->fx.items[i];
        if (e->type == EF_SNAP_ATTACH || e->type == EF_SNAP_WRITE || e->type == EF_KNOWN) {
            write_snapshot(r, e);
        } else if (e->type == EF_BACKLOG_WRITE) {
            uint64_t file = e->index, offset = e->offset;
            uint32_t group = e->group;
            enum store_status st = store_backlog_write(r->from, group, file, offset, buf_slice(&e->data));
            struct event ev = {
                .type = EV_BACKLOG_WRITTEN, .group = group, .index = file, .offset = offset, .ok = st == STORE_OK};
            failed(r, st, r->from);
            services_file_io_done(r->n, &r->n->groups[group], &ev);
        }
    }
    effects_clear(&r->fx);
}

/* A group that nobody had a replica of begins empty, and where the others go on. */
static void host_empty(struct node *n, struct node_group *g)
{
    if (!g->hosted) {
        group_host_machines(n, g);
        g->hosted = true;
    }
    rules_reached(n, g, n->opt.rules_max, g->applied_time);
}

/* A backup of a cluster version before RULES_CLOCK does not relate its log time to Unix time, but its date does. */
static void anchor_clock(struct node_group *g, uint64_t made_ms)
{
    if (!g->clock.anchored && made_ms != 0) {
        struct group_clock c = g->clock;
        c.anchored = true;
        c.origin_ms = (int64_t)(made_ms - g->applied_time - c.downtime_ms);
        group_clock_set(g, &c);
    }
}

/* This node alone has a say in it, until the groups' leaders have taken in the others. */
static void begin_group(struct renewing *r, struct node_group *g, uint64_t index, struct buf *records)
{
    struct node *n = r->n;
    struct consensus_recovered c = {
        .term = g->recover.term + 1, .snapshot_index = index, .snapshot_term = g->recover.term + 1};
    c.config = (struct consensus_config){.count = 1, .members = {{.id = n->opt.self, .voter = true}}};
    g->recover = c;
    group_host(n, g, &c);
    snapshot_ask(n, g);
    log_put_hard_state(records, g->id, c.term, 0, index);
    while (r->st == STORE_OK && !g->snap.all_written) {
        carry_out(r);
        n->now_ms = g->snap.next_step_ms;
        snapshot_step(n, g);
    }
    carry_out(r);
    g->snap.making = false;
}

static void put_known(struct renewing *r)
{
    struct node *n = r->n;
    n->known.n_founders = n->known.replicas = 1;
    n->known.founders[0] =
        (struct known_disk){.node = n->opt.self, .disk = n->opt.node_uuid, .serves = served_everything()};
    n->known.founded = true;
    n->factor = (struct factor){n->opt.replication_factor, 1};
    known_changed(n);
    known_turn(n);
    carry_out(r);
}

enum store_status node_renew(struct node *n, struct renewal *renewal, struct store *to, struct buf *error)
{
    struct renewing r = {.n = n, .from = renewal->from, .to = to, .error = error};
    struct buf records = {0};
    n->fx = &r.fx;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        host_empty(n, &n->groups[i]);
        anchor_clock(&n->groups[i], renewal->made_ms);
    }
    for (uint32_t i = 0; i < n->opt.groups; i++) { /* group 0 first: the others go by it */
        services_call(reseed, n, &n->groups[i], renewal);
        carry_out(&r);
    }
    for (uint32_t i = 0; i < n->opt.groups && r.st == STORE_OK; i++) {
        begin_group(&r, &n->groups[i], renewal->index, &records);
    }
    if (r.st == STORE_OK) {
        r.st = store_append(to, buf_slice(&records));
        r.st = r.st == STORE_OK ? store_sync(to) : r.st;
        buf_append_str(error, r.st == STORE_OK ? "" : store_error(to, STORE_LOG));
    }
    if (r.st == STORE_OK) {
        n->opt.node_uuid = renewal->disk;
        put_known(&r);
    }
    n->fx = NULL;
    effects_fini(&r.fx);
    buf_fini(&records);
    return r.st;
}
