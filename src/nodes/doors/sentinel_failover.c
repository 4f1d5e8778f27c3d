/* Moves client libraries that use Redis Sentinel ("drivers") away from a node that has failed.
 *
 * Every node is a sentinel that names itself as the master. A node that has not been ready for longer than an election
 * takes is "down": it reports the role of a replica, and it disconnects Sentinel drivers so that they ask the next
 * sentinel. A frozen node can do neither, so each node that is ready publishes +switch-master when it loses a peer.
 *
 * The connections on which such drivers send commands ("data connections") must be told apart from plain clients, which
 * are promised error replies instead of a closed connection. Both send the same commands, so a data connection is
 * recognised by its address: the same host has just used this node as a sentinel. */
#include "nodes/doors/sentinel.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/drain.h"
#include "nodes/doors/http_door.h"
#include "nodes/doors/serving.h"
#include "nodes/doors/sentinel_port.h"
#include "utils/alloc.h"
#include "utils/glob.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    DOWN_AFTER_MIN_MS = 1000,
    DOWN_AFTER_ELECTIONS = 3,
    DRAIN_MS_MAX = 2000, /* A node that goes down waits at most this long for the replies that it owes to drivers. */
    DRAIN_STEP_MS = 10,
    SUBSCRIBER_CHECK_MS = 1000,
    /* A node that recovers waits this long before it publishes +switch-master, so that its subscribers can
     * reconnect. */
    RESUBSCRIBE_MS = 2000,
    HOST_SLOTS = 1024,
    HOST_MEMORY_MS = 5000,      /* A driver connects within this time after it has asked for the master. */
    DISCONNECTS_PER_CALL = 512, /* This bounds the work of one loop iteration. */
};

enum sentinel_state {
    SENTINEL_STARTING, /* The node has never been ready. */
    SENTINEL_UP,
    SENTINEL_UNREADY,  /* The node is not ready, but an election may be the reason. */
    SENTINEL_DRAINING, /* The node answers the drivers' last commands before it sends them away. */
    SENTINEL_DOWN,
};

/* A host that has used this node as a sentinel. A later host that hashes to the same array index replaces it. */
struct sentinel_host {
    uint64_t hash;
    uint64_t until_ms;
};

struct sentinel {
    enum sentinel_state state;
    uint64_t unready_since_ms;
    uint64_t drain_began_ms, next_drain_ms;
    uint64_t down_since_ms;
    uint64_t announce_from_ms;
    bool disconnecting; /* Data connections from before down_since_ms may still be open. */
    /* By index in node.peers: the peer whose loss will be published as +switch-master, or 0. */
    node_id_t watched[NODE_PEERS_MAX];
    struct sentinel_host hosts[HOST_SLOTS];
};

/* The channels to which Sentinel clients subscribe. node-redis spells one of them `switch-master`, without the plus
 * sign. */
static const char *const EVENTS[] = {"+switch-master",
                                     "switch-master",
                                     "+sdown",
                                     "-sdown",
                                     "+odown",
                                     "-odown",
                                     "+slave",
                                     "+replica",
                                     "+sentinel",
                                     "+slave-reconf-done",
                                     "+replica-reconf-done",
                                     "+reset-master",
                                     "+reboot",
                                     "+tilt",
                                     "-tilt"};

bool sentinel_event(slice_t name, bool pattern)
{
    bool matches = false;
    for (size_t i = 0; i < sizeof EVENTS / sizeof EVENTS[0] && !matches; i++) {
        matches = pattern ? glob_match(name, slice_str(EVENTS[i])) : slice_eq(name, slice_str(EVENTS[i]));
    }
    return matches;
}

struct sentinel *sentinel_new(void)
{
    struct sentinel *s = xcalloc(1, sizeof *s);
    return s;
}

/* Returns how long a node may be unready, or a peer silent, before drivers are sent elsewhere. */
static uint64_t down_after_ms(const struct node *n)
{
    uint64_t elections_ms = DOWN_AFTER_ELECTIONS * (uint64_t)n->opt.election_ms_max;
    return elections_ms > DOWN_AFTER_MIN_MS ? elections_ms : DOWN_AFTER_MIN_MS;
}

/* Returns true if every other member is known to have room on its disk, and there is one. */
static bool others_have_room(struct node *n)
{
    bool room = n->opt.n_members > 1;
    for (uint32_t i = 0; i < n->opt.n_members && room; i++) {
        const struct node_peer *p = node_peer_of(n, n->opt.members[i].id);
        room = n->opt.members[i].id == n->opt.self || (p != NULL && peer_linked(p) && peer_reports_conditions(p) &&
                                                       !peer_has_condition(n, p, CONDITION_DISK_FULL));
    }
    return room;
}

bool sentinel_serves(struct node *n)
{
    /* A node sends drivers away from its full disk only if no other node can be doing the same. */
    if (!node_can_serve(n) || (n->space_low && others_have_room(n))) {
        return false;
    }
    struct sentinel *s = n->doors->sentinel;
    if (s->state == SENTINEL_DOWN) {
        s->announce_from_ms = n->now_ms + RESUBSCRIBE_MS;
    }
    s->state = SENTINEL_UP;
    s->disconnecting = false;
    return true;
}

bool sentinel_is_master(struct node *n)
{
    enum sentinel_state state = n->doors->sentinel->state;
    return (state != SENTINEL_STARTING && state != SENTINEL_DOWN) || sentinel_serves(n);
}

