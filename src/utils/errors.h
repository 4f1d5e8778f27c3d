/* The error words: the first word of a RESP error, `code` in an HTTP error. A word is a contract: programs branch on it.
 * Declared once, here; docs/errors.md is generated from this table, and error_find maps a word back. */
#ifndef SYN_UTILS_ERRORS_H
#define SYN_UTILS_ERRORS_H

#include "utils/slice.h"

/* X(word, HTTP status, what happened, what to do) */
#define ERROR_WORDS(X)                                                                                                   \
    X(ERR, 400, "The request is wrong: an unknown command, too few or too many arguments, or a bad value.", "Correct the request.")       \
    X(WRONGTYPE, 400, "The key holds a value of another type.", "Use the commands of that type, or another key.")      \
    X(NOAUTH, 401, "The connection has not authenticated.", "Send AUTH, or HELLO 3 AUTH user password.")               \
    X(WRONGPASS, 401, "User and password do not match.", "Correct them; repeated failures are slowed down.")          \
    X(NOPERM, 403, "The user has no right to this command or name (ACL), the lock was taken with a KEY that this request lacks, or a page of another site asked through a browser.", "See ACL WHOAMI and ACL GETUSER, and have an administrator give the right; send the KEY; ask from the site itself.") \
    X(NOPROTO, 400, "HELLO asked for a protocol version other than 2 or 3.", "Ask for 2 or 3.")                        \
    X(NOSERVICE, 501, "No node of this cluster serves that: all were created with another NODE_TYPE. The text names the one that does.", \
      "Ask the cluster that has such nodes.")                                                                            \
    X(LOADING, 503, "No leader yet, or the node is still recovering; certainly nothing was done.",                      \
      "Retry; this is safe.")                                                                                            \
    X(UNCERTAIN, 504, "No answer came from the leader; the command may have been done or not.",                      \
      "Read the state first, or retry with the same IDEM id.")                                                           \
    X(NOQUORUM, 503, "A majority of the group's replicas cannot be reached; nothing was done.",                         \
      "Retry later; look at the cluster's health.")                                                                      \
    X(BUSY, 503, "The node has too much to do, another node did not give up a key in time, or there is no room for more messages of this kind; nothing was done.", \
      "Retry after a pause; the text says whether messages have to be consumed first.")                                                                                         \
    X(LOCKED, 409, "Somebody else has the lock and WAIT was 0, or, with ONCE, this owner has it. The text names one holder and counts the others.", \
      "Retry, or pass WAIT.")                                                                                            \
    X(TIMEOUT, 408, "The wait time ran out before the lock was granted.", "Retry, or wait longer.")                   \
    X(DEADLOCK, 409, "Waiting would have closed a cycle; the text names it.",                                           \
      "Release what you hold, then start over.")                                                                         \
    X(STALE, 409, "The lock id is not, or no longer, a holder's; the text names the current token.",                    \
      "Stop acting on that lock; acquire it anew.")                                                                      \
    X(NOSESSION, 404, "The session has ended or never was; what it held is freed.", "Create a new session.")          \
    X(CROSSGROUP, 422, "The names live in different groups, and the command is all or nothing.",                        \
      "With KEYSPACE=sharded, give the names a common {tag}, or use a database from 1 to 15, where all names live together (SELECT 1, redis://host/1, ?db=1). With KEYSPACE=single, use one database, and topics that have a {tag} or one partition.")                                                                                  \
    X(IDEMREUSED, 422, "This user sent the same IDEM id for another resource, mode or operation; nothing was done.",     \
      "Give each request an id of its own, and repeat an id only to retry that request.")                                \
    X(FENCED, 412, "A newer fencing token than the given one was granted.", "Stop: the lock was lost; acquire anew.") \
    X(FULL, 507, "The disk or its reserve is full; nothing was done.", "Free space; reads and releases go on.")       \
    X(OOM, 507, "The keys have filled CACHE_MEMORY; nothing was done.",                                                    \
      "Delete keys, give them times to live, or raise CACHE_MEMORY.")                                                    \
    X(NOSCRIPT, 404, "The cluster knows no script of that hash.", "Send its text with EVAL.")                              \
    X(NOTBUSY, 409, "No script is running.", "Nothing to do: a script ends by itself.")                                \
    X(LIMIT, 422, "A bound was reached; the text names it. A key of the cache that is too long is ERR, as all bad arguments.",  \
      "Stay below it; docs/settings.md lists what can be set.")                                                          \
    X(NOKEY, 404, "There is no such key, or its time to live is over.", "Read the value from its source, and set the key.")   \
    X(NOTOPIC, 404, "There is no such topic.", "Create it, or publish to it, which makes it.")                        \
    X(TOPICEXISTS, 409, "A topic of that name has other options.", "Look with QUEUE.INFO; change with QUEUE.ALTER.")   \
    X(NOGROUP, 404, "There is no such consumer group, or no such stream.",                                              \
      "XGROUP CREATE stream group $ MKSTREAM makes both; QUEUE.CONSUME makes its group by itself.")                     \
    X(BUSYGROUP, 409, "The consumer group exists already.", "Use it, or destroy it first.")                             \
    X(STALEFILL, 409, "The right to fill is over: the key was written, deleted or filled since, or somebody else has the right.",   \
      "Use the value for this one answer, do not cache it; ask with CACHE.LEASE again.")                                   \
    X(STALERECEIPT, 409, "The delivery is over: acknowledged, timed out, or given to another consumer.",           \
      "Do not act on it any more; the message may be with another consumer. XACK answers 0 instead.")                    \
    X(EXECABORT, 400, "Something between MULTI and EXEC was refused; nothing of it was done.", "The answer to the command that was refused says why; leave that one out.")        \
    X(UNBLOCKED, 409, "The wait was given up: CLIENT UNBLOCK ended it, the same IDEM id was asked again and waits in its place, the consumer left its group, or the cluster heard nothing of the node.", \
      "Read the answer to the later request, or ask again.")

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
