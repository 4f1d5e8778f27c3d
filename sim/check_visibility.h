/* The part of `--work transactions` that checks what clients can observe across keys and locks (check_visibility.c). */
#ifndef SYN_SIM_CHECK_VISIBILITY_H
#define SYN_SIM_CHECK_VISIBILITY_H

#include "sim_internal.h"

/* The values of sim_op.mode. They follow those of bank_workload.c, and the forms that only read come last. */
enum visibility_op {
    VISIBILITY_EXEC = 32,
    VISIBILITY_SCRIPT,
    VISIBILITY_PIPELINE,
    VISIBILITY_OWN_LOCK,
    VISIBILITY_GET_A,
    VISIBILITY_GET_B,
    VISIBILITY_INFO
};

static inline bool is_visibility_op(const struct sim_op *o)
{
    return o->mode >= VISIBILITY_EXEC;
}

/* Draws a client's next form. If that writes, *mark is set to a new mark. */
uint8_t visibility_choose(struct sim *s, struct sim_client *c, uint64_t *mark);
/* Appends the commands of an operation. */
void visibility_write(const struct sim_op *o, struct buf *out);
/* Returns how many replies come before the operation's last one. Each of them is passed to visibility_on_leading_reply.
 */
uint32_t visibility_leading_replies(const struct sim_op *o);
void visibility_on_leading_reply(struct sim *s, struct sim_op *o, slice_t reply);
/* Checks the last reply of an operation, which is not an error. */
void visibility_on_ok(struct sim *s, const struct sim_op *o, slice_t reply);

#endif
