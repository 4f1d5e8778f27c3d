/* Moves client libraries that use Redis Sentinel ("drivers") away from a node that has failed.
 *
 * A node that has not been ready for longer than an election takes is "down": it reports the role of a replica, and it
 * disconnects Sentinel drivers so that they ask for the master again. A frozen node can do neither, so every node also
 * publishes +switch-master when the master changes (master_choice.h).
 *
 * The connections on which such drivers send commands ("data connections") must be told apart from plain clients, which
 * are promised error replies instead of a closed connection. Both send the same commands, so a data connection is
 * recognised by its address: the same host has just used a node as a sentinel. */
#include "nodes/doors/sentinel/sentinel.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/connections/drain.h"
#include "nodes/doors/http_door.h"
#include "nodes/doors/http/serving.h"
#include "nodes/doors/sentinel/sentinel_port.h"
#include "utils/alloc.h"
#include "utils/hash.h"

enum {
    DOWN_AFTER_MIN_MS = 1000,
    DOWN_AFTER_ELECTIONS = 3,
    DRAIN_MS_MAX = 2000, /* A node that goes down waits at most this long for the replies that it owes to drivers. */
    DRAIN_STEP_MS = 10,
    CLAIMED_DRAIN_MS_MAX = 3000, /* Under PBFT, a former master is believed for this long that it is draining. */
    SUBSCRIBER_CHECK_MS = 1000,
    /* A node that recovers waits this long before it publishes +switch-master, so that its subscribers can
     * reconnect. */
    RESUBSCRIBE_MS = 2000,
    HOST_SLOTS = 1024,
    REFERRAL_MS = 1000,         /* The master is told of a host this often, and the notice may be this late. */
    RETRY_MEMORY_MS = 30000,    /* A driver that cannot reach the predicted master asks again within this time. */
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

/* A host that has used a node as a sentinel. A later host that hashes to the same array index replaces it. */
struct sentinel_host {
    uint64_t hash;
    uint64_t until_ms; /* Until then, its new connections are data connections. */
    uint64_t refer_ms; /* When `referred_to` needs the next notice of it. */
    node_id_t referred_to;
    bool sentinel_only;        /* It last used SENTINEL_PORT. */
    uint64_t retries_until_ms; /* This is set when it uses this node while the node is cut off. */
};

struct sentinel {
    enum sentinel_state state;
    uint64_t unready_since_ms;
    uint64_t drain_began_ms, next_drain_ms;
    uint64_t down_since_ms;
    uint64_t announce_from_ms;
    bool disconnecting;          /* Data connections from before down_since_ms may still be open. */
    uint64_t had_quorum_ms;      /* When this node last heard from a quorum. */
    uint64_t referrals_ms;       /* When take_referrals last ran. */
    uint64_t master_heard_ms;    /* When `announced` was last heard while it had drivers. */
    uint64_t named_ms;           /* When `announced` was last the master. */
    uint64_t failover_epoch;     /* The epoch of the last +elected-leader event. */
    node_id_t announced;         /* The master that the subscribers know. */
    bool was_up[NODE_PEERS_MAX]; /* By index in node.peers: announce_lost_peers has yet to report this peer's loss. */
    struct sentinel_host hosts[HOST_SLOTS];
};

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

/* Returns true if another member takes drivers and has room on its disk. Under PBFT, f members may falsely say so. */
static bool others_have_room(struct node *n)
{
    uint32_t count = 0;
    for (const struct node_member *m = n->opt.members; m < n->opt.members + n->opt.n_members; m++) {
        count += m->id != n->opt.self && master_choice_availability(n, m->id) == AVAILABILITY_UP &&
                 !peer_has_condition(n, node_peer_of(n, m->id), CONDITION_DISK_FULL);
    }
    return count > (consensus_is_bft(n->opt.protocol) ? faults_tolerated(n->faults, n->opt.n_members) : 0);
}

bool sentinel_serves(struct node *n)
{
    /* A node sends drivers away from its full disk only if they have somewhere to go. */
    if (!node_can_serve(n) || n->link_health.shunned || (n->space_low && others_have_room(n))) {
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
    /* A driver has nowhere else to go from a gateway. */
    return n->opt.is_gateway || (state != SENTINEL_STARTING && state != SENTINEL_DOWN) || sentinel_serves(n);
}

/* --- The hosts of drivers */

/* Returns the entry of the connection's host, or NULL. */
static const struct sentinel_host *find_host(const struct node *n, const struct conn *c)
{
    uint64_t hash = hash_bytes(n->hash_key, conn_host(c));
    const struct sentinel_host *host = &n->doors->sentinel->hosts[hash % HOST_SLOTS];
    return host->hash == hash ? host : NULL;
}

static struct sentinel_host *add_host(struct node *n, slice_t address)
{
    uint64_t hash = hash_bytes(n->hash_key, address);
    struct sentinel_host *host = &n->doors->sentinel->hosts[hash % HOST_SLOTS];
    if (host->hash != hash) {
        *host = (struct sentinel_host){.hash = hash};
    }
    host->until_ms = n->now_ms + HOST_MEMORY_MS;
    return host;
}

void sentinel_note_client(struct node *n, struct conn *c)
{
    if (n->opt.is_gateway) {
        return;
    }
    struct sentinel_host *host = add_host(n, conn_host(c));
    c->uses_sentinel = true;
    c->by_sentinel = false;
    host->sentinel_only = c->sentinel_only;
    host->retries_until_ms = master_choice_is_current(n) ? 0 : n->now_ms + RETRY_MEMORY_MS;
    if (host->referred_to != n->master_choice.own.master || n->now_ms >= host->refer_ms) {
        host->referred_to = n->master_choice.own.master;
        host->refer_ms = n->now_ms + REFERRAL_MS;
        master_choice_refer(n, conn_host(c));
    }
}

void sentinel_conn_opened(struct node *n, struct conn *c)
{
    const struct sentinel_host *host = find_host(n, c);
    bool may_carry_data = c->kind == DOOR_RESP && !c->uses_sentinel && !c->sentinel_only && !c->unix_socket;
    c->by_sentinel |= may_carry_data && host != NULL && n->now_ms < host->until_ms;
}

/* Records the hosts that peers have sent here. A driver can arrive before the notice does, so the newest connections
 * are examined again. */
static void take_referrals(struct node *n, struct sentinel *s)
{
    struct buf *referred = &n->master_choice.referred;
    for (struct reader r = reader_of(buf_slice(referred)); reader_left(&r) > 0;) {
        add_host(n, reader_bytes(&r));
    }
    for (struct list *it = n->doors->all.prev; referred->len > 0 && it != &n->doors->all; it = it->prev) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->opened_ms + REFERRAL_MS < s->referrals_ms) {
            break;
        }
        sentinel_conn_opened(n, c);
    }
    buf_clear(referred);
    s->referrals_ms = n->now_ms;
}

