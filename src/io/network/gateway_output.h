/* Bounds the unsent output of a member's links to all gateways together. */
#ifndef SYN_IO_NETWORK_GATEWAY_OUTPUT_H
#define SYN_IO_NETWORK_GATEWAY_OUTPUT_H

#include "io/shell.h"
#include "utils/limits.h"

/* Returns true if the link must be closed, because the gateways' output exceeds its bound and this one has more than
 * the average. The caller holds the monitor's mutex. */
static inline bool gateway_output_is_full(const struct peer_link *l)
{
    enum { ALL_BYTES_MAX = 256 * 1024 * 1024 };
    size_t own = l->out.len - l->out_sent, all = 0, links = 0;
    if (!l->from_gateway || own <= ALL_BYTES_MAX / LIMIT_GATEWAYS) {
        return false;
    }
    for (struct map_node *m = map_first(&l->shell->links); m != NULL; m = map_next(&l->shell->links, m)) {
        const struct peer_link *other = CONTAINER_OF(m, struct peer_link, by_id);
        all += other->from_gateway ? other->out.len - other->out_sent : 0;
        links += other->from_gateway;
    }
    return all > ALL_BYTES_MAX && own * links >= all;
}

#endif
