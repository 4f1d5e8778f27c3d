/* The error words: the first word of a RESP error, `code` in an HTTP error. A word is a contract: programs branch on it.
 * Declared once, here; docs/errors.md is generated from this table, and error_find maps a word back. */
#ifndef SYN_UTILS_ERRORS_H
#define SYN_UTILS_ERRORS_H

#include "utils/slice.h"

/* X(word, HTTP status, what happened, what to do) */
#define ERROR_WORDS(X)                                                                                                   \
    X(ERR, 400,                                                                                                        \
      "The request is invalid: the command is unknown, or it has the wrong number of arguments or a bad argument.",    \
      "Correct the request.")                                                                                          \
    X(WRONGTYPE, 400, "The key holds a value of another type.", "Use the commands of that type, or another key.")      \
    X(INVALIDOBJ, 400, "The key holds a damaged HyperLogLog.", "Delete the key, or set it to an intact copy.")         \
    X(NOAUTH, 401,                                                                                                     \
      "The connection is not authenticated.",                                                                          \
      "Send AUTH, or HELLO 3 AUTH user password. Over HTTP, use basic authentication.")                                \
    X(WRONGPASS, 401,                                                                                                  \
      "The user name or the password is wrong.",                                                                       \
      "Correct them. The server delays its reply after repeated failures.")                                            \
    X(NOPERM, 403,                                                                                                     \
      "The user's ACL rules do not allow this command or name, the script is denied, or the lock was acquired with "   \
      "a KEY that the request lacks. Over HTTP, it can also mean that a browser sent the request for a page of "       \
      "another site, or that a node without a password does not serve this host name (see HTTP_HOSTS).",               \
      "Check ACL WHOAMI and ask an administrator for the permission, or pass the lock's KEY. In a browser, use the "   \
      "node's own site.")                                                                                              \
    X(NOPROTO, 400, "HELLO requested a protocol version other than 2 or 3.", "Request version 2 or 3.")                \
    X(NOSERVICE, 501,                                                                                                  \
      "No node of this cluster provides the service that the command needs. The message says what is missing.",        \
      "Send the command to a cluster that has such nodes.")                                                            \
    X(LOADING, 503,                                                                                                    \
      "There is no leader yet, it did not answer in time, or the node is recovering. The node may also be waiting "    \
      "for an administrator's step that the message names, such as ACL LOAD or an upgrade. The command was not "       \
      "executed.",                                                                                                     \
      "Retry; this is safe.")                                                                                          \
    X(UNCERTAIN, 504,                                                                                                  \
      "The leader did not reply in time. The command may have been executed, or may still be.",                        \
      "Retry only if repeating is safe, as it is with the same IDEM id or message ID (over HTTP, Idempotency-Key "     \
      "or id).")                                                                                                       \
    X(NOQUORUM, 503,                                                                                                   \
      "The node cannot reach a majority of the Raft group's replicas. The command was not executed.",                  \
      "Retry later, and check the cluster's health.")                                                                  \
    X(NOREPLICAS, 503,                                                                                                 \
      "Redis' commands get this error instead of NOQUORUM, as drivers expect. The command was not executed.",          \
      "Retry later, and check the cluster's health.")                                                                  \
    X(BUSY, 503,                                                                                                       \
      "The node is overloaded, another node did not release a cached key in time, or the storage for messages is "     \
      "full. The command was not executed.",                                                                           \
      "Retry after a pause. If the message says that storage is full, consume or delete messages first.")              \
    X(SEALED, 503,                                                                                                     \
      "An administrator has sealed the cluster for a switch to a standby. The command was not executed.",              \
      "Connect to the new cluster. This one serves again only if the switch is abandoned.")                            \
    X(LOCKED, 409,                                                                                                     \
      "Another owner holds the lock and the request did not ask to wait. With ONCE, it can also mean that the same "   \
      "owner holds the lock or waits for it, in which case the request never waits. The message names one holder "     \
      "and counts the others. A restored cluster also gives this error until it begins to grant new locks.",           \
      "Retry, or pass WAIT (over HTTP, timeout).")                                                                     \
    X(TIMEOUT, 408,                                                                                                    \
      "The WAIT time ran out before the lock was granted. For GET /message, wait_ms passed before the message "        \
      "ended.",                                                                                                        \
      "Retry, or wait longer.")                                                                                        \
    X(DEADLOCK, 409,                                                                                                   \
      "Waiting for the lock would cause a deadlock. The message lists the cycle.",                                     \
      "Release the locks that you hold, then start over.")                                                             \
    X(STALE, 409,                                                                                                      \
      "The lock id does not belong to a current holder: the lock has expired or was released. The message names the "  \
      "current token. For LOCK.FORCE with TOKEN and QUEUE.DELETE with ID, the lock or topic has been replaced by a "   \
      "newer one, and nothing was done.",                                                                              \
      "Stop the work that the lock protected, and acquire the lock again.")                                            \
    X(NOSESSION, 404, "The session has ended or never existed. Its locks were released.", "Create a new session.")     \
    X(CROSSGROUP, 422,                                                                                                 \
      "The command must be atomic, but its names belong to different Raft groups.",                                    \
      "With KEYSPACE=sharded, give the names a common {tag}, or use a database from 1 to 15 (SELECT 1, "               \
      "redis://host/1, ?db=1). With KEYSPACE=single, use one database, and topics that have a {tag} or one "           \
      "partition.")                                                                                                    \
    X(IDEMREUSED, 422,                                                                                                 \
      "This user has already sent the same IDEM id with another resource, mode or operation. The command was not "     \
      "executed.",                                                                                                     \
      "Give each request its own id, and repeat an id only to retry that request.")                                    \
    X(FENCED, 412,                                                                                                     \
      "The request's fencing token is older than one that was granted or used since. The write was refused.",          \
      "You have lost the lock. Stop the work that it protected, and acquire it again.")                                \
    X(FULL, 507,                                                                                                       \
      "The disk is full, or only its reserve is left, or the command would exceed the database's quota or share of "   \
      "the disk. The command was not executed.",                                                                       \
      "Free disk space. Reads and lock releases still work. If the message contains \"is larger than that whole "      \
      "limit\", only a higher limit helps.")                                                                           \
    X(OOM, 507,                                                                                                        \
      "CACHE_MEMORY, QUEUE_MEMORY, LOCK_MEMORY or the database's quota is full. The command was not executed.",        \
      "Delete keys, give them a TTL, or raise the limit. CONFIG SET maxmemory overrides CACHE_MEMORY. If the message " \
      "contains \"is larger than that whole limit\", only a higher limit helps.")                                      \
    X(NOSCRIPT, 404, "The cluster has no script with this SHA-1 hash.", "Send the script's text with EVAL.")           \
    X(NOTBUSY, 409,                                                                                                    \
      "SCRIPT KILL found no running script.",                                                                          \
      "No action is needed: the server stops long scripts by itself.")                                                 \
    X(LIMIT, 422,                                                                                                      \
      "The request exceeds a limit, which the message names. A key that is too long gets ERR instead, like any "       \
      "other bad argument.",                                                                                           \
      "Stay within the limit; docs/limits.md lists all of them.")                                                      \
    X(NOKEY, 404, "The key does not exist, or it has expired.", "Read the value from its source, and set the key.")    \
    X(NOTOPIC, 404, "The topic does not exist.", "Create the topic, or publish to it, which creates it.")              \
    X(NOBATCH, 409, "No open batch of that name can take another member in the topic's Raft group. Nothing was stored.", \
      "Publish the batch's last message first, with AFTER, and give all its topics the same hash tag.")  \
    X(DUPLICATE, 409,                                                                                                  \
      "A publish has the ID of an earlier one, and either NX or another KEY. With AFTER, it can also mean that an "    \
      "open batch has that name. Nothing was stored.",                                                                 \
      "To publish another message, choose a new ID.")                                                                  \
    X(TOPICEXISTS, 409,                                                                                                \
      "A topic with this name already exists and has different options, or a stream has this name.",                   \
      "Inspect it with QUEUE.INFO. PARTITIONS and ORDERED cannot change, so choose another name for those. "           \
      "QUEUE.ALTER changes the other options.")                                                                        \
    X(GROUPMODE, 409, "The request has SHARED and its consumer group assigns partitions, or the other way round.",     \
      "Use the mode with which the consumer group was created, or choose another consumer group.")                     \
    X(NOGROUP, 404,                                                                                                    \
      "The consumer group or the stream does not exist.",                                                              \
      "Check the name. QUEUE.CONSUME and QUEUE.SEEK create a topic's consumer group, and XGROUP CREATE stream group "  \
      "$ MKSTREAM creates a stream with one.")                                                                         \
    X(BUSYGROUP, 409, "The consumer group already exists.", "Use it, or destroy it first.")                            \
    X(BUSYKEY, 409, "RESTORE found that its key already exists.", "Add REPLACE, or choose another name.")              \
    X(STALEFILL, 409,                                                                                                  \
      "The fill token is no longer valid: the key has been written, filled or deleted since CACHE.LEASE, or the "      \
      "lease was abandoned or is too old.",                                                                            \
      "Use the value for this request only, and do not cache it. Call CACHE.LEASE again next time.")                   \
    X(STALERECEIPT, 409,                                                                                               \
      "The receipt is no longer valid: its message was acknowledged, rejected, cancelled or delivered again. "         \
      "QUEUE.EXTEND and QUEUE.NACK also fail once the visibility timeout has passed. XACK returns 0 instead of this "  \
      "error.",                                                                                                        \
      "Stop processing the message, because another consumer may have it.")                                            \
    X(DEADLETTER, 409,                                                                                                 \
      "Another command of the transaction has failed, so this QUEUE.ACK has made its messages dead letters. The "      \
      "remaining commands were executed.",                                                                             \
      "Repair what the failed command should have stored, and then discard or redrive the dead letters.")              \
    X(EXECABORT, 400,                                                                                                  \
      "A command between MULTI and EXEC was refused, or the database is full, so the transaction was not executed.",   \
      "Correct or remove the refused command; its own reply gives the reason.")                                        \
    X(UNBLOCKED, 409,                                                                                                  \
      "A blocked command was cancelled: CLIENT UNBLOCK ended it, a retry with the same IDEM id took its place, the "   \
      "consumer left its consumer group, or the cluster lost contact with the node.",                                  \
      "Read the reply to the retry, or send the command again.")

enum error_word {
#define X(word, http, what, todo) ERROR_##word,
    ERROR_WORDS(X)
#undef X
    ERROR_WORD_COUNT
};

struct error_info {
    const char *word;
    int http_status;
    const char *what;
    const char *todo;
};

extern const struct error_info error_table[ERROR_WORD_COUNT];

static inline const char *error_word(enum error_word e) { return error_table[e].word; }
static inline int error_http_status(enum error_word e) { return error_table[e].http_status; }
/* The word that `text` begins with, up to its first space, with or without a leading '-'. False: none of ours. */
bool error_find(slice_t text, enum error_word *out);

#endif
