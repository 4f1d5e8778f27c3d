/* The scenarios of the replies workload. Each function runs one episode, whose connections are open. */
#ifndef SYN_SIM_REPLIES_SCENARIOS_H
#define SYN_SIM_REPLIES_SCENARIOS_H

#include "replies/episode.h"

/* Uses all commands on a topic in random order. The next six concentrate on some of them. */
void scenario_topic(struct episode *e);
/* Moves, creates and forgets consumer groups while messages are delayed, retried and in flight. */
void scenario_replay(struct episode *e);
/* Lists, redrives and discards dead letters. */
void scenario_dead_letters(struct episode *e);
/* Uses receipts after their topic or consumer group was deleted and created again. */
void scenario_receipts(struct episode *e);
/* Pipelines publishes to a topic that is repeatedly deleted and created. */
void scenario_publish_order(struct episode *e);
/* Lets several consumers ask for more messages than their replies can hold. */
void scenario_full_replies(struct episode *e);
/* Redrives dead letters of an ORDERED topic that has delayed messages. */
void scenario_ordered_keys(struct episode *e);

/* Limits consumer groups, postpones and cancels running jobs, and looks up every message after each step. */
void scenario_jobs(struct episode *e);
/* Keeps a consumer group at its concurrency or rate, through all faults. */
void scenario_limits(struct episode *e);
/* Follows jobs with outcomes, unique keys and batches through all faults, while an operator ends them in every way. */
void scenario_outcomes(struct episode *e);

/* Pipelines waiters for a lock, observes it, and ends holds and waits in every way. */
void scenario_lock_waiters(struct episode *e);
/* An owner that returns with a new session waits for its turn, and then keeps the lock. */
void scenario_restarted_owner(struct episode *e);
/* Publishes with rising and falling fencing tokens, and resets them. */
void scenario_fences(struct episode *e);
/* Blocks pops on a list or sorted set one after another, and serves or cancels them. */
void scenario_pop_order(struct episode *e);
/* Blocks XREAD while a writer adds entries and removes them at once. */
void scenario_stream_reads(struct episode *e);
/* Lets several consumers compete with XREADGROUP. */
void scenario_stream_groups(struct episode *e);

/* Passes a lock on, with each holder pipelining writes and the release, while the others read at all nodes. */
void scenario_release_order(struct episode *e);
/* Keeps several reads of a growing counter in flight on one connection. */
void scenario_read_order(struct episode *e);
/* Pipelines commands on keys, a lock and a topic, and transactions, while the topic is replaced. */
void scenario_mixed_order(struct episode *e);
/* Delays what one member receives, so that it keeps its cached copies while the others commit. A run with faults
 * sometimes isolates the member for long enough that it loses its leases and leaderships. */
void episode_delay_member(struct episode *e);

/* Lets one database exhaust a resource while two others work. A run has only one such episode. */
void scenario_greedy(struct episode *e);

/* Lets clients of a gateway cache keys with CLIENT TRACKING, while a member or links fail. */
void scenario_gateway_tracking(struct episode *e);
/* Cuts the link between one gateway and one member, in one direction or both. */
void scenario_gateway_link(struct episode *e);
/* Replaces a member while a gateway runs or starts. */
void scenario_gateway_members(struct episode *e);
/* Restarts the whole cluster, or cuts all links of a gateway, for less than REQUEST_TIMEOUT. */
void scenario_gateway_outage(struct episode *e);
/* Cuts a gateway off for almost its own REQUEST_TIMEOUT, while members restart and a user is deleted. */
void scenario_gateway_timers(struct episode *e);
/* Closes all links of a gateway that has waiters of every kind. It either dies or returns. */
void scenario_gateway_waiters(struct episode *e);
/* Reads and writes strings of which gateways keep copies, while gateways, links and leaders fail. */
void scenario_gateway_copies(struct episode *e);
/* Measures what those copies delay, on a network without jitter. */
void scenario_gateway_delays(struct episode *e);

#endif
