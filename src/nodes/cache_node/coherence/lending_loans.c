/* Lends copies of keys to gateways, and recalls them for a write (lending.h).
 *
 * Loans are apart from a key's MESI state, because a gateway never owns a key and its read never waits at the home. An
 * invalidation is sent only once. If it is lost with its link, the gateway's lease is not renewed, and soon expires. */
#include "nodes/cache_node/coherence/home_internal.h"

#include "nodes/cache_node/machine/directory_cost.h"
#include "utils/alloc.h"
#include "utils/compare.h"
#include "utils/mutant.h"

#include <stdlib.h>

_Static_assert(sizeof(struct loan) + 2 * sizeof(void *) <= DIRECTORY_LOAN_BYTES, "a loan costs more than is counted");

static uint32_t slot_of(const struct home *h, const struct borrower *b)
{
    return (uint32_t)(b - h->lending.borrowers);
}

static uint64_t slot_bit(uint32_t slot)
{
    return UINT64_C(1) << slot % 64;
}

static bool is_empty(const struct loan *loan)
{
    uint64_t any = 0;
    for (uint32_t i = 0; i < SLOT_WORDS; i++) {
        any |= loan->slots[i];
    }
    return any == 0;
}

static void loan_free(struct home *h, struct loan *take_loan)
{
    take_loan->key->loan = NULL;
    h->bytes -= DIRECTORY_LOAN_BYTES;
    free(take_loan);
}

/* --- Lending */

/* Returns true if the key has had this version for GATEWAY_QUIET_MS, as far as the home can tell (GC6). */
static bool is_old_version(const struct home *h, uint64_t version)
{
    for (uint32_t i = 0; i < INDEX_SAMPLES; i++) {
        const struct index_sample *s = &h->lending.samples[i];
        if (s->index != 0 && s->at_ms + GATEWAY_QUIET_MS <= h->now_ms) {
            return version <= s->index;
        }
    }
    return false;
}

static bool is_being_written(const struct home_key *k)
{
    return k != NULL && (k->writes > 0 || k->reserved != NULL || !list_empty(&k->tickets) || loan_is_recalled(k->loan));
}

static void lend(struct home *h, slice_t key, uint32_t slot)
{
    struct home_key *k = home_key_find(h, key);
    if (k == NULL || k->loan == NULL) {
        h->bytes += DIRECTORY_LOAN_BYTES;
        if (k != NULL) {
            recall_if_full(h, k);
        } else {
            k = home_key_make(h, key); /* This makes room too. */
        }
        k->loan = xcalloc(1, sizeof *k->loan);
        k->loan->key = k;
    }
    k->loan->slots[slot / 64] |= slot_bit(slot);
}

/* Fills in the value of `data`, and returns what the gateway may do with it. */
static enum cache_grant choose_grant(struct home *h, struct cache_msg *data, const struct lending_terms *terms)
{
    bool expiry_is_open = h->io.expiry_awaits != NULL && h->io.expiry_awaits(h->io.arg, data->key) > h->entry_applied;
    if (!(terms->databases >> database_of(data->key) & 1) || !terms->has_room || expiry_is_open) {
        return CACHE_GRANT_NONE;
    }
    h->io.lookup(h->io.arg, data->key, &data->item, &data->version);
    if (data->item.large || data->item.other) {
        data->item = (struct cache_item){0};
        data->version = 0;
        return CACHE_GRANT_NONE;
    }
    bool is_quiet = is_old_version(h, data->version) && !is_being_written(home_key_find(h, data->key));
    return is_quiet ? CACHE_GRANT_S : CACHE_GRANT_ONCE;
}

void loan_on_request(struct home *h, node_id_t from, struct borrower *b, const struct cache_msg *m,
                     const struct lending_terms *terms)
{
    struct cache_msg data = {
        .kind = CACHE_MSG_DATA, .group = h->o.group, .epoch = h->o.epoch, .txn = m->txn, .key = m->key};
    h->stats.bus_rd++;
    data.grant = (uint8_t)(b != NULL ? choose_grant(h, &data, terms) : CACHE_GRANT_NONE);
    if (data.grant == CACHE_GRANT_S) {
        lend(h, m->key, slot_of(h, b));
    }
    data.seq = ++h->seq;
    h->io.send(h->io.arg, from, &data);
}

/* --- Recalling */

