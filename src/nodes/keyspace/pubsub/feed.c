/* Implements the feed of messages (feed.h), and serves the feeds of other nodes. */
#include "nodes/keyspace/pubsub/pubsub_state.h"

#include "nodes/access/freshness.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/doors/http/serving.h"
#include "nodes/replicated/engine/unit.h"
#include "utils/array.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum {
    HEARTBEAT_MS = 500, /* A leader answers a fetch after this long, even without messages. */
    FETCH_RETRY_MS = 2 * HEARTBEAT_MS,
    READY_MS = 3 * HEARTBEAT_MS, /* A subscription begins only if every group was heard within this time. */
    TIMEOUT_ELECTIONS = 3,
    LINGER_MS = 10 * 1000,       /* The feed outlives the last subscriber, so that the next one need not wait. */
    TURN_WORK = 4 * 1024 * 1024, /* see subscriptions_deliver() */
};

void feed_init(struct feed *f, uint32_t groups)
{
    *f = (struct feed){.groups = xcalloc(groups, sizeof *f->groups)};
}

void feed_fini(struct feed *f, uint32_t groups)
{
    for (uint32_t i = 0; i < groups; i++) {
        buf_fini(&f->groups[i].inbox);
        buf_fini(&f->groups[i].fragments);
        free(f->groups[i].parked);
    }
    free(f->groups);
}

static struct feed *feed_of(const struct node *n)
{
    return &pubsub_of(n)->feed;
}

/* Returns the groups whose entries can publish messages. */
static struct group_span source_groups(const struct node *n)
{
    return node_groups_of(n, SERVICE_CACHE);
}

uint64_t feed_timeout_ms(const struct node *n)
{
    uint64_t failover_ms = READY_MS + TIMEOUT_ELECTIONS * (uint64_t)n->opt.election_ms_max;
    return n->opt.request_timeout_ms > failover_ms ? n->opt.request_timeout_ms : failover_ms;
}

/* Returns true if this node's backlog is the one from which feeds read. */
static bool is_source(const struct node *n, const struct node_group *g)
{
    return g->hosted && engine_node(n)->backlogs->of_group[g->id].open &&
           (consensus_is_bft(n->opt.protocol) || (g->leads && g->ready));
}

static uint64_t settled_index(const struct node_group *g)
{
    return MUTANT("PUBSUB_UNSETTLED") || g->applied < g->settled.index ? g->applied : g->settled.index;
}

static void put_position(struct buf *out, struct message_position p)
{
    buf_put_u64(out, p.index);
    buf_put_u32(out, p.ordinal);
}

static struct message_position read_position(struct reader *r)
{
    uint64_t index = reader_u64(r);
    return (struct message_position){index, reader_u32(r)};
}

/* --- Serving other nodes */

bool feed_on_fetch(struct node *n, const struct node_peer *from, struct reader *r)
{
    struct feed *f = feed_of(n);
    uint32_t group = reader_u32(r);
    struct parked_fetch fetch = {
        .from = from->member.id, .link = from->link, .after = read_position(r), .received_ms = n->now_ms};
    fetch.scanned = fetch.after;
    if (id_is_gateway(fetch.from)) {
        fetch.channels = reader_u64(r);
        fetch.is_urgent = reader_u8(r);
        fetch.in_message = reader_u8(r);
    }
    if (!reader_done(r) || group >= n->opt.groups) {
        return false;
    }
    struct feed_group *fg = &f->groups[group];
    fg->serve_ms = 0;
    for (uint32_t i = 0; i < fg->n_parked; i++) {
        if (fg->parked[i].from == fetch.from) {
            const struct parked_fetch *old = &fg->parked[i];
            if (old->link == fetch.link && !position_before(fetch.after, old->after) &&
                position_before(fetch.after, old->scanned)) {
                fetch.scanned = old->scanned; /* A new channel must not receive what the filter has already skipped. */
            }
            fg->parked[i] = fetch;
            return true;
        }
    }
    *array_push(fg->parked, fg->n_parked, fg->cap_parked) = fetch;
    f->n_parked++;
    return true;
}

