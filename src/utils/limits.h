/* Every bound of the product, each with its reason. Whatever grows with what others send has its bound here; at the bound
 * the request is refused (LIMIT, BUSY or a protocol error), counted, and nothing else is disturbed. Bytes unless the name
 * ends in a unit or names what is counted. Bounds that an operator may set are in config_table.h.
 * docs/limits.md is generated from these values and tools/docs/pages/limits.md.in. */
#ifndef SYN_UTILS_LIMITS_H
#define SYN_UTILS_LIMITS_H

enum {
    /* Before a connection has authenticated: what a stranger may make us hold (CVE-2021-32675 held gigabytes). */
    LIMIT_PREAUTH_ARGS = 8,                        /* HELLO 3 AUTH u p SETNAME n is 7 */
    LIMIT_PREAUTH_ARG_BYTES = 1024,                /* a long password fits */
    LIMIT_PREAUTH_BYTES = 64 * 1024,               /* whole command and everything unread behind it; unread answers; a body by HTTP; a frame of a peer */
    LIMIT_PREAUTH_MS = 5000,                       /* time to authenticate; an idle stranger frees its place */
    LIMIT_PREAUTH_LINKS = 128,                     /* opened by others to the peers' port: all members of the largest cluster, twice */
    LIMIT_GATEWAYS = 1024,                         /* that one member serves */
    LIMIT_PEER_HELLO_MS = 3000,                    /* time for a peer to authenticate */
    LIMIT_FREE_LOGIN_FAILURES = 10,                /* wrong passwords from an address before replies are delayed */
    LIMIT_LOGIN_DELAY_MS = 4000,                   /* the longest such delay */
    LIMIT_TLS_HANDSHAKE_MS = 10 * 1000,            /* for a client */
    LIMIT_TLS_HANDSHAKE_BYTES = 64 * 1024,         /* enough for two certificate chains */
    LIMIT_TLS_CHAIN_BYTES = 32 * 1024,             /* the other side's certificate chain */

    /* RESP, of an authenticated client. */
    LIMIT_COMMAND_ARGS = 1024,                            /* of commands whose cost is not in their words' bytes, as COMMAND DOCS */
    LIMIT_KEY_BYTES = 1024,                        /* names of locks and topics, and of keys up to cluster version 8 */
    LIMIT_VALUE_BYTES = 1024 * 1024,               /* one value holds up the loop and the log for under 2 ms */
    LIMIT_LARGE_BYTES = 512 * 1024 * 1024,         /* one value of SET and its like, which travels and lies in parts: Redis' longest */
    LIMIT_COMMAND_BYTES = 2 * 1024 * 1024,         /* one command, all arguments; as an entry it must fit a frame */
    LIMIT_SKIP_BYTES = 512 * 1024 * 1024,          /* an argument that is too long and left out, its connection goes on: Redis' longest */
    LIMIT_INLINE_BYTES = 4 * 1024,                 /* typed by hand; without a newline it must end somewhere */
    LIMIT_ERROR_ECHO_BYTES = 128,                  /* of a client's words in an error: Redis' bound */
    LIMIT_RESP_STALL_MS = 60 * 1000,               /* a command begun, and not a byte more: its sender is gone; its buffer is freed */
    LIMIT_SMALL_STREAM_BYTES = 32 * 1024,          /* entries that a stream keeps in the replicated state */
    LIMIT_BATCH_UNITS = 4096,                      /* commands and transactions in one entry, so that their results fit a frame */
    LIMIT_PIPELINE = 1024,                         /* per connection and turn: no client starves another of the loop */
    LIMIT_REPLY_BYTES = 256 * 1024 * 1024,        /* one answer, as of MGET or KEYS: it is made as a whole */
    LIMIT_OUTPUT_BYTES = 4 * 1024 * 1024,          /* unread pushes, which no client asks for one by one; beyond it the connection closes */

    /* Redis' commands in the newest cluster version. Code that applies entries reads these from version_limits.h. */
    LIMIT_NAME_BYTES = 16 * 1024,                  /* names of keys, clients, consumers and channels */
    LIMIT_STORED_KEY_BYTES = LIMIT_NAME_BYTES + 7, /* a key with the prefix of its database */
    LIMIT_CHANNEL_BYTES = LIMIT_NAME_BYTES + 1024, /* leaves room for a key in the channel of a keyspace notification */
    LIMIT_ELEMENT_BYTES = 64 * 1024 * 1024,        /* an element, message or stream entry, or a string that is held in one piece */
    LIMIT_UNIT_BYTES = 256 * 1024 * 1024,          /* a whole command or transaction, and its reply */
    LIMIT_REPLY_CEILING_BYTES = 1024 * 1024 * 1024, /* the replies of a transaction or script that has written */
    LIMIT_SCRIPT_TEXT_BYTES = 1024 * 1024,
    LIMIT_SCRIPT_REPLY_DEPTH = 250,                /* nested tables; our RESP readers allow a few more levels */
    LIMIT_SCRIPT_MEMORY_MIB = 3 * 1024,            /* the largest SCRIPT_MEMORY, because offsets in Lua's arena have 32 bits */
    LIMIT_WORK_CEILING_MS = 10 * 60 * 1000,        /* the largest WORK_CEILING */

