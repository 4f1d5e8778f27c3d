/* See queue_model.h. Slow and plain on purpose; shares nothing with the state machine but its header. */
#include "queue_model.h"

#include "test_cluster_version.h"
#include "utils/assert.h"

enum { MODEL_LOOKAHEAD = 64 };

/* Somebody of this key is out, or stands before it. */
static bool key_busy(const struct model_part *p, const struct model_group *g, uint64_t offset)
{
    for (uint64_t i = 0; i < g->next && p->key[offset] != 0; i++) {
        enum model_state s = g->copy[i].state;
        if (i != offset && p->key[i] == p->key[offset] && (s == M_IN_FLIGHT || s == M_AVAILABLE || s == M_WAITING)) {
            return true;
        }
    }
    return false;
}

static void ready(struct model *m, struct model_copy *c, uint64_t at_ms)
{
    c->at_ms = at_ms;
    c->state = at_ms > m->now ? M_WAITING : M_AVAILABLE;
    c->turn = ++m->turns;
    c->barrier = m->parts[((char *)c - (char *)m->parts) / (ptrdiff_t)sizeof *m->parts].end;
}

/* A key has become free: the first that waits for it is next. */
static void unblock(struct model *m, struct model_part *p, struct model_group *g)
{
    for (uint64_t i = 0; i < g->next; i++) {
        if (g->copy[i].state == M_BLOCKED && !key_busy(p, g, i)) {
            ready(m, &g->copy[i], g->copy[i].delivery == 0 ? p->not_before[i] : g->copy[i].at_ms);
        }
    }
}

/* Gives the turn of a message's key to its earliest unfinished message, unless one is in flight. */
static void prefer_earliest(struct model *m, struct model_part *p, struct model_group *g, const struct model_copy *of)
{
    bool has_earlier = false;
    for (uint64_t i = 0; i < g->next && test_cluster_version() >= FEATURE_REDRIVE_ORDER; i++) {
        struct model_copy *c = &g->copy[i];
        if (p->key[i] != p->key[of - g->copy]) {
            continue;
        }
        if (has_earlier && (c->state == M_AVAILABLE || c->state == M_WAITING)) {
            c->state = M_BLOCKED;
            unblock(m, p, g);
        }
        has_earlier |= c->state == M_BLOCKED;
    }
}

static void fail(struct model *m, struct model_part *p, struct model_group *g, struct model_copy *c, uint64_t delay)
{
    if (m->config.max_deliver > 0 && c->deliveries >= m->config.max_deliver) {
        c->state = M_DEAD;
        unblock(m, p, g);
        return;
    }
    if (delay == SETTLE_DELAY_DEFAULT) {
        delay = m->config.backoff_ms;
        for (uint32_t i = 1; i < c->deliveries; i++) {
            delay = delay * 2 < m->config.backoff_ms_max ? delay * 2 : m->config.backoff_ms_max;
        }
        delay = delay < m->config.backoff_ms_max ? delay : m->config.backoff_ms_max;
    }
    c->is_retry = test_cluster_version() >= FEATURE_RETRY_ORDER;
    ready(m, c, delay > 0 ? m->now + delay : 0);
    prefer_earliest(m, p, g, c);
}

/* Returns the message whose deadline or delay has passed first, or NULL. */
static struct model_copy *first_due(const struct model *m, struct model_group *g)
{
    struct model_copy *first = NULL;
    for (struct model_copy *c = g->copy; c < g->copy + g->next; c++) {
        bool is_due = (c->state == M_WAITING || c->state == M_IN_FLIGHT) && c->at_ms <= m->now;
        first = is_due && (first == NULL || c->at_ms < first->at_ms) ? c : first;
    }
    return first;
}

