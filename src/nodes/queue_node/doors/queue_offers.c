/* Keeps the offers of Raft groups up to date (queue_offers.h).
 *
 * Replies only record what has changed. Requests are sent, and offers are freed, in offers_turn(), so no callback
 * changes a list that its caller may be walking. */
#include "nodes/queue_node/doors/queue_offers.h"

#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/alloc.h"
#include "utils/hash.h"

enum {
    /* A Raft group that leaves a claim unanswered for this long is probed. If it leaves the probe unanswered for as
     * long, consumers turn to the other Raft groups. */
    PATIENCE_MS = 250,
    RETRY_MS = 100,           /* the pause after a watch has failed */
    WATCH_AGE_MS_MAX = 30000, /* A watch of this age is replaced, in case it was lost. */
    /* One in this many claims ignores timestamps, so that a publisher's wrong clock cannot starve a partition. */
    ROUND_ROBIN_INTERVAL = 16,
};

static struct local_member *first_member(const struct offers *offers)
{
    return CONTAINER_OF(offers->members.next, struct local_member, of_offers);
}

static bool serves_member(const struct map_node *node, const void *member)
{
    const struct local_member *a = first_member(CONTAINER_OF(node, struct offers, by_group)), *b = member;
    return a->topic_id == b->topic_id && a->generation == b->generation && a->n_parts == b->n_parts &&
           slice_eq(local_member_group(a), local_member_group(b));
}

void offers_changed(struct node *n, struct offers *offers)
{
    if (list_empty(&offers->changed)) {
        list_push_back(&queue_doors(n)->offers_changed, &offers->changed);
    }
}

static struct offers *offers_new(struct node *n, const struct local_member *m)
{
    struct offers *offers = xcalloc(1, sizeof *offers + member_groups(m) * sizeof offers->groups[0]);
    offers->shared = m->shared;
    timer_init(&offers->timer);
    list_init(&offers->changed);
    list_init(&offers->members);
    list_init(&offers->surveying);
    list_init(&offers->idle);
    for (uint32_t i = 0; i < m->n_parts; i++) {
        if (i == 0 || m->parts[i].group != m->parts[i - 1].group) {
            struct offer *offer = &offers->groups[offers->n_groups++];
            *offer = (struct offer){.offers = offers, .group = m->parts[i].group};
            list_init(&offer->claims);
        }
    }
    /* Nodes that all broke ties alike would compete for the same messages, while others wait. */
    offers->first_choice = m->shared ? (uint32_t)hash_u64(n->opt.self) : 0;
    list_push_back(&queue_doors(n)->offers_all, &offers->all);
    offers_changed(n, offers);
    return offers;
}

struct offers *offers_of(struct node *n, struct local_member *m)
{
    if (m->offers != NULL || (!m->shared && member_groups(m) < 2)) {
        return m->offers;
    }
    struct map *shared = &queue_doors(n)->shared_offers;
    uint64_t hash = hash_u64(m->topic_id ^ hash_bytes(n->hash_key, local_member_group(m)));
    struct map_node *found = m->shared ? map_find(shared, hash, m, serves_member) : NULL;
    m->offers = found != NULL ? CONTAINER_OF(found, struct offers, by_group) : offers_new(n, m);
    list_push_back(&m->offers->members, &m->of_offers);
    if (m->shared && found == NULL) {
        map_insert(shared, &m->offers->by_group, hash);
    }
    return m->offers;
}

void offers_dequeue(struct node *n, struct consume *x)
{
    list_remove(&x->of_offers);
    if (x->offer != NULL) {
        x->offer->n_claims--;
        x->offer->requested -= x->o.count;
        offers_changed(n, x->offer->offers);
        x->offer = NULL;
    }
}

void offers_leave(struct node *n, struct local_member *m)
{
    list_each (it, &m->consumes) {
        struct consume *x = CONTAINER_OF(it, struct consume, of_member);
        if (x->state == CONSUME_WAITING || x->state == CONSUME_SURVEYING || x->next.is_due) {
            consume_withdraw(n, x);
            offers_dequeue(n, x);
            x->state = CONSUME_JOINING;
        }
    }
    m->idle = false;
    struct offers *offers = m->offers;
    if (offers == NULL) {
        return;
    }
    list_remove(&m->of_offers);
    m->offers = NULL;
    if (offers->shared && list_empty(&offers->members)) {
        map_remove(&queue_doors(n)->shared_offers, &offers->by_group);
    }
    offers_changed(n, offers);
}

bool offers_await_survey(struct offers *offers, struct consume *x)
{
    if (!offers->is_surveyed) {
        x->state = CONSUME_SURVEYING;
        list_push_back(&offers->surveying, &x->of_offers);
    }
    return !offers->is_surveyed;
}

