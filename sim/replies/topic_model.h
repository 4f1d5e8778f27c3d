/* A model of one topic, written from docs/queues.md and docs/promises.md. It knows only what clients have sent and
 * received. Visibility timeouts and MAXAGE are too long to pass by themselves during an episode. */
#ifndef SYN_SIM_REPLIES_TOPIC_MODEL_H
#define SYN_SIM_REPLIES_TOPIC_MODEL_H

#include "replies/episode.h"

enum {
    TOPIC_MESSAGES = 200,
    TOPIC_PARTITIONS = 4,
    TOPIC_GROUPS = 2,
    TOPIC_KEYS = 4,
    TOPIC_CONSUMERS = 3, /* Consumer i of each consumer group uses connection i. */
    TOPIC_STALE_RECEIPTS = 16,
    RECEIPT_SIZE = 80,
    ROUNDING_US = 2 * MS,
};

/* The due time of a message whose delay outlasts the episode. */
#define NEVER_US UINT64_MAX

enum progress_state { PROGRESS_WAITING, PROGRESS_IN_FLIGHT, PROGRESS_DEAD, PROGRESS_FINISHED };

/* What one consumer group has done with one message. QUEUE.SEEK resets it to zeros. */
struct progress {
    enum progress_state state;
    bool was_delivered;
    bool was_passed;    /* A later message went first, which only a fault that cost this one a delivery explains. */
    bool has_timed_out; /* Its newest delivery has timed out, so that receipt can still acknowledge it. */
    /* Consumers have asked since it last began to wait, so it may have been claimed and given back unseen. */
    bool was_offered;
    uint32_t deliveries, consumer;
    uint64_t retry_us; /* The earliest time of the next delivery. */
    /* The round of overlapping QUEUE.CONSUME commands that first delivered the message, and its index in the reply. */
    uint32_t round, place;
    char receipt[RECEIPT_SIZE];
};

struct topic_message {
    bool is_stored;
    bool begins_pipeline;
    bool died_without_max_age; /* It was a dead letter when the topic got its MAXAGE. */
    uint32_t key;              /* From 1, or 0 if the message has none. */
    uint32_t priority, padding, partition;
    uint64_t offset, timestamp;
    uint64_t due_us; /* The earliest end of its DELAY, or 0 if it has none. */
    char id[64];
    struct progress groups[TOPIC_GROUPS];
};

/* What QUEUE.LIMIT has set. Zero stands for no limit. */
struct topic_limits {
    uint32_t concurrency, rate, rate_ms, burst;
};

struct topic_group {
    struct topic_limits limits;
    bool exists, is_shared, is_paused;
    uint64_t resume_us; /* The earliest end of its latest short pause, which is_paused does not show. */
    bool was_joined;    /* It has had a member, which one that QUEUE.SEEK created has not. */
    char stale[TOPIC_STALE_RECEIPTS][RECEIPT_SIZE]; /* A ring of the receipts that became stale last. */
    uint32_t n_stale;
    /* These bound the offset after the last message that the consumer group has received from each partition. */
    uint64_t received_min[TOPIC_PARTITIONS], received_max[TOPIC_PARTITIONS];
};

struct topic_model {
    struct episode *episode;
    uint32_t partitions, max_deliver;
    bool is_ordered, has_max_age;
    bool has_delays, has_priorities; /* Publishes may use these options. */
    bool is_split;                   /* QUEUE.LIMIT has asked for SPLIT. */
    bool is_looked_up;               /* act_look_up() follows every action. */
    uint32_t blocked;                /* The connections below this one cannot take a command now. */
    uint32_t padding_max;
    uint32_t round;
    uint64_t ends[TOPIC_PARTITIONS]; /* The offset of each partition's next message, once the topic has had one. */
    struct topic_group groups[TOPIC_GROUPS];
    /* A payload begins with its index here. The messages below `first` belong to deleted topics of the same name. */
    struct topic_message messages[TOPIC_MESSAGES];
    uint32_t first, count;
};

