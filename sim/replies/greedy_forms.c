/* Implements greedy_forms.h. */
#include "replies/greedy_forms.h"

#include "replies/replies.h"

#include "utils/hash.h"

enum {
    MEMORY_BYTES = 512 * 1024,
    QUOTA_BYTES = MEMORY_BYTES / 2,
    DISK_BYTES = 16 * 1024 * 1024,
    PADDED_ITEMS = 128, /* The padding of so many items fills a budget. */
    /* This is to a simulated log segment what the largest message is to a real one. */
    PADDING_BYTES_MAX = 16 * 1024,
    /* Each segment begins with a copy of PBFT's window, in which 32 of the 64 batches may hold an item. As on a real
     * node, that must take only about half of the segment, or else every write would begin a new one. */
    PBFT_SEGMENT_BYTES = 64 * PADDING_BYTES_MAX,
};

#define CREATE_HOARD "QUEUE.CREATE hoard PARTITIONS 1 VISIBILITY 3600000"

/* Their number is odd, so that each form meets every choice that depends on the low bits of a seed. */
static const struct greedy_form FORMS[] = {
    {"strings", GREEDY_KEYS, .grow = "SET @ #", .probe = "EXISTS @", .drain = "DEL @", .bytes_max = 500},
    {"delayed messages", GREEDY_QUEUES, CREATE_HOARD, "QUEUE.PUBLISHBATCH hoard ^ ID @ DELAY 3600000",
     "QUEUE.INFO hoard", "messages", "QUEUE.PURGE hoard", .batch = 20, .bytes_min = 20 * 130, .bytes_max = 20 * 300},
    {"locks", GREEDY_LOCKS, .grow = "LOCK.ACQUIRE @ EXCLUSIVE OWNER o TTL 3600000 IDEM @ META #",
     .probe = "LOCK.INFO @", .field = "state", .drain = "LOCK.RELEASE @ !", .bytes_max = 800},
    {"IDs", GREEDY_IDS, CREATE_HOARD, .grow = "QUEUE.PUBLISH hoard x ID @"},
    {"topics", GREEDY_QUEUES, .grow = "QUEUE.CREATE @ PARTITIONS 4", .probe = "QUEUE.INFO @", .field = "topic",
     .drain = "QUEUE.DELETE @", .bytes_min = 5000, .bytes_max = 10000},
    {"a backlog", GREEDY_DISK, CREATE_HOARD, "QUEUE.PUBLISH hoard # ID @", "QUEUE.INFO hoard", "messages",
     "QUEUE.PURGE hoard", .bytes_max = 500},
    {"dead letters", GREEDY_QUEUES, CREATE_HOARD, "QUEUE.PUBLISHBATCH hoard ^ ID @",
     .drain = "QUEUE.DISCARD hoard GROUP g COUNT 10000", .batch = 8, .bytes_min = 8 * 200, .bytes_max = 8 * 800,
     .fails_messages = true},
    {"hashes from scripts", GREEDY_KEYS, .grow = "EVAL return(redis.call('HSET',KEYS[1],'f',ARGV[1])) 1 @ #",
     .probe = "EXISTS @", .drain = "HDEL @ f", .bytes_max = 1000},
    {"consumer groups", GREEDY_QUEUES, "QUEUE.CREATE hoard PARTITIONS 8", "QUEUE.JOIN hoard GROUP @ CONSUMER c SHARED",
     "QUEUE.GROUPS hoard", .drain = "QUEUE.DELETE hoard", .error = "-LIMIT ", .bytes_min = 5000, .bytes_max = 14000},
    {"implicit topics", GREEDY_QUEUES, .grow = "QUEUE.PUBLISH @ x ID @", .probe = "QUEUE.INFO @", .field = "topic",
     .drain = "QUEUE.DELETE @", .bytes_min = 5000, .bytes_max = 10000},
    {"an ordered backlog", GREEDY_QUEUES, CREATE_HOARD " ORDERED key", "QUEUE.PUBLISHBATCH hoard ^ KEY @ ID @",
     "QUEUE.INFO hoard", "messages", "QUEUE.PURGE hoard", .batch = 256, .bytes_min = 256 * 8, .bytes_max = 256 * 30},
};

struct greedy_plan greedy_plan_of(const struct sim *s)
{
    struct greedy_plan plan = {.form = &FORMS[s->o.seed % (sizeof FORMS / sizeof FORMS[0])]};
    plan.has_quota =
        hash_u64(s->o.seed ^ 0x71756f7461) % 3 == 0 && plan.form->resource != GREEDY_IDS && !s->has_node_types;
    plan.budget_bytes = plan.has_quota ? QUOTA_BYTES : plan.form->resource == GREEDY_DISK ? DISK_BYTES : MEMORY_BYTES;
    plan.padding_bytes = strchr(plan.form->grow, '#') != NULL ? (uint32_t)(plan.budget_bytes / PADDED_ITEMS) : 0;
    plan.padding_bytes = plan.padding_bytes < PADDING_BYTES_MAX ? plan.padding_bytes : PADDING_BYTES_MAX;
    return plan;
}

uint32_t greedy_segment_bytes(const struct sim *s, uint32_t usual_bytes)
{
    struct greedy_plan plan = greedy_plan_of(s);
    bool fills_disk = replies_are_greedy(&s->o) && plan.form->resource == GREEDY_DISK && !plan.has_quota;
    return fills_disk && consensus_is_bft(s->o.protocol) ? PBFT_SEGMENT_BYTES : usual_bytes;
}

void greedy_options(const struct sim *s, struct sim_node *n)
{
    if (!replies_are_greedy(&s->o)) {
        return;
    }
    n->opt.cache_memory_bytes = n->opt.queue_memory_bytes = n->opt.lock_memory_bytes = MEMORY_BYTES;
    n->opt.num_partitions = 4;
    if (greedy_plan_of(s).form->resource == GREEDY_DISK) {
        sim_storage_set_size(n->disk, DISK_BYTES);
        /* A file of the usual size would take the whole disk. Tiny ones would delay the next log segment, so that the
         * current one grows in steps that are too large for this disk. */
        n->opt.queue_file_bytes = DISK_BYTES / 64;
    }
}
