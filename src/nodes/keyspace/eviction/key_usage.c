/* Implements key_usage.h as a set-associative table. It is divided into segments that are resized one at a time, so
 * that resizing never stalls the node. The low bits of a hash are the key's tag, and the next ones select a segment. */
#include "nodes/keyspace/eviction/key_usage.h"

#include "utils/alloc.h"
#include "utils/prng.h"

#include <stdlib.h>

enum {
    SEGMENTS = 256,
    WAYS = 8,
    TAG_BITS = 26,
    TAG_MASK = (1 << TAG_BITS) - 1,
    UNSTORED_TAG_BITS = 2, /* A slot omits the lowest bits of the tag, to have room for any count that RESTORE sets. */
    COUNT_MAX = 63,        /* the highest count that uses lead to, and that a report holds */
    TICK_MS = 4,           /* The time of a slot wraps round after 198 days. */
    REPORT_TICKS = 256 / TICK_MS,
    DECAY_TICKS = 60 * 1000 / TICK_MS,
    RESIZE_SLOTS = 128 * 1024, /* One call of key_usage_resize() starts no further segment after this many slots. */
};

struct slot {
    uint32_t tick; /* the time of the last use; 0 in a free slot */
    uint32_t tag : TAG_BITS - UNSTORED_TAG_BITS, count : 8;
};

struct segment {
    struct slot *slots;
    uint32_t buckets;
};

struct key_usage {
    struct segment segments[SEGMENTS];
    uint32_t wanted_buckets; /* the size that each segment should have */
    uint32_t next_segment;   /* This and the later segments may not have that size yet. */
    uint64_t slots;
    uint32_t tick; /* the time of the latest use */
    struct prng prng;
};

static uint32_t tick_of(uint64_t now_ms)
{
    uint32_t tick = (uint32_t)(now_ms / TICK_MS);
    return tick != 0 ? tick : UINT32_MAX;
}

static struct slot slot_of(uint64_t hash, uint32_t tick, uint8_t count)
{
    return (struct slot){tick, hash >> UNSTORED_TAG_BITS & TAG_MASK >> UNSTORED_TAG_BITS, count};
}

static uint32_t stored_tag(uint64_t hash)
{
    return slot_of(hash, 0, 0).tag;
}

static struct slot *bucket_in(const struct segment *s, uint32_t tag)
{
    return &s->slots[((uint64_t)tag * s->buckets >> (TAG_BITS - UNSTORED_TAG_BITS)) * WAYS];
}

static struct slot *bucket_of(const struct key_usage *u, uint64_t hash)
{
    return bucket_in(&u->segments[(hash >> TAG_BITS) % SEGMENTS], stored_tag(hash));
}

static struct slot *find(struct slot *bucket, uint64_t hash)
{
    for (struct slot *s = bucket; s < bucket + WAYS; s++) {
        if (s->tick != 0 && s->tag == stored_tag(hash)) {
            return s;
        }
    }
    return NULL;
}

/* Stores a new record in a free slot, or in place of the least recently used one unless that is more recent. */
static void insert(struct slot *bucket, struct slot record, uint32_t now)
{
    struct slot *oldest = bucket;
    for (struct slot *s = bucket; s < bucket + WAYS && oldest->tick != 0; s++) {
        oldest = s->tick == 0 || now - s->tick > now - oldest->tick ? s : oldest;
    }
    if (oldest->tick == 0 || now - oldest->tick >= now - record.tick) {
        *oldest = record;
    }
}

static void resize_segment(struct key_usage *u, struct segment *s)
{
    struct segment resized = {xcalloc((size_t)u->wanted_buckets * WAYS, sizeof(struct slot)), u->wanted_buckets};
    for (size_t i = 0; i < (size_t)s->buckets * WAYS; i++) {
        if (s->slots[i].tick != 0) {
            insert(bucket_in(&resized, s->slots[i].tag), s->slots[i], u->tick);
        }
    }
    u->slots += ((uint64_t)resized.buckets - s->buckets) * WAYS;
    free(s->slots);
    *s = resized;
}

struct key_usage *key_usage_new(uint64_t seed)
{
    struct key_usage *u = xcalloc(1, sizeof *u);
    prng_init(&u->prng, seed);
    u->wanted_buckets = 1;
    for (; u->next_segment < SEGMENTS; u->next_segment++) {
        resize_segment(u, &u->segments[u->next_segment]);
    }
    return u;
}

