/* A queue state machine whose tables are filled as far as its bounds allow. */
#ifndef TESTS_QUEUE_QUEUE_FULL_H
#define TESTS_QUEUE_QUEUE_FULL_H

#include "nodes/queue_node/machine/queue_sm.h"

enum { FULL_DEAD = 1, FULL_ORDERED, FULL_LATE, FULL_STREAM }; /* topics */

struct queue_full {
    struct queue_sm *sm;
    struct queue_out out;
    struct buf op;
    const struct bounds *bounds; /* they count how often each was reached */
    uint32_t batch;              /* messages of one entry */
    uint64_t index, time_ms, seq;
};

struct queue_sm *queue_full_machine(const struct bounds *b);
void queue_full_init(struct queue_full *q, const struct bounds *b, uint32_t batch);
void queue_full_fini(struct queue_full *q);
void queue_full_dead(struct queue_full *q); /* one topic with as many dead letters as a consumer group may have */
void queue_full_fill(struct queue_full *q); /* with these, every table */
void queue_full_publish(struct queue_full *q, uint64_t topic, uint32_t n, uint64_t delay_ms);
/* Claims up to n messages; they are refused for good, or stay in flight. Returns how many came. */
uint32_t queue_full_claim(struct queue_full *q, uint64_t topic, const char *consumer, uint32_t n, bool kill);

#endif
