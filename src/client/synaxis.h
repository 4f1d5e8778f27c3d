/* libsynaxis, the C client of Synaxis: locks, queues and the cache, with failover between the nodes.
 *
 * Build with `cc app.c $(pkg-config --cflags --libs synaxis)`. The manual's page is docs/c-client.md.
 *
 * Options. Every pointer to options may be NULL, and a field that is 0 or NULL has its default. Zero the structure,
 * as an initialiser does, because `reserved` is where later releases add fields. Durations are in milliseconds.
 *
 * Threads. Any number of threads may use one client at once, and all may query one lock. Every call blocks its caller.
 * synaxis_lock_release() and synaxis_close() must not overlap another call on their object. No function may be called
 * from a signal handler or be interrupted by pthread_cancel(); to interrupt a wait, set its `stop` flag.
 *
 * Ownership. Arguments are borrowed for the duration of the call. A client is freed by synaxis_close(), a lock by
 * synaxis_lock_release(), and values and replies by free(). An output pointer is NULL after a failure.
 *
 * The process. The library prints nothing except a worker's warnings (see synaxis_work_options.log). It installs no
 * signal handler and raises no SIGPIPE. Its descriptors are closed on exec. A value or reply that does not fit into
 * memory is an error, but the failure of a small internal allocation aborts the process.
 *
 * Forks. Every object belongs to the process that created it, also after _Fork() or clone(). In a child, calls on the
 * parent's objects fail with SYNAXIS_INVALID and leave them as they are, and locks and messages count as lost. The
 * child may connect again. fork() closes its copies of the parent's connections; otherwise its first use of a client
 * does.
 *
 * Exit. A program may exit while the library's threads run, with one exception. If it calls OpenSSL before its first
 * TLS connection, OpenSSL frees its state at exit, which can crash a thread that reconnects. Such a program must begin
 * with OPENSSL_init_ssl(OPENSSL_INIT_NO_ATEXIT, NULL), or else stop its schedules and workers, release its locks and
 * close its clients before it exits. */
#ifndef SYNAXIS_H
#define SYNAXIS_H

#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif
#pragma GCC visibility push(default)

/* --- Results */

/* The result of a call. Unless it is SYNAXIS_OK, synaxis_error() describes it. */
enum synaxis_status {
    SYNAXIS_OK = 0,
    SYNAXIS_NOT_FOUND = 1,    /* The key, leader or schedule does not exist. */
    SYNAXIS_LOCKED = 2,       /* The lock was not granted within the wait. */
    SYNAXIS_LOCK_LOST = 3,    /* The lock may have another holder. A fenced write was not done. */
    SYNAXIS_UNAVAILABLE = 4,  /* No node could serve the request in time. It was not executed. */
    SYNAXIS_UNKNOWN = 5,      /* The request may have been executed, or may still be. */
    SYNAXIS_DENIED = 6,       /* The password, the user's permissions or a certificate were refused. */
    SYNAXIS_REFUSED = 7,      /* The server replied with another error; see synaxis_error_code(). */
    SYNAXIS_INVALID = 8,      /* An argument is wrong. Nothing was sent. */
    SYNAXIS_NO_RESOURCES = 9, /* This process is out of memory, threads or file descriptors. */
    SYNAXIS_STOPPED = 10,     /* The `stop` flag was set. */
    SYNAXIS_LOAD_FAILED = 11, /* The loader of synaxis_cache_get_or_fill() returned NULL. */
    SYNAXIS_PARTIAL = 12,     /* A command of a commit failed. The others ran, and the message is a dead letter. */
};

/* Returns a sentence about this thread's latest failure. It is valid until the thread's next call. */
const char *synaxis_error(void);

/* Returns the server's code for this thread's latest failure, such as "DEADLOCK" (docs/errors.md), or "" if it has
 * none. It is valid until the thread's next call. */
const char *synaxis_error_code(void);

/* Returns the release of the library, such as "0.7.0". */
const char *synaxis_version(void);

/* --- Clients */

/* A pool of connections to one cluster. */
struct synaxis;
struct synaxis_reply;