/* Loops over the stored messages. */
#define stored_each(m, t)                                                                                              \
    for (struct topic_message *m = topic_next_stored(t, (t)->messages); m != NULL; m = topic_next_stored(t, m + 1))

/* Returns the first stored message from `from` on, or NULL. */
struct topic_message *topic_next_stored(struct topic_model *t, struct topic_message *from);
/* Returns the number of stored messages. */
uint32_t topic_depth(struct topic_model *t);
/* Returns the number of stored messages that are in the given state for a consumer group. */
uint32_t topic_count(struct topic_model *t, uint32_t group, enum progress_state state);
/* Returns a random message that the consumer group has in flight, or NULL. */
struct topic_message *topic_any_in_flight(struct topic_model *t, uint32_t group);
/* Returns a random connection that can take a command. */
uint32_t topic_connection(struct topic_model *t);
/* Returns true if a reply to QUEUE.LIMIT is a refusal, and the topic may indeed be in several Raft groups. */
bool topic_needs_split(const struct episode *e, uint32_t partitions, slice_t reply);
/* Returns true if the consumer group has reached its concurrency, or may have reached a Raft group's share of it. */
bool topic_is_full(struct topic_model *t, uint32_t group);
/* Returns a message for which `m` must wait because of their ORDERED key, or NULL. */
const struct topic_message *topic_key_blocker(struct topic_model *t, const struct topic_message *m, uint32_t group);
/* Returns a message that the consumer group must receive without any further settlement, or NULL. */
const struct topic_message *topic_deliverable(struct topic_model *t, uint32_t group);
/* Appends the payload of a message. */
void topic_payload(const struct topic_model *t, const struct topic_message *m, struct buf *out);

/* Changes a message's state for a consumer group. If it was in flight, its receipt becomes stale. */
void topic_move(struct topic_model *t, struct topic_message *m, uint32_t group, enum progress_state state);
/* Ends a delivery as failed. The message is retried no sooner than after `delay_ms`, or becomes a dead letter. */
void topic_fail_delivery(struct topic_model *t, struct topic_message *m, uint32_t group, uint32_t delay_ms);
/* Makes a message new for a consumer group. */
void topic_rewind(struct topic_model *t, struct topic_message *m, uint32_t group);
/* Deletes a message for all consumer groups. */
void topic_remove(struct topic_model *t, struct topic_message *m);
/* Deletes the messages that every consumer group has finished, unless the topic keeps them. */
void topic_remove_finished(struct topic_model *t);

/* Checks and records the ID that a publish returned. Call it in the order in which the messages were sent. */
void topic_on_published(struct topic_model *t, struct topic_message *m, slice_t reply);
/* Checks an element of the reply to QUEUE.CONSUME, PEEK or DLQ. Returns its message, or NULL after a failure. */
struct topic_message *topic_identify(struct topic_model *t, slice_t element);
/* Checks and records the reply to a QUEUE.CONSUME of the current round. */
void topic_on_consumed(struct topic_model *t, uint32_t group, uint32_t consumer, slice_t reply);
/* Notes that consumers have asked for messages, and so may have claimed any of them. */
void topic_on_offered(struct topic_model *t, uint32_t group);
/* Checks the order of the round's deliveries, once all its replies are recorded. */
void topic_check_round(struct topic_model *t, uint32_t group);
/* Returns the reply to QUEUE.LAG once only those messages are in flight that consumers hold. Others may still be on
 * their way back, and after a fault they may stay in flight until their visibility timeout. */
slice_t topic_settled_lag(struct topic_model *t, uint32_t group);
/* Compares QUEUE.INFO and QUEUE.LAG with the model. */
void topic_check_counts(struct topic_model *t);
/* Checks that QUEUE.PEEK returns every stored message, and if `is_exact`, no other. It records their timestamps. */
void topic_check_stored(struct topic_model *t, bool is_exact);

#endif
