/* Implements the chain of a connection's output that follows a shared message (output_chain.h). */
#include "nodes/doors/connections/output_chain.h"

#include "nodes/doors/connections/overload.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum {
    /* Private copies may take 1/MEMORY_SHARE of CLIENT_MEMORY, and one piece for every chain as much again. */
    MEMORY_SHARE = 8,
    PIECE_BYTES_MIN = 4 * 1024,
    PIECE_BYTES_MAX = 4 * 1024 * 1024,
};

struct shared_output {
    struct list segments; /* The connection of the first segment is charged for the bytes. */
    size_t len;
    uint8_t bytes[];
};

/* A chain's reference to shared bytes. */
struct segment {
    struct list of_chain, of_shared;
    struct conn *conn;
    struct shared_output *shared;
    size_t taken; /* the bytes that have left the chain */
};

struct output_chain {
    struct list segments;
    uint64_t bytes;
};

bool output_should_be_shared(const struct node *n, size_t bytes)
{
    uint64_t bound = n->opt.client_memory_bytes;
    return bytes > PIECE_BYTES_MIN && bound != 0 && client_memory_used(n) + bytes > bound / MEMORY_SHARE;
}

/* Adds (1) or removes (-1) the charge for shared bytes, which must have a segment. */
static void charge(struct node *n, const struct shared_output *shared, int change)
{
    int64_t bytes = (int64_t)(sizeof *shared + shared->len);
    conn_holds_long(n, CONTAINER_OF(shared->segments.next, struct segment, of_shared)->conn,
                    change > 0 ? bytes : -bytes);
}

/* Appends a segment that refers to `shared`, or to a new copy of `bytes` if that is NULL. Returns what it refers to. */
static struct shared_output *append_segment(struct node *n, struct conn *c, slice_t bytes, struct shared_output *shared)
{
    bool is_first = shared == NULL;
    if (is_first) {
        shared = xmalloc(sizeof *shared + bytes.len);
        list_init(&shared->segments);
        shared->len = bytes.len;
        memcpy(shared->bytes, bytes.ptr, bytes.len);
    }
    struct segment *s = xmalloc(sizeof *s);
    *s = (struct segment){.conn = c, .shared = shared};
    list_push_back(&c->output_chain->segments, &s->of_chain);
    list_push_back(&shared->segments, &s->of_shared);
    c->output_chain->bytes += shared->len;
    c->unsent_bytes += shared->len;
    conn_holds_long(n, c, sizeof *s);
    if (is_first) {
        charge(n, shared, 1);
    }
    return shared;
}

static void free_segment(struct node *n, struct segment *take_s)
{
    struct shared_output *shared = take_s->shared;
    charge(n, shared, -1);
    conn_holds_long(n, take_s->conn, -(int64_t)sizeof *take_s);
    list_remove(&take_s->of_chain);
    list_remove(&take_s->of_shared);
    free(take_s);
    if (list_empty(&shared->segments)) {
        free(shared);
    } else {
        charge(n, shared, 1);
    }
}

static void append_own_output(struct node *n, struct conn *c)
{
    if (c->out.len > 0) {
        append_segment(n, c, buf_slice(&c->out), NULL);
        door_buf_used(&c->out);
    }
}

void output_chain_share(struct node *n, struct conn *c, slice_t bytes, struct shared_output **shared)
{
    if (c->output_chain == NULL) {
        c->output_chain = xcalloc(1, sizeof *c->output_chain);
        list_init(&c->output_chain->segments);
        n->doors->n_output_chains++;
    }
    append_own_output(n, c);
    *shared = append_segment(n, c, bytes, *shared);
}

static size_t piece_bytes(const struct node *n)
{
    uint64_t bytes = n->opt.client_memory_bytes / MEMORY_SHARE / n->doors->n_output_chains;
    return bytes < PIECE_BYTES_MIN ? PIECE_BYTES_MIN : bytes < PIECE_BYTES_MAX ? bytes : PIECE_BYTES_MAX;
}

void output_chain_advance(struct node *n, struct conn *c)
{
    struct output_chain *chain = c->output_chain;
    append_own_output(n, c);
    if (c->unsent_bytes > chain->bytes || c->close_ms != 0) {
        return;
    }
    list_each_safe (it, &chain->segments) {
        struct segment *s = CONTAINER_OF(it, struct segment, of_chain);
        size_t left = s->shared->len - s->taken, room = piece_bytes(n) - c->out.len;
        buf_append(&c->out, s->shared->bytes + s->taken, left < room ? left : room);
        if (left > room) {
            s->taken += room;
            break;
        }
        free_segment(n, s);
    }
    chain->bytes -= c->out.len;
    c->unsent_bytes -= c->out.len;
    if (chain->bytes == 0) {
        output_chain_free(n, c);
    }
}

uint64_t output_chain_bytes(const struct conn *c)
{
    return c->output_chain != NULL ? c->output_chain->bytes : 0;
}

void output_chain_drained(struct node *n, struct conn *c)
{
    uint64_t sent = c->unsent_bytes - c->output_chain->bytes;
    n->doors->owed_bytes -= sent;
    c->written_bytes += c->hung_up ? 0 : sent;
    c->unsent_bytes -= sent;
    c->notified_bytes = c->notified_bytes < c->unsent_bytes ? c->notified_bytes : c->unsent_bytes;
    conn_touch(n, c);
}

void output_chain_free(struct node *n, struct conn *c)
{
    struct output_chain *chain = c->output_chain;
    if (chain == NULL) {
        return;
    }
    list_each_safe (it, &chain->segments) {
        free_segment(n, CONTAINER_OF(it, struct segment, of_chain));
    }
    c->unsent_bytes -= chain->bytes;
    c->output_chain = NULL;
    n->doors->n_output_chains--;
    free(chain);
}
