/* Implements one_gateway.h. */
#include "one_gateway.h"

#include "nodes/node_state.h"

#include <stdio.h>

static struct node_options gateway_options;

static void configure_gateway(struct node_options *options)
{
    *options = gateway_options;
}

void one_gateway_start(struct one_node *gateway, struct one_node *member, struct buf *description)
{
    cluster_description_put(member->node, description);
    buf_put_u32(description, member->options.self);
    gateway_options = member->options;
    snprintf(gateway_options.gateway.name, sizeof gateway_options.gateway.name, "gateway");
    gateway_set_identity(&gateway_options, 77);
    bool is_adopted = gateway_adopt_description(&gateway_options, buf_slice(description));
    syn_assert(is_adopted);
    one_options = configure_gateway;
    one_start(gateway, 1);
    one_peer_opens(member);
    one_peer_accepts(gateway, member->options.self);
}
