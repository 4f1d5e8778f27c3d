/* PUBLISH and SPUBLISH as they run on a replica. Their handler and rows are in keyspace/pubsub/cmd_publish.c. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_PUBSUB_PUBLISH_H
#define SYN_NODES_REPLICATED_COMMANDS_PUBSUB_PUBLISH_H

#include "nodes/replicated/channels.h"
#include "nodes/replicated/engine/engine.h"

#define CHANNEL_TOO_LONG_TEXT "a channel or pattern has %zu bytes, the most is %u: nothing was done"

static inline enum subscription_kind publish_kind_of(const struct command *cmd)
{
    return cmd->name[0] == 'S' ? SUBSCRIPTION_SHARD : SUBSCRIPTION_CHANNEL;
}

/* Returns false, with an error in the reply, if the message may not be published. It uses only the context's row,
 * arguments and reply. */
bool publish_is_valid(struct command_context *c, const struct version_limits *limits);

void publish_command(struct command_context *c);

#endif
