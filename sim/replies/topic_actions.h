/* What producers, consumers and operators do with a topic. Each action draws its arguments, sends its commands, checks
 * the replies and updates the model. It does nothing if the model's state gives it nothing to do.
 *
 * The model deletes messages even if the command's outcome is unknown, and adds only confirmed ones. After an episode
 * is abandoned, the cluster must therefore still have every message that the model has. */
#ifndef SYN_SIM_REPLIES_TOPIC_ACTIONS_H
#define SYN_SIM_REPLIES_TOPIC_ACTIONS_H

#include "replies/topic_model.h"

enum {
    MONTH_S = 30 * 24 * 3600,
    /* QUEUE.SEEK compares the time at which a message was sent to its leader, which can be later than its timestamp. A
     * target is therefore this long before a pipeline of publishes, and at least as long after the previous one. */
    PIPELINE_MARGIN_MS = 2,
};

/* `group` is the consumer group that acts or is acted on. Actions on the whole topic ignore it. */
typedef void topic_action(struct topic_model *t, uint32_t group);

/* --- Producers and consumers (topic_workers.c) */

/* Sends a pipeline of QUEUE.PUBLISH and QUEUE.PUBLISHBATCH. */
topic_action act_publish;
/* Publishes a message with an ID, and repeats that before and after cancelling it. */
topic_action act_repeat;
/* Adds a consumer with QUEUE.JOIN. */
topic_action act_join;
/* Lets some consumers call QUEUE.CONSUME at the same time. */
topic_action act_consume;
/* Blocks the consumers, and ends their waits with a publish or with CLIENT UNBLOCK. */
topic_action act_wait;
/* Sends a pipeline of QUEUE.ACK, NACK and EXTEND. */
topic_action act_settle;
/* Turns the messages in flight into dead letters. */
topic_action act_reject;
/* Postpones a message in flight, briefly or beyond the episode. */
topic_action act_postpone;
/* Blocks the consumers at their concurrency, and expects a delivery as soon as a slot is free. */
topic_action act_wait_for_slot;
/* Pipelines an acknowledgement behind a blocked QUEUE.CONSUME, which it must overtake. */
topic_action act_settle_behind_wait;
/* Tries to settle with stale receipts, and acknowledges with some that have only timed out. */
topic_action act_settle_stale;
/* Removes all consumers with QUEUE.LEAVE. */
topic_action act_leave;
/* Consumes and acknowledges until the model has nothing more to deliver. */
topic_action act_drain;

/* --- Operators (topic_operator.c) */

/* Creates the topic. */
topic_action act_create;
/* Deletes the topic, and creates it again. */
topic_action act_recreate;
/* Gives the topic a MAXAGE, or removes it. */
topic_action act_alter;
/* Sends one of the forms of QUEUE.SEEK. */
topic_action act_seek;
/* Switches from the consumer group to another, as the manual describes. */
topic_action act_switch_group;
/* Lists dead letters, and redrives them. */
topic_action act_redrive;
/* Lists dead letters, and discards them. */
topic_action act_discard;
/* Cancels messages in any state. */
topic_action act_cancel;
/* Cancels messages with FORCE, including one in flight. */
topic_action act_force_cancel;
/* Sets, changes or removes the consumer group's limits. */
topic_action act_limit;
/* Pauses the consumer group, or resumes it if it is paused. */
topic_action act_pause;
/* Pauses the consumer group for a moment, or for longer than the episode, and then consumes. */
topic_action act_timed_pause;
/* Deletes all messages. */
topic_action act_purge;

/* --- States (topic_states.c) */

/* Checks QUEUE.STATE for every message, QUEUE.SCAN for one state, and QUEUE.DESCRIBE for one message. */
topic_action act_look_up;

#endif
