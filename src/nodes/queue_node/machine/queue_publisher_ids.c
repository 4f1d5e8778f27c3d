/* Implements queue_publisher_ids.h.
 *
 * An ID is split into a stem and a final number, and IDs whose numbers differ only modulo 64 form a block. A row has
 * those members of a block that one operation has stored at consecutive offsets, so the IDs of a batch take a few bytes
 * each. The rows of a block are adjacent in their table, and an ID is in at most one row of each kind. */
#include "nodes/queue_node/machine/queue_publisher_ids.h"

#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "utils/compare.h"

#include <string.h>

enum {
    BLOCK_BITS = 6,
    BLOCK_MEMBERS = 1 << BLOCK_BITS,
    SLOT_MASK = 0x3ff, /* These bits of a key tell the rows of a block apart. */
    NUMBER_DIGITS = 9,
    CALL_BYTES = 17,   /* A writer's ID is ~CALL~WRITER, and both parts have at least this length with their tilde. */
    ROW_OVERHEAD = 16, /* a row's share of its block, and of the spare room there */
    SWEEPS = 8,        /* in each deduplication window */
    SWEEP_ROWS = 4096, /* in each entry */
    IDLE_ROWS = 256,   /* Fewer rows are not worth waking an idle Raft group. */
};

/* The low bits of id_row.check. */
enum { PARTITION_MASK = 0xfff, IS_CLAIM = 0x1000, IS_CONTESTED = 0x2000, DETAIL_MASK = 0xffff };

struct id_row {
    uint64_t key, check; /* the digest of the block, apart from their low bits */
    uint64_t expires_ms;
    uint64_t members;
    uint64_t offset; /* of the lowest member; for a claim, the topic's ID */
    uint64_t tag;    /* see tag_of() */
};

/* The only row of queue_sm.id_sweep: when the sweep continues, and where. */
struct sweep_row {
    uint64_t key, due_ms, database, next_key;
};

/* --- Rows */

static uint64_t bit_of(uint64_t number)
{
    return UINT64_C(1) << number % BLOCK_MEMBERS;
}

/* Returns the row of a block that follows `row`, or the first if that is NULL. */
static const struct id_row *next_row(const struct row_table *table, struct name_digest name, const struct id_row *row)
{
    do {
        row = rows_from(table, row != NULL ? row->key + 1 : name.key & ~(uint64_t)SLOT_MASK);
        if (row == NULL || (row->key ^ name.key) > SLOT_MASK) {
            return NULL;
        }
    } while ((row->check ^ name.check) > DETAIL_MASK);
    return row;
}

/* Adds a row to a block, and returns its key. The slots suffice unless eight blocks collide in 53 bits. */
static uint64_t add_row(struct queue_sm *sm, struct row_table *table, struct name_digest name, struct id_row row)
{
    row.key = (name.key & ~(uint64_t)SLOT_MASK) + (uint64_t)__builtin_ctzll(row.members);
    while (rows_find(table, row.key) != NULL) {
        row.key++;
    }
    row.check = (name.check & ~(uint64_t)DETAIL_MASK) | (row.check & DETAIL_MASK);
    rows_add(table, &row);
    if (sm->id_sweep.count == 0) {
        rows_add(&sm->id_sweep, &(struct sweep_row){.due_ms = sm->time_ms + sm->opt.dedup_ms});
    }
    return row.key;
}

static uint64_t offset_of(const struct id_row *row, uint64_t bit)
{
    return row->offset + (row->check & IS_CLAIM ? 0 : (uint64_t)__builtin_popcountll(row->members & (bit - 1)));
}

/* Takes a member out of its row, if it has one. The members above it move to a new row, to keep their offsets. */
static void remove_member(struct queue_sm *sm, struct row_table *table, struct name_digest name,
                          const struct id_row *row, uint64_t bit)
{
    if (row == NULL) {
        return;
    }
    struct id_row upper = *row;
    upper.offset = offset_of(row, bit << 1);
    upper.members &= ~(bit | (bit - 1));
    if ((row->members & (bit - 1)) != 0) {
        ((struct id_row *)rows_change(table, row->key))->members &= bit - 1;
    } else {
        rows_remove(table, row->key);
    }
    if (upper.members != 0) {
        add_row(sm, table, name, upper);
    }
}

/* Returns the message's row (`kind` is 0) or the claim (IS_CLAIM) of a member, even if it has expired, or NULL. */
static const struct id_row *find_row(const struct row_table *table, struct name_digest name, uint64_t bit,
                                     uint64_t kind)
{
    const struct id_row *row = next_row(table, name, NULL);
    while (row != NULL && !((row->members & bit) != 0 && (row->check & IS_CLAIM) == kind)) {
        row = next_row(table, name, row);
    }
    return row;
}

