/* What a home records about gateways. Only the files of the home include this. */
#ifndef SYN_NODES_CACHE_NODE_COHERENCE_LENDING_INTERNAL_H
#define SYN_NODES_CACHE_NODE_COHERENCE_LENDING_INTERNAL_H

#include "nodes/cache_node/coherence/lending.h"
#include "utils/list.h"

struct home_key;

enum { SLOT_WORDS = GATEWAY_SLOTS / 64 };

/* A margin of an eighth covers the drift of two clocks, but not in a span of a few milliseconds, because both that
 * eighth and the home's clock are rounded down. The home therefore tells a gateway this much less (MC6). */
enum { ROUNDING_MS = 2 };

/* A gateway that has, or has had, a lease. Its slot is its index in lending.borrowers. */
struct borrower {
    node_id_t node;
    uint64_t until_ms;  /* the end of its lease */
    uint64_t barred_ms; /* It gets no lease before this time. */
    uint64_t lease_no;  /* A new number makes the gateway drop its copies. */
    /* The numbers of invalidations that it has not acknowledged, from before and after its last grant. */
    uint32_t owed_before, owed_after;
    uint64_t granted_seq;   /* home.seq at that grant */
    uint64_t owes_since_ms; /* when owed_after last rose from 0 */
};

/* The gateways that may have a copy of one key. No gateway is added while the copies are being recalled, so `slots` is
 * then also the set of those that have yet to acknowledge. */
struct loan {
    struct list link; /* in lending.recalls while `seq` is not 0 */
    struct home_key *key;
    uint64_t seq; /* of the invalidation, or 0 if none has been sent */
    uint64_t slots[SLOT_WORDS];
};

/* The log index that had been applied at one moment. */
struct index_sample {
    uint64_t index, at_ms;
};

enum { INDEX_SAMPLES = 5 };

struct lending {
    struct borrower *borrowers;
    uint32_t n_borrowers, cap_borrowers;
    bool has_ended; /* see home_end_lending() */
    struct list recalls;
    uint64_t n_owed; /* the acknowledgements that all recalls still wait for */
    uint64_t due_ms; /* No lease of a gateway that owes an acknowledgement ends before this time. */
    struct index_sample samples[INDEX_SAMPLES]; /* the newest first; they tell which versions are recent */
};

/* --- lending_leases.c */

/* Returns true if the gateway has yet to acknowledge an invalidation. */
static inline bool borrower_owes(const struct borrower *b)
{
    return b->owed_before + b->owed_after > 0;
}

/* Makes the gateway drop its copies at its next grant, because it has missed an invalidation. */
void borrower_renumber(struct home *h, struct borrower *b);

/* Stops waiting for the gateways whose leases have expired. */
void lending_timers(struct home *h);

/* --- lending_loans.c */

/* Returns true while a gateway has yet to acknowledge the invalidation of this loan, which may be NULL. */
static inline bool loan_is_recalled(const struct loan *loan)
{
    return loan != NULL && loan->seq != 0;
}

/* Answers a gateway's GETS. `b` is NULL if it has no valid lease. */
void loan_on_request(struct home *h, node_id_t from, struct borrower *b, const struct cache_msg *m,
                     const struct lending_terms *terms);

void loan_on_ack(struct home *h, struct borrower *b, const struct cache_msg *m);

/* Invalidates the gateways' copies of a key, if there are any. If none of them has a valid lease, the loan ends at
 * once, and the caller must then see whether the key can be freed. */
void loan_recall(struct home *h, struct home_key *k);

/* Takes the gateways whose leases have ended out of all recalls, in one pass. */
void loans_write_off(struct home *h);

#endif
