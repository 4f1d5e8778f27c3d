/* Counts the members of batches, and releases each batch's last message (docs/internals/outcomes.md, "Batches").
 *
 * A batch is open, and has its name, until all its members have ended. Its row stays for as long as its last message is
 * stored, so that every delivery can report the counts. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_BATCHES_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_BATCHES_H

#include "nodes/queue_node/machine/queue_jobs.h"

/* The kind of the table of batches in a snapshot. It differs from every enum job_table. */
enum { BATCH_TABLE = 64 };

struct batch_row {
    uint64_t serial;
    uint64_t topic, partition, offset; /* of its last message */
    struct name_digest name;           /* which includes its user and its database */
    uint64_t size, published, ended, failed;
};

/* Returns PUBLISH_OK if a message's job options suit its topic and the open batches, or else the reason. While a
 * transaction is validated, `planned` collects what its earlier messages will change; otherwise it is NULL. Its rows
 * are struct index_row. */
enum publish_status batches_admit(const struct queue_sm *sm, const struct topic *t, const struct publish_item *it,
                                  struct row_table *planned);

/* Returns the RESP error for a status with which batches_admit() has refused a message. */
const char *job_refusal(enum publish_status status);

/* Opens the batch of an admitted message with AFTER. */
void batch_open(struct queue_sm *sm, struct partition *p, const struct publish_item *it, const struct job_options *o,
                uint64_t offset);

/* Adds an admitted message to its batch, and returns the batch's serial number, or 0 if it names none. */
uint64_t batch_join(struct queue_sm *sm, const struct partition *p, const struct publish_item *it,
                    const struct job_options *o);

/* Counts members that have ended. It does nothing if the serial number is 0, or the batch was cancelled. */
void batch_count(struct queue_sm *sm, uint64_t serial, uint64_t members, bool have_succeeded);

/* Makes the last messages of the batches that have ended in this apply ready. */
void batches_release(struct queue_sm *sm);

/* Returns the batch whose last message this is, or NULL. */
const struct batch_row *batch_at(const struct queue_sm *sm, const struct partition *p, uint64_t offset);

/* Returns true if the message is the last one of an open batch. */
bool batch_holds(const struct queue_sm *sm, const struct partition *p, uint64_t offset);

/* Returns true if a last message is stored. One that XDEL has deleted in flight counts, because it can be redriven. */
bool batch_message_exists(const struct queue_sm *sm, const struct partition *p, uint64_t offset);

/* These remove the batches whose last messages in [from, to) are no longer stored, and all those of a partition. */
void batches_settle(struct queue_sm *sm, struct partition *p, uint64_t from, uint64_t to);
void batches_remove_all(struct queue_sm *sm, struct partition *p);

/* Returns true if an open batch has an unfinished member for whose topic `place` returns another value than for the
 * topic of its last message. */
bool batches_would_split(const struct queue_sm *sm, uint32_t (*place)(void *arg, slice_t topic), void *arg);

#endif