/* --- Removed messages. They are marked in a tree of bitmaps, in which a bit of level n stands for 64^n offsets. */

static struct name_digest marks_name(const struct partition *p, uint32_t level, uint64_t number)
{
    uint64_t place = hash_u64(hash_u64(topic_root(p->topic->id)) + ((uint64_t)p->number << BLOCK_BITS) + level);
    return (struct name_digest){hash_u64(place + number / BLOCK_MEMBERS) >> 1, place};
}

static void mark(struct queue_sm *sm, const struct partition *p, uint32_t level, uint64_t number)
{
    struct row_table *table = &sm->publisher_ids[p->topic->database];
    struct name_digest name = marks_name(p, level, number);
    const struct id_row *found = next_row(table, name, NULL);
    uint64_t key = found != NULL ? found->key : add_row(sm, table, name, (struct id_row){.members = bit_of(number)});
    struct id_row *row = rows_change(table, key);
    row->members |= bit_of(number);
    row->expires_ms = sm->time_ms + sm->opt.dedup_ms;
}

void publisher_ids_release(struct queue_sm *sm, const struct partition *p, uint64_t from, uint64_t to)
{
    for (uint32_t level = 0; from < to && sm->publisher_ids[p->topic->database].count > 0; level++) {
        while (from < to && from % BLOCK_MEMBERS != 0) {
            mark(sm, p, level, from++);
        }
        while (from < to && to % BLOCK_MEMBERS != 0) {
            mark(sm, p, level, --to);
        }
        from /= BLOCK_MEMBERS;
        to /= BLOCK_MEMBERS;
    }
}

void publisher_ids_release_all(struct queue_sm *sm, const struct partition *p, const struct position *pos, uint64_t end)
{
    if (sm->publisher_ids[p->topic->database].count == 0) {
        return;
    }
    uint64_t next = pos != NULL ? pos->next : p->floor;
    publisher_ids_release(sm, p, next, end);
    delayed_each (d, p, 0) {
        publisher_ids_release(sm, p, d->offset, min_u64(d->offset + 1, min_u64(next, end)));
    }
    list_each (it, &p->positions_all) {
        const struct position *holder = CONTAINER_OF(it, struct position, all);
        for (const struct list *r = holder->pends.next; (pos == NULL || pos == holder) && r != &holder->pends;
             r = r->next) {
            uint64_t offset = CONTAINER_OF(r, struct pend, all)->offset;
            publisher_ids_release(sm, p, offset, min_u64(offset + 1, end));
        }
    }
}

static bool was_removed(const struct queue_sm *sm, const struct topic *t, uint32_t partition, uint64_t offset)
{
    const struct partition *p = topic_part(t, partition);
    if (p == NULL || offset < topic_first_offset(t)) { /* Its topic was deleted. */
        return true;
    }
    bool is_gone = queue_sm_deleted(sm, t->id, partition, offset);
    for (uint32_t level = 0; is_gone && level * BLOCK_BITS < BLOCK_MEMBERS; level++, offset /= BLOCK_MEMBERS) {
        const struct id_row *row = next_row(&sm->publisher_ids[t->database], marks_name(p, level, offset), NULL);
        if (row != NULL && (row->members & bit_of(offset)) != 0) {
            return true;
        }
    }
    return false;
}

/* --- IDs */

bool is_writer_id(slice_t id)
{
    return id.len >= (size_t)2 * CALL_BYTES && id.ptr[0] == '~' && id.ptr[CALL_BYTES] == '~';
}

/* Returns what must be equal in a retry: the topic and call of a writer's ID, or else the key's hash and half of the
 * nonce. */
static uint64_t tag_of(const struct topic *t, const struct publish_item *it)
{
    return is_writer_id(it->dedup) ? hash_bytes(hash_bytes(0, topic_name(t)), slice_of(it->dedup.ptr, CALL_BYTES))
                                   : (uint64_t)it->key_hash << 32 | (uint32_t)it->nonce;
}

/* Makes `lookup` describe the block of a message's ID, and returns the ID's bit. A writer's block belongs to no topic.
 * Any other belongs to the topic's name, so that a retry is still recognised after the topic was recreated. */
