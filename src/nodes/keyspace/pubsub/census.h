/* Asks all linked nodes about their subscribers, for the replies of PUBLISH and PUBSUB. */
#ifndef SYN_NODES_KEYSPACE_PUBSUB_CENSUS_H
#define SYN_NODES_KEYSPACE_PUBSUB_CENSUS_H

#include "nodes/keyspace/engine/message_backlog.h"

struct cache_join;

struct censuses {
    struct map by_id;
    struct list all;
    uint64_t last_id;
    struct buf own_query; /* scratch space */
    uint64_t bytes;       /* the names that all censuses of PUBSUB hold */
    /* By index in node.peers: the link on which an answer is overdue, or 0. PUBLISH does not wait for such a peer. */
    link_id_t overdue[NODE_PEERS_MAX];
};

/* The question that a census asks, which also determines the client's reply. */
enum census_question {
    CENSUS_RECEIVERS,   /* how many subscribers the one channel has, including those by pattern */
    CENSUS_SUBSCRIBERS, /* how many subscribers each channel has */
    CENSUS_NAMES,       /* which names match the one pattern */
    CENSUS_NAME_COUNT,  /* how many different names match it */
    CENSUS_QUESTIONS
};

void censuses_init(struct censuses *c);

/* Starts a census that replies to the call. Inside a transaction it uses what the peers last reported, because all
 * replies of EXEC must be complete at once. The result is a gather on which the caller must call gather_go(). Before
 * that it may expect one more answer from the engine, whose error then becomes the reply. */
struct cache_join *census_begin(struct call *c, enum census_question question, enum subscription_kind kind,
                                const slice_t *names, uint32_t n_names);

/* Stops waiting for the peers that are no longer linked, or have taken too long. */
void censuses_cron(struct node *n);

/* Handle PUBSUB_QUERY and PUBSUB_ANSWER. They return false if the message is malformed. */
bool census_on_query(struct node *n, struct node_peer *from, struct reader *r);
bool census_on_answer(struct node *n, const struct node_peer *from, struct reader *r);

#endif