/* --- Choosing a Raft group */

static uint64_t unclaimed_messages(const struct offer *offer)
{
    return offer->known.messages > offer->requested ? offer->known.messages - offer->requested : 0;
}

struct offer *offers_best(struct offers *offers, enum offer_choice choice)
{
    bool in_turn = offers->n_asked % ROUND_ROBIN_INTERVAL == 0;
    uint32_t first = offers->first_choice + (in_turn ? offers->n_asked / ROUND_ROBIN_INTERVAL : offers->n_asked);
    struct offer *best = NULL;
    for (uint32_t i = 0; i < offers->n_groups; i++) {
        struct offer *offer = &offers->groups[(first % offers->n_groups + i) % offers->n_groups];
        if (offer->known.level == 0 || (choice != OFFER_OLDEST && unclaimed_messages(offer) == 0)) {
            continue;
        }
        if (best == NULL || offer->known.level > best->known.level) {
            best = offer;
        } else if (offer->known.level == best->known.level && !in_turn) {
            bool is_better = choice == OFFER_MOST_UNCLAIMED ? unclaimed_messages(offer) > unclaimed_messages(best)
                                                            : offer->last_timestamp_ms < best->last_timestamp_ms;
            best = is_better ? offer : best;
        }
    }
    return best;
}

struct offer *offers_choose(struct offers *offers, enum offer_choice choice, bool got_nothing)
{
    struct offer *best = offers_best(offers, choice);
    struct offer *largest = best != NULL && got_nothing ? offers_best(offers, OFFER_MOST_UNCLAIMED) : NULL;
    return largest != NULL && largest->known.level == best->known.level ? largest : best;
}

void offer_asked(struct node *n, struct offer *offer)
{
    offer->offers->n_asked++;
    if (offer->asked_ms == 0) {
        offer->asked_ms = n->now_ms;
        offers_changed(n, offer->offers);
    }
}

bool offer_is_silent(const struct node *n, const struct offer *offer)
{
    return offer->is_probed && busy_waited_ms(n, offer->watch_ms) >= n->opt.request_timeout_ms;
}

struct offer *offer_find(const struct local_member *m, uint32_t group)
{
    for (uint32_t i = 0; m->offers != NULL && i < m->offers->n_groups; i++) {
        if (m->offers->groups[i].group == group) {
            return &m->offers->groups[i];
        }
    }
    return NULL;
}

void offer_delivered(const struct node *n, struct offer *offer, uint64_t timestamp_ms)
{
    offer->offers->repeats = offer->offers->last == offer;
    offer->offers->last = offer;
    offer->last_timestamp_ms = timestamp_ms;
    offer->asked_ms = offer->n_claims > 1 && offer->known.level > 0 ? n->now_ms : 0;
}

/* --- Watches */

static void watch_done(struct node *n, struct request *r, struct reply a)
{
    struct offer *offer = (struct offer *)(uintptr_t)r->arg;
    struct reader in = reader_of(a.bytes);
    struct offer_row row = {0};
    offer->is_reachable = a.kind == REPLY_RESULT && offer_row_get(&in, &row) && reader_done(&in) &&
                          row.head.code == QUEUE_DONE && row.head.count == 0 && row.offer.level <= LIMIT_PRIORITY + 1;
    offer->known = offer->is_reachable ? row.offer : (struct queue_offer){0};
    offer->watch = 0;
    offer->is_probed = false;
    offer->watch_ms = n->now_ms + (offer->is_reachable ? 0 : RETRY_MS);
    offer->asked_ms = offer->n_claims > 0 && offer->known.level > 0 ? n->now_ms : 0;
    offers_changed(n, offer->offers);
}

/* Withdraws the watch *seq unless that is 0, and ignores its reply. */
static void watch_abandon(struct node *n, uint64_t *seq)
{
    if (*seq != 0) {
        struct request *r = request_find(n, *seq);
        *seq = 0;
        r->done = request_done_ignore;
        claim_withdraw(n, r->seq);
    }
}

/* Replaces the watch, if there is one. The reply may arrive during the call. */
static void send_watch(struct node *n, struct offer *offer, bool probes)
{
    watch_abandon(n, &offer->watch);
    unsigned level = probes ? OFFER_LEVEL_UNKNOWN : offer->known.level;
    const struct consume_options options = {.count = offer->known.messages > 0 ? offer->known.messages : 1};
    uint8_t flags = (uint8_t)(CLAIM_WAITS | CLAIM_WATCHES | level << CLAIM_LEVEL_SHIFT);
    struct request *r = claim_request(n, first_member(offer->offers), &options, offer->group, flags, watch_done);
    r->arg = (uintptr_t)offer;
    offer->watch = r->seq;
    offer->watch_ms = n->now_ms;
    offer->is_probed = probes;
    request_submit(n, r);
}

