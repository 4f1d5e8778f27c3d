/* Frees all pends of a position at once, by resetting its containers instead of removing each pend from them. The
 * pending entries of a stream normally need no visit at all. */
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/queue_node/machine/queue_retries.h"

/* Releases what a pend has outside its position. */
static void release(struct queue_sm *sm, struct pend *r)
{
    queue_snap_pend(sm, r);
    queue_snap_leave_pend(sm, r);
    wheel_cancel(&sm->wheel, &r->due.timer);
    if (r->job != NULL) {
        pend_forget_job(sm, r);
    }
    free(r->note);
    retry_forget(r);
    if (r->chain != NULL && r->chain->pends.next == &r->in_chain) {
        r->chain->next_free = sm->free_chains;
        sm->free_chains = r->chain;
    }
}

void position_clear_pends(struct queue_sm *sm, struct position *pos)
{
    if (list_empty(&pos->pends)) {
        return;
    }
    part_note_departure(sm, pos->part, CONTAINER_OF(pos->pends.next, struct pend, all)->offset,
                        CONTAINER_OF(pos->pends.prev, struct pend, all)->offset + 1);
    if (pos->part->view != NULL || pos->had_deadlines || pos->n_waiting + pos->note_bytes + pos->keys.count > 0) {
        list_each (it, &pos->pends) {
            release(sm, CONTAINER_OF(it, struct pend, all));
        }
    }
    list_each_safe (it, &pos->consumers) {
        struct consumer *c = CONTAINER_OF(it, struct consumer, all);
        if (c->n_pends > 0) {
            list_init(&c->pends);
            c->index = NULL;
            c->n_pends = 0;
            consumer_rest(sm, pos, c);
        }
    }
    pos->pends.prev->next = sm->free_pends;
    sm->free_pends = pos->pends.next;
    list_init(&pos->pends);
    list_init(&pos->ready);
    map_fini(&pos->pends_by_offset);
    map_fini(&pos->keys);
    memset(pos->available, 0, sizeof pos->available);
    position_free_retries(pos);
    pos->dead = pos->deaths = pos->index = NULL;
    if (pos->limiter != NULL) {
        limiter_vacate(sm, pos->limiter, pos->n_in_flight);
    }
    sm->stats.in_flight -= pos->n_in_flight;
    sm->stats.dead -= pos->n_dead;
    pos->n_in_flight = pos->n_available = pos->n_waiting = pos->n_dead = pos->n_delayed = pos->n_retrying = 0;
    pos->n_backing_off = pos->n_blocked_delayed = 0;
    pos->note_bytes = 0;
    position_count_bytes(sm, pos, &pos->pend_bytes, -(int64_t)pos->pend_bytes);
    part_dirty(sm, pos->part);
}
