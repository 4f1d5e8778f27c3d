/* Encodes and checks a group's state of the ceiling (ceiling_state.h). */
#include "nodes/replicated/machine/ceiling_state.h"

#include "lua/scripts.h"
#include "utils/hash.h"
#include "utils/limits.h"

bool ceiling_setting_is_valid(struct ceiling_setting setting)
{
    return setting.work_ms <= LIMIT_WORK_CEILING_MS &&
           (setting.memory_bytes == 0 || (setting.memory_bytes >= SCRIPT_MEMORY_BYTES &&
                                          setting.memory_bytes <= (uint32_t)LIMIT_SCRIPT_MEMORY_MIB << 20));
}

int script_rules_find(const struct script_rules *rules, const char *sha)
{
    int i = (int)rules->n_denied - 1;
    while (i >= 0 && memcmp(rules->denied[i], sha, SCRIPT_SHA_BYTES) != 0) {
        i--;
    }
    return i;
}

void script_rules_encode(const struct script_rules *rules, struct buf *out)
{
    buf_put_u64(out, rules->version);
    for (size_t i = 0; i < CEILING_VOTERS; i++) {
        buf_put_u32(out, rules->work_ms[i]);
    }
    buf_put_bytes(out, slice_of(rules->denied, (size_t)rules->n_denied * SCRIPT_SHA_BYTES));
}

bool script_rules_read(struct reader *r, struct script_rules *rules)
{
    *rules = (struct script_rules){.version = reader_u64(r)};
    for (size_t i = 0; i < CEILING_VOTERS; i++) {
        rules->work_ms[i] = reader_u32(r);
        r->ok = r->ok && rules->work_ms[i] <= LIMIT_WORK_CEILING_MS;
    }
    slice_t denied = reader_bytes(r);
    bool valid = reader_done(r) && denied.len <= sizeof rules->denied && denied.len % SCRIPT_SHA_BYTES == 0;
    if (valid && denied.len > 0) {
        memcpy(rules->denied, denied.ptr, denied.len);
        rules->n_denied = (uint32_t)(denied.len / SCRIPT_SHA_BYTES);
    }
    return valid;
}

static void put_setting(struct buf *out, struct ceiling_setting setting)
{
    buf_put_u32(out, setting.work_ms);
    buf_put_u32(out, setting.memory_bytes);
}

static void read_setting(struct reader *r, struct ceiling_setting *setting)
{
    setting->work_ms = reader_u32(r);
    setting->memory_bytes = reader_u32(r);
    r->ok = r->ok && ceiling_setting_is_valid(*setting);
}

void ceiling_state_encode(const struct ceiling_state *s, struct buf *out)
{
    put_setting(out, s->chosen);
    for (size_t i = 0; i < CEILING_VOTERS; i++) {
        put_setting(out, s->votes[i]);
    }
    for (size_t i = 0; i < RUNAWAY_RECORDS; i++) {
        buf_put_u64(out, s->runaways[i].signature);
        buf_put_u64(out, s->runaways[i].until_ms);
        buf_put_u32(out, s->runaways[i].count);
    }
    buf_put_u64(out, s->restrains_until_ms);
    if (s->rules.version != 0) {
        script_rules_encode(&s->rules, out);
    }
}

bool ceiling_state_decode(slice_t body, struct ceiling_state *s)
{
    struct reader r = reader_of(body);
    read_setting(&r, &s->chosen);
    for (size_t i = 0; i < CEILING_VOTERS; i++) {
        read_setting(&r, &s->votes[i]);
    }
    for (size_t i = 0; i < RUNAWAY_RECORDS; i++) {
        s->runaways[i].signature = reader_u64(&r);
        s->runaways[i].until_ms = reader_u64(&r);
        s->runaways[i].count = reader_u32(&r);
    }
    s->restrains_until_ms = reader_u64(&r);
    bool valid = reader_done(&r) || (script_rules_read(&r, &s->rules) && s->rules.version != 0);
    ceiling_state_changed(s);
    return valid;
}

void ceiling_state_changed(struct ceiling_state *s)
{
    struct buf encoded = {0};
    ceiling_state_encode(s, &encoded);
    s->digest = hash_bytes(0, buf_slice(&encoded)) | 1;
    buf_fini(&encoded);
}
