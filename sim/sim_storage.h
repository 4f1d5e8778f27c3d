/* What the store of a simulated node lies on, and all that can happen to it. Here the simulator's store is chosen:
 * nothing else in sim/ knows which it is. */
#ifndef SYN_SIM_SIM_STORAGE_H
#define SYN_SIM_SIM_STORAGE_H

#include "storage/store.h"
#include "utils/prng.h"

struct sim_storage;

struct sim_storage *sim_storage_new(void);
struct sim_storage *sim_storage_copy(const struct sim_storage *m); /* without its faults */
void sim_storage_free(struct sim_storage *m);
struct store_location sim_storage_location(const struct sim_storage *m); /* good as long as m */

uint64_t sim_storage_bytes(const struct sim_storage *m);
bool sim_storage_is_empty(const struct sim_storage *m);

void sim_storage_crash(struct sim_storage *m,
                       struct prng *g); /* the power fails: what was not synced may be there, torn, garbled or gone */
void sim_storage_kill(struct sim_storage *m); /* only the process is gone */

enum sim_storage_fault { SIM_STORAGE_READ, SIM_STORAGE_WRITE, SIM_STORAGE_SYNC };
void sim_storage_fail(struct sim_storage *m, enum sim_storage_fault what,
                      uint64_t nth);                           /* the nth from now on fails, once */
void sim_storage_limit(struct sim_storage *m, uint64_t bytes); /* it takes no more than these; 0: any number */
void sim_storage_heal(struct sim_storage *m);                  /* neither */
bool sim_storage_flip_bit(struct sim_storage *m,
                          struct prng *g); /* a bit in the middle of something synced. False: there is nothing */

#endif
