/* The part of `--work transactions` that checks the order in which clients observe writes to keys and locks. Each write
 * is identified by a number, its "mark". check_visibility.c describes the properties. */
#ifndef SYN_SIM_CHECKS_CHECK_VISIBILITY_H
#define SYN_SIM_CHECKS_CHECK_VISIBILITY_H

#include "sim_internal.h"

/* The kinds of visibility operation, stored in sim_op.mode. That field also holds the kinds of bank_workload.c, so
 * these values start above those. The read-only kinds come last. */
enum visibility_op {
    VISIBILITY_EXEC = 32,
    VISIBILITY_SCRIPT,
    VISIBILITY_UNDECLARED, /* a script that does not declare its keys */
    VISIBILITY_PIPELINE,
    VISIBILITY_OWN_LOCK,
    VISIBILITY_GET_A,
    VISIBILITY_GET_B,
    VISIBILITY_INFO
};

/* Returns true if an operation of the transaction workload is a visibility operation, not a bank operation. */
static inline bool is_visibility_op(const struct sim_op *o)
{
    return o->mode >= VISIBILITY_EXEC;
}

/* Randomly chooses the client's next enum visibility_op. If it is a write, sets *mark to a new mark. */
uint8_t visibility_choose(struct sim *s, struct sim_client *c, uint64_t *mark);
/* Appends the commands of an operation to `out`. */
void visibility_write(const struct sim_op *o, struct buf *out);
/* Returns the number of replies that precede the operation's last one. An operation may consist of several commands. */
uint32_t visibility_leading_replies(const struct sim_op *o);
/* Records one of the replies that precede the operation's last one. */
void visibility_on_leading_reply(struct sim *s, struct sim_op *o, slice_t reply);
/* Checks the last reply of an operation. The caller has verified that it is not an error. */
void visibility_on_ok(struct sim *s, const struct sim_op *o, slice_t reply);

#endif
