/* Every setting of a node, declared once: the parser, `synaxis server --help` and docs/settings.md come from this table. */
#ifndef SYN_UTILS_CONFIG_TABLE_H
#define SYN_UTILS_CONFIG_TABLE_H

#include "utils/limits.h"

/* X(NAME, type, default, min, max, choices, meaning)
 *   PATH     of a file or directory; ~ is the home directory          SECRET  bytes without control characters, never shown; NAME_FILE reads it
 *   NAME     a node's name                                            MEMBERS id@host:port,... or host:port,...
 *   HOST     a name or address                                        NUMBER  min to max
 *   PORT     min to max (min 0: 0 switches it off)                    MS      a duration, min to max milliseconds
 *   CHOICE   one of choices, separated by |                           ROLES   some of choices, separated by commas
 *   CAPACITY entries, or bytes when it has a unit                     BYTES  min to max bytes
 *   EVENTS   the letters of Redis' notify-keyspace-events
 *   POLICIES a list of eviction policies (eviction_policy.h) */
#define CONFIG_TABLE(X)                                                                                                   \
    X(NODE_ID, NAME, "", 0, 63, "",                                                                                       \
      "This node's name, one of those in CLUSTER_NODES, or its host there. Not set: the member on this machine, by its host name; n1 when there is one member only.")                               \
    X(NODE_HOST, HOST, "127.0.0.1", 0, 255, "",                                                                           \
      "Address to listen on. 0.0.0.0 is every IPv4 address, and :: every IPv4 and IPv6 address. "                         \
      "Beyond loopback only with a password for clients and a secret for peers.")                                         \
    X(NODE_PORT, PORT, "8000", 1, 65535, "", "HTTP: API, health, metrics.")                                      \
    X(NODE_TYPE, ROLES, "lock_manager,queue_node,cache_node", 0, 0, "lock_manager|queue_node|cache_node",                 \
      "Which services this node serves. It takes commands for all of them and forwards what it does not serve.")                                                                                \
    X(CLUSTER_NODES, MEMBERS, "", 0, 65536, "",                                                                           \
      "All members and their peer addresses, the same on each: id@host:port,... or host:port,..., where the names of the hosts are the ids "   \
      "(or n1, n2, ... in this order). Not set: a cluster of one node.")                                                                     \
    X(RESP_PORT, PORT, "7379", 1, 65535, "", "Redis protocol, for clients.")                                              \
    X(PEER_PORT, PORT, "7380", 1, 65535, "", "For the other nodes. Not set: the port of this node in CLUSTER_NODES.")     \
    X(METRICS_PORT, PORT, "0", 0, 65535, "", "A second port for /metrics; 0: on NODE_PORT only.")                         \
    X(PROBE_PORT, PORT, "0", 0, 65535, "",                                                                                \
      "A port that answers only /livez and /readyz, in plain HTTP and without a password or certificate; 0: none.")       \
    X(DATA_DIR, PATH, "data", 0, 1023, "", "Directory of the log and snapshots; one node's own.")                         \
    X(STATE_STORE, CHOICE, "embedded", 0, 0, "embedded|redis",                                                            \
      "Where the log, snapshots and messages of this node live: in files in DATA_DIR, or in the Redis server of REDIS_URL, for nodes without a disk.") \
    X(REDIS_URL, SECRET, "", 0, 1023, "", "STATE_STORE=redis: redis://[user:password@]host[:port][/database][?prefix=text], rediss:// for TLS (with ca=file behind the ?), or unix://path.") \
    X(CONSENSUS_TYPE, CHOICE, "raft", 0, 0, "raft|pbft",                                                                          \
      "How the nodes agree. raft survives crashes of a minority; pbft also nodes that lie, fewer than a third.")                                      \
    X(CLOCK_SLACK, MS, "1000", 10, 60000, "",                                                                             \
      "CONSENSUS_TYPE=pbft: how far the clocks of the nodes may be apart. A node votes for nothing whose time is further from its own.") \
    X(ELECTION_TIMEOUT_MIN, MS, "150", 10, 60000, "", "A follower that hears no leader for so long stands for election.") \
    X(ELECTION_TIMEOUT_MAX, MS, "300", 10, 120000, "", "Upper end of the random election time-out.")                      \
    X(HEARTBEAT_INTERVAL, MS, "50", 1, 30000, "", "How often a leader shows that it lives; below ELECTION_TIMEOUT_MIN.")  \
    X(REQUEST_TIMEOUT, MS, "3000", 10, 600000, "", "How long a request waits for a leader before it is answered LOADING or NOQUORUM.") \
    X(MAX_RETRIES, NUMBER, "3", 0, 100, "", "How often a request is sent on again when its leader changes.")              \
    X(REPLICATION_FACTOR, NUMBER, "3", 1, 15, "", "Replicas of each group; at most the number of nodes.")                 \
    X(MIN_QUORUM, NUMBER, "0", 0, 15, "",                                                                                 \
      "Refuse to start when the majority of REPLICATION_FACTOR is smaller than this; 0: any. It never changes what a "    \
      "majority is.")                                                                                                     \
    X(GROUPS, NUMBER, "0", 0, 1024, "",                                                                                   \
      "Consensus groups, fixed when the cluster is created; 0: two per node.")                                            \
    X(KEYSPACE, CHOICE, "single", 0, 0, "single|sharded",                                                                 \
      "Where database 0 is stored, fixed when the cluster is created. single: in one group, so that any keys, streams and locks can be used " \
      "together. sharded: spread over all groups, as in Redis Cluster. If it is unset, a node follows its cluster; clusters that were created " \
      "with a release before 0.6.0 are sharded.")                                                                         \
    X(NUM_PARTITIONS, NUMBER, "6", 1, LIMIT_PARTITIONS, "", "Partitions of a topic that does not say.")                   \
    X(VIRTUAL_NODES, NUMBER, "128", 1, 4096, "",                                                                          \
      "Points of each partition on the hash ring that maps a message's KEY or ID to a partition. Fixed when the cluster is created. " \
      "A ring of nodes with as many points suggests the first placement of replicas, which the cluster then balances.")  \
    X(ACK_TIMEOUT, MS, "30000", 1, 86400000, "", "Visibility time-out: an unacknowledged message is delivered again.")    \
    X(MAX_DELIVERY_ATTEMPTS, NUMBER, "5", 1, 1000, "", "Deliveries before a message is a dead letter, which stays in its topic.")      \
    X(LOCK_TTL, MS, "30000", 10, 86400000, "", "Time to live of a lock or session that names none.")                      \
    X(CACHE_SIZE, CAPACITY, "64mb", 1, 1099511627776, "", "Cache of this node: entries (1000) or bytes (64mb).")          \
    X(CACHE_MEMORY, BYTES, "8gb", 1048576, 1099511627776, "",                                                             \
      "Memory for the keys on this node, shared by all databases. Beyond it writes are refused (OOM), or keys are evicted under MAXMEMORY_POLICY. Set it equally on all nodes: a group follows its leader's. " \
      "The default is at most half of the memory that the machine, the cgroup and ulimit allow.")                         \
    X(MAXMEMORY_POLICY, POLICIES, "noeviction", 0, 0, "",                                                                 \
      "Which keys are evicted when CACHE_MEMORY is full, as in Redis: for all databases (allkeys-lru), for some (1:allkeys-lru,2:volatile-ttl), " \
      "or both (allkeys-lru,0:noeviction). Set it equally on all nodes: the cluster follows one leader's.")               \
    X(CLIENT_MEMORY, BYTES, "512mb", 1048576, 1099511627776, "",                                                          \
      "Memory for answers that clients have not read and for commands that are not complete: beyond it the connections that hold the most are closed.") \
    X(TCP_KEEPALIVE, MS, "60000", 0, 86400000, "",                                                                        \
      "A client connection on which nothing moves is asked whether its machine is still there, and closed if that does not answer for so long; 0: never.") \
    X(TCP_USER_TIMEOUT, MS, "60000", 0, 86400000, "",                                                                     \
      "A client connection is closed whose machine has not acknowledged, or whose program not read, what was sent to it for so long; 0: as the system has it.") \
    X(UNDELIVERED_POPS, CHOICE, "return", 0, 0, "return|aside",                                                           \
      "What happens to an element that a blocking pop took for a client of this node, if the node fails before it confirms the reply. " \
      "return: it goes back to its key, and may be delivered twice. aside: it goes to the key NAME:undelivered.")         \
    X(CACHE_POLICY, CHOICE, "lru", 0, 0, "lru|s3fifo",                                                                    \
      "Which line goes when the cache is full: lru, or s3fifo, which lets a scan pass by.")                               \
    X(CACHE_WRITE_POLICY, CHOICE, "through", 0, 0, "through|back",                                                        \
      "Fixed when the cluster is created. through: a write is acknowledged once replicated. back: at once; a crash loses what was not flushed yet.") \
    X(NOTIFY_KEYSPACE_EVENTS, EVENTS, "", 0, 0, "",                                                                       \
      "Which keyspace notifications are published, in the letters of Redis, such as Egx. Give every node the same value. CONFIG SET overrides it.") \
    X(CACHE_FLUSH_INTERVAL, MS, "1000", 10, 600000, "", "back: the oldest unflushed write is at most this old.")          \
    X(CACHE_LEASE, MS, "2000", 100, 60000, "",                                                                            \
      "How long a node may serve its cached lines without hearing from home. Fixed when the cluster is created. "          \
      "If it is not set, nodes use leases of 400 ms where they can, so that a dead node delays writes less.")              \
    X(LOG_LEVEL, CHOICE, "info", 0, 0, "debug|info|warn|error", "Log lines below this are not written.")                  \
    X(LOG_FORMAT, CHOICE, "auto", 0, 0, "text|json|auto", "auto: text on a terminal, JSON lines elsewhere.")              \
    X(SECCOMP, CHOICE, "on", 0, 0, "on|off",                                                                              \
      "on: before its first client comes a node gives up new privileges and the system calls that it never needs, where the system offers that.") \
    X(CORE_DUMPS, CHOICE, "off", 0, 0, "off|on",                                                                          \
      "off: a crash leaves no copy of the memory, which has passwords and what clients store; on: as the system is set.")  \
    X(TLS_CERT, PATH, "", 0, 1023, "", "This node's certificate and those between it and its authority, in PEM. With it all ports but PROBE_PORT use TLS.")             \
    X(TLS_KEY, PATH, "", 0, 1023, "", "The private key of TLS_CERT, in PEM and without a password.")                       \
    X(TLS_CA, PATH, "", 0, 1023, "", "The authorities that sign the certificates of nodes and clients, in PEM: roots or intermediates. Not set: those of the system, for nodes alone.") \
    X(TLS_AUTH_CLIENTS, CHOICE, "no", 0, 0, "no|optional|yes",                                                            \
      "Whether clients have to show a certificate that TLS_CA signed; optional: a client that shows one must show a good one.") \
    X(TLS_PLAIN, CHOICE, "none", 0, 0, "none|clients|peers|all",                                                          \
      "Who may still speak without TLS on the same ports, while a cluster changes to it. This node's own links try TLS first.") \
    X(REQUIREPASS, SECRET, "", 0, 255, "", "Password of clients (AUTH, HTTP basic); empty: none needed.")                 \
    X(REQUIREPASS_OLD, SECRET, "", 0, 255, "", "The password before REQUIREPASS: clients may use it, too, until it is unset.")                        \
    X(ACL_FILE, PATH, "", 0, 1023, "", "Users and their rights, as an ACL file of Redis: a new cluster begins with them, ACL LOAD reads it again, ACL SAVE writes it.")                                 \
    X(PEER_SECRET, SECRET, "", 16, 255, "", "Shared by all nodes; a peer proves that it knows it.")                       \
    X(PEER_SECRET_OLD, SECRET, "", 16, 255, "", "The secret before PEER_SECRET: peers that have no other yet are linked with, too.")           \
    X(PEER_KEYS, PATH, "", 0, 1023, "",                                                                                  \
      "Directory of the nodes' keys that synaxis keygen makes: NAME.pub of every node, and this node's own NAME.key. A peer proves with its key who it is.")

#endif
