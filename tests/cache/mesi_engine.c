/* Calls the home in the same order as src/nodes/cache_node/command_writes.c, and records which cases the scenarios
 * reach. A change to that order must be repeated here. */
#include "mesi_engine.h"

#include "nodes/cache_node/coherence/home_internal.h"

#include <stdio.h>
#include <string.h>

enum write_case {
    CASE_UNREAD,
    CASE_SHARERS,
    CASE_OWNER,
    CASE_LATE_COPY,
    CASE_DECLARED_DELAY,
    CASE_LINE_DELAY,
    CASE_EXPIRY_DELAY,
    CASE_READ_SERVED,
    CASE_REPLY_HELD,
    CASES
};

static const char *const CASE_NAMES[CASES] = {
    [CASE_UNREAD] = "home_declared finds no directory entry",
    [CASE_SHARERS] = "home_declared invalidates shared copies",
    [CASE_OWNER] = "home_declared invalidates the copy of an owner",
    [CASE_LATE_COPY] = "home_applied invalidates a copy that was granted after home_declared",
    [CASE_DECLARED_DELAY] = "home_declared delays reads",
    [CASE_LINE_DELAY] = "home_delay_reads delays reads",
    [CASE_EXPIRY_DELAY] = "a read waits for an expiry",
    [CASE_READ_SERVED] = "home_entry_applied serves a delayed read",
    [CASE_REPLY_HELD] = "a reply waits for an earlier entry to settle",
};

/* This is outside the arena, so it survives when the explorer returns to an earlier state. */
static bool reached[CASES];

static slice_t key_name(uint8_t key)
{
    return slice_of(&"01"[key], 1);
}

static bool uses_line(const struct world_write *write, const struct world_part *part)
{
    return write->kind == WRITE_BATCH && !part->bypasses_line;
}

static bool declares_keys(const struct world_write *write)
{
    return write->kind == WRITE_BATCH || write->kind == WRITE_JOINT;
}

/* Returns the index of the entry for which reads of the key are delayed, or UINT64_MAX if there is none. */
static uint64_t awaited_index(struct home *h, uint8_t key)
{
    const struct home_key *k = home_key_find(h, key_name(key));
    return k != NULL && k->reserved != NULL ? k->reserved->index : UINT64_MAX;
}

static uint32_t count_keys_with_readers(const struct world *w, struct home *h)
{
    uint32_t n = 0;
    for (uint8_t key = 0; key < w->o.keys; key++) {
        const struct home_key *k = home_key_find(h, key_name(key));
        n += k != NULL && !list_empty(&k->asking);
    }
    return n;
}

/* --- At the writer's node */

/* This is the rule of uses_line() in keyspace/routing/route_command.c. */
bool engine_bypasses_line(const struct world *w, uint8_t node, uint8_t key)
{
    const struct cacher *c = w->cachers[node];
    return !w->o.back && !cacher_has_copy(c, cacher_place(c, 0, key_name(key)), key_name(key));
}

void engine_write_declared(struct world *w, uint8_t node, uint8_t key)
{
    uint8_t cookie = op_new(w, node, key, true);
    struct world_write alone = {.kind = WRITE_BATCH, .node = node}, *write = w->in_turn ? &w->turn : &alone;
    write->parts[write->n++] =
        (struct world_part){.key = key, .value = w->ops[cookie].value, .cookie = cookie, .bypasses_line = true};
    if (!w->in_turn) {
        bag_add_write(w, MSG_REQUEST, node, write);
    }
}

void engine_write_mixed(struct world *w, uint8_t node, bool line_first)
{
    w->turn = (struct world_write){.kind = WRITE_BATCH, .node = node};
    w->in_turn = true;
    (line_first ? world_write : engine_write_declared)(w, node, 0);
    (line_first ? engine_write_declared : world_write)(w, node, 0);
    w->in_turn = false;
    bag_add_write(w, MSG_REQUEST, node, &w->turn);
}

/* This is the rule of mark_shared_lines() in replicated/engine/execute_batch.c. */
bool engine_shares_key(const struct world_write *write, const struct world_part *part)
{
    for (uint32_t p = 0; p < write->n; p++) {
        if (write->parts[p].bypasses_line && write->parts[p].key == part->key) {
            return true;
        }
    }
    return false;
}

/* --- At the home */

void engine_proposed(struct world *w, struct home *h, const struct world_write *write)
{
    uint64_t index = w->index + w->n_log + 1;
    for (uint32_t p = 0; declares_keys(write) && p < write->n; p++) {
        const struct world_part *part = &write->parts[p];
        slice_t key = key_name(part->key);
        bool again = w->ops[part->cookie].version != 0, was_delayed = awaited_index(h, part->key) == index;
        if (w->o.back) {
            home_proposed(h, 0, key, again);
        } else if (uses_line(write, part)) {
            home_proposed(h, write->node + 1u, key, again);
            home_delay_reads(h, key, index);
            reached[CASE_LINE_DELAY] |= !was_delayed && awaited_index(h, part->key) == index;
        } else {
            const struct home_key *k = home_key_find(h, key);
            reached[CASE_UNREAD] |= k == NULL;
            reached[CASE_SHARERS] |= k != NULL && k->state == HOME_S;
            reached[CASE_OWNER] |= k != NULL && k->state == HOME_O;
            home_declared(h, key, index);
            reached[CASE_DECLARED_DELAY] |= !was_delayed && awaited_index(h, part->key) == index;
        }
    }
}

