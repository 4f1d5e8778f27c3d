/* Looks up, encodes and decodes the table of eviction policies (policy_table.h). */
#include "nodes/replicated/machine/policy_table.h"

#include "utils/hash.h"

/* gateway_copies is encoded like a quota with this number. */
enum { GATEWAY_COPIES_TAG = UINT8_MAX };

enum eviction_policy policy_table_lookup(const struct policy_table *t, uint32_t database)
{
    const uint8_t choices[] = {t->overrides.of[database], t->configured.of[database],
                               t->overrides.of[POLICY_OF_CLUSTER], t->configured.of[POLICY_OF_CLUSTER]};
    for (size_t i = 0; i < sizeof choices; i++) {
        if (choices[i] != POLICY_DEFAULT) {
            return choices[i];
        }
    }
    return POLICY_NOEVICTION;
}

void policy_table_put_limits(struct buf *out, const struct policy_changes *changes)
{
    if (changes->max_memory != 0 || changes->changed_quotas != 0 || changes->gateway_copies != 0) {
        buf_put_u64(out, changes->max_memory);
    }
    for (uint64_t chosen = changes->changed_quotas; chosen != 0; chosen &= chosen - 1) {
        uint8_t i = (uint8_t)__builtin_ctzll(chosen);
        buf_put_u8(out, i);
        buf_put_u64(out, changes->quotas.bytes[i / DATABASES][i % DATABASES]);
    }
    if (changes->gateway_copies != 0) {
        buf_put_u8(out, GATEWAY_COPIES_TAG);
        buf_put_u64(out, changes->gateway_copies);
    }
}

void policy_table_encode(const struct policy_table *t, struct buf *out)
{
    buf_put_u64(out, t->version);
    buf_append(out, t->configured.of, sizeof t->configured.of);
    buf_append(out, t->overrides.of, sizeof t->overrides.of);
    buf_put_u32(out, t->key_events);
    struct policy_changes all = {.max_memory = t->max_memory, .quotas = t->quotas, .gateway_copies = t->gateway_copies};
    for (uint32_t i = 0; i < QUOTA_COUNT; i++) {
        all.changed_quotas |= (uint64_t)(t->quotas.bytes[i / DATABASES][i % DATABASES] != 0) << i;
    }
    policy_table_put_limits(out, &all);
}

/* Reads one set of choices over `choices`. Returns false if a value is no policy. */
static bool read_choices(struct reader *r, struct policy_choices *choices)
{
    for (size_t i = 0; i < sizeof choices->of; i++) {
        uint8_t policy = reader_u8(r);
        choices->of[i] = policy != POLICY_UNCHANGED ? policy : choices->of[i];
        if (choices->of[i] >= POLICY_COUNT) {
            return false;
        }
    }
    return r->ok;
}

bool policy_table_read_changes(struct reader *r, struct policy_table *t)
{
    bool valid = read_choices(r, &t->configured) && read_choices(r, &t->overrides);
    uint32_t key_events = reader_u32(r);
    t->key_events = key_events & EVENTS_CHOSEN ? key_events : t->key_events;
    if (reader_left(r) > 0) {
        uint64_t max_memory = reader_u64(r);
        if (max_memory != 0 || reader_left(r) == 0) { /* A 0 before quotas only holds the place. */
            t->max_memory = max_memory != MAX_MEMORY_DEFAULT ? max_memory : 0;
        }
    }
    while (r->ok && reader_left(r) > 0) {
        uint8_t i = reader_u8(r);
        uint64_t value = reader_u64(r);
        if (i == GATEWAY_COPIES_TAG && value >> DATABASES != 0 && value <= UINT32_MAX) {
            t->gateway_copies = (t->gateway_copies & ~(uint32_t)(value >> DATABASES)) | (uint32_t)value;
        } else if (i < QUOTA_COUNT && value <= QUOTA_BYTES_MAX) {
            t->quotas.bytes[i / DATABASES][i % DATABASES] = value;
        } else {
            return false;
        }
    }
    return valid && reader_done(r);
}

bool policy_table_decode(slice_t bytes, struct policy_table *t)
{
    struct reader r = reader_of(bytes);
    struct policy_table decoded = {.version = reader_u64(&r)};
    bool valid = policy_table_read_changes(&r, &decoded);
    *t = valid ? decoded : *t;
    return valid;
}

uint64_t policy_table_hash(const struct policy_table *t)
{
    uint64_t hash =
        hash_bytes(hash_u64(t->version) ^ t->key_events, slice_of(t->configured.of, sizeof t->configured.of));
    hash ^= t->max_memory ^ (t->gateway_copies != 0 ? hash_u64(t->gateway_copies) : 0);
    for (uint32_t i = 0; t->version != 0 && i < QUOTA_COUNT; i++) {
        hash += t->quotas.bytes[i / DATABASES][i % DATABASES] * (2 * i + 1);
    }
    return t->version != 0 ? hash_bytes(hash, slice_of(t->overrides.of, sizeof t->overrides.of)) : 0;
}