static uint64_t locate(const struct queue_sm *sm, const struct topic *t, const struct publish_item *it,
                       struct id_lookup *lookup)
{
    size_t start = is_writer_id(it->dedup) ? CALL_BYTES : 0, end = it->dedup.len;
    uint64_t number = 0;
    for (uint64_t unit = 1; end > start && it->dedup.len - end < NUMBER_DIGITS && it->dedup.ptr[end - 1] >= '0' &&
                            it->dedup.ptr[end - 1] <= '9';
         unit *= 10) {
        number += unit * (uint64_t)(it->dedup.ptr[--end] - '0');
    }
    slice_t stem = slice_of(it->dedup.ptr, end);
    uint64_t block = number / BLOCK_MEMBERS * BLOCK_MEMBERS + (it->dedup.len - end); /* 7 and 07 differ. */
    if (lookup->topic == t && lookup->user == it->user && lookup->block == block && slice_eq(lookup->stem, stem)) {
        return bit_of(number);
    }
    uint8_t text[3 * sizeof(uint64_t) + LIMIT_IDEM_BYTES], *at = text;
    const uint64_t scope[] = {it->user, block, start > 0 ? UINT64_MAX : t->config.stream ? topic_root(t->id) : 0};
    for (size_t i = 0; i < sizeof scope / sizeof scope[0]; i++, at += sizeof(uint64_t)) {
        le64_put(at, scope[i]);
    }
    memcpy(at, stem.ptr + start, end - start);
    slice_t topic = start > 0 || t->config.stream ? SLICE_LIT("") : topic_name(t);
    *lookup = (struct id_lookup){.topic = t, .user = it->user, .stem = stem, .block = block};
    lookup->name = name_digest_of(topic, slice_of(text, (size_t)(at - text) + end - start));
    for (const struct id_row *row = NULL; (row = next_row(&sm->publisher_ids[t->database], lookup->name, row));) {
        lookup->taken |= row->members;
    }
    return bit_of(number);
}

/* Returns a claim that is still in force, or NULL. */
static const struct id_row *find_claim(const struct queue_sm *sm, const struct topic *t, struct name_digest name,
                                       uint64_t bit)
{
    const struct id_row *row = find_row(&sm->publisher_ids[t->database], name, bit, IS_CLAIM);
    return row != NULL && row->expires_ms > sm->time_ms && row->offset == t->id ? row : NULL;
}

enum publish_status publisher_id_find(const struct queue_sm *sm, const struct topic *t, const struct publish_item *it,
                                      struct id_lookup *lookup, uint32_t *partition, uint64_t *offset)
{
    uint64_t bit = locate(sm, t, it, lookup);
    if ((lookup->taken & bit) == 0 || MUTANT("S55")) {
        return PUBLISH_OK;
    }
    const struct id_row *row = find_row(&sm->publisher_ids[t->database], lookup->name, bit, 0);
    if (row != NULL && row->expires_ms > sm->time_ms) {
        *partition = row->check & PARTITION_MASK;
        *offset = offset_of(row, bit);
        if (row->tag == tag_of(t, it) && (is_writer_id(it->dedup) || it->nonce != 0)) {
            return PUBLISH_DUPLICATE;
        }
        if (!is_writer_id(it->dedup) && !was_removed(sm, t, *partition, *offset)) {
            return row->tag >> 32 != it->key_hash ? PUBLISH_OTHER_KEY
                   : it->flags & MESSAGE_NX       ? PUBLISH_ID_IN_USE
                                                  : PUBLISH_DUPLICATE;
        }
    }
    const struct id_row *claim = it->flags & MESSAGE_CHECK ? NULL : find_claim(sm, t, lookup->name, bit);
    return claim != NULL && claim->tag != it->key_hash ? PUBLISH_OTHER_KEY : PUBLISH_OK;
}

/* Removes the rows of a writer's earlier calls, which it will not repeat. */
static void forget_calls(struct row_table *table, struct id_lookup *lookup, uint64_t tag)
{
    lookup->taken = 0;
    for (const struct id_row *next = next_row(table, lookup->name, NULL); next != NULL;) {
        struct id_row row = *next;
        if (row.tag == tag) {
            lookup->taken |= row.members;
        } else {
            rows_remove(table, row.key);
        }
        next = next_row(table, lookup->name, &row);
    }
}

void publisher_id_add(struct queue_sm *sm, const struct topic *t, const struct publish_item *it,
                      struct id_lookup *lookup, uint64_t offset)
{
    struct row_table *table = &sm->publisher_ids[t->database];
    uint64_t bit = locate(sm, t, it, lookup), tag = tag_of(t, it),
             *open = &lookup->open_rows[it->partition % ID_OPEN_ROWS];
    if ((lookup->taken & bit) != 0 && is_writer_id(it->dedup)) {
        forget_calls(table, lookup, tag);
    }
    if ((lookup->taken & bit) != 0) {
        remove_member(sm, table, lookup->name, find_row(table, lookup->name, bit, 0), bit);
        memset(lookup->open_rows, 0, sizeof lookup->open_rows);
    }
    lookup->taken |= bit;
    struct id_row *row = *open != 0 ? rows_change(table, *open) : NULL;
    if (row != NULL && (row->check & DETAIL_MASK) == it->partition && row->tag == tag && row->members < bit &&
        offset_of(row, bit) == offset) {
        row->members |= bit;
        return;
    }
    struct id_row added = {0, it->partition, sm->time_ms + sm->opt.dedup_ms, bit, offset, tag};
    *open = add_row(sm, table, lookup->name, added);
}

