/* The parts of CLIENT TRACKING that only a gateway uses (docs/internals/gateway.md, "Tracking"). It has at most
 * some strings' copies, whose invalidations are not enough, so it polls the leaders for the keys that have changed. */
#ifndef SYN_NODES_CACHE_NODE_DOORS_GATEWAY_TRACKING_H
#define SYN_NODES_CACHE_NODE_DOORS_GATEWAY_TRACKING_H

#include "nodes/cache_node/change_log.h"
#include "nodes/cache_node/doors/cache_door.h"

/* Returns false if the node has no copies that could serve this client's read of the key. At a gateway, a tracking
 * client reads at the leader, because the polls need the log index of its read. */
static inline bool call_may_use_copy(const struct call *c, slice_t key)
{
    return !cache_here(c->n)->lacks_copies || (!cache_conn(c->conn)->tracking && borrowing_covers(c->n, key));
}

/* --- change_feed.c */

/* Polls a group for a while. Call it before a tracked read is sent, so that the leader's log begins before the read. */
void change_feed_want(struct node *n, uint32_t group);

/* Adds a key to those whose changes are polled for if `sign` is 1, and removes it if `sign` is -1. */
void change_feed_count_key(struct node *n, uint32_t group, slice_t key, int sign);

/* Makes the group's next poll cover all entries after `index`, as of which a client has read a key of this database. */
void change_feed_rewind(struct node *n, uint32_t group, uint32_t database, uint64_t index);

/* Asks for a poll of each group from which clients have copies in these databases (a bit each), and returns the number
 * of that round. With `is_bcast`, all groups are polled. */
uint64_t change_feed_request_round(struct node *n, uint32_t databases, bool is_bcast);

/* Returns true once track_delay() has got all changes that were acknowledged before the round was requested. With
 * `gives_up`, it queues nulls for the groups that have not answered, and always returns true. */
bool change_feed_finish_round(struct node *n, uint32_t databases, bool is_bcast, uint64_t round, bool gives_up);

/* Starts or stops polling for all keys, which BCAST needs. */
void change_feed_listen(struct node *n, bool on);

/* Returns true if every later change of any key reaches doors_cache_told(). */
bool change_feed_hears(const struct node *n);

/* Sends the polls that are due, and gives up the keys of silent groups. Call it at the end of each turn. */
void change_feed_turn(struct node *n);

/* --- track.c */

/* Tracks a key whose value the client has read as of entry `index`. If that is 0, the key is invalidated at once. */
void track_at_gateway(struct node *n, struct conn *c, slice_t key, uint64_t index);

/* Notifies the clients that read a key before this change. If `writer` is not NULL, that client of this gateway has
 * made the change, and the invalidations are not delayed. */
void track_key_changed(struct node *n, const struct key_change *change, const conn_id_t *writer);

/* Sends a null to each client that read a key of this group and these databases (a bit each) before entry `index`. */
void track_drop_older(struct node *n, uint32_t group, uint32_t databases, uint64_t index);

/* --- track_bcast.c */

/* Invalidates a key for the BCAST clients that have one of its prefixes. With `at_once`, no invalidation is delayed. */
void bcast_key_written(struct node *n, slice_t key, conn_id_t writer, bool at_once);

/* --- track_order.c */

/* Repeats the invalidations that have overtaken the replies which the connection has been sent so far. */
void track_repeat_for(struct node *n, struct conn *c);

/* --- track_before_reply.c */

/* Returns true once the clients of the connection's databases get the invalidations of all writes that were
 * acknowledged before the first call with this `wait`. Until then, the caller must hold its reply back and call again.
 */
bool track_catch_up(struct node *n, struct conn *c, struct catch_up *wait);

/* Implements service_api.reply_held. */
void track_reply_held(struct node *n, struct conn *c);

/* Begins the waits of new held replies, and writes those whose waits have ended. */
void track_release_replies(struct node *n);

/* Returns true if a held reply has not begun its wait yet. */
bool track_has_new_held_reply(const struct node *n);

/* Returns true if the keys of writes must be passed to track_keys_written(). */
static inline bool track_wants_writes(const struct node *n)
{
    return n->opt.is_gateway && cache_doors(n)->n_tracking > 0;
}

/* Records the length-prefixed keys that a client's write in entry `index` has named, in the turn of its reply. */
void track_keys_written(struct node *n, conn_id_t writer, slice_t keys, uint64_t index);

/* Invalidates the recorded keys. Call it before output is flushed. */
void track_invalidate_written(struct node *n);

/* --- track_delay.c */

/* Sends an invalidation after the replies that the connection is now waiting for. NULL stands for all keys. */
void track_delay(struct node *n, struct conn *c, const slice_t *key);

/* Schedules the repetition of an invalidation that has just been sent, if it is a null or closely follows one. */
void track_note_sent(struct node *n, struct conn *c, const slice_t *key);

/* Sends the delayed invalidations that are due. Call it before output is flushed. */
void track_send_delayed(struct node *n);

/* Sends all of a connection's delayed invalidations, even if they overtake replies. */
void track_send_all_delayed(struct node *n, struct conn *c);

/* Remembers the cause of a write if its connection has NOLOOP. */
void track_remember_write(struct node *n, struct conn *c, uint64_t cause);

/* Returns true if NOLOOP hides a change with this cause from the connection. */
bool track_hides_cause(const struct conn *c, uint64_t cause);

/* Frees the connection's delayed invalidations and remembered writes. */
void track_forget_delayed(struct node *n, struct conn *c);

#endif
