/* Inside the topics of group 0: their records, shared by topics*.c. */
#ifndef SYN_NODES_QUEUE_TOPICS_INTERNAL_H
#define SYN_NODES_QUEUE_TOPICS_INTERNAL_H

#include "nodes/queue_node/machine/topics_budget.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/state_machine/snapshot_writer.h"
#include "utils/assert.h"
#include "utils/limits.h"
#include "utils/list.h"
#include "utils/map.h"
#include "utils/mutant.h"
#include "utils/timer_wheel.h"

struct topic {
    struct map_node by_name, by_id;
    struct snap_item all;      /* topics.all by id; topics.deleted once it is */
    uint64_t id, version;
    uint64_t first_offset;    /* as in struct topic_row */
    struct topic_config config;
    uint32_t *groups;         /* owned; config.partitions of them */
    bool deleted;
    uint8_t *unconfirmed;     /* owned; by group, n_groups of them: 1 while it must still hear of this version (or of the end) */
    uint32_t n_groups;
    uint32_t n_unconfirmed;
    struct list consumer_groups; /* in the order of creation */
    uint32_t n_consumer_groups;
    uint64_t floor;           /* the largest generation of those forgotten; others begin above it */
    struct timer end;         /* in topics.ends, for a stream that goes at a time: */
    uint64_t end_ms, end_unix_ms; /* key time, 0: it stays; the same as Unix time */
    uint32_t name_len;
    uint8_t *name;            /* owned */
};

struct consumer_group {
    struct map_node by_name;  /* key: topic id and name */
    struct snap_item of_topic;
    struct topic *topic;
    uint64_t generation;
    uint64_t rebalances;
    bool shared;              /* All members read every partition, so it has no assignment and keeps its generation. */
    uint8_t subscription;     /* enum subscription_state */
    uint64_t created;         /* the index of the entry that created it; 0 if that had no terms */
    struct list changing;     /* in topics.changing: has lost or got members in this operation */
    struct list members;      /* in the order of joining */
    uint32_t n_members;
    uint64_t *since;          /* owned; by partition: generation in which its member got it */
    struct member_row **owner; /* owned; by partition; NULL: nobody */
    uint32_t name_len;
    uint8_t name[];
};

struct member_row {
    struct map_node by_name;  /* key: consumer group and name */
    struct snap_item of_group;
    struct timer timer;
    struct consumer_group *group;
    uint64_t node, ttl_ms, heard_ms;
    uint64_t serial;          /* order of joining, over all */
    uint32_t place;           /* in the list, while an assignment is made */
    uint32_t name_len;
    uint8_t name[];
};

/* A snapshot that is being made: where the walk through the consumer groups is. */
struct topics_snap {
    uint8_t table;
    uint64_t count;
    const struct list *topic, *group, *member; /* whose turn it is; NULL: the first one's */
};

struct topics_load;

enum { FORMER_NAMES_BYTES = 8192 };

struct topics {
    struct topics_options opt;
    uint32_t cluster_version;           /* nodes/base_node/membership/cluster_version.h */
    struct dedup dedup;
    struct map by_name, by_id, groups_by_name, members_by_name;
    struct list all, deleted;
    struct list changing;     /* in the order in which they changed; empty between operations */
    uint32_t n_topics, n_streams;
    struct tenant_levels levels; /* a copy of the group's recorded levels */
    const struct queue_sm *partitions; /* see topics_set_levels */
    struct { uint64_t topics, row_bytes, member_bytes, fixed_bytes; } databases[DATABASES]; /* topics_budget.c */
    bool streams_frozen;      /* topics_freeze_streams */
    bool predates_placement;  /* The cluster has had a version before FEATURE_PLACEMENT. */
    uint64_t n_unconfirmed;   /* over all topics */
    struct timer_wheel wheel; /* members */
    struct timer_wheel ends;  /* streams, by key time */
    uint64_t downtime_ms;     /* key time minus log time; the group stores it, not this snapshot */
    uint64_t index, term, time_ms, digest, next_serial;
    struct topics_out *out;   /* during an apply */
    struct topics_stats stats;
    struct snap_writer snap_writer;
    struct topics_snap snap;
    struct topics_load *load; /* owned; NULL: none of its records is being read */
    bool restored;
    /* What is known of deleted topics: a filter of their names, and the highest end of a partition that was dropped. */
    struct { uint8_t names[FORMER_NAMES_BYTES]; bool has_names; uint64_t end; } former;
    struct buf former_options[DATABASES]; /* topics_former_options.c */
};

static inline slice_t topic_row_name(const struct topic *t) { return slice_of(t->name, t->name_len); }
static inline slice_t consumer_group_name(const struct consumer_group *g) { return slice_of(g->name, g->name_len); }
static inline slice_t member_name(const struct member_row *m) { return slice_of(m->name, m->name_len); }

