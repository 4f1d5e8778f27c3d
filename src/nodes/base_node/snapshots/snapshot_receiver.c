/* A follower's side of a snapshot transfer under Raft (snapshot_receiver.h).
 *
 * The leader offers its snapshot and its backlog files as one stream of bytes, and sends the chunk at whatever offset
 * the follower asks for. The follower reads the snapshot's head first, whose table lists the leader's messages. It then
 * fetches only the messages that it lacks, into backlog files of its own. Next it writes the snapshot, with a table of
 * those files in place of the leader's. Once that is durable, it loads the snapshot from its disk.
 *
 * Until the loading begins, g->install.machine holds one machine, which collects the messages. It outlives a transfer
 * that starts over, so that no message is fetched twice. */
#include "nodes/base_node/snapshots/snapshot_receiver.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"
#include "storage/snapshot_stream.h"
#include "utils/alloc.h"

#include <inttypes.h>
#include <stdlib.h>

enum { READ_BYTES = 1 << 20, RESTORE_BYTES = 256 * 1024 };

enum receive_phase {
    RECEIVE_HEAD,     /* The snapshot is decoded up to the end of its table of messages. */
    RECEIVE_MESSAGES, /* The missing messages are fetched. */
    RECEIVE_CONTENT,  /* The rest of the snapshot is fetched and written. */
    RECEIVE_SYNC,     /* The last write is in flight. */
    RECEIVE_LOAD,
};

/* A range of the leader's stream that holds missing messages. */
struct missing_range {
    uint64_t offset;
    uint32_t bytes;
};

struct snapshot_receiver {
    enum receive_phase phase;
    uint64_t heard_ms; /* When the leader last sent a chunk. */
    bool has_chunk;    /* Consensus is waiting for an answer to `chunk`. */
    struct consensus_install chunk;
    struct snapshot_decoder decoder;
    /* The snapshot's bytes that are not written yet or, while it is loaded, those read last. */
    struct buf content;
    size_t table_at, table_end;    /* The table's position in `content`, including its length. */
    struct missing_range *missing; /* The ranges ascend, and those before `next_missing` have arrived. */
    size_t n_missing, next_missing;
    struct buf messages; /* What has arrived of the next missing range. */
    uint64_t read_bytes; /* How much of the snapshot has been read for loading. */
    size_t restored;     /* How much of `content` has been loaded. */
};

void snapshot_receiver_free(struct node_group *g)
{
    struct snapshot_receiver *r = g->receiver;
    if (r == NULL) {
        return;
    }
    if (r->phase >= RECEIVE_CONTENT) {
        g->snap.making = false;
    }
    snapshot_decoder_fini(&r->decoder);
    buf_fini(&r->content);
    buf_fini(&r->messages);
    free(r->missing);
    free(r);
    g->receiver = NULL;
}

/* Ends the transfer, and makes the leader start over if it is still sending. */
static void abandon(struct node *n, struct node_group *g)
{
    consensus_install_failed(g->consensus, g->receiver->decoder.index);
    snapshot_receiver_free(g);
    snapshot_install_abandon(n, g);
    group_touch(n, g);
}

static void refuse(struct node *n, struct node_group *g, const char *why)
{
    node_log(n, LOG_WARN, ABOUT_GROUP(SNAPSHOT_FAILED, g->id),
             "group %u: received snapshot at index %" PRIu64 " refused: %s", g->id, g->receiver->decoder.index, why);
    if (!g->state_released) {
        abandon(n, g);
        space_transfer_failed(n, g);
    } else if (!n->version_too_old) {
        node_log(n, LOG_ERROR, ABOUT_GROUP(DAMAGED, g->id),
                 "group %u: stopping, because the received snapshot cannot be loaded and the earlier state is gone; if "
                 "the node does not start, move the data directory away and let it rejoin",
                 g->id);
        effects_add(n->fx, EF_STOP)->value = NODE_EXIT_UNREADABLE;
    }
}

/* Refuses the snapshot and notifies the leader, which then transfers its leadership to a replica with a sound disk. */
static void refuse_damaged(struct node *n, struct node_group *g)
{
    static const uint8_t op[] = {SERVICE_ADMIN, ADMIN_DAMAGED};
    admin_notify(n, node_peer_of(n, g->leader), g->id, slice_of(op, sizeof op));
    refuse(n, g, "its checksums are wrong");
}