struct synaxis_options {
    const char *user;     /* default: that of the addresses, $SYNAXIS_USER, or else the user `default` */
    const char *password; /* default: that of the addresses, or else $SYNAXIS_PASSWORD */
    /* A CA, a client certificate or an address that begins with rediss:// also turns TLS on. */
    bool tls;
    const char *tls_ca;   /* a PEM file; default: $SYNAXIS_TLS_CA, or else the system's authorities */
    const char *tls_cert; /* a PEM file with the client's certificate, if the nodes require one */
    const char *tls_key;  /* a PEM file with its key; default: the file `tls_cert` */
    uint32_t database;    /* 0 to 15; default: that of the addresses, as in redis://n1/3 */
    /* How long a call keeps trying, apart from the time that it is asked to wait. The default is 30 s. The maximum is
     * 100 s, because the server recognises a repeated request for two minutes. */
    uint64_t timeout_ms;
    const char *client_name; /* what CLIENT LIST shows for the connections; printable ASCII without spaces */
    /* The name that the nodes' certificates must have, for use through a tunnel. Giving it turns TLS on. The default is
     * $SYNAXIS_TLS_SERVER_NAME, or else each address's host. */
    const char *tls_server_name;
    /* The TLS files are read again for new connections. If TLS is refused after synaxis_connect has succeeded, calls
     * keep trying, and this receives the cause of each refusal. It runs on any thread, and must not call the library.
     */
    void (*on_tls_refusal)(const char *why);
    uint64_t reserved[5];
};

/* Connects to the first node that answers, and logs in. `nodes` is "host[:port],host[:port],...", where the port is
 * 7379 by default; NULL stands for $SYNAXIS_NODES. List every node, because only those listed are used.
 * While the client is in use, a thread of the library finds the leaders among them, which then get its commands.
 * In the form "redis://[user]:password@n1,n2,n3[/database]", the login is percent-decoded and applies to all nodes. */
enum synaxis_status synaxis_connect(const char *nodes, const struct synaxis_options *options, struct synaxis **client);

/* Closes the connections and frees the client, which may be NULL. Its locks and schedules remain valid. */
void synaxis_close(struct synaxis *client);

/* --- Locks */

/* A held lock, which a thread of the library renews four times per TTL. */
struct synaxis_lock;

/* The value of `wait_ms` for a single attempt. */
#define SYNAXIS_NO_WAIT UINT64_MAX

struct synaxis_lock_options {
    bool shared;      /* Shared holders exclude only exclusive ones. */
    uint64_t ttl_ms;  /* How long the lock outlasts this process: 100 ms to 24 hours; default: 30 s. */
    uint64_t wait_ms; /* How long to wait for the lock, or SYNAXIS_NO_WAIT; default: without limit. */
    /* Deadlocks between owners are refused with the code DEADLOCK. Locks are not reentrant: an owner that holds the
     * lock or waits for it gets SYNAXIS_LOCKED. By default each call is an owner of its own. */
    const char *owner;
    /* Called once, on a thread of its own, when synaxis_lock_lost() becomes true. It must not release the lock. */
    void (*on_lost)(struct synaxis_lock *lock, void *arg);
    void *arg;
    const volatile sig_atomic_t *stop; /* The wait ends with SYNAXIS_STOPPED once this is not 0. */
    uint64_t reserved[8];
};

/* Acquires the lock `name`. Waiters are served in the order of arrival, but a failover may cost one its place. After
 * SYNAXIS_UNKNOWN or SYNAXIS_STOPPED, an unseen grant has been released if possible, or else expires with its TTL. */
enum synaxis_status synaxis_lock_acquire(struct synaxis *client, const char *name,
                                         const struct synaxis_lock_options *options, struct synaxis_lock **lock);

/* Acquires `name` as a shared lock, once it has fewer than `permits` holders. `permits` is at least 1. */
enum synaxis_status synaxis_semaphore_acquire(struct synaxis *client, const char *name, uint32_t permits,
                                              const struct synaxis_lock_options *options, struct synaxis_lock **lock);

/* Returns the fencing token, which is greater than that of every earlier grant of the lock. */
uint64_t synaxis_lock_token(const struct synaxis_lock *lock);

/* Returns true if the lock may be lost, and from then on always does. That is when the server says so, or when four
 * fifths of the TTL have passed since the last confirmed renewal was sent. The last fifth is the holder's time to stop.
 * The call only reads a clock, which includes the time that the machine was suspended. */
bool synaxis_lock_lost(struct synaxis_lock *lock);

/* Waits until the lock may be lost, for at most timeout_ms. Returns synaxis_lock_lost(). */
bool synaxis_lock_wait_lost(struct synaxis_lock *lock, uint64_t timeout_ms);