void sentinel_note_client(struct node *n, struct conn *c)
{
    uint64_t hash = conn_host_hash(n, c);
    n->doors->sentinel->hosts[hash % HOST_SLOTS] = (struct sentinel_host){hash, n->now_ms + HOST_MEMORY_MS};
    c->by_sentinel = false;
}

void sentinel_conn_opened(struct node *n, struct conn *c)
{
    uint64_t hash = conn_host_hash(n, c);
    const struct sentinel_host *host = &n->doors->sentinel->hosts[hash % HOST_SLOTS];
    c->by_sentinel = c->kind == DOOR_RESP && host->hash == hash && n->now_ms < host->until_ms;
}

void sentinel_check_subscriber(struct node *n, struct conn *c)
{
    if (c->n_sentinel_subscriptions == 0) {
        return;
    }
    sentinel_note_client(n, c);
    if (!sentinel_is_master(n)) {
        conn_close(n, c);
    }
    doors_wake(n, n->now_ms + SUBSCRIBER_CHECK_MS);
}

/* Returns a connected member to which drivers can be sent when this node is down, preferably the leader of group 0.
 * Returns NULL if this node reaches no majority, because the members that it reaches are then cut off as well. */
static const struct node_peer *successor(struct node *n)
{
    if (members_linked(n) < members_quorum(n)) {
        return NULL;
    }
    const struct node_peer *found = NULL;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        bool leads = p->member.id == group_leader_hint(n, &n->groups[0]);
        if (peer_linked(p) && node_is_member(n, p->member.id) && (found == NULL || leads)) {
            found = p;
        }
    }
    return found;
}

static void go_down(struct node *n, struct sentinel *s)
{
    s->state = SENTINEL_DOWN;
    s->down_since_ms = n->now_ms;
    s->disconnecting = true;

    /* This node must publish the switch itself. The peers do so only when they lose their link to it, which does not
     * happen if, for example, only its disk is full. */
    const struct node_peer *to = successor(n);
    if (to != NULL) {
        sentinel_publish_switch(n, NULL, to);
    }
    doors_wake(n, n->now_ms); /* sentinel_check_subscriber closes the subscribers. */
}

/* A connection whose last command was administrative is spared, because it may be an operator's. */
static bool is_data_connection(const struct conn *c)
{
    return c->by_sentinel && (c->last_command == NULL || (c->last_command->flags & CMD_ADMIN) == 0);
}

/* Drivers resend unanswered commands, so the node answers those that it has begun while the cluster can still execute
 * them. Returns true if it may go down. */
static bool drain_drivers(struct node *n, struct sentinel *s)
{
    bool is_cut_off = node_is_member(n, n->opt.self) && members_linked(n) < members_quorum(n);
    if (is_cut_off || n->now_ms - s->drain_began_ms >= DRAIN_MS_MAX) {
        return true;
    }
    if (n->now_ms >= s->next_drain_ms) {
        struct drain_status status = doors_drain(n, s->drain_began_ms, is_data_connection);
        if (status.unanswered + status.undelivered == 0) {
            return true;
        }
        s->next_drain_ms = n->now_ms + DRAIN_STEP_MS;
    }
    doors_wake(n, s->next_drain_ms);
    return false;
}

/* Closes data connections without waiting for their replies, since a blocked command might never get one. Returns true
 * if some are left for the next call. */
static bool disconnect_drivers(struct node *n, const struct sentinel *s)
{
    uint32_t left = DISCONNECTS_PER_CALL;
    list_each (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (!is_data_connection(c) || c->opened_ms > s->down_since_ms) {
            continue; /* A later connection may be an operator's too. */
        }
        if (left-- == 0) {
            return true;
        }
        c->by_sentinel = false;
        conn_end(n, c);
    }
    return false;
}

/* Publishes +switch-master from each lost peer to this node, once per loss. That waits until this node is ready and
 * connected to a majority. Readiness alone is not enough, because a node that has just resumed after a freeze may still
 * look ready although it is cut off. */
static void watch_peers(struct node *n, struct sentinel *s)
{
    bool may_announce =
        s->state == SENTINEL_UP && n->now_ms >= s->announce_from_ms && members_linked(n) >= members_quorum(n);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        bool watched = s->watched[i] != 0 && s->watched[i] == p->member.id;
        if (peer_linked(p)) {
            s->watched[i] = p->member.id;
        } else if (watched && may_announce && n->now_ms - p->heard_ms >= down_after_ms(n)) {
            s->watched[i] = 0;
            sentinel_publish_switch(n, p, NULL);
        }
    }
}

void doors_failover(struct node *n)
{
    struct sentinel *s = n->doors->sentinel;
    if (n->stopping) {
        return; /* Drivers leave when drain.c closes their connections. An earlier move would cost them replies. */
    }
    bool serves = sentinel_serves(n);
    if (!serves && s->state == SENTINEL_UP) {
        s->state = SENTINEL_UNREADY;
        s->unready_since_ms = n->now_ms;
    }
    /* A removed node does not wait: it will not be ready again, and its peers soon stop answering it. */
    if (s->state == SENTINEL_UNREADY &&
        (!node_is_member(n, n->opt.self) || busy_waited_ms(n, s->unready_since_ms) >= down_after_ms(n))) {
        s->state = SENTINEL_DRAINING;
        s->drain_began_ms = n->now_ms;
    }
    if (s->state == SENTINEL_DRAINING && drain_drivers(n, s)) {
        go_down(n, s);
    }
    s->disconnecting = s->disconnecting && disconnect_drivers(n, s);
    watch_peers(n, s);
}