/* --- Fetching */

/* Returns true, and sets r->table_at and r->table_end, if the content so far includes the table. */
static bool find_table(struct snapshot_receiver *r)
{
    const struct service *owner = service_with_chunks();
    uint32_t parts = 1 + owner->machine->chunks->table_part + 1; /* The group's own head comes first. */
    for (const struct service *const *s = SERVICES; *s != owner; s++) {
        parts += (*s)->machine->n_head_parts;
    }
    struct reader in = reader_of(buf_slice(&r->content));
    for (uint32_t i = 0; i < parts && in.ok; i++) {
        r->table_at = r->content.len - reader_left(&in);
        reader_bytes(&in);
    }
    r->table_end = r->content.len - reader_left(&in);
    return in.ok;
}

static int by_offset(const void *a, const void *b)
{
    uint64_t x = ((const struct missing_range *)a)->offset, y = ((const struct missing_range *)b)->offset;
    return x < y ? -1 : x > y;
}

/* Translates locations in the leader's files into ranges of the stream. Returns false if one lies outside it. */
static bool locate_missing(struct snapshot_receiver *r, slice_t locations)
{
    struct reader in = reader_of(locations);
    r->missing = xcalloc(locations.len / CHUNK_LOCATION_BYTES + 1, sizeof *r->missing);
    while (reader_left(&in) > 0) {
        uint64_t file = reader_u64(&in), at = reader_u32(&in), file_offset, file_bytes;
        uint32_t bytes = reader_u32(&in);
        if (!snapshot_decoder_find_file(&r->decoder, file, &file_offset, &file_bytes) || at + bytes > file_bytes) {
            return false;
        }
        r->missing[r->n_missing++] = (struct missing_range){file_offset + at, bytes};
    }
    qsort(r->missing, r->n_missing, sizeof *r->missing, by_offset);
    return true;
}

/* Starts to collect the table's messages, with those of the replica's own state and of an earlier transfer. */
static void begin_messages(struct node *n, struct node_group *g)
{
    struct snapshot_receiver *r = g->receiver;
    const struct service *s = service_with_chunks();
    void *earlier = g->install.machine[s->id], *collector = s->machine->create(n, g->id);
    struct buf locations = {0};
    slice_t table = slice_of(r->content.ptr + r->table_at + 4, r->table_end - r->table_at - 4);
    g->install.machine[s->id] = collector;
    bool ok = s->machine->chunks->merge(collector, table, g->machine[s->id], earlier, &locations) &&
              locate_missing(r, buf_slice(&locations));
    node_discard(n, s->machine->free, earlier);
    buf_fini(&locations);
    r->phase = RECEIVE_MESSAGES;
    if (!ok) {
        refuse(n, g, "its content is malformed");
    }
}

/* Starts the snapshot on disk, with this node's table in place of the leader's. */
static void begin_content(struct node *n, struct node_group *g)
{
    struct snapshot_receiver *r = g->receiver;
    const struct service *s = service_with_chunks();
    struct buf content = {0}, table = {0};
    g->snap = (struct group_snapshot){.making = true,
                                      .all_written = true,
                                      .attempt = g->snap.attempt + 1,
                                      .index = r->decoder.index,
                                      .term = r->decoder.term};
    s->machine->chunks->get_locations(g->install.machine[s->id], &table, &g->snap.files);
    snapshot_put_files(n, g);
    buf_append(&content, r->content.ptr, r->table_at);
    buf_put_bytes(&content, buf_slice(&table));
    buf_append(&content, r->content.ptr + r->table_end, r->content.len - r->table_end);
    buf_swap(&r->content, &content);
    buf_fini(&content);
    buf_fini(&table);
    buf_fini(&g->snap.files);
    r->phase = RECEIVE_CONTENT;
}

