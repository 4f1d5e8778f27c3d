/* Implements the toy consensus protocol (toy.h), which has no votes, elections or snapshots. An entry is committed once
 * it is on the first member's disk, and the other members poll that member for the next entry. If the first member
 * loses its disk, the group is lost. */
#include "toy.h"

#include "utils/assert.h"

#include <stdlib.h>

/* The numbers of a POLL message are the sender's last index and its read round. The numbers of a REPLY are the index of
 * the entry in `data`, the read round, and the commit index. */
enum { POLL = 1, REPLY, READS_MAX = 64 };

struct toy_peer {
    node_id_t id;
    uint64_t next, round;
    bool polled, reading;
    /* The entry at index old_at, read back from the log because it is no longer in memory. */
    struct buf old;
    uint64_t old_at;
};

struct replica {
    struct consensus_options o;
    struct consensus_config config;
    /* The entries (base, last] are in memory. `written` is the last index at start-up. */
    uint64_t term, base, last, taken, durable, commit, applied, written;
    struct buf *entries;
    struct toy_peer peers[CONSENSUS_MEMBERS_MAX];
    uint64_t beat_at_ms, round, confirmed, confirmed_at;
    struct {
        uint64_t ctx, round;
    } reads[READS_MAX];
    uint32_t n_reads;
    bool poll_due;
    /* The number of starts, persisted in the log's notes. Read rounds are numbered from it, so that a reply meant for
     * an earlier start cannot confirm a read of this one. */
    uint8_t starts;
    /* The numbers of writes issued and completed. The first write stores `starts`, and each later one stores an
     * entry. */
    uint64_t writes, writes_done;
};

static node_id_t decider(const struct replica *r)
{
    return r->config.count > 0 ? r->config.members[0].id : 0;
}

static bool decides(const struct replica *r)
{
    return decider(r) == r->o.self;
}

static void push(struct replica *r, slice_t encoded)
{
    r->entries = realloc(r->entries, (r->last - r->base + 1) * sizeof *r->entries);
    syn_assert(r->entries != NULL);
    struct buf *e = &r->entries[r->last++ - r->base];
    buf_init(e);
    buf_append_slice(e, encoded);
}

static bool toy_entry_at(const struct replica *r, uint64_t index, struct entry *out)
{
    struct reader in =
        reader_of(index > r->base && index <= r->last ? buf_slice(&r->entries[index - r->base - 1]) : SLICE_NONE);
    bool found = entry_decode(&in, out);
    out->index = index;
    return found;
}

static uint64_t toy_term_at(const struct replica *r, uint64_t index)
{
    struct entry e;
    return toy_entry_at(r, index, &e) ? e.term : 0;
}

static struct replica *toy_create(const struct consensus_options *o, const struct consensus_recovered *rec,
                                  uint64_t now_ms)
{
    struct replica *r = calloc(1, sizeof *r);
    syn_assert(r != NULL);
    r->o = *o;
    r->config = rec->config;
    /* A new term is needed because the last entries before the restart may be lost, and their indexes reused. */
    r->term = rec->term + 1;
    r->base = rec->applied_index > rec->snapshot_index ? rec->applied_index : rec->snapshot_index;
    r->last = r->taken = r->durable = r->commit = r->applied = r->written = r->base;
    r->beat_at_ms = now_ms;
    r->starts = rec->notes.len > 0 ? (uint8_t)(rec->notes.ptr[0] + 1) : 1;
    r->round = r->confirmed = (uint64_t)r->starts << 32;
    for (uint32_t i = 0; i < r->config.count; i++) {
        r->peers[i] = (struct toy_peer){.id = r->config.members[i].id, .next = UINT64_MAX};
    }
    return r;
}

static void toy_destroy(struct replica *r)
{
    for (uint64_t i = r->base; i < r->last; i++) {
        buf_fini(&r->entries[i - r->base]);
    }
    for (uint32_t i = 0; i < r->config.count; i++) {
        buf_fini(&r->peers[i].old);
    }
    free(r->entries);
    free(r);
}

static void toy_restore_entries(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries)
{
    struct reader in = reader_of(run);
    struct entry e;
    syn_assert(n_entries == 0 || first_index == r->last + 1);
    for (const uint8_t *from = in.p; entry_decode(&in, &e); from = in.p) {
        push(r, slice_of(from, (size_t)(in.p - from)));
    }
    syn_assert(r->last <= 1 || r->starts > 1); /* A new group has only one entry. */
    r->taken = r->durable = r->commit = r->written = r->last;
}

