/* Asks all linked nodes about their subscribers, for the replies of PUBLISH and PUBSUB. */
#ifndef SYN_NODES_KEYSPACE_PUBSUB_CENSUS_H
#define SYN_NODES_KEYSPACE_PUBSUB_CENSUS_H

#include "nodes/keyspace/host/message_backlog.h"

struct cache_join;

/* What the censuses know about one peer. */
struct census_peer {
    /* PUBLISH does not wait for a peer whose answer is overdue on its current link, nor before `trusted_from_ms`. */
    link_id_t overdue;
    uint64_t trusted_from_ms;
    /* Under PBFT each peer has budgets of its own, so that it cannot use up those of the others. */
    uint64_t bytes;
    struct listing_budget listings;
};

struct censuses {
    struct map by_id;
    struct list all;
    uint64_t last_id;
    struct census *filling[SUBSCRIPTION_KINDS]; /* those that censuses_send() will send, or NULL */
    struct buf own_query;                       /* scratch space */
    uint64_t bytes;                             /* the names that all censuses of PUBSUB hold */
    struct listing_budget listings;
    struct census_peer peers[NODE_PEERS_MAX]; /* by index in node.peers */
};

/* The question that a census asks, which also determines the client's reply. */
enum census_question {
    CENSUS_RECEIVERS,   /* how many subscribers each channel has, including those by pattern */
    CENSUS_SUBSCRIBERS, /* the same, without those by pattern */
    CENSUS_NAMES,       /* which names match the one pattern */
    CENSUS_NAME_COUNT,  /* how many different names match it */
    CENSUS_QUESTIONS
};

void censuses_init(struct censuses *c);

/* Replies to a call of PUBSUB with the result of a census. Inside a transaction it asks no peers, because all replies
 * of EXEC must be complete at once. */
void census_take(struct call *c, enum census_question question, enum subscription_kind kind, const slice_t *names,
                 uint32_t n_names);

/* Returns a gather that replies to a PUBLISH with the number of its receivers. Inside a transaction it uses what the
 * peers last reported. The caller must call gather_go() on it. Before that it may expect one more answer from the
 * engine, whose error then becomes the reply. With `by_engine`, so does its count. */
struct cache_join *census_count_receivers(struct call *c, enum subscription_kind kind, slice_t channel, bool by_engine);

/* Asks the peers about the channels of all publications since the last call. It must be called when the node sends its
 * batches, so that the answers arrive while those are being committed. */
void censuses_send(struct node *n);

/* Stops waiting for the peers that are no longer linked, or have taken too long. */
void censuses_cron(struct node *n);

/* Handle PUBSUB_QUERY and PUBSUB_ANSWER. They return false if the message is malformed. */
bool census_on_query(struct node *n, struct node_peer *from, struct reader *r);
bool census_on_answer(struct node *n, const struct node_peer *from, struct reader *r);

#endif
