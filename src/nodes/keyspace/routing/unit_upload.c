/* Sends a unit that is too large for one log entry: first its bytes, as parts that have no visible effect, and then a
 * short entry that executes them (upload_table.h). A node's uploads to one group take turns. */
#include "nodes/keyspace/routing/client_queue_internal.h"

#include "nodes/replicated/machine/upload_table.h"

/* Other entries wait behind at most this many parts from one node. */
enum { PARTS_IN_FLIGHT = 4 };

static void advance(struct node *n, uint32_t group);

static struct unit_upload *upload_to(const struct node *n, uint32_t group)
{
    return &engine_group(n, group)->upload;
}

/* An upload holds the units of a batch, so it begins with the length of its one unit. */
static uint64_t upload_bytes(const struct unit_upload *up)
{
    return sizeof(uint32_t) + first_unit(&up->first->units)->len;
}

static void part_done(struct node *n, struct request *r, struct reply a)
{
    struct unit_upload *up = upload_to(n, r->group);
    struct reader in = reader_of(a.bytes);
    uint64_t stored = reader_u64(&in);
    up->in_flight--;
    if (a.kind == REPLY_RESULT && reader_done(&in)) {
        /* The group ignores a part that overtakes a resent one, and forgets an upload that has paused for long. */
        if (stored < r->arg && stored < up->rewind_to) {
            up->rewind_to = stored < sizeof(uint32_t) ? 0 : stored;
        }
    } else if (up->error.len == 0 && a.kind == REPLY_REFUSED) {
        buf_append_slice(&up->error, a.bytes);
    } else if (up->error.len == 0) {
        route_no_leader(n, &up->error); /* The outcome is certain, because a part executes nothing. */
    }
    advance(n, r->group);
}

static void send_part(struct node *n, struct unit_upload *up)
{
    const struct pending_unit *u = first_unit(&up->first->units);
    uint64_t from = up->sent > 0 ? up->sent - sizeof(uint32_t) : 0, left = u->len - from;
    uint64_t most = bound_of(n->opt.bounds, BOUND_WHOLE_UNIT_BYTES) / PARTS_IN_FLIGHT;
    struct buf bytes = {0};
    if (up->sent == 0) {
        buf_put_u32(&bytes, (uint32_t)u->len);
    }
    buf_append(&bytes, u->bytes + from, left < most ? left : most);
    struct request *r =
        batch_request_new(n, up->first->group, REQUEST_WRITE, BATCH_PART | (up->first->flags & BATCH_FREES), part_done);
    upload_part_put(&r->payload, &(struct upload_part){up->number, up->sent, buf_slice(&bytes)});
    r->arg = up->sent += bytes.len;
    buf_fini(&bytes);
    r->timeout_extensions = CACHE_PART_PATIENCE;
    up->in_flight++;
    request_submit(n, r);
}

/* Delivers the outcome of the first upload, and makes way for the next one. */
static void finish(struct node *n, uint32_t group, struct reply a)
{
    struct unit_upload *up = upload_to(n, group);
    struct open_batch *b = up->first;
    if (a.kind != REPLY_RESULT) {
        struct request *r = batch_request_new(n, group, REQUEST_WRITE, BATCH_PART | BATCH_FREES, request_done_ignore);
        upload_part_put(&r->payload, &(struct upload_part){.number = up->number});
        request_submit(n, r);
    }
    up->first = b->next_upload;
    up->number++;
    up->sent = 0;
    batch_finish(n, b, a, false);
    buf_fini(&up->error);
}

static void unit_done(struct node *n, struct request *r, struct reply a)
{
    if (a.kind == REPLY_RESULT && a.bytes.len == BATCH_REPLY_HEAD_BYTES) {
        a = reply_from_resp(SLICE_LIT("-BUSY this large request took too long to replicate, and its parts have "
                                      "expired: nothing was done, send it again\r\n"));
    }
    finish(n, r->group, a);
    upload_to(n, r->group)->in_flight--;
    advance(n, r->group);
}

static void send_unit(struct node *n, struct unit_upload *up)
{
    uint8_t flags = (uint8_t)((up->first->flags | BATCH_UPLOADED) & ~BATCH_AWAITS_BUDGET);
    struct request *r = batch_request_new(n, up->first->group, REQUEST_WRITE, flags, unit_done);
    upload_part_put(&r->payload, &(struct upload_part){.number = up->number, .offset = up->sent});
    r->timeout_extensions = CACHE_PART_PATIENCE;
    up->in_flight++;
    request_submit(n, r);
}

/* Takes the next steps. A request may fail while it is submitted, so this guards against calling itself. */
static void advance(struct node *n, uint32_t group)
{
    struct unit_upload *up = upload_to(n, group);
    if (up->advancing) {
        return;
    }
    up->advancing = true;
    while (up->first != NULL) {
        if (up->in_flight == 0) {
            up->sent = up->rewind_to < up->sent ? up->rewind_to : up->sent;
            up->rewind_to = UINT64_MAX;
        }
        bool in_order = up->error.len == 0 && up->rewind_to == UINT64_MAX;
        if (in_order && up->sent < upload_bytes(up) && up->in_flight < PARTS_IN_FLIGHT) {
            send_part(n, up);
        } else if (up->in_flight > 0) {
            break;
        } else if (up->error.len > 0) {
            finish(n, group, (struct reply){REPLY_REFUSED, buf_slice(&up->error)});
        } else {
            send_unit(n, up);
        }
    }
    up->advancing = false;
}

void unit_upload_add(struct node *n, struct open_batch *b)
{
    struct unit_upload *up = upload_to(n, b->group);
    *(up->first == NULL ? &up->first : &up->last->next_upload) = b;
    up->last = b;
    advance(n, b->group);
}

slice_t unit_upload_current(const struct node *n, uint32_t group)
{
    const struct pending_unit *u = first_unit(&upload_to(n, group)->first->units);
    return slice_of(u->bytes, u->len);
}