static bool awaits_probe(const struct node *n, const struct offer *offer)
{
    return offer->is_probed && n->now_ms < offer->watch_ms + PATIENCE_MS;
}

/* Returns when the offer next needs attention. */
static uint64_t offer_due_ms(const struct node *n, const struct offer *offer)
{
    if (offer->watch == 0) {
        return offer->watch_ms;
    }
    if (awaits_probe(n, offer)) {
        return offer->watch_ms + PATIENCE_MS;
    }
    uint64_t old_ms = offer->watch_ms + WATCH_AGE_MS_MAX, doubted_ms = offer->asked_ms + PATIENCE_MS;
    return offer->asked_ms != 0 && !offer->is_probed && doubted_ms < old_ms ? doubted_ms : old_ms;
}

static void offer_refresh(struct node *n, struct offer *offer)
{
    if (offer->is_probed && !awaits_probe(n, offer)) {
        offer->is_reachable = false;
        offer->known = (struct queue_offer){0};
    }
    if (n->now_ms >= offer_due_ms(n, offer)) {
        send_watch(n, offer, offer->watch != 0 || !offer->is_reachable);
    }
}

/* Sends the watches that are due, and sets the timer for the next. */
static void offers_refresh(struct node *n, struct offers *offers)
{
    uint64_t due_ms = UINT64_MAX;
    bool is_surveyed = true;
    for (uint32_t i = 0; i < offers->n_groups; i++) {
        struct offer *offer = &offers->groups[i];
        offer_refresh(n, offer);
        is_surveyed &= !awaits_probe(n, offer);
        due_ms = offer_due_ms(n, offer) < due_ms ? offer_due_ms(n, offer) : due_ms;
    }
    offers->is_surveyed |= is_surveyed;
    wheel_set(&queue_doors(n)->offers_wheel, &offers->timer, due_ms);
}

static void offers_end_watches(struct node *n, struct offers *offers)
{
    for (uint32_t i = 0; i < offers->n_groups; i++) {
        watch_abandon(n, &offers->groups[i].watch);
    }
    offers->is_surveyed = true;
    wheel_cancel(&queue_doors(n)->offers_wheel, &offers->timer);
}

/* --- The node's turn */

void offers_turn(struct node *n)
{
    struct list *changed = &queue_doors(n)->offers_changed;
    while (!list_empty(changed)) {
        struct offers *offers = CONTAINER_OF(changed->next, struct offers, changed);
        list_remove(&offers->changed);
        if (list_empty(&offers->members)) {
            offers_end_watches(n, offers);
            list_remove(&offers->all);
            free(offers);
            continue;
        }
        /* A node that stops waits for its pending requests. */
        (n->stopping ? offers_end_watches : offers_refresh)(n, offers);
        while (offers->is_surveyed && !list_empty(&offers->surveying)) {
            struct consume *x = CONTAINER_OF(offers->surveying.next, struct consume, of_offers);
            x->busy++;
            consume_start(n, x);
            consume_leave(n, x);
        }
        waiting_dispatch(n, offers);
    }
}

void offers_timers(struct node *n)
{
    struct queue_doors *d = queue_doors(n);
    struct list due;
    list_init(&due);
    wheel_advance(&d->offers_wheel, n->now_ms, &due);
    while (!list_empty(&due)) {
        offers_changed(n, CONTAINER_OF(due.next, struct offers, timer.link));
        list_remove(due.next);
    }
    for (struct list *it = d->offers_all.next; n->stopping && it != &d->offers_all; it = it->next) {
        offers_changed(n, CONTAINER_OF(it, struct offers, all));
    }
}

uint64_t offers_deadline(const struct node *n)
{
    return list_empty(&queue_doors(n)->offers_changed) ? wheel_next_ms(&queue_doors(n)->offers_wheel) : n->now_ms;
}

struct watch_counts queue_count_watches(struct node *n)
{
    struct watch_counts counts = {0};
    list_each (it, &queue_doors(n)->offers_all) {
        struct offers *offers = CONTAINER_OF(it, struct offers, all);
        for (uint32_t i = 0; i < offers->n_groups; i++) {
            uint64_t seq = offers->groups[i].watch;
            counts.idle += seq != 0;
            counts.idle_parked += seq != 0 && n->n_parked > 0 && request_find(n, seq)->state == REQUEST_PARKED;
        }
        list_each (link, &offers->idle) {
            counts.awaited++;
        }
    }
    return counts;
}

void offers_fini(struct queue_doors *d)
{
    wheel_fini(&d->offers_wheel);
    list_each_safe (it, &d->offers_all) {
        free(CONTAINER_OF(it, struct offers, all));
    }
    map_fini(&d->shared_offers);
}