/* A repeated request changes no key, so only its writes through lines are reported. */
void engine_applied(struct world *w, struct home *h, const struct world_write *write)
{
    if (write->kind == WRITE_CLEAR && !write->repeated) {
        home_applied_all(h, UINT32_MAX, w->index);
    }
    for (uint32_t p = 0; p < write->n; p++) {
        if (uses_line(write, &write->parts[p])) {
            home_applied(h, key_name(write->parts[p].key), w->index);
        }
    }
    for (uint32_t p = 0; write->kind != WRITE_CLEAR && !write->repeated && p < write->n; p++) {
        if (!uses_line(write, &write->parts[p])) {
            uint64_t invalidations = h->stats.invs;
            home_applied(h, key_name(write->parts[p].key), w->index);
            reached[CASE_LATE_COPY] |= write->parts[p].bypasses_line && h->stats.invs > invalidations;
        }
    }
    engine_entry_applied(w, h, w->index);
    home_close(h, w->index);
}

void engine_entry_applied(struct world *w, struct home *h, uint64_t index)
{
    uint32_t before = count_keys_with_readers(w, h);
    w->index = index;
    home_entry_applied(h, index);
    reached[CASE_READ_SERVED] |= count_keys_with_readers(w, h) < before;
}

/* Completes a reply. Its epoch, which was 0 until now, marks it as released. */
static void complete_reply(struct world *w, struct home *h, struct world_write *write, uint64_t ticket)
{
    for (uint32_t p = 0; declares_keys(write) && p < write->n; p++) {
        bool through_line = uses_line(write, &write->parts[p]);
        uint64_t seq = 0;
        if (through_line || w->o.back) {
            bool owned =
                home_owned(h, through_line ? write->node + 1u : 0, key_name(write->parts[p].key), ticket, &seq);
            write->ours[p] = owned && !write->repeated;
            write->seq[p] = write->ours[p] ? seq : 0;
        }
    }
    write->epoch = w->epoch;
}

void engine_forget_reply(struct world_write *write)
{
    write->epoch = 0;
    memset(write->ours, 0, sizeof write->ours);
    memset(write->seq, 0, sizeof write->seq);
}

/* As in settled_reply(), a released reply also waits for all earlier entries. A repeated request depends on that: its
 * own ticket is released at once, even while the copies that its first entry has outdated can still be read. */
static void send_settled_replies(struct world *w, const struct home *h)
{
    while (w->n_waiting > 0 && w->waiting[0].epoch != 0 && w->tickets[0] <= home_settled_index(h)) {
        bag_add_write(w, MSG_RESULT, w->waiting[0].node, &w->waiting[0]);
        w->n_waiting--;
        memmove(w->waiting, w->waiting + 1, w->n_waiting * sizeof *w->waiting);
        memmove(w->tickets, w->tickets + 1, w->n_waiting * sizeof *w->tickets);
    }
}

void engine_release(void *arg, uint64_t ticket)
{
    const struct world_ref *r = arg;
    if (!leads(r)) {
        return;
    }
    struct world *w = r->w;
    struct home *h = w->homes[r->number];
    for (uint32_t i = 0; i < w->n_waiting; i++) {
        if (w->tickets[i] == ticket) {
            complete_reply(w, h, &w->waiting[i], ticket);
            reached[CASE_REPLY_HELD] |= ticket > home_settled_index(h);
        }
    }
    send_settled_replies(w, h);
}

/* A key counts as expired by the leader's clock while its DUE entry is in the log. */
uint64_t engine_expiry_awaits(void *arg, slice_t key)
{
    const struct world_ref *r = arg;
    const struct world *w = r->w;
    for (uint32_t i = 0; leads(r) && i < w->n_log; i++) {
        if (w->log[i].kind == LOG_DUE && slice_eq(key_name(w->log[i].key), key)) {
            reached[CASE_EXPIRY_DELAY] = true;
            return w->index + w->n_log;
        }
    }
    return 0;
}

/* --- Checks */

/* The check for progress (MC13) would miss this fault, because a timer ends every delay. */
void engine_check(struct world *w)
{
    for (uint8_t key = 0; key < w->o.keys; key++) {
        if (awaited_index(w->homes[w->n_homes - 1], key) <= w->index) {
            world_broken(w, "reads are delayed for an entry that has been applied");
        }
    }
}

uint32_t engine_report_unreached(void)
{
    uint32_t unreached = 0;
    for (uint32_t i = 0; i < CASES; i++) {
        if (!reached[i]) {
            printf("no scenario reaches this case: %s\n", CASE_NAMES[i]);
            unreached++;
        }
    }
    printf("%u of %d cases of the engine's write path were reached\n", CASES - unreached, CASES);
    return unreached;
}
