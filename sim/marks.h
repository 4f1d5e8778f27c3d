/* The part of `--work transactions` that checks what clients can observe across keys and locks (marks.c). */
#ifndef SYN_SIM_MARKS_H
#define SYN_SIM_MARKS_H

#include "sim_internal.h"

/* The values of sim_op.mode. They follow those of transactions.c, and the forms that only read come last. */
enum mark_form { MARK_EXEC = 32, MARK_SCRIPT, MARK_PIPELINE, MARK_OWN_LOCK, MARK_GET_A, MARK_GET_B, MARK_INFO };

static inline bool marks_own(const struct sim_op *o)
{
    return o->mode >= MARK_EXEC;
}

/* Draws a client's next form. If that writes, *mark is set to a new mark. */
uint8_t marks_choose(struct sim *s, struct sim_client *c, uint64_t *mark);
/* Appends the commands of an operation. */
void marks_write(const struct sim_op *o, struct buf *out);
/* Returns how many replies come before the operation's last one. Each of them is passed to marks_on_lead. */
uint32_t marks_lead(const struct sim_op *o);
void marks_on_lead(struct sim *s, struct sim_op *o, slice_t reply);
/* Checks the last reply of an operation, which is not an error. */
void marks_on_ok(struct sim *s, const struct sim_op *o, slice_t reply);

#endif
