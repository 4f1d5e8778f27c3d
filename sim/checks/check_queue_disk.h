/* Checks the contents and the size of the message stores (docs/internals/queue.md, Q17 and "Compaction"). */
#ifndef SYN_SIM_CHECKS_CHECK_QUEUE_DISK_H
#define SYN_SIM_CHECKS_CHECK_QUEUE_DISK_H

#include "sim_internal.h"

/* Fails the run if a readable chunk of the replica lacks a needed message between its first and its last. */
void queue_check_chunks(struct sim *s, const struct sim_node *n, uint32_t group);

/* Does that for all replicas. Returns false, with the reason, while one of them exceeds the bound on disk use. */
bool queue_disk_settled(struct sim *s, char *why, size_t size);

/* Counts the files with living chunks on all nearly full disks. A node empties those one at a time, so the time that it
 * needs to reach the bound grows with their number. */
uint64_t queue_files_on_full_disks(const struct sim *s);

#endif