/* Returns a descriptor for poll() or an event loop, which becomes readable when the lock may be lost. It belongs to the
 * lock: do not read or close it. */
int synaxis_lock_fd(const struct synaxis_lock *lock);

/* Releases the lock, which may be NULL, and frees it whatever the result. SYNAXIS_LOCK_LOST means that it was lost
 * before this call. A lock that could not be released expires with its TTL. */
enum synaxis_status synaxis_lock_release(struct synaxis_lock *lock);

/* --- Elections */

/* Waits to become the leader of `name`, and announces `value`, such as an address. The caller leads while it holds
 * *lock, and resigns by releasing it. The option `shared` is invalid. */
enum synaxis_status synaxis_election_campaign(struct synaxis *client, const char *name, const char *value,
                                              const struct synaxis_lock_options *options, struct synaxis_lock **lock);

/* The leader of an election. It is one allocation, which the caller frees. */
struct synaxis_leader {
    uint64_t token;
    const char *owner;
    const char *value; /* followed by a NUL that `len` does not count */
    size_t len;
};

/* Reads the current leader, or returns SYNAXIS_NOT_FOUND. */
enum synaxis_status synaxis_election_leader(struct synaxis *client, const char *name, struct synaxis_leader **leader);

/* Waits until the leader's token differs from `token`, where 0 stands for no leader, and then does the same as
 * synaxis_election_leader(). It outlasts any outage. The wait ends once *stop is set; `stop` may be NULL. */
enum synaxis_status synaxis_election_observe(struct synaxis *client, const char *name, uint64_t token,
                                             const volatile sig_atomic_t *stop, struct synaxis_leader **leader);

/* --- The cache */

struct synaxis_set_options {
    uint64_t ttl_ms;            /* default: the key does not expire */
    struct synaxis_lock *fence; /* Refuses the write if this lock is lost, or has passed to a later holder. */
    uint64_t reserved[8];
};

/* Stores `len` bytes under `key`. The write takes effect at most once, and is resent after a lost reply. It gives
 * SYNAXIS_UNKNOWN if the cluster cannot tell in time whether it was done. */
enum synaxis_status synaxis_cache_set(struct synaxis *client, const char *key, const void *value, size_t len,
                                      const struct synaxis_set_options *options);

/* Reads `key`, or returns SYNAXIS_NOT_FOUND. The caller frees *value, which is followed by a NUL that *len does not
 * count. `len` may be NULL. */
enum synaxis_status synaxis_cache_get(struct synaxis *client, const char *key, char **value, size_t *len);

/* Deletes `key` if it exists, at most once like a write. A fill that is under way is then not stored. */
enum synaxis_status synaxis_cache_delete(struct synaxis *client, const char *key);

/* Loads a missing value. Returns memory from malloc(), which the library frees, or NULL on failure. It sets *len unless
 * the value is a C string. */
typedef char *synaxis_loader(const char *key, size_t *len, void *arg);

/* Reads `key` as synaxis_cache_get() does. If it is missing, one caller in the cluster runs `load` on its own thread
 * and stores the result for ttl_ms (0: without limit), while the others wait for it. A loaded value is returned even if
 * it is not stored, because it is too large, the key was written meanwhile, or the cluster is full or unavailable.
 * The callers of one client share a load, even if it fails. Its lease is renewed for up to 60 s (docs/cache.md). */
enum synaxis_status synaxis_cache_get_or_fill(struct synaxis *client, const char *key, uint64_t ttl_ms,
                                              synaxis_loader *load, void *arg, char **value, size_t *len);

struct synaxis_fill_options {
    uint64_t ttl_ms; /* default: the key does not expire */
    bool fallback;   /* Calls the loader instead of returning SYNAXIS_UNAVAILABLE. Its value is then not stored. */
    uint64_t reserved[8];
};

/* Does the same as synaxis_cache_get_or_fill(), with options. */
enum synaxis_status synaxis_cache_get_or_fill_with(struct synaxis *client, const char *key,
                                                   const struct synaxis_fill_options *options, synaxis_loader *load,
                                                   void *arg, char **value, size_t *len);

/* --- Queues */

