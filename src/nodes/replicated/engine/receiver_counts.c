/* Looks up the subscriber counts of a unit (receiver_counts.h). */
#include "nodes/replicated/engine/receiver_counts.h"

#include "utils/glob.h"

uint64_t receiver_counts_find(struct command_context *c, enum subscription_kind kind, slice_t channel, bool patterns)
{
    slice_t counts = c->run->current.caller.receiver_counts;
    if (counts.len == 0) {
        return 0;
    }
    struct reader r = reader_of(counts);
    bool covers_all = reader_u8(&r) != 0;
    uint64_t id = subscriber_count_of(kind, channel, 0).id, count = covers_all ? 0 : 1;
    for (struct subscriber_count s; subscriber_count_next(&r, &s);) {
        bool is_pattern = s.kind == SUBSCRIPTION_PATTERN;
        if (is_pattern && !patterns) {
            continue;
        }
        c->run->current.work_left -= (int64_t)(s.pattern.len + glob_repeated_bytes(s.pattern) * channel.len);
        if (is_pattern ? kind == SUBSCRIPTION_CHANNEL && glob_match(s.pattern, channel) : s.id == id) {
            count = covers_all ? count + s.count : s.count;
            if (!covers_all && patterns) {
                break;
            }
        }
    }
    return count;
}
