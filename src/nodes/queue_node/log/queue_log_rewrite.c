/* Replaces neighbouring chunks by new ones that have only the messages that are still needed.
 *
 * The new chunks are young like any others, which makes a rewrite crash-safe: the durable snapshot keeps the old files
 * until a newer one has synced the new ones.
 *
 * The chunks are first read in the background. A Raft replica then replaces them. A PBFT replica proposes that instead,
 * as u64 topic, u32 partition, u64 first offset and u32 span, and all replicas read them when they apply the entry. */
#include "nodes/queue_node/log/queue_log_index.h"

#include "utils/alloc.h"

enum {
    PROPOSAL_BYTES = 24,
    REWRITES_MAX = 64,      /* in progress, or in one log entry */
    ENTRY_CHUNKS_MAX = 512, /* the most chunks that one log entry reads */
    PROBE_RECORDS = 16,
};

struct rewrite {
    struct list link;
    uint64_t topic, from, to;
    uint32_t partition;
    uint64_t planned_bytes;
    uint64_t next;          /* the offset after the last chunk that was read */
    struct chunk_data kept; /* the needed messages of those chunks, with `from` as their base */
    uint32_t n_read;
    size_t last_kept_bytes;
    bool is_worthwhile;
};

static void add_message(struct chunk_data *d, uint64_t base, const struct queue_message *m)
{
    chunk_data_add(d, (uint32_t)(m->offset - base),
                   &(struct queue_appended){.id = m->id, .flags = m->flags, .body = m->body});
}

static struct rewrite rewrite_of(const struct part *p, uint64_t from, uint64_t to)
{
    struct rewrite r = {.topic = p->topic, .partition = p->partition, .from = from, .to = to, .next = from};
    chunk_data_begin(&r.kept);
    return r;
}

/* Copies the needed messages of a chunk. A rewrite is worthwhile if it saves a quarter of a chunk, or joins two. */
static void keep_needed(const struct queue_log *q, struct rewrite *r, const struct chunk *c, const struct chunk_data *d)
{
    size_t before = r->kept.bytes.len;
    for (uint32_t first = 0; first < d->n; first += PROBE_RECORDS) {
        uint32_t end = d->n - first < PROBE_RECORDS ? d->n : first + PROBE_RECORDS;
        bool any = q->o.needed(q->o.arg, r->topic, r->partition, chunk_data_message(d, c->base, first).offset,
                               chunk_data_message(d, c->base, end - 1).offset);
        for (uint32_t i = first; any && i < end; i++) {
            struct queue_message m = chunk_data_message(d, c->base, i);
            if (q->o.needed(q->o.arg, r->topic, r->partition, m.offset, m.offset)) {
                add_message(&r->kept, r->from, &m);
            }
        }
    }
    size_t bytes = r->kept.bytes.len - before;
    r->is_worthwhile |= 4 * bytes <= 3 * records_bytes(d) ||
                        (r->n_read > 0 && CHUNK_HEAD_BYTES + r->last_kept_bytes + bytes <= q->o.chunk_bytes);
    r->last_kept_bytes = bytes;
    r->next = chunk_last(c) + 1;
    r->n_read++;
}

/* Makes a chunk of the kept messages from number *i on, and advances *i. */
static void write_chunk(struct queue_log *q, struct part *p, const struct rewrite *r, uint32_t *i)
{
    struct queue_message m = chunk_data_message(&r->kept, r->from, *i);
    struct chunk c = {.base = m.offset, .first_id = m.id};
    struct chunk_data d;
    chunk_data_begin(&d);
    do {
        m = chunk_data_message(&r->kept, r->from, (*i)++);
        add_message(&d, c.base, &m);
    } while (*i < r->kept.n && d.bytes.len + record_bytes(&r->kept, *i) <= q->o.chunk_bytes);
    chunk_data_fit(&d);
    c.span = (uint32_t)(m.offset - c.base);
    c.last_id = m.id;
    c.count = d.n;
    c.bytes = (uint32_t)d.bytes.len & 0x3ffffff;
    c.wants_index = 1;
    chunk_insert_young(q, p, part_search(p, c.base), c, d);
    q->bft_chunks++;
}