/* The options of QUEUE.CREATE (docs/queues.md). The defaults are the server's. */
struct synaxis_topic_options {
    uint32_t partitions;
    bool ordered; /* One message of a key is delivered at a time. */
    uint64_t visibility_ms;
    uint32_t max_deliveries;
    uint64_t backoff_ms, backoff_max_ms; /* SYNAXIS_NO_WAIT stands for no pause. */
    uint64_t max_age_ms, retention_bytes;
    bool spread;   /* Distributes the partitions over the Raft groups. */
    bool colocate; /* Keeps them in one. */
    uint64_t reserved[7];
};

/* Creates a topic. If it exists with other options, the result is SYNAXIS_REFUSED with the code TOPICEXISTS. */
enum synaxis_status synaxis_queue_create(struct synaxis *client, const char *topic,
                                         const struct synaxis_topic_options *options);

/* Removes a limit: `max_age_ms` or `retention_bytes` of a topic, or `concurrency` or `rate` of a consumer group. */
#define SYNAXIS_NO_LIMIT SYNAXIS_NO_WAIT

/* Changes the options that are not 0, for example after TOPICEXISTS. `partitions` and the flags must be 0. */
enum synaxis_status synaxis_queue_alter(struct synaxis *client, const char *topic,
                                        const struct synaxis_topic_options *options);

/* The limits of a consumer group over all its workers (docs/queues.md). One that is 0 stays as it is. */
struct synaxis_limits {
    uint64_t concurrency;  /* deliveries in flight */
    uint64_t rate, per_ms; /* deliveries that start in a period, which a rate requires */
    uint64_t burst;        /* default: 100 ms' worth of the rate */
    bool split;            /* Divides the limits if the topic is in several Raft groups, instead of refusing it. */
    uint64_t reserved[8];
};

/* Limits `group` (NULL: "workers", as in the calls below). A missing topic is created with one partition.
 * NULL is refused with NOGROUP if the topic has only other groups. */
enum synaxis_status synaxis_queue_limit(struct synaxis *client, const char *topic, const char *group,
                                        const struct synaxis_limits *limits);

/* These stop and restart the group's deliveries. Running handlers continue. */
enum synaxis_status synaxis_queue_pause(struct synaxis *client, const char *topic, const char *group);
enum synaxis_status synaxis_queue_resume(struct synaxis *client, const char *topic, const char *group);

/* Pauses the group for `ms`, unless it is already paused for longer. */
enum synaxis_status synaxis_queue_pause_for(struct synaxis *client, const char *topic, const char *group, uint64_t ms);

/* Makes the delayed or retrying messages with these IDs ready now. A NULL `group` stands for all consumer groups.
 * `promoted` receives how many, and may be NULL. */
enum synaxis_status synaxis_queue_promote(struct synaxis *client, const char *topic, const char *group, size_t count,
                                          const char *const *ids, uint64_t *promoted);

/* *counts, which the caller frees, is the map of QUEUE.LAG, with ready, delayed, in_flight, dead and the limits. */
enum synaxis_status synaxis_queue_counts(struct synaxis *client, const char *topic, const char *group,
                                         struct synaxis_reply **counts);

/* Tells what has become of a message. *state, which the caller frees, is a map with the fields id, state, deliveries,
 * consumer, remaining_ms and reason. */
enum synaxis_status synaxis_queue_state(struct synaxis *client, const char *topic, const char *group, const char *id,
                                        struct synaxis_reply **state);

/* Lists messages that are "delayed", "blocked", "in_flight", "retrying" or "dead", from `cursor` (NULL: the start).
 * *page, which the caller frees, has `messages`, an array of such maps, and the next `cursor`, which is "0" at the end.
 */
enum synaxis_status synaxis_queue_scan(struct synaxis *client, const char *topic, const char *group, const char *state,
                                       const char *cursor, struct synaxis_reply **page);

struct synaxis_header {
    const char *name, *value;
};

struct synaxis_publish_options {
    const char *key;   /* Messages with the same key go to one partition. */
    const char *id;    /* A publish with the same ID within two minutes adds nothing, unless the message was removed. */
    uint32_t priority; /* 0 to 3; higher priorities are delivered first. */
    uint64_t delay_ms; /* The message is not delivered before this time has passed. */
    const struct synaxis_header *headers;
    size_t header_count;
    struct synaxis_lock *fence; /* as in synaxis_set_options */
    bool nx;                    /* If another call has used `id`, this one is refused with the code DUPLICATE. */
    uint64_t reserved[7];
};