/* Returns false if the fetch has to wait. A node that is no leader keeps it for a while, because it may become one. */
static bool finish_fetch(struct node *n, const struct node_group *g, struct parked_fetch *fetch)
{
    uint64_t waited_ms = n->now_ms - fetch->received_ms;
    if (!is_source(n, g)) {
        return waited_ms >= FETCH_RETRY_MS;
    }
    bool covered = message_backlog_covers(n, g, fetch->scanned);
    bool may_wait = covered && waited_ms < HEARTBEAT_MS && !fetch->is_urgent;
    if (may_wait && !message_backlog_has_more(n, g, fetch->scanned, settled_index(g))) {
        return false;
    }
    struct node_peer *to = requester_by_id(n, fetch->from);
    struct message_filter filter = {to != NULL ? gateway_of(to) : NULL, fetch->in_message, &fetch->skipped_bytes};
    if (to == NULL || (filter.gateway != NULL && to->link != fetch->link)) {
        return true; /* A gateway's reports end with their link, and the filter would drop its messages. */
    }
    struct buf messages = {0};
    if (covered) {
        fetch->scanned = message_backlog_read(n, g, fetch->scanned, settled_index(g), filter, &messages);
    }
    /* A gateway's cursor must stay within the backlog, so that another leader can continue from it. */
    enum { SKIPPED_BYTES_MAX = 1024 * 1024 };
    bool replies = !may_wait || messages.len > 0 || fetch->skipped_bytes >= SKIPPED_BYTES_MAX;
    if (replies) {
        struct buf *out = pubsub_begin(n, PUBSUB_MESSAGES);
        buf_put_u32(out, g->id);
        put_position(out, fetch->after);
        buf_put_u8(out, covered);
        put_position(out, fetch->scanned);
        if (filter.gateway != NULL) {
            buf_put_u64(out, fetch->channels);
        }
        buf_append_slice(out, buf_slice(&messages));
        pubsub_send(n, to);
    }
    buf_fini(&messages);
    return replies;
}

/* Returns false if no parked fetch can be answered. With hundreds of gateways, a turn cannot afford to try each. */
static bool has_news(const struct node *n, const struct node_group *g, const struct feed_group *fg)
{
    struct message_position served = position_after_entry(fg->served_index);
    return !is_source(n, g) || n->now_ms >= fg->serve_ms || !message_backlog_covers(n, g, served) ||
           message_backlog_has_more(n, g, served, settled_index(g));
}

static void serve_fetches(struct node *n, struct feed *f)
{
    for (uint32_t group = 0; group < n->opt.groups && f->n_parked > 0; group++) {
        const struct node_group *g = &n->groups[group];
        struct feed_group *fg = &f->groups[group];
        if (fg->n_parked == 0 || !has_news(n, g, fg)) {
            continue;
        }
        fg->serve_ms = is_source(n, g) ? UINT64_MAX : 0;
        fg->served_index = settled_index(g);
        for (uint32_t i = fg->n_parked; i-- > 0;) {
            uint64_t due_ms = fg->parked[i].received_ms + HEARTBEAT_MS;
            if (finish_fetch(n, g, &fg->parked[i])) {
                fg->parked[i] = fg->parked[--fg->n_parked];
                f->n_parked--;
            } else if (due_ms < fg->serve_ms) {
                fg->serve_ms = due_ms;
            }
        }
    }
}

/* --- Starting and stopping */

static void stop(struct node *n, const char *why)
{
    struct feed *f = feed_of(n);
    f->running = f->has_pending_work = false;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct feed_group *fg = &f->groups[i];
        fg->state = CURSOR_UNKNOWN;
        fg->delivered = 0;
        fg->fetch_link = 0;
        buf_fini(&fg->inbox);
        buf_fini(&fg->fragments);
    }
    subscriptions_close_fed(n, why);
}

static void cursor_received(struct node *n, struct request *r, struct reply a)
{
    struct feed *f = feed_of(n);
    struct feed_group *fg = &f->groups[r->group];
    struct reader in = reader_of(a.bytes);
    if (f->running && r->arg == f->run) {
        fg->cursor = position_after_entry(reader_u64(&in));
        fg->state = a.kind == REPLY_RESULT && in.ok ? CURSOR_KNOWN : CURSOR_UNKNOWN;
        fg->heard_ms = fg->state == CURSOR_KNOWN ? n->now_ms : fg->heard_ms;
    }
}

/* Sends an empty transaction as a linearizable read. Its reply has the index of an entry that follows every publication
 * that was acknowledged before, and precedes every later one. */
