/* Spreads the news of a complete backup to the nodes' metrics (backup_notice.h). */
#include "nodes/base_node/recovery/backup_notice.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

static void record(struct node *n)
{
    metrics_set(&n->metrics, METRIC_BACKUP_LAST_SUCCESS, n->wall_ms / 1000);
}

void backup_notice_receive(struct node *n)
{
    if (!consensus_is_bft(n->opt.protocol)) {
        record(n);
    }
}

void backup_notice_broadcast(struct node *n)
{
    static const uint8_t op[] = {SERVICE_ADMIN, ADMIN_BACKUP_DONE};
    record(n);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        admin_notify(n, &n->peers[i], 0, slice_of(op, sizeof op));
    }
}
