/* What `synaxis restore` and `synaxis rescue` have in common: a cluster that begins anew with what another one had. */
#ifndef SYN_IO_RESEED_COMMON_H
#define SYN_IO_RESEED_COMMON_H

#include "storage/store.h"

struct config;

uint64_t reseed_wall_ms(void);
uint64_t reseed_new_cluster_id(void);
/* Where all groups go on: above all that the old cluster gave, also after made_ms, when what is known of it was
 * written. 0, or an exit code. */
int reseed_first_index(uint64_t made_ms, uint64_t highest, uint64_t *index, struct buf *error);
/* What to do next, for people. */
void reseed_print_next_steps(const struct config *c, struct buf *out);
int reseed_exit_code(enum store_status st);

#endif