static void request_cursors(struct node *n)
{
    struct feed *f = feed_of(n);
    struct group_span groups = source_groups(n);
    struct buf unit = {0};
    unit_put(&unit, &(struct unit){.flags = UNIT_NEW_CLIENT | UNIT_TRANSACTION});
    for (uint32_t i = groups.first; i < groups.first + groups.count; i++) {
        if (f->groups[i].state == CURSOR_UNKNOWN) {
            struct request *r = request_new(n, i, REQUEST_READ, false, cursor_received);
            f->groups[i].state = CURSOR_REQUESTED;
            r->arg = f->run;
            buf_put_u8(&r->payload, SERVICE_ENGINE);
            batch_put_head(&r->payload, &(struct batch){.req = request_id_of(n, r), .wall_ms = n->wall_ms});
            buf_put_bytes(&r->payload, buf_slice(&unit));
            request_submit(n, r);
        }
    }
    buf_fini(&unit);
}

static bool is_connected(struct node *n)
{
    /* Under PBFT the feed depends on this node's own replicas, so they must be keeping up. */
    return consensus_is_bft(n->opt.protocol)
               ? node_can_serve(n)
               : n->opt.is_gateway || (!n->divergence.found && members_linked(n) >= members_quorum(n));
}

void feed_want(struct node *n)
{
    struct feed *f = feed_of(n);
    f->wanted_ms = n->now_ms;
    if (!f->running) {
        f->running = true;
        f->run++;
        f->connected_ms = n->now_ms;
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            f->groups[i].heard_ms = n->now_ms;
        }
        request_cursors(n);
    }
}

/* Returns the time since which some group has not been heard from. */
static uint64_t silent_since_ms(const struct node *n)
{
    const struct feed *f = feed_of(n);
    struct group_span groups = source_groups(n);
    uint64_t since_ms = f->connected_ms;
    for (uint32_t i = groups.first; i < groups.first + groups.count; i++) {
        since_ms = f->groups[i].heard_ms < since_ms ? f->groups[i].heard_ms : since_ms;
    }
    return since_ms;
}

bool feed_is_ready(struct node *n)
{
    const struct feed *f = feed_of(n);
    struct group_span groups = source_groups(n);
    bool ready = f->running && freshness_use(n) && n->now_ms - silent_since_ms(n) <= READY_MS;
    for (uint32_t i = groups.first; ready && i < groups.first + groups.count; i++) {
        ready = f->groups[i].state == CURSOR_KNOWN;
    }
    return ready;
}

bool feed_covers_channel(const struct node *n, uint64_t number)
{
    struct group_span groups = source_groups(n);
    bool covers = true;
    for (uint32_t i = groups.first; covers && i < groups.first + groups.count; i++) {
        covers = feed_of(n)->groups[i].channels_echoed >= number;
    }
    return covers;
}

void feed_cron(struct node *n)
{
    struct feed *f = feed_of(n);
    bool has_subscribers = n->doors->subscriptions->n_fed > 0;
    if (!f->running) {
        return;
    }
    f->wanted_ms = has_subscribers ? n->now_ms : f->wanted_ms;
    f->connected_ms = is_connected(n) ? n->now_ms : f->connected_ms;
    /* A gateway's subscribers outlast a whole timeout, and an idle leader was last heard up to a heartbeat earlier. */
    uint64_t timeout_ms = feed_timeout_ms(n) + (n->opt.is_gateway ? HEARTBEAT_MS : 0);
    if (busy_waited_ms(n, silent_since_ms(n)) > timeout_ms || busy_waited_ms(n, f->wanted_ms) > LINGER_MS) {
        stop(n, "this node has lost contact with a majority or with the leader of a group");
    } else {
        request_cursors(n);
    }
}

/* --- Receiving and delivering */

#define GAP_TEXT "this node has fallen too far behind the published messages"

bool feed_on_messages(struct node *n, struct reader *r)
{
    uint32_t group = reader_u32(r);
    struct message_position after = read_position(r);
    bool covered = reader_u8(r);
    struct message_position cursor = read_position(r);
    uint64_t channels = n->opt.is_gateway ? reader_u64(r) : 0;
    slice_t messages = slice_of(r->p, reader_left(r));
    for (struct message m; r->ok && message_next(r, &m);) {
    }
    if (!r->ok || group >= n->opt.groups || position_before(cursor, after)) {
        return false;
    }
    /* An answer is valid whoever sent it and whenever, as long as it continues at the cursor. */
    struct feed_group *fg = &feed_of(n)->groups[group];
    bool continues = after.index == fg->cursor.index && after.ordinal == fg->cursor.ordinal;
    if (fg->state != CURSOR_KNOWN || !(continues || MUTANT("PUBSUB_REPEATED")) || channels < fg->channels_echoed) {
        return true;
    }
    if (!covered) {
        stop(n, GAP_TEXT);
        return true;
    }
    buf_append_slice(&fg->inbox, messages);
    fg->cursor = cursor;
    feed_of(n)->has_new_echo |= channels > fg->channels_echoed;
    fg->channels_echoed = channels;
    fg->heard_ms = n->now_ms;
    fg->fetch_link = 0;
    return true;
}

