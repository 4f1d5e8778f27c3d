/* Keeps this node's most recent access refusals for ACL LOG, up to LIMIT_ACL_LOG of them. As in Redis, a refusal that
 * repeats within a minute increments the count of the existing entry. */
#include "nodes/doors/auth/access_check.h"

#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

enum { MERGE_WINDOW_MS = 60 * 1000, FIELD_BYTES_MAX = 128 };

struct acl_entry {
    enum acl_reason why;
    uint64_t id, count, first_ms, last_ms; /* the times are Unix time */
    struct buf user, object, client;
};

struct acl_log {
    uint64_t next_id;
    uint32_t n;
    struct acl_entry entries[LIMIT_ACL_LOG]; /* newest first */
};

static void entry_fini(struct acl_entry *e)
{
    buf_fini(&e->user);
    buf_fini(&e->object);
    buf_fini(&e->client);
}

static slice_t truncated(slice_t s)
{
    return slice_of(s.ptr, s.len < FIELD_BYTES_MAX ? s.len : FIELD_BYTES_MAX);
}

static struct acl_log *log_of(struct doors *d)
{
    if (d->acl_log == NULL) {
        d->acl_log = xcalloc(1, sizeof *d->acl_log);
    }
    return d->acl_log;
}

/* Moves the recent entry for the same refusal to the front, or inserts a new entry there, and returns it. A full log
 * drops its oldest entry. */
static struct acl_entry *entry_for(struct acl_log *l, uint64_t now_ms, enum acl_reason why, slice_t user,
                                   slice_t object)
{
    uint32_t at = 0;
    while (at < l->n &&
           !(l->entries[at].why == why && now_ms - l->entries[at].last_ms < MERGE_WINDOW_MS &&
             slice_eq(buf_slice(&l->entries[at].user), user) && slice_eq(buf_slice(&l->entries[at].object), object))) {
        at++;
    }
    struct acl_entry e = {.why = why, .id = l->next_id, .first_ms = now_ms};
    if (at < l->n) {
        e = l->entries[at];
    } else {
        l->next_id++;
        buf_append_slice(&e.user, user);
        buf_append_slice(&e.object, object);
        if (l->n == LIMIT_ACL_LOG) {
            entry_fini(&l->entries[--at]);
        } else {
            l->n++;
        }
    }
    memmove(&l->entries[1], &l->entries[0], at * sizeof e);
    l->entries[0] = e;
    return &l->entries[0];
}

void acl_log_add(struct node *n, const struct conn *c, enum acl_reason why, slice_t user, slice_t object)
{
    static const enum server_counter counters[] = {[ACL_REASON_COMMAND] = COUNTER_DENIED_COMMAND,
                                                   [ACL_REASON_KEY] = COUNTER_DENIED_KEY,
                                                   [ACL_REASON_CHANNEL] = COUNTER_DENIED_CHANNEL,
                                                   [ACL_REASON_AUTH] = COUNTER_DENIED_AUTH,
                                                   [ACL_REASON_DATABASE] = COUNTER_DENIED_KEY};
    n->counters.total[counters[why]]++;
    struct acl_entry *e = entry_for(log_of(n->doors), n->wall_ms, why, truncated(user), truncated(object));
    e->count++;
    e->last_ms = n->wall_ms;
    buf_clear(&e->client);
    client_describe(n, c, &e->client);
}

static void put_entry(struct buf *out, const struct acl_entry *e, uint64_t now_ms)
{
    static const char *const reasons[] = {"command", "key", "channel", "auth", "database"};
    resp_map(out, 10);
    resp_bulk_str(out, "count");
    resp_u64(out, e->count);
    resp_bulk_str(out, "reason");
    resp_bulk_str(out, reasons[e->why]);
    resp_bulk_str(out, "context");
    resp_bulk_str(out, "toplevel");
    resp_bulk_str(out, "object");
    resp_bulk(out, buf_slice(&e->object));
    resp_bulk_str(out, "username");
    resp_bulk(out, buf_slice(&e->user));
    resp_bulk_str(out, "age-seconds");
    resp_double(out, (double)(now_ms - e->last_ms) / 1000);
    resp_bulk_str(out, "client-info");
    resp_bulk(out, buf_slice(&e->client));
    resp_bulk_str(out, "entry-id");
    resp_u64(out, e->id);
    resp_bulk_str(out, "timestamp-created");
    resp_u64(out, e->first_ms);
    resp_bulk_str(out, "timestamp-last-updated");
    resp_u64(out, e->last_ms);
}

void acl_log_show(struct call *c, uint64_t max_entries)
{
    const struct acl_log *l = log_of(c->n->doors);
    uint32_t n = max_entries < l->n ? (uint32_t)max_entries : l->n;
    resp_array(c->reply, n);
    for (uint32_t i = 0; i < n; i++) {
        put_entry(c->reply, &l->entries[i], c->n->wall_ms);
    }
}

void acl_log_free(struct doors *d)
{
    for (uint32_t i = 0; d->acl_log != NULL && i < d->acl_log->n; i++) {
        entry_fini(&d->acl_log->entries[i]);
    }
    free(d->acl_log);
    d->acl_log = NULL;
}
