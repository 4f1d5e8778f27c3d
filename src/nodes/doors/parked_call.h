/* A parked call is a command that has begun, but must wait before it can be answered.
 *
 * The parked call owns the command's reply slot (its position among the connection's replies) and a copy of the
 * arguments. Its service keeps it in a list, decides when the wait is over, and then either runs the command again or
 * sends a reply. It refers to its connection by id, so it may outlive the client: running or answering it then only
 * frees it.
 *
 * A command that has not begun needs none of this. It sets call.again and stays in its connection's input. */
#ifndef SYN_NODES_DOORS_PARKED_CALL_H
#define SYN_NODES_DOORS_PARKED_CALL_H

#include "nodes/doors/command.h"

struct parked_call;

/* Describes one use of parked calls. */
struct parked_kind {
    /* The size of the service's struct, whose first member is the struct parked_call. */
    size_t size;
    /* Runs the command again. Like a command handler, it either writes c->reply or sets c->later. `p` is freed
     * afterwards, so a command that must keep waiting parks `c` again. If this is NULL, calls of this kind can only be
     * answered, and their arguments are not copied. */
    void (*run)(struct call *c, struct parked_call *p);
    /* Frees what the service's struct owns. It may be NULL. */
    void (*fini)(struct parked_call *p);
    /* If true, the reply is counted in synaxis_requests_total as a local request. */
    bool counted;
};

/* A waiting command. The fields are copied from its struct call; argv is empty if the kind has no `run` function. */
struct parked_call {
    struct list link; /* in a list of the service, or in none */
    const struct parked_kind *kind;
    const struct command *cmd;
    conn_id_t conn;
    uint64_t slot;
    uint64_t began_ms; /* when the command first began */
    uint32_t argc;
    slice_t *argv;
};

/* Copies the call into a new struct of kind->size bytes, whose other members are zero. The caller owns the result,
 * which is in no list. */
void *parked_call_new(const struct call *c, const struct parked_kind *kind);
/* Copies the call as parked_call_new() does, appends the copy to `list`, and sets c->later. */
void *call_park(struct call *c, const struct parked_kind *kind, struct list *list);
/* Runs the command again in its reply slot, unless the client has gone, and frees the parked call. */
void parked_call_run(struct node *n, struct parked_call *take_p);
/* Sends a RESP3 reply, unless the client has gone, and frees the parked call. */
void parked_call_reply(struct node *n, struct parked_call *take_p, slice_t reply);
/* Removes the parked call from its list and frees it. If the client is still there, the caller must fill the slot. */
void parked_call_free(struct parked_call *take_p);
/* Runs all calls in the list, in order. Calls that are added to the list meanwhile stay there. */
void parked_calls_run(struct node *n, struct list *list);
/* Frees all calls in the list without answering them. */
void parked_calls_free(struct list *list);

#endif
