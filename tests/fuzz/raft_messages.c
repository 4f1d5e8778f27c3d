/* Fuzzes the contents of the messages that one Raft replica receives. Raft trusts its peers, so a message that is well
 * formed but false may make the replica commit the wrong entries. Even then the replica must not fail an assertion or
 * break its own invariants, its term and commit index must never decrease, and it must apply entries in order.
 *
 * The input is a sequence of steps, each a u8 kind and a u8 argument. A kind below MSG_TYPES is a message: the argument
 * holds its sender and flags, and six numbers and a record (fuzz_input.h) follow. Other kinds are local events. */
#include "fuzz_input.h"

#include "consensus/raft/raft_msg.h"

enum { SELF = 1, NODES = 4, STEPS_MAX = 256, TICK_MS = 4, CHUNK_BYTES = 4 };
/* The low two bits of a message's argument choose its sender. */
enum { ARGUMENT_REJECT = 4, ARGUMENT_FLAG = 8 };

enum local_event {
    LOCAL_TICK = MSG_TYPES,
    LOCAL_DISK_DONE,
    LOCAL_PROPOSE,
    LOCAL_READ,
    LOCAL_CHANGE_CONFIG,
    LOCAL_TRANSFER,
    LOCAL_PEER_LOST,
    LOCAL_SNAPSHOT,
    LOCAL_FORGET,
    LOCAL_MAY_VOTE,
    LOCAL_ALLOW_QUIESCE,
    STEP_KINDS,
};

struct host {
    struct consensus *replica;
    uint64_t now_ms, persist_no;
    struct consensus_status status; /* as of the end of the last turn */
    uint64_t applied;
    /* The term of each entry that was applied after index `terms_after`, as a u64. It stands in for the log on disk. */
    struct buf terms;
    uint64_t terms_after;
    struct consensus_install install; /* The chunk that the disk is writing. Its index is 0 if there is none. */
};

/* Bit i of `bits` makes node i + 1 a member, and bit i + NODES makes that member a learner. */
static struct consensus_config config_of(uint8_t bits)
{
    struct consensus_config config = {0};
    for (uint32_t i = 0; i < NODES; i++) {
        if (bits >> i & 1) {
            config.members[config.count++] = (struct consensus_member){.id = i + 1, .voter = !(bits >> NODES >> i & 1)};
        }
    }
    return config;
}

/* Encodes the entries that `r` describes, each as a number for its term, a u8 type and a u8 for config_of. */
static uint32_t encode_entries(struct reader r, struct buf *out)
{
    struct buf payload = {0};
    uint32_t n = 0;
    for (; r.ok && reader_left(&r) > 0; n++) {
        uint64_t term = take_number(&r);
        enum entry_type type = reader_u8(&r);
        struct consensus_config config = config_of(reader_u8(&r));
        buf_clear(&payload);
        consensus_config_encode(&config, &payload);
        entry_encode(out, term, type, buf_slice(&payload));
    }
    buf_fini(&payload);
    return n;
}

static void receive(struct host *h, enum msg_type type, uint8_t argument, struct reader *r)
{
    struct raft_msg m = {.type = type,
                         .from = 1 + argument % NODES,
                         .to = SELF,
                         .reject = argument & ARGUMENT_REJECT,
                         .last = argument & ARGUMENT_FLAG};
    uint64_t *numbers[] = {&m.term, &m.index, &m.log_term, &m.commit, &m.ctx, &m.hint};
    for (size_t i = 0; i < COUNT(numbers); i++) {
        *numbers[i] = take_number(r);
    }
    struct buf entries = {0};
    m.data = take_record(r);
    if (type == MSG_APPEND) {
        m.n_entries = encode_entries(reader_of(m.data), &entries);
        m.data = buf_slice(&entries);
    }
    struct consensus_msg msg;
    raft_msg_put(&m, &msg);
    if (consensus_msg_invalid(NULL, &msg) == NULL) {
        consensus_step(h->replica, &msg, false, h->now_ms);
    }
    buf_fini(&entries);
}

/* Completes the pending writes. A snapshot is installed with the members in `bits`, or is damaged if there are none. */
static void finish_disk(struct host *h, uint8_t bits)
{
    struct consensus_install in = h->install;
    struct consensus_config config = config_of(bits);
    h->install.index = 0;
    consensus_persisted(h->replica, h->persist_no);
    if (in.index != 0 && !in.last) {
        consensus_install_progress(h->replica, in.index, in.offset + in.data.len);
    }
    if (in.index != 0 && config.count == 0) {
        consensus_install_failed(h->replica, in.index);
    } else if (in.index != 0 && in.last) {
        consensus_installed(h->replica, in.index, in.term, &config);
        h->applied = h->terms_after = in.index;
        buf_clear(&h->terms);
    }
}