/* Publishes `len` bytes, and returns once they are durable. The library's own retries never add a second message. To
 * repeat the call safely after SYNAXIS_UNKNOWN, choose the `id` yourself. */
enum synaxis_status synaxis_queue_publish(struct synaxis *client, const char *topic, const void *payload, size_t len,
                                          const struct synaxis_publish_options *options);

/* Does the same, and returns the message's ID, which the caller frees. `id` may be NULL. */
enum synaxis_status synaxis_queue_publish_id(struct synaxis *client, const char *topic, const void *payload, size_t len,
                                             const struct synaxis_publish_options *options, char **id);

/* Publishes `count` messages with the same options. `lens` has the length of each payload, or is NULL if all are C
 * strings. *ids is an array of the messages' IDs, which the caller frees; `ids` may be NULL. A batch is not atomic:
 * after SYNAXIS_UNKNOWN any part may be stored, and a repeat with the same `id` (up to 100 bytes) adds the rest. */
enum synaxis_status synaxis_queue_publish_batch(struct synaxis *client, const char *topic, size_t count,
                                                const char *const *payloads, const size_t *lens,
                                                const struct synaxis_publish_options *options,
                                                struct synaxis_reply **ids);

/* Deletes the messages with these IDs, except those in flight. `cancelled` receives their number, and may be NULL. */
enum synaxis_status synaxis_queue_cancel(struct synaxis *client, const char *topic, size_t count,
                                         const char *const *ids, uint64_t *cancelled);

/* Also deletes messages in flight. Their commits fail, and synaxis_message_lost() is true from their next extension. */
enum synaxis_status synaxis_queue_force_cancel(struct synaxis *client, const char *topic, size_t count,
                                               const char *const *ids, uint64_t *cancelled);

/* Lists up to `count` dead letters (0: the server's default) of `group` (NULL: "workers"). *letters, which the caller
 * frees, is an array of maps with the fields id, key, payload, reason, deliveries, headers and cursor. */
enum synaxis_status synaxis_queue_dead_letters(struct synaxis *client, const char *topic, const char *group,
                                               uint32_t count, struct synaxis_reply **letters);

/* Lists the dead letters after the one with this `cursor` (NULL: from the first). Only an empty array marks the end. */
enum synaxis_status synaxis_queue_dead_letters_after(struct synaxis *client, const char *topic, const char *group,
                                                     const char *cursor, uint32_t count,
                                                     struct synaxis_reply **letters);

/* Delivers dead letters again: all if `ids` is NULL and `count` is 0, or else those with the IDs. `redriven` receives
 * their number, and may be NULL. */
enum synaxis_status synaxis_queue_redrive(struct synaxis *client, const char *topic, const char *group, size_t count,
                                          const char *const *ids, uint64_t *redriven);

/* Deletes all dead letters of the group. `discarded` receives their number, and may be NULL. */
enum synaxis_status synaxis_queue_discard_dead_letters(struct synaxis *client, const char *topic, const char *group,
                                                       uint64_t *discarded);

/* Deletes only the dead letters with these IDs, and so none if `count` is 0. */
enum synaxis_status synaxis_queue_discard_ids(struct synaxis *client, const char *topic, const char *group,
                                              size_t count, const char *const *ids, uint64_t *discarded);

/* One delivery of a message. It belongs to the library, and is valid until the handler returns. */
struct synaxis_message {
    const char *id;      /* topic:partition:offset */
    const char *key;     /* NULL if it has none */
    const char *payload; /* followed by a NUL that `len` does not count */
    size_t len;
    const struct synaxis_header *headers;
    size_t header_count;
    uint64_t deliveries; /* 1 the first time */
    char reason[256];    /* A handler that fails may write why, which is kept with a dead letter. */
};

/* What a handler has done with its message. */
enum synaxis_outcome {
    SYNAXIS_DONE = 0,  /* The message is acknowledged. */
    SYNAXIS_RETRY = 1, /* It is delivered again after the topic's backoff, until it becomes a dead letter. */
    SYNAXIS_FATAL = 2, /* It becomes a dead letter at once. */
};

/* Processes a message. Delivery is at least once, so the work must be safe to repeat. A handler may use the client.
 * If it ends its thread or returns an invalid outcome, the delivery has failed, and the worker continues. */