void key_usage_free(struct key_usage *u)
{
    for (uint32_t i = 0; u != NULL && i < SEGMENTS; i++) {
        free(u->segments[i].slots);
    }
    free(u);
}

void key_usage_resize(struct key_usage *u, uint64_t keys)
{
    uint32_t buckets = (uint32_t)(keys * 3 / 2 / WAYS / SEGMENTS + 1);
    if (u->next_segment == SEGMENTS &&
        (buckets > u->wanted_buckets + u->wanted_buckets / 8 || buckets < u->wanted_buckets / 2)) {
        u->wanted_buckets = buckets;
        u->next_segment = 0;
    }
    for (uint64_t work = 0; work < RESIZE_SLOTS && u->next_segment < SEGMENTS; u->next_segment++) {
        struct segment *s = &u->segments[u->next_segment];
        work += (uint64_t)s->buckets * WAYS;
        resize_segment(u, s);
    }
}

uint64_t key_usage_bytes(const struct key_usage *u)
{
    return sizeof *u + u->slots * sizeof(struct slot);
}

static uint32_t decayed_count(const struct slot *s, uint32_t now)
{
    uint32_t decay = (now - s->tick) / DECAY_TICKS;
    return s->count > decay ? s->count - decay : 0;
}

bool key_usage_touch(struct key_usage *u, uint64_t hash, uint64_t now_ms)
{
    struct slot *bucket = bucket_of(u, hash), *s = find(bucket, hash);
    u->tick = tick_of(now_ms);
    if (s == NULL) {
        insert(bucket, slot_of(hash, u->tick, 0), u->tick);
        return true;
    }
    uint32_t count = decayed_count(s, u->tick);
    bool rises = count < COUNT_MAX && prng_below(&u->prng, 1 + 2 * count) == 0;
    bool is_news = rises || s->tick / REPORT_TICKS != u->tick / REPORT_TICKS;
    s->tick = u->tick;
    s->count = (uint8_t)(count + rises);
    return is_news;
}

void key_usage_forget(struct key_usage *u, uint64_t hash)
{
    struct slot *s = find(bucket_of(u, hash), hash);
    if (s != NULL) {
        s->tick = 0;
    }
}

void key_usage_set(struct key_usage *u, uint64_t hash, uint64_t now_ms, uint64_t idle_s, uint8_t frequency)
{
    enum { IDLE_S_MAX = 99 * 24 * 3600 }; /* half of the time after which a slot wraps round */
    uint64_t idle_ms = (idle_s < IDLE_S_MAX ? idle_s : IDLE_S_MAX) * 1000;
    key_usage_forget(u, hash);
    u->tick = tick_of(now_ms);
    insert(bucket_of(u, hash), slot_of(hash, tick_of(now_ms - idle_ms), frequency), u->tick);
}

bool key_usage_find(const struct key_usage *u, uint64_t hash, uint64_t now_ms, struct key_use *use)
{
    const struct slot *s = find(bucket_of(u, hash), hash);
    uint32_t now = tick_of(now_ms);
    if (s != NULL) {
        *use = (struct key_use){(uint64_t)(now - s->tick) * TICK_MS, decayed_count(s, now), s->count > 0};
    }
    return s != NULL;
}

void key_usage_put_report(const struct key_usage *u, uint64_t hash, struct buf *out)
{
    const struct slot *s = find(bucket_of(u, hash), hash);
    buf_put_u8(out, (uint8_t)((hash >> TAG_BITS) % SEGMENTS));
    buf_put_u32(out, (uint32_t)(s->count < COUNT_MAX ? s->count : COUNT_MAX) << TAG_BITS | (uint32_t)(hash & TAG_MASK));
}

bool key_usage_merge(struct key_usage *u, slice_t reports, uint64_t now_ms)
{
    if (reports.len % KEY_USAGE_REPORT_BYTES != 0) {
        return false;
    }
    for (struct reader r = reader_of(reports); reader_left(&r) > 0;) {
        uint64_t segment = reader_u8(&r);
        uint32_t word = reader_u32(&r), count = word >> TAG_BITS;
        uint64_t hash = segment << TAG_BITS | (word & TAG_MASK);
        const struct slot *s = find(bucket_of(u, hash), hash);
        /* A report with a higher count already includes this use, so it is not counted a second time. */
        if (s == NULL || decayed_count(s, tick_of(now_ms)) < count) {
            key_usage_set(u, hash, now_ms, 0, (uint8_t)count);
        } else {
            key_usage_touch(u, hash, now_ms);
        }
    }
    return true;
}