/* topics.c */
bool topic_get_create(const struct topics *t, struct reader *r, struct topic_create *o); /* Returns false if it is malformed. */
struct topic *topic_get(const struct topics *t, uint64_t id); /* NULL: unknown, or deleted */
struct topic *topic_find_any(const struct topics *t, uint64_t id); /* deleted or not */
struct topic *topics_new_row(struct topics *t, uint64_t id, slice_t name, const struct topic_config *config, enum topic_placement placement);
struct topic_row topic_row_of(const struct topic *x);
void topic_delete(struct topics *t, struct topic *x);
void topic_set_name(struct topics *t, struct topic *x, slice_t name); /* into topics.by_name */
struct topic *topic_named_in(const struct topics *t, slice_t name); /* NULL: none */
void topic_notify_groups(struct topics *t, struct topic *x);    /* its groups are to hear of its new version */
void topic_refuse(struct buf *reply, size_t at, enum topic_code code); /* at: where the code of the reply stands */
void topic_end(struct topics *t, struct topic *x);            /* the same, and its groups are to hear of it */
void topic_drop(struct topics *t, struct topic *x);           /* nothing remembers it any more */
/* topics_members.c */
struct consumer_group *consumer_group_find(const struct topics *t, const struct topic *x, slice_t name);
struct consumer_group *consumer_group_new(struct topics *t, struct topic *x, slice_t name);
void consumer_group_free(struct topics *t, struct consumer_group *g);
struct member_row *member_row_find(const struct topics *t, const struct consumer_group *g, slice_t name);
struct member_row *member_row_new(struct topics *t, struct consumer_group *g, slice_t name);
void members_expire(struct topics *t, uint64_t horizon_ms, uint32_t max); /* Removes up to `max` members that expired by the horizon. */
void members_number(const struct consumer_group *g);          /* place: 0, 1, ... in the order of joining */
void topic_op_join(struct topics *t, struct reader *r, struct buf *reply, bool renew);
void topic_op_leave(struct topics *t, struct reader *r, struct buf *reply);
void topic_op_forget(struct topics *t, struct reader *r, struct buf *reply);
/* topics_budget.c: `sign` is 1 for a new row and -1 for one that is removed. */
void topic_charge(struct topics *t, const struct topic *x, int sign);
void consumer_group_charge(struct topics *t, const struct consumer_group *g, int sign); /* while n_consumer_groups includes it */
void member_row_charge(struct topics *t, const struct member_row *m, int sign);
/* These return TOPIC_DONE if there is room for a new topic, consumer group or member. */
enum topic_code topics_admit_topic(const struct topics *t, slice_t name);
enum topic_code topics_admit_group(const struct topics *t, const struct topic *x, slice_t name, bool has_positions);
enum topic_code topics_admit_member(const struct topics *t, const struct consumer_group *g);
/* topics_save.c */
void topic_put_saved(const struct topic *x, struct buf *out);
bool topic_get_saved(struct topics *t, slice_t body);
/* What is wrong with an assignment, or NULL. One rule for what this node made (asserted) and for what came in a snapshot (refused). */
const char *consumer_group_wrong(const struct consumer_group *g);
/* queue_node/machine/topics_snapshot_write.c: before one of them changes, or goes. */
void topics_snapshot_init(struct topics *t);
void topic_changes(struct topics *t, struct topic *x);
void topic_leaves(struct topics *t, struct topic *x);
void consumer_group_changes(struct topics *t, struct consumer_group *g);
void consumer_group_leaves(struct topics *t, struct consumer_group *g);
void member_row_changes(struct topics *t, struct member_row *m);
void member_row_leaves(struct topics *t, struct member_row *m);
/* queue_node/machine/topics_snapshot_load.c */
void topics_load_drop(struct topics *t);

/* Sets when a stream expires. An `end_ms` of 0 means never. */
void stream_ends_at(struct topics *t, struct topic *x, uint64_t end_ms, uint64_t unix_ms);

/* topics_placement.c: Stores the Raft group of each partition of a new topic in `out`. */
void topics_place(const struct topics *t, slice_t name, uint32_t partitions, enum topic_placement placement, uint32_t *out);
/* Returns true if the topic's partitions are where `placement` would put them. Every topic has the default placement. */
bool topic_has_placement(const struct topics *t, const struct topic *x, enum topic_placement placement);
/* Updates predates_placement. It must be called whenever the cluster version has been set. */
void topics_note_version(struct topics *t);
/* Returns true if topics are spread by default only because the cluster was upgraded. Snapshots must record that. */
bool topics_keep_old_default(const struct topics *t);

/* topics_former_names.c: Records the name of a topic that is being deleted. */
void former_names_add(struct topics *t, slice_t name);
/* Returns true while a Raft group has yet to confirm that it has dropped a topic of this name. */
bool topics_is_dropping(const struct topics *t, slice_t name);
/* Returns an offset above those of all deleted topics of this name. Requires that none is still being dropped. */
uint64_t topics_first_offset(const struct topics *t, slice_t name);

/* topics_former_options.c: Records the options of a topic that is being deleted. */
void former_options_add(struct topics *t, const struct topic *x);
/* Replaces the options in `o` by those of the deleted topic of its name, if they are still known. */
void former_options_apply(const struct topics *t, struct topic_create *o);

/* topics_reshard.c: Works like topic_place for a cluster whose groups have been split. */
void topic_place_split(const struct shard_map *map, slice_t name, uint32_t partitions, uint32_t *out);

#endif