void model_time(struct model *m, uint64_t now)
{
    m->now = now;
    for (int k = 0; k < MODEL_PARTS; k++) {
        struct model_part *p = &m->parts[k];
        for (uint64_t i = 0; i < p->end; i++) {
            p->end_when_due[i] = p->end_when_due[i] == 0 && p->not_before[i] <= now ? p->end : p->end_when_due[i];
        }
        for (int n = 0; n < MODEL_GROUPS; n++) {
            struct model_group *g = &m->parts[k].groups[n];
            for (struct model_copy *c; (c = first_due(m, g)) != NULL;) {
                if (c->state == M_WAITING) {
                    ready(m, c, c->at_ms);
                } else {
                    c->ending = ENDING_TIMEOUT;
                    c->timed_out = c->delivery;
                    fail(m, &m->parts[k], g, c, SETTLE_DELAY_DEFAULT);
                }
            }
        }
    }
}

void model_publish(struct model *m, uint32_t part, uint32_t key, uint64_t delay)
{
    struct model_part *p = &m->parts[part];
    syn_assert(p->end < MODEL_MESSAGES);
    p->key[p->end] = m->config.ordered ? key : 0;
    p->not_before[p->end] = delay ? m->now + delay : 0;
    p->is_kept[p->end] = delay > 0 && m->config.retention_bytes > 0 && test_cluster_version() >= FEATURE_QUEUE_CONTROL;
    p->end++;
}

static void deliver(struct model *m, struct model_group *g, uint64_t offset, uint32_t part, int consumer, struct delivery *d)
{
    struct model_copy *c = &g->copy[offset];
    c->state = M_IN_FLIGHT;
    c->is_retry = false;
    c->deliveries++;
    c->generation = g->generation;
    c->at_ms = m->now + m->config.visibility_ms;
    c->consumer = consumer;
    *d = (struct delivery){{part, g->generation, offset, 0}, c->deliveries, {0, 0}, ENDING_UNKNOWN, false};
    d->previous = c->deliveries > 1 && test_cluster_version() >= FEATURE_DELIVERY_ENDINGS ? c->ending : ENDING_UNKNOWN;
}

static void set_aside(struct model *m, struct model_part *p, struct model_group *g, uint64_t offset)
{
    g->copy[offset].state = M_BLOCKED;
    if (!key_busy(p, g, offset)) {
        ready(m, &g->copy[offset], p->not_before[offset]);
    }
}

static void expire(struct model *m, struct model_part *p, uint64_t offset)
{
    bool has_group = false, is_lost = false;
    for (struct model_group *g = p->groups; g < p->groups + MODEL_GROUPS; g++) {
        has_group |= g->made;
        if (offset < g->next && g->copy[offset].state != M_DONE && g->copy[offset].delivery == 0) {
            g->copy[offset].state = M_DONE;
            unblock(m, p, g);
            is_lost = true;
        }
    }
    p->is_kept[offset] = false;
    p->expired += (is_lost || !has_group) && (offset < p->floor || model_consumed(p, offset));
}

void model_retain(struct model *m, uint32_t part, uint64_t most, uint64_t floor)
{
    struct model_part *p = &m->parts[part];
    for (uint64_t i = 0; i < p->end; i++) {
        if (p->is_kept[i] && p->end_when_due[i] != 0 && p->end - p->end_when_due[i] > most) {
            expire(m, p, i);
        }
    }
    for (; p->floor < floor; p->floor++) {
        if (!p->is_kept[p->floor] && test_cluster_version() >= FEATURE_STORED_MESSAGES) {
            expire(m, p, p->floor); /* It may be waiting for its key. */
        }
        p->expired += !p->is_kept[p->floor] && !model_consumed(p, p->floor);
        for (struct model_group *g = p->groups; g < p->groups + MODEL_GROUPS; g++) {
            if (g->made && g->next == p->floor) {
                g->copy[g->next++].state = M_DONE;
                if (p->is_kept[p->floor]) {
                    set_aside(m, p, g, p->floor);
                }
            }
        }
    }
}

