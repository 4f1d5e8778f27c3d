/* Implements poll_history.h.
 *
 * A command is tried outside the log from the leader's report that it was a no-op until it next needs an entry. Some
 * no-ops fail every attempt for a reason that their entry does not show, such as a large argument. The number of
 * reports that are ignored therefore doubles with each failed attempt, until one succeeds or the command writes. */
#include "nodes/keyspace/routing/poll_history.h"

#include "nodes/keyspace/host/engine_state.h"
#include "utils/alloc.h"
#include "utils/hash.h"

enum { SLOTS = 4096, WAYS = 4, SCRIPT_FIRST_KEY = 3 };

struct poll_record {
    uint32_t signature;
    uint16_t reports_to_ignore;
    uint16_t backoff; /* the value that reports_to_ignore gets after the next failed attempt */
    bool skips_log;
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

static struct poll_record *set_of(struct node *n, uint32_t signature)
{
    struct engine_node *e = engine_node(n);
    e->polls = e->polls != NULL ? e->polls : xcalloc(SLOTS, sizeof *e->polls);
    return e->polls + (size_t)(signature % (SLOTS / WAYS)) * WAYS;
}

/* A new record takes the last place of its set, and this function moves it to the first. Commands that never repeat,
 * such as the deletion of a job's key, thus do not displace the polls. */
static struct poll_record *use_record(struct node *n, uint32_t signature)
{
    struct poll_record *set = set_of(n, signature);
    for (size_t i = 0; i < WAYS; i++) {
        if (set[i].signature == signature) {
            struct poll_record used = set[i];
            memmove(set + 1, set, i * sizeof *set);
            set[0] = used;
            return set;
        }
    }
    return NULL;
}

bool poll_history_predicts(struct node *n, uint32_t signature)
{
    const struct poll_record *r = use_record(n, signature);
    return r != NULL && r->skips_log;
}

void poll_history_record_attempt(struct node *n, uint32_t signature, enum unit_status status)
{
    struct poll_record *r = use_record(n, signature);
    if (r == NULL || !r->skips_log) {
        return; /* The attempts of several clients that fail together count as one. */
    }
    if (status == UNIT_NEEDS_LOG) {
        r->skips_log = false;
        r->reports_to_ignore = r->backoff;
        r->backoff = (uint16_t)(r->backoff << 1 | 1);
    } else if (status < UNIT_DEFERRED) {
        r->backoff = 0;
    }
}

void poll_history_record_entry(struct node *n, uint32_t signature, enum unit_status status, bool is_no_op)
{
    if (status >= UNIT_DEFERRED && status != UNIT_REDIRECTED) {
        return; /* The unit has not run. */
    }
    struct poll_record *r = use_record(n, signature);
    if (r == NULL) {
        if (is_no_op) {
            set_of(n, signature)[WAYS - 1] = (struct poll_record){.signature = signature, .skips_log = true};
        }
    } else if (!is_no_op) {
        *r = (struct poll_record){.signature = signature};
    } else if (r->reports_to_ignore > 0) {
        r->reports_to_ignore--;
    } else {
        r->skips_log = true;
    }
}
