/* Decides which databases may grow on this node's disk (docs/internals/disk.md, "Sharing among databases"). The groups
 * record the result, and engine/disk_admission.h enforces it. */
#ifndef SYN_NODES_KEYSPACE_DISK_SHARING_H
#define SYN_NODES_KEYSPACE_DISK_SHARING_H

struct node;

/* Implements service.measure_tenants for RESOURCE_DISK. It also sets the log's slack, and the pace of large writes. */
void disk_sharing_measure(struct node *n);

#endif
