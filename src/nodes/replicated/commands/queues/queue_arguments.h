/* Parses the queue commands that scripts can call, for their handlers and for scripts (parser.h). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_QUEUES_QUEUE_ARGUMENTS_H
#define SYN_NODES_REPLICATED_COMMANDS_QUEUES_QUEUE_ARGUMENTS_H

#include "nodes/queue_node/machine/job_options.h"
#include "nodes/queue_node/machine/queue_sm.h"
#include "nodes/replicated/parser.h"
#include "utils/limits.h"

#define DELAY_MS_MAX (LIMIT_DELAY_DAYS * 24ULL * 60 * 60 * 1000)

/* These parse the value that follows the option argv[i], the value of DELAY, and "GROUP name" at argv[at]. */
bool queue_parse_value(const struct parser *p, uint32_t i, slice_t *value);
bool queue_parse_delay(const struct parser *p, slice_t value, uint64_t *ms);
bool queue_parse_group(const struct parser *p, uint32_t at, slice_t *group);

/* The options of QUEUE.PUBLISH, each once for every value that it takes (name_spec.options). Scripts of older
 * cluster versions use this list too, so NONCE is not in it. Instead, a nonce is longer than the name of any option. */
#define PUBLISH_VALUES "KEY ID IDEM DELAY PRIORITY FENCE FENCE HEADER HEADER OUTCOME GROUP UNIQUE BATCH AFTER AFTER"
enum { NONCE_BYTES_MIN = 16 };

struct publish_options {
    slice_t key, id, call, nonce, unique;
    bool has_key, nx;
    slice_t guard; /* the resource of FENCE, or empty */
    uint64_t delay_ms, priority, token;
    bool has_job;
    struct job_options job; /* It is set only with has_job. */
    uint32_t n_headers;
    slice_t headers[2 * LIMIT_MESSAGE_HEADERS];
};

/* Parses those options from argv[from] on. */
bool queue_parse_publish(const struct parser *p, uint32_t from, struct publish_options *o);

/* Returns a message without its topic, partition and user. It points into `body`. */
struct publish_item publish_item_of(slice_t payload, const struct publish_options *o, uint64_t wall_ms,
                                    struct buf *body);

/* Returns true if a message has a unique key. Unless it has a KEY too, *partition then becomes the one of `partitions`
 * to which that key leads. */
bool publish_place_unique(const struct publish_item *it, uint32_t partitions, uint32_t *partition);

/* The arguments of QUEUE.ACK, QUEUE.NACK or QUEUE.EXTEND. */
struct settle_arguments {
    slice_t group;
    struct settle_item item; /* without its receipt, and without the options of an ACK */
    uint32_t n_receipts;
};

/* Parses all of them except the receipts, which are checked once the topic is known. */
bool queue_parse_settle(const struct parser *p, enum settle_kind kind, struct settle_arguments *a);

/* Makes an item in `out` for each receipt. Each receipt must have one of the topic's partitions. A client's receipt may
 * have any partition if its delivery number names its topic. */
bool queue_parse_receipts(const struct parser *p, const struct settle_arguments *a, uint32_t partitions,
                          struct settle_item *out);

#endif