static void invalidate(struct home *h, struct borrower *b, const struct loan *loan)
{
    b->owes_since_ms = b->owed_after++ == 0 ? h->now_ms : b->owes_since_ms;
    h->lending.due_ms = min_u64(h->lending.due_ms, b->until_ms);
    /* A flush of many keys with many copies each would otherwise stall the node, and fill its links. */
    if (h->lending.n_owed++ >= GATEWAY_INVALIDATIONS_MAX) {
        return;
    }
    h->io.send(h->io.arg, b->node,
               &(struct cache_msg){.kind = CACHE_MSG_INV,
                                   .group = h->o.group,
                                   .epoch = h->o.epoch,
                                   .seq = loan->seq,
                                   .key = slice_of(loan->key->key, loan->key->key_len)});
}

void loan_recall(struct home *h, struct home_key *k)
{
    struct loan *loan = k->loan;
    if (loan == NULL || loan->seq != 0) {
        return;
    }
    loan->seq = ++h->seq;
    for (uint32_t word = 0; word < SLOT_WORDS; word++) {
        for (uint64_t left = loan->slots[word]; left != 0; left &= left - 1) {
            uint32_t slot = word * 64 + (uint32_t)__builtin_ctzll(left);
            struct borrower *b = &h->lending.borrowers[slot];
            if (b->until_ms > h->now_ms) {
                invalidate(h, b, loan);
            } else {
                borrower_renumber(h, b);
                loan->slots[word] &= ~slot_bit(slot);
            }
        }
    }
    if (is_empty(loan)) {
        loan_free(h, loan);
        return;
    }
    list_push_back(&h->lending.recalls, &loan->link);
}

/* Takes a gateway out of a recall. Returns true if it was the last one that the recall waited for. */
static bool remove_borrower(struct home *h, struct loan *loan, struct borrower *b)
{
    uint32_t slot = slot_of(h, b);
    if (!(loan->slots[slot / 64] & slot_bit(slot))) {
        return false;
    }
    loan->slots[slot / 64] &= ~slot_bit(slot);
    *(loan->seq <= b->granted_seq ? &b->owed_before : &b->owed_after) -= 1;
    h->lending.n_owed--;
    return is_empty(loan);
}

/* Lets the writes of the key proceed, unless they still wait for members. This may free the key. */
static void end_recall(struct home *h, struct loan *take_loan)
{
    struct home_key *k = take_loan->key;
    list_remove(&take_loan->link);
    loan_free(h, take_loan);
    if (k->waiting == 0) {
        tickets_release(h, k);
    }
    home_key_go_on(h, k);
}

void loan_on_ack(struct home *h, struct borrower *b, const struct cache_msg *m)
{
    struct home_key *k = home_key_find(h, m->key);
    if (k != NULL && loan_is_recalled(k->loan) && m->seq == k->loan->seq && remove_borrower(h, k->loan, b)) {
        end_recall(h, k->loan);
    }
}

/* Forgets what the gateways without a lease owe, and sets their bits in `slots`. Returns false if they owe nothing. */
static bool forgive_expired(struct home *h, uint64_t slots[SLOT_WORDS])
{
    bool found = false;
    for (uint32_t slot = 0; slot < h->lending.n_borrowers; slot++) {
        struct borrower *b = &h->lending.borrowers[slot];
        if (borrower_owes(b) && b->until_ms <= h->now_ms) {
            borrower_renumber(h, b);
            h->lending.n_owed -= b->owed_before + b->owed_after;
            b->owed_before = b->owed_after = 0;
            slots[slot / 64] |= slot_bit(slot);
            found = true;
        }
    }
    return found;
}

void loans_write_off(struct home *h)
{
    uint64_t expired[SLOT_WORDS] = {0};
    if (!forgive_expired(h, expired)) {
        return;
    }
    struct list ended;
    list_init(&ended);
    /* A released reply may cause further recalls, so the list is not walked while any is released. */
    list_each_safe (it, &h->lending.recalls) {
        struct loan *loan = CONTAINER_OF(it, struct loan, link);
        for (uint32_t i = 0; i < SLOT_WORDS; i++) {
            loan->slots[i] &= ~expired[i];
        }
        if (is_empty(loan)) {
            list_remove(it);
            list_push_back(&ended, it);
        }
    }
    while (!list_empty(&ended)) {
        end_recall(h, CONTAINER_OF(ended.next, struct loan, link));
    }
}
