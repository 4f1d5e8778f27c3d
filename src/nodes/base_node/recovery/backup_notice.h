/* Records when the last backup was completed, for the metric synaxis_backup_last_success_timestamp_seconds. The time is
 * neither replicated nor stored: each node that is up when the backup ends notes the time by its own clock. */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_BACKUP_NOTICE_H
#define SYN_NODES_BASE_NODE_RECOVERY_BACKUP_NOTICE_H

struct node;

/* Records a backup that a client reported (CLUSTER.BACKUP DONE), and notifies all connected peers. */
void backup_notice_broadcast(struct node *n);

/* Handles a peer's ADMIN_BACKUP_DONE. Under PBFT it is ignored, because a false one would hide a missing backup, and
 * `synaxis backup` tells each node itself. */
void backup_notice_receive(struct node *n);

#endif
