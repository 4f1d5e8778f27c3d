/* The commands that act on single messages, manage dead letters, and pause a consumer group. */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_CMD_QUEUE_CONTROL_H
#define SYN_NODES_QUEUE_NODE_DOORS_CMD_QUEUE_CONTROL_H

#include "nodes/doors/service_api.h"
#include "nodes/queue_node/machine/queue_control.h"

extern const struct command_table cmd_queue_control_rows;
extern const struct command_table cmd_queue_states_rows;
extern const struct route_table http_queue_control_routes;

/* Returns the topic argv[1], or NULL if the call was refused or deferred. `feature` names the command in errors. */
struct topic_ref *control_topic(struct call *c, const char *feature);

/* Sends an operation for the consumer group in m->name. */
struct multi;
void send_control(struct multi *m, uint32_t raft_group, struct queue_control o);

/* Runs QUEUE.LIMIT (cmd_queue_limit.c). */
void handle_queue_limit(struct call *c);

struct named_message {
    uint32_t raft_group, partition;
    uint64_t offset;
};

/* Parses "[GROUP group] ID" after the topic. Returns the index of the first ID, or 0 after replying with an error. */
uint32_t arg_optional_group_and_ids(struct call *c, slice_t *group);

/* Parses the message IDs from argv[first] on, into an array that the caller frees. Returns NULL if there are more than
 * `most`, or if one does not belong to the topic. The call has then been refused or deferred. */
struct named_message *arg_message_ids(struct call *c, const struct topic_ref *t, uint32_t first, uint32_t most);

/* Appends a u32 partition and a u64 offset for each message of one Raft group, and returns their number. */
uint32_t put_messages_of_raft_group(struct buf *out, const struct named_message *messages, uint32_t count,
                                    uint32_t raft_group);

/* Appends the STATE_FIELD_COUNT fields of a message's state to a map. Its reason is `error`, unless that is empty. */
enum { STATE_FIELD_COUNT = 8 };
struct state_row;
void put_state_fields(struct buf *b, slice_t topic, uint32_t partition, const struct state_row *row, slice_t error);

/* Returns true if the topic with which the command began has a partition in this Raft group. */
bool multi_has_group(const struct multi *m, uint32_t raft_group);

#endif