static void toy_status(const struct replica *r, struct consensus_status *out)
{
    *out = (struct consensus_status){.leads = decides(r),
                                     .ready = decides(r) && r->writes_done > 0,
                                     .role_name = decides(r) ? "LEADER" : "FOLLOWER",
                                     .term = r->term,
                                     .leader = decider(r),
                                     .commit = r->commit,
                                     .applied = r->applied,
                                     .first = r->base + 1,
                                     .last = r->last,
                                     .last_term = r->term,
                                     .durable = r->durable,
                                     .why_no_leader = decider(r) != 0 ? NULL : "it has no members"};
}

static struct consensus_capabilities toy_capabilities(const struct replica *r)
{
    return (struct consensus_capabilities){
        .reply = decides(r), .trust_replies = true, .read = true, .keep_time = decides(r), .grant_leases = decides(r)};
}

static struct consensus_capabilities wary_capabilities(const struct replica *r)
{
    return (struct consensus_capabilities){.read = true, .keep_time = decides(r)};
}

struct protocol toy_wary(void)
{
    struct protocol p = TOY;
    p.capabilities = wary_capabilities;
    return p;
}

static const char *toy_msg_invalid(const struct consensus_msg *m)
{
    struct reader in = reader_of(m->data);
    struct entry e;
    bool entry = m->type == REPLY && m->data.len > 0;
    return (m->type != POLL && m->type != REPLY) || entry_decode(&in, &e) != entry || !reader_done(&in) ? "toy" : NULL;
}

static void toy_msg_facts(const struct consensus_msg *m, struct consensus_msg_facts *out)
{
    *out = (struct consensus_msg_facts){.to_member = m->type == REPLY, .entries = m->type == REPLY};
    if (m->data.len > 0) {
        out->promise = "a decision";
        out->index = m->numbers[0];
    }
}

static void on_reply(struct replica *r, const struct consensus_msg *m)
{
    if (m->data.len > 0 && m->numbers[0] == r->last + 1) {
        push(r, m->data);
        r->commit = r->last;
    }
    if (m->numbers[1] > r->confirmed) {
        r->confirmed = m->numbers[1];
        r->confirmed_at = m->numbers[2];
    }
}

static bool toy_step(struct replica *r, const struct consensus_msg *m, bool short_of_memory, uint64_t now_ms)
{
    (void)now_ms;
    if (m->type == REPLY && m->from == decider(r) && !short_of_memory) {
        on_reply(r, m);
    }
    for (uint32_t i = 0; i < r->config.count && m->type == POLL && decides(r); i++) {
        struct toy_peer *p = &r->peers[i];
        if (p->id == m->from) {
            p->next = m->numbers[0] + 1;
            p->round = m->numbers[1];
            p->polled = true;
        }
    }
    return true;
}

static void toy_tick(struct replica *r, uint64_t now_ms)
{
    if (now_ms >= r->beat_at_ms) {
        r->beat_at_ms = now_ms + r->o.heartbeat_ms;
        r->poll_due = true;
    }
}

static uint64_t toy_deadline_ms(const struct replica *r)
{
    return decides(r) ? UINT64_MAX : r->beat_at_ms;
}

static bool toy_take_persist(struct replica *r, struct consensus_persist *out)
{
    if (r->writes > 0 && r->taken == r->last) {
        return false;
    }
    *out = (struct consensus_persist){.persist_no = ++r->writes, .term = r->term, .commit = r->commit};
    if (r->writes == 1) {
        out->notes = slice_of(&r->starts, 1);
        out->notes_replace = true;
    } else {
        out->first_index = ++r->taken;
        out->n_entries = 1;
        out->entries = buf_slice(&r->entries[r->taken - r->base - 1]);
    }
    return true;
}

static void toy_persisted(struct replica *r, uint64_t persist_no)
{
    r->writes_done = persist_no;
    r->durable = r->written + persist_no - 1;
    r->commit = decides(r) ? r->durable : r->commit;
}