enum publish_status publisher_id_check(struct queue_sm *sm, const struct partition *p, const struct publish_item *it,
                                       struct id_lookup *lookup)
{
    const struct topic *t = p->topic;
    struct row_table *table = &sm->publisher_ids[t->database];
    if (publisher_id_find(sm, t, it, lookup, &(uint32_t){0}, &(uint64_t){0}) == PUBLISH_OTHER_KEY) {
        return PUBLISH_OTHER_KEY;
    }
    uint64_t bit = locate(sm, t, it, lookup), *open = &lookup->open_claim;
    const struct id_row *old = (lookup->taken & bit) != 0 ? find_claim(sm, t, lookup->name, bit) : NULL;
    bool is_contested = old != NULL && (old->tag != it->key_hash || old->check & IS_CONTESTED);
    if (old == NULL && part_level(sm, p) >= LEVEL_FULL) {
        return PUBLISH_CHECKED; /* Only a repeat can succeed now. */
    }
    if ((lookup->taken & bit) != 0) {
        remove_member(sm, table, lookup->name, find_row(table, lookup->name, bit, IS_CLAIM), bit);
        *open = 0;
    }
    lookup->taken |= bit;
    struct id_row claim = {
        0, IS_CLAIM | (is_contested ? IS_CONTESTED : 0), sm->time_ms + sm->opt.dedup_ms, bit, t->id, it->key_hash};
    struct id_row *row = *open != 0 ? rows_change(table, *open) : NULL;
    if (row != NULL && (row->check & DETAIL_MASK) == claim.check && row->tag == claim.tag) {
        row->members |= bit;
    } else {
        *open = add_row(sm, table, lookup->name, claim);
    }
    return is_contested ? PUBLISH_CONTESTED : PUBLISH_CHECKED;
}

/* --- Expiry and memory */

static uint64_t count_rows(const struct queue_sm *sm)
{
    uint64_t count = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        count += sm->publisher_ids[db].count;
    }
    return count;
}

uint64_t publisher_ids_due_ms(const struct queue_sm *sm)
{
    const struct sweep_row *sweep = rows_find(&sm->id_sweep, 0);
    return sweep != NULL && count_rows(sm) > IDLE_ROWS ? sweep->due_ms : UINT64_MAX;
}

void publisher_ids_sweep(struct queue_sm *sm)
{
    const struct sweep_row *due = rows_find(&sm->id_sweep, 0);
    if (due == NULL || due->due_ms > sm->time_ms) {
        return;
    }
    struct sweep_row *sweep = rows_change(&sm->id_sweep, 0);
    for (uint32_t i = 0; i < SWEEP_ROWS && sweep->database < DATABASES; i++) {
        struct row_table *table = &sm->publisher_ids[sweep->database];
        const struct id_row *row = rows_from(table, sweep->next_key);
        sweep->database += row == NULL;
        sweep->next_key = row != NULL ? row->key + 1 : 0;
        if (row != NULL && row->expires_ms <= sm->time_ms) {
            rows_remove(table, row->key);
        }
    }
    if (count_rows(sm) == 0) {
        rows_clear(&sm->id_sweep);
    } else if (sweep->database >= DATABASES) {
        *sweep = (struct sweep_row){.due_ms = sm->time_ms + sm->opt.dedup_ms / SWEEPS + 1};
    }
}

uint64_t publisher_ids_bytes(const struct queue_sm *sm, uint32_t database)
{
    return sm->publisher_ids[database].count * (sizeof(struct id_row) + ROW_OVERHEAD);
}

void publisher_ids_init(struct queue_sm *sm)
{
    for (uint32_t db = 0; db < DATABASES; db++) {
        sm->publisher_ids[db] = (struct row_table){
            .store = &sm->rows, .name = {.partition = db, .kind = ID_TABLE}, .row_bytes = sizeof(struct id_row)};
    }
    sm->id_sweep =
        (struct row_table){.store = &sm->rows, .name = {.kind = ID_SWEEP_TABLE}, .row_bytes = sizeof(struct sweep_row)};
}

void publisher_ids_fini(struct queue_sm *sm)
{
    for (uint32_t db = 0; db < DATABASES; db++) {
        rows_clear(&sm->publisher_ids[db]);
    }
    rows_clear(&sm->id_sweep);
}

bool publisher_ids_load(struct queue_sm *sm, struct row_table_name name, struct reader *r)
{
    return name.partition < DATABASES &&
           row_block_load(name.kind == ID_TABLE ? &sm->publisher_ids[name.partition] : &sm->id_sweep, r);
}
