/* What the store of a simulated node lies on, and all that can happen to it. Here the simulator's store is chosen:
 * nothing else in sim/ knows which it is. */
#ifndef SYN_SIM_MEDIUM_H
#define SYN_SIM_MEDIUM_H

#include "storage/store.h"
#include "utils/prng.h"

struct medium;

struct medium *medium_new(void);
struct medium *medium_copy(const struct medium *m); /* without its faults */
void medium_free(struct medium *m);
struct store_place medium_place(const struct medium *m); /* good as long as m */

uint64_t medium_bytes(const struct medium *m);
bool medium_is_empty(const struct medium *m);

void medium_crash(struct medium *m,
                  struct prng *g);  /* the power fails: what was not synced may be there, torn, garbled or gone */
void medium_kill(struct medium *m); /* only the process is gone */

enum medium_fault { MEDIUM_READ, MEDIUM_WRITE, MEDIUM_SYNC };
void medium_fail(struct medium *m, enum medium_fault what, uint64_t nth); /* the nth from now on fails, once */
void medium_limit(struct medium *m, uint64_t bytes); /* it takes no more than these; 0: any number */
void medium_heal(struct medium *m);                  /* neither */
bool medium_flip(struct medium *m,
                 struct prng *g); /* a bit in the middle of something synced. False: there is nothing */

#endif
