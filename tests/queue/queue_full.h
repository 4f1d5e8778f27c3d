/* A test fixture that fills the tables of a queue state machine up to their limits. */
#ifndef TESTS_QUEUE_QUEUE_FULL_H
#define TESTS_QUEUE_QUEUE_FULL_H

#include "nodes/queue_node/machine/queue_sm.h"

/* The IDs of the topics that the fixture creates: one with dead letters, an ordered one with pending deliveries, one
 * with delayed messages, and a stream. */
enum { FULL_DEAD = 1, FULL_ORDERED, FULL_LATE, FULL_STREAM };

/* A state machine, with the buffers and counters needed to apply operations to it. */
struct queue_full {
    struct queue_sm *sm;
    struct queue_out out;
    struct buf op;
    /* The limits to fill up to. Their `reached` counters tell the fixture when a table is full. */
    const struct bounds *bounds;
    uint32_t batch; /* The number of messages per log entry. */
    uint64_t index, time_ms, seq;
};

/* Returns a new, empty state machine with the limits `b` and a random hash key. The caller frees it with
 * queue_sm_free. */
struct queue_sm *queue_full_machine(const struct bounds *b);

/* Initialises *q with an empty state machine. `b` must outlive it, and b->reached must point to zeroed counters. */
void queue_full_init(struct queue_full *q, const struct bounds *b, uint32_t batch);

/* Frees the state machine and the buffers of *q. */
void queue_full_fini(struct queue_full *q);

/* Creates the topic FULL_DEAD, and gives its consumer group the maximum number of dead letters. */
void queue_full_dead(struct queue_full *q);

/* Creates all four topics in an empty state machine and fills every table. This includes queue_full_dead. */
void queue_full_fill(struct queue_full *q);

/* Creates the topic `id` with one empty partition. */
void queue_full_empty_topic(struct queue_full *q, uint64_t id);

/* Publishes n one-byte messages to `topic` in one entry, each delayed by `delay_ms`. */
void queue_full_publish(struct queue_full *q, uint64_t topic, uint32_t n, uint64_t delay_ms);

/* Claims up to n messages for `consumer` in the group "g", and returns how many were delivered. If `kill` is true they
 * are rejected with a fatal NACK and become dead letters. Otherwise they stay pending. */
uint32_t queue_full_claim(struct queue_full *q, uint64_t topic, const char *consumer, uint32_t n, bool kill);

#endif