    /* HTTP/1.1. */
    LIMIT_HTTP_LINE_BYTES = 8 * 1024,              /* request line: RFC 9112 section 3 asks for at least 8000 */
    LIMIT_HTTP_HEADERS = 64,                       /* browsers behind proxies send about 30 */
    LIMIT_HTTP_HEADER_BYTES = 16 * 1024,           /* all headers together, as nginx and Node.js */
    LIMIT_HTTP_BODY_BYTES = 1024 * 1024,           /* a value and its JSON */
    LIMIT_HTTP_HEADER_MS = 10 * 1000,              /* whole header block: a slow drip ends (slowloris) */
    LIMIT_HTTP_BODY_MS = 30 * 1000,                /* whole body */
    LIMIT_HTTP_BODY_GRACE_MS = 5 * 1000,           /* after it a body must have come at ... */
    LIMIT_HTTP_BODY_RATE = 1024,                   /* ... so many bytes a second, the whole time over */
    LIMIT_HTTP_IDLE_MS = 75 * 1000,                /* a connection without a request, as nginx */
    LIMIT_WATCHERS = 64,                           /* of GET /events, on one node: each is sent some 100 KB a second at most */
    LIMIT_WATCHER_STALL_MS = 60 * 1000,            /* it has read nothing for so long: its place is free for others */
    LIMIT_HTTP_PIPELINE = 32,                      /* unanswered requests per connection; then reading stops */
    LIMIT_JSON_DEPTH = 16,                         /* our own requests need 4 */
    LIMIT_HTTP_READ_COMMANDS = 256,                /* in one POST /read */
    LIMIT_HTTP_MESSAGES = 1000,                    /* published by one request */
    LIMIT_HTTP_RECEIPTS = 10000,                   /* acknowledged by one request */

    /* Between nodes. */
    LIMIT_FRAME_BYTES = 4 * 1024 * 1024,           /* one turn's messages to a peer; refused before memory is taken */
    LIMIT_REQUEST_BYTES = 7 * 512 * 1024,          /* one request, as an entry of the log: many small words become more bytes there. It fits a frame with others */
    LIMIT_TERM_JUMP = 1 << 20,                     /* a term further ahead than this is refused: it would wedge elections */

    /* Locks and sessions. */
    LIMIT_LOCK_KEY_BYTES_MIN = 16,                 /* every node has the key's public half, and could try short ones */
    LIMIT_LOCK_KEY_BYTES = 128,
    LIMIT_OWNER_BYTES = 128,                       /* an owner is shown in every error and graph edge */
    LIMIT_META_BYTES = 4 * 1024,                   /* lives in replicated memory for as long as the lock */
    LIMIT_REASON_BYTES = 256,                      /* FORCE ... REASON, for the audit line */
    LIMIT_SESSION_NAME_BYTES = 128,
    LIMIT_SESSION_TTL_MS_MIN = 100,
    LIMIT_WAITGRAPH_EDGES = 10000,                 /* of one database in each Raft group */
    LIMIT_LISTED_SESSIONS = 10000,                 /* in one reply of SESSION.LIST */
    LIMIT_IDEM_BYTES = 128,                        /* a UUID with a prefix */
    LIMIT_ACQUIREALL_NAMES = 64,                   /* one entry; 64 names of 1 KiB are 64 KiB of log */
    LIMIT_WAITERS_PER_RESOURCE = 65536,            /* beyond, the wait is longer than any deadline; refused with LIMIT */
    LIMIT_HOLDERS_PER_RESOURCE = 65536,            /* shared holders */
    LIMIT_SESSIONS = 1000 * 1000,                  /* in group 0; about 200 MB */
    LIMIT_LOCKS_PER_GROUP = 10 * 1000 * 1000,      /* held or awaited names; about 1.5 GB beyond their names, 4 GB if all have sessions */
    LIMIT_LOOSE_LOCKS = 4096,                      /* of a group, ready for changes: those that come and go are never packed */
    LIMIT_TTL_MS_MIN = 10,                         /* below a network round trip a lock is lost before it is known */
    LIMIT_TTL_MS_MAX = 24 * 60 * 60 * 1000,        /* a lock needed longer renews: a dead holder blocks no more than a day */
    LIMIT_TTL_MS = LIMIT_TTL_MS_MAX,               /* for any duration a client gives with a lock: TTL, MAXHOLD, WAIT */
    LIMIT_WAIT_MS_MAX = LIMIT_TTL_MS_MAX,          /* nobody waits longer than a lock can be held */
    LIMIT_DEADLOCK_NAMES = 64,                     /* owners and resources named in a DEADLOCK error; longer cycles are cut */
    LIMIT_IDEM_ENTRIES = 100 * 1000,               /* remembered replies per group, by age and by this count */
    LIMIT_IDEM_MS = 2 * 60 * 1000,                 /* longer than any client's retries */
    LIMIT_LIST_REPLY = 1000,                       /* rows in one LIST reply; the cursor leads on */

