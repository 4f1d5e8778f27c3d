/* Sums of counts: structs that consist of uint64_t alone. */
#ifndef SYN_NODES_STATE_MACHINE_COUNTS_H
#define SYN_NODES_STATE_MACHINE_COUNTS_H

#include <stdbool.h>
#include <stddef.h>

void counts_add(void *to, const void *from, size_t size);
/* A machine's counts are those of its whole group, and come back with its next replica: the greater one is the newer.
 */
void counts_merge_max(void *now, const void *past, size_t size);
/* Adds what a machine has counted since `seen` to *total if it is ours, and has seen it. So a sum over all nodes has
 * each thing once: on the node that led. */
void counts_add_delta(void *total, void *seen, const void *now, size_t size, bool ours);

#endif
