/* Tells other services whether lock requests are likely to be waiting behind their work. */
#ifndef SYN_NODES_LOCK_MANAGER_LOCK_ACTIVITY_H
#define SYN_NODES_LOCK_MANAGER_LOCK_ACTIVITY_H

#include <stdbool.h>

struct node;

/* Returns true if this node has applied a lock or session operation within the last second, whichever node sent it. */
bool locks_are_in_use(const struct node *n);

#endif