static enum propose_result toy_propose(struct replica *r, enum entry_type type, slice_t payload, uint64_t now_ms,
                                       uint64_t *index)
{
    (void)now_ms;
    if (!decides(r) || r->writes_done == 0) {
        return decides(r) ? PROPOSE_BUSY : PROPOSE_NOT_LEADER;
    }
    struct buf b = {0};
    entry_encode(&b, r->term, type, payload);
    push(r, buf_slice(&b));
    buf_fini(&b);
    *index = r->last;
    return PROPOSE_OK;
}

static bool toy_read(struct replica *r, uint64_t ctx, uint64_t now_ms)
{
    (void)now_ms;
    if (r->n_reads == READS_MAX) {
        return false;
    }
    r->reads[r->n_reads].ctx = ctx;
    r->reads[r->n_reads++].round = ++r->round;
    r->poll_due = true;
    return true;
}

static bool toy_take_read(struct replica *r, uint64_t *ctx, uint64_t *index)
{
    if (r->n_reads == 0 || (!decides(r) && r->reads[0].round > r->confirmed)) {
        return false;
    }
    *ctx = r->reads[0].ctx;
    *index = decides(r) ? r->commit : r->confirmed_at;
    memmove(r->reads, r->reads + 1, --r->n_reads * sizeof r->reads[0]);
    return true;
}

static bool toy_take_msg(struct replica *r, struct consensus_msg *out)
{
    *out = (struct consensus_msg){.type = decides(r) ? REPLY : POLL,
                                  .group = r->o.group,
                                  .from = r->o.self,
                                  .to = decider(r),
                                  .numbers = {r->last, r->round}};
    if (!decides(r)) {
        bool poll_due = r->poll_due && r->writes_done > 0 && out->to != 0;
        r->poll_due = r->poll_due && !poll_due;
        return poll_due;
    }
    for (uint32_t i = 0; i < r->config.count; i++) {
        struct toy_peer *p = &r->peers[i];
        bool old = p->next == p->old_at, more = old || (p->next <= r->commit && p->next > r->base);
        if (p->id != r->o.self && (more || p->polled)) {
            *out = (struct consensus_msg){.type = REPLY,
                                          .group = r->o.group,
                                          .from = r->o.self,
                                          .to = p->id,
                                          .numbers = {p->next, p->round, r->commit}};
            out->data = old ? buf_slice(&p->old) : more ? buf_slice(&r->entries[p->next - r->base - 1]) : SLICE_NONE;
            p->next += more;
            p->polled = false;
            return true;
        }
    }
    return false;
}

static bool toy_wants_entries(struct replica *r, node_id_t *to, uint64_t *from, uint64_t *upto)
{
    for (uint32_t i = 0; i < r->config.count && decides(r); i++) {
        struct toy_peer *p = &r->peers[i];
        if (p->next <= r->base && p->next != p->old_at && !p->reading) {
            p->reading = true;
            *to = p->id;
            *from = *upto = p->next;
            return true;
        }
    }
    return false;
}

static void toy_entries(struct replica *r, node_id_t to, uint64_t from, slice_t run, uint32_t n_entries)
{
    for (uint32_t i = 0; i < r->config.count; i++) {
        struct toy_peer *p = &r->peers[i];
        p->reading = p->reading && p->id != to;
        if (p->id == to && p->next == from && n_entries == 1) {
            buf_clear(&p->old);
            buf_append_slice(&p->old, run);
            p->old_at = from;
        }
    }
}

static bool toy_take_committed(struct replica *r, struct entry *out)
{
    return r->applied < r->commit && toy_entry_at(r, ++r->applied, out);
}

static const struct consensus_config *toy_config(const struct replica *r)
{
    return &r->config;
}

const struct protocol TOY = {
    .name = "toy",
    .create = toy_create,
    .destroy = toy_destroy,
    .restore_entries = toy_restore_entries,
    .status = toy_status,
    .capabilities = toy_capabilities,
    .msg_invalid = toy_msg_invalid,
    .msg_facts = toy_msg_facts,
    .step = toy_step,
    .tick = toy_tick,
    .deadline_ms = toy_deadline_ms,
    .persisted = toy_persisted,
    .propose = toy_propose,
    .read = toy_read,
    .take_persist = toy_take_persist,
    .take_msg = toy_take_msg,
    .take_committed = toy_take_committed,
    .take_read = toy_take_read,
    .term_at = toy_term_at,
    .entry_at = toy_entry_at,
    .config_now = toy_config,
    .config_applied = toy_config,
    .wants_entries = toy_wants_entries,
    .entries = toy_entries,
};
