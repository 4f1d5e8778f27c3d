/* Keeps and exchanges the records of archives (archive_registry.h). They bypass the log, because an archiver's reports
 * would otherwise be writes that it has to archive. */
#include "nodes/base_node/recovery/archive_registry.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

#include <inttypes.h>
#include <stdio.h>

enum { BROADCAST_INTERVAL_MS = 5000, STORE_INTERVAL_MS = 60000, SILENT_MS = 10000, BEHIND_MS = 60000 };

static bool is_retired(const struct known_archive *a)
{
    return strcmp(a->condition, "retired") == 0;
}

/* Replaces the bytes that would confuse a terminal or a parser of INFO. */
static void copy_text(char *to, size_t size, slice_t text)
{
    memset(to, 0, size);
    for (size_t i = 0; i < text.len && i + 1 < size; i++) {
        uint8_t c = text.ptr[i];
        to[i] = (char)(c < ' ' || c > '~' || c == ',' || c == '=' ? '?' : c);
    }
}

static struct known_archive *find(struct node *n, uint64_t id)
{
    for (uint32_t i = 0; i < n->archive_registry.count; i++) {
        if (n->archive_registry.archives[i].id == id) {
            return &n->archive_registry.archives[i];
        }
    }
    return NULL;
}

/* Returns NULL if the registry is full of better records. Retired archives give way first, and then the oldest. */
static struct known_archive *make_room(struct archive_registry *all, struct known_archive *newcomer)
{
    struct known_archive *least = newcomer;
    if (all->count < ARCHIVE_REGISTRY_MAX) {
        return &all->archives[all->count++];
    }
    for (struct known_archive *a = all->archives; a < all->archives + all->count; a++) {
        least = (is_retired(a) != is_retired(least) ? is_retired(a) : a->version < least->version) ? a : least;
    }
    return least != newcomer ? least : NULL;
}

static void adopt(struct node *n, struct known_archive next)
{
    struct known_archive *old = find(n, next.id), *a = old != NULL ? old : make_room(&n->archive_registry, &next);
    if (a == NULL || (old != NULL && old->version >= next.version)) {
        return;
    }
    if (old == NULL || strcmp(a->condition, next.condition) != 0 ||
        a->restorable_ms / STORE_INTERVAL_MS != next.restorable_ms / STORE_INTERVAL_MS) {
        cluster_meta_mark_dirty(n);
    }
    next.heard_ms = old != NULL ? old->heard_ms : 0;
    *a = next;
    for (struct archive_hold *h = n->archives.slots; h < n->archives.slots + ARCHIVE_HOLDS_MAX; h++) {
        h->until_ms = h->archive_id == a->id && is_retired(a) ? 0 : h->until_ms;
    }
}

/* Returns a copy of an archive's record with the next version, and schedules a broadcast. */
static struct known_archive revise(struct node *n, uint64_t id)
{
    const struct known_archive *old = find(n, id);
    struct known_archive next = {.id = id, .condition = "ok"};
    next = old != NULL && !is_retired(old) ? *old : next;
    next.version = old != NULL && old->version >= n->wall_ms ? old->version + 1 : n->wall_ms;
    n->archive_registry.next_broadcast_ms = 0;
    return next;
}

void archive_registry_on_hold(struct node *n, uint64_t id, uint64_t restorable_ms, uint64_t gap_ms, bool is_first)
{
    if (is_first) {
        struct known_archive next = revise(n, id);
        next.restorable_ms = restorable_ms < n->wall_ms ? restorable_ms : n->wall_ms;
        next.gap_ms = gap_ms != 0 ? gap_ms : next.gap_ms;
        adopt(n, next);
        archive_registry_duty(n); /* The record must reach the peers before the forwarded hold does. */
    }
    struct known_archive *a = find(n, id);
    if (a != NULL) {
        a->heard_ms = n->now_ms;
    }
}

void archive_registry_on_report(struct node *n, uint64_t id, slice_t condition, slice_t location)
{
    struct known_archive next = revise(n, id);
    copy_text(next.condition, sizeof next.condition, condition);
    copy_text(next.location, sizeof next.location, location);
    adopt(n, next);
}

bool archive_registry_retire(struct node *n, uint64_t id)
{
    if (find(n, id) == NULL) {
        return false;
    }
    archive_registry_on_report(n, id, SLICE_LIT("retired"), SLICE_NONE);
    archive_registry_duty(n);
    return true;
}