static void replace_chunks(struct queue_log *q, struct part *p, const struct rewrite *r)
{
    uint32_t from = part_search(p, r->from), to = part_search(p, r->next);
    for (uint32_t i = from; i < to; i++) {
        chunk_release(q, p, part_chunk(p, i));
    }
    part_compact(p, from, to);
    q->bft_chunks -= r->n_read < q->bft_chunks ? r->n_read : q->bft_chunks;
    for (uint32_t i = 0; i < r->kept.n;) {
        write_chunk(q, p, r, &i);
    }
}

void young_write_needed(struct queue_log *q, struct young *y)
{
    struct part *p = y->part;
    const struct chunk *c = part_at(p, y->base);
    uint64_t work = 0;
    if (p->equal || 2 * chunk_count_needed(q, p, c, &work) > c->count || c->count == 1) {
        young_write(q, y);
        return;
    }
    struct rewrite r = rewrite_of(p, c->base, chunk_last(c));
    keep_needed(q, &r, c, &y->data);
    replace_chunks(q, p, &r);
    chunk_data_fini(&r.kept);
}

/* --- Reading in the background */

bool rewrites_have_room(const struct queue_log *q)
{
    return q->rewrites.count + q->rewrites.proposal.len / PROPOSAL_BYTES < REWRITES_MAX &&
           q->rewrites.bytes + q->rewrites.proposal_bytes < rewrite_bytes_max(q);
}

void rewrite_begin(struct queue_log *q, const struct part *p, uint64_t from, uint64_t to, uint64_t bytes)
{
    list_each (it, &q->rewrites.all) {
        const struct rewrite *r = CONTAINER_OF(it, struct rewrite, link);
        if (r->topic == p->topic && r->partition == p->partition && r->from <= to && from <= r->to) {
            return;
        }
    }
    struct rewrite *r = xmalloc(sizeof *r);
    *r = rewrite_of(p, from, to);
    r->planned_bytes = bytes;
    list_push_back(&q->rewrites.all, &r->link);
    q->rewrites.count++;
    q->rewrites.bytes += bytes;
}

static void rewrite_free(struct queue_log *q, struct rewrite *r)
{
    q->rewrites.count--;
    q->rewrites.bytes -= r->planned_bytes;
    list_remove(&r->link);
    chunk_data_fini(&r->kept);
    free(r);
}

void rewrites_clear(struct queue_log *q)
{
    list_each_safe (it, &q->rewrites.all) {
        rewrite_free(q, CONTAINER_OF(it, struct rewrite, link));
    }
    buf_fini(&q->rewrites.proposal);
    q->rewrites.proposal_bytes = 0;
}

static void take_loaded(struct queue_log *q, struct rewrite *r, struct chunk *c, struct load *l)
{
    uint32_t first = r->kept.n;
    keep_needed(q, r, c, &l->data);
    chunk_notes(c)->wanted_in = 0;
    if (!r->is_worthwhile) {
        c->notes->min_needed = min_needed_of(&r->kept, first, records_bytes(&l->data));
    }
    if (!l->has_served) { /* It would only displace the chunks of consumers. */
        load_free(q, l);
    }
}

/* Takes the chunks that have arrived, and requests the others. Returns false if it must wait for one. The rewrite ends
 * early at a chunk that is damaged or has been replaced. */
static bool read_chunks(struct queue_log *q, const struct part *p, struct rewrite *r)
{
    bool waits = false;
    for (uint32_t i = part_search(p, r->next); i < p->n; i++) {
        struct chunk *c = part_chunk(p, i);
        if (c->state != CHUNK_STORED || c->damaged || c->base < r->next || chunk_last(c) > r->to) {
            break;
        }
        struct load *l = load_find(q, c->file->number, c->at);
        waits = waits || l == NULL || !l->ready;
        if (!waits) {
            take_loaded(q, r, c, l);
        } else if (!load_ask(q, p, c, LOADS_MAX / 2)) {
            break;
        }
    }
    return !waits;
}