    /* Users. */
    LIMIT_USERS_BYTES = 1024 * 1024,               /* names and rules of all: they travel and are changed as one entry; 10,000 users */
    LIMIT_USER_NAME_BYTES = 128,                   /* shown in CLIENT LIST and the log */
    LIMIT_ACL_LOG = 128,                           /* refusals that ACL LOG shows: Redis' default */
    LIMIT_USER_PASSWORDS = 16,                     /* a wrong one costs a slow hash of each */

    /* Queues. */
    LIMIT_PARTITIONS = 1024,                       /* of a topic; more topics cost the same as more partitions */
    LIMIT_TOPICS = 100 * 1000,                     /* in group 0, about 300 bytes each */
    LIMIT_GROUPS_PER_TOPIC = 1000,                 /* each has a position at every partition */
    LIMIT_MEMBERS_PER_GROUP = 10 * 1000,           /* each is renewed three times per TTL */
    LIMIT_CONSUMER_BYTES = 128,                    /* names of consumer groups and consumers */
    LIMIT_BATCH_MESSAGES = 1024,                   /* of one PUBLISHBATCH */
    LIMIT_BATCH_ID_BYTES = LIMIT_IDEM_BYTES - 8,   /* leaves room for a slash and an index */
    LIMIT_CLAIM_MESSAGES = 10 * 1000,              /* deliveries of one claim: 450 KB of reply, under 2 ms of applying */
    LIMIT_PENDING_PER_POSITION = 100 * 1000,       /* in flight, and as many that wait for their key; 25 MB each; beyond, nothing new is taken */
    LIMIT_DEAD_PER_POSITION = 1000 * 1000,         /* 250 MB: a consumer that refuses everything is held up, not the node */
    LIMIT_DELAYED_PER_PARTITION = 100 * 1000,      /* up to cluster version 8; each has a timer; PUBLISH_LIMIT beyond */
    LIMIT_DELAYED_FACTOR = 20,                     /* later versions allow so many times more: about 500 MB */
    LIMIT_DELAY_DAYS = 366,                        /* the DELAY of a message */
    LIMIT_KEPT_RECEIPTS = 30 * 1000,               /* QUEUE.LEAVE KEEP; these take 870 KB of a log entry */
    LIMIT_PRIORITY = 3,                            /* the highest PRIORITY of a message; each level has its own index */
    LIMIT_ERASED_PER_PARTITION = 1000 * 1000,      /* deleted in the middle, 8 bytes each */
    LIMIT_CHECKPOINT_CHUNKS = 80 * 1000,               /* of a group's messages where nodes may lie; its state is a list of at most 98,000 parts */
    LIMIT_ORDERED_BACKLOG = 16 * 1000 * 1000,      /* four bytes a message are kept in memory of an ORDERED partition */
    LIMIT_NACK_REASON_BYTES = 4096,                /* fits a stack trace; LIMIT_REASON_BYTES before cluster version 11 */
    LIMIT_OUTCOME_DAYS = 366,                      /* the OUTCOME of a message */
    LIMIT_RESULT_TYPE_BYTES = 32,                  /* the TYPE of a result */
    LIMIT_BATCH_MEMBERS = 1000 * 1000 * 1000,      /* the count of AFTER */
    LIMIT_WAIT_IDS = 50 * 1000,                    /* in one QUEUE.WAIT */
    LIMIT_STATE_IDS = 1000,                        /* in one QUEUE.STATE */
    LIMIT_SCAN_RECORDS = 10000,                    /* examined by one QUEUE.SCAN */
    LIMIT_GROUPS_PER_PARTITION = 1024,             /* each holds messages back and is looked at when one is consumed */
    LIMIT_CONSUMERS_PER_POSITION = 10 * 1000,      /* XREADGROUP makes them by name, nothing but XGROUP DELCONSUMER ends them */
    LIMIT_PARTS_PER_CLAIM = 4096,                  /* partitions of one topic in one group */
    LIMIT_MESSAGE_HEADERS = 64,
    LIMIT_TOPIC_FENCE_BYTES = 8 * 1024 * 1024,     /* fencing tokens that a Raft group remembers for its topics */
    LIMIT_STREAM_RESERVE_BYTES = 4 * 1024 * 1024,  /* of all consumer groups of a Raft group's streams, even when memory is full */
    LIMIT_STREAM_ALLOWANCE_BYTES = 256 * 1024,     /* likewise for the pending entries of one consumer group, and for its consumers */