typedef enum synaxis_outcome synaxis_handler(struct synaxis_message *message, void *arg);

struct synaxis_work_options {
    const char *group;    /* the shared consumer group; default: "workers" */
    uint32_t concurrency; /* the number of threads that run the handler, at most 1024; default: 1 */
    /* How soon a message is delivered again if this process dies: 100 ms to 24 hours; default: the topic's. It is
     * extended for as long as the handler runs. */
    uint64_t visibility_ms;
    const volatile sig_atomic_t *stop; /* Set this to 1, from a signal handler or any thread, to stop. */
    /* After a handler has run for this long, its delivery has failed whatever it returns, and
     * synaxis_message_lost() is true. If the handler still runs 0.5 s later, the worker reports the failure, and a new
     * thread takes its place, for up to 64 such handlers. No thread is killed. The default is no limit. */
    uint64_t time_limit_ms;
    /* Receives a sentence about each failed command of a commit, and about a full database at most every 10 s. It runs
     * on a handler's thread, with the handler's `arg`. By default the sentence goes to standard error. */
    void (*log)(const char *text, void *arg);
    bool strict_commit; /* Has no effect: synaxis_message_commit() always reports a failed command. */
    /* If a message's previous delivery timed out, it may have crashed a process, so its last deliveries run while all
     * other handlers wait. Set this to 1 to run them like any other. */
    uint64_t no_isolation;
    uint64_t reserved[4];
};

/* Runs `handler` for the messages of `topic`, on new threads that inherit the caller's signal mask. It outlasts any
 * outage of the cluster, and waits while the database is full. Once *stop is set, it lets the running handlers finish,
 * leaves the consumer group and returns SYNAXIS_OK. An error that retrying cannot cure, such as a missing permission,
 * ends it in the same way. It never returns while a handler runs, not even one that has exceeded its time limit. */
enum synaxis_status synaxis_queue_work(struct synaxis *client, const char *topic, synaxis_handler *handler, void *arg,
                                       const struct synaxis_work_options *options);

/* Returns true if the time limit has passed or the delivery could not be extended, so that another worker may get the
 * message. It then stays true. A long handler should check this, and give up. After true, SYNAXIS_DONE does not
 * acknowledge the message, because the handler may have stopped early. With MAXDELIVER 1 and without ORDERED, the
 * message is not delivered again by itself, so an extension that gets no reply does not make this true. */
bool synaxis_message_lost(const struct synaxis_message *message);

/* Waits until the message may be lost, for at most timeout_ms. Returns synaxis_message_lost(). */
bool synaxis_message_wait_lost(const struct synaxis_message *message, uint64_t timeout_ms);

/* Chooses a delay of up to a year in place of the topic's backoff, and returns SYNAXIS_RETRY for the handler to return.
 * The delivery counts as failed. */
enum synaxis_outcome synaxis_message_retry_after(struct synaxis_message *message, uint64_t delay_ms);

/* Returns SYNAXIS_RETRY for the handler to return, which then does not use up a delivery. It is meant for a handler
 * that a shutdown has interrupted. */
enum synaxis_outcome synaxis_message_hand_back(struct synaxis_message *message);

/* Does the same, and delays the next delivery by up to a year. */
enum synaxis_outcome synaxis_message_postpone(struct synaxis_message *message, uint64_t delay_ms);

/* One command of a transaction, with arguments as for synaxis_command(). */
struct synaxis_statement {
    size_t argc;
    const char *const *argv;
    const size_t *lens;
};

/* Runs `count` commands and acknowledges the message in one transaction, so that they take effect once however often it
 * is delivered. A handler may call this once. After SYNAXIS_OK its outcome is ignored, and after any other result
 * SYNAXIS_DONE counts as SYNAXIS_RETRY. A lost delivery gives SYNAXIS_REFUSED with the code STALERECEIPT.
 * If a full database refuses the transaction, the call waits for room, which does not count against the time limit. If
 * the worker stops or the delivery is lost meanwhile, it fails with the code OOM or FULL, and the message goes back
 * without using up a delivery, whatever the handler returns. A transaction above the whole limit fails at once.
 * To commit with keys, a topic must be in their Raft group, as it is by default.
 * *replies, which the caller frees, has an element for each command; `replies` may be NULL. As in Redis, a command that
 * fails does not undo the others, so the message becomes a dead letter instead of being delivered again. The result is
 * then SYNAXIS_PARTIAL, which describes the first error and leaves *replies NULL. The handler's outcome is ignored too.
 */
