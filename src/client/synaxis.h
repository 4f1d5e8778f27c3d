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
 * The process. The library prints nothing, installs no signal handler and raises no SIGPIPE. Its descriptors are closed
 * on exec. Clients and locks belong to the process that created them: in the child of a fork(), calls on them fail with
 * SYNAXIS_INVALID, and locks count as lost. The child may reconnect. A value or reply that does not fit into memory
 * is an error, but the failure of a small internal allocation aborts the process. */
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
    SYNAXIS_NOT_FOUND = 1,    /* The key does not exist. */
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

struct synaxis_options {
    const char *user;     /* default: $SYNAXIS_USER, or else the user `default` */
    const char *password; /* default: $SYNAXIS_PASSWORD */
    /* A CA, a client certificate or an address that begins with rediss:// also turns TLS on. */
    bool tls;
    const char *tls_ca;   /* a PEM file; default: $SYNAXIS_TLS_CA, or else the system's authorities */
    const char *tls_cert; /* a PEM file with the client's certificate, if the nodes require one */
    const char *tls_key;  /* a PEM file with its key; default: the file `tls_cert` */
    uint32_t database;    /* 0 to 15; default: that of the addresses, as in redis://n1/3 */
    /* How long a call keeps trying, apart from the time that it is asked to wait. The default is 30 s. The maximum is
     * 100 s, because the server recognises a repeated request for two minutes. */
    uint64_t timeout_ms;
    uint64_t reserved[8];
};

/* Connects to the first node that answers, and logs in. `nodes` is "host[:port],host[:port],...", where the port is
 * 7379 by default; NULL stands for $SYNAXIS_NODES. List every node, because only those listed are used. */
enum synaxis_status synaxis_connect(const char *nodes, const struct synaxis_options *options, struct synaxis **client);

/* Closes the connections and frees the client, which may be NULL. Locks that are still held remain valid. */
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
 * SYNAXIS_UNKNOWN or SYNAXIS_STOPPED, a grant that the caller has not seen expires with its TTL. */
enum synaxis_status synaxis_lock_acquire(struct synaxis *client, const char *name,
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

/* --- The cache */

struct synaxis_set_options {
    uint64_t ttl_ms;            /* default: the key does not expire */
    struct synaxis_lock *fence; /* Refuses the write if this lock is lost, or a later holder has written the key. */
    uint64_t reserved[8];
};

/* Stores `len` bytes under `key`. After SYNAXIS_OK, no attempt that a failover left behind can undo a later write. */
enum synaxis_status synaxis_cache_set(struct synaxis *client, const char *key, const void *value, size_t len,
                                      const struct synaxis_set_options *options);

/* Reads `key`, or returns SYNAXIS_NOT_FOUND. The caller frees *value, which is followed by a NUL that *len does not
 * count. `len` may be NULL. */
enum synaxis_status synaxis_cache_get(struct synaxis *client, const char *key, char **value, size_t *len);

/* Deletes `key` if it exists. A fill that is under way is then not stored. */
enum synaxis_status synaxis_cache_delete(struct synaxis *client, const char *key);

/* Loads a missing value. Returns memory from malloc(), which the library frees, or NULL on failure. It sets *len unless
 * the value is a C string. */
typedef char *synaxis_loader(const char *key, size_t *len, void *arg);

/* Reads `key` as synaxis_cache_get() does. If it is missing, one caller in the cluster runs `load` on its own thread
 * and stores the result for ttl_ms (0: without limit), while the others wait for it. A loaded value is returned even if
 * it is not stored, because the key was written meanwhile or the cluster is full or has become unavailable. */
enum synaxis_status synaxis_cache_get_or_fill(struct synaxis *client, const char *key, uint64_t ttl_ms,
                                              synaxis_loader *load, void *arg, char **value, size_t *len);

/* --- Queues */

struct synaxis_header {
    const char *name, *value;
};

struct synaxis_publish_options {
    const char *key;   /* Messages with the same key go to one partition. */
    const char *id;    /* A publish with the same ID within two minutes adds nothing; default: a random ID. */
    uint32_t priority; /* 0 to 3; higher priorities are delivered first. */
    uint64_t delay_ms; /* The message is not delivered before this time has passed. */
    const struct synaxis_header *headers;
    size_t header_count;
    struct synaxis_lock *fence; /* as in synaxis_set_options */
    uint64_t reserved[8];
};

/* Publishes `len` bytes, and returns once they are durable. The library's own retries never add a second message. To
 * repeat the call safely after SYNAXIS_UNKNOWN, choose the `id` yourself. */
enum synaxis_status synaxis_queue_publish(struct synaxis *client, const char *topic, const void *payload, size_t len,
                                          const struct synaxis_publish_options *options);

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

/* Processes a message. Delivery is at least once, so the work must be safe to repeat. A handler may use the client. */
typedef enum synaxis_outcome synaxis_handler(struct synaxis_message *message, void *arg);

struct synaxis_work_options {
    const char *group;    /* the shared consumer group; default: "workers" */
    uint32_t concurrency; /* the number of threads that run the handler, at most 1024; default: 1 */
    /* How soon a message is delivered again if this process dies: 100 ms to 24 hours; default: 30 s. It is extended for
     * as long as the handler runs. */
    uint64_t visibility_ms;
    const volatile sig_atomic_t *stop; /* Set this to 1, from a signal handler or any thread, to stop. */
    uint64_t reserved[8];
};

/* Runs `handler` for the messages of `topic`, on new threads that inherit the caller's signal mask. It outlasts any
 * outage of the cluster. Once *stop is set, it lets the running handlers finish, leaves the consumer group and returns
 * SYNAXIS_OK. An error that retrying cannot cure, such as a missing permission, ends it in the same way. */
enum synaxis_status synaxis_queue_work(struct synaxis *client, const char *topic, synaxis_handler *handler, void *arg,
                                       const struct synaxis_work_options *options);

/* Returns true if the delivery could not be extended, so that another worker may have the message. A long handler can
 * check this to give up early. */
bool synaxis_message_lost(const struct synaxis_message *message);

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