void archive_registry_encode(const struct node *n, struct buf *out)
{
    for (uint32_t i = 0; i < n->archive_registry.count; i++) {
        const struct known_archive *a = &n->archive_registry.archives[i];
        buf_put_u64(out, a->id);
        buf_put_u64(out, a->version);
        buf_put_u64(out, a->restorable_ms);
        buf_put_u64(out, a->gap_ms);
        buf_put_bytes(out, slice_str(a->condition));
        buf_put_bytes(out, slice_str(a->location));
    }
}

void archive_registry_merge(struct node *n, struct reader *r)
{
    while (r->ok && reader_left(r) > 0) {
        struct known_archive a = {.id = reader_u64(r)};
        a.version = reader_u64(r);
        a.restorable_ms = reader_u64(r);
        a.gap_ms = reader_u64(r);
        copy_text(a.condition, sizeof a.condition, reader_bytes(r));
        copy_text(a.location, sizeof a.location, reader_bytes(r));
        if (r->ok && !consensus_is_bft(n->opt.protocol) && !n->opt.is_gateway) {
            adopt(n, a);
        }
    }
}

void archive_registry_duty(struct node *n)
{
    if (n->archive_registry.count == 0 || n->now_ms < n->archive_registry.next_broadcast_ms) {
        return;
    }
    n->archive_registry.next_broadcast_ms = n->now_ms + BROADCAST_INTERVAL_MS;
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_ARCHIVES);
    archive_registry_encode(n, &op);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        admin_notify(n, &n->peers[i], 0, buf_slice(&op));
    }
    buf_fini(&op);
}

/* Sets an archive's state, and returns true if new writes are becoming restorable. */
static bool judge(const struct node *n, const struct known_archive *a, const char **state)
{
    *state = a->heard_ms == 0 || n->now_ms > a->heard_ms + SILENT_MS ? "silent"
             : strcmp(a->condition, "no_space") == 0                 ? "no_space"
             : strcmp(a->condition, "partial") == 0                  ? "partial"
             : a->restorable_ms == 0                                 ? "no_base"
             : n->wall_ms > a->restorable_ms + BEHIND_MS             ? "behind"
                                                                     : a->condition;
    return *state == a->condition;
}

void archive_registry_fill_metrics(struct node *n)
{
    uint32_t retired = 0;
    metrics_forget_named(&n->metrics, METRIC_ARCHIVE_RESTORABLE);
    metrics_forget_named(&n->metrics, METRIC_ARCHIVE_STATE);
    for (uint32_t i = 0; i < n->archive_registry.count; i++) {
        const struct known_archive *a = &n->archive_registry.archives[i];
        const char *state;
        char id[17];
        if (is_retired(a)) {
            retired++;
            continue;
        }
        judge(n, a, &state);
        snprintf(id, sizeof id, "%016" PRIx64, a->id);
        metrics_set_named(&n->metrics, METRIC_ARCHIVE_RESTORABLE, slice_str(id), SLICE_NONE, a->restorable_ms / 1000);
        metrics_set_named(&n->metrics, METRIC_ARCHIVE_STATE, slice_str(id), slice_str(state), 1);
    }
    metrics_set(&n->metrics, METRIC_ARCHIVES_RETIRED, retired);
}

void archive_registry_info(const struct node *n, struct buf *out)
{
    uint32_t shown = 0, healthy = 0;
    for (uint32_t i = 0; i < n->archive_registry.count; i++) {
        const struct known_archive *a = &n->archive_registry.archives[i];
        const char *state;
        if (!is_retired(a)) {
            healthy += judge(n, a, &state);
            buf_printf(out,
                       "archive%u:id=%016" PRIx64 ",state=%s,restorable_ms=%" PRIu64 ",lag_ms=%" PRIu64
                       ",gap_ms=%" PRIu64 ",location=%s\r\n",
                       shown++, a->id, state, a->restorable_ms,
                       n->wall_ms > a->restorable_ms ? n->wall_ms - a->restorable_ms : 0, a->gap_ms, a->location);
        }
    }
    if (!n->opt.is_gateway) {
        buf_printf(out, "archives:%u\r\narchives_healthy:%u\r\n", shown, healthy);
    }
}