/* It begins at the partition's start: with what others still have. */
static void group_make(struct model *m, struct model_part *p, struct model_group *g)
{
    g->made = true;
    g->owner = -1;
    g->next = p->floor;
    for (uint64_t i = 0; i < p->floor; i++) {
        g->copy[i].state = M_DONE;
        if (p->is_kept[i]) {
            set_aside(m, p, g, i);
        }
    }
    for (uint64_t i = 0; i < p->floor && (m->config.retention_bytes == 0 || test_cluster_version() >= FEATURE_STORED_MESSAGES); i++) {
        for (int n = 0; n < MODEL_GROUPS; n++) {
            const struct model_copy *c = &p->groups[n].copy[i];
            if (p->groups[n].made && &p->groups[n] != g && c->state != M_DONE && c->state != M_BACKLOG) {
                if (key_busy(p, g, i)) {
                    g->copy[i].state = M_BLOCKED;
                } else {
                    ready(m, &g->copy[i], c->delivery == 0 ? p->not_before[i] : 0);
                }
            }
        }
    }
}

/* Returns the offset of the retry that has been due for the longest, or UINT64_MAX. */
static uint64_t first_retry(const struct model_group *g)
{
    uint64_t retry = UINT64_MAX;
    for (uint64_t i = 0; i < g->next; i++) {
        const struct model_copy *c = &g->copy[i];
        retry = c->state == M_AVAILABLE && c->is_retry && (retry == UINT64_MAX || c->turn < g->copy[retry].turn) ? i : retry;
    }
    return retry;
}

/* Returns the offset of the first available message below `barrier` that is not a retry, or else `retry`. */
static uint64_t next_available(const struct model_group *g, uint64_t barrier, uint64_t retry)
{
    for (uint64_t i = 0; i < g->next && i < barrier; i++) {
        if (g->copy[i].state == M_AVAILABLE && !g->copy[i].is_retry) {
            return i;
        }
    }
    return retry;
}

int model_claim(struct model *m, uint32_t part, int group, int consumer, uint64_t generation, uint32_t count, struct delivery *got)
{
    struct model_part *p = &m->parts[part];
    struct model_group *g = &p->groups[group];
    int n = 0;
    if (!g->made) {
        group_make(m, p, g);
    }
    if (generation < g->generation || (generation == g->generation && g->owner >= 0 && g->owner != consumer)) {
        return -1;
    }
    g->generation = generation;
    g->owner = consumer;
    for (int blocked = 0; n < (int)count;) {
        uint64_t retry = first_retry(g);
        bool takes_turns = retry != UINT64_MAX && m->config.ordered;
        uint64_t barrier = retry == UINT64_MAX ? p->end : blocked < MODEL_LOOKAHEAD ? g->copy[retry].barrier : 0;
        uint64_t i = next_available(g, barrier, retry);
        int before = n;
        if (g->next < barrier && (i == UINT64_MAX || g->copy[i].is_retry)) {
            struct model_copy *c = &g->copy[g->next];
            if (key_busy(p, g, g->next)) {
                c->state = M_BLOCKED;
                blocked += takes_turns;
            } else if (p->not_before[g->next] > m->now) {
                ready(m, c, p->not_before[g->next]);
            } else {
                deliver(m, g, g->next, part, consumer, &got[n++]);
            }
            g->next++;
        } else if (i == UINT64_MAX) {
            break;
        } else {
            uint32_t deliveries = g->copy[i].deliveries;
            bool goes_alone = test_cluster_version() >= FEATURE_QUEUE_CONTROL && deliveries > 0 && deliveries + 1 == m->config.max_deliver;
            if (!goes_alone || n == 0) {
                deliver(m, g, i, part, consumer, &got[n++]);
            }
            count = goes_alone ? 0 : count;
        }
        if (takes_turns && n > before) {
            g->copy[retry].barrier = 0;
            blocked = 0;
        }
    }
    return n;
}

