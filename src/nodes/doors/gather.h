/* Several questions, one answer: what is awaited is counted, the first error is the answer, and when all have come the
 * reply is made once.
 *
 * Whoever asks puts a `struct gather` at the beginning of a struct of its own. It lives until all have
 * come, also when the client is gone: then nobody is answered. */
#ifndef SYN_NODES_DOORS_GATHER_H
#define SYN_NODES_DOORS_GATHER_H

#include "nodes/base_node/requests.h"

struct call;
struct doors;
struct gather;

struct gather_kind {
    size_t size; /* of the asker's struct */
    /* The result of question `number`, whole and in its form. It may ask further ones, or fail. */
    void (*take)(struct node *n, struct gather *g, uint32_t number, slice_t result);
    /* A question that was not answered. NULL: the error is the answer. */
    void (*refused)(struct node *n, struct gather *g, uint32_t number, slice_t error);
    /* All have come, and none was an error. It may ask further ones: then it comes again. */
    void (*end)(struct node *n, struct gather *g, struct buf *reply);
    void (*fini)(struct gather *g); /* what the asker's struct has; NULL: nothing */
    bool counted;                   /* its reply, in synaxis_requests_total */
};

struct gather {
    struct list link; /* doors.gathers */
    const struct gather_kind *kind;
    conn_id_t conn; /* 0: no client has asked */
    uint64_t slot;
    uint64_t began_ms;
    enum metric_request_type metric;
    enum metric_operation operation;
    uint32_t awaited, asked; /* asked: in all */
    bool over;               /* answered, or somebody else fills the reply place: what still comes is nobody's */
    struct buf error;        /* the first */
};

/* All zero but for the gather, and held: it does not end before gather_go. c: whose reply place it fills; NULL:
 * nobody's. */
void *gather_new(struct node *n, const struct gather_kind *kind, struct call *c);
/* A question to the leader of a group. The caller puts it into the request, service byte first, and submits it. */
struct request *gather_ask(struct node *n, struct gather *g, uint32_t group, uint32_t number);
/* The same with a request of the caller's, whose `done` is gather_done. */
void gather_await(struct gather *g, struct request *r, uint32_t number);
void gather_done(struct node *n, struct request *r, struct answer a);
/* So many answers come by gather_answer, since no request of its own asks for them. */
void gather_expect(struct gather *g, uint32_t answers);
void gather_answer(struct node *n, struct gather *g, uint32_t number, slice_t result);
void gather_fail(struct gather *g, slice_t error);
void gather_reply(struct node *n, struct gather *g, slice_t reply); /* now: what is still awaited does not matter */
void gather_leave(struct gather *g);                                /* somebody else fills its reply place */
bool gather_is_wanted(const struct node *n,
                      const struct gather *g);    /* false: who has asked is gone, nothing more need be asked */
void gather_go(struct node *n, struct gather *g); /* all is asked for now; it may end at once */
void gathers_free(struct doors *d);

#endif
