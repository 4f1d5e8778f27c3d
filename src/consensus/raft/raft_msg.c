/* Converts Raft messages to and from the generic form that the node transmits, and validates received ones.
 *
 * The validation is stateless. Checks that need the replica's state are in the message handlers. */
#include "consensus/raft/raft_msg.h"

/* The index of each field in consensus_msg.numbers. The order is part of the wire format and must not change. */
enum { AT_TERM, AT_INDEX, AT_LOG_TERM, AT_COMMIT, AT_CTX, AT_HINT, AT_REJECT, AT_FLAG, AT_N_ENTRIES };

enum { APPEND_DATA_BYTES_MAX = 1 << 30 };
/* The largest index or term accepted. It is low enough that arithmetic on such numbers cannot overflow. */
static const uint64_t NUMBER_MAX = UINT64_C(1) << 62;

void raft_msg_put(const struct raft_msg *m, struct consensus_msg *out)
{
    *out = (struct consensus_msg){.type = m->type,
                                  .group = m->group,
                                  .from = m->from,
                                  .to = m->to,
                                  .data = m->data,
                                  .numbers = {[AT_TERM] = m->term,
                                              [AT_INDEX] = m->index,
                                              [AT_LOG_TERM] = m->log_term,
                                              [AT_COMMIT] = m->commit,
                                              [AT_CTX] = m->ctx,
                                              [AT_HINT] = m->hint,
                                              [AT_REJECT] = m->reject,
                                              [AT_FLAG] = m->sleep || m->last || m->no_answer || m->amnesiac,
                                              [AT_N_ENTRIES] = m->n_entries}};
}

void raft_msg_get(const struct consensus_msg *msg, struct raft_msg *out)
{
    const uint64_t *n = msg->numbers;
    bool flag = n[AT_FLAG] != 0;
    *out = (struct raft_msg){.type = (enum msg_type)msg->type,
                             .group = msg->group,
                             .from = msg->from,
                             .to = msg->to,
                             .term = n[AT_TERM],
                             .index = n[AT_INDEX],
                             .log_term = n[AT_LOG_TERM],
                             .commit = n[AT_COMMIT],
                             .ctx = n[AT_CTX],
                             .hint = n[AT_HINT],
                             .reject = n[AT_REJECT] != 0,
                             .n_entries = (uint32_t)n[AT_N_ENTRIES],
                             .data = msg->data};
    switch (out->type) {
    case MSG_HEARTBEAT:
        out->sleep = flag;
        break;
    case MSG_SNAPSHOT:
        out->last = flag;
        break;
    case MSG_APPEND:
        out->no_answer = flag;
        break;
    case MSG_APPEND_REPLY:
    case MSG_HEARTBEAT_REPLY:
    case MSG_SNAPSHOT_REPLY:
        out->amnesiac = flag;
        break;
    default:
        break;
    }
}

static const char *entries_invalid(const struct raft_msg *m)
{
    struct reader r = reader_of(m->data);
    struct entry e;
    uint64_t term = m->log_term;
    uint32_t n = 0;
    while (entry_decode(&r, &e)) {
        if (e.term == 0 || e.term < term || e.term > m->term) {
            return "entry_term";
        }
        struct consensus_config config;
        if (e.type == ENTRY_CONFIG && (!consensus_config_decode(e.payload, &config) || config.count == 0)) {
            return "entry_config";
        }
        term = e.term;
        n++;
    }
    if (!r.ok) {
        return "entry_malformed";
    }
    return n == m->n_entries ? NULL : "entry_count";
}

static const char *snapshot_invalid(const struct raft_msg *m)
{
    if (m->index == 0 || m->log_term == 0) {
        return "snapshot_position";
    }
    if (m->hint > NUMBER_MAX) {
        return "offset_too_large";
    }
    return m->data.len == 0 && !m->last ? "snapshot_empty_chunk" : NULL;
}

static const char *fields_invalid(const struct raft_msg *m)
{
    if (m->from == 0 || m->to == 0 || m->from == m->to) {
        return "address";
    }
    if (m->term == 0 || m->term > NUMBER_MAX || m->log_term > m->term) {
        return "term";
    }
    if (m->index > NUMBER_MAX || m->commit > NUMBER_MAX) {
        return "index_too_large";
    }
    if (m->data.len > APPEND_DATA_BYTES_MAX) {
        return "data_too_large";
    }
    if (m->type != MSG_APPEND && m->n_entries != 0) {
        return "entries_unexpected";
    }
    if (m->type != MSG_APPEND && m->type != MSG_SNAPSHOT && m->data.len != 0) {
        return "data_unexpected";
    }
    bool position = m->type == MSG_PRE_VOTE || m->type == MSG_VOTE || m->type == MSG_APPEND;
    if (position && (m->index == 0) != (m->log_term == 0)) {
        return "position";
    }
    if (m->type == MSG_APPEND) {
        return entries_invalid(m);
    }
    return m->type == MSG_SNAPSHOT ? snapshot_invalid(m) : NULL;
}

const char *raft_msg_invalid(const struct consensus_msg *msg)
{
    const uint64_t *n = msg->numbers;
    if (msg->type <= MSG_NONE || msg->type >= MSG_TYPES) {
        return "type";
    }
    if (n[AT_REJECT] > 1 || n[AT_FLAG] > 1 || n[AT_N_ENTRIES] > UINT32_MAX) {
        return "out_of_range";
    }
    struct raft_msg m;
    raft_msg_get(msg, &m);
    return fields_invalid(&m);
}

void raft_msg_facts(const struct consensus_msg *msg, struct consensus_msg_facts *out)
{
    const uint64_t *n = msg->numbers;
    bool granted = n[AT_REJECT] == 0;
    *out = (struct consensus_msg_facts){
        .entries = msg->type == MSG_APPEND, .chunk = msg->type == MSG_SNAPSHOT, .term = n[AT_TERM]};
    out->to_member = out->entries || out->chunk || msg->type == MSG_HEARTBEAT;
    out->grants_pre_vote = msg->type == MSG_PRE_VOTE_REPLY && granted;
    if (msg->type == MSG_VOTE) {
        out->promise = "its own candidacy";
        out->vote = msg->from;
    } else if (msg->type == MSG_VOTE_REPLY && granted) {
        out->promise = "a vote";
        out->vote = msg->to;
    } else if (msg->type == MSG_APPEND_REPLY && granted && n[AT_FLAG] == 0) {
        out->promise = "entries";
        out->index = n[AT_INDEX];
    }
}
