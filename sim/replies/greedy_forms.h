/* The ways in which the greedy database of `--scenario greedy` exhausts a resource, and the budgets of such a run
 * (docs/internals/simulator.md, "A greedy database"). */
#ifndef SYN_SIM_REPLIES_GREEDY_FORMS_H
#define SYN_SIM_REPLIES_GREEDY_FORMS_H

#include "sim_internal.h"

enum greedy_resource { GREEDY_KEYS, GREEDY_QUEUES, GREEDY_LOCKS, GREEDY_DISK, GREEDY_IDS };

/* The size of a deduplication table in a run that floods it. */
enum { GREEDY_ID_LIMIT = 400 };

/* A database grows by one item at a time. In the commands, `@` stands for the item's name, `#` for padding, `^` for a
 * batch of payloads with its count, and `!` for the item's lock ID. Every command can safely be repeated. */
struct greedy_form {
    const char *name;
    enum greedy_resource resource;
    const char *prepare; /* Optional. It runs once in each database. */
    const char *grow;
    const char *probe, *field; /* A read, and optionally a field of its reply, that changes with each new item. */
    const char *drain;         /* It runs for each item if it names one, and otherwise once. */
    const char *error;         /* The beginning of the refusal, if it is not the usual one of the resource. */
    uint32_t batch;
    uint32_t bytes_min, bytes_max; /* What an item may count, apart from its padding. */
    bool fails_messages;           /* A consumer turns each batch into dead letters. */
};

/* What a seed has chosen. */
struct greedy_plan {
    const struct greedy_form *form;
    bool has_quota;
    uint64_t budget_bytes; /* The quota, or else the nodes' limit. */
    uint32_t padding_bytes;
};

/* Returns the plan of a run that has this scenario. */
struct greedy_plan greedy_plan_of(const struct sim *s);

/* Returns the size of a log segment, which is `usual_bytes` unless the scenario needs larger ones. */
uint32_t greedy_segment_bytes(const struct sim *s, uint32_t usual_bytes);

/* Sets the budgets and the disk size of a node that is about to start. It does nothing in other scenarios. */
void greedy_options(const struct sim *s, struct sim_node *n);

#endif
