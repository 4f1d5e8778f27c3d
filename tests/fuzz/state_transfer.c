/* Fuzzes the manifests and parts that a PBFT node fetches in a state transfer, as if more than f nodes had signed them.
 * The node's invariants must hold, and a transfer that it reports as complete must have brought it to the manifest's
 * snapshot. The target takes the place of the protocol that fetches and verifies the parts, which pbft_messages fuzzes.
 * It discards the entries after the snapshot, because service_requests fuzzes how those are applied.
 *
 * The input is a sequence of a u8 enum step and a record (fuzz_input.h). */
#include "fuzz_input.h"
#include "fuzz_node.h"

#include "consensus/pbft/pbft_crypto.h"
#include "consensus/protocol.h"
#include "nodes/node_state.h"

#include <sodium.h>

enum step {
    STEP_MANIFEST = 'M', /* The header of a manifest, which lists the parts that follow it. */
    STEP_PART = 'P',
    STEP_LOST_PART = 'L', /* A part that never arrives, so that the next manifest interrupts the transfer. */
};
enum { MEMBERS = 4, PARTS_MAX = 32, TRANSFERS_MAX = 4, TRANSFER_MS = 10 };

static struct one_node o;

/* The transfer in progress. The manifest's header counts as the part at index 0. */
static struct transfer {
    struct buf manifest;
    slice_t parts[PARTS_MAX];
    bool lost[PARTS_MAX], wanted[PARTS_MAX];
    uint32_t count, next;
} transfer;

static bool take_part(struct replica *r, struct consensus_part_in *out)
{
    struct transfer *t = &transfer;
    (void)r;
    while (t->next > 0 && t->next < t->count && !t->wanted[t->next]) {
        t->next++;
    }
    if (t->count == 0 || t->next > t->count || (t->next < t->count && t->lost[t->next])) {
        return false;
    }
    if (t->next == 0) {
        *out = (struct consensus_part_in){.kind = CONSENSUS_MANIFEST, .bytes = buf_slice(&t->manifest)};
    } else if (t->next < t->count) {
        *out = (struct consensus_part_in){.kind = CONSENSUS_PART, .part = t->next + 1, .bytes = t->parts[t->next]};
    } else {
        *out = (struct consensus_part_in){.kind = CONSENSUS_PARTS_END};
    }
    t->next++;
    return true;
}

static void request_parts(struct replica *r, const uint8_t *want, uint32_t n)
{
    (void)r;
    syn_assert(n == transfer.count);
    for (uint32_t i = 0; i < n; i++) {
        transfer.wanted[i] = want[i] != 0;
    }
}

static void discard_entries(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries)
{
    (void)r, (void)first_index, (void)run, (void)n_entries;
}

static void transfer_done(struct replica *r, bool ok)
{
    (void)r;
    syn_assert(!ok || o.node->groups[0].applied >= le64_get(transfer.manifest.ptr));
}

static void hash(void *ctx, slice_t bytes, struct pbft_digest *out)
{
    (void)ctx;
    crypto_hash_sha256(out->b, bytes.len > 0 ? bytes.ptr : (const uint8_t *)"", bytes.len);
}

/* No peer reads the node's messages, so they need no real signature. */
static void sign(void *ctx, slice_t bytes, struct pbft_sig *out)
{
    (void)ctx, (void)bytes;
    memset(out, 1, sizeof *out);
}

static void configure(struct node_options *options)
{
    static const struct pbft_crypto crypto = {.hash = hash, .sign = sign};
    options->groups = 1;
    options->replication_factor = MEMBERS;
    options->crypto = &crypto;
    options->clock_slack_ms = 1000;
    options->sim_checks = false;
}

/* Starts a node with an empty replica, as if it had heard from all members that the cluster is new. */
static void start_node(void)
{
    static struct protocol pbft;
    pbft = *consensus_protocol("pbft");
    pbft.take_part = take_part;
    pbft.request_parts = request_parts;
    pbft.append_verified = discard_entries;
    pbft.state_transfer_done = transfer_done;
    one_options = configure;
    one_start_on(&o, MEMBERS, 1, &pbft);
    struct node_group *g = &o.node->groups[0];
    group_host(o.node, g, &(struct consensus_recovered){.config = g->placement});
    o.node->bootstrap.waiting = false;
}

/* Reads a manifest's header and the parts that follow it into `transfer`. */
static void read_transfer(struct reader *r)
{
    struct transfer *t = &transfer;
    do {
        t->lost[t->count] = reader_u8(r) == STEP_LOST_PART;
        slice_t part = t->parts[t->count] = take_record(r);
        struct pbft_digest item = {0};
        if (t->count++ > 0) {
            hash(NULL, part, &item);
        } else if (part.len > 0) {
            memcpy(item.b, part.ptr, part.len < sizeof item.b ? part.len : sizeof item.b);
        }
        buf_append(&t->manifest, item.b, sizeof item.b);
    } while (t->count < PARTS_MAX && r->ok && reader_left(r) > 0 && *r->p != STEP_MANIFEST);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(slice_of(data, size));
    start_node();
    for (int i = 0; i < TRANSFERS_MAX && r.ok && reader_left(&r) > 0 && !o.stopped; i++) {
        read_transfer(&r);
        group_touch(o.node, &o.node->groups[0]);
        one_run(&o, TRANSFER_MS);
        node_check(o.node);
        buf_fini(&transfer.manifest);
        transfer = (struct transfer){0};
    }
    one_stop(&o);
    return 0;
}