bool model_settle(struct model *m, uint32_t part, int group, const struct settle_item *it)
{
    struct model_part *p = &m->parts[part];
    struct model_group *g = &p->groups[group];
    struct model_copy *c = &g->copy[it->receipt.offset];
    bool moved = c->generation != g->generation && test_cluster_version() < FEATURE_RECEIPTS;
    bool is_late = it->kind == SETTLE_ACK && c->timed_out == c->delivery && c->state != M_DONE && test_cluster_version() >= FEATURE_LATE_ACKS;
    if ((c->state != M_IN_FLIGHT && !is_late) || it->receipt.delivery != c->delivery || it->receipt.generation != c->generation || moved) {
        return false;
    }
    if (it->kind == SETTLE_ACK) {
        c->state = M_DONE;
        unblock(m, p, g);
    } else if (it->kind == SETTLE_EXTEND) {
        c->at_ms = m->now + it->delay_ms;
    } else if (it->mode == NACK_FATAL) {
        c->state = M_DEAD;
        unblock(m, p, g);
    } else if (it->mode == NACK_SILENT) {
        c->deliveries--;
        c->is_retry = it->delay_ms != SETTLE_DELAY_DEFAULT && test_cluster_version() >= FEATURE_RETRY_ORDER;
        ready(m, c, it->delay_ms == SETTLE_DELAY_DEFAULT ? 0 : m->now + it->delay_ms);
        prefer_earliest(m, p, g, c);
    } else {
        c->ending = ENDING_FAILED;
        fail(m, p, g, c, it->delay_ms);
    }
    return true;
}

void model_release(struct model *m, int group, int consumer)
{
    for (int k = 0; k < MODEL_PARTS; k++) {
        struct model_group *g = &m->parts[k].groups[group];
        for (uint64_t i = 0; i < g->next; i++) {
            if (g->copy[i].state == M_IN_FLIGHT && g->copy[i].consumer == consumer && !g->copy[i].is_kept) {
                g->copy[i].deliveries--;
                ready(m, &g->copy[i], 0);
                prefer_earliest(m, &m->parts[k], g, &g->copy[i]);
            }
            g->copy[i].is_kept = false;
        }
        g->owner = g->owner == consumer ? -1 : g->owner;
    }
}

uint32_t model_redrive(struct model *m, int group, uint32_t count)
{
    uint32_t n = 0;
    for (int k = 0; k < MODEL_PARTS; k++) {
        struct model_group *g = &m->parts[k].groups[group];
        for (uint64_t i = 0; i < g->next && n < count; i++) {
            if (g->copy[i].state == M_DEAD) {
                g->copy[i].deliveries = 0;
                g->copy[i].at_ms = 0;
                g->copy[i].state = M_BLOCKED;
                if (!key_busy(&m->parts[k], g, i)) {
                    ready(m, &g->copy[i], 0);
                }
                prefer_earliest(m, &m->parts[k], g, &g->copy[i]);
                n++;
            }
        }
    }
    return n;
}

void model_floor(struct model *m, uint32_t part)
{
    struct model_part *p = &m->parts[part];
    uint64_t low = UINT64_MAX;
    for (int n = 0; n < MODEL_GROUPS; n++) {
        if (p->groups[n].made) {
            low = p->groups[n].next < low ? p->groups[n].next : low;
        }
    }
    if (m->config.retention_bytes == 0 && low != UINT64_MAX && low > p->floor) {
        p->floor = low;
    }
}

bool model_there(const struct model *m, uint32_t part, uint64_t offset)
{
    const struct model_part *p = &m->parts[part];
    bool held = (offset >= p->floor && offset < p->end) || p->is_kept[offset];
    for (int n = 0; n < MODEL_GROUPS; n++) {
        enum model_state s = p->groups[n].copy[offset].state;
        held = held || (p->groups[n].made && s != M_DONE && s != M_BACKLOG);
    }
    return held;
}

bool model_consumed(const struct model_part *p, uint64_t offset)
{
    bool all = true, any = false;
    for (int n = 0; n < MODEL_GROUPS; n++) {
        any = any || p->groups[n].made;
        all = all && (!p->groups[n].made || offset < p->groups[n].next);
    }
    return any && all;
}

uint64_t model_start(const struct model *m, uint32_t part)
{
    uint64_t start = 0;
    while (start < m->parts[part].floor && !model_there(m, part, start)) {
        start++;
    }
    return start;
}

uint32_t model_count(const struct model_part *p, int group, enum model_state state)
{
    uint32_t n = 0;
    for (uint64_t i = 0; i < p->groups[group].next; i++) {
        n += p->groups[group].copy[i].state == state;
    }
    return n;
}