/* --- Naming the master */

static void update_choice(struct node *n)
{
    enum sentinel_state state = n->doors->sentinel->state;
    enum availability availability =
        state == SENTINEL_DRAINING || n->stopping ? AVAILABILITY_DRAINING : AVAILABILITY_UP;
    n->master_choice.own.availability =
        state == SENTINEL_STARTING || state == SENTINEL_DOWN ? AVAILABILITY_DOWN : availability;
    master_choice_update(n);
}

/* Returns the confirmed master if this node knows its address, and otherwise 0. */
static node_id_t known_master(struct node *n)
{
    node_id_t master = master_choice_confirmed(n);
    const struct node_peer *p = node_peer_of(n, master);
    return master == n->opt.self || (p != NULL && p->resp_port != 0) ? master : 0;
}

static uint32_t members_unreachable(const struct node *n)
{
    return n->opt.n_members - (members_linked(n) - !node_is_member(n, n->opt.self));
}

/* Returns true if a cut-off node should not repeat its prediction to this host. If the unreachable members are exactly
 * a quorum, the cluster works only while all of them run, so any of them will do. If there are more, the predicted
 * master may have failed too, and a driver that was always sent there would never ask another sentinel. */
static bool prediction_is_spent(struct node *n, const struct conn *c)
{
    const struct sentinel_host *host = find_host(n, c);
    return host != NULL && n->now_ms < host->retries_until_ms && host->sentinel_only == c->sentinel_only &&
           (members_unreachable(n) > members_quorum(n) || master_choice_predict(n) == 0);
}

bool sentinel_turns_away(struct node *n, const struct conn *c)
{
    return !sentinel_is_master(n) && members_unreachable(n) >= members_quorum(n) && prediction_is_spent(n, c);
}

struct sentinel_answer sentinel_find_master(struct node *n, const struct conn *c)
{
    bool serves = sentinel_serves(n);
    n->master_choice.wanted = true;
    update_choice(n);
    node_id_t master = known_master(n);
    if (master != 0) {
        return (struct sentinel_answer){master, true};
    }
    /* In a large cluster, a node's groups can work without a quorum of all members. */
    if (serves && (master_choice_is_current(n) || n->now_ms - n->doors->sentinel->had_quorum_ms >= down_after_ms(n))) {
        return (struct sentinel_answer){n->opt.self, true};
    }
    /* Drivers that keep their connection to a sentinel move on if they get no address. Those that open one for a single
     * question, such as Lettuce, fail instead. */
    bool predicts = !c->uses_sentinel && members_unreachable(n) >= members_quorum(n) && !prediction_is_spent(n, c);
    return (struct sentinel_answer){predicts ? master_choice_predict(n) : 0, false};
}

