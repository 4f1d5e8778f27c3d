/* Helpers shared by `synaxis restore` and `synaxis rescue`. Both reseed a cluster: they start a new one from the data
 * of an old one. */
#ifndef SYN_IO_OFFLINE_RESEED_COMMON_H
#define SYN_IO_OFFLINE_RESEED_COMMON_H

#include "storage/store.h"

struct config;

/* Returns the current Unix time in milliseconds. */
uint64_t reseed_wall_ms(void);
/* Writes a Unix time in the form 2026-01-31T12:00:00Z. */
void reseed_format_time(uint64_t wall_ms, char out[32]);
/* Returns a random, non-zero cluster id. */
uint64_t reseed_new_cluster_id(void);
/* Chooses the log index at which all groups of the new cluster start. Fencing tokens are log indexes and must never
 * decrease, so it has to exceed even those that the old cluster used after the data was saved. It is therefore derived
 * from the clock.
 *
 * now_ms is the current Unix time. made_ms is the Unix time at which the data was saved, or 0 if unknown, and `highest`
 * is the highest index in the data. Returns 0, or an exit code with a message in `error` if the clock is too far
 * behind. */
int reseed_first_index(uint64_t now_ms, uint64_t made_ms, uint64_t highest, uint64_t *index, struct buf *error);
/* Appends a line that tells the operator which nodes to start next. */
void reseed_print_next_steps(const struct config *c, struct buf *out);
/* Returns the value of --lock-pause, or LOCK_TTL if that is UINT64_MAX. */
uint64_t reseed_lock_pause_ms(const struct config *c, uint64_t given_ms);
/* Appends a line about the pause of lock grants, if there is one. */
void reseed_print_lock_pause(uint64_t pause_ms, struct buf *out);

#endif
