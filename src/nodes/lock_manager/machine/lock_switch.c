/* Implements lock_switch.h. */
#include "nodes/lock_manager/machine/lock_switch.h"

#include "nodes/lock_manager/machine/lock_internal.h"

#define PLACEHOLDER_SUFFIX " (unconfirmed)"

void lock_sm_refuse_waiters(struct lock_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t error,
                            struct lock_out *out)
{
    lock_apply_begin(sm, index, term, time_ms, SLICE_LIT("seal"), out);
    list_each_safe (it, &sm->waiters_all) {
        struct waiter *w = CONTAINER_OF(it, struct waiter, all);
        buf_append_slice(reply_begin(sm), error);
        reply_end(sm, w->req, IDEM_NONE, LOCK_ERROR);
        waiter_free(sm, w);
    }
    lock_apply_end(sm);
}

/* Returns for how long the holder may rely on its lock after its last renewal. */
static uint64_t reliance_ms(const struct holder *h, const struct lock_pause *pause)
{
    const struct session *s = h->session != NULL ? session_find(pause->sessions, h->session->id) : NULL;
    uint64_t ms = h->ttl_ms != 0 ? h->ttl_ms : s != NULL ? s->ttl_ms : 1;
    return h->maxhold_ms != 0 && h->maxhold_ms < ms ? h->maxhold_ms : ms;
}

/* The lock may have gone to another client since, so its holder must not be confirmed. If it has not, the holder still
 * relies on it, so it must not be granted either. */
static void replace_holder(struct lock_sm *sm, struct holder *h, const struct lock_pause *pause)
{
    const slice_t suffix = SLICE_LIT(PLACEHOLDER_SUFFIX);
    size_t room = LIMIT_OWNER_BYTES - suffix.len;
    struct buf name = {0};
    buf_append(&name, h->owner->name, h->owner->name_len < room ? h->owner->name_len : room);
    buf_append_slice(&name, suffix);
    struct lock_grant placeholder = {.resource = h->resource, .mode = h->mode, .ttl_ms = reliance_ms(h, pause)};
    holder_free(sm, h);
    placeholder.owner = owner_get(sm, buf_slice(&name), SLICE_NONE);
    lock_grant(sm, &placeholder);
    buf_fini(&name);
}

void lock_sm_delay_grants(struct lock_sm *sm, uint64_t until_ms)
{
    sm->paused_until_ms = until_ms > sm->paused_until_ms ? until_ms : sm->paused_until_ms;
}

bool lock_pause_freezes(const struct lock_sm *sm, const struct holder *h)
{
    if (sm->paused_until_ms == 0 || h == NULL) {
        return false;
    }
    const slice_t name = owner_name(h->owner), suffix = SLICE_LIT(PLACEHOLDER_SUFFIX);
    return sm->cluster_version < FEATURE_RESTORED_HOLDERS ||
           (name.len >= suffix.len && slice_eq(slice_of(name.ptr + name.len - suffix.len, suffix.len), suffix));
}

void lock_sm_pause(struct lock_sm *sm, const struct lock_pause *pause)
{
    struct lock_out out = {0};
    lock_apply_begin(sm, sm->index, sm->term, pause->from_ms, SLICE_LIT("pause"), &out);
    lock_sm_delay_grants(sm, pause->from_ms + pause->duration_ms);
    list_each (it, &sm->retained) {
        CONTAINER_OF(it, struct resource, all)->token = pause->token;
    }
    list_each_safe (it, &sm->resources_all) {
        struct snap_item *item = CONTAINER_OF(it, struct snap_item, link);
        struct resource *r = is_packed(item) ? lock_unpack(sm, CONTAINER_OF(item, struct packed, all))
                                             : CONTAINER_OF(item, struct resource, all);
        r->token = pause->token;
        for (uint32_t left = r->n_holders; left > 0; left--) {
            replace_holder(sm, CONTAINER_OF(r->holders.next, struct holder, in_resource), pause);
        }
    }
    lock_apply_end(sm);
    lock_out_fini(&out);
}

uint64_t lock_sm_paused_until_ms(const struct lock_sm *sm)
{
    return sm->paused_until_ms;
}

void lock_end_pause(struct lock_sm *sm)
{
    if (sm->paused_until_ms == 0 || sm->time_ms < sm->paused_until_ms) {
        return;
    }
    sm->paused_until_ms = 0;
    list_each (it, &sm->waiters_all) {
        const struct waiter *w = CONTAINER_OF(it, struct waiter, all);
        /* A waiter need not be first in the queue of a resource that it already holds. */
        for (uint32_t i = 0; i < (sm->cluster_version >= FEATURE_RESTORED_HOLDERS ? w->n : 1); i++) {
            regrant_mark(sm, w->places[i].resource);
        }
    }
}