/* --- Events */

void sentinel_check_subscriber(struct node *n, struct conn *c)
{
    if (c->n_sentinel_subscriptions == 0 || n->opt.is_gateway) {
        return;
    }
    struct sentinel *s = n->doors->sentinel;
    c->missed_events |= !sentinel_is_master(n);
    if (s->announced == 0) {
        n->master_choice.wanted = true;
        update_choice(n);
        s->announced = n->master_choice.own.master;
        s->master_heard_ms = n->now_ms;
    }
    sentinel_note_client(n, c);
    /* Drivers subscribe again without a pause, so closing a new connection at once would make them spin. */
    if (c->missed_events && n->now_ms - c->opened_ms >= SUBSCRIBER_CHECK_MS) {
        conn_close(n, c);
    }
    doors_wake(n, n->now_ms + SUBSCRIBER_CHECK_MS);
}

/* Returns true if this node's subscribers are connected, or have had the time to reconnect. */
static bool has_audience(const struct node *n, const struct sentinel *s)
{
    return s->state != SENTINEL_DOWN && n->now_ms >= s->announce_from_ms;
}

/* Publishes +switch-master if the master has changed. Drivers then drop their connections without waiting for replies,
 * so the event waits while the old master drains, or is about to because it was removed. */
static void announce_master(struct node *n, struct sentinel *s, node_id_t master)
{
    node_id_t old = s->announced;
    const struct node_peer *from = node_peer_of(n, old);
    enum availability availability = master_choice_availability(n, old);
    s->named_ms = old == master ? n->now_ms : s->named_ms;
    bool may_drain =
        from == NULL || !consensus_is_bft(n->opt.protocol) || n->now_ms - s->named_ms < CLAIMED_DRAIN_MS_MAX;
    if (old == master || (availability == AVAILABILITY_DRAINING && may_drain) ||
        (availability == AVAILABILITY_UP && !node_is_member(n, old))) {
        s->master_heard_ms = from != NULL ? from->heard_ms : 0;
        return;
    }
    if (from != NULL && !has_audience(n, s)) {
        return;
    }
    /* The drivers of a master that has closed its connections are reconnecting now, and ioredis 5 gives up for good if
     * +switch-master interrupts that. Lettuce reacts 5 s after the first event, so it gets an earlier one that ioredis
     * ignores. */
    if (from != NULL && n->now_ms - s->master_heard_ms < down_after_ms(n)) {
        if (s->failover_epoch != n->master_choice.own.epoch) {
            s->failover_epoch = n->master_choice.own.epoch;
            sentinel_publish_failover(n, from);
        }
        return;
    }
    if (from != NULL || old == n->opt.self) {
        sentinel_publish_switch(n, from, node_peer_of(n, master));
        doors_wake(n, n->now_ms); /* sentinel_check_subscriber refers the subscribers to the new master. */
    }
    s->announced = master;
    s->master_heard_ms = n->now_ms;
}

/* StackExchange.Redis takes +switch-master from one sentinel only, which may be the node that has failed. It also uses
 * the first of its nodes that works, which need not be the master, so it is told of the loss of any peer. */
static void announce_lost_peers(struct node *n, struct sentinel *s)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        if (master_choice_availability(n, p->member.id) != AVAILABILITY_DOWN) {
            s->was_up[i] = true;
        } else if (s->was_up[i] && (peer_linked(p) || n->now_ms - p->heard_ms >= down_after_ms(n))) {
            s->was_up[i] = false;
            sentinel_publish_reconfigure(n);
        }
    }
}

/* --- Going down */

static void go_down(struct node *n, struct sentinel *s)
{
    s->state = SENTINEL_DOWN;
    s->down_since_ms = n->now_ms;
    s->disconnecting = true;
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

static void advance_state(struct node *n, struct sentinel *s)
{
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
}

void doors_failover(struct node *n)
{
    struct sentinel *s = n->doors->sentinel;
    if (n->stopping) {
        update_choice(n);
        return; /* Drivers leave when drain.c closes their connections. An earlier move would cost them replies. */
    }
    take_referrals(n, s);
    advance_state(n, s);
    update_choice(n);
    s->had_quorum_ms = master_choice_is_current(n) ? n->now_ms : s->had_quorum_ms;
    node_id_t master = known_master(n);
    if (master != 0) {
        announce_master(n, s, master);
    }
    announce_lost_peers(n, s);
}