enum synaxis_status synaxis_message_commit(struct synaxis_message *message, size_t count,
                                           const struct synaxis_statement *commands, struct synaxis_reply **replies);

/* --- Schedules */

/* A recurring message, which a thread of the library publishes. */
struct synaxis_schedule;

/* Exactly one of `cron` and `every_ms` is required. */
struct synaxis_schedule_options {
    const char *cron;    /* such as "0 6 * * *" */
    const char *tz;      /* the zone of `cron`, such as "Europe/Berlin"; default: UTC */
    uint64_t every_ms;   /* 100 ms to 366 days */
    const void *payload; /* default: the schedule's name */
    size_t len;          /* of `payload` */
    uint32_t priority;
    const struct synaxis_header *headers;
    size_t header_count;
    /* Called on the schedule's thread when publishing begins to fail or keeps being skipped, or the cluster's clock has
     * gone back; synaxis_error() says why. The schedule keeps trying. The callback must not stop it. */
    void (*on_failure)(void *arg);
    void *arg;
    bool skip_overlap; /* Skips an occurrence while the previous message is unfinished. */
    uint64_t reserved[7];
};

/* Defines the schedule `name`, and publishes its occurrences in the background until it is stopped or removed. Any
 * number of processes may run one schedule, and no occurrence is published twice. */
enum synaxis_status synaxis_queue_schedule(struct synaxis *client, const char *topic, const char *name,
                                           const struct synaxis_schedule_options *options,
                                           struct synaxis_schedule **schedule);

/* Stops publishing from this process, and frees the schedule, which may be NULL. Its definition remains. */
void synaxis_schedule_stop(struct synaxis_schedule *schedule);

/* Removes a definition, so that all processes stop publishing it, or returns SYNAXIS_NOT_FOUND. */
enum synaxis_status synaxis_queue_unschedule(struct synaxis *client, const char *topic, const char *name);

/* Lists the topic's schedules. *schedules, which the caller frees, is an array of maps with the fields name, cron, tz,
 * every_ms, payload, priority, last_ms and next_ms. */
enum synaxis_status synaxis_queue_schedules(struct synaxis *client, const char *topic,
                                            struct synaxis_reply **schedules);

/* --- Other commands */

enum synaxis_reply_type {
    SYNAXIS_REPLY_NULL = 0,
    SYNAXIS_REPLY_INTEGER = 1, /* also a boolean, as 0 or 1 */
    SYNAXIS_REPLY_STRING = 2,  /* also a double or a big number, as text */
    SYNAXIS_REPLY_ERROR = 3,   /* only as an element */
    SYNAXIS_REPLY_ARRAY = 4,   /* also a set */
    SYNAXIS_REPLY_MAP = 5,     /* Keys and values alternate in `elements`. */
};

/* A reply, or one of its elements. The whole tree is one allocation. */
struct synaxis_reply {
    enum synaxis_reply_type type;
    int64_t integer;
    const char *string; /* NULL unless it is a string or an error; followed by a NUL that `len` does not count */
    size_t len;
    const struct synaxis_reply *elements;
    size_t count;
};

struct synaxis_command_options {
    /* True if executing the command twice is harmless, even after later commands. It is then resent after a lost reply.
     * Otherwise it is resent only if it was certainly not executed, and a lost reply gives SYNAXIS_UNKNOWN. */
    bool idempotent;
    uint64_t wait_ms; /* How long the command itself may block, which is added to the client's timeout. */
    uint64_t reserved[8];
};

/* Sends any command. `lens` has the length of each argument, or is NULL if all are C strings. The caller frees *reply;
 * `reply` may be NULL. Connections are shared, so commands that change one's state, such as SELECT, MULTI and
 * SUBSCRIBE, fail with SYNAXIS_INVALID. */
enum synaxis_status synaxis_command(struct synaxis *client, size_t argc, const char *const *argv, const size_t *lens,
                                    const struct synaxis_command_options *options, struct synaxis_reply **reply);

/* Returns the value under `key` in a map, or NULL if there is none. It belongs to the reply. */
const struct synaxis_reply *synaxis_reply_field(const struct synaxis_reply *map, const char *key);

#pragma GCC visibility pop
#ifdef __cplusplus
}
#endif

#endif