    /* Keys, scripts and pub/sub. */
    LIMIT_UNIT_WORK = 64 * 1000 * 1000,            /* of one command or transaction: about 0.1 s */
    LIMIT_UNDO_BYTES = 16 * 1024 * 1024,           /* overwritten data that a transaction can roll back */
    LIMIT_BLOCKED_POP_BYTES = 64 * 1024 * 1024,    /* blocking pops that wait at one leader */
    LIMIT_FILL_LEASES = 65536,                     /* per Raft group */
    LIMIT_TRACKED_KEYS = 1000000,                  /* per node, for CLIENT TRACKING */
    LIMIT_GATEWAY_TRACKING_BYTES = 64 << 20,       /* a gateway's table of tracked keys */
    LIMIT_CHANGE_LOG_BYTES = 32 << 20,             /* the changed keys that a member keeps for all gateways */
    LIMIT_TRACKING_PREFIXES = 10000,               /* per connection; each has an entry in the index of prefixes */
    LIMIT_TRACKING_PREFIX_BYTES = 2 * 1024 * 1024, /* of all of them */
    LIMIT_NOTIFIED_BYTES = 128 * 1024 * 1024,      /* unread invalidations or lines of MONITOR; a million keys fit */
    LIMIT_BACKLOG_FACTOR = 16,                     /* times BOUND_BACKLOG_BYTES, with the messages of large entries */
    LIMIT_LISTING_WORK = 64 * 1000 * 1000,         /* of PUBSUB CHANNELS at one node */
    LIMIT_LOADED_SCRIPTS = 10000,                  /* stored by SCRIPT LOAD, per Raft group */
    LIMIT_LOADED_SCRIPT_BYTES = 64 * 1024 * 1024,
    LIMIT_EVAL_SCRIPTS = 2000,                     /* stored by EVAL, per Raft group */
    LIMIT_EVAL_SCRIPT_BYTES = 16 * 1024 * 1024,
    LIMIT_SUBSCRIBER_BYTES = 32 * 1024 * 1024,     /* unread messages; Redis has the same hard limit */
    LIMIT_PATTERN_POSITIONS = 2048,                /* the length of a channel that the cost of a pattern assumes */
    LIMIT_PATTERN_WORK = 32 * 1024 * 1024,         /* of matching a message against all of a node's patterns */

    /* What ends by time. Part of what an entry does, the same on every node: another value needs newer rules (nodes/base_node/membership/cluster_version.h). */
    LIMIT_DUE_PER_ENTRY = 1024,                    /* locks, waits and sessions, deliveries, members: some 2 ms; the rest with the next entry */

    /* Doors of one node. */
    LIMIT_CONNECTIONS = 10 * 1000,                 /* Redis' default; each may hold a buffer */
    LIMIT_SPARE_CONNECTIONS = 32,                  /* beyond MAXCLIENTS, for each of RESP and HTTP (spare_connections.h) */
    LIMIT_SPARE_WAIT_MS = 2000,                    /* the silence of such a connection before it has shown its purpose */
    LIMIT_SPARE_IDLE_MS = 10 * 1000,               /* its silence afterwards */
    LIMIT_RESERVED_DESCRIPTORS = 256,              /* for files and peers; clients may not take them */
    LIMIT_REQUESTS_PARKED = 100 * 1000,            /* waiting for a leader; beyond it BUSY at once */
    LIMIT_LOG_LINE_BYTES = 2 * 1024,               /* one log line, escaped */
    LIMIT_LOG_LINES_PER_SECOND = 1,                /* per source of trouble (bad input, one peer) */
};

/* The client name with which an administrator may run any command on a spare connection. */
#define ADMIN_CLIENT_NAME "synaxis-admin"

/* Time to live of a key, by HTTP and the command line: a hundred years. SET itself takes whatever ends before the end of time, as in Redis. */
#define LIMIT_EXPIRY_MS (100ull * 366 * 24 * 60 * 60 * 1000)

#endif
