/* Lists locks and sessions for `synaxis inspect`. */
#include "nodes/base_node/observability/inspection.h"

#include "communication/resp_fields.h"
#include "nodes/lock_manager/group_locks.h"

struct rows {
    struct inspection *out;
    uint32_t group;
};

static void put_lock(void *arg, const struct lock_held *h)
{
    const struct rows *r = arg;
    struct buf *row = inspection_row(r->out, "locks");
    resp_map(row, 7);
    resp_field_bulk(row, "resource", h->resource);
    resp_field_bulk(row, "owner", h->owner);
    resp_field_bulk(row, "mode", h->mode == LOCK_SHARED ? SLICE_LIT("SHARED") : SLICE_LIT("EXCLUSIVE"));
    resp_field_u64(row, "token", h->token);
    resp_field_u64(row, "session", h->session);
    resp_field_u64(row, "waiters", h->waiters);
    resp_field_u64(row, "group", r->group);
}

static void put_session(void *arg, const struct lock_session *s)
{
    const struct rows *r = arg;
    struct buf *row = inspection_row(r->out, "sessions");
    resp_map(row, 4);
    resp_field_u64(row, "session", s->id);
    resp_field_bulk(row, "name", s->name);
    resp_field_u64(row, "ttl_ms", s->ttl_ms);
    resp_field_u64(row, "locks", s->locks);
}

void locks_inspect(const struct node *n, struct inspection *out)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        if (g->hosted) {
            lock_sm_held(lock_machine(g), put_lock, &(struct rows){out, i});
        }
    }
    /* Group 0 has all sessions. The other groups have only copies of those that were used there. */
    if (n->groups[0].hosted) {
        lock_sm_sessions(lock_machine(&n->groups[0]), put_session, &(struct rows){out, 0});
    }
}