void rewrites_continue(struct queue_log *q)
{
    list_each_safe (it, &q->rewrites.all) {
        struct rewrite *r = CONTAINER_OF(it, struct rewrite, link);
        struct part *p = q->failing ? NULL : part_find(q, r->topic, r->partition);
        if (p != NULL && !read_chunks(q, p, r)) {
            continue;
        }
        if (p != NULL && r->is_worthwhile && p->equal) {
            buf_put_u64(&q->rewrites.proposal, r->topic);
            buf_put_u32(&q->rewrites.proposal, r->partition);
            buf_put_u64(&q->rewrites.proposal, r->from);
            buf_put_u32(&q->rewrites.proposal, (uint32_t)(r->next - 1 - r->from));
            q->rewrites.proposal_bytes += r->planned_bytes;
        } else if (p != NULL && r->is_worthwhile) {
            replace_chunks(q, p, r);
        }
        rewrite_free(q, r);
    }
}

/* --- PBFT */

bool queue_log_take_rewrites(struct queue_log *q, struct buf *out)
{
    bool any = q->rewrites.proposal.len > 0;
    buf_append_slice(out, buf_slice(&q->rewrites.proposal));
    buf_clear(&q->rewrites.proposal);
    q->rewrites.proposal_bytes = 0;
    return any;
}

const struct chunk_data *chunk_read_now(const struct queue_log *q, const struct part *p, const struct chunk *c,
                                        struct chunk_data *space)
{
    if (c->state != CHUNK_STORED) {
        return &c->young->data;
    }
    struct buf bytes = {0};
    bool ok = q->o.read_now(q->o.arg, c->file->number, c->at, c->bytes, &bytes) &&
              chunk_data_load(space, buf_slice(&bytes), p->topic, p->partition, c);
    buf_fini(&bytes);
    return ok ? space : NULL;
}

/* What a log entry may still read. */
struct allowance {
    int64_t bytes;
    uint32_t chunks;
};

/* Replicas differ in which unneeded chunks they still have, and in which chunks are written and so have their index.
 * Neither may affect the result. Returns false if a chunk cannot be read. */
static bool apply_rewrite(struct queue_log *q, struct part *p, struct rewrite *r, struct allowance *left)
{
    for (uint32_t i = part_search(p, r->from); i < p->n && left->bytes > 0 && left->chunks > 0; i++) {
        const struct chunk *c = part_chunk(p, i);
        if (c->state == CHUNK_OPEN || chunk_last(c) > r->to) {
            break;
        }
        if (!chunk_needed(q, p, c)) {
            continue;
        }
        if (c->base < r->from) {
            break;
        }
        struct chunk_data space = {0};
        const struct chunk_data *d = chunk_read_now(q, p, c, &space);
        if (d == NULL) {
            return false;
        }
        keep_needed(q, r, c, d);
        left->bytes -= (int64_t)records_bytes(d);
        left->chunks--;
        chunk_data_fini(&space);
    }
    if (r->is_worthwhile) {
        replace_chunks(q, p, r);
    }
    return true;
}

bool queue_log_apply_rewrites(struct queue_log *q, slice_t rewrites)
{
    struct reader in = reader_of(rewrites);
    struct allowance left = {(int64_t)(2 * (rewrite_bytes_max(q) + q->o.chunk_bytes)), ENTRY_CHUNKS_MAX};
    bool ok = true;
    for (int i = 0; ok && i < REWRITES_MAX && reader_left(&in) >= PROPOSAL_BYTES; i++) {
        uint64_t topic = reader_u64(&in);
        struct part *p = part_find(q, topic, reader_u32(&in));
        uint64_t from = reader_u64(&in), span = reader_u32(&in);
        if (p != NULL && p->partition < FRAGMENT_PARTITION_STEP && from < UINT64_MAX - span) {
            struct rewrite r = rewrite_of(p, from, from + span);
            ok = apply_rewrite(q, p, &r, &left);
            chunk_data_fini(&r.kept);
        }
    }
    return ok;
}
