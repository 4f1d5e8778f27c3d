/* What each cluster version has added (docs/upgrading.md). Replicated code that changes its behaviour compares the
 * version of the entry with one of these constants. */
#ifndef SYN_NODES_REPLICATED_CLUSTER_FEATURES_H
#define SYN_NODES_REPLICATED_CLUSTER_FEATURES_H

/* Each FEATURE_ constant is the cluster version that introduced the feature. */
enum {
    CLUSTER_VERSION_FIRST = 1, /* The first release. Operations are always of type ENTRY_NORMAL. */
    FEATURE_RECEIPTS = 3,      /* A delivery's receipt stays valid when its partition moves to another consumer. */
    FEATURE_ONCE = 3, /* The option ONCE refuses a lock request if its owner already holds or awaits the lock. */
    /* Adds TOPIC_OP_RENEW and QUEUE_OP_AGAIN. A delivered but unacknowledged message that is read again with NOACK
     * stays unacknowledged. */
    FEATURE_REDELIVERY = 3,
    FEATURE_CLOCK = 7, /* Adds META_CLOCK, and a clock in the head of snapshots (base_node/clocks/group_clock.h). */
    FEATURE_HOLDER_KEYS = 4,      /* A lock may be acquired with a holder key, which is then required to release it. */
    FEATURE_BFT = 4,              /* PBFT groups start at this version. */
    FEATURE_SCRIPTS = 6,          /* Adds Lua scripts (CACHE_MULTI_SCRIPT). */
    FEATURE_BFT_TRANSACTIONS = 6, /* Transactions are available under PBFT. */
    FEATURE_STREAM_KEYS = 6, /* Adds TOPIC_OP_END and TOPIC_OP_EXPIRE. Generic key commands also work on streams. */
    FEATURE_TXN_INDEX = 6,   /* The result of a transaction includes the index of its entry. */
    FEATURE_ABSENT_KEY_CHANGES = 6, /* The key-value store tracks when an absent key last changed (cache_sm_watch.c). */
    FEATURE_SCOPED_IDS = 7,         /* IDEM ids and message IDs are scoped to their user (state_machine/idem.h). */
    FEATURE_RESET_FENCE = 7,        /* Adds CACHE_MULTI_RESET_FENCE and QUEUE_OP_RESET_FENCE. */
    FEATURE_DIRECTORY_COST = 7, /* The leader's record of which nodes cache which keys counts against CACHE_MEMORY. */
    /* Replicas compare their state digests (base_node/replica/divergence.h), and peers compare their script engines. */
    FEATURE_DIGESTS = 7,
    /* While a group's work budget for user scripts is used up, its replicas skip them and the requests are retried.
     * Adds CACHE_ENTRY_REFILL. */
    FEATURE_SCRIPT_BUDGET = 7,
    /* A partition's floor, below which it holds no messages, also advances past erased messages that follow a gap in
     * the offsets. */
    FEATURE_GAP_ERASED = 7,
    /* Key and stream commands, transactions and scripts run in the command engine (nodes/keyspace/). A stream is a key,
     * and the groups share CACHE_MEMORY by use. */
    FEATURE_ENGINE = 8,
    /* A PBFT replica may store the unverified votes of all replicas as a prepared certificate. */
    FEATURE_PBFT_LAZY_VERIFICATION = 8,
    /* A PBFT group postpones its next snapshot while a replica is catching up. Adds META_SNAPSHOT_HOLD. A former Raft
     * leader goes on serving a backup. */
    FEATURE_SNAPSHOT_HOLD = 9,
    /* Commands and replies may exceed a frame, and may block a node for seconds (utils/version_limits.h). */
    FEATURE_LONG_COMMANDS = 9,
    /* The engine also runs where NODE_TYPE leaves out the cache, or separates it from the queue. */
    FEATURE_ENGINE_EVERYWHERE = 9,
    /* One of two voters is made a learner before it is removed, so the other can recover from the loss of its disk. */
    FEATURE_TWO_VOTER_RECOVERY = 9,
    /* A repeated IDEM id confirms a lock or session only if that still exists, and restarts its TTL (lock_repeat.c). */
    FEATURE_CHECKED_REPEATS = 9,
    /* A fill lease stays valid when it passes to another client, and ends with FLUSHDB (cache_sm_fill.c). */
    FEATURE_SLOW_FILLS = 9,
    FEATURE_ZONES = 9, /* Adds META_NODE_ZONE. The placement spreads each group over the zones (zones.h). */
    /* A replaced large value leaves the store with its entry, and a write waits for expired data to make room for it.
     * Adds CACHE_ENTRY_KEEP. */
    FEATURE_LIVE_MEMORY = 9,
    /* A blocking request that is resent after its reply may have been forgotten is not executed again. */
    FEATURE_LATE_REQUESTS = 9,
    /* Adds shared consumer groups, priorities and long delays. The directory records which consumer groups have a
     * position at every partition. */
    FEATURE_SHARED_GROUPS = 9,
    /* The engine executes pipelined XREAD and XREADGROUP, and reads entries at once for pipelined commands. */
    FEATURE_STREAM_PIPELINES = 9,
    /* Adds HyperLogLog, GEO, DUMP and RESTORE, and completes the other commands of Redis 7.4. */
    FEATURE_REDIS_7_4 = 9,
    FEATURE_DETACHED_STRINGS = 9, /* Long strings are changed in place, and have another digest (string_block.h). */
    /* A Raft leader attaches the pops of waiting clients to the batch that may bring their elements. */
    FEATURE_ATTACHED_POPS = 9,
    FEATURE_PORTABLE_SCRIPTS = 9, /* Scripts have the results of x86-64 on arm64 too (processors.h). */
    /* A pause extends a deadline once, instead of stopping log time (docs/internals/long-commands.md). */
    FEATURE_BOUNDED_PAUSES = 10,
    FEATURE_SCRIPT_SEEDS = 10, /* A unit carries the seed of its scripts' random numbers (SCRIPT_INFO_SEED). */
    /* A scan visits only its own database, and FLUSHDB replaces the table of a large one. */
    FEATURE_DATABASE_TABLES = 10,
    FEATURE_SCRIPT_FENCES = 10,  /* A script's QUEUE.PUBLISH checks its FENCE option. */
    FEATURE_STREAM_CURSORS = 10, /* An XREAD that the engine hands back has a cursor for each stream. */
    /* Members admit gateways, and the engine keeps the replies for a quiet node longer than those for busy ones. */
    FEATURE_GATEWAYS = 10,
    /* Consumer groups share the records of delayed messages, ORDERED keys have digests, a last redelivery is made
     * alone, and QUEUE_OP_CONTROL and QUEUE_OP_MEMORY exist. */
    FEATURE_QUEUE_CONTROL = 10,
    FEATURE_CHUNK_REWRITES = 10, /* A chunk of messages may lack the finished ones between its first and its last. */
    FEATURE_TOPIC_FENCES = 10,   /* A new fencing token reaches all Raft groups of its topic (QUEUE_OP_RAISE_FENCE). */
    FEATURE_PIPELINED_POPS = 10, /* The step of a blocking pop also serves the identical pops that follow it. */
    FEATURE_POP_CHECKS = 10,     /* The step of a pop with POP_TAKE_NOTHING fails if its key has another type. */
    FEATURE_SEMAPHORES = 10,     /* LOCK.ACQUIRE takes PERMITS, and a reentrant one can lengthen the TTL. */
    FEATURE_SCRIPT_NUMSUB = 10,  /* Scripts may call PUBSUB NUMSUB and SHARDNUMSUB. */
    FEATURE_WHOLE_SCANS = 10,    /* One call scans a collection that Redis would store as a listpack or intset. */
    FEATURE_SWITCH = 10,         /* A cluster can be sealed for a switch, and a promoted one can pause lock grants. */
    FEATURE_SCRIPT_CONTROL = 10, /* Scripts can be denied, and the work ceiling can be set at run time. */
    FEATURE_DATABASE_RULES = 10, /* Access rules can confine a user to databases. */
    FEATURE_KEPT_PLACES = 10,    /* A lock's waiter regains its place when its node returns from a silence. */
    /* Seeks, new consumer groups and retention agree on which messages are stored (docs/internals/queue.md). */
    FEATURE_STORED_MESSAGES = 11,
    FEATURE_UNIQUE_RECEIPTS = 11,   /* A new partition derives its delivery numbers from its topic's ID. */
    FEATURE_DEAD_LETTER_ORDER = 11, /* Dead letters are listed, redriven and discarded in one order, or by ID. */
    FEATURE_REDRIVE_ORDER = 11,     /* A redriven message goes before the undelivered ones of its ORDERED key. */
    FEATURE_SIZED_CLAIMS = 11,      /* Every claim takes only the messages that its reply can hold. */
    FEATURE_KEPT_WAITS = 11,        /* A waiter that regains its place also keeps the end of its WAIT. */
    FEATURE_RESTORED_HOLDERS = 11,  /* During a lock pause, a holder can re-enter and convert its lock. */
    FEATURE_BOUND_REENTRY = 11,     /* An owner does not re-enter a lock that is bound to another session. */
    FEATURE_FILL_RENEWAL = 11,      /* CACHE.LEASE has the option RENEW. */
    FEATURE_TENANTS = 11,           /* Memory and disk are refused by database (docs/internals/tenants.md). */
    FEATURE_JOBS = 11,              /* QUEUE.LIMIT, QUEUE.STATE, QUEUE.SCAN and QUEUE.CANCEL with FORCE exist. */
    FEATURE_SINCE = 11,             /* SET and DELEX have the option SINCE. */
    FEATURE_BATCHED_IDS = 11,       /* The operations of a lock batch may have IDEM ids. */
    /* A message remembers how its previous delivery ended, and QUEUE.LEAVE has the option KEEP. */
    FEATURE_DELIVERY_ENDINGS = 12,
    FEATURE_NUMBERED_WRITES = 12, /* The mark of SINCE may name a writer, whose last write is remembered. */
    /* A full database refuses what Redis refuses, and workers have an overdraft (docs/internals/tenants.md). */
    FEATURE_OVERDRAFT = 12,
    FEATURE_BOUNDED_ENTRIES = 12, /* What one entry makes a replica allocate is bounded by the group's ceiling. */
    FEATURE_PLACEMENT = 12,       /* A topic either lives in one Raft group with its database, or is spread. */
    /* A retry queues up behind the ready messages, keeps its last error, and can be promoted (queue_retries.h). */
    FEATURE_RETRY_ORDER = 12,
    FEATURE_TIMED_PAUSES = 12, /* QUEUE.PAUSE has the option FOR. */
    FEATURE_PUBLISH_NX = 12,   /* QUEUE.PUBLISH has the options NX and NONCE. */
    /* Under Raft, a client's units may depend on an earlier batch (STEP_AFTER), and a unit may release a lock. */
    FEATURE_OVERLAPPING_BATCHES = 12,
    /* A message that is given back counts as overtaken even if its claim had messages with keys, or skipped some. */
    FEATURE_ORDERED_RETURNS = 12,
    /* The memory for a group's pop records follows SCRIPT_MEMORY (request_memory.h). */
    FEATURE_COUNTED_MEMORY = 13,
    FEATURE_LEADER_ROOM = 13,   /* A busy leader tells senders how many bytes it can take (backoff.h). */
    FEATURE_GROWTH_LIMITS = 13, /* A group records how much its commands may add to the disk (struct growth_limit). */
    FEATURE_REVOKED_PASSWORDS = 13,  /* A password that an operator removes stays removed, whatever the settings say. */
    FEATURE_PBFT_IDENTITY = 13,      /* A PBFT cluster has an identity that a reinstalled cluster does not share. */
    FEATURE_POPS_UNTIL_CLOSE = 13,   /* A popped element returns only after its client's connection is closed. */
    FEATURE_EXACT_SUBSCRIBERS = 13,  /* PUBLISH in a script counts the subscribers of any number of channels. */
    FEATURE_FENCE_CHECKS_LOCK = 13,  /* SET with FENCE checks the lock itself if the key's Raft group has it. */
    FEATURE_LOCK_INSPECTION = 13,    /* LOCK.FORCE has TOKEN, LOCK.LIST has OWNER, and a restarted TTL is reported. */
    FEATURE_CHECKED_REMOVALS = 13,   /* QUEUE.PURGE has the option BEFORE, and QUEUE.DELETE has ID. */
    FEATURE_FORMER_OPTIONS = 13,     /* A deleted topic that is created again implicitly has its former options. */
    FEATURE_MIXED_BATCHES = 13,      /* Lock and queue operations share the batches of commands on keys. */
    FEATURE_ORDERED_WRITES = 13,     /* A library's write is refused after a later write of the same client. */
    FEATURE_COMMAND_WORK_LIMIT = 13, /* The work limit fails one command of a transaction, and the others run. */
    FEATURE_FITTING_MEMORY = 13,     /* QUEUE_MEMORY and LOCK_MEMORY have defaults that fit beside the keys. */
    FEATURE_WHOLE_LISTINGS = 13,     /* Too long a LOCK.WAITGRAPH or SESSION.LIST fails, and the latter has AFTER. */
    FEATURE_FAILED_COMMITS = 13,     /* A failed command turns its unit's QUEUE.ACKs into dead letters (held_acks.h). */
    FEATURE_OVERSIZED_WRITES = 13,   /* A refusal says if the write is larger than its database's whole limit. */
    FEATURE_OUTCOMES = 13,           /* Messages can have outcomes, unique keys and batches (queue_jobs.h). */
    FEATURE_LATE_ACKS = 13,          /* A delivery that has timed out can be acknowledged until the next one. */
    FEATURE_SPARING_SEEKS = 13,      /* A seek to an offset or a time keeps delayed and unfinished messages. */
    FEATURE_UNIQUE_OFFSETS = 13,     /* A topic continues above the offsets of deleted topics of its name. */
    FEATURE_KEPT_IDS = 13,           /* A publisher's ID lasts for its whole window, unless its message is removed. */
    FEATURE_GATEWAY_COPIES = 13,     /* Gateways may keep copies of the strings in chosen databases. */
    FEATURE_NO_OP_FLAGS = 13,        /* A gateway that supports this version is told which units changed nothing. */
    FEATURE_PARTITION_TURNS = 13,    /* Under QUEUE.LIMIT, the partition that has waited longest delivers first. */
    CLUSTER_VERSION_NEWEST = 13,
    /* The lowest version at which this release serves clients and links with peers. Older data is raised to it first
     * (base_node/membership/version_floor.h). */
    CLUSTER_VERSION_FLOOR = CLUSTER_VERSION_NEWEST - 1,
};

#endif
