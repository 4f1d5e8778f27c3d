/* Implements poll_history.h.
 *
 * A log entry does not say whether it has changed anything, so a command that repeats is tried outside the log now and
 * then. The interval doubles after each failed attempt. It ends early when the replies become empty. */
#include "nodes/keyspace/routing/poll_history.h"

#include "communication/resp.h"
#include "nodes/keyspace/host/engine_state.h"
#include "utils/alloc.h"
#include "utils/hash.h"

enum { SLOTS = 4096, WAYS = 4, INTERVAL_MAX = 64, SCRIPT_FIRST_KEY = 3 };

struct poll_record {
    uint32_t signature;
    uint8_t interval, skips_left; /* how many runs use the log between two attempts, and before the next one */
    bool was_empty;               /* whether the last reply was */
};

uint32_t poll_signature(const struct node *n, const struct unit *unit)
{
    uint64_t hash = n->hash_key;
    uint32_t last = unit->flags & UNIT_SCRIPTS ? SCRIPT_FIRST_KEY : 1;
    struct reader steps = reader_of(unit->steps);
    for (struct step s; step_next(&steps, &s);) {
        for (uint32_t i = 0; s.kind == STEP_COMMAND && i < s.argc && i <= last; i++) {
            hash = hash_bytes(hash, s.few[i]);
        }
    }
    return (uint32_t)hash | UINT32_C(1) << 31;
}

/* A new signature takes the last place of its set, and each further use moves it to the first. Commands that never
 * repeat, such as the deletion of a job's key, thus do not displace the polls. */
static struct poll_record *find_record(struct node *n, uint32_t signature, bool is_use)
{
    struct engine_node *e = engine_node(n);
    e->polls = e->polls != NULL ? e->polls : xcalloc(SLOTS, sizeof *e->polls);
    struct poll_record *set = e->polls + (size_t)(signature % (SLOTS / WAYS)) * WAYS;
    for (size_t i = 0; i < WAYS; i++) {
        if (set[i].signature == signature && is_use) {
            struct poll_record used = set[i];
            memmove(set + 1, set, i * sizeof *set);
            set[0] = used;
            return set;
        }
        if (set[i].signature == signature) {
            return &set[i];
        }
    }
    if (is_use) {
        set[WAYS - 1] = (struct poll_record){.signature = signature, .interval = 1, .skips_left = 1};
    }
    return NULL;
}

bool poll_history_predicts(struct node *n, uint32_t signature)
{
    struct poll_record *r = find_record(n, signature, true);
    if (r != NULL && r->skips_left > 0) {
        r->skips_left--;
        return false;
    }
    return r != NULL;
}

/* Returns true if a reply has no string. A poll that finds no job returns nulls, numbers or empty arrays. */
static bool is_empty(slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    while (resp_next(&r, &v)) {
        if (v.type == RT_BULK || v.type == RT_SIMPLE) {
            return false;
        }
    }
    return true;
}

void poll_history_record(struct node *n, uint32_t signature, bool logged, const struct unit_result *result)
{
    struct poll_record *r = find_record(n, signature, false);
    if (r != NULL && result->status == UNIT_NEEDS_LOG) {
        r->interval = r->interval < INTERVAL_MAX ? (uint8_t)(2 * r->interval) : INTERVAL_MAX;
        r->skips_left = r->interval;
    } else if (r != NULL && result->status == UNIT_DONE) {
        bool empty = is_empty(result->body);
        r->interval = logged ? r->interval : 1;
        r->skips_left = empty && !r->was_empty ? 0 : r->skips_left;
        r->was_empty = empty;
    }
}