static void take_messages(struct node *n, struct node_group *g, slice_t bytes)
{
    struct snapshot_receiver *r = g->receiver;
    const struct service *s = service_with_chunks();
    size_t left = r->missing[r->next_missing].bytes - r->messages.len;
    buf_append(&r->messages, bytes.ptr, left < bytes.len ? left : bytes.len);
    if (left > bytes.len) {
        return;
    }
    bool ok = s->machine->chunks->receive(g->install.machine[s->id], buf_slice(&r->messages));
    buf_clear(&r->messages);
    r->next_missing++;
    if (!ok) {
        refuse_damaged(n, g);
    }
}

/* Consumes some of the leader's chunk, or asks for the chunk that has the next byte that is needed. */
static void take_bytes(struct node *n, struct node_group *g)
{
    struct snapshot_receiver *r = g->receiver;
    uint64_t end = r->chunk.offset + r->chunk.data.len;
    uint64_t wanted = r->phase == RECEIVE_MESSAGES ? r->missing[r->next_missing].offset + r->messages.len
                                                   : snapshot_decoder_stream_offset(&r->decoder);
    if (wanted >= end && r->chunk.last) {
        refuse_damaged(n, g);
    } else if (wanted < r->chunk.offset || wanted >= end) {
        r->has_chunk = false;
        consensus_install_progress(g->consensus, r->decoder.index, wanted);
        group_touch(n, g);
    } else {
        slice_t bytes = slice_of(r->chunk.data.ptr + (wanted - r->chunk.offset), (size_t)(end - wanted));
        if (r->phase == RECEIVE_MESSAGES) {
            take_messages(n, g, bytes);
        } else if (!snapshot_decode(&r->decoder, &bytes, &r->content)) {
            refuse_damaged(n, g);
        }
    }
}

static void write_content(struct node *n, struct node_group *g)
{
    struct snapshot_receiver *r = g->receiver;
    if (!r->decoder.ended) {
        snapshot_put(n, g, &r->content, false);
    } else if (consensus_install_complete(g->consensus, r->decoder.index)) {
        r->phase = RECEIVE_SYNC;
        snapshot_put(n, g, &r->content, true);
    } else {
        abandon(n, g);
    }
}

/* Takes one step with the leader's chunk. Returns false if it must wait for the disk. */
static bool fetch_step(struct node *n, struct node_group *g)
{
    struct snapshot_receiver *r = g->receiver;
    if (r->phase == RECEIVE_MESSAGES && r->next_missing == r->n_missing) {
        if (g->snap.making) {
            return false; /* The store writes one snapshot of a group at a time. */
        }
        begin_content(n, g);
    } else if (snapshot_install_is_busy(n, g)) {
        return false;
    } else if (r->phase == RECEIVE_HEAD && find_table(r)) {
        begin_messages(n, g);
    } else if (r->phase == RECEIVE_HEAD && r->decoder.ended) {
        refuse(n, g, "its content is incomplete or inconsistent");
    } else if (r->phase == RECEIVE_CONTENT && (r->content.len > 0 || r->decoder.ended)) {
        write_content(n, g);
    } else {
        take_bytes(n, g);
    }
    return true;
}

/* --- Loading */

static void read_next(struct node *n, const struct node_group *g)
{
    struct effect *e = effects_add(n->fx, EF_SNAP_READ);
    e->group = g->id;
    e->index = g->receiver->decoder.index;
    e->offset = g->receiver->read_bytes;
    e->value = READ_BYTES;
}

bool snapshot_receiver_on_written(struct node *n, struct node_group *g, const struct event *ev)
{
    struct snapshot_receiver *r = g->receiver;
    if (r == NULL || r->phase < RECEIVE_CONTENT) {
        return false;
    }
    if (!ev->ok) {
        refuse(n, g, "it could not be written");
    } else if (ev->last) {
        r->phase = RECEIVE_LOAD;
        snapshot_install_reset(n, g); /* The durable snapshot now keeps the collected files. */
        snapshot_install_begin(n, g, r->decoder.index, r->decoder.term);
        snapshot_release_state(n, g);
        read_next(n, g);
    }
    group_touch(n, g);
    return true;
}

