/* Look-ins at the locks of a node, for checkers and tests; read only. */
#ifndef SYN_NODES_LOCK_MANAGER_LOCK_INTROSPECT_H
#define SYN_NODES_LOCK_MANAGER_LOCK_INTROSPECT_H

#include <stdint.h>

enum { SERVICE_LOCKS = 1 }; /* service.h; its machine puts out struct lock_out */

struct lock_sm;
struct node;

const struct lock_sm *node_locks(const struct node *n, uint32_t group); /* NULL: not a replica of it */

#endif