static void handle_local(struct host *h, enum local_event event, uint8_t argument)
{
    struct consensus *c = h->replica;
    struct consensus_config config = config_of(argument);
    uint64_t index, stable = h->applied < h->status.durable ? h->applied : h->status.durable;
    if (event == LOCAL_TICK) {
        h->now_ms += (uint64_t)argument * TICK_MS;
        consensus_tick(c, h->now_ms);
    } else if (event == LOCAL_DISK_DONE) {
        finish_disk(h, argument);
    } else if (event == LOCAL_PROPOSE) {
        consensus_propose(c, ENTRY_NORMAL, SLICE_LIT("entry"), h->now_ms, &index);
    } else if (event == LOCAL_READ && consensus_capabilities(c).read) {
        consensus_read(c, argument, h->now_ms);
    } else if (event == LOCAL_CHANGE_CONFIG) {
        consensus_change_config(c, &config, h->now_ms, &index);
    } else if (event == LOCAL_TRANSFER) {
        consensus_transfer(c, 1 + argument % NODES, h->now_ms);
    } else if (event == LOCAL_PEER_LOST) {
        consensus_peer_lost(c, SELF + 1 + argument % (NODES - 1), h->now_ms);
    } else if (event == LOCAL_SNAPSHOT && consensus_term_at(c, stable) != 0) {
        consensus_snapshot_made(c, stable, consensus_term_at(c, stable), stable + 1);
    } else if (event == LOCAL_FORGET) {
        consensus_forget(c, stable + 1);
    } else if (event == LOCAL_MAY_VOTE) {
        consensus_set_may_vote(c, argument % 2 == 1);
    } else if (event == LOCAL_ALLOW_QUIESCE) {
        consensus_allow_quiesce(c, argument % 2 == 1, h->now_ms);
    }
}

/* Answers a leader's requests for the snapshot, which has two chunks, and for entries that have left its memory. */
static void read_disk(struct host *h)
{
    node_id_t to;
    uint64_t index, offset, from, upto;
    while (consensus_wants_chunk(h->replica, &to, &index, &offset)) {
        slice_t chunk = offset <= CHUNK_BYTES ? SLICE_LIT("data") : SLICE_NONE;
        consensus_chunk(h->replica, to, index, offset, chunk, offset == CHUNK_BYTES);
    }
    while (consensus_wants_entries(h->replica, &to, &from, &upto)) {
        struct buf run = {0};
        syn_assert(from > h->terms_after && from <= upto && upto <= h->applied);
        for (index = from; index <= upto; index++) {
            uint64_t term = le64_get(h->terms.ptr + (index - h->terms_after - 1) * sizeof term);
            entry_encode(&run, term, ENTRY_NOOP, SLICE_NONE);
        }
        consensus_entries(h->replica, to, from, buf_slice(&run), (uint32_t)(upto - from + 1));
        buf_fini(&run);
    }
}

static void end_turn(struct host *h)
{
    struct consensus *c = h->replica;
    for (struct consensus_persist write; consensus_take_persist(c, &write);) {
        h->persist_no = write.persist_no;
    }
    read_disk(h);
    for (struct consensus_msg m; consensus_take_msg(c, &m);) {
        syn_assert(m.from == SELF && m.to != SELF && m.to != 0);
    }
    for (struct entry e; consensus_take_committed(c, &e); h->applied++) {
        syn_assert(e.index == h->applied + 1);
        buf_put_u64(&h->terms, e.term);
    }
    struct consensus_status before = h->status;
    consensus_status(c, &h->status);
    syn_assert(h->status.term >= before.term && h->status.commit >= before.commit);
    for (uint64_t ctx, index; consensus_take_read(c, &ctx, &index);) {
        syn_assert(index <= h->status.commit);
    }
    if (h->install.index == 0 && consensus_take_install(c, &h->install) && h->install.last) {
        syn_assert(consensus_install_complete(c, h->install.index));
    }
    consensus_check(c);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct consensus_options options = {.self = SELF,
                                        .seed = 1,
                                        .election_ms_min = 150,
                                        .election_ms_max = 300,
                                        .heartbeat_ms = 50,
                                        .append_bytes_max = 64,
                                        .inflight_msgs_max = 2};
    struct host h = {.now_ms = 1};
    h.replica = consensus_new(&options, &(struct consensus_recovered){.config = config_of(0x07)}, h.now_ms);
    struct reader r = reader_of(slice_of(data, size));
    for (int i = 0; i < STEPS_MAX && r.ok && reader_left(&r) >= 2; i++) {
        uint8_t kind = reader_u8(&r) % STEP_KINDS, argument = reader_u8(&r);
        if (kind < MSG_TYPES) {
            receive(&h, kind, argument, &r);
        } else {
            handle_local(&h, kind, argument);
        }
        end_turn(&h);
    }
    consensus_free(h.replica);
    buf_fini(&h.terms);
    return 0;
}
