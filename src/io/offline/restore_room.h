/* Compares the data of a restore with the memory limits of the cluster that it creates. That cluster starts at the
 * newest cluster version, so its limits may be lower than those under which the data was written. */
#ifndef SYN_IO_OFFLINE_RESTORE_ROOM_H
#define SYN_IO_OFFLINE_RESTORE_ROOM_H

#include "io/offline/restore.h"

/* These are bytes of memory. The limits are 0 if they are not known. */
struct seeded_data {
    uint64_t keys, largest_group, topics, locks, key_limit, topic_limit, lock_limit;
};

/* Measures the groups that this machine seeds. A group that will be split is assumed to divide evenly. */
struct seeded_data restore_measure(const struct restore *r);

/* Adds a line to the report if the topics or the locks would not fit. Keys are left out, because they may be evicted.
 */
void restore_report_room(const struct restore *r);

#endif