static void send_fetch(struct node *n, const struct node_group *g, struct feed_group *fg)
{
    struct node_peer *leader = node_peer_of(n, group_leader_hint(n, g));
    uint64_t channels = n->opt.is_gateway ? n->doors->subscriptions->channels_created : 0;
    /* A new channel replaces a fetch that is parked, but waits for one that the leader answers at once. */
    bool replaces = channels > fg->channels_sent && fg->channels_sent == fg->channels_echoed;
    if (leader == NULL || !peer_linked(leader) ||
        (!replaces && leader->link == fg->fetch_link && n->now_ms - fg->fetch_ms < FETCH_RETRY_MS)) {
        return;
    }
    struct buf *out = pubsub_begin(n, PUBSUB_FETCH);
    buf_put_u32(out, g->id);
    put_position(out, fg->cursor);
    if (n->opt.is_gateway) {
        buf_put_u64(out, channels);
        buf_put_u8(out, channels > fg->channels_echoed || n->now_ms - fg->heard_ms > FETCH_RETRY_MS);
        buf_put_u8(out, fg->fragments.len > 0);
        fg->channels_sent = channels;
    }
    pubsub_send(n, leader);
    fg->fetch_link = leader->link;
    fg->fetch_ms = n->now_ms;
}

/* Delivers a message, or keeps a fragment until its message is complete. Returns the work that this took. */
static uint64_t deliver_or_collect(struct node *n, struct feed_group *fg, struct message m)
{
    if (!m.continues && fg->fragments.len == 0) {
        return subscriptions_deliver(n, &m, fg->channels_echoed);
    }
    uint64_t work = m.payload.len;
    buf_append_slice(&fg->fragments, m.payload);
    if (!m.continues) {
        m.payload = buf_slice(&fg->fragments);
        work += subscriptions_deliver(n, &m, fg->channels_echoed);
        buf_fini(&fg->fragments);
    }
    return work;
}

/* Delivers from the inbox while the turn has work left. Returns true if the inbox is empty afterwards. */
static bool drain_inbox(struct node *n, struct feed_group *fg, uint64_t *work)
{
    if (fg->inbox.len == 0) {
        return true;
    }
    struct reader r = reader_of(slice_of(fg->inbox.ptr + fg->delivered, fg->inbox.len - fg->delivered));
    for (struct message m; *work < TURN_WORK && message_next(&r, &m);) {
        *work += deliver_or_collect(n, fg, m);
    }
    fg->delivered = fg->inbox.len - reader_left(&r);
    if (reader_left(&r) == 0) {
        fg->delivered = 0;
        door_buf_used(&fg->inbox);
    }
    return fg->inbox.len == 0;
}

/* Delivers a group's messages, and asks for the next ones. Returns true if some are left for the next turn. */
static bool advance(struct node *n, const struct node_group *g, struct feed_group *fg, uint64_t *work)
{
    if (fg->inbox.len > 0 && freshness_is_pending(n)) {
        return false; /* Further messages wait in the leader's backlog. */
    }
    if (!drain_inbox(n, fg, work)) {
        return true;
    }
    if (!is_source(n, g)) {
        if (!consensus_is_bft(n->opt.protocol)) {
            send_fetch(n, g, fg);
        }
        return false;
    }
    if (!message_backlog_covers(n, g, fg->cursor)) {
        stop(n, GAP_TEXT);
        return false;
    }
    fg->cursor = message_backlog_read(n, g, fg->cursor, settled_index(g), (struct message_filter){0}, &fg->inbox);
    fg->heard_ms = n->now_ms;
    fg->fetch_link = 0;
    return !drain_inbox(n, fg, work) || message_backlog_has_more(n, g, fg->cursor, settled_index(g));
}

void feed_turn(struct node *n)
{
    struct feed *f = feed_of(n);
    struct group_span groups = source_groups(n);
    uint64_t work = 0;
    bool pending = false;
    serve_fetches(n, f);
    for (uint32_t i = 0; f->running && i < groups.count; i++) {
        uint32_t group = groups.first + (f->first_group + i) % groups.count;
        if (f->groups[group].state == CURSOR_KNOWN) {
            pending |= advance(n, &n->groups[group], &f->groups[group], &work);
        }
    }
    f->first_group += pending;
    f->has_pending_work = pending && f->running;
}
