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
 *   ZONE     the name of a zone or of the master                      HOSTS   names, separated by commas
 *   EVENTS   the letters of Redis' notify-keyspace-events
 *   POLICIES a list of eviction policies (eviction_policy.h) */
#define CONFIG_TABLE(X)                                                                                                   \
    X(NODE_ID, NAME, "", 0, 63, "",                                                                                    \
      "This node's name, or its host, as listed in CLUSTER_NODES. If it is not set, the node picks the member that "   \
      "has this machine's host name. The only node of a cluster is called n1.")                                        \
    X(NODE_HOST, HOST, "127.0.0.1", 0, 255, "",                                                                        \
      "The address to listen on. 0.0.0.0 means every IPv4 address, and :: every IPv4 and IPv6 address. Any address "   \
      "other than loopback requires that both clients and peers authenticate.")                                        \
    X(NODE_PORT, PORT, "8000", 1, 65535, "", "The port for the HTTP API, the console, health checks and metrics.")     \
    X(NODE_TYPE, ROLES, "lock_manager,queue_node,cache_node", 0, 0, "lock_manager|queue_node|cache_node",              \
      "The services that this node provides. It accepts the commands of all services, and forwards those that it "     \
      "does not provide.")                                                                                             \
    X(NODE_ZONE, ZONE, "", 0, 63, "",                                                                                  \
      "The name of this node's failure domain, such as its availability zone or rack. The replicas of each Raft "      \
      "group are spread over the zones.")                                                                              \
    X(CLUSTER_NODES, MEMBERS, "", 0, 65536, "",                                                                        \
      "All members and their peer addresses. Give every node the same list. Without ids, the nodes are named after "   \
      "their hosts, or n1, n2 and so on. If it is not set, the cluster has one node.")                                 \
    X(UPGRADE_WITHOUT, HOSTS, "", 0, 1023, "",                                                                         \
      "The names of members that are lost, or faulty under PBFT. A node whose data is older than the previous "        \
      "release's cluster version waits until all members run this release and agree to raise it, except these. They "  \
      "must never run an older release again.")                                                                        \
    X(RESP_PORT, PORT, "7379", 1, 65535, "", "The port for Redis clients.")                                            \
    X(PEER_PORT, PORT, "7380", 1, 65535, "",                                                                           \
      "The port for the other nodes.")                                                                                 \
    X(METRICS_PORT, PORT, "0", 0, 65535, "",                                                                           \
      "A second port that serves /metrics, in addition to NODE_PORT. 0 turns it off.")                                 \
    X(PROBE_PORT, PORT, "0", 0, 65535, "",                                                                             \
      "A port that serves only /livez, /readyz and /servez, in plain HTTP and without a password or certificate. "     \
      "0 turns it off.")                                                                                               \
    X(UNIX_SOCKET, PATH, "", 0, 107, "",                                                                               \
      "The path of a Unix socket for Redis clients on this machine. Passwords and users apply as on RESP_PORT, but "   \
      "TLS does not. Under systemd, put it in /run/synaxis.")                                                          \
    X(UNIX_SOCKET_MODE, CHOICE, "0600", 0, 0, "0600|0660|0666",                                                        \
      "Who may connect to UNIX_SOCKET: only the node's user, also its group, or everybody.")                           \
    X(SENTINEL_PORT, PORT, "0", 0, 65535, "",                                                                          \
      "A port that acts only as a Redis Sentinel, with the same TLS and authentication as RESP_PORT. "                 \
      "StackExchange.Redis needs it. 0 turns it off.")                                                                 \
    X(SENTINEL_MASTER, ZONE, "mymaster", 0, 63, "",                                                                    \
      "The name under which Sentinel drivers ask for the master. Give every node the same value.")                     \
    X(ANNOUNCE_HOST, HOST, "", 0, 255, "",                                                                             \
      "The name or address of this node that Sentinel drivers are given. With TLS, the node's certificate must "       \
      "name it. If it is not set, it is the node's host in CLUSTER_NODES.")                                            \
    X(ANNOUNCE_PORT, PORT, "0", 0, 65535, "",                                                                          \
      "The port at ANNOUNCE_HOST that leads to RESP_PORT. 0 means the same number.")                                   \
    X(ANNOUNCE_SENTINEL_PORT, PORT, "0", 0, 65535, "",                                                                 \
      "The port at ANNOUNCE_HOST that leads to SENTINEL_PORT. 0 means the same number.")                               \
    X(ANNOUNCE_TO, CHOICE, "all", 0, 0, "all|outside",                                                                 \
      "Which clients are given the announced addresses. With outside, clients in the node's own IPv4 subnets, such "   \
      "as other containers, get the hosts in CLUSTER_NODES and the real ports instead. The router, through which "     \
      "a container's host connects, counts as outside.")                                                               \
    X(DATA_DIR, PATH, "data", 0, 1023, "",                                                                             \
      "The directory for this node's log and snapshots. Each node needs its own.")                                     \
    X(STATE_STORE, CHOICE, "embedded", 0, 0, "embedded|redis",                                                         \
      "Where this node stores its log, snapshots and messages. With embedded, they are files in DATA_DIR. With "       \
      "redis, which is for nodes without a disk, they are in the Redis server at REDIS_URL.")                          \
    X(REDIS_URL, SECRET, "", 0, 1023, "",                                                                              \
      "The Redis server for STATE_STORE=redis, as redis://[user:password@]host[:port][/database][?prefix=text] or "    \
      "unix://path. For TLS, use rediss:// and add the parameter ca=file.")                                            \
    X(CONSENSUS_TYPE, CHOICE, "raft", 0, 0, "raft|pbft",                                                               \
      "The consensus protocol. Raft tolerates crashes of a minority of the nodes. PBFT tolerates arbitrary "           \
      "(Byzantine) faults in fewer than a third of them.")                                                             \
    X(CLOCK_SLACK, MS, "1000", 10, 60000, "",                                                                          \
      "Under PBFT, the largest allowed difference between the nodes' clocks. A node does not vote for a proposal "     \
      "whose timestamp is further than this from its current time.")                                                   \
    X(ELECTION_TIMEOUT_MIN, MS, "150", 10, 60000, "",                                                                  \
      "The lower bound of the random election timeout. A follower starts an election if its leader is silent for "     \
      "that long.")                                                                                                    \
    X(ELECTION_TIMEOUT_MAX, MS, "300", 10, 120000, "", "The upper bound of the random election timeout.")              \
    X(HEARTBEAT_INTERVAL, MS, "50", 1, 30000, "",                                                                      \
      "The interval between a leader's heartbeats. It must be less than ELECTION_TIMEOUT_MIN.")                        \
    X(REQUEST_TIMEOUT, MS, "3000", 10, 600000, "",                                                                     \
      "How long a request waits for a leader before it fails with LOADING, NOQUORUM or NOREPLICAS.")                   \
    X(REPLICATION_FACTOR, NUMBER, "3", 1, 15, "",                                                                      \
      "The number of replicas of each Raft group. A cluster with fewer nodes has one replica on each.")                \
    X(GROUPS, NUMBER, "0", 0, 1024, "",                                                                                \
      "The number of Raft groups, fixed when the cluster is created. 0 means two for each node.")                      \
    X(KEYSPACE, CHOICE, "single", 0, 0, "single|sharded",                                                              \
      "Where database 0 is stored, fixed when the cluster is created. With single, it is in one Raft group, so any "   \
      "keys, streams and locks can be used together. With sharded, it is spread over all Raft groups, as in Redis "    \
      "Cluster.")                                                                                                      \
    X(STREAMS_WITH, CHOICE, "queue", 0, 0, "queue|cache",                                                              \
      "Which nodes store streams if NODE_TYPE separates the queue from the cache, fixed when the cluster is "          \
      "created. With queue, a transaction can combine streams with topics. With cache, transactions and scripts "      \
      "can combine them with other keys, as BullMQ does.")                                                             \
    X(NUM_PARTITIONS, NUMBER, "6", 1, LIMIT_PARTITIONS, "",                                                            \
      "The number of partitions of a topic that is created without PARTITIONS.")                                       \
    X(VIRTUAL_NODES, NUMBER, "128", 1, 4096, "",                                                                       \
      "The number of virtual nodes for each partition in the consistent hashing that maps a message's KEY or ID to "   \
      "a partition, fixed when the cluster is created. It also applies to the initial placement of replicas, which "   \
      "the cluster then balances.")                                                                                    \
    X(ACK_TIMEOUT, MS, "30000", 1, 86400000, "",                                                                       \
      "The default visibility timeout. A message that is not acknowledged within this time is delivered again.")       \
    X(MAX_DELIVERY_ATTEMPTS, NUMBER, "5", 1, 1000, "",                                                                 \
      "The default number of deliveries after which a message becomes a dead letter. Dead letters stay in their "      \
      "topic.")                                                                                                        \
    X(QUEUE_MEMORY, BYTES, "4gb", 1048576, 1099511627776, "",                                                          \
      "The memory for the state of topics on this node, mainly delayed, unacknowledged and dead messages. When it "    \
      "is full, publishes fail with OOM, while consumers go on. Give every node the same value.")                      \
    X(LOCK_MEMORY, BYTES, "64gb", 1048576, 1099511627776, "",                                                          \
      "The memory for locks, waiters and sessions on this node. When it is full, the largest database gets OOM for "   \
      "new holders and waiters. Give every node the same value.")                                                      \
    X(LOCK_TTL, MS, "30000", 10, 86400000, "", "The time to live of a lock or session that is created without TTL.")   \
    X(CACHE_SIZE, CAPACITY, "64mb", 1, 1099511627776, "",                                                              \
      "The capacity of this node's cache of recently read strings. It does not limit the stored keys. A number "       \
      "without a unit counts entries.")                                                                                \
    X(CACHE_MEMORY, BYTES, "8gb", 1048576, 1099511627776, "",                                                          \
      "The memory for the keys on this node, shared by all databases. When it is full, writes fail with OOM, or "      \
      "keys are evicted according to MAXMEMORY_POLICY. Give every node the same value, because a Raft group uses "     \
      "that of its leader. CONFIG SET maxmemory overrides it.")                                                        \
    X(MAXMEMORY_POLICY, POLICIES, "noeviction", 0, 0, "",                                                              \
      "Which keys are evicted when CACHE_MEMORY is full, as in Redis. A policy can apply to all databases "            \
      "(allkeys-lru), to some (1:allkeys-lru,2:volatile-ttl), or to all with exceptions (allkeys-lru,0:noeviction). "  \
      "Give every node the same value, because the cluster uses that of one leader.")                                  \
    X(WORK_CEILING, MS, "5000", 10, LIMIT_WORK_CEILING_MS, "",                                                         \
      "A script or other command is stopped once it has done more work than Redis does in this time. Its "             \
      "earlier writes remain. Work is counted instead of timed, so the node may pause for a few times as long. "       \
      "Give every node the same value, because a Raft group uses that of its leader.")                                 \
    X(SCRIPT_MEMORY, BYTES, "2gb", 16777216, LIMIT_SCRIPT_MEMORY_MIB * 1048576LL, "",                                  \
      "A script is stopped once it needs more memory than this, or half as much for its reply. Its earlier writes "    \
      "remain. It also bounds the size, reply and temporary data of any other request. Give every node the same "      \
      "value, because a Raft group uses that of its leader.")                                                          \
    X(MAXCLIENTS, NUMBER, "10000", 1, 1000000, "",\
      "The most client connections that this node accepts, over RESP and HTTP together. Each needs a file "            \
      "descriptor. If `ulimit -Hn` allows too few, the node lowers this setting and logs a warning.")                  \
    X(CLIENT_MEMORY, BYTES, "512mb", 1048576, 1099511627776, "",                                                       \
      "The memory for unread replies and partly received commands, for all clients together. When it is full, the "    \
      "node closes the connections that use the most.")                                                                \
    X(TCP_KEEPALIVE, MS, "60000", 0, 86400000, "",                                                                     \
      "The node sends keepalive probes on idle client connections, and closes a connection whose other end does not "  \
      "respond for this long. 0 turns the probes off.")                                                                \
    X(TCP_USER_TIMEOUT, MS, "60000", 0, 86400000, "",                                                                  \
      "The node closes a client connection if the data that it sent stays unacknowledged or unread for this long. 0 "  \
      "uses the system's default.")                                                                                    \
    X(UNDELIVERED_POPS, CHOICE, "return", 0, 0, "return|aside",                                                        \
      "What happens to an element that a blocking pop removed for a client of this node, if the node fails before "    \
      "it confirms the reply. With return, the element goes back to its key and may be delivered twice. With aside, "  \
      "it goes to the key NAME:undelivered.")                                                                          \
    X(CACHE_POLICY, CHOICE, "lru", 0, 0, "lru|s3fifo",                                                                 \
      "Which cached copy is dropped when CACHE_SIZE is full. With lru, it is the least recently used. With s3fifo, "   \
      "a scan of many keys does not displace the frequently used ones.")                                               \
    X(CACHE_WRITE_POLICY, CHOICE, "through", 0, 0, "through|back",                                                     \
      "When a write is acknowledged, fixed when the cluster is created. With through, it is acknowledged after it "    \
      "is replicated. With back, it is acknowledged at once, and a crash loses the writes that were not yet "          \
      "flushed.")                                                                                                      \
    X(NOTIFY_KEYSPACE_EVENTS, EVENTS, "", 0, 0, "",                                                                    \
      "The keyspace notifications to publish, in Redis' notation, such as Egx. Give every node the same value. "       \
      "CONFIG SET overrides it.")                                                                                      \
    X(CACHE_FLUSH_INTERVAL, MS, "1000", 10, 600000, "",                                                                \
      "With CACHE_WRITE_POLICY=back, the longest time for which a write stays unflushed.")                             \
    X(CACHE_LEASE, MS, "2000", 100, 60000, "",                                                                         \
      "How long a node may serve cached copies without contact with their leader, and therefore how long a failed "    \
      "node can delay writes. It is fixed when the cluster is created. If it is set, every lease has this "            \
      "duration.")                                                                                                     \
    X(LOG_LEVEL, CHOICE, "info", 0, 0, "debug|info|warn|error", "The lowest level that is logged.")                    \
    X(LOG_FORMAT, CHOICE, "auto", 0, 0, "text|json|auto",                                                              \
      "The format of the log. With auto, it is text on a terminal and JSON lines elsewhere.")                          \
    X(SECCOMP, CHOICE, "on", 0, 0, "on|off",                                                                           \
      "With on, the node drops the ability to gain privileges and blocks the system calls that it does not need, "     \
      "before it accepts its first client. This applies where the kernel supports it.")                                \
    X(CORE_DUMPS, CHOICE, "off", 0, 0, "off|on",                                                                       \
      "With off, a crash leaves no core dump, which would contain passwords and client data. With on, the system's "   \
      "setting applies.")                                                                                              \
    X(TLS_CERT, PATH, "", 0, 1023, "",                                                                                 \
      "A PEM file with this node's certificate and any intermediate certificates. If it is set, all TCP ports "        \
      "except PROBE_PORT use TLS.")                                                                                    \
    X(TLS_KEY, PATH, "", 0, 1023, "", "A PEM file with the private key of TLS_CERT, without a passphrase.")            \
    X(TLS_CA, PATH, "", 0, 1023, "",                                                                                   \
      "A PEM file with the root or intermediate authorities that sign the certificates of nodes and clients. If it "   \
      "is not set, the system's authorities are used, and only to verify nodes.")                                      \
    X(TLS_AUTH_CLIENTS, CHOICE, "no", 0, 0, "no|optional|yes",                                                         \
      "Whether clients must present a certificate that TLS_CA signed. With optional, a client needs none, but an "     \
      "invalid one is refused.")                                                                                       \
    X(TLS_PLAIN, CHOICE, "none", 0, 0, "none|clients|peers|all",                                                       \
      "Who may still connect to the same ports without TLS while a cluster migrates to TLS. The node's own "           \
      "connections to peers try TLS first.")                                                                           \
    X(REQUIREPASS, SECRET, "", 0, 255, "",                                                                             \
      "The password for clients, who send it with AUTH or HTTP basic authentication. If it is not set, none is "       \
      "needed.")                                                                                                       \
    X(REQUIREPASS_OLD, SECRET, "", 0, 255, "",                                                                         \
      "The previous REQUIREPASS, for use during a rotation. Clients may use either password while it is set.")         \
    X(METRICS_PASSWORD, SECRET, "", 0, 255, "",                                                                        \
      "The password of the user metrics, who may only request GET /metrics. The node checks it by itself, so "         \
      "scraping also works while the cluster has no majority.")                                                        \
    X(HTTP_HOSTS, HOSTS, "", 0, 1023, "",                                                                              \
      "Further host names under which a node without a password serves HTTP, such as that of a proxy or a service. "   \
      "It always serves IP addresses, localhost, and the names in NODE_HOST, ANNOUNCE_HOST and CLUSTER_NODES.")        \
    X(ACL_FILE, PATH, "", 0, 1023, "",                                                                                 \
      "A file of users and their permissions, in the format of Redis. A new cluster starts with these users. ACL "     \
      "LOAD reads the file again, and ACL SAVE writes it. A node that starts with an edited file refuses clients "     \
      "until one of the two is sent.")                                                                                 \
    X(PEER_SECRET, SECRET, "", 16, 255, "", "A secret that all nodes share and use to authenticate each other.")       \
    X(PEER_SECRET_OLD, SECRET, "", 16, 255, "",                                                                        \
      "The previous PEER_SECRET, for use during a rotation. Peers may use either secret while it is set.")             \
    X(GATEWAY_SECRET, SECRET, "", 16, 255, "",                                                                         \
      "A secret that members and gateways share. It grants all data and the password hashes. A cluster that "          \
      "requires any authentication admits no gateway without it.")                                                     \
    X(GATEWAY_SECRET_OLD, SECRET, "", 16, 255, "",                                                                     \
      "The previous GATEWAY_SECRET, for use on the members during a rotation. Gateways may use either.")               \
    X(GATEWAY_GRACE_PERIOD, MS, "25000", 0, 86400000, "",                                                              \
      "How long a gateway keeps serving after SIGTERM, unless its clients disconnect earlier.")                        \
    X(PEER_KEYS, PATH, "", 0, 1023, "",                                                                                \
      "The directory of the keys with which nodes authenticate each other, as created by synaxis keygen. It holds "    \
      "NAME.pub for every node, and this node's own NAME.key.")

#endif