void snapshot_receiver_on_read(struct node *n, struct node_group *g, const struct event *ev)
{
    struct snapshot_receiver *r = g->receiver;
    if (r == NULL || r->phase != RECEIVE_LOAD || ev->index != r->decoder.index || ev->offset != r->read_bytes) {
        return;
    }
    if (!ev->ok || ev->data.len == 0) {
        refuse(n, g, "it cannot be read back from the disk");
        return;
    }
    buf_append_slice(&r->content, ev->data);
    r->read_bytes += ev->data.len;
    group_touch(n, g);
}

/* Restores up to RESTORE_BYTES. The work is spread over turns, so that the node keeps serving its clients. */
static void load_step(struct node *n, struct node_group *g)
{
    struct snapshot_receiver *r = g->receiver;
    size_t left = r->content.len - r->restored, bytes = left < RESTORE_BYTES ? left : RESTORE_BYTES;
    bool ok = snapshot_restore_piece(n, g, slice_of(r->content.ptr + r->restored, bytes));
    r->restored += bytes;
    if (ok && bytes < left) {
        group_touch(n, g);
        return;
    }
    buf_clear(&r->content);
    r->restored = 0;
    if (!ok) {
        refuse(n, g, n->version_too_old ? "it needs a newer program" : "its content is malformed");
    } else if (r->read_bytes < g->snap.offset) {
        read_next(n, g);
    } else if (!snapshot_install_complete(g)) {
        refuse(n, g, "its content is incomplete or inconsistent");
    } else {
        snapshot_receiver_free(g);
        snapshot_installed(n, g);
    }
}

/* --- The turn */

/* Starts from the beginning of the leader's stream. The messages that were collected so far are kept, unless they
 * are from a later snapshot, whose chunks may lack messages that this one still needs. */
static void start_over(struct node *n, struct node_group *g, uint64_t index, uint64_t term)
{
    if (g->receiver != NULL && g->receiver->decoder.index > index) {
        snapshot_install_reset(n, g);
    }
    snapshot_receiver_free(g);
    g->receiver = xcalloc(1, sizeof *g->receiver);
    g->receiver->decoder = (struct snapshot_decoder){.group = g->id, .index = index, .term = term};
    g->receiver->heard_ms = n->now_ms;
}

static void take_chunk(struct node *n, struct node_group *g, const struct consensus_install *chunk)
{
    if (chunk->offset == 0) {
        start_over(n, g, chunk->index, chunk->term);
    }
    syn_assert(g->receiver != NULL && g->receiver->decoder.index == chunk->index);
    g->receiver->chunk = *chunk;
    g->receiver->has_chunk = true;
    g->receiver->heard_ms = n->now_ms;
}

/* Returns true if the transfer holds up a snapshot of this replica that cannot wait. Once that is written, no
 * further one is needed, because the replica applies no entries during a transfer. */
static bool blocks_own_snapshot(const struct node *n, const struct node_group *g)
{
    return g->receiver->phase == RECEIVE_CONTENT && g->applied != g->snapshot_index && !space_can_hold_log(n) &&
           space_wants_snapshot(n, g);
}

void snapshot_receiver_turn(struct node *n, struct node_group *g)
{
    struct consensus_install chunk;
    if (n->now_ms >= g->space.receive_retry_ms && consensus_take_install(g->consensus, &chunk)) {
        take_chunk(n, g, &chunk);
    }
    const struct snapshot_receiver *r = g->receiver;
    if (r == NULL || r->phase == RECEIVE_SYNC) {
        return;
    }
    if (r->phase == RECEIVE_LOAD) {
        if (r->content.len > 0) {
            load_step(n, g);
        }
    } else if (g->install.write_failed) {
        refuse(n, g, "it could not be written");
    } else if (r->decoder.index <= g->applied || g->leads || n->now_ms >= r->heard_ms + SNAPSHOT_HOLD_MS) {
        abandon(n, g);
    } else if (blocks_own_snapshot(n, g)) {
        consensus_install_failed(g->consensus, r->decoder.index);
        start_over(n, g, r->decoder.index, r->decoder.term);
        snapshot_request(n, g);
        group_touch(n, g);
    }
    while (g->receiver != NULL && g->receiver->has_chunk && g->receiver->phase < RECEIVE_SYNC && fetch_step(n, g)) {
    }
}
