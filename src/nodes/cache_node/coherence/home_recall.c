/* Recalls cached copies of keys that have not changed: when the directory is full, and before a large flush. The entry
 * of a flush invalidates all remaining copies in one turn, and the group's later writes wait for that. No write waits
 * for a recall of other keys. */
#include "nodes/cache_node/coherence/home_internal.h"

enum {
    BOUND_LOOKS = 4,
    SHRINK_KEYS_MAX = 4096,
    /* So that readers cannot hold up a flush, a recall is not repeated for it until this long after its time limit. */
    RECALL_PAUSE_MS = 1000,
};

static void recall_oldest(struct home *h, struct home_database *db, const struct home_key *but)
{
    struct home_key *k = CONTAINER_OF(db->order.next, struct home_key, order);
    list_remove(&k->order);
    list_push_back(&db->order, &k->order);
    if (k != but) {
        home_key_recall(h, k);
    }
}

static bool is_too_large(const struct home *h)
{
    return (h->o.keys_max > 0 && h->keys.count > h->o.keys_max) || (h->o.bytes_max > 0 && h->bytes > h->o.bytes_max);
}

/* Cachers drop clean lines without telling the home, so the directory would otherwise only grow. */
void recall_if_full(struct home *h, const struct home_key *but)
{
    for (int i = 0; is_too_large(h) && i < BOUND_LOOKS; i++) {
        struct home_database *largest = h->databases;
        for (struct home_database *db = h->databases; db < h->databases + DATABASES; db++) {
            largest = db->keys > largest->keys ? db : largest;
        }
        recall_oldest(h, largest, but);
    }
}

void home_set_limits(struct home *h, uint64_t keys_max, uint64_t bytes_max)
{
    h->o.keys_max = keys_max;
    h->o.bytes_max = bytes_max;
    uint64_t fitting = bytes_max > 0 && h->bytes > bytes_max ? bytes_max / (h->bytes / h->keys.count) : h->keys.count;
    fitting = keys_max > 0 && keys_max < fitting ? keys_max : fitting;
    for (uint64_t i = 0; fitting + i < h->keys.count && i < SHRINK_KEYS_MAX; i += BOUND_LOOKS) {
        recall_if_full(h, NULL);
    }
}

bool home_prepare_flush(struct home *h, uint32_t databases, uint64_t portion, uint64_t limit_ms)
{
    for (uint32_t i = 0; i < DATABASES; i++) {
        struct home_database *db = &h->databases[i];
        bool may_begin = db->recall_until_ms == 0 || h->now_ms >= db->recall_until_ms + RECALL_PAUSE_MS;
        if ((databases & ~h->recalling) >> i & 1 && db->keys > portion && may_begin) {
            h->recalling |= 1u << i;
            h->recall_ms = h->now_ms;
            h->recall_portion = portion;
            db->recalls_left = db->keys;
            db->recall_until_ms = h->now_ms + limit_ms;
        }
    }
    return (databases & h->recalling) == 0;
}

void recall_timers(struct home *h)
{
    if (h->recalling == 0) {
        return;
    }
    uint64_t in_flight = 0;
    list_each (it, &h->snooping) {
        in_flight++;
    }
    for (uint32_t left = h->recalling; left != 0; left &= left - 1) {
        int i = __builtin_ctz(left);
        struct home_database *db = &h->databases[i];
        /* A loan counts once for each of its gateways. */
        while (db->recalls_left > 0 && db->keys > 0 && in_flight + h->lending.n_owed < h->recall_portion) {
            recall_oldest(h, db, NULL);
            db->recalls_left--;
            in_flight++;
        }
        if (db->recalls_left == 0 || db->keys == 0 || h->now_ms >= db->recall_until_ms) {
            h->recalling &= ~(1u << i);
        }
    }
    h->recall_ms = h->now_ms + 1;
}
