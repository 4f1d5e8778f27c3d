/* Implements channels.h. */
#include "nodes/replicated/channels.h"

#include "utils/glob.h"
#include "utils/hash.h"
#include "utils/limits.h"

/* The channels to which Sentinel clients subscribe. node-redis spells one of them `switch-master`, without the plus
 * sign. */
static const char *const EVENTS[] = {"+switch-master",
                                     "switch-master",
                                     "+sdown",
                                     "-sdown",
                                     "+odown",
                                     "-odown",
                                     "+slave",
                                     "+replica",
                                     "+sentinel",
                                     "+slave-reconf-done",
                                     "+replica-reconf-done",
                                     "+reset-master",
                                     "+reboot",
                                     "+tilt",
                                     "-tilt"};

bool sentinel_event(slice_t name, bool pattern)
{
    bool matches = false;
    for (size_t i = 0; i < sizeof EVENTS / sizeof EVENTS[0] && !matches; i++) {
        /* Every PUBLISH asks this, and the first byte usually decides. */
        matches = pattern
                      ? glob_match(name, slice_str(EVENTS[i]))
                      : name.len > 0 && name.ptr[0] == (uint8_t)EVENTS[i][0] && slice_eq(name, slice_str(EVENTS[i]));
    }
    return matches;
}

bool channel_is_reserved(enum subscription_kind kind, slice_t name)
{
    return kind == SUBSCRIPTION_CHANNEL && (slice_eq(name, SLICE_LIT(TRACK_CHANNEL)) || sentinel_event(name, false));
}

struct subscriber_count subscriber_count_of(enum subscription_kind kind, slice_t name, uint32_t count)
{
    return (struct subscriber_count){kind, count, hash_bytes(kind, name),
                                     kind == SUBSCRIPTION_PATTERN ? name : SLICE_NONE};
}

void subscriber_count_put(struct buf *out, struct subscriber_count s)
{
    buf_put_u8(out, (uint8_t)s.kind);
    buf_put_u32(out, s.count);
    buf_put_u64(out, s.id);
    buf_put_bytes(out, s.pattern);
}

bool subscriber_count_next(struct reader *r, struct subscriber_count *s)
{
    if (reader_left(r) == 0) {
        return false;
    }
    s->kind = reader_u8(r);
    s->count = reader_u32(r);
    s->id = reader_u64(r);
    s->pattern = reader_bytes(r);
    r->ok = r->ok && s->kind < SUBSCRIPTION_KINDS && s->pattern.len <= LIMIT_CHANNEL_BYTES;
    return r->ok;
}
