/* Implements backoff.h. */
#include "nodes/base_node/routing/backoff.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/routing/full_disk.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

enum {
    /* Several senders may be offered the same room, so an offer is no larger than the longest write. */
    OFFER_BYTES_MAX = 4 * 1024 * 1024,
    SHORT_BYTES = 1024, /* A shorter write is repeated without a question, unless the leader is busy. */
    SPARE_BYTES_MAX = 32 * 1024 * 1024,
    ASK_MS_MIN = 10,
    PAUSE_MS_MAX = 90,
};

/* ADMIN_ROOM has a u8 of this type, the u32 group, the u32 leader that its sender knows, and two u64. A question has
 * backoff.sent_bytes in both. A leader that is ready adds its room to them, and any other node answers ROOM_NOT_READY.
 */
enum room_type { ROOM_QUESTION, ROOM_ANSWER, ROOM_NOT_READY };

struct room {
    uint64_t log, memory;
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Adds the room that this node has as the group's leader to `from`. */
static struct room add_room(const struct node *n, const struct node_group *g, struct room from)
{
    struct consensus_status status;
    consensus_status(g->consensus, &status);
    uint64_t log = UNCOMMITTED_BYTES_MAX - smaller(status.uncommitted_bytes, UNCOMMITTED_BYTES_MAX);
    uint64_t disk = DISK_UNWRITTEN_BYTES_MAX - smaller(disk_unwritten_bytes(n), DISK_UNWRITTEN_BYTES_MAX);
    uint64_t memory = n->opt.held_bytes_max == 0 ? OFFER_BYTES_MAX : n->opt.held_bytes_max - n->held_bytes + 1;
    return (struct room){from.log + smaller(smaller(log, disk), OFFER_BYTES_MAX),
                         from.memory + (node_memory_above(n, 4) ? 0 : smaller(memory, OFFER_BYTES_MAX))};
}

/* A leader's memory holds back only publishes and the engine's batches, which may append messages. */
static bool fits(struct room end, uint64_t start, slice_t payload)
{
    bool may_append = payload.ptr[0] == SERVICE_ENGINE || services_write_chain(payload) == CHAIN_PUBLISH;
    return start + smaller(payload.len, OFFER_BYTES_MAX) <= end.log && (!may_append || start < end.memory);
}

bool backoff_is_busy(struct node *n, const struct node_group *g, slice_t payload)
{
    return !fits(add_room(n, g, (struct room){0}), 0, payload);
}

static void send_room(struct node *n, struct node_peer *to, enum room_type type, uint32_t group, struct room room)
{
    uint8_t op[11 + sizeof room] = {SERVICE_ADMIN, ADMIN_ROOM, (uint8_t)type};
    le32_put(op + 3, group);
    le32_put(op + 7, n->groups[group].leader);
    le64_put(op + 11, room.log);
    le64_put(op + 19, room.memory);
    admin_notify(n, to, group, slice_of(op, sizeof op));
}

/* Returns a pause that grows with the time that the write has waited. */
static uint64_t pause_ms(const struct node *n, const struct request *r)
{
    return smaller((n->now_ms - r->began_ms) / 4, PAUSE_MS_MAX);
}

void backoff_forget_room(struct backoff *b)
{
    b->log_end = b->memory_end = 0;
    b->is_answered = false;
}

void backoff_on_send(struct request *r)
{
    r->awaits_room = r->kind == REQUEST_WRITE && r->payload.len > SHORT_BYTES;
    r->met_busy_leader = false;
}

void backoff_on_refusal(struct node *n, struct request *r, enum forward_status status)
{
    r->met_busy_leader = status == FORWARD_BUSY;
    r->busy_refusals += r->met_busy_leader;
    r->awaits_room |= r->met_busy_leader;
    /* A leader with room may still postpone a write, for example while long scripts run. */
    r->retry_ms = status == FORWARD_NOT_READY ? n->now_ms + pause_ms(n, r) : 0;
    if (r->awaits_room) {
        backoff_forget_room(&n->groups[r->group].backoff);
    }
}

/* A write that would have fitted is refused with FORWARD_NOT_READY if it follows a refused one of its chain. */
static unsigned refusals(const struct request *r)
{
    return r->busy_refusals + (r->not_ready ? 1U : 0U);
}

enum forward_status backoff_admit(struct node *n, struct request *r, node_id_t to)
{
    struct node_group *g = &n->groups[r->group];
    struct backoff *b = &g->backoff;
    struct node_peer *p = node_peer_of(n, to);
    slice_t payload = buf_slice(&r->payload);
    bool is_local = to == n->opt.self;
    bool can_ask = !is_local && p != NULL && peer_linked(p) && p->version_max >= FEATURE_LEADER_ROOM &&
                   n->opt.version_max >= FEATURE_LEADER_ROOM;
    struct room sent = {b->sent_bytes, b->sent_bytes};
    struct room end = is_local ? add_room(n, g, sent) : (struct room){b->log_end, b->memory_end};
    end.memory = r->waits ? UINT64_MAX : end.memory; /* A blocking pop appends nothing. */
    bool has_room = fits(end, b->sent_bytes, payload);
    if (!can_ask && (!r->met_busy_leader || (is_local && has_room))) {
        return FORWARD_OK;
    }
    if (can_ask && n->now_ms < r->retry_ms) {
        return FORWARD_NOT_READY;
    }
    /* A write that may have taken effect, cleans up or may wait for long must get through in the end. */
    bool must_arrive = r->uncertain > 0 || r->is_cleanup || r->waits || r->timeout_extensions > 0;
    uint64_t cost = can_ask && refusals(r) >= 2 && !must_arrive ? payload.len : 0;
    if (has_room && cost <= b->spare_bytes) {
        b->spare_bytes -= cost;
        b->sent_bytes += payload.len;
        b->ask_ms = 0;
        return FORWARD_OK;
    }
    if (!has_room && n->now_ms >= b->ask_ms) {
        b->ask_ms = n->now_ms + ASK_MS_MIN + pause_ms(n, r);
        if (can_ask) {
            send_room(n, p, ROOM_QUESTION, r->group, sent);
        } else {
            b->log_end = b->memory_end = b->sent_bytes + OFFER_BYTES_MAX; /* Only a write can find out. */
        }
    }
    return r->met_busy_leader ? FORWARD_BUSY : FORWARD_NOT_READY;
}

void backoff_request_ended(struct node *n, const struct request *r)
{
    struct backoff *b = &n->groups[r->group].backoff;
    if (r->kind == REQUEST_WRITE && refusals(r) == 0) {
        b->spare_bytes = smaller(b->spare_bytes + r->payload.len, SPARE_BYTES_MAX);
    }
}

bool backoff_receive(struct node *n, struct node_peer *p, struct reader *r)
{
    uint8_t type = reader_u8(r);
    uint32_t group = reader_u32(r);
    node_id_t leader = reader_u32(r);
    struct room room = {.log = reader_u64(r)};
    room.memory = reader_u64(r);
    if (!r->ok || type > ROOM_NOT_READY || group >= n->opt.groups || consensus_is_bft(n->opt.protocol) ||
        (type != ROOM_QUESTION && id_is_gateway(p->member.id))) {
        return false;
    }
    struct node_group *g = &n->groups[group];
    if (type == ROOM_QUESTION) {
        bool is_ready = group_leads(g) && g->ready;
        uint64_t paced_end = room.memory + smaller(full_disk_paced_room(n), OFFER_BYTES_MAX);
        room = is_ready ? add_room(n, g, room) : room;
        room.memory = smaller(room.memory, paced_end);
        send_room(n, p, is_ready ? ROOM_ANSWER : ROOM_NOT_READY, group, room);
    } else if (type == ROOM_ANSWER) {
        g->backoff.log_end = room.log;
        g->backoff.memory_end = room.memory;
        g->backoff.is_answered = true;
        n->parked_retry_ms = n->now_ms; /* Others may use the room before the next regular retry. */
    } else {
        backoff_forget_room(&g->backoff);
        route_note_leader(n, g, leader);
    }
    return true;
}
