/* Between a client's MULTI and what it reads behind EXEC: its commands are kept (multi.c), run to learn what they ask
 * for, and sent as one request (exec.c; transactions/transactions.h). */
#ifndef SYN_NODES_DOORS_MULTI_H
#define SYN_NODES_DOORS_MULTI_H

#include "nodes/doors/door.h"
#include "nodes/transactions/transactions.h"

struct gather;

/* Of a connection that has sent MULTI or WATCH. */
struct multi_state {
    struct buf commands; /* of the commands since MULTI: u32 how many, then each with its length */
    uint32_t n;
    uint64_t exec_ms;   /* when EXEC came, or began anew; 0: not yet */
    uint64_t until_ms;  /* it begins anew no later; 0: it has not asked for anything yet */
    struct buf watched; /* u32 group, u8 service, bytes: what joins the transaction before its commands do */
};

/* One operation of one service. Its answer fills a reply place, or is a part of what `join` gathers. */
struct transaction_step {
    uint8_t service;
    bool query;
    uint32_t group;
    bool any_group; /* or the group of any other operation */
    slice_t op;     /* as transacts.join takes it */
    uint64_t slot;
    struct gather *join; /* NULL: none */
    uint32_t number;
    struct request *request; /* or it is the answer of this one, which was set aside; else NULL */
};

/* multi.c */
bool multi_state_add(struct call *c, struct multi_state *m); /* one more command; false: it cannot be part of a
                                                                transaction, and the error is in the reply */
bool multi_add_command(struct call *c);                      /* true: it stands behind MULTI, and was answered */
bool multi_watch_is_full(const struct conn *c);              /* more would not fit an entry of the log */
void multi_watch(struct node *n, struct conn *c, uint32_t group, uint8_t service, slice_t op);
void multi_state_reset(struct node *n, struct conn *c); /* its commands and what it watched are forgotten */

/* exec.c */
void exec_begin(struct call *c, struct multi_state *m); /* c->again: not yet */
void transaction_join(struct transaction *t, const struct transaction_step *s);
void transaction_add_request(struct call *c, struct request *r); /* instead of submitting it */
/* Makes EXEC do nothing and answer with this RESP error, or with an earlier one. */
void transaction_abort(struct transaction *t, slice_t error);
void transactions_free(struct doors *d);

/* exec_retry.c */
/* Runs the transaction as EXEC would, and answers in the given reply slot. Leaves *take_m empty. */
void exec_run(struct node *n, struct conn *c, uint64_t slot, struct multi_state *take_m);
/* Parks the transaction in doors.put_off, so that it runs within a few milliseconds. Leaves *take_m empty. */
void exec_put_off(struct node *n, struct conn *c, uint64_t slot, struct multi_state *take_m);
void multi_state_fini(struct multi_state *m);

#endif
