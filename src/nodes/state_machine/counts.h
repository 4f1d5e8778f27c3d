/* Arithmetic on structs of statistics. Such a struct must consist only of uint64_t counters, and `size` is its size in
 * bytes. */
#ifndef SYN_NODES_STATE_MACHINE_COUNTS_H
#define SYN_NODES_STATE_MACHINE_COUNTS_H

#include <stdbool.h>
#include <stddef.h>

/* Adds each counter of `from` to the same counter of `to`. */
void counts_add(void *to, const void *from, size_t size);
/* Sets each counter of `now` to the larger of itself and the same counter of `past`. Use it to merge the counters of a
 * replica with those of an earlier replica of the same group. Both count the group's whole history, so adding them
 * would count events twice. */
void counts_merge_max(void *now, const void *past, size_t size);
/* If `ours` is true, adds the growth of each counter between `seen` and `now` to `total`. Always copies `now` to
 * `seen`. Only the leader passes true, so a sum over all nodes counts each event once. */
void counts_add_delta(void *total, void *seen, const void *now, size_t size, bool ours);

#endif
