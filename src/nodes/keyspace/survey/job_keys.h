/* Recognises the keys of BullMQ, Celery, Sidekiq and RQ, and counts their jobs (docs/internals/console.md, "Keys and
 * job queues"). Each key is judged by what its own group stores, because a sharded cluster spreads a queue over groups.
 */
#ifndef SYN_NODES_KEYSPACE_SURVEY_JOB_KEYS_H
#define SYN_NODES_KEYSPACE_SURVEY_JOB_KEYS_H

#include "nodes/cache_node/machine/cache_sm.h"

struct job_key;

enum job_library { LIBRARY_BULLMQ, LIBRARY_CELERY, LIBRARY_RQ, LIBRARY_SIDEKIQ };

/* JOBS_NONE marks keys that show that a queue exists, but hold no jobs. */
enum job_state { JOBS_WAITING, JOBS_ACTIVE, JOBS_DELAYED, JOBS_RETRYING, JOBS_FAILED, JOB_STATES, JOBS_NONE };

/* How the name of a key is composed. Every name begins with a prefix that the application chooses. */
enum job_naming {
    NAMED_BY_QUEUE, /* the prefix, `before`, the queue's name and `after` */
    NAMED_SHARED,   /* the prefix and `after`: one key serves all queues */
    NAMED_BY_OTHER, /* like NAMED_BY_QUEUE, but with a name that the queue does not determine, such as a worker's */
};

/* One kind of key that a library uses. */
struct job_layout {
    enum job_library library;
    enum job_state state;
    uint8_t type; /* enum key_type */
    enum job_naming naming;
    const char *before, *after;
    const char *command; /* A user who may run this command on the key may see what is counted from it. */
    /* Checks the contents of a key whose name and type fit, and may correct its prefix and queue. May be NULL. */
    bool (*confirms)(struct job_key *k);
    void (*count)(struct job_key *k);
};

/* Nodes refer to layouts by their index, so a new one must be added at the end. */
extern const struct job_layout JOB_LAYOUTS[];
extern const uint32_t N_JOB_LAYOUTS;

/* The layouts whose counts have a meaning of their own. That of a BullMQ queue's metadata is 1 if the queue is paused.
 * That of Celery's results covers all keys that begin with the count's key. */
enum { LAYOUT_BULLMQ_META, LAYOUT_CELERY_RESULTS };

/* The number of jobs that one key holds for one queue. */
struct job_count {
    uint32_t layout;
    slice_t key;         /* as it is stored, with the prefix of its database */
    slice_t name;        /* the application's prefix followed by the queue's name, or empty if the queue is not known */
    uint32_t prefix_len; /* at most name.len */
    uint64_t jobs;
};

/* A group's store, and the receiver of what is found in it. The slices that a callback receives are borrowed. */
struct job_store {
    struct cache_sm *m;
    uint64_t now_ms;
    /* The remaining work for reading jobs, in bytes. Jobs that it does not cover are counted without their queue. */
    int64_t work_left;
    /* Set if the work ran out in a key that names queues or other keys. A callback sets it to end such a key early. */
    bool is_cut_short;
    void (*count)(void *arg, const struct job_count *count);
    void (*related)(void *arg, slice_t key); /* Receives the stored name of a key that probably holds more jobs. */
    void *arg;
};

/* Returns true if a key that exists belongs to a job queue. It calls no callback. */
bool job_key_is_known(struct job_store *store, slice_t key, const struct cache_item *item);

/* Passes the key's counts and related keys to the callbacks. Returns false if it is not the key of a job queue. */
bool job_key_count(struct job_store *store, slice_t key, const struct cache_item *item);

/* Returns true if a key can only name queues or other keys, and holds no jobs itself. */
bool job_key_is_index(const struct cache_item *item);

/* Passes the keys that the libraries use by default to `related`, so that they are found before a scan reaches them. */
void job_keys_suggest(struct job_store *store, uint32_t database);

/* If a key is a result that Celery has stored, returns its name without the task's ID and sets *failed. Otherwise
 * returns an empty slice. */
slice_t job_key_celery_results(slice_t key, const struct cache_item *item, bool *failed);

/* Appends the name that a queue's key of this layout has. The layout must not be NAMED_BY_OTHER. */
void job_layout_put_key(struct buf *out, const struct job_layout *layout, slice_t prefix, slice_t queue);

#endif
