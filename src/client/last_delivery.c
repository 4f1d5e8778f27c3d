/* Runs the last delivery of a message alone if the one before it may have crashed a process (worker.h).
 *
 * A crash also uses up a delivery of the messages that the process merely holds. Those that cannot run yet are
 * therefore handed back, and only one last delivery waits here. */
#include "client/worker.h"

#include "utils/hash.h"

#include <poll.h>

enum {
    WAIT_MS_MAX = 30000,
    PAUSE_MS = 60000,      /* how long a running last delivery keeps all other messages out */
    EXCLUSIVE_MS = 600000, /* how long it keeps other last deliveries out */
    HAND_BACK_MS = 1000,
    /* With a higher limit, two deliveries count as last, since a crash can strike one that is only held. */
    MARGIN_ABOVE = 3,
};

/* Returns the note about the consumer's message. A new one replaces the oldest. Requires the mutex. */
static struct message_note *find_note(struct consumer *c)
{
    struct worker *w = c->worker;
    uint64_t id_hash = hash_bytes(0, slice_str(c->message.id));
    for (size_t i = 0; i < NOTES_MAX; i++) {
        if (w->notes[i].id_hash == id_hash) {
            return &w->notes[i];
        }
    }
    struct message_note *note = &w->notes[w->notes_added++ % NOTES_MAX];
    *note = (struct message_note){.id_hash = id_hash};
    return note;
}

/* Returns true if a last delivery is waiting, or has run for less than `ms`. Requires the mutex. */
static bool has_last(const struct worker *w, uint64_t ms)
{
    return w->last != NULL && !w->last->abandoned && (w->last_began_ms == 0 || now_ms() < w->last_began_ms + ms);
}

/* Returns true if another consumer has reached at least this activity. Requires the mutex. */
static bool has_neighbour(const struct consumer *c, enum consumer_activity activity)
{
    for (const struct consumer *other = c->worker->consumers; other < c->worker->consumers + c->worker->count;
         other++) {
        if (other != c && other->activity >= activity && !other->abandoned) {
            return true;
        }
    }
    return false;
}

bool worker_update_pause(struct worker *w)
{
    pthread_mutex_lock(&w->mutex);
    bool paused = worker_is_stopping(w) || has_last(w, PAUSE_MS);
    __atomic_store_n(&w->paused, paused, __ATOMIC_RELAXED);
    pthread_mutex_unlock(&w->mutex);
    return paused;
}

bool last_delivery_admit(struct consumer *c, const char *previous)
{
    struct worker *w = c->worker;
    pthread_mutex_lock(&w->mutex);
    uint64_t deadline_ms =
        now_ms() + (c->delivery.visibility_ms < WAIT_MS_MAX ? c->delivery.visibility_ms : WAIT_MS_MAX);
    bool may_have_crashed = previous != NULL && (strcmp(previous, "timeout") == 0 || strcmp(previous, "unknown") == 0);
    struct message_note *note = may_have_crashed && w->topic_max_deliveries > 0 ? find_note(c) : NULL;
    uint64_t last_from = w->topic_max_deliveries - (w->topic_max_deliveries > MARGIN_ABOVE);
    bool suspect = note != NULL, last = suspect && c->message.deliveries >= last_from;
    bool admitted = !has_last(w, last ? EXCLUSIVE_MS : PAUSE_MS);
    if (admitted && last && has_neighbour(c, CONSUMER_SUSPECT)) {
        note->deferred_until_ms = note->deferred_until_ms != 0 ? note->deferred_until_ms : deadline_ms;
        admitted = now_ms() >= note->deferred_until_ms;
    }
    c->activity = admitted && suspect ? CONSUMER_SUSPECT : CONSUMER_BUSY;
    c->retry_ms = !admitted && !has_last(w, PAUSE_MS) ? HAND_BACK_MS : 0;
    if (admitted && last) {
        w->last = c;
        w->last_began_ms = 0;
        while (has_neighbour(c, CONSUMER_BUSY) && now_ms() < deadline_ms && !worker_is_stopping(w)) {
            pthread_mutex_unlock(&w->mutex);
            poll(NULL, 0, WORKER_TICK_MS);
            pthread_mutex_lock(&w->mutex);
        }
        w->last_began_ms = now_ms();
        admitted = !worker_is_stopping(w) && !c->delivery.stale;
    }
    pthread_mutex_unlock(&w->mutex);
    return admitted;
}

bool last_delivery_note_failure(struct consumer *c)
{
    pthread_mutex_lock(&c->worker->mutex);
    struct message_note *note = find_note(c);
    bool is_first = !note->failed;
    note->failed = true;
    pthread_mutex_unlock(&c->worker->mutex);
    return is_first;
}
